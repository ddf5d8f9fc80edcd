//! The gateway of a Fabric peer, through which applications submit. Unlike the peer's deliver client, it keeps the orderer
//! addresses and TLS CAs that the channel had when the peer started.

use std::sync::Arc;

use client::lockout::Impact;
use client::removal::tls_issuer;
use configtx::validator::consenters::{address, entries};
use configtx::{Bundle, bft};
use identity::{Certificate, Msp, PublicKey};
use protos::wire::common::Consenter;

use super::{Addresses, has};
use crate::connect::is_same_address;

const RESTART: &str = "all members must restart their Fabric peers";

/// An address, and the keys of the TLS CAs that belong to it.
#[derive(Clone, PartialEq)]
struct Node {
    address: String,
    cas: Vec<PublicKey>,
}

/// The orderers of one config, as gateways see them.
#[derive(Clone, Default)]
pub(crate) struct Orderers {
    published: Vec<String>,
    /// The possible views of a starting gateway: the published addresses, with the CAs that it trusts there.
    gateways: Vec<Vec<Node>>,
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
        let all = listing_msps(config, None);
        let listing = |address: &str| listing_msps(config, (!addresses.is_global).then_some(address));
        let nodes = |cas: &dyn Fn(&str) -> Vec<PublicKey>| -> Vec<_> {
            let node = |address: &String| Node {
                address: address.clone(),
                cas: cas(address),
            };
            addresses.published.iter().map(node).collect()
        };
        // At global addresses, a gateway trusts only one organisation, which it picks at random.
        let gateways = if addresses.is_global {
            all.iter().map(|msp| nodes(&|_| ca_keys(&[*msp]))).collect()
        } else {
            vec![nodes(&|address| ca_keys(&listing(address)))]
        };
        // The config does not show which node serves a proxy or a separate listener for clients.
        let mut serving = nodes(&|address| issuers(&consenters, &listing(address)));
        serving.retain(|node| !has(&addresses.consenters, &node.address));
        serving.extend(consenters.iter().map(|entry| Node {
            address: address(entry),
            cas: issuers(std::slice::from_ref(entry), &owning_msps(entry, &all)),
        }));
        Self {
            published: addresses.published,
            gateways,
            serving,
            consenters: addresses.consenters,
            is_bft: config.orderer().is_bft(),
        }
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

    /// Whether the change from `before` to `after` stops a gateway that has started with these orderers.
    fn is_stopped_by(&self, before: &Self, after: &Self) -> bool {
        let mut gateways = self.gateways.iter();
        gateways.any(|known| self.reaches(known, before) && !self.reaches(known, after))
    }

    /// Whether one of `gateways` can submit to `current`.
    fn reaches(&self, gateway: &[Node], current: &Self) -> bool {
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
            bft::quorum(gateway.len())
        } else {
            1
        };
        gateway.iter().filter(is_usable).count() >= needed.max(1)
    }
}

/// Returns the MSPs of the orderer organisations that list `endpoint`, or else of all.
fn listing_msps<'a>(config: &'a Bundle, endpoint: Option<&str>) -> Vec<&'a Msp> {
    let organisations = config.orderer().organizations.values();
    let listing = organisations.filter(|org| endpoint.is_none_or(|endpoint| has(&org.endpoints, endpoint)));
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

fn ca_keys(msps: &[&Msp]) -> Vec<PublicKey> {
    let cas = msps.iter().flat_map(|msp| tls_cas(msp));
    cas.map(|ca| ca.public_key().clone()).collect()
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
        return ca_keys(msps);
    }
    cas.into_iter().map(|ca| ca.public_key().clone()).collect()
}

/// Returns the indexes of the steps before which all peers must restart. `configs` has the orderers before each step, and
/// after the last one. A running gateway may also have started with any of the `earlier` ones.
pub(crate) fn restarts(earlier: &[Orderers], configs: &[Orderers]) -> Vec<usize> {
    let mut running: Vec<_> = earlier.iter().collect();
    let mut steps = Vec::new();
    for (index, (before, after)) in std::iter::zip(configs, configs.iter().skip(1)).enumerate() {
        let fails = |start: &Orderers| start.is_stopped_by(before, after);
        // If even a restarted gateway would fail, only a restart afterwards helps, which `check` demands.
        if !fails(before) && running.iter().copied().any(fails) {
            steps.push(index);
            running.clear();
        }
        running.push(before);
    }
    steps
}

/// Adds the restarts that the update from `current` to `new` makes necessary afterwards to `impact`.
pub(super) fn check(current: &Bundle, new: &Bundle, impact: &mut Impact) {
    let (before, after) = (Orderers::new(current), Orderers::new(new));
    if before.is_stopped_by(&before, &after) {
        // The rules for the deliver client cover an update that leaves no usable address.
        let is_removed = |one: &String| has(&before.consenters, one) && !has(&after.consenters, one);
        let is_curable = !after.published.iter().all(is_removed);
        let is_avoidable = after.is_bft && before.is_bft && before.consenters == after.consenters;
        if is_avoidable && after.consenters.len() > 1 {
            impact.lockouts.push(
                "peers' gateways would keep too few of their orderers for a quorum. First publish the new addresses or TLS \
                 CAs beside the present ones, and have all members restart their peers"
                    .to_owned(),
            );
        } else if is_curable {
            impact.warnings.push(format!(
                "{RESTART} as soon as the peers have this update, because their gateways cannot submit until then"
            ));
        }
        return;
    }
    let only_in = |one: &Orderers, other: &Orderers| -> Vec<_> {
        let own = one
            .published
            .iter()
            .filter(|address| !has(&other.published, address));
        own.map(|address| format!("address {address}")).collect()
    };
    let (mut added, withdrawn) = (only_in(&after, &before), only_in(&before, &after));
    added.extend(msps_with_new_cas(current, new, &after).map(|msp_id| format!("TLS CA of {msp_id}")));
    if !added.is_empty() {
        impact.warnings.push(format!(
            "{RESTART} after the update that adds the orderer {}, because gateways learn that only at a restart",
            added.join(" and the ")
        ));
    }
    if !withdrawn.is_empty() {
        let harm = if after.is_bft {
            "count it as a failed node"
        } else {
            "keep sending transactions there, which can fail while any node runs at it"
        };
        impact.warnings.push(format!(
            "{RESTART} after the update that withdraws the orderer {}. Until then, their gateways {harm}",
            withdrawn.join(" and the ")
        ));
    }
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
