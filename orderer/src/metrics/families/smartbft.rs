//! `consensus_smartbft_*`: metrics of BFT channel members, under Fabric's names. Most are read from the chain's state.

use ::metrics::family::{Collect as _, Family};
use ::metrics::registry::Registry;
use ::metrics::{Counter, Gauge, Histogram};
use consensus::meter::BftState;
use protos::ConsenterId;

use super::CHANNEL;
use super::fabric::COMMIT_BOUNDS;
use crate::metrics::ChannelMetrics;

type Read = fn(&BftState) -> u64;

/// Reasons why the pool rejects a request. A full pool never rejects one: the client waits instead.
const TOO_LARGE: &str = "MAX_BYTES";
const POOL_FULL: &str = "SEMAPHORE_ACQUIRE_FAIL";

/// The name, description and value source of each gauge.
const GAUGES: [(&str, &str, Read); 10] = [
    (
        "consensus.smartbft.pool_count_of_elements",
        "Number of requests in the pool, from all members.",
        |state| state.waiting,
    ),
    (
        "consensus.smartbft.view_number",
        "Current or most recent active view of this member.",
        |state| state.view,
    ),
    (
        "consensus.smartbft.view_leader_id",
        "Id of the leader of the current or most recent active view.",
        |state| state.leader,
    ),
    (
        "consensus.smartbft.view_proposal_sequence",
        "Sequence number of the next proposal to be decided.",
        |state| state.sequence,
    ),
    (
        "consensus.smartbft.view_decisions",
        "Number of blocks decided in the current view.",
        |state| state.decisions,
    ),
    (
        "consensus.smartbft.view_phase",
        "View phase: 0 no proposal, 1 this member is voting for a proposal, 2 a quorum is voting for it, 3 view change.",
        |state| state.phase as u64,
    ),
    (
        "consensus.smartbft.view_count_txs_in_batch",
        "Number of envelopes in the latest proposal.",
        |state| state.proposed,
    ),
    (
        "consensus.smartbft.viewchange_current_view",
        "View that this member has committed to.",
        |state| state.committed_view,
    ),
    (
        "consensus.smartbft.viewchange_next_view",
        "View that this member has requested or committed to.",
        |state| state.asked_view,
    ),
    (
        "consensus.smartbft.viewchange_real_view",
        "Most recent active view of this member.",
        |state| state.view,
    ),
];

const COUNTERS: [(&str, &str, Read); 8] = [
    (
        "consensus.smartbft.pool_count_of_elements_all",
        "Number of requests received, from all members.",
        |state| state.counts.requests,
    ),
    (
        "consensus.smartbft.pool_count_leader_forward_request",
        "Number of times that a request was forwarded to a leader.",
        |state| state.counts.forwarded,
    ),
    (
        "consensus.smartbft.pool_count_timeout_two_step",
        "Number of requests that the leader did not order in time, causing this member to complain.",
        |state| state.counts.overdue,
    ),
    (
        "consensus.smartbft.pool_count_of_delete_request",
        "Number of requests that expired without being ordered.",
        |state| state.counts.expired,
    ),
    (
        "consensus.smartbft.consensus_reconfig",
        "Number of config blocks that changed the membership or consensus options.",
        |state| state.counts.reconfigured,
    ),
    (
        "consensus.smartbft.view_count_batch_all",
        "Number of blocks decided with this member's votes.",
        |state| state.counts.blocks,
    ),
    (
        "consensus.smartbft.view_count_txs_all",
        "Number of envelopes in the blocks decided with this member's votes.",
        |state| state.counts.transactions,
    ),
    (
        "consensus.smartbft.view_size_batch",
        "Total size of the blocks decided with this member's votes, in bytes.",
        |state| state.counts.block_bytes,
    ),
];

pub struct SmartBft {
    gauges: Vec<(Family<Gauge>, Read)>,
    counters: Vec<(Family<Counter>, Read)>,
    /// Requests that the pool rejected, by reason.
    refused: Family<Counter>,
    blacklisted: Family<Gauge>,
    is_blacklisted: Family<Gauge>,
    log_files: Family<Gauge>,
    /// Latency of this node's own requests, from the mailbox to the durable block.
    pub pool: Family<Histogram>,
    /// Time from a proposal to its decision.
    pub decide: Family<Histogram>,
    pub write: Family<Histogram>,
    pub sync: Family<Histogram>,
}

impl SmartBft {
    pub(super) fn new(registry: &mut Registry) -> Self {
        let gauges = GAUGES.map(|(name, help, read)| (registry.gauges(name, help, CHANNEL), read));
        let counters = COUNTERS.map(|(name, help, read)| (registry.counters(name, help, CHANNEL), read));
        let mut time = |name, help| registry.histograms(name, help, CHANNEL, COMMIT_BOUNDS);
        Self {
            gauges: gauges.into(),
            counters: counters.into(),
            pool: time(
                "consensus.smartbft.pool_latency_of_elements",
                "Time from submission of an envelope by this node's clients until its block is durable on \
                 this node, in seconds.",
            ),
            decide: time(
                "consensus.smartbft.view_latency_batch_processing",
                "Time from appending a proposal to the log until it is decided, in seconds.",
            ),
            write: time(
                "consensus.smartbft.view_latency_batch_save",
                "Time to write a decided block, in seconds.",
            ),
            sync: time(
                "consensus.smartbft.consensus_latency_sync",
                "Time to discover and fetch missing blocks from other members, in seconds.",
            ),
            refused: registry.counters(
                "consensus.smartbft.pool_count_of_fail_add_request",
                "Number of requests that this member rejected, by reason.",
                &["reason", "channel"],
            ),
            blacklisted: registry.gauges(
                "consensus.smartbft.blacklist_count",
                "Always 0: leaders do not rotate, so no member is blacklisted.",
                CHANNEL,
            ),
            is_blacklisted: registry.gauges(
                "consensus.smartbft.node_id_in_blacklist",
                "Always 0: no member is ever blacklisted.",
                &["blackid", "channel"],
            ),
            log_files: registry.gauges(
                "consensus.smartbft.wal_count_of_files",
                "Number of files in the consensus log, which all channels share.",
                CHANNEL,
            ),
        }
    }

    pub fn sample(
        &self,
        counted: &ChannelMetrics,
        state: &BftState,
        members: &[ConsenterId],
        log_files: usize,
    ) {
        for (family, read) in &self.gauges {
            counted.member(family, &[]).set_count(read(state));
        }
        for (family, read) in &self.counters {
            counted.member(family, &[]).raise_to(read(state));
        }
        for (reason, count) in [(TOO_LARGE, state.counts.too_large), (POOL_FULL, 0)] {
            counted.member(&self.refused, &[reason]).raise_to(count);
        }
        counted.member(&self.blacklisted, &[]).set_count(0_u64);
        for member in members {
            let id = member.0.to_string();
            counted.member(&self.is_blacklisted, &[&id]).set_count(0_u64);
        }
        counted.member(&self.log_files, &[]).set_count(log_files);
    }

    /// Removes the gauges of a channel of which this node is no longer a member.
    pub fn forget(&self, channel: &str) {
        let more = [&self.blacklisted, &self.is_blacklisted, &self.log_files];
        for gauge in self.gauges.iter().map(|(family, _)| family).chain(more) {
            gauge.forget("channel", channel);
        }
    }
}
