//! A Raft or BFT core whose disk operations and checks complete immediately.

use std::collections::VecDeque;
use std::sync::LazyLock;
use std::time::Duration;

use bytes::Bytes;
use configtx::Severity;
use configtx::consensus_metadata::RaftMetadata;
use consensus::bft::core::{self as bft, BftCore};
use consensus::bft::ledger_only::{VoteHistory, kept};
use consensus::bft::{BftConfig, Decision, Request, proposal};
use consensus::raft::core::{self as raft, RaftCore};
use consensus::raft::first_block_metadata;
use consensus::ticket::{TicketId, TimerToken};
use consensus::wal::{Identity, LogState};
use consensus::{BuildJob as _, ClusterMessage, Keys, MemberIdentity, Members, Revalidate, RevalidateError};
use consensus::{Submission, SubmissionKind};
use prost::Message;
use protos::block::header_hash;
use protos::wire::common::HeaderType;
use protos::{BlockNumber, ConfigSeq, ConsenterId, Envelope};

use crate::{accepted, vectors};

/// The variant, modulo 2, selects the protocol.
pub const RAFT: u64 = 1;
pub const BFT: u64 = 2;

static RAFT_START: LazyLock<raft::Start> = LazyLock::new(|| {
    const GENESIS: &str = "ecdsa/blocks/raft-three.block";
    let (rules, mut genesis) = (vectors::rules(GENESIS), vectors::block(GENESIS));
    let bundle = rules.bundle();
    let metadata = RaftMetadata::read(&bundle.orderer().consensus_type.metadata, Severity::Commit).unwrap();
    genesis.data.as_mut().unwrap().data = vec![Bytes::from_static(b"config")]; // keeps snapshots small
    raft::Start {
        channel: bundle.channel_id().clone(),
        id: ConsenterId(1),
        tick: metadata.options.tick_interval,
        eviction_suspicion: Duration::from_secs(600),
        halt_time: Duration::from_secs(2),
        retained_log_bytes: 0,
        limits: consensus::raft::Limits::default(),
        removed: None,
        seed: 0,
        incarnation: 1,
        tip: raft::Tip {
            number: BlockNumber::GENESIS,
            hash: header_hash(genesis.header.as_ref().unwrap()),
            metadata: first_block_metadata(metadata.consenters.len()),
            entry: genesis.encode_to_vec().into(),
        },
        config: raft::ActiveConfig {
            sequence: bundle.sequence(),
            batch: rules.batch(),
            consenters: metadata.consenters,
            lists_this_node: true,
            options: configtx::consensus_metadata::RaftOptions {
                snapshot_interval_bytes: 1,
                ..metadata.options
            },
        },
        log: LogState::default(),
        origin: None,
    }
});

static BFT_START: LazyLock<bft::Start> = LazyLock::new(|| {
    const GENESIS: &str = "ecdsa/blocks/bft-four.block";
    let (rules, genesis) = (vectors::rules(GENESIS), vectors::block(GENESIS));
    let bundle = rules.bundle();
    let config = BftConfig::new(
        bundle,
        BlockNumber::GENESIS,
        consensus::Member::listed(bundle),
        None,
    )
    .unwrap();
    bft::Start {
        config: BftConfig {
            heartbeat_timeout: Duration::from_secs(3),
            syncs_on_start: false,
            ..config
        },
        tip: bft::Tip {
            number: BlockNumber::GENESIS,
            hash: header_hash(genesis.header.as_ref().unwrap()),
            decision: Decision::from_block(&genesis, bundle.sequence()).unwrap(),
        },
        records: Vec::new(),
        next_record: 1,
        may_have_forgotten: false,
        history: bft::RequestHistory::default(),
        waiting: Vec::new(),
        batch_interval_max: None,
        halt_time: Duration::from_secs(2),
        seed: 0,
    }
});

/// Accepts every envelope and every non-empty signature, as if the peers had signed each mutated message.
struct Permissive;

enum Core {
    Raft(Box<RaftCore>),
    Bft(Box<BftCore>),
    Stopped,
}

pub struct Member {
    core: Core,
    tickets: u64,
    /// The batch timer, which expires at the next tick.
    timer: Option<TimerToken>,
    pub log: LogState,
    sent: Vec<(ConsenterId, ClusterMessage)>,
}

/// An input that a member processed in [`record_cluster`].
pub enum Event {
    Tick,
    Submitted(Bytes),
    Received(ConsenterId, ClusterMessage),
}

impl Member {
    pub fn open(variant: u64, id: u64, log: LogState) -> Option<Self> {
        let mut member = Self {
            core: Core::Stopped,
            tickets: 0,
            timer: None,
            log: log.clone(),
            sent: Vec::new(),
        };
        if variant % 2 == RAFT {
            let mut start = RAFT_START.clone();
            start.origin = log.retired.as_ref().map(|_| raft::Origin {
                genesis: start.tip.hash,
                first: None,
            });
            (start.id, start.seed, start.log) = (ConsenterId(id), id, log);
            let (core, actions) = accepted(RaftCore::open(start))?;
            member.core = Core::Raft(Box::new(core));
            member.run_raft(actions, VecDeque::new());
        } else {
            let mut start = BFT_START.clone();
            (start.config.own_id, start.seed) = (Some(ConsenterId(id)), id);
            start.next_record = log.entries.last().map_or(1, |last| last.index + 1);
            match kept(&log) {
                VoteHistory::Records(records) => start.records = records,
                _ => start.may_have_forgotten = log.identity.is_some(),
            }
            member.log.identity = Some(Identity::new(ConsenterId(id)));
            let (core, actions) = BftCore::open(start, &Permissive);
            member.core = Core::Bft(Box::new(core));
            member.run_bft(actions, VecDeque::new());
        }
        Some(member)
    }

    pub fn tick(&mut self) {
        if let Some(token) = self.timer.take() {
            self.run_raft(Vec::new(), [raft::Event::BatchTimerFired { token }].into());
            self.run_bft(Vec::new(), [bft::Event::BatchTimerFired { token }].into());
        }
        self.run_raft(Vec::new(), [raft::Event::Tick].into());
        self.run_bft(Vec::new(), [bft::Event::Tick].into());
    }

    pub fn submit(&mut self, envelope: Bytes) -> Option<()> {
        let submission = submission(Envelope::from_received(envelope).ok()?);
        self.tickets += 1;
        let ticket = TicketId(self.tickets);
        match &self.core {
            Core::Raft(core) if core.accepts() => {
                self.run_raft(Vec::new(), [raft::Event::Submitted { ticket, submission }].into());
            }
            Core::Bft(core) if core.accepts() => {
                let request = Request::new(submission).ok()?;
                self.run_bft(Vec::new(), [bft::Event::Submitted { ticket, request }].into());
            }
            _ => {}
        }
        Some(())
    }

    pub fn receive(&mut self, from: ConsenterId, message: ClusterMessage) {
        let event = match message.clone() {
            ClusterMessage::Consensus { payload, .. } => Some(bft::Event::Received { from, payload }),
            ClusterMessage::Submit { envelope, .. } => {
                let request = Request::new(submission(envelope)).ok();
                request.map(|request| bft::Event::Forwarded { from, request })
            }
        };
        self.run_bft(Vec::new(), event.into_iter().collect());
        self.run_raft(Vec::new(), [raft::Event::Received { from, message }].into());
    }

    /// Does nothing unless the member has a running Raft core.
    fn run_raft(&mut self, mut actions: Vec<raft::Action>, mut events: VecDeque<raft::Event>) {
        use raft::{Action, Event};
        loop {
            for action in actions.drain(..) {
                match action {
                    Action::Persist { number, write } => {
                        self.log.apply(&write);
                        events.push_back(Event::Persisted { number });
                    }
                    Action::Send { to, message, .. } => self.sent.push((to, message.into())),
                    Action::Forward { to, message } => self.sent.push((to, message)),
                    Action::WriteBlock { number, .. } => events.push_back(Event::Written { number }),
                    Action::ArmBatchTimer { token, .. } => self.timer = Some(token),
                    Action::Build(job) => events.push_back(job.run()),
                    Action::CheckIfNew => events.push_back(Event::ChannelIsNew),
                    Action::SetPeers(peers) => {
                        events.extend(peers.iter().map(|peer| Event::SubmitStreamOpened {
                            to: peer.id,
                            supports_marks: true,
                        }))
                    }
                    Action::Errored(_) | Action::Broken { .. } | Action::End(_) => self.core = Core::Stopped,
                    _ => {}
                }
            }
            let (Core::Raft(core), Some(event)) = (&mut self.core, events.pop_front()) else {
                return;
            };
            core.step(event, &Permissive, &mut actions);
        }
    }

    /// Does nothing unless the member has a running BFT core.
    fn run_bft(&mut self, mut actions: Vec<bft::Action>, mut events: VecDeque<bft::Event>) {
        use bft::{Action, Event};
        loop {
            for action in actions.drain(..) {
                match action {
                    Action::Persist { number, write } => {
                        self.log.apply(&write);
                        events.push_back(Event::Persisted { number });
                    }
                    Action::Send { to, message, .. } => self.sent.push((to, message)),
                    Action::Build(job) => events.push_back(job.run()),
                    Action::Validate {
                        token,
                        proposal,
                        expected,
                    } => {
                        let result = proposal::check(&proposal, &expected)
                            .map(|checked| proposal::ProposalSummary::new(&proposal, checked.requests));
                        let result = result.map_err(|error| error.to_string());
                        events.push_back(Event::Validated { token, result });
                    }
                    Action::WriteBlock {
                        number,
                        is_config: false,
                        ..
                    } => events.push_back(Event::Written { number }),
                    Action::ArmBatchTimer { token, .. } => self.timer = Some(token),
                    Action::Errored(_) | Action::Broken { .. } | Action::End(_) => self.core = Core::Stopped,
                    _ => {}
                }
            }
            let (Core::Bft(core), Some(event)) = (&mut self.core, events.pop_front()) else {
                return;
            };
            core.step(event, &Permissive, &mut actions);
        }
    }

    fn leader(&self) -> Option<ConsenterId> {
        match &self.core {
            Core::Raft(core) => core.status().leader,
            Core::Bft(core) => core.status().leader,
            Core::Stopped => None,
        }
    }
}

fn submission(envelope: Envelope) -> Submission {
    Submission {
        envelope,
        kind: SubmissionKind::Normal,
        config_seq: ConfigSeq(0),
        needs_save: false,
    }
}

/// Runs a cluster that orders envelopes, and replaces its first leader while that leader is disconnected. Returns the
/// members, each with its inputs.
pub fn record_cluster(variant: u64) -> Vec<(Member, Vec<Event>)> {
    let ids = 1..=if variant == RAFT { 3 } else { 4 };
    let open = |id| {
        (
            Member::open(variant, id, LogState::default()).unwrap(),
            Vec::new(),
        )
    };
    let (mut members, mut disconnected): (Vec<_>, _) = (ids.map(open).collect(), None);
    for tick in 0..48_u8 {
        match tick {
            12 => disconnected = members[0].0.leader(),
            40 => disconnected = None,
            _ => {}
        }
        for (member, events) in &mut members {
            member.tick();
            events.push(Event::Tick);
        }
        if [6, 9, 36, 38].contains(&tick) {
            let (kind, creator) = (
                HeaderType::EndorserTransaction,
                Bytes::from_static(b"\x0a\x03org"),
            );
            let envelope = vectors::envelope(kind, "channel", creator, vec![tick].into(), |_| vec![1]);
            let (member, events) = &mut members[usize::from(tick) % 4 % 3];
            member.submit(envelope.clone());
            events.push(Event::Submitted(envelope));
        }
        while let Some(index) = members.iter().position(|(member, _)| !member.sent.is_empty()) {
            let (from, (to, message)) = (ConsenterId(index as u64 + 1), members[index].0.sent.remove(0));
            if let Some((member, events)) = members.get_mut(to.0 as usize - 1)
                && ![Some(from), Some(to)].contains(&disconnected)
            {
                member.receive(from, message.clone());
                events.push(Event::Received(from, message));
            }
        }
    }
    let leaders = members.iter().map(|(member, _)| member.leader());
    assert!(
        leaders.flatten().count() > 1,
        "the recorded cluster has no leader"
    );
    members
}

impl Revalidate for Permissive {
    fn config_seq(&self) -> ConfigSeq {
        ConfigSeq(0)
    }

    fn revalidate_normal(&self, _: &Envelope) -> Result<(), RevalidateError> {
        Ok(())
    }

    fn revalidate_config(&self, envelope: &Envelope, _: &Members) -> Result<Envelope, RevalidateError> {
        Ok(envelope.clone())
    }
}

impl Keys for Permissive {
    fn sign(&self, _: &[u8]) -> Bytes {
        Bytes::from_static(b"signature")
    }

    fn verify(&self, _: &MemberIdentity, _: &[u8], signature: &[u8]) -> bool {
        !signature.is_empty()
    }
}
