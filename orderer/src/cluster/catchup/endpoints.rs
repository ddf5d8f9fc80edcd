//! Addresses of a channel's orderers, with the CAs that verify their certificates.
//!
//! These are the sources of the config's [roster](Bundle::roster) (`docs/spec/behaviour.md` §6.4). Consenter addresses
//! are added because in some networks orderers cannot reach the client endpoints.

use std::collections::BTreeSet;

use bytes::Bytes;
use configtx::Bundle;
use configtx::roster;
use consensus::{ConsenterMetadata, ConsenterTable, Member};
use sdk::connection::Address;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    /// Address of the orderer's Deliver service.
    pub address: Address,
    /// DER-encoded TLS CA certificates of the organisations that list the address.
    pub root_cas: Vec<Bytes>,
    /// Whether the consenter list has this address.
    pub is_consenter: bool,
    /// Whether this is a client endpoint whose responses count. An organisation can add others at will.
    pub is_counted: bool,
}

/// Returns the number of votes that `sources` have. The two kinds of addresses are counted separately, since one node
/// may have one of each.
pub fn votes<'a>(sources: impl IntoIterator<Item = &'a Endpoint>) -> usize {
    let (mut consenters, mut endpoints) = (0, 0);
    for source in sources {
        consenters += usize::from(source.is_consenter);
        endpoints += usize::from(source.is_counted);
    }
    consenters.max(endpoints)
}

/// Returns the client endpoints to fetch blocks from. On BFT, each consenter has at most one. A channel without
/// consenters relies on all of them.
pub fn endpoints(config: &Bundle) -> Vec<Endpoint> {
    let roster = config.roster();
    let counted = roster.endpoints(&[]);
    let with_cas = |source: roster::Endpoint| Endpoint {
        is_consenter: false,
        is_counted: roster.entries().is_empty()
            || counted.iter().any(|one| one.address.is_same(&source.address)),
        root_cas: if source.msp_ids.is_empty() {
            all_cas(config)
        } else {
            source.tls_authorities(config)
        },
        address: source.address.into(),
    };
    roster.sources().into_iter().map(with_cas).collect()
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

/// Returns the cluster endpoint of `member`, or `None` if its address is invalid. On BFT, only the member's own
/// organisation may vouch for it.
pub fn endpoint_of(member: &Member, config: &Bundle) -> Option<Endpoint> {
    let root_cas = match &member.identity {
        Some(identity) if config.orderer().has_signature_quorum() => {
            let own = config.msps().msp(&identity.msp_id).into_iter();
            own.flat_map(|msp| msp.tls_authorities().cloned()).collect()
        }
        _ => all_cas(config),
    };
    Some(Endpoint {
        address: member.address().parse().ok()?,
        root_cas,
        is_consenter: true,
        is_counted: false,
    })
}

fn all_cas(config: &Bundle) -> Vec<Bytes> {
    config.msps().tls_authorities().cloned().collect()
}

/// An address that is listed several times gets the CAs of every listing, because an organisation may list the nodes of
/// another one.
pub(super) fn merge(found: &mut Vec<Endpoint>, mut endpoint: Endpoint) {
    match found.iter_mut().find(|known| known.address == endpoint.address) {
        Some(known) => {
            let trusted: BTreeSet<_> = known.root_cas.iter().collect();
            endpoint.root_cas.retain(|ca| !trusted.contains(ca));
            known.root_cas.extend(endpoint.root_cas);
            known.is_consenter |= endpoint.is_consenter;
            known.is_counted |= endpoint.is_counted;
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
        let cas = ["A", "B"].map(Bytes::from);
        let mut found = Vec::new();
        for (address, cas) in [
            ("a:1", &cas[..1]),
            ("b:1", &cas[..1]),
            ("b:1", &cas[1..]),
            ("b:1", &cas),
        ] {
            let endpoint = Endpoint {
                address: address.parse().unwrap(),
                root_cas: cas.to_vec(),
                is_consenter: false,
                is_counted: true,
            };
            merge(&mut found, endpoint);
        }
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
