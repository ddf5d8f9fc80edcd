//! Detects settings that limit a busy channel, from two samples of a node's metrics.

use std::time::{Duration, Instant};

use configtx::Bundle;
use prost::Message as _;
use protos::wire::etcdraft::ConfigMetadata;

use super::{Code, Finding, Severity};
use crate::status::{ChannelStatus, NodeAccess, NodeStatus};

/// Time between the samples. A node whose newest block is older is idle, and is not sampled.
const INTERVAL: Duration = Duration::from_secs(1);
/// Faster consensus waits for the CPU rather than the network, so higher limits would not help.
const SLOW_SECONDS: f64 = 0.02;
/// The used share of a limit from which the limit counts as reached.
const FULL: f64 = 0.8;
/// The share of time in which a saturated BFT member has a proposal. A follower waits for it during one of three phases.
const BFT_BUSY: f64 = 0.5;

/// The metrics of a node at the start and the end of an interval.
#[derive(Debug)]
pub struct Activity {
    before: String,
    after: String,
    elapsed: Duration,
}

impl Activity {
    /// Samples a node. Returns `None` if the node is idle or serves no metrics.
    pub async fn measure(access: &NodeAccess, node: &NodeStatus) -> Option<Self> {
        let is_busy =
            |channel: &ChannelStatus| channel.report.since_block().is_some_and(|age| age <= INTERVAL);
        if !node.channels.iter().any(is_busy) {
            return None;
        }
        let operations = access.operations.as_ref()?;
        let before = operations.metrics().await.ok()?;
        let start = Instant::now();
        tokio::time::sleep(INTERVAL).await;
        let after = operations.metrics().await.ok()?;
        let elapsed = start.elapsed();
        Some(Self {
            before,
            after,
            elapsed,
        })
    }

    /// Returns a note if a setting of `config` limited its channel during the interval.
    pub fn finding(&self, config: &Bundle) -> Option<Finding> {
        let (channel, orderer) = (config.channel_id().as_str(), config.orderer());
        if orderer.is_bft() {
            return self.full_blocks(channel, orderer.batch_size.max_message_count);
        }
        let metadata = ConfigMetadata::decode(orderer.consensus_type.metadata.clone()).ok()?;
        self.full_window(channel, metadata.options?.max_inflight_blocks)
    }

    fn full_window(&self, channel: &str, limit: u32) -> Option<Finding> {
        let (seconds, in_flight) = self.slow_consensus(channel)?;
        (in_flight >= FULL * f64::from(limit)).then(|| {
            let evidence = format!("{in_flight:.1} blocks were in flight");
            note(
                channel,
                &format!("MaxInflightBlocks ({limit})"),
                &evidence,
                seconds,
            )
            .with_next(advice(channel, "set-options MaxInflightBlocks=", limit))
        })
    }

    fn full_blocks(&self, channel: &str, limit: u32) -> Option<Finding> {
        let (seconds, in_flight) = self.slow_consensus(channel)?;
        let increase = |name| self.increase(name, &[("channel", channel)]);
        let envelopes = increase("consensus_smartbft_view_count_txs_all")?
            / increase("consensus_smartbft_view_count_batch_all")?;
        (in_flight >= BFT_BUSY && envelopes >= FULL * f64::from(limit)).then(|| {
            let evidence = format!("a block had {envelopes:.0} envelopes");
            note(channel, &format!("MaxMessageCount ({limit})"), &evidence, seconds).with_next(advice(
                channel,
                "set-batch --max-messages ",
                limit,
            ))
        })
    }

    /// Returns the mean seconds to commit a block and, by Little's law, the mean number of blocks in flight.
    fn slow_consensus(&self, channel: &str) -> Option<(f64, f64)> {
        let labels = [("channel", channel), ("stage", "consensus")];
        let total = self.increase("ordain_stage_duration_seconds_sum", &labels)?;
        let seconds = total / self.increase("ordain_stage_duration_seconds_count", &labels)?;
        (seconds >= SLOW_SECONDS).then_some((seconds, total / self.elapsed.as_secs_f64()))
    }

    /// Returns `None` unless the series increased.
    fn increase(&self, name: &str, labels: &[(&str, &str)]) -> Option<f64> {
        let increase = value(&self.after, name, labels)? - value(&self.before, name, labels)?;
        (increase > 0.0).then_some(increase)
    }
}

fn value(metrics: &str, name: &str, labels: &[(&str, &str)]) -> Option<f64> {
    let (_, number) = metrics
        .lines()
        .filter_map(|line| line.strip_prefix(name)?.strip_prefix('{')?.split_once("} "))
        .find(|(found, _)| {
            labels
                .iter()
                .all(|(key, text)| found.contains(&format!("{key}=\"{text}\"")))
        })?;
    number.parse().ok()
}

fn note(channel: &str, setting: &str, evidence: &str, seconds: f64) -> Finding {
    let millis = seconds * 1000.0;
    let what = format!(
        "{setting} limits the current load: on average, {evidence}, and a commit took {millis:.0} ms"
    );
    Finding::new(
        Severity::Ok,
        Code::ThroughputLimited,
        format!("channel {channel}"),
        what,
    )
}

fn advice(channel: &str, command: &str, limit: u32) -> String {
    let raised = limit.saturating_mul(2);
    format!(
        "if the nodes have spare CPU time and bandwidth, run ordain config {command}{raised} --channel {channel}"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One second in which `blocks` blocks of 500 envelopes took `seconds` each.
    fn activity(blocks: f64, seconds: f64) -> Activity {
        let metrics = |blocks: f64| {
            let (total, envelopes) = (blocks * seconds, blocks * 500.0);
            format!(
                "ordain_stage_duration_seconds_sum{{channel=\"ch\",stage=\"write\"}} 1\n\
                 ordain_stage_duration_seconds_sum{{channel=\"ch\",stage=\"consensus\"}} {total}\n\
                 ordain_stage_duration_seconds_count{{channel=\"ch\",stage=\"consensus\"}} {blocks}\n\
                 consensus_smartbft_view_count_batch_all{{channel=\"ch\"}} {blocks}\n\
                 consensus_smartbft_view_count_txs_all{{channel=\"ch\"}} {envelopes}\n"
            )
        };
        Activity {
            before: metrics(100.0),
            after: metrics(100.0 + blocks),
            elapsed: Duration::from_secs(1),
        }
    }

    #[test]
    fn only_a_full_window_with_slow_commits_is_noted() {
        let found = activity(32.0, 0.15).full_window("ch", 5).unwrap();
        assert_eq!(found.severity, Severity::Ok);
        assert!(found.next.unwrap().contains("set-options MaxInflightBlocks=10"));
        assert_eq!(activity(32.0, 0.15).full_window("ch", 16), None);
        assert_eq!(activity(32.0, 0.15).full_window("other", 5), None);
        assert_eq!(activity(1000.0, 0.005).full_window("ch", 5), None);
        assert_eq!(activity(0.0, 0.15).full_window("ch", 5), None);
    }

    #[test]
    fn only_continuous_full_bft_blocks_are_noted() {
        let found = activity(4.0, 0.2).full_blocks("ch", 500).unwrap();
        assert!(found.next.unwrap().contains("set-batch --max-messages 1000"));
        assert_eq!(activity(4.0, 0.2).full_blocks("ch", 2000), None);
        assert_eq!(activity(1.0, 0.2).full_blocks("ch", 500), None);
    }
}
