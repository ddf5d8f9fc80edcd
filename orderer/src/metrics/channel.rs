//! Per-channel metrics, whose handles are looked up only once.

use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use consensus::meter::{BftStep, ChainMeter};
use parking_lot::RwLock;
use protos::wire::common::{HeaderType, Status};
use protos::{BlockNumber, ChannelId};

use super::families::Families;
use ::metrics::family::{Collect as _, Family, Instrument};
use ::metrics::instrument::{Counter, Gauge, Histogram, to_f64};

/// Label for channels that do not exist on this node. A fixed label is needed because clients can send any channel
/// name.
pub const UNKNOWN: &str = "unknown";

/// The type in an envelope's header, as a label. Unknown types are `unknown`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MessageType(Option<HeaderType>);

/// Number of known types, plus one slot for all others.
const TYPES: usize = 8;

impl MessageType {
    /// Converts a numeric header type.
    pub fn from_header_type(header_type: i32) -> Self {
        Self(HeaderType::try_from(header_type).ok())
    }

    /// Returns the label that Fabric uses.
    pub fn name(self) -> &'static str {
        self.0.map_or(UNKNOWN, |known| known.as_str_name())
    }

    fn index(self) -> usize {
        let index = self.0.and_then(|known| usize::try_from(known as i32).ok());
        index.unwrap_or(TYPES - 1).min(TYPES - 1)
    }
}

/// The metrics of one channel. Cheap to update: handles are looked up once.
///
/// When the channel is removed its series are deleted, and further updates are not shown.
pub struct ChannelMetrics {
    id: ChannelId,
    families: Arc<Families>,
    /// Locked during series lookup, so that no series reappears after removal.
    is_open: RwLock<bool>,
    /// Metrics of accepted envelopes, by type.
    accepted: [OnceLock<ResponseSeries>; TYPES],
    /// The lost envelopes. Exists from the start, so that the first loss is an increase.
    pub lost: Counter,
    deliver: OnceLock<DeliverSeries>,
    raft: OnceLock<RaftSeries>,
    bft: OnceLock<BftSeries>,
    fill: OnceLock<Histogram>,
    order: OnceLock<Histogram>,
    consensus: OnceLock<Histogram>,
    total: OnceLock<Histogram>,
    validate: OnceLock<Histogram>,
    writing: OnceLock<WritingSeries>,
}

/// Metrics of envelopes with one type and status.
#[derive(Clone, Debug)]
pub struct ResponseSeries {
    pub processed: Counter,
    pub validate: Histogram,
    /// Time until the chain accepts the envelopes.
    pub enqueue: Histogram,
}

#[derive(Debug)]
pub struct DeliverSeries {
    pub requests_received: Counter,
    pub blocks_sent: Counter,
    completed: [Counter; 2],
}

impl DeliverSeries {
    /// Counts a completed request.
    pub fn completed(&self, is_success: bool) {
        self.completed[usize::from(is_success)].inc();
    }
}

/// Metrics of the block writer.
#[derive(Debug)]
pub struct WritingSeries {
    commit_time: Histogram,
    sync_blocks: Histogram,
    stage: Histogram,
}

impl WritingSeries {
    /// Records that `blocks` were written with one sync, which lasted `elapsed`.
    pub fn synced(&self, blocks: usize, elapsed: Duration) {
        let blocks = u64::try_from(blocks).unwrap_or(u64::MAX);
        if blocks > 0 {
            self.commit_time.observe_many(elapsed.as_secs_f64(), blocks);
            self.sync_blocks.observe(to_f64(blocks));
        }
    }

    /// Records that a block queued at `since` is now durable.
    pub fn durable(&self, since: Instant) {
        self.stage.observe_since(since, 1);
    }
}

/// Metrics of a raft chain.
#[derive(Debug)]
pub struct RaftSeries {
    pub config_proposals: Counter,
    /// Number of non-config envelopes proposed.
    pub normal_proposals: Counter,
    pub leader_changes: Counter,
    /// Envelopes that were not accepted.
    pub proposal_failures: Counter,
    /// Log write latency.
    pub persist: Histogram,
    /// Block number of the newest checkpoint.
    pub snapshot_block: Gauge,
}

/// Latency histograms of a BFT chain.
#[derive(Debug)]
pub struct BftSeries {
    pool: Histogram,
    decide: Histogram,
    write: Histogram,
    sync: Histogram,
}

impl ChannelMetrics {
    pub(super) fn new(id: ChannelId, families: Arc<Families>) -> Self {
        Self {
            lost: families.ordain.envelopes.dropped.with(&[id.as_str()]),
            id,
            families,
            is_open: RwLock::new(true),
            accepted: Default::default(),
            deliver: OnceLock::new(),
            raft: OnceLock::new(),
            bft: OnceLock::new(),
            fill: OnceLock::new(),
            order: OnceLock::new(),
            consensus: OnceLock::new(),
            total: OnceLock::new(),
            validate: OnceLock::new(),
            writing: OnceLock::new(),
        }
    }

    /// Metrics that are not exposed, for use without a node.
    pub fn unseen(id: &ChannelId) -> Arc<Self> {
        super::Metrics::default().open_channel(id)
    }

    /// Permanently deletes the series by calling `forget`.
    pub(super) fn end(&self, forget: impl FnOnce()) {
        let mut is_open = self.is_open.write();
        *is_open = false;
        forget();
    }

    /// Returns this channel's series in `family`. `more` has the values of the other labels.
    pub fn member<T: Instrument>(&self, family: &Family<T>, more: &[&str]) -> T {
        let is_open = self.is_open.read();
        if !*is_open {
            return family.unseen();
        }
        let mut labels = more.to_vec();
        let index = family
            .description()
            .labels
            .iter()
            .position(|name| *name == "channel");
        labels.insert(index.unwrap_or(0), self.id.as_str());
        family.with(&labels)
    }

    /// Metrics of accepted envelopes of this type.
    pub fn accepted(&self, kind: MessageType) -> &ResponseSeries {
        self.accepted[kind.index()].get_or_init(|| self.response_series(kind, Status::Success))
    }

    /// Returns the metrics for envelopes with this type and status. The series are looked up on each call.
    pub fn response_series(&self, kind: MessageType, status: Status) -> ResponseSeries {
        let labels = [kind.name(), status.as_str_name()];
        let broadcast = &self.families.broadcast;
        ResponseSeries {
            processed: self.member(&broadcast.processed, &labels),
            validate: self.member(&broadcast.validate, &labels),
            enqueue: self.member(&broadcast.enqueue, &labels),
        }
    }

    pub fn validated(&self) -> &Histogram {
        self.stage(&self.validate, "validate")
    }

    pub fn deliver(&self) -> &DeliverSeries {
        // Fabric has these labels for peers, which also serve other kinds of blocks.
        let (filtered, data_type) = ("false", "block");
        self.deliver.get_or_init(|| {
            let deliver = &self.families.deliver;
            let completed =
                |success| self.member(&deliver.requests_completed, &[filtered, data_type, success]);
            DeliverSeries {
                requests_received: self.member(&deliver.requests_received, &[filtered, data_type]),
                blocks_sent: self.member(&deliver.blocks_sent, &[filtered, data_type]),
                completed: [completed("false"), completed("true")],
            }
        })
    }

    /// Metrics of the block writer.
    pub fn writing(&self) -> &WritingSeries {
        self.writing.get_or_init(|| WritingSeries {
            commit_time: self.member(&self.families.ledger.commit_time, &[]),
            sync_blocks: self.member(&self.families.ordain.envelopes.sync_blocks, &[]),
            stage: self.member(&self.families.ordain.envelopes.stages, &["write"]),
        })
    }

    /// Metrics of the raft chain. The first call creates the series.
    pub fn raft(&self) -> &RaftSeries {
        self.raft.get_or_init(|| {
            let consensus = &self.families.consensus;
            RaftSeries {
                config_proposals: self.member(&consensus.config_proposals, &[]),
                normal_proposals: self.member(&consensus.normal_proposals, &[]),
                leader_changes: self.member(&consensus.leader_changes, &[]),
                proposal_failures: self.member(&consensus.proposal_failures, &[]),
                persist: self.member(&consensus.persist, &[]),
                snapshot_block: self.member(&consensus.snapshot_block, &[]),
            }
        })
    }

    /// Metrics of the BFT chain. The first call creates the series.
    pub fn bft(&self) -> &BftSeries {
        self.bft.get_or_init(|| {
            let families = &self.families.smartbft;
            BftSeries {
                pool: self.member(&families.pool, &[]),
                decide: self.member(&families.decide, &[]),
                write: self.member(&families.write, &[]),
                sync: self.member(&families.sync, &[]),
            }
        })
    }

    /// Counts a rejected envelope. The series is looked up on each call.
    pub fn refused(&self, reason: &'static str) {
        self.member(&self.families.ordain.envelopes.refused, &[reason])
            .inc();
    }

    fn stage<'a>(&self, cell: &'a OnceLock<Histogram>, name: &str) -> &'a Histogram {
        cell.get_or_init(|| self.member(&self.families.ordain.envelopes.stages, &[name]))
    }
}

impl std::fmt::Debug for ChannelMetrics {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "ChannelMetrics({})", self.id)
    }
}

impl ChainMeter for ChannelMetrics {
    fn proposed(&self, normal: u64, config: u64) {
        let raft = self.raft();
        raft.normal_proposals.add(normal);
        raft.config_proposals.add(config);
    }

    fn lost(&self, count: u64) {
        self.lost.add(count);
    }

    fn block_filled(&self, within: Duration) {
        let fill = || self.member(&self.families.consensus.fill, &[]);
        self.fill.get_or_init(fill).observe_time(within);
    }

    fn block_cut(&self, waited: Duration) {
        self.stage(&self.order, "order").observe_time(waited);
    }

    fn block_committed(&self, after: Duration) {
        self.stage(&self.consensus, "consensus").observe_time(after);
    }

    fn finished(&self, after: Duration, count: u64) {
        let total = self.stage(&self.total, "total");
        total.observe_many(after.as_secs_f64(), count);
        if let Some(bft) = self.bft.get() {
            bft.pool.observe_many(after.as_secs_f64(), count);
        }
    }

    fn log_written(&self, within: Duration) {
        self.raft().persist.observe_time(within);
    }

    fn leader_changed(&self) {
        self.raft().leader_changes.inc();
    }

    fn checkpoint(&self, block: BlockNumber) {
        self.raft().snapshot_block.set_count(block.0);
    }

    fn bft_step(&self, step: BftStep, within: Duration) {
        let bft = self.bft();
        let time = match step {
            BftStep::Decide => &bft.decide,
            BftStep::Write => &bft.write,
            BftStep::Sync => &bft.sync,
        };
        time.observe_time(within);
    }
}
