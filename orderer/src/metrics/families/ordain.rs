//! Families that the reference does not have: whether channels can order, where time goes, what waits, and what will
//! run out.

use ::metrics::family::Family;
use ::metrics::{Counter, Gauge, Histogram, Registry};

use super::CHANNEL;

/// Buckets for the stages of an envelope, in seconds. Some take less than a millisecond.
const STAGE_BOUNDS: &[f64] = &[
    0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0,
];
/// Buckets for numbers of blocks or writes with one sync.
const BATCH_BOUNDS: &[f64] = &[1.0, 2.0, 4.0, 8.0, 16.0, 32.0, 64.0, 128.0, 256.0, 512.0];

/// Families that the reference does not have.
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
    /// Missing blocks.
    pub lag: Family<Gauge>,
    pub leader_id: Family<Gauge>,
    pub term: Family<Gauge>,
    /// Active members.
    pub quorum_have: Family<Gauge>,
    /// Members needed for a quorum.
    pub quorum_need: Family<Gauge>,
    /// Whether the channel is quarantined.
    pub quarantined: Family<Gauge>,
    /// Whether a block of the channel cannot be read.
    pub damaged: Family<Gauge>,
    /// Whether the channel does not accept this node's MSP id or certificate.
    pub identity_refused: Family<Gauge>,
    pub first_block: Family<Gauge>,
    pub archived_height: Family<Gauge>,
    pub archive_missing: Family<Gauge>,
    pub retention_stalled: Family<Gauge>,
    /// Requests for blocks that are pruned and not read from an archive.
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
                "Blocks that this node knows of and does not have: committed and not durable here, or claimed by an \
                 orderer that it fetches from.",
                CHANNEL,
            ),
            leader_id: registry.gauges(
                "ordain.raft_leader_id",
                "Raft id of the leader that this node knows of; 0: none.",
                CHANNEL,
            ),
            term: registry.gauges("ordain.raft_term", "Raft's term; it rises with each election.", CHANNEL),
            quorum_have: registry.gauges(
                "ordain.raft_quorum_have",
                "Consenters that the leader has heard of lately; 0 without a leader.",
                CHANNEL,
            ),
            quorum_need: registry.gauges(
                "ordain.raft_quorum_need",
                "Consenters that it takes to order.",
                CHANNEL,
            ),
            quarantined: registry.gauges(
                "ordain.channel_quarantined",
                "1 while the channel is out of order on this node until somebody looks after it, else 0.",
                CHANNEL,
            ),
            damaged: registry.gauges(
                "ordain.channel_damaged",
                "1 while a block of the channel cannot be read on this node, else 0.",
                CHANNEL,
            ),
            identity_refused: registry.gauges(
                "ordain.channel_identity_refused",
                "1 if the channel does not accept this node's MSP id or certificate.",
                CHANNEL,
            ),
            first_block: registry.gauges(
                "ordain.ledger_first_block",
                "All blocks from this one on are on the disk; 0 unless the channel was pruned or joined late.",
                CHANNEL,
            ),
            archived_height: registry.gauges(
                "ordain.ledger_archived_height",
                "The block up to which the archive has the channel; 0 without an archive.",
                CHANNEL,
            ),
            archive_missing: registry.gauges(
                "ordain.ledger_archive_missing_blocks",
                "Pruned blocks that are missing or unreadable in the archive.",
                CHANNEL,
            ),
            retention_stalled: registry.gauges(
                "ordain.ledger_retention_stalled",
                "1 while the archive fails, is another one or lacks blocks, or blocks are not pruned for lack of another copy; else 0.",
                CHANNEL,
            ),
            missing_requests: registry.counters(
                "ordain.deliver_missing_blocks_count",
                "Requests for a block that is pruned here and could not be read from an archive.",
                CHANNEL,
            ),
            mailbox_bytes: registry.gauges(
                "ordain.chain_mailbox_bytes",
                "Bytes offered to the chain and not taken up yet; clients wait at 1 MiB.",
                CHANNEL,
            ),
            pending: registry.gauges(
                "ordain.chain_pending_envelopes",
                "Envelopes that this node took in and has not seen in a block yet.",
                CHANNEL,
            ),
            pending_bytes: registry.gauges("ordain.chain_pending_bytes", "Their bytes.", CHANNEL),
        }
    }
}

pub struct EnvelopeFamilies {
    pub stages: Family<Histogram>,
    pub sync_blocks: Family<Histogram>,
    /// Writes to the raft log with one sync.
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
                "Where the time of an envelope goes. validate: its checks; order: from the oldest envelope of a block \
                 being offered to the chain to the cut, on the node that cuts; consensus: from a block's way into the raft \
                 log to its commit; write: from a block being handed to the ledger until it is durable; total: from an \
                 envelope being offered to the chain until its block is durable here.",
                &["channel", "stage"],
                STAGE_BOUNDS,
            ),
            sync_blocks: registry.histograms(
                "ordain.ledger_sync_blocks",
                "Blocks made durable by one sync.",
                CHANNEL,
                BATCH_BOUNDS,
            ),
            log_sync_writes: registry.histogram(
                "ordain.raft_log_sync_writes",
                "Writes to the raft log, of all channels, made durable by one sync.",
                BATCH_BOUNDS,
            ),
            dropped: registry.counters(
                "ordain.submissions_dropped_count",
                "Envelopes that were taken in and dropped, since the config changed and they are not valid any more.",
                CHANNEL,
            ),
            refused: registry.counters(
                "ordain.refused_count",
                "Envelopes refused, by the reason. Names of channels that are not here count as unknown.",
                &["channel", "reason"],
            ),
        }
    }
}

pub struct PeerFamilies {
    /// Queued bytes for a peer.
    pub queue_bytes: Family<Gauge>,
    /// Most queued bytes for a peer.
    pub queue_bytes_max: Family<Gauge>,
    pub refused: Family<Counter>,
    /// Messages dropped because the inbox was full.
    pub inbox_full: Counter,
    /// Streams to peers that were given up.
    pub streams_stalled: Counter,
}

impl PeerFamilies {
    fn new(registry: &mut Registry) -> Self {
        let queue = &["host", "msg_type", "channel"];
        Self {
            queue_bytes: registry.gauges(
                "ordain.cluster_egress_queue_bytes",
                "Bytes that wait for a peer.",
                queue,
            ),
            queue_bytes_max: registry.gauges(
                "ordain.cluster_egress_queue_bytes_max",
                "Bytes that may wait for a peer.",
                queue,
            ),
            refused: registry.counters(
                "ordain.cluster_refused_count",
                "Calls and messages of other orderers that were refused, by the reason.",
                &["reason"],
            ),
            inbox_full: registry.counter(
                "ordain.cluster_inbox_full_count",
                "Messages of other orderers that were dropped since the chain's inbox was full.",
            ),
            streams_stalled: registry.counter(
                "ordain.cluster_streams_stalled_count",
                "Streams to peers that were given up since nothing was taken from them.",
            ),
        }
    }
}

pub struct HostFamilies {
    /// Free bytes of file systems.
    pub disk_free: Family<Gauge>,
    pub disk_size: Family<Gauge>,
    /// Whether intake waits for space.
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
                "Bytes that this process may still write where a folder is.",
                &["folder"],
            ),
            disk_size: registry.gauges(
                "ordain.disk_size_bytes",
                "Size of the file system where a folder is.",
                &["folder"],
            ),
            intake_paused: registry.gauge(
                "ordain.intake_paused",
                "1 while envelopes wait since a ledger has no room on its disk, else 0.",
            ),
            certificate_days: registry.gauges(
                "ordain.certificate_days_left",
                "Days until the certificate ends that this node uses in a role; below 0 afterwards.",
                &["role"],
            ),
            hsm_sign_time: registry.histogram(
                "ordain.hsm_sign_duration",
                "Seconds that the HSM took for a signature.",
                STAGE_BOUNDS,
            ),
            new_key_pending: registry.gauge(
                "ordain.new_key_pending",
                "1 while a certificate file has a new key that the node does not use yet; else 0.",
            ),
            hsm_failing: registry.gauge(
                "ordain.hsm_failing",
                "1 while the HSM does not sign, so that blocks wait and nothing is taken in; else 0.",
            ),
        }
    }
}
