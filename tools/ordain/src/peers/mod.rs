//! The effect of a config update on Fabric's peers. A peer that reaches no consenter, or lacks a capability, cannot
//! fetch the update that would correct that, and no update restores private data that has expired.

pub(crate) mod gateway;

use std::time::Duration;

use client::config_change::facts::plain;
use client::lockout::Impact;
use client::removal::tls_issuer;
use configtx::organization::OrdererOrg;
use configtx::validator::consenters::{address, entries};
use configtx::{Bundle, bft, keys};
use identity::Certificate;
use prost::Message as _;
use protos::duration::GoDuration;
use protos::wire::common::{Capabilities, ConfigGroup};
use protos::wire::orderer::BatchTimeout;

use crate::connect::is_same_address;

/// Orderers accept any name in the application group, but peers of Fabric 2.5 and 3.1 crash at all others.
const APPLICATION_CAPABILITIES: [&str; 8] = [
    "V1_1",
    "V1_1_PVTDATA_EXPERIMENTAL",
    "V1_1_RESOURCETREE_EXPERIMENTAL",
    "V1_2",
    "V1_3",
    "V1_4_2",
    "V2_0",
    "V2_5",
];

/// The cost of a shorter batch timeout.
const MORE_BLOCKS: &str = "Fabric peers on this channel get more blocks. Private data with a blockToLive then expires sooner, \
    which cannot be undone, and a slow peer falls behind. First ask every organisation what it counts in blocks, and keep at \
    least twice the slowest peer's time for a block: docs/operating/migrate-tune.md#choose-the-batch-timeout";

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

    /// Like [`new`](Self::new), but without the endpoints at which peers reject the node's certificate.
    fn usable(config: &Bundle) -> Self {
        let mut addresses = Self::new(config);
        // Another organisation may list the same address.
        for (_, endpoint) in foreign_endpoints(config) {
            let index = addresses.published.iter().position(|one| one == endpoint);
            if let Some(index) = index {
                addresses.published.remove(index);
            }
        }
        addresses
    }

    fn publishes_a_consenter(&self) -> bool {
        self.consenters.iter().any(|one| has(&self.published, one))
    }
}

/// Returns the endpoints that an organisation lists for another organisation's consenter, each after that organisation's
/// name. Peers verify an endpoint only with the TLS CAs of the organisation that lists it.
fn foreign_endpoints(config: &Bundle) -> Vec<(&String, &String)> {
    let mut found = Vec::new();
    for entry in entries(config) {
        let Ok(certificate) = Certificate::from_pem(&entry.server_tls_cert) else {
            continue;
        };
        let is_issuer = |org: &&OrdererOrg| {
            let msp = config.msps().msp(&org.msp_id);
            msp.is_some_and(|msp| tls_issuer(msp, &certificate).is_some())
        };
        let (issuers, others): (Vec<_>, Vec<_>) =
            config.orderer().organizations.values().partition(is_issuer);
        // A BFT node can run with a newer certificate than its entry has.
        for org in others
            .iter()
            .filter(|org| !issuers.is_empty() && org.msp_id != entry.msp_id)
        {
            let listed = org
                .endpoints
                .iter()
                .filter(|one| is_same_address(one, &address(&entry)));
            found.extend(listed.map(|endpoint| (&org.name, endpoint)));
        }
    }
    found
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
        .map_or_default(|_| Addresses::new(config).published)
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
        "peers will know only {}, where no consenter remains. Unless such an address is a proxy or a consenter's listener \
         for clients, they will get no blocks. First publish the address of a consenter with ordain config set-endpoints, \
         or give the peers an entry in peer.deliveryclient.addressOverrides",
        .0.join(", ")
    )]
    Consenters(Vec<String>),
    #[error(
        "after the last step, peers keep none of their present orderer addresses ({}). A peer that is offline until then \
         needs an entry for one of them in peer.deliveryclient.addressOverrides",
        .0.join(", ")
    )]
    Stepwise(Vec<String>),
}

fn loss(before: &Addresses, after: &Addresses) -> Option<Loss> {
    let mut lost = before.published.clone();
    lost.retain(|one| !has(&after.published, one));
    let hides_global = before.is_global && !after.is_global;
    if !lost.is_empty() && lost.len() == before.published.len() {
        return Some(match lost {
            lost if !after.published.is_empty() && follows_sole_consenter(before, after) => {
                Loss::SoleConsenter(lost)
            }
            lost if hides_global => Loss::GlobalAddresses(lost),
            lost => Loss::Endpoints(lost),
        });
    }
    if before.publishes_a_consenter() && !after.publishes_a_consenter() {
        return Some(Loss::Consenters(after.published.clone()));
    }
    (hides_global && !lost.is_empty()).then_some(Loss::SomeGlobalAddresses(lost))
}

/// Whether the published address moves with the only node, in the same update or after it. A solo config does not list
/// its node, so any change of an address may be a move, unless it hides the global addresses.
fn follows_sole_consenter(before: &Addresses, after: &Addresses) -> bool {
    match (&before.consenters[..], &after.consenters[..]) {
        ([], []) => !before.is_global || after.is_global,
        ([old], [new]) => old != new || (after.publishes_a_consenter() && !before.publishes_a_consenter()),
        _ => false,
    }
}

/// Adds the effects of the update from `current` to `new` to `impact`.
pub(crate) fn check(current: &Bundle, new: &Bundle, impact: &mut Impact) {
    if current.application().is_none() {
        return;
    }
    let (before, after) = (Addresses::usable(current), Addresses::usable(new));
    match loss(&before, &after) {
        Some(loss @ (Loss::Endpoints(_) | Loss::GlobalAddresses(_))) => {
            impact.lockouts.push(plain(&loss.to_string()));
        }
        loss => impact.warnings.extend(loss.map(|loss| loss.to_string())),
    }
    gateway::check(current, new, impact);
    let known = foreign_endpoints(current);
    for (name, endpoint) in foreign_endpoints(new).iter().filter(|one| !known.contains(one)) {
        impact.warnings.push(format!(
            "peers cannot use endpoint {endpoint} of {name}, because they verify it only with the TLS CAs of {name}. Each \
             organisation lists only its own nodes with ordain config set-endpoints"
        ));
    }
    for old in before
        .consenters
        .iter()
        .filter(|old| !has(&after.consenters, old))
    {
        if after.is_global && has(&after.published, old) {
            impact.warnings.push(format!(
                "{old} is still a global orderer address, at which peers' gateways will fail. Replace the global addresses: \
                 each orderer organisation runs ordain config set-endpoints MSP_ID ADDRESS... --channel {}",
                new.channel_id()
            ));
        }
    }
    let before = current.config().channel_group.as_ref();
    check_capabilities(before, new.config().channel_group.as_ref(), impact);
    impact.warnings.extend(batch_timeout_warning(current, new));
}

/// Adds the effects that the write set of an update shows without the current config.
pub(crate) fn check_without_config(written: Option<&ConfigGroup>, impact: &mut Impact) {
    check_capabilities(None, written, impact);
    let value = written.and_then(|root| root.groups.get(keys::ORDERER)?.values.get(keys::BATCH_TIMEOUT));
    // An unchanged value is empty in a write set, and therefore does not parse.
    let timeout = value.and_then(|value| {
        let text = BatchTimeout::decode(value.value.clone()).ok()?.timeout;
        text.parse::<GoDuration>().ok()
    });
    impact.warnings.extend(timeout.map(|timeout| {
        format!("the update sets BatchTimeout to {timeout}. If that is lower than before, any {MORE_BLOCKS}")
    }));
}

/// Returns the setting that limits the rate of blocks that are not full, and its value.
fn batch_timeout(config: &Bundle) -> Option<(&'static str, Duration)> {
    let orderer = config.orderer();
    if !orderer.is_bft() {
        return Some((keys::BATCH_TIMEOUT, orderer.batch_timeout));
    }
    let options = bft::effective_options(&orderer.consensus_type.metadata, &orderer.batch_size).ok()?;
    let interval: GoDuration = options.request_batch_max_interval.parse().ok()?;
    Some(("RequestBatchMaxInterval", interval.to_std()?))
}

fn batch_timeout_warning(current: &Bundle, new: &Bundle) -> Option<String> {
    let ((_, before), (name, after)) = (batch_timeout(current)?, batch_timeout(new)?);
    (after < before).then(|| {
        let [before, after] = [before, after].map(GoDuration::from_std);
        format!("the batch timeout ({name}) falls from {before} to {after}, so any {MORE_BLOCKS}")
    })
}

/// Warns if the steps of a plan together take all addresses from the peers, although each step leaves them one.
pub(crate) fn plan_warning(first: &Bundle, last: &Bundle) -> Option<String> {
    first.application()?;
    let found = match loss(&Addresses::usable(first), &Addresses::usable(last))? {
        Loss::Endpoints(known) | Loss::GlobalAddresses(known) => Loss::Stepwise(known),
        sole @ Loss::SoleConsenter(_) => sole,
        _ => return None,
    };
    Some(found.to_string())
}

/// Checks the capabilities for peers that the root group `after` adds. It may be the write set of an update.
fn check_capabilities(before: Option<&ConfigGroup>, after: Option<&ConfigGroup>, impact: &mut Impact) {
    for (level, child) in [("channel", None), ("application", Some(keys::APPLICATION))] {
        let (old, mut added) = (capabilities(before, child), capabilities(after, child));
        added.retain(|name| !old.contains(name));
        let is_unknown = |name: &str| child.is_some() && !APPLICATION_CAPABILITIES.contains(&name);
        for name in added.extract_if(.., |name| is_unknown(name)) {
            impact.lockouts.push(format!(
                "peers of Fabric 2.5 and 3.1 do not know the {level} capability {}, so they crash at this block and at \
                 every restart, which stops their other channels too. Their newest {level} capability is V2_5",
                plain(&name)
            ));
        }
        // A capability such as `V2_5` is named after the first version that has it, so the names sort by age.
        if let Some(name) = added
            .iter()
            .max()
            .filter(|name| old.iter().all(|old| old < *name))
        {
            impact.warnings.push(format!(
                "Fabric peers that do not know the {level} capability {name}, such as those older than v{}, crash at this \
                 block and at every restart, which stops their other channels too. Have all organisations upgrade their \
                 peers first",
                name.trim_start_matches('V').replace('_', ".")
            ));
        }
    }
}

fn capabilities(root: Option<&ConfigGroup>, child: Option<&str>) -> Vec<String> {
    let group = child.map_or(root, |name| root?.groups.get(name));
    let value = group.and_then(|group| group.values.get(keys::CAPABILITIES));
    let decoded = value.and_then(|value| protos::decode::decode::<Capabilities>(value.value.clone()).ok());
    decoded.unwrap_or_default().capabilities.into_keys().collect()
}

/// Returns advice if `old`, which is no longer a consenter's address, stays an endpoint. `new` takes its place.
pub(crate) fn endpoint_advice(config: &Bundle, old: &str, new: Option<&str>) -> Vec<String> {
    let channel = config.channel_id();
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
        let exception = if new.is_none() {
            ", unless you will add the node again"
        } else {
            ""
        };
        format!(
            "{old} is still an endpoint of {name}, at which peers' gateways will fail. After this change{exception}, update \
             the connection files and {command}"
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
