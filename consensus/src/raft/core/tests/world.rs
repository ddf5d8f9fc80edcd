//! A deterministic test cluster of cores with in-memory logs, ledgers and network. Operations are delayed only on
//! request.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use blockcutter::BatchLimits;
use bytes::Bytes;
use configtx::consensus_metadata::RaftOptions;
use prost::Message;
use protos::block::{self, Hash, header_hash};
use protos::wire::common::Block;
use protos::wire::etcdraft::{BlockMetadata, Consenter};
use protos::{BlockNumber, ChannelId, ConfigSeq, ConsenterId, Envelope};

pub(super) use super::super::*;
use super::configs::{config_envelope, consenter, consenters};
use crate::chain::SubmissionKind;
use crate::consenter::Members;
use crate::raft::Limits;
use crate::saving::{Saver, content, restore};
use crate::support::{BatchConfig, RevalidateError};
use crate::testing;
use crate::ticket::TimerToken;
pub(super) use crate::ticket::{Outcome, TicketError, TicketId};
use crate::transport::Peer;
pub(super) use crate::transport::{ClusterMessage, ForwardKey, ForwardMark, MessageKind};
pub(super) use crate::wal::LogWrite;
use crate::wal::retire;
pub(super) use crate::wal::{LogState, Participants};
use crate::wal::{RetiredLogOrigin, SavedEnvelopes};

/// The election timeout, in ticks.
pub(super) const ELECTION: u64 = 10;
/// Leaderless time after which a member checks whether it was removed.
const SUSPICION: Duration = Duration::from_mins(10);

/// A node's running core, if any, and its durable state.
pub(super) struct TestNode {
    pub(super) core: Option<RaftCore>,
    pub(super) log: LogState,
    saver: Saver,
    pub(super) ledger: Vec<(Block, BlockMetadata)>,
    pub(super) config: ActiveConfig,
    pub(super) outcomes: BTreeMap<u64, Outcome>,
    pub(super) placements: Vec<crate::ticket::Placement>,
    pub(super) history_read: Option<crate::history::HistoryRead>,
    pub(super) notices: Vec<Notice>,
    pub(super) ended: Option<Action>,
    pub(super) timer: Option<TimerToken>,
    /// Writes to the log wait here while the disk is slow.
    pub(super) log_writes: VecDeque<(u64, LogWrite)>,
    pub(super) is_log_slow: bool,
    pub(super) builds: VecDeque<BlockJob>,
    pub(super) is_build_slow: bool,
    /// Writes to the ledger that are not durable yet.
    pub(super) writes: VecDeque<(Block, BlockMetadata, bool)>,
    pub(super) is_ledger_slow: bool,
    pub(super) catch_up: Option<BlockNumber>,
    pub(super) cannot_fetch: bool,
    pub(super) new_channel_query: bool,
    /// A pending check of whether the channel whose block 1 has this hash still exists.
    pub(super) removal_query: Option<Hash>,
    /// Whether a query for the newest config is pending.
    pub(super) config_query: bool,
    pub(super) height_query: bool,
    /// Members with which the node requested a ledger comparison.
    pub(super) compared: Vec<u64>,
    pub(super) peers: Vec<Peer>,
    runs: u64,
    pub(super) tickets: u64,
}

pub(super) struct World {
    pub(super) nodes: BTreeMap<u64, TestNode>,
    pub(super) wire: VecDeque<(u64, u64, MessageKind, ClusterMessage)>,
    /// Disconnected pairs of nodes.
    pub(super) cut: BTreeSet<(u64, u64)>,
    /// Nodes that forward as Ordain 0.8.0 does.
    pub(super) release_0_8: BTreeSet<u64>,
    pub(super) genesis: Block,
    pub(super) batch: u32,
    pub(super) preferred_bytes: u32,
    pub(super) cut_when_idle: bool,
    pub(super) min_cut_interval: Duration,
    pub(super) channel: &'static str,
    pub(super) snapshot_interval: u32,
    pub(super) limits: Limits,
    /// Whether clients submit at level `accepted`.
    pub(super) needs_save: bool,
    /// Whether a starting member cannot search its blocks for saved envelopes.
    pub(super) has_unreadable_blocks: bool,
    /// The config sequences at which the channel is in maintenance mode.
    pub(super) maintenance: std::ops::Range<u64>,
    /// The other options of new configs.
    pub(super) options: RaftOptions,
    /// Nodes that present another node's certificate.
    pub(super) presented_certificates: BTreeMap<u64, u64>,
}

/// Validation rules that reject names beginning with `bad`, and any config while a member is down.
struct Rules {
    sequence: ConfigSeq,
    is_in_maintenance: bool,
}

impl Revalidate for Rules {
    fn config_seq(&self) -> ConfigSeq {
        self.sequence
    }

    fn revalidate_normal(&self, envelope: &Envelope) -> Result<(), RevalidateError> {
        let name = testing::name(envelope.entry());
        if self.is_in_maintenance
            || name.starts_with("bad")
            || name == format!("invalid under config {}", self.sequence.0)
        {
            let reason = format!("{name} is refused");
            return Err(RevalidateError { reason });
        }
        Ok(())
    }

    fn revalidate_config(&self, envelope: &Envelope, members: &Members) -> Result<Envelope, RevalidateError> {
        if members.active.len() < members.ids.len() {
            let reason = format!("only {:?} are alive", members.active);
            return Err(RevalidateError { reason });
        }
        Ok(envelope.clone())
    }

    fn postpones(&self, _: &Envelope, _: SubmissionKind) -> bool {
        self.is_in_maintenance
    }
}

impl World {
    /// Creates a channel with these members, without starting them.
    pub(super) fn with_members(names: &[u64]) -> Self {
        let genesis = block::next(
            BlockNumber(0),
            &[0; 32],
            vec![config_envelope(consenters(names), false, "genesis").into_entry()],
        );
        let mut world = Self {
            nodes: BTreeMap::new(),
            wire: VecDeque::new(),
            cut: BTreeSet::new(),
            release_0_8: BTreeSet::new(),
            genesis,
            batch: 1,
            preferred_bytes: 1 << 16,
            cut_when_idle: false,
            min_cut_interval: Duration::ZERO,
            channel: "ch",
            snapshot_interval: 0,
            limits: Limits::default(),
            needs_save: false,
            has_unreadable_blocks: false,
            maintenance: 0..0,
            options: RaftOptions {
                tick_interval: Duration::from_millis(100),
                election_ticks: 10,
                heartbeat_ticks: 1,
                inflight_blocks_max: 5,
                snapshot_interval_bytes: 0,
            },
            presented_certificates: BTreeMap::new(),
        };
        for id in names {
            world.join(*id, names);
        }
        world
    }

    /// Creates a running channel with an elected leader.
    pub(super) fn running(names: &[u64]) -> Self {
        let mut world = Self::with_members(names);
        world.start_all();
        world.elect();
        world
    }

    /// Adds a node that has only the genesis block.
    pub(super) fn join(&mut self, id: u64, names: &[u64]) {
        let metadata = BlockMetadata {
            consenter_ids: (1..=names.len() as u64).collect(),
            next_consenter_id: names.len() as u64 + 1,
            raft_index: 0,
        };
        let node = TestNode {
            core: None,
            log: LogState::default(),
            saver: Saver::new(&SavedEnvelopes::default()),
            ledger: vec![(self.genesis.clone(), metadata)],
            config: self.config(id, consenters(names), 0),
            outcomes: BTreeMap::new(),
            placements: Vec::new(),
            history_read: None,
            notices: Vec::new(),
            ended: None,
            timer: None,
            log_writes: VecDeque::new(),
            is_log_slow: false,
            builds: VecDeque::new(),
            is_build_slow: false,
            writes: VecDeque::new(),
            is_ledger_slow: false,
            catch_up: None,
            cannot_fetch: false,
            new_channel_query: false,
            removal_query: None,
            config_query: false,
            height_query: false,
            compared: Vec::new(),
            peers: Vec::new(),
            runs: 0,
            tickets: 0,
        };
        self.nodes.insert(id, node);
    }

    /// Adds a node that has the blocks of `source` but no log.
    pub(super) fn join_behind(&mut self, id: u64, source: u64) {
        self.join(id, &[id]);
        let (ledger, config) = (
            self.nodes[&source].ledger.clone(),
            self.nodes[&source].config.clone(),
        );
        let node = self.nodes.get_mut(&id).unwrap();
        (node.ledger, node.config) = (ledger, config);
    }

    /// Builds a config as seen by node `id`.
    pub(super) fn config(&self, id: u64, consenters: Vec<Consenter>, sequence: u64) -> ActiveConfig {
        let shown = consenter(self.presented_certificates.get(&id).copied().unwrap_or(id)).client_tls_cert;
        ActiveConfig {
            lists_this_node: consenters.iter().any(|one| one.client_tls_cert == shown),
            sequence: ConfigSeq(sequence),
            batch: BatchConfig {
                limits: BatchLimits::new(self.batch, 1 << 20, self.preferred_bytes).unwrap(),
                timeout: Duration::from_secs(1),
                cut_when_idle: self.cut_when_idle,
                min_cut_interval: self.min_cut_interval,
            },
            consenters,
            options: RaftOptions {
                snapshot_interval_bytes: self.snapshot_interval,
                ..self.options
            },
        }
    }

    pub(super) fn start_all(&mut self) {
        let ids: Vec<_> = self.nodes.keys().copied().collect();
        for id in ids {
            self.start(id).unwrap();
        }
        self.run();
    }

    /// Starts a core from the node's durable state.
    pub(super) fn start(&mut self, id: u64) -> Result<(), OpenError> {
        let mut config = self.nodes[&id].config.clone();
        let fresh = self.config(id, config.consenters.clone(), config.sequence.0);
        config.batch = fresh.batch;
        config.options = fresh.options;
        let channel = ChannelId::parse(self.channel).unwrap();
        let node = self.nodes.get_mut(&id).unwrap();
        node.runs += 1;
        node.config = config;
        node.saver = Saver::new(&node.log.saved);
        let read = |number: BlockNumber| {
            let block = node.ledger[usize::try_from(number.0).unwrap()].0.clone();
            (!self.has_unreadable_blocks).then_some(block).ok_or("corrupt")
        };
        let restored = restore(
            &channel,
            &node.log.saved,
            tip(&node.ledger).height(),
            read,
            content,
        );
        let (core, actions) = RaftCore::open(Start {
            channel,
            restored: restored.envelopes,
            id: ConsenterId(id),
            tick: Duration::from_millis(100),
            eviction_suspicion: SUSPICION,
            halt_time: Duration::from_secs(2),
            retained_log_bytes: 2 << 20,
            limits: self.limits,
            removed: removed_member(&node.ledger),
            seed: 7,
            incarnation: id * 1000 + node.runs,
            tip: tip(&node.ledger),
            config: node.config.clone(),
            origin: node.log.retired.as_ref().map(|_| origin(&node.ledger)),
            log: node.log.clone(),
        })?;
        node.core = Some(core);
        node.ended = None;
        self.execute(id, actions);
        Ok(())
    }

    /// Stops a core abruptly, discarding state that is not durable.
    pub(super) fn crash(&mut self, id: u64) {
        let node = self.nodes.get_mut(&id).unwrap();
        node.core = None;
        node.timer = None;
        node.log_writes.clear();
        node.writes.clear();
        node.builds.clear();
        node.catch_up = None;
        self.wire.retain(|(from, to, ..)| *from != id && *to != id);
    }

    /// Halts a core without waiting for ordering, flushes its writes and saves pending envelopes. Returns their number.
    pub(super) fn leave(&mut self, id: u64) -> usize {
        self.halt(id);
        let node = self.nodes.get_mut(&id).unwrap();
        assert_eq!(node.ended, None);
        for (_, write) in node.log_writes.drain(..) {
            node.log.apply(&write);
        }
        for (block, metadata, is_config) in node.writes.drain(..) {
            assert!(!is_config);
            node.ledger.push((block, metadata));
        }
        let count = self.save(id);
        self.crash(id);
        count
    }

    /// Saves a core's pending envelopes, and returns their number.
    pub(super) fn save(&mut self, id: u64) -> usize {
        let node = self.nodes.get_mut(&id).unwrap();
        testing::save(&mut node.saver, node.core.as_ref().unwrap(), &mut node.log.saved);
        node.log.saved.envelopes.len()
    }

    /// Halts a core that has received all its submissions.
    pub(super) fn halt(&mut self, id: u64) {
        self.step(id, Event::Halt);
        self.step(id, Event::AllSubmitted);
    }

    /// Reports to a leaderless member that the others have this config block, which still lists the member.
    pub(super) fn report_config(&mut self, id: u64, number: BlockNumber) {
        assert_eq!(self.core(id).status().leader, None);
        let lists_this_node = Ok(true);
        let newest = Event::NewestConfig {
            number,
            lists_this_node,
        };
        self.step(id, newest);
    }

    /// Reports to a member that its transport has lost exactly these peers.
    pub(super) fn report_lost(&mut self, id: u64, lost: &[u64]) {
        self.step(
            id,
            Event::PeersLost(lost.iter().copied().map(ConsenterId).collect()),
        );
    }

    /// Partitions a node from all other nodes, in both directions.
    pub(super) fn cut_off(&mut self, id: u64) {
        let others: Vec<_> = self.nodes.keys().copied().filter(|other| *other != id).collect();
        for other in others {
            self.cut.extend([(id, other), (other, id)]);
        }
    }

    pub(super) fn core(&self, id: u64) -> &RaftCore {
        self.nodes[&id].core.as_ref().unwrap()
    }

    /// Returns the losses of a member since the last call.
    pub(super) fn losses(&mut self, id: u64) -> Vec<(usize, crate::saving::Exit)> {
        let core = self.nodes.get_mut(&id).unwrap().core.as_mut().unwrap();
        core.take_exits().losses().to_vec()
    }

    pub(super) fn step(&mut self, id: u64, event: Event) {
        let node = self.nodes.get_mut(&id).unwrap();
        let rules = Rules {
            sequence: node.config.sequence,
            is_in_maintenance: self.maintenance.contains(&node.config.sequence.0),
        };
        let Some(core) = &mut node.core else { return };
        let mut actions = Vec::new();
        core.step(event, &rules, &mut actions);
        self.execute(id, actions);
    }

    /// Removes the channel from a node, then rejoins it with the genesis block.
    pub(super) fn rejoin(&mut self, id: u64) {
        self.remove(id);
        self.start(id).unwrap();
        self.run();
    }

    /// Removes the channel from a node.
    pub(super) fn remove(&mut self, id: u64) {
        self.crash(id);
        let node = self.nodes.get_mut(&id).unwrap();
        node.removal_query = None;
        let Origin { genesis, first } = origin(&node.ledger);
        let retired = RetiredLogOrigin {
            genesis,
            first,
            members: Bytes::new(),
        };
        if let Some(write) = retire(&node.log, retired) {
            node.log.apply(&write);
        }
        node.ledger.truncate(1);
        let members = node.ledger[0].1.consenter_ids.clone();
        let config = self.config(id, consenters(&members), 0);
        self.nodes.get_mut(&id).unwrap().config = config;
    }

    pub(super) fn tick(&mut self, count: u64) {
        for _ in 0..count {
            let ids: Vec<_> = self.nodes.keys().copied().collect();
            for id in ids {
                self.step(id, Event::Tick);
            }
            self.run();
        }
    }

    /// Advances all nodes by one tick, without letting `id` fetch blocks.
    pub(super) fn tick_without_pulling(&mut self, id: u64) {
        let others: Vec<_> = self.nodes.keys().copied().collect();
        for other in &others {
            self.step(*other, Event::Tick);
        }
        while self.nodes[&id].catch_up.is_none() {
            let worked = others.iter().any(|other| self.sync(*other) || self.write(*other));
            if !worked && !self.deliver() {
                return;
            }
        }
    }

    /// Advances time until all running nodes agree on a ready leader.
    pub(super) fn elect(&mut self) -> u64 {
        for _ in 0..20 * ELECTION {
            if let Some(leader) = self.leader() {
                return leader;
            }
            self.tick(1);
        }
        panic!("no leader was elected");
    }

    /// Returns the leader on which all running nodes agree.
    pub(super) fn leader(&self) -> Option<u64> {
        let running = self.nodes.values().filter_map(|node| node.core.as_ref());
        let leaders: BTreeSet<_> = running.map(|core| core.status().leader).collect();
        match leaders.into_iter().collect::<Vec<_>>()[..] {
            [Some(leader)] if self.nodes[&leader.0].core.is_some() => Some(leader.0),
            _ => None,
        }
    }

    /// Fires a node's batch timer.
    pub(super) fn fire(&mut self, id: u64) {
        let token = self.nodes.get_mut(&id).unwrap().timer.take().unwrap();
        self.step(id, Event::BatchTimerFired { token });
        self.run();
    }

    pub(super) fn follower(&self) -> u64 {
        let leader = self.leader().unwrap();
        *self.nodes.keys().find(|id| **id != leader).unwrap()
    }
}

fn removed_member(ledger: &[(Block, BlockMetadata)]) -> Option<Peer> {
    let [(_, before), (_, after)] = ledger.last_chunk()?;
    let id = before
        .consenter_ids
        .iter()
        .find(|id| !after.consenter_ids.contains(id))?;
    Some(Peer::from_raft_entry(ConsenterId(*id), &consenter(*id)))
}

pub(super) fn origin(ledger: &[(Block, BlockMetadata)]) -> Origin {
    let hash = |(block, _): &(Block, BlockMetadata)| header_hash(block.header.as_ref().unwrap());
    Origin {
        genesis: hash(&ledger[0]),
        first: ledger.get(1).map(hash),
    }
}

pub(super) fn tip(ledger: &[(Block, BlockMetadata)]) -> Tip {
    let (block, metadata) = ledger.last().unwrap();
    let header = block.header.as_ref().unwrap();
    Tip {
        number: BlockNumber(header.number),
        hash: header_hash(header),
        metadata: metadata.clone(),
        entry: block.encode_to_vec().into(),
    }
}
