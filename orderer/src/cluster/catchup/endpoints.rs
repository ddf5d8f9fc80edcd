//! Addresses of a channel's orderers, with the CAs that verify their certificates.
//!
//! Following `docs/spec/behaviour.md` §6.4, these are the endpoints of each orderer organisation with its TLS CAs or,
//! if no organisation has endpoints, the channel-wide addresses with all CAs. Consenter addresses are added because in
//! some networks orderers cannot reach the client endpoints.

use bytes::Bytes;
use configtx::Bundle;
use configtx::identity::Msp;
use consensus::{ConsenterMetadata, ConsenterTable, Member};
use sdk::Address;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    /// Address of the orderer's Deliver service.
    pub address: Address,
    /// DER-encoded TLS CA certificates of the organisations that list the address.
    pub root_cas: Vec<Bytes>,
}

/// Returns the orderers in `config`, skipping duplicates and invalid addresses.
pub fn endpoints(config: &Bundle) -> Vec<Endpoint> {
    let mut found = Vec::new();
    for org in config.orderer().organizations.values() {
        let msp = config.msps().msps().find(|msp| msp.name() == org.msp_id);
        let cas = msp.into_iter().flat_map(Msp::tls_authorities);
        let cas: Vec<_> = cas.cloned().collect();
        add(&mut found, &org.endpoints, &cas);
    }
    if found.is_empty() {
        let all: Vec<_> = config.msps().tls_authorities().cloned().collect();
        add(&mut found, &config.channel().orderer_addresses, &all);
    }
    found
}

/// All sources of the channel's blocks, without duplicates: [`endpoints`], then the consenters.
pub fn sources(config: &Bundle, consenters: &ConsenterTable) -> Vec<Endpoint> {
    let mut found = endpoints(config);
    let members = consenters.members(config, &ConsenterMetadata::default());
    let members = members.ok().flatten().unwrap_or_default();
    for endpoint in members.iter().filter_map(|member| endpoint_of(member, config)) {
        merge(&mut found, endpoint);
    }
    found
}

/// Returns the cluster endpoint of `member` with the CAs of all organisations, or `None` if its address is invalid.
pub fn endpoint_of(member: &Member, config: &Bundle) -> Option<Endpoint> {
    Some(Endpoint {
        address: member.address().parse().ok()?,
        root_cas: config.msps().tls_authorities().cloned().collect(),
    })
}

fn add(found: &mut Vec<Endpoint>, addresses: &[String], root_cas: &[Bytes]) {
    for text in addresses {
        let Ok(address) = text.parse::<Address>() else {
            tracing::warn!("ignoring an invalid orderer endpoint in the channel config: {text:?}");
            continue;
        };
        let root_cas = root_cas.to_vec();
        merge(found, Endpoint { address, root_cas });
    }
}

/// An address that is listed several times gets the CAs of every listing, because an organisation may list the nodes of
/// another one.
pub(super) fn merge(found: &mut Vec<Endpoint>, mut endpoint: Endpoint) {
    match found.iter_mut().find(|known| known.address == endpoint.address) {
        Some(known) => {
            endpoint.root_cas.retain(|ca| !known.root_cas.contains(ca));
            known.root_cas.extend(endpoint.root_cas);
        }
        None => found.push(endpoint),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::Genesis;

    #[test]
    fn address_listed_by_several_organisations_gets_all_their_cas() {
        let (addresses, cas) = (["a:1", "b:1"].map(str::to_owned), ["A", "B"].map(Bytes::from));
        let mut found = Vec::new();
        add(&mut found, &addresses, &cas[..1]);
        add(&mut found, &addresses[1..], &cas[1..]);
        add(&mut found, &addresses[1..], &cas);
        let trusted: Vec<_> = found.iter().map(|endpoint| &endpoint.root_cas[..]).collect();
        assert_eq!(trusted, [&cas[..1], &cas[..]]);
    }

    #[test]
    fn organisation_endpoints_include_their_cas() {
        let config = Bundle::from_block(&Genesis::solo("ch").block()).unwrap();
        let found = endpoints(&config);
        assert!(!found.is_empty());
        assert!(found.iter().all(|endpoint| endpoint.root_cas.len() == 1));
    }
}
