//! Identifies the nodes of a config, and the organisations that run them.

use client::genesis::MemberNode;
use configtx::organization::OrdererOrg;
use configtx::{Bundle, keys};
use protos::wire::common::Consenter;

use super::sequence::root;
use crate::shares::owners;

/// A Raft consenter whose CA no organisation lists may belong to any of them.
pub(crate) fn may_own(config: &Bundle, entry: &Consenter, msp_id: &str) -> bool {
    let owners = owners(config, entry);
    owners.is_empty() || owners.contains(msp_id)
}

/// Returns the endpoints of all organisations.
pub(crate) fn endpoints(config: &Bundle) -> impl Iterator<Item = &String> {
    let organisations = config.orderer().organizations.values();
    organisations.flat_map(|org| &org.endpoints)
}

pub(crate) fn orderer_org<'a>(config: &'a Bundle, msp_id: &str) -> Option<&'a OrdererOrg> {
    let mut organisations = config.orderer().organizations.values();
    organisations.find(|org| org.msp_id == msp_id)
}

/// Returns the name of the member's application group.
pub(crate) fn application_name<'a>(config: &'a Bundle, msp_id: &str) -> Option<&'a str> {
    let mut organisations = config.application()?.organizations.values();
    Some(&organisations.find(|org| org.msp_id == msp_id)?.name)
}

pub(crate) fn is_read_only(config: &Bundle, msp_id: &str) -> bool {
    let root = root(config);
    let group = application_name(config, msp_id)
        .and_then(|name| root.groups.get(keys::APPLICATION)?.groups.get(name));
    group.is_some_and(|group| !group.policies.contains_key(keys::WRITERS))
}

/// Describes a node as a BFT entry, which has all of its certificates.
pub(crate) fn as_entry(node: &MemberNode, msp_id: &str) -> Consenter {
    Consenter {
        id: 0,
        host: node.address.host().to_owned(),
        port: node.address.port().into(),
        msp_id: msp_id.to_owned(),
        identity: node.enrolment_certificate.clone().into(),
        client_tls_cert: node.tls_certificate.clone().into(),
        server_tls_cert: node.tls_certificate.clone().into(),
    }
}
