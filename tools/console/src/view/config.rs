//! A readable view of the config: organisations, permissions, and consenters with the remaining validity of their
//! certificates.

use std::time::{Duration, SystemTime};

use client::config_change::facts;
use configtx::Bundle;
use configtx::consensus_metadata::{Consenters, consenters_of};
use configtx::keys;
use configtx::tree::{Content, Kind};
use identity::Certificate;
use jiff::Timestamp;
use prost::Message as _;
use protos::address::host_port;
use protos::wire::common::ConfigGroup;
use protos::wire::msp::{FabricMspConfig, MspConfig};
use serde::Serialize;

use super::name;
use super::policy::{Permission, Policy, policies, tasks};
use crate::app::App;
use crate::refusal::Refusal;

const DAY: Duration = Duration::from_hours(24);

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct ConfigView {
    pub(crate) sequence: u64,
    /// The number of the config block.
    pub(crate) block: u64,
    pub(crate) consensus: String,
    pub(crate) organizations: Vec<Organization>,
    policies: Vec<Policy>,
    tasks: Vec<Permission>,
    pub(crate) consenters: Vec<Consenter>,
    batch: Vec<Setting>,
    capabilities: Vec<String>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Organization {
    pub(crate) msp_id: String,
    /// `orderer` or `application`.
    group: &'static str,
    /// The earliest expiry of the organisation's CAs, after which new certificates are needed.
    certificates_end: Option<String>,
    endpoints: Vec<String>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Consenter {
    pub(crate) address: String,
    msp_id: Option<String>,
    tls_ends: Option<String>,
    /// Expiry time of the consenter's identity. Set only on BFT channels, where orderers recognise a consenter by its
    /// identity.
    identity_ends: Option<String>,
    /// Days until the consenter's first certificate expires.
    pub(crate) days_left: Option<i64>,
}

#[derive(Debug, Serialize)]
struct Setting {
    label: String,
    value: String,
}

pub(crate) async fn config(app: &App) -> Result<ConfigView, Refusal> {
    let (block, bundle) = app.newest_config().await?;
    Ok(view(block, &bundle, SystemTime::now()))
}

pub(crate) fn view(block: u64, config: &Bundle, now: SystemTime) -> ConfigView {
    let consensus = &config.orderer().consensus_type;
    ConfigView {
        sequence: config.sequence().0,
        block,
        consensus: name(&consensus.kind),
        organizations: organizations(config),
        policies: policies(config),
        tasks: tasks(config),
        consenters: consenters(config, now),
        batch: batch(config),
        capabilities: capabilities(config),
    }
}

fn text(time: SystemTime) -> Option<String> {
    Some(Timestamp::try_from(time).ok()?.to_string())
}

fn organizations(config: &Bundle) -> Vec<Organization> {
    let end = |group: &str, org: &str| earliest_ca_expiry(config, group, org).and_then(text);
    let orderers = config.orderer().organizations.values().map(|org| Organization {
        msp_id: name(&org.msp_id),
        group: "orderer",
        certificates_end: end(keys::ORDERER, &org.name),
        endpoints: org.endpoints.iter().map(|endpoint| name(endpoint)).collect(),
    });
    let applications = config.application().into_iter();
    let applications = applications.flat_map(|application| application.organizations.values());
    let applications = applications.map(|org| Organization {
        msp_id: name(&org.msp_id),
        group: "application",
        certificates_end: end(keys::APPLICATION, &org.name),
        endpoints: org
            .anchor_peers
            .iter()
            .map(|peer| name(&format!("{}:{}", peer.host, peer.port)))
            .collect(),
    });
    orderers.chain(applications).collect()
}

/// Returns the earliest expiry of an organisation's CAs.
fn earliest_ca_expiry(config: &Bundle, group: &str, org: &str) -> Option<SystemTime> {
    let root: &ConfigGroup = config.config().channel_group.as_ref()?;
    let msp = root.groups.get(group)?.groups.get(org)?.values.get(keys::MSP)?;
    let msp = MspConfig::decode(msp.value.clone()).ok()?;
    let msp = FabricMspConfig::decode(msp.config).ok()?;
    let ends = msp.root_certs.iter().filter_map(|pem| ends_at(pem));
    ends.min()
}

fn ends_at(pem: &[u8]) -> Option<SystemTime> {
    Some(Certificate::from_pem(pem).ok()?.expires_at())
}

fn consenters(config: &Bundle, now: SystemTime) -> Vec<Consenter> {
    let consenter = |host: &str, port: u32, tls: &[&[u8]], identity: Option<(&str, &[u8])>| {
        let tls = tls.iter().filter_map(|pem| ends_at(pem)).min();
        let identity_end = identity.and_then(|(_, pem)| ends_at(pem));
        let first = [tls, identity_end].into_iter().flatten().min();
        Consenter {
            address: name(&host_port(host, port)),
            msp_id: identity.map(|(msp_id, _)| name(msp_id)),
            tls_ends: tls.and_then(text),
            identity_ends: identity_end.and_then(text),
            days_left: first.map(|end| days_between(now, end)),
        }
    };
    match consenters_of(config.orderer()) {
        Ok(Consenters::Raft(members)) => members
            .iter()
            .map(|one| {
                consenter(
                    &one.host,
                    one.port,
                    &[&one.server_tls_cert, &one.client_tls_cert],
                    None,
                )
            })
            .collect(),
        Ok(Consenters::Bft(members)) => members
            .iter()
            .map(|one| {
                let identity = Some((one.msp_id.as_str(), &one.identity[..]));
                consenter(
                    &one.host,
                    one.port,
                    &[&one.server_tls_cert, &one.client_tls_cert],
                    identity,
                )
            })
            .collect(),
        Ok(Consenters::Solo) | Err(_) => Vec::new(),
    }
}

/// Returns the number of whole days until `end`, which is negative if `end` has passed.
fn days_between(now: SystemTime, end: SystemTime) -> i64 {
    let days = |time: Duration| i64::try_from(time.as_secs() / DAY.as_secs()).unwrap_or(i64::MAX);
    match end.duration_since(now) {
        Ok(left) => days(left),
        Err(passed) => -1 - days(passed.duration()),
    }
}

/// Returns the batch settings, as `ordain config` prints them.
fn batch(config: &Bundle) -> Vec<Setting> {
    let orderer = config.config().channel_group.as_ref();
    let orderer = orderer.and_then(|root| root.groups.get(keys::ORDERER));
    let values = [keys::BATCH_SIZE, keys::BATCH_TIMEOUT].into_iter();
    let facts = values.flat_map(|key| {
        let value = orderer.and_then(|orderer| orderer.values.get(key));
        value.map_or_else(Vec::new, |value| facts::value(key, &value.value))
    });
    let settings = facts.map(|fact| Setting {
        label: fact.label,
        value: fact.text,
    });
    settings.collect()
}

/// Returns the capabilities with the group that requires each, such as `Channel V3_0`.
fn capabilities(config: &Bundle) -> Vec<String> {
    let groups = config.tree().iter().filter_map(|(key, element)| {
        let group = key.path.strip_suffix(keys::CAPABILITIES)?.trim_end_matches('/');
        match &element.content {
            Content::Value(value) if key.kind == Kind::Value => Some((group, value)),
            _ => None,
        }
    });
    let named = groups.flat_map(|(group, value)| {
        let group = group.rsplit('/').next().unwrap_or_default().to_owned();
        let facts = facts::value(keys::CAPABILITIES, value).into_iter();
        facts.map(move |fact| format!("{group} {}", fact.label))
    });
    named.collect()
}
