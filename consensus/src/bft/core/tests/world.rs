//! Cores with in-memory logs, ledgers and network. Execution is deterministic, and nothing is delayed unless a test
//! requests it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
pub(super) use std::time::Duration;

use prost::Message as _;
use protos::block::header_hash;
use protos::envelope::header_type;
use protos::wire::common::{Block, ConfigEnvelope, Envelope as WireEnvelope, HeaderType, Payload};
use protos::wire::smartbftprotos::{Message, ViewData};
pub(super) use protos::{BlockNumber, ConsenterId};
use protos::{ConfigSeq, Envelope};

pub(super) use super::super::*;
use super::slow_links::SlowLinks;
use crate::BuildJob as _;
pub(super) use crate::bft::options::BftConfig;
pub(super) use crate::bft::proposal::{Decision, ProposalSummary, build, check, digest, into_block};
pub(super) use crate::bft::records::Record;
pub(super) use crate::bft::request::Request;
use crate::bft::testing::{self, TestKeys};
pub(super) use crate::chain::{Ended, Submission, SubmissionKind};
use crate::support::Keys;
use crate::ticket::TimerToken;
pub(super) use crate::ticket::{Outcome, Placement, TicketError, TicketId};
use crate::transport::ClusterMessage;
use crate::wal::{LogState, LogWrite};
pub(super) use protos::wire::smartbftprotos::message::Content;

/// Ticks per second.
pub(super) const SECOND: u64 = 4;

/// A node: its core while running, and its persistent state.
pub(super) struct Node {
    pub(super) core: Option<BftCore>,
    pub(super) log: LogState,
    pub(super) blocks: Vec<Block>,
    pub(super) config: BftConfig,
    events: VecDeque<Event>,
    pub(super) outcomes: BTreeMap<u64, Outcome>,
    pub(super) placements: Vec<Placement>,
    pub(super) notices: Vec<Notice>,
    pub(super) ended: Option<Ended>,
    /// All messages that the node has sent.
    pub(super) sent: Vec<Content>,
    /// Like `sent`, with the receivers.
    addressed: Vec<(u64, Content)>,
    /// The size of all envelopes that the node has sent.
    pub(super) envelope_bytes: usize,
    /// Writes are queued here while the disk is slow.
    pub(super) log_writes: VecDeque<(u64, LogWrite)>,
    pub(super) is_log_slow: bool,
    pub(super) build: Option<ProposalJob>,
    pub(super) is_build_slow: bool,
    /// The block being written, and its config if it has one.
    written: Option<(Block, Option<BftConfig>)>,
    pub(super) is_ledger_slow: bool,
    validated: VecDeque<Event>,
    pub(super) is_validation_slow: bool,
    fetches: bool,
    /// Fetches make no progress until they are cancelled or this flag is cleared.
    pub(super) is_fetching_slow: bool,
    pub(super) timer: Option<TimerToken>,
    pub(super) may_have_forgotten: bool,
    pub(super) can_sign: bool,
    /// Applies from the next start.
    pub(super) history: HistoryLimits,
    /// Applies from the next start.
    pub(super) batch_interval_max: Option<Duration>,
    /// The duration of the last batch timer.
    pub(super) timer_duration: Duration,
    tickets: u64,
}

pub(super) struct World {
    pub(super) nodes: BTreeMap<u64, Node>,
    wire: VecDeque<(u64, u64, ClusterMessage)>,
    /// Replaces `wire` if bandwidth is limited.
    pub(super) links: Option<SlowLinks>,
    /// Disconnected pairs of sender and receiver.
    pub(super) cut: BTreeSet<(u64, u64)>,
    /// Selects the messages to drop, given sender, receiver and content.
    pub(super) loses: fn(u64, u64, &Content) -> bool,
    /// The config that config blocks apply, if it differs from the current one.
    pub(super) next_config: Option<BftConfig>,
    /// The pending bytes of other channels on each node.
    pub(super) other_backlog: usize,
    /// The config sequence that rejects normal requests, and whether it does so for maintenance.
    pub(super) rejecting_config: Option<(u64, bool)>,
    /// The members that ignore forwarded requests.
    pub(super) ignore_requests: BTreeSet<u64>,
}

/// A config with short timeouts: an unresponsive leader times out after 4 seconds.
pub(super) fn config(ids: impl IntoIterator<Item = u64>) -> BftConfig {
    BftConfig {
        heartbeat_timeout: Duration::from_secs(4),
        heartbeat_count: 4,
        complain_timeout: Duration::from_secs(6),
        resend_interval: Duration::from_secs(1),
        ..testing::config(ids)
    }
}

/// A config with the timeouts that `ordain` writes into new channels.
pub(super) fn generated_config(ids: impl IntoIterator<Item = u64>) -> BftConfig {
    BftConfig {
        heartbeat_timeout: Duration::from_secs(3),
        complain_timeout: Duration::from_secs(10),
        view_change_timeout: Duration::from_secs(5),
        ..config(ids)
    }
}

pub(super) fn request(name: &'static str) -> Request {
    request_of(
        testing::entry(HeaderType::EndorserTransaction, name),
        SubmissionKind::Normal,
    )
}

/// A config request; its content does not matter.
pub(super) fn config_request(name: &'static str) -> Request {
    let update = testing::entry(HeaderType::ConfigUpdate, name);
    let config = ConfigEnvelope {
        last_update: Some(WireEnvelope::decode(update).unwrap()),
        ..ConfigEnvelope::default()
    };
    let outer = WireEnvelope::decode(testing::entry(HeaderType::Config, name)).unwrap();
    let payload = Payload {
        data: config.encode_to_vec().into(),
        ..Payload::decode(outer.payload).unwrap()
    };
    let wire = WireEnvelope {
        payload: payload.encode_to_vec().into(),
        signature: outer.signature,
    };
    request_of(wire.encode_to_vec().into(), SubmissionKind::Config)
}

fn request_of(entry: bytes::Bytes, kind: SubmissionKind) -> Request {
    let submission = Submission {
        envelope: Envelope::from_received(entry).unwrap(),
        kind,
        config_seq: ConfigSeq(0),
        needs_save: true,
    };
    Request::new(submission).unwrap()
}

impl World {
    /// Creates a channel and starts its members.
    pub(super) fn running(ids: impl IntoIterator<Item = u64> + Clone) -> Self {
        Self::with(&config(ids))
    }

    pub(super) fn with(config: &BftConfig) -> Self {
        let mut world = Self::stopped(config);
        world.start_all();
        world
    }

    /// Creates a channel that Raft ordered up to block `last`, which migrated it to BFT.
    pub(super) fn after_raft(ids: impl IntoIterator<Item = u64>, last: u64) -> Self {
        let mut world = Self::stopped(&BftConfig {
            sequence: ConfigSeq(last),
            last_config: BlockNumber(last),
            ..config(ids)
        });
        for node in world.nodes.values_mut() {
            for _ in 0..last {
                let next = testing::raft_config(node.blocks.last().unwrap());
                node.blocks.push(next);
            }
        }
        world.start_all();
        world
    }

    fn stopped(config: &BftConfig) -> Self {
        let ids = config.members.iter().map(|member| member.id.0);
        Self {
            nodes: ids.map(|id| (id, Node::new(config, id))).collect(),
            wire: VecDeque::new(),
            links: None,
            cut: BTreeSet::new(),
            loses: |_, _, _| false,
            next_config: None,
            other_backlog: 0,
            rejecting_config: None,
            ignore_requests: BTreeSet::new(),
        }
    }

    fn start_all(&mut self) {
        for id in self.nodes.keys().copied().collect::<Vec<_>>() {
            self.start(id);
        }
        self.run();
    }

    pub(super) fn start(&mut self, id: u64) {
        let node = self.node(id);
        let waiting = node.log.saved.envelopes.iter();
        let waiting = waiting.map(|left| Request::new(left.clone().into_submission()).unwrap());
        let start = Start {
            config: node.config.clone(),
            tip: node.tip(),
            records: node.records(),
            next_record: node.log.entries.last().map_or(1, |entry| entry.index + 1),
            may_have_forgotten: node.may_have_forgotten,
            history: RequestHistory::new(node.history, node.blocks.iter().map(BlockRequests::from_block)),
            waiting: waiting.collect(),
            halt_time: Duration::from_secs(10),
            batch_interval_max: node.batch_interval_max,
            seed: id,
        };
        let (core, actions) = BftCore::open(start, &TestKeys(id));
        let node = self.node(id);
        node.core = Some(core);
        node.ended = None;
        self.execute(id, actions);
    }

    /// Stops the node and discards its non-durable state.
    pub(super) fn crash(&mut self, id: u64) {
        let node = self.node(id);
        node.core = None;
        node.events.clear();
        node.log_writes.clear();
        node.written = None;
        node.validated.clear();
        node.build = None;
        node.fetches = false;
        self.wire.retain(|(from, to, _)| *from != id && *to != id);
    }

    pub(super) fn node(&mut self, id: u64) -> &mut Node {
        self.nodes.get_mut(&id).unwrap()
    }

    pub(super) fn core(&self, id: u64) -> &BftCore {
        self.nodes[&id].core.as_ref().unwrap()
    }

    /// Returns the losses of a member since the last call.
    pub(super) fn losses(&mut self, id: u64) -> Vec<(usize, crate::saving::Exit)> {
        let core = self.node(id).core.as_mut().unwrap();
        core.take_exits().losses().to_vec()
    }

    pub(super) fn own_view_data(&self, id: u64) -> ViewData {
        let core = self.core(id);
        new_view::own_view_data(core.snapshot(), core.members.config(), &core.ledger, &core.round)
    }

    /// Partitions every node from all others.
    pub(super) fn cut_off_all(&mut self) {
        for id in self.nodes.keys().copied().collect::<Vec<_>>() {
            self.cut_off(id);
        }
    }

    pub(super) fn cut_off(&mut self, id: u64) {
        let others = self.nodes.keys().filter(|other| **other != id);
        self.cut
            .extend(others.flat_map(|other| [(id, *other), (*other, id)]));
    }

    /// Submits a client request and returns its ticket.
    pub(super) fn submit(&mut self, id: u64, request: Request) -> u64 {
        let node = self.node(id);
        node.tickets += 1;
        let ticket = node.tickets;
        self.step(
            id,
            Event::Submitted {
                ticket: TicketId(ticket),
                request,
            },
        );
        ticket
    }

    /// Sends a forged message on behalf of a member.
    pub(super) fn forge(&mut self, from: u64, to: u64, content: Content) {
        let message = Message {
            content: Some(content),
        };
        let payload = message.encode_to_vec().into();
        let from = ConsenterId(from);
        self.step(to, Event::Received { from, payload });
    }

    pub(super) fn step(&mut self, id: u64, event: Event) {
        let sequence = self.node(id).config.sequence.0;
        let rejecting = self.rejecting_config.filter(|(at, _)| *at == sequence);
        let keys: &dyn Keys = if let Some((_, is_in_maintenance)) = rejecting {
            &testing::RejectingKeys {
                id,
                is_in_maintenance,
            }
        } else if self.node(id).can_sign {
            &TestKeys(id)
        } else {
            &testing::FailingHsm
        };
        let Some(core) = &mut self.node(id).core else {
            return;
        };
        let mut actions = Vec::new();
        core.step(event, keys, &mut actions);
        self.execute(id, actions);
    }

    /// Runs until no more progress is possible without advancing time.
    pub(super) fn run(&mut self) {
        loop {
            let ready = self
                .nodes
                .iter_mut()
                .find_map(|(id, node)| Some((*id, node.next_event()?)));
            if let Some((id, event)) = ready {
                self.step(id, event);
            } else if let Some((from, to, message)) = self.wire.pop_front() {
                self.arrive(from, to, message);
            } else if let Some((from, to, message)) = self.links.as_mut().and_then(SlowLinks::next_arrival) {
                self.arrive(from, to, message);
            } else if !self.fetch() {
                break;
            }
        }
    }

    fn arrive(&mut self, from: u64, to: u64, message: ClusterMessage) {
        if self.cut.contains(&(from, to)) || !self.nodes.contains_key(&to) {
            return;
        }
        let sender = from;
        let from = ConsenterId(from);
        let event = match message {
            ClusterMessage::Consensus { payload, .. } => {
                let content = Message::decode(payload.clone()).unwrap().content.unwrap();
                if (self.loses)(sender, to, &content) {
                    return;
                }
                Event::Received { from, payload }
            }
            ClusterMessage::Submit { .. } if self.ignore_requests.contains(&to) => return,
            ClusterMessage::Submit { envelope, .. } => {
                let is_config = header_type(envelope.entry()) == Some(HeaderType::Config as i32);
                let kind = if is_config {
                    SubmissionKind::Config
                } else {
                    SubmissionKind::Normal
                };
                let mut request = request_of(envelope.entry().clone(), kind);
                request.submission.envelope = envelope;
                request.submission.needs_save = false;
                Event::Forwarded { from, request }
            }
        };
        self.step(to, event);
    }

    /// Lets a member fetch blocks from the members that it can reach.
    fn fetch(&mut self) -> bool {
        let waits = |node: &Node| node.fetches && !node.is_fetching_slow;
        let Some(id) = self
            .nodes
            .iter()
            .find_map(|(id, node)| waits(node).then_some(*id))
        else {
            return false;
        };
        let reachable = self
            .nodes
            .iter()
            .filter(|(other, node)| node.core.is_some() && !self.cut.contains(&(**other, id)));
        let longest = reachable
            .max_by_key(|(_, node)| node.blocks.len())
            .map(|(_, node)| (node.blocks.clone(), node.config.clone()));
        let (blocks, config) = longest.unwrap();
        let node = self.node(id);
        node.fetches = false;
        for block in blocks.into_iter().skip(node.blocks.len()) {
            node.config = BftConfig {
                own_id: config.member(ConsenterId(id)).map(|member| member.id),
                ..config.clone()
            };
            node.blocks.push(block.clone());
            node.events.push_back(Event::Pulled { block });
        }
        let (tip, config) = (node.tip(), node.config.clone());
        node.events.push_back(Event::CaughtUp { tip, config });
        true
    }

    /// Advances time on all nodes.
    pub(super) fn ticks(&mut self, count: u64) {
        for _ in 0..count {
            if let Some(links) = &mut self.links {
                links.tick();
            }
            for id in self.nodes.keys().copied().collect::<Vec<_>>() {
                if let Some(token) = self.node(id).timer.take() {
                    self.step(id, Event::BatchTimerFired { token });
                }
                if let bytes @ 1.. = self.other_backlog {
                    self.step(id, Event::OtherBacklog { bytes });
                }
                self.step(id, Event::Tick);
            }
            self.run();
        }
    }

    fn execute(&mut self, id: u64, actions: Vec<Action>) {
        for action in actions {
            match action {
                Action::Send { to, kind, message } => {
                    match &message {
                        ClusterMessage::Consensus { payload, .. } => {
                            let content = Message::decode(payload.clone()).unwrap().content.unwrap();
                            self.node(id).addressed.push((to.0, content.clone()));
                            self.node(id).sent.push(content);
                        }
                        ClusterMessage::Submit { envelope, .. } => {
                            self.node(id).envelope_bytes += envelope.size();
                        }
                    }
                    match &mut self.links {
                        Some(links) => links.send(id, to.0, kind, message),
                        None => self.wire.push_back((id, to.0, message)),
                    }
                }
                action => self.execute_locally(id, action),
            }
        }
    }

    fn execute_locally(&mut self, id: u64, action: Action) {
        let next_config = self.next_config.clone();
        let node = self.nodes.get_mut(&id).unwrap();
        match action {
            Action::Persist { number, write } => node.log_writes.push_back((number, write)),
            Action::Build(job) => node.build = Some(job),
            Action::Validate {
                token,
                proposal,
                expected,
            } => {
                let result = check(&proposal, &expected)
                    .map(|checked| ProposalSummary::new(&proposal, checked.requests));
                let result = result.map_err(|error| error.to_string());
                node.validated.push_back(Event::Validated { token, result });
            }
            Action::WriteBlock { block, is_config, .. } => {
                let next = next_config.unwrap_or_else(|| node.config.clone());
                let config = BftConfig {
                    sequence: ConfigSeq(node.config.sequence.0 + 1),
                    last_config: BlockNumber(node.blocks.len() as u64),
                    own_id: next.member(ConsenterId(id)).map(|member| member.id),
                    ..next
                };
                node.written = Some((block, is_config.then_some(config)));
            }
            Action::CatchUp => node.fetches = true,
            Action::EndCatchUp => {
                node.fetches = false;
                let (tip, config) = (node.tip(), node.config.clone());
                node.events.push_back(Event::CaughtUp { tip, config });
            }
            Action::ArmBatchTimer { token, after } => {
                (node.timer, node.timer_duration) = (Some(token), after);
            }
            Action::Resolve { tickets, outcome } => {
                for ticket in tickets {
                    let before = node.outcomes.insert(ticket.0, outcome.clone());
                    assert_eq!(before, None, "ticket {} is resolved twice", ticket.0);
                }
            }
            Action::Place(_, placement) => node.placements.push(placement),
            Action::Notice(notice) => node.notices.push(notice),
            Action::End(ended) => {
                let mut saver = crate::saving::Saver::new(&node.log.saved);
                crate::testing::save(&mut saver, node.core.as_ref().unwrap(), &mut node.log.saved);
                node.ended = Some(ended);
                node.core = None;
            }
            Action::Errored(error) => panic!("{error}"),
            Action::Broken { reason } => panic!("{reason}"),
            Action::SetPeers(_) | Action::Send { .. } => {}
        }
    }
}

impl Node {
    fn new(config: &BftConfig, id: u64) -> Self {
        Self {
            core: None,
            log: LogState::default(),
            blocks: vec![into_block(&testing::genesis().proposal, &[]).unwrap()],
            config: BftConfig {
                own_id: Some(ConsenterId(id)),
                ..config.clone()
            },
            events: VecDeque::new(),
            outcomes: BTreeMap::new(),
            placements: Vec::new(),
            notices: Vec::new(),
            ended: None,
            sent: Vec::new(),
            addressed: Vec::new(),
            envelope_bytes: 0,
            log_writes: VecDeque::new(),
            is_log_slow: false,
            build: None,
            is_build_slow: false,
            written: None,
            is_ledger_slow: false,
            validated: VecDeque::new(),
            is_validation_slow: false,
            fetches: false,
            is_fetching_slow: false,
            timer: None,
            may_have_forgotten: false,
            can_sign: true,
            history: HistoryLimits::default(),
            batch_interval_max: None,
            timer_duration: Duration::ZERO,
            tickets: 0,
        }
    }

    pub(super) fn tip(&self) -> Tip {
        let block = self.blocks.last().unwrap();
        let header = block.header.as_ref().unwrap();
        Tip {
            number: BlockNumber(header.number),
            hash: header_hash(header),
            decision: Decision::from_block(block, self.config.sequence).unwrap(),
        }
    }

    pub(super) fn records(&self) -> Vec<Record> {
        let entries = self.log.entries.iter();
        entries
            .map(|entry| Record::decode(&entry.data).unwrap())
            .collect()
    }

    pub(super) fn sent_to(&self, id: u64) -> impl Iterator<Item = &Content> {
        let addressed = self.addressed.iter();
        addressed.filter_map(move |(to, content)| (*to == id).then_some(content))
    }

    pub(super) fn height(&self) -> usize {
        self.blocks.len()
    }

    /// The distinct Prepares and Commits that the node has sent for a sequence.
    pub(super) fn votes(&self, sequence: u64) -> BTreeSet<(&'static str, u64, String)> {
        let votes = self.sent.iter().filter_map(|content| match content {
            Content::Prepare(vote) => Some(("prepare", vote.view, vote.seq, vote.digest.clone())),
            Content::Commit(vote) => Some(("commit", vote.view, vote.seq, vote.digest.clone())),
            _ => None,
        });
        votes
            .filter(|(_, _, of, _)| *of == sequence)
            .map(|(kind, view, _, digest)| (kind, view, digest))
            .collect()
    }

    fn next_event(&mut self) -> Option<Event> {
        self.core.as_ref()?;
        if let Some(job) = self.build.take_if(|_| !self.is_build_slow) {
            return Some(job.run());
        }
        if !self.is_log_slow
            && let Some((number, write)) = self.log_writes.pop_front()
        {
            self.log.apply(&write);
            return Some(Event::Persisted { number });
        }
        if !self.is_validation_slow
            && let Some(event) = self.validated.pop_front()
        {
            return Some(event);
        }
        if !self.is_ledger_slow
            && let Some((block, config)) = self.written.take()
        {
            let number = BlockNumber(self.blocks.len() as u64);
            self.blocks.push(block);
            let Some(config) = config else {
                return Some(Event::Written { number });
            };
            self.config = config.clone();
            return Some(Event::ConfigApplied { number, config });
        }
        self.events.pop_front()
    }
}
