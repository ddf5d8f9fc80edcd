//! The effect of a config update on Fabric's peers. A peer that reaches no consenter, or lacks a capability, cannot
//! fetch the update that would correct that.

use client::config_change::facts::plain;
use client::lockout::Impact;
use configtx::organization::OrdererOrg;
use configtx::validator::consenters::{address, entries};
use configtx::{Bundle, keys};
use prost::Message as _;
use protos::wire::common::{Capabilities, ConfigGroup};

use crate::connect::is_same_address;

/// The addresses at which a config lets peers look for blocks, and its consenters' addresses.
struct Addresses {
    published: Vec<String>,
    /// Whether `published` are the channel's global addresses.
    is_global: bool,
    consenters: Vec<String>,
}

impl Addresses {
    /// Peers of Fabric 2.5 and 3 ignore the global addresses as soon as any organisation has an endpoint.
    fn new(config: &Bundle) -> Self {
        let organisations = config.orderer().organizations.values();
        let endpoints: Vec<_> = organisations.flat_map(|org| org.endpoints.clone()).collect();
        let is_global = endpoints.is_empty();
        Self {
            published: if is_global {
                config.channel().orderer_addresses.clone()
            } else {
                endpoints
            },
            is_global,
            consenters: entries(config).iter().map(address).collect(),
        }
    }

    fn publishes_a_consenter(&self) -> bool {
        self.consenters.iter().any(|one| has(&self.published, one))
    }
}

/// Unlike `connect::includes`, also matches an address that only peers can resolve, through their overrides.
fn has(addresses: &[String], wanted: &str) -> bool {
    addresses
        .iter()
        .any(|one| one == wanted || is_same_address(one, wanted))
}

/// Returns the addresses that peers use. A system channel has no peers.
pub(crate) fn addresses(config: &Bundle) -> Vec<String> {
    config
        .application()
        .map(|_| Addresses::new(config).published)
        .unwrap_or_default()
}

/// The access that peers lose through an update.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
enum Loss {
    #[error(
        "peers would keep none of their orderer addresses ({}), and could not fetch a correction. Keep one of them until \
         the peers have the new ones: ordain config set-endpoints MSP_ID OLD_ADDRESS NEW_ADDRESS",
        .0.join(", ")
    )]
    Endpoints(Vec<String>),
    #[error(
        "peers would keep none of their orderer addresses ({}), and could not fetch a correction, because they ignore the \
         global addresses once any organisation has an endpoint. First each orderer organisation publishes its present \
         nodes: ordain config set-endpoints MSP_ID ADDRESS...",
        .0.join(", ")
    )]
    GlobalAddresses(Vec<String>),
    #[error(
        "peers will no longer use {}, because they ignore the global addresses once any organisation has an endpoint. \
         Have each orderer organisation publish its nodes with ordain config set-endpoints",
        .0.join(", ")
    )]
    SomeGlobalAddresses(Vec<String>),
    #[error(
        "peers know the sole consenter only at {}. Unless they can fetch the blocks up to the new endpoint there, they need \
         an entry for that address in peer.deliveryclient.addressOverrides",
        .0.join(", ")
    )]
    SoleConsenter(Vec<String>),
    #[error(
        "peers will know only {}, where no consenter remains, and will then get no blocks. First publish the address of \
         a consenter with ordain config set-endpoints, or give the peers an entry in peer.deliveryclient.addressOverrides",
        .0.join(", ")
    )]
    Consenters(Vec<String>),
}

fn loss(before: &Addresses, after: &Addresses) -> Option<Loss> {
    let mut lost = before.published.clone();
    lost.retain(|one| !has(&after.published, one));
    let hides_global = before.is_global && !after.is_global;
    if !lost.is_empty() && lost.len() == before.published.len() {
        return Some(match lost {
            lost if follows_sole_consenter(before, after) => Loss::SoleConsenter(lost),
            lost if hides_global => Loss::GlobalAddresses(lost),
            lost => Loss::Endpoints(lost),
        });
    }
    // Any other address may be a proxy, or a consenter's listener for clients.
    let has_left = |one: &String| has(&before.consenters, one) && !has(&after.consenters, one);
    if !after.published.is_empty() && after.published.iter().all(has_left) {
        return Some(Loss::Consenters(after.published.clone()));
    }
    (hides_global && !lost.is_empty()).then_some(Loss::SomeGlobalAddresses(lost))
}

/// Whether the published address moves with the only node, in the same update or after it. A solo config does not list
/// its node, so any change of an endpoint may be a move.
fn follows_sole_consenter(before: &Addresses, after: &Addresses) -> bool {
    match (&before.consenters[..], &after.consenters[..]) {
        ([], []) => !before.is_global,
        ([old], [new]) => old != new || (after.publishes_a_consenter() && !before.publishes_a_consenter()),
        _ => false,
    }
}

/// Adds the effects of the update from `current` to `new` to `impact`.
pub(crate) fn check(current: &Bundle, new: &Bundle, impact: &mut Impact) {
    if current.application().is_none() {
        return;
    }
    match loss(&Addresses::new(current), &Addresses::new(new)) {
        Some(loss @ (Loss::Endpoints(_) | Loss::GlobalAddresses(_))) => {
            impact.lockouts.push(plain(&loss.to_string()));
        }
        loss => impact.warnings.extend(loss.map(|loss| loss.to_string())),
    }
    let before = current.config().channel_group.as_ref();
    impact
        .warnings
        .extend(capability_warnings(before, new.config().channel_group.as_ref()));
}

/// Warns about the capabilities for peers that the root group `after` raises. It may be the write set of an update.
pub(crate) fn capability_warnings(before: Option<&ConfigGroup>, after: Option<&ConfigGroup>) -> Vec<String> {
    let mut warnings = Vec::new();
    for (level, child) in [("channel", None), ("application", Some(keys::APPLICATION))] {
        let Some(name) = newest_capability(after, child) else {
            continue;
        };
        if newest_capability(before, child).is_none_or(|old| old < name) {
            warnings.push(format!(
                "Fabric peers that do not know the {level} capability {name}, such as those older than v{}, crash at this \
                 block and at every restart, which stops their other channels too. Have all organisations upgrade their \
                 peers first",
                name[1..].replace('_', ".")
            ));
        }
    }
    warnings
}

/// A capability such as `V2_5` is named after the first version that has it, so the names sort by age.
fn newest_capability(root: Option<&ConfigGroup>, child: Option<&str>) -> Option<String> {
    let group = child.map_or(root, |name| root?.groups.get(name))?;
    let value = Capabilities::decode(group.values.get(keys::CAPABILITIES)?.value.clone()).ok()?;
    let is_version = |name: &String| {
        let digits = name.strip_prefix('V');
        digits.is_some_and(|digits| digits.starts_with(|first: char| first.is_ascii_digit()))
    };
    value.capabilities.into_keys().filter(is_version).max()
}

/// Returns advice if peers keep using `old`, which is no longer a consenter's address. `new` takes its place.
pub(crate) fn endpoint_advice(config: &Bundle, old: &str, new: Option<&str>) -> Vec<String> {
    let (channel, now) = (config.channel_id(), Addresses::new(config));
    if now.is_global && has(&now.published, old) {
        return vec![format!(
            "{old} is still a global orderer address, at which peers' gateways will fail. Replace the global addresses: each \
             orderer organisation runs ordain config set-endpoints MSP_ID ADDRESS... --channel {channel}"
        )];
    }
    let advice = |org: &OrdererOrg| {
        let mut endpoints = org.endpoints.clone();
        endpoints.retain(|endpoint| !is_same_address(endpoint, old));
        endpoints.extend(new.filter(|new| !has(&endpoints, new)).map(str::to_owned));
        let name = &org.name;
        let command = if endpoints.is_empty() {
            "publish another node with ordain config set-endpoints, or remove the organisation's orderer group".to_owned()
        } else {
            format!(
                "run: ordain config set-endpoints {name} {} --channel {channel}",
                endpoints.join(" ")
            )
        };
        format!(
            "{old} is still an endpoint of {name}, at which peers' gateways will fail. After this change, update the \
             connection files and {command}"
        )
    };
    let organisations = config.orderer().organizations.values();
    organisations
        .filter(|org| has(&org.endpoints, old))
        .map(advice)
        .collect()
}

#[cfg(test)]
mod tests;
