//! The gateway of a Fabric peer, through which applications submit. Unlike the peer's deliver client, it keeps the orderer
//! addresses and TLS CAs that the channel had when the peer started.

use std::sync::Arc;

use client::removal::tls_issuer;
use configtx::identity::{Certificate, Msp, PublicKey};
use configtx::validator::consenters::{address, entries};
use configtx::{Bundle, bft};
use protos::wire::common::Consenter;

use super::{Addresses, has};
use crate::connect::is_same_address;

/// An address, and the keys of the TLS CAs that belong to it.
#[derive(Clone, PartialEq)]
struct Node {
    address: String,
    cas: Vec<PublicKey>,
}

/// The orderers of one config, as gateways see them.
#[derive(Clone, Default)]
pub(crate) struct Orderers {
    /// The addresses that a starting gateway learns, with the CAs that it trusts there.
    published: Vec<Node>,
    /// The addresses at which a node accepts envelopes, with the CAs that may have issued its certificate.
    serving: Vec<Node>,
    consenters: Vec<String>,
    is_bft: bool,
}

impl Orderers {
    pub(crate) fn new(config: &Bundle) -> Self {
        if config.application().is_none() {
            return Self::default();
        }
        let (consenters, addresses) = (entries(config), Addresses::new(config));
        let mut orderers = Self {
            consenters: addresses.consenters,
            is_bft: config.orderer().is_bft(),
            ..Self::default()
        };
        for published in addresses.published {
            let msps = listing_msps(config, &published, addresses.is_global);
            orderers.published.push(Node {
                address: published.clone(),
                cas: msps
                    .iter()
                    .flat_map(|msp| tls_cas(msp))
                    .map(|ca| ca.public_key().clone())
                    .collect(),
            });
            // The config does not show which node serves a proxy or a separate listener for clients.
            if !has(&orderers.consenters, &published) {
                orderers.serving.push(Node {
                    address: published,
                    cas: issuers(&consenters, &msps),
                });
            }
        }
        let all = listing_msps(config, "", true);
        orderers.serving.extend(consenters.iter().map(|entry| Node {
            address: address(entry),
            cas: issuers(std::slice::from_ref(entry), &owning_msps(entry, &all)),
        }));
        orderers
    }

    /// Returns the orderers after the node at `address` has stopped there.
    pub(crate) fn without(&self, address: &str) -> Self {
        let mut rest = self.clone();
        rest.serving
            .retain(|node| !is_same_address(&node.address, address));
        rest
    }

    /// Whether a change to `after` can take anything from a gateway.
    pub(crate) fn withdraws(&self, after: &Self) -> bool {
        self.is_bft != after.is_bft
            || self.serving.iter().any(|node| !after.serving.contains(node))
            || self.consenters.iter().any(|node| !has(&after.consenters, node))
    }

    /// Whether a gateway that has started with these orderers can submit to `current`.
    fn reaches(&self, current: &Self) -> bool {
        let is_usable = |known: &&Node| {
            let is_removed =
                has(&self.consenters, &known.address) && !has(&current.consenters, &known.address);
            let is_trusted = |node: &Node| node.cas.iter().any(|ca| known.cas.contains(ca));
            let mut nodes = current.serving.iter();
            !is_removed
                && nodes
                    .any(|node| has(std::slice::from_ref(&node.address), &known.address) && is_trusted(node))
        };
        // On BFT, the gateway derives its quorum from the number of addresses that it knows.
        let needed = if current.is_bft {
            bft::quorum(self.published.len())
        } else {
            1
        };
        self.published.iter().filter(is_usable).count() >= needed.max(1)
    }
}

/// Returns the MSPs whose TLS CAs a gateway trusts at the published `address`.
fn listing_msps<'a>(config: &'a Bundle, address: &str, is_global: bool) -> Vec<&'a Msp> {
    let organisations = config.orderer().organizations.values();
    let listing = organisations.filter(|org| is_global || has(&org.endpoints, address));
    listing.filter_map(|org| config.msps().msp(&org.msp_id)).collect()
}

/// A Raft entry names no organisation.
fn owning_msps<'a>(entry: &Consenter, all: &[&'a Msp]) -> Vec<&'a Msp> {
    let is_owner = |msp: &&Msp| entry.msp_id.is_empty() || entry.msp_id == msp.name();
    all.iter().copied().filter(is_owner).collect()
}

fn tls_cas(msp: &Msp) -> impl Iterator<Item = &Arc<Certificate>> {
    msp.tls_roots().iter().chain(msp.tls_intermediates())
}

/// Returns the keys of the TLS CAs in `msps` that have certified `consenters`. If none has, any of them may have certified
/// the running node: a solo config lists no consenter, and a BFT node can have a newer certificate than its entry.
fn issuers(consenters: &[Consenter], msps: &[&Msp]) -> Vec<PublicKey> {
    let mut cas = Vec::new();
    for certificate in consenters
        .iter()
        .filter_map(|entry| Certificate::from_pem(&entry.server_tls_cert).ok())
    {
        cas.extend(msps.iter().filter_map(|msp| tls_issuer(msp, &certificate)));
    }
    if cas.is_empty() {
        cas.extend(msps.iter().flat_map(|msp| tls_cas(msp)).map(Arc::as_ref));
    }
    cas.into_iter().map(|ca| ca.public_key().clone()).collect()
}

/// Returns the indexes of the steps before which all peers must restart. `configs` has the orderers before each step, and
/// after the last one. A running gateway may also have started with any of the `earlier` ones.
pub(crate) fn restarts(earlier: &[Orderers], configs: &[Orderers]) -> Vec<usize> {
    let mut running: Vec<_> = earlier.iter().collect();
    let mut steps = Vec::new();
    for (index, (before, after)) in std::iter::zip(configs, configs.iter().skip(1)).enumerate() {
        let fails = |start: &&Orderers| start.reaches(before) && !start.reaches(after);
        // If even a restarted gateway would fail, only a restart afterwards helps, which `warning` demands.
        if before.reaches(after) && running.iter().any(fails) {
            steps.push(index);
            running.clear();
        }
        running.push(before);
    }
    steps
}

/// Describes the restarts that the update from `current` to `new` makes necessary afterwards.
pub(super) fn warning(current: &Bundle, new: &Bundle) -> Option<String> {
    let (before, after) = (Orderers::new(current), Orderers::new(new));
    if before.reaches(&before) && !before.reaches(&after) {
        return Some(
            "all members must restart their Fabric peers as soon as the peers have this update, because their gateways \
             cannot submit until then"
                .to_owned(),
        );
    }
    let known: Vec<_> = before.published.iter().map(|node| node.address.clone()).collect();
    let added = after.published.iter().filter(|node| !has(&known, &node.address));
    let mut news: Vec<_> = added.map(|node| format!("address {}", node.address)).collect();
    news.extend(msps_with_new_cas(current, new, &after).map(|msp_id| format!("TLS CA of {msp_id}")));
    (!news.is_empty()).then(|| {
        format!(
            "all members must restart their Fabric peers after the update that adds the orderer {}, because gateways \
             learn that only at a restart. They keep working for as long as the former addresses and certificates do",
            news.join(" and the ")
        )
    })
}

/// Returns the organisations with published nodes that get another TLS CA. That includes a renewed CA, because a gateway's
/// copy of the former one expires.
fn msps_with_new_cas<'a>(
    current: &'a Bundle,
    new: &'a Bundle,
    after: &'a Orderers,
) -> impl Iterator<Item = &'a str> {
    let is_global = Addresses::new(new).is_global;
    let organisations = new.orderer().organizations.values();
    organisations
        .filter(move |org| !after.published.is_empty() && (is_global || !org.endpoints.is_empty()))
        .filter(|org| {
            let msps = current.msps().msp(&org.msp_id).zip(new.msps().msp(&org.msp_id));
            msps.is_some_and(|(old, new)| {
                tls_cas(new).any(|ca| tls_cas(old).all(|known| known.der() != ca.der()))
            })
        })
        .map(|org| org.msp_id.as_str())
}

#[cfg(test)]
mod tests;
