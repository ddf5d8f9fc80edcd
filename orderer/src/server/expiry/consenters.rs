//! The consenters' TLS certificates.
//!
//! A node can renew its certificate without a config update. Once a certificate in a config nears expiry, the
//! certificate that its node presents therefore takes its place.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Weak;
use std::time::SystemTime;

use futures::future::join_all;
use ordain_tls::ClientTls;
use ordain_tls::expiry::{ExpiringCertificate, Role, WARNING_TIME};
use parking_lot::Mutex;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use sdk::connection::Target;

use crate::multichannel::Manager;
use crate::tls::OwnPair;

/// The last verified certificate from each address that was checked.
#[derive(Default)]
pub(super) struct PresentedCertificates(Mutex<BTreeMap<String, ExpiringCertificate>>);

impl PresentedCertificates {
    pub(super) fn list(&self, manager: &Manager) -> Vec<ExpiringCertificate> {
        let (listed, presented) = (in_configs(manager), self.0.lock());
        let current = listed
            .iter()
            .map(|(address, listed)| presented.get(address).unwrap_or(listed));
        current.cloned().collect()
    }

    /// Connects to the consenters whose certificates in a config expire soon.
    pub(super) async fn refresh(&self, manager: &Weak<Manager>, own: &OwnPair) {
        let Some((listed, cas)) = manager
            .upgrade()
            .map(|manager| (in_configs(&manager), manager.tls_cas()))
        else {
            return;
        };
        // The margin lets the check precede the first alert.
        let soon = SystemTime::now() + 2 * WARNING_TIME;
        let due: BTreeSet<_> = listed
            .into_iter()
            .filter(|(_, one)| one.remaining(soon).is_none())
            .map(|(address, _)| address)
            .collect();
        self.0.lock().retain(|address, _| due.contains(address));
        let Ok(tls) = ClientTls::showing(own.shown(), cas.authorities()) else {
            return;
        };
        let checks: Vec<_> = due
            .into_iter()
            .map(|address| presented(address, tls.clone()))
            .collect();
        let found = join_all(checks).await;
        self.0.lock().extend(found.into_iter().flatten());
    }
}

async fn presented(address: String, tls: ClientTls) -> Option<(String, ExpiringCertificate)> {
    let target = Target {
        address: address.parse().ok()?,
        tls: Some(tls),
    };
    let connection = target.connect().await.ok()?;
    describe(address, connection.server_certificate()?)
}

fn describe(address: String, der: &[u8]) -> Option<(String, ExpiringCertificate)> {
    let certificate = ExpiringCertificate::from_der(Role::Consenter, format!("of {address}"), der)?;
    Some((address, certificate))
}

/// Returns the consenters' certificates with their addresses, without duplicates.
fn in_configs(manager: &Manager) -> Vec<(String, ExpiringCertificate)> {
    let mut pems = BTreeSet::new();
    for channel in manager.channels().values() {
        for member in channel.members().unwrap_or_default() {
            pems.extend(
                [&member.server_tls_cert, &member.client_tls_cert].map(|pem| (member.address(), pem.clone())),
            );
        }
    }
    pems.into_iter()
        .filter_map(|(address, pem)| describe(address, &CertificateDer::from_pem_slice(&pem).ok()?))
        .collect()
}
