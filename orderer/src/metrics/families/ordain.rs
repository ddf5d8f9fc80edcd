//! Ordain-specific metric families: channel health, latency, queue depth and resource limits.

use ::metrics::family::Family;
use ::metrics::{Counter, Gauge, Histogram, Registry};

use super::CHANNEL;

/// Buckets for the duration of each envelope processing stage, in seconds. Some stages take less than a millisecond.
const STAGE_BOUNDS: &[f64] = &[
    0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0,
];
/// Buckets for the number of blocks or writes per sync.
const BATCH_BOUNDS: &[f64] = &[1.0, 2.0, 4.0, 8.0, 16.0, 32.0, 64.0, 128.0, 256.0, 512.0];

/// Metric families that Fabric does not have.
pub struct OrdainFamilies {
    pub channels: ChannelFamilies,
    pub envelopes: EnvelopeFamilies,
    pub peers: PeerFamilies,
    pub host: HostFamilies,
}

impl OrdainFamilies {
    pub(super) fn new(registry: &mut Registry) -> Self {
        Self {
            channels: ChannelFamilies::new(registry),
            envelopes: EnvelopeFamilies::new(registry),
            peers: PeerFamilies::new(registry),
            host: HostFamilies::new(registry),
        }
    }
}

pub struct ChannelFamilies {
    /// Number of blocks that this node is behind.
    pub lag: Family<Gauge>,
    pub leader_id: Family<Gauge>,
    pub term: Family<Gauge>,
    /// Number of active members.
    pub quorum_have: Family<Gauge>,
    /// Members needed for a quorum.
    pub quorum_need: Family<Gauge>,
    /// Whether the channel is quarantined.
    pub quarantined: Family<Gauge>,
    /// Whether a block of the channel cannot be read.
    pub damaged: Family<Gauge>,
    /// Whether the channel does not accept this node's MSP id or certificate.
    pub identity_refused: Family<Gauge>,
    pub published_without_vote: Family<Gauge>,
    pub clock_skew: Family<Gauge>,
    pub first_block: Family<Gauge>,
    pub archived_height: Family<Gauge>,
    pub archive_missing: Family<Gauge>,
    pub retention_stalled: Family<Gauge>,
    /// Requests for pruned blocks that could not be read from an archive.
    pub missing_requests: Family<Counter>,
    /// Bytes in the chain's mailbox.
    pub mailbox_bytes: Family<Gauge>,
    /// Envelopes that are not in a block yet.
    pub pending: Family<Gauge>,
    pub pending_bytes: Family<Gauge>,
}

impl ChannelFamilies {
    fn new(registry: &mut Registry) -> Self {
        Self {
            lag: registry.gauges(
                "ordain.channel_lag_blocks",
                "Number of blocks by which this node lags: blocks that are committed but not yet durable, or \
                 reported by a source orderer but not yet fetched.",
                CHANNEL,
            ),
            leader_id: registry.gauges(
                "ordain.raft_leader_id",
                "Raft id of the current leader, or 0 if there is none.",
                CHANNEL,
            ),
            term: registry.gauges(
                "ordain.raft_term",
                "Current Raft term; increases with each election.",
                CHANNEL,
            ),
            quorum_have: registry.gauges(
                "ordain.raft_quorum_have",
                "Number of consenters that participate in ordering; 0 without a leader.",
                CHANNEL,
            ),
            quorum_need: registry.gauges(
                "ordain.raft_quorum_need",
                "Number of consenters required for a quorum.",
                CHANNEL,
            ),
            quarantined: registry.gauges(
                "ordain.channel_quarantined",
                "1 while the channel is quarantined on this node and needs operator action, else 0.",
                CHANNEL,
            ),
            damaged: registry.gauges(
                "ordain.channel_damaged",
                "1 while a block of the channel cannot be read on this node, else 0.",
                CHANNEL,
            ),
            published_without_vote: registry.gauges(
                "ordain.channel_published_without_vote",
                "1 while this node only follows the channel, although the config publishes its endpoint.",
                CHANNEL,
            ),
            clock_skew: registry.gauges(
                "ordain.channel_clock_skew_seconds",
                "Seconds by which this node's clock is ahead of most other consenters. Negative if it is behind \
                 them, or behind the time of the newest block.",
                CHANNEL,
            ),
            identity_refused: registry.gauges(
                "ordain.channel_identity_refused",
                "1 if the channel does not accept this node's MSP id or certificate.",
                CHANNEL,
            ),
            first_block: registry.gauges(
                "ordain.ledger_first_block",
                "Number of the first block in the contiguous ledger on disk; 0 unless the channel was pruned \
                 or joined at a later block.",
                CHANNEL,
            ),
            archived_height: registry.gauges(
                "ordain.ledger_archived_height",
                "Height of the channel in the archive; 0 without an archive.",
                CHANNEL,
            ),
            archive_missing: registry.gauges(
                "ordain.ledger_archive_missing_blocks",
                "Pruned blocks that are missing or unreadable in the archive.",
                CHANNEL,
            ),
            retention_stalled: registry.gauges(
                "ordain.ledger_retention_stalled",
                "1 while the archive is failing, mismatched or incomplete, or pruning is waiting for another \
                 copy of the blocks; else 0.",
                CHANNEL,
            ),
            missing_requests: registry.counters(
                "ordain.deliver_missing_blocks_count",
                "Number of requests for a pruned block that could not be read from an archive.",
                CHANNEL,
            ),
            mailbox_bytes: registry.gauges(
                "ordain.chain_mailbox_bytes",
                "Bytes queued in the chain's mailbox; clients block at 1 MiB.",
                CHANNEL,
            ),
            pending: registry.gauges(
                "ordain.chain_pending_envelopes",
                "Number of envelopes accepted by this node that are not in a block yet.",
                CHANNEL,
            ),
            pending_bytes: registry.gauges(
                "ordain.chain_pending_bytes",
                "Total size of the pending envelopes, in bytes.",
                CHANNEL,
            ),
        }
    }
}

pub struct EnvelopeFamilies {
    pub stages: Family<Histogram>,
    pub sync_blocks: Family<Histogram>,
    /// Raft log writes per sync.
    pub log_sync_writes: Histogram,
    /// Accepted envelopes that were dropped.
    pub dropped: Family<Counter>,
    pub refused: Family<Counter>,
}

impl EnvelopeFamilies {
    fn new(registry: &mut Registry) -> Self {
        Self {
            stages: registry.histograms(
                "ordain.stage_duration_seconds",
                "Envelope latency by stage. validate: validation; order: from submission of a block's oldest \
                 envelope to the cut, on the node that cuts the block; consensus: from appending a block to \
                 the Raft log to its commit; write: from passing a block to the ledger until it is durable; \
                 total: from submission of an envelope to the chain until its block is durable on this node.",
                &["channel", "stage"],
                STAGE_BOUNDS,
            ),
            sync_blocks: registry.histograms(
                "ordain.ledger_sync_blocks",
                "Number of blocks persisted per sync.",
                CHANNEL,
                BATCH_BOUNDS,
            ),
            log_sync_writes: registry.histogram(
                "ordain.raft_log_sync_writes",
                "Number of Raft log writes persisted per sync, across all channels.",
                BATCH_BOUNDS,
            ),
            dropped: registry.counters(
                "ordain.submissions_dropped_count",
                "Number of acknowledged envelopes that this node has given up without finding them in a block. The log \
                 has the reason.",
                CHANNEL,
            ),
            refused: registry.counters(
                "ordain.refused_count",
                "Number of rejected envelopes, by reason. Channels that do not exist on this node are labelled unknown.",
                &["channel", "reason"],
            ),
        }
    }
}

pub struct PeerFamilies {
    /// Queued bytes for a peer.
    pub queue_bytes: Family<Gauge>,
    /// Maximum number of bytes queued for a peer.
    pub queue_bytes_max: Family<Gauge>,
    pub refused: Family<Counter>,
    /// Messages dropped because the inbox was full.
    pub inbox_full: Counter,
    /// Stalled streams to peers that were closed.
    pub streams_stalled: Counter,
}

impl PeerFamilies {
    fn new(registry: &mut Registry) -> Self {
        let queue = &["host", "msg_type", "channel"];
        Self {
            queue_bytes: registry.gauges(
                "ordain.cluster_egress_queue_bytes",
                "Bytes queued for a peer.",
                queue,
            ),
            queue_bytes_max: registry.gauges(
                "ordain.cluster_egress_queue_bytes_max",
                "Maximum number of bytes that can be queued for a peer.",
                queue,
            ),
            refused: registry.counters(
                "ordain.cluster_refused_count",
                "Number of rejected calls and messages from other orderers, by reason.",
                &["reason"],
            ),
            inbox_full: registry.counter(
                "ordain.cluster_inbox_full_count",
                "Number of messages from other orderers that were dropped because the chain's inbox was full.",
            ),
            streams_stalled: registry.counter(
                "ordain.cluster_streams_stalled_count",
                "Number of streams that were closed because the peer stopped reading.",
            ),
        }
    }
}

pub struct HostFamilies {
    /// Free bytes on each file system.
    pub disk_free: Family<Gauge>,
    pub disk_size: Family<Gauge>,
    /// Whether intake is paused until disk space is available.
    pub intake_paused: Gauge,
    pub certificate_days: Family<Gauge>,
    pub hsm_sign_time: Histogram,
    pub hsm_failing: Gauge,
    pub new_key_pending: Gauge,
}

impl HostFamilies {
    fn new(registry: &mut Registry) -> Self {
        Self {
            disk_free: registry.gauges(
                "ordain.disk_free_bytes",
                "Bytes available to this process on the directory's file system.",
                &["folder"],
            ),
            disk_size: registry.gauges(
                "ordain.disk_size_bytes",
                "Size of the directory's file system, in bytes.",
                &["folder"],
            ),
            intake_paused: registry.gauge(
                "ordain.intake_paused",
                "1 while intake is paused because a ledger's disk is full, else 0.",
            ),
            certificate_days: registry.gauges(
                "ordain.certificate_days_left",
                "Days until the first loaded certificate of a role expires; negative after expiry.",
                &["role"],
            ),
            hsm_sign_time: registry.histogram(
                "ordain.hsm_sign_duration",
                "Duration of an HSM signing operation, in seconds.",
                STAGE_BOUNDS,
            ),
            new_key_pending: registry.gauge(
                "ordain.new_key_pending",
                "1 while a certificate file has a new key that the node does not use yet; else 0.",
            ),
            hsm_failing: registry.gauge(
                "ordain.hsm_failing",
                "1 while the HSM fails to sign, which delays blocks and stops intake; else 0.",
            ),
        }
    }
}
