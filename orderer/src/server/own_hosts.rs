//! Checks that a new TLS certificate keeps the hosts by which the channel configs reach this node.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::SystemTime;

use configtx::Bundle;
use configtx::validator::consenters::has_same_key;
use identity::Certificate;
use input::advice::NEXT;
use ordain_tls::expiry::Role;
use ordain_tls::holds_for;
use rustls::pki_types::CertificateDer;

use crate::multichannel::manager::Manager;
use crate::tls::{OwnPair, OwnPairs, files};

#[derive(Debug, thiserror::Error)]
#[error(
    "{} is not valid for {host}, by which a channel config reaches this node{NEXT}reissue it with that \
     name before the node restarts, unless you are moving the node",
    file.display()
)]
pub(super) struct LostHost {
    file: PathBuf,
    host: String,
}

#[derive(Default)]
struct Hosts {
    /// The hosts that other orderers dial.
    consenter: BTreeSet<String>,
    /// The hosts that peers and clients may dial.
    endpoints: BTreeSet<String>,
}

impl Hosts {
    fn read(manager: &Manager, own: &OwnPairs) -> Option<Self> {
        let certificate = Certificate::from_der(&own.for_orderers()?.certificate()).ok()?;
        let (certificate, mut hosts) = (certificate.to_pem(), Self::default());
        for view in manager.channels().values().filter_map(|channel| channel.view()) {
            let msp_id = manager.node().identity.msp_id();
            hosts.add(view.rules().bundle(), certificate.as_bytes(), msp_id);
        }
        Some(hosts)
    }

    /// A config does not say which node an endpoint belongs to. Endpoints of other organisations and the hosts of other
    /// consenters do not count, even if this node has a wildcard certificate.
    fn add(&mut self, config: &Bundle, own_certificate: &[u8], own_msp_id: &str) {
        let mut others = BTreeSet::new();
        for entry in config.roster().entries() {
            let is_own = has_same_key(&entry.consenter.server_tls_cert, own_certificate);
            let hosts = if is_own { &mut self.consenter } else { &mut others };
            hosts.extend(entry.address.iter().map(|address| address.host().to_owned()));
        }
        for endpoint in config.roster().sources() {
            let host = endpoint.address.host();
            let may_be_own =
                endpoint.msp_ids.is_empty() || endpoint.msp_ids.iter().any(|id| id == own_msp_id);
            if may_be_own && (self.consenter.contains(host) || !others.contains(host)) {
                self.endpoints.insert(host.to_owned());
            }
        }
    }
}

/// Fails if a certificate on disk lacks a host that the certificate in use serves, and that certificate has not expired.
pub(super) fn check(manager: &Manager, own: &OwnPairs) -> Result<(), LostHost> {
    let [general, for_orderers] = [own.general.as_ref(), own.for_orderers()];
    let [general, for_orderers] = [general, for_orderers].map(|pair| Replacement::read(pair?));
    if general.is_none() && for_orderers.is_none() {
        return Ok(());
    }
    let hosts = Hosts::read(manager, own).unwrap_or_default();
    for_orderers.map_or(Ok(()), |replacement| replacement.check(&hosts.consenter))?;
    general.map_or(Ok(()), |replacement| replacement.check(&hosts.endpoints))
}

/// A certificate on disk that differs from the valid one in use.
struct Replacement<'a> {
    pair: &'a OwnPair,
    found: CertificateDer<'static>,
}

impl<'a> Replacement<'a> {
    fn read(pair: &'a OwnPair) -> Option<Self> {
        let found = files::certificates(&pair.files().certificate).ok()?;
        let found = found
            .into_iter()
            .next()
            .filter(|found| *found != pair.certificate())?;
        pair.certificates(Role::Client)
            .first()?
            .remaining(SystemTime::now())?;
        Some(Self { pair, found })
    }

    fn check(&self, hosts: &BTreeSet<String>) -> Result<(), LostHost> {
        let in_use = self.pair.certificate();
        let is_lost = |host: &&String| holds_for(&in_use, host) && !holds_for(&self.found, host);
        hosts.iter().find(is_lost).map_or(Ok(()), |host| {
            Err(LostHost {
                file: self.pair.files().certificate.clone(),
                host: host.clone(),
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tls::testing::{Authority, Files};

    #[test]
    fn only_a_valid_certificate_can_lose_a_dialled_host() {
        let ca = Authority::new("ca");
        for (last_year, host, is_lost) in [
            (2090, "localhost", true),
            (2021, "localhost", false),
            (2090, "127.0.0.1", false),
            (2090, "other.example", false),
        ] {
            let first = ca.issue_between("first", 2020, last_year);
            let files = Files::new(&first);
            let pair = OwnPair::for_listener(&files.settings(false, &[])).unwrap();
            assert!(Replacement::read(&pair).is_none());
            files.replace(&ca.renew_for_host("127.0.0.1", &first));
            let checked = Replacement::read(&pair).map(|found| found.check(&[host.to_owned()].into()));
            assert_eq!(matches!(checked, Some(Err(_))), is_lost, "{last_year}, {host}");
        }
    }
}
