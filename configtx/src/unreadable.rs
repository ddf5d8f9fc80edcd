//! Certificates and revocation lists in a config that peers and other orderers cannot read.
//!
//! Go programs cannot process a config block that contains an unreadable certificate or list
//! ([`identity::go_reader`](crate::identity::go_reader)). Intake therefore rejects these objects unless they are
//! already in the current config.

use crate::Bundle;
use crate::consensus_metadata::{Consenters, consenters_of};
use crate::identity::go_reader::DerObject;
use crate::identity::{Certificate, GoFault, Msp};

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{what} of {owner}: {fault}")]
pub struct Unreadable {
    /// Path of the organisation's group, or `consenter HOST:PORT`.
    pub owner: String,
    /// A description that includes the certificate's subject.
    pub what: String,
    pub fault: GoFault,
}

/// Returns all objects in `bundle` that other nodes cannot parse.
pub fn all(bundle: &Bundle) -> Vec<Unreadable> {
    new_ones(bundle, None)
}

/// Returns the unparsable objects in `bundle` that are not already in `current`.
pub(crate) fn new_ones(bundle: &Bundle, current: Option<&Bundle>) -> Vec<Unreadable> {
    let consenters = consenters(bundle);
    let faults = parts(bundle, &consenters)
        .filter_map(|(owner, part)| Some((owner, part, part.check().err()?)))
        .collect::<Vec<_>>();
    if faults.is_empty() {
        return Vec::new();
    }
    let consenters = current.map_or_else(Vec::new, self::consenters);
    let known: Vec<DerObject<'_>> = current
        .into_iter()
        .flat_map(|current| parts(current, &consenters).map(|(_, part)| part))
        .collect();
    let is_new = |(_, part, _): &(String, DerObject<'_>, GoFault)| !known.contains(part);
    let unreadable = faults
        .into_iter()
        .filter(is_new)
        .map(|(owner, part, fault)| Unreadable {
            owner,
            what: part.to_string(),
            fault,
        });
    unreadable.collect()
}

fn parts<'a>(
    bundle: &'a Bundle,
    consenters: &'a [(String, Certificate)],
) -> impl Iterator<Item = (String, DerObject<'a>)> {
    let org_parts = |(path, msp): (&'a str, &'a Msp)| msp.parts().map(move |part| (path.to_owned(), part));
    let consenter_part = |(address, certificate): &'a (String, Certificate)| {
        (address.clone(), DerObject::Certificate(certificate.der()))
    };
    let orgs = bundle.msps().orgs().flat_map(org_parts);
    orgs.chain(consenters.iter().map(consenter_part))
}

/// Returns the consenter certificates that parse. The consenter's own checks report the others.
fn consenters(bundle: &Bundle) -> Vec<(String, Certificate)> {
    let address = |host: &str, port: u32| format!("consenter {host}:{port}");
    let pems = match consenters_of(bundle.orderer()) {
        Ok(Consenters::Raft(members)) => members
            .into_iter()
            .flat_map(|one| {
                [one.client_tls_cert, one.server_tls_cert].map(|pem| (address(&one.host, one.port), pem))
            })
            .collect(),
        Ok(Consenters::Bft(members)) => members
            .into_iter()
            .flat_map(|one| {
                [one.identity, one.client_tls_cert, one.server_tls_cert]
                    .map(|pem| (address(&one.host, one.port), pem))
            })
            .collect(),
        _ => Vec::new(),
    };
    let read = |(owner, pem): (String, bytes::Bytes)| Some((owner, Certificate::from_pem(&pem).ok()?));
    pems.into_iter().filter_map(read).collect()
}
