//! The note of `ordain doctor` for a channel whose timeouts are as long as Fabric's defaults.

use std::time::Duration;

use client::diagnostics::{Code, Finding, Severity};
use configtx::consensus_metadata::{ETCDRAFT, RaftMetadata, SOLO, TICK_INTERVAL_DEFAULT};
use configtx::{Bundle, bft, genesis};
use protos::duration::GoDuration;
use protos::wire::etcdraft;

/// A timeout of the channel, and Fabric's default for it.
struct Timeout {
    name: &'static str,
    value: Duration,
    default: Duration,
}

pub(super) fn finding(config: &Bundle) -> Option<Finding> {
    let timeouts = [batch(config), election(config), heartbeat(config)];
    let slow: Vec<_> = timeouts
        .into_iter()
        .flatten()
        .filter(|timeout| timeout.value >= timeout.default)
        .map(|Timeout { name, value, .. }| format!("{name} is {value:?}"))
        .collect();
    (!slow.is_empty()).then(|| {
        let what = format!(
            "the timeouts are as slow as Fabric's defaults: {}",
            slow.join(", and ")
        );
        let location = format!("channel {}", config.channel_id());
        Finding::new(Severity::Ok, Code::SlowDefaults, location, what)
    })
}

fn batch(config: &Bundle) -> Option<Timeout> {
    let orderer = config.orderer();
    let has_effect = [SOLO, ETCDRAFT].contains(&orderer.consensus_type.kind.as_str());
    has_effect.then_some(Timeout {
        name: "BatchTimeout",
        value: orderer.batch_timeout,
        default: genesis::BATCH_TIMEOUT.to_std()?,
    })
}

fn election(config: &Bundle) -> Option<Timeout> {
    let consensus = &config.orderer().consensus_type;
    if consensus.kind != ETCDRAFT {
        return None;
    }
    let RaftMetadata { consenters, options } =
        RaftMetadata::read(&consensus.metadata, configtx::Severity::Commit).ok()?;
    let default_ticks = genesis::raft_options(&etcdraft::Options::default()).election_tick;
    (consenters.len() > 1).then_some(Timeout {
        name: "the election timeout",
        value: options.tick_interval.saturating_mul(options.election_ticks),
        default: TICK_INTERVAL_DEFAULT * default_ticks,
    })
}

fn heartbeat(config: &Bundle) -> Option<Timeout> {
    let orderer = config.orderer();
    if !orderer.is_bft() {
        return None;
    }
    let options = bft::effective_options(&orderer.consensus_type.metadata, &orderer.batch_size).ok()?;
    let parse = |text: &str| text.parse::<GoDuration>().ok()?.to_std();
    Some(Timeout {
        name: "LeaderHeartbeatTimeout",
        value: parse(&options.leader_heartbeat_timeout)?,
        default: parse(&genesis::bft_options().leader_heartbeat_timeout)?,
    })
}
