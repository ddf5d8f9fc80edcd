//! Fabric's metric families. Names and buckets follow `docs/spec/behaviour.md` §9.1; types and labels follow
//! `docs/operating/metrics.md`.

use ::metrics::family::Family;
use ::metrics::registry::{DEFAULT_BOUNDS, Registry};
use ::metrics::{Counter, Gauge, Histogram};

use super::CHANNEL;

/// Fabric's buckets for block write latency, in seconds.
pub(super) const COMMIT_BOUNDS: &[f64] = &[0.005, 0.01, 0.015, 0.05, 0.1, 1.0, 10.0];
/// etcd's buckets for log sync latency, in seconds: doubling from 1 ms.
const FSYNC_BOUNDS: &[f64] = &[
    0.001, 0.002, 0.004, 0.008, 0.016, 0.032, 0.064, 0.128, 0.256, 0.512, 1.024, 2.048, 4.096, 8.192,
];
/// The `broadcast_*` metrics, labelled by channel, header type and status.
pub struct Broadcast {
    pub processed: Family<Counter>,
    /// Time to validate a batch.
    pub validate: Family<Histogram>,
    /// Time from validation until the chain accepts the batch.
    pub enqueue: Family<Histogram>,
}

impl Broadcast {
    pub(super) fn new(registry: &mut Registry) -> Self {
        let labels = &["channel", "type", "status"];
        Self {
            processed: registry.counters(
                "broadcast.processed_count",
                "Number of envelopes processed. Channels that do not exist on this node are labelled unknown.",
                labels,
            ),
            validate: registry.histograms(
                "broadcast.validate_duration",
                "Time to validate an envelope, in seconds. A stream's envelopes are validated in batches, \
                 and each records the duration of its batch.",
                labels,
                DEFAULT_BOUNDS,
            ),
            enqueue: registry.histograms(
                "broadcast.enqueue_duration",
                "Time from validation until the channel's chain accepts the envelope, in seconds.",
                labels,
                DEFAULT_BOUNDS,
            ),
        }
    }
}

/// The `deliver_*` metrics.
pub struct Deliver {
    pub blocks_sent: Family<Counter>,
    /// Requests for existing channels.
    pub requests_received: Family<Counter>,
    pub requests_completed: Family<Counter>,
    pub streams_opened: Counter,
    pub streams_closed: Counter,
}

impl Deliver {
    pub(super) fn new(registry: &mut Registry) -> Self {
        Self {
            blocks_sent: registry.counters(
                "deliver.blocks_sent",
                "Blocks sent to clients.",
                &["channel", "filtered", "data_type"],
            ),
            requests_received: registry.counters(
                "deliver.requests_received",
                "Number of deliver requests received for channels on this node.",
                &["channel", "filtered", "data_type"],
            ),
            requests_completed: registry.counters(
                "deliver.requests_completed",
                "Number of completed deliver requests; success indicates whether all requested blocks were sent.",
                &["channel", "filtered", "data_type", "success"],
            ),
            streams_opened: registry.counter("deliver.streams_opened", "Number of deliver streams opened."),
            streams_closed: registry.counter("deliver.streams_closed", "Number of deliver streams closed."),
        }
    }
}

/// The `cluster_comm_*` metrics. The `host` label is a consenter's address in the channel config.
pub struct Cluster {
    /// Maximum number of messages queued for a peer.
    pub queue_capacity: Family<Gauge>,
    pub queue_length: Family<Gauge>,
    /// Number of tasks that serve the send queues.
    pub queue_workers: Family<Gauge>,
    /// Outgoing streams.
    pub streams: Family<Gauge>,
    /// Outgoing connections.
    pub connections: Gauge,
    pub ingress_streams: Gauge,
    /// Messages dropped because their queue was full.
    pub dropped: Family<Counter>,
    /// Time to send a message.
    pub send_time: Family<Histogram>,
}

impl Cluster {
    pub(super) fn new(registry: &mut Registry) -> Self {
        let queue = &["host", "msg_type", "channel"];
        Self {
            queue_capacity: registry.gauges(
                "cluster.comm.egress_queue_capacity",
                "Total capacity of a peer's queues of this type, in messages. Transactions are limited by \
                 size; see ordain_cluster_egress_queue_bytes_max.",
                queue,
            ),
            queue_length: registry.gauges(
                "cluster.comm.egress_queue_length",
                "Number of messages queued for a peer.",
                queue,
            ),
            queue_workers: registry.gauges(
                "cluster.comm.egress_queue_workers",
                "Number of egress queues that are being served.",
                CHANNEL,
            ),
            streams: registry.gauges(
                "cluster.comm.egress_stream_count",
                "Open streams to peers.",
                CHANNEL,
            ),
            connections: registry.gauge(
                "cluster.comm.egress_tls_connection_count",
                "Open TLS connections to peers. All channels share them, and each peer has several.",
            ),
            ingress_streams: registry.gauge(
                "cluster.comm.ingress_stream_count",
                "Number of open streams from peers.",
            ),
            dropped: registry.counters(
                "cluster.comm.msg_dropped_count",
                "Number of messages to a peer that were dropped because the queue was full or newer messages \
                 superseded them.",
                &["host", "channel"],
            ),
            send_time: registry.histograms(
                "cluster.comm.msg_send_time",
                "Time from dequeuing a message until HTTP/2 accepts it, in seconds. Messages sent together \
                 each record the duration of the batch.",
                &["host", "channel"],
                DEFAULT_BOUNDS,
            ),
        }
    }
}

/// The `blockcutter_*` and `consensus_etcdraft_*` metrics.
pub struct Consensus {
    /// Time from the arrival of a block's first envelope until the block is cut.
    pub fill: Family<Histogram>,
    pub active_nodes: Family<Gauge>,
    /// Number of members.
    pub cluster_size: Family<Gauge>,
    /// Number of the newest block.
    pub committed_block: Family<Gauge>,
    pub is_leader: Family<Gauge>,
    /// Block number of the newest checkpoint.
    pub snapshot_block: Family<Gauge>,
    pub config_proposals: Family<Counter>,
    /// Number of non-config envelopes proposed.
    pub normal_proposals: Family<Counter>,
    pub leader_changes: Family<Counter>,
    /// Envelopes that were not accepted.
    pub proposal_failures: Family<Counter>,
    /// Log write latency.
    pub persist: Family<Histogram>,
    /// Log sync latency.
    pub fsync: Histogram,
}

impl Consensus {
    pub(super) fn new(registry: &mut Registry) -> Self {
        Self {
            fill: registry.histograms(
                "blockcutter.block_fill_duration",
                "Time from the arrival of a block's first envelope until the block is cut, in seconds. \
                 Recorded on the node that cuts the block.",
                CHANNEL,
                DEFAULT_BOUNDS,
            ),
            active_nodes: registry.gauges(
                "consensus.etcdraft.active_nodes",
                "Number of consenters that participate in ordering, including the leader; 0 without a leader.",
                CHANNEL,
            ),
            cluster_size: registry.gauges(
                "consensus.etcdraft.cluster_size",
                "Number of consenters in the current config.",
                CHANNEL,
            ),
            committed_block: registry.gauges(
                "consensus.etcdraft.committed_block_number",
                "Number of the latest committed block that is durable on this node.",
                CHANNEL,
            ),
            is_leader: registry.gauges(
                "consensus.etcdraft.is_leader",
                "1 if this node is the channel's leader, else 0.",
                CHANNEL,
            ),
            snapshot_block: registry.gauges(
                "consensus.etcdraft.snapshot_block_number",
                "Block number of the latest Raft log checkpoint.",
                CHANNEL,
            ),
            config_proposals: registry.counters(
                "consensus.etcdraft.config_proposals_received",
                "Number of config envelopes from this node's clients that the chain has received.",
                CHANNEL,
            ),
            normal_proposals: registry.counters(
                "consensus.etcdraft.normal_proposals_received",
                "Number of non-config envelopes from this node's clients that the chain has received.",
                CHANNEL,
            ),
            leader_changes: registry.counters(
                "consensus.etcdraft.leader_changes",
                "Number of leader changes since startup, including losses of the leader.",
                CHANNEL,
            ),
            proposal_failures: registry.counters(
                "consensus.etcdraft.proposal_failures",
                "Number of valid envelopes that the chain rejected because it had no leader or was stopped.",
                CHANNEL,
            ),
            persist: registry.histograms(
                "consensus.etcdraft.data_persist_duration",
                "Time to persist Raft data to the log, in seconds.",
                CHANNEL,
                DEFAULT_BOUNDS,
            ),
            fsync: registry.histogram(
                "etcd.disk_wal_fsync_duration_seconds",
                "Duration of one durable write to the Raft log, which all channels share, in seconds.",
                FSYNC_BOUNDS,
            ),
        }
    }
}

/// The `consensus_BFT_*` metrics. The Raft families are also reported for BFT channels.
pub struct Bft {
    /// Number of members.
    pub cluster_size: Family<Gauge>,
    /// Number of the newest block.
    pub committed_block: Family<Gauge>,
    pub is_leader: Family<Gauge>,
    pub leader_id: Family<Gauge>,
}

impl Bft {
    pub(super) fn new(registry: &mut Registry) -> Self {
        Self {
            cluster_size: registry.gauges(
                "consensus.BFT.cluster_size",
                "Number of consenters in the current config of a BFT channel.",
                CHANNEL,
            ),
            committed_block: registry.gauges(
                "consensus.BFT.committed_block_number",
                "Number of the latest committed block of a BFT channel that is durable on this node.",
                CHANNEL,
            ),
            is_leader: registry.gauges(
                "consensus.BFT.is_leader",
                "1 if this node is the BFT channel's leader, else 0.",
                CHANNEL,
            ),
            leader_id: registry.gauges(
                "consensus.BFT.leader_id",
                "Id of the BFT channel's current leader, or 0 if there is none.",
                CHANNEL,
            ),
        }
    }
}

/// The `ledger_*` metrics.
pub struct Ledger {
    pub height: Family<Gauge>,
    /// Time to write and sync blocks.
    pub commit_time: Family<Histogram>,
}

impl Ledger {
    pub(super) fn new(registry: &mut Registry) -> Self {
        Self {
            height: registry.gauges(
                "ledger.blockchain_height",
                "Number of blocks that are durable on this node.",
                CHANNEL,
            ),
            commit_time: registry.histograms(
                "ledger.blockstorage_commit_time",
                "Time to write and sync a block, in seconds. Blocks that share a sync each record the \
                 duration of the batch.",
                CHANNEL,
                COMMIT_BOUNDS,
            ),
        }
    }
}

/// The `participation_*` metrics.
pub struct Participation {
    /// This node's relation to the channel.
    pub relation: Family<Gauge>,
    pub status: Family<Gauge>,
}

impl Participation {
    pub(super) fn new(registry: &mut Registry) -> Self {
        Self {
            relation: registry.gauges(
                "participation.consensus_relation",
                "This node's consensus relation to the channel: 0 other, 1 consenter, 2 follower, 3 config-tracker.",
                CHANNEL,
            ),
            status: registry.gauges(
                "participation.status",
                "Status of the channel on this node: 0 inactive, 1 active, 2 onboarding, 3 failed.",
                CHANNEL,
            ),
        }
    }
}

/// The `logging_*` metrics.
pub struct Logging {
    /// Log entries that passed the logging spec.
    pub checked: Family<Counter>,
    pub written: Family<Counter>,
}

impl Logging {
    pub(super) fn new(registry: &mut Registry) -> Self {
        Self {
            checked: registry.counters(
                "logging.entries_checked",
                "Number of log entries enabled by the logging spec.",
                &["level"],
            ),
            written: registry.counters(
                "logging.entries_written",
                "Number of log entries written.",
                &["level"],
            ),
        }
    }
}
