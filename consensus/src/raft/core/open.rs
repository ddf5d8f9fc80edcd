//! Startup of a core: with the log of a new channel, the log on disk, or none.
//!
//! | found | start |
//! |---|---|
//! | a log under this id | continues it. The log is lost if it is behind the ledger, unless blocks were fetched from other orderers |
//! | none, genesis block | checks whether the channel is new everywhere, and does not participate until then |
//! | none, more blocks or a leader | receives entries. Votes once it has the leader's log, or before if it is known to be new (`seen_members`) |
//! | one from before the channel was removed here | checks whether the others still have the channel (`rejoin`) |
//!
//! A log of a former id does not count. Source: `docs/spec/wire.md` §12, ADR 017, ADR 019.

use bytes::Bytes;
use protos::block::data_hash;
use protos::{BlockNumber, ConfigSeq, ConsenterId, Envelope};

use super::apply::{ApplyItem, ApplyState};
use super::candidates::VerifiedCandidates;
use super::event::Start;
use super::eviction::Eviction;
use super::forwarding::ForwardQueue;
use super::halt::HaltProgress;
use super::invariants::Invariants;
use super::lead::Leadership;
use super::member::Membership;
use super::peer_tracker::PeerTracker;
use super::pending::PendingQueue;
use super::persist::LogWrites;
use super::rejoin::{LogMatch, kept_hard_state, match_log};
use super::resume::resume;
use super::seen_members::SeenMembers;
use super::shutdown::{RunState, Shutdown};
use super::voting::{VotingState, VotingStatus};
use super::{Action, Clock, RaftCore, Setup, StepContext};
use crate::consenter::Members;
use crate::raft::error::StateError;
use crate::raft::node::window::{LogPosition, Window};
use crate::raft::node::{Node, Settings};
use crate::support::{Revalidate, RevalidateError};
use crate::wal::VoterChange;
use crate::wal::{EntryKind, HardState, Identity, LogEntry, LogState, LogWrite, MembersAt};

#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The log was lost earlier.
    #[error("{reason}")]
    LostLog { reason: String },
    /// The stored data is unusable.
    #[error("{reason}")]
    Unusable {
        #[from]
        reason: StateError,
    },
}

pub(super) struct InitialState {
    pub(super) node: Node,
    pub(super) status: VotingStatus,
    pub(super) identity: Identity,
    pub(super) hard_state: HardState,
    /// The last applied entry.
    pub(super) applied: LogPosition,
    /// The newest block at that entry, if known.
    pub(super) block: Option<Bytes>,
    /// A snapshot that the ledger has not reached.
    pub(super) item: Option<ApplyItem>,
    /// Why the log is lost, if that was just detected.
    pub(super) lost: Option<String>,
    /// The log on disk belongs to another id or chain.
    pub(super) is_foreign: bool,
}

pub(super) fn begin(start: &Start, settings: &Settings) -> Result<InitialState, OpenError> {
    match match_log(start) {
        LogMatch::SameChain => begin_here(start, settings),
        LogMatch::Unknown => fresh(
            start,
            settings,
            VotingStatus::CheckingIfRemoved,
            kept_hard_state(start),
        ),
        LogMatch::OtherChain => fresh(start, settings, status_without_log(start), kept_hard_state(start)),
    }
}

fn status_without_log(start: &Start) -> VotingStatus {
    if start.tip.number == BlockNumber::GENESIS {
        VotingStatus::CheckingIfNew
    } else {
        VotingStatus::WithoutLog
    }
}

/// Ids are never reused, so a higher one is newer.
fn has_log_of_later_id(start: &Start) -> bool {
    let identity = start.log.identity.as_ref();
    match_log(start) == LogMatch::SameChain && identity.is_some_and(|identity| identity.id > start.id)
}

fn begin_here(start: &Start, settings: &Settings) -> Result<InitialState, OpenError> {
    let log = &start.log;
    match &log.identity {
        Some(identity) if identity.id == start.id => {
            if let Some(reason) = identity.lost.clone() {
                return Err(OpenError::LostLog { reason });
            }
            resume(start, identity, settings)
        }
        _ => fresh(start, settings, status_without_log(start), HardState::default()),
    }
}

/// Starts without a log. The first write replaces what is on disk.
fn fresh(
    start: &Start,
    settings: &Settings,
    status: VotingStatus,
    hard_state: HardState,
) -> Result<InitialState, OpenError> {
    Ok(InitialState {
        node: empty(settings, hard_state)?,
        status,
        identity: identity(start.id),
        hard_state,
        applied: LogPosition::default(),
        block: None,
        item: None,
        lost: None,
        is_foreign: start.log != LogState::default(),
    })
}

fn identity(id: ConsenterId) -> Identity {
    Identity {
        id,
        lost: None,
        votes_from: u64::MAX,
        pulled: 0,
    }
}

pub(super) fn empty(settings: &Settings, state: HardState) -> Result<Node, OpenError> {
    let window = Window::new(LogPosition::default(), Vec::new(), state, &[]);
    Ok(Node::new(settings, window, 0).map_err(StateError::from)?)
}

impl RaftCore {
    /// Creates a core from log and ledger, with its first actions.
    pub fn open(start: Start) -> Result<(Self, Vec<Action>), OpenError> {
        let settings = settings(&start);
        let initial = begin(&start, &settings)?;
        let members = Membership::new(start.config.consenters.clone(), &start.tip.metadata)?;
        let mut apply = ApplyState::new(&start.tip, initial.applied.index, initial.applied.term);
        if let Some(block) = initial.block {
            apply.begin_with(block);
        }
        if let Some(item) = initial.item {
            apply.queue(item);
        }
        let was_retired = start.log.retired.is_some();
        let left = start.log.saved.clone();
        // Envelopes saved in an old copy of the log were ordered since.
        let is_copied = start.log.identity.as_ref().is_some_and(Identity::is_copied);
        let (is_other_id, is_lost) = (initial.is_foreign, is_copied || initial.lost.is_some());
        let voting = VotingState {
            status: initial.status,
            identity: initial.identity,
            rejoin: (initial.status == VotingStatus::CheckingIfRemoved).then(|| Box::new(start.clone())),
            is_first_leader: false,
            seen_members: if initial.is_foreign {
                SeenMembers::default()
            } else {
                SeenMembers::of(&start.log)
            },
            refused_vote: None,
            verified: VerifiedCandidates::default(),
            has_log_of_later_id: has_log_of_later_id(&start),
        };
        let clock = Clock {
            now: 0,
            tick: start.tick,
        };
        let suspicion_after = clock.ticks_of(start.eviction_suspicion);
        let mut core = Self {
            shutdown: Shutdown {
                state: RunState::Running,
                halt: HaltProgress::new(clock.ticks_of(start.halt_time)),
                eviction: Eviction::new(suspicion_after, settings.election_ticks as u64),
            },
            setup: Setup {
                channel: start.channel,
                raft: settings,
            },
            clock,
            voting,
            node: initial.node,
            log: LogWrites::new(initial.hard_state, initial.is_foreign),
            apply,
            config: start.config,
            members,
            tracker: PeerTracker::default(),
            pending: PendingQueue::new(start.seed),
            forwarding: ForwardQueue::new(start.incarnation),
            leadership: Leadership::default(),
            invariants: Invariants::default(),
        };
        let mut actions = Vec::new();
        let ctx = &mut StepContext {
            rules: &NoRules,
            actions: &mut actions,
        };
        core.begin_actions(initial.lost, ctx);
        core.offer_state();
        core.note_return(was_retired, ctx);
        if is_lost {
            core.discard_saved(&left, ctx);
        } else if is_other_id {
            core.restore_under_new_id(left, ctx);
        } else {
            core.restore_saved(left, ctx);
        }
        core.settle(ctx);
        Ok((core, actions))
    }

    /// Creates the log of a new channel, which is the same on every member. Term and vote are kept, even if the channel
    /// is created again.
    pub(super) fn bootstrap(&mut self, ctx: &mut StepContext<'_>) {
        if !matches!(
            self.voting.status,
            VotingStatus::CheckingIfNew | VotingStatus::CheckingIfRemoved
        ) {
            return;
        }
        let voters = self.members.ids.clone();
        let entries: Vec<_> = voters
            .iter()
            .zip(1..)
            .map(|(id, index)| added(*id, index))
            .collect();
        let index = entries.len() as u64;
        let kept = self.log.hard_state();
        let state = HardState {
            term: kept.term.max(1),
            vote: kept.vote,
            commit: index,
        };
        let window = Window::new(LogPosition::default(), entries.clone(), state, &voters);
        match Node::new(&self.setup.raft, window, index) {
            Ok(node) => self.node = node,
            Err(_) => return, // the same settings made the node before
        }
        self.log.restart(state);
        self.apply.restart(index, 1);
        if self.voting.status == VotingStatus::CheckingIfNew {
            self.voting.seen_members.set_known_from(0); // there were no members before
        }
        self.voting.status = VotingStatus::Voter;
        self.voting.rejoin = None;
        self.voting.identity.votes_from = 0;
        let write = LogWrite {
            identity: Some(self.voting.identity.clone()),
            members: Some(MembersAt { index, voters }),
            entries,
            ..LogWrite::default()
        };
        self.persist_first(write, ctx);
        self.node.window_mut().set_voters(&self.members.ids);
        self.voting.is_first_leader = self.first_leader() == self.node.id();
    }

    /// The log is ahead of the ledger again, so fetched blocks need no record any more.
    pub(super) fn note_written(&mut self, ctx: &mut StepContext<'_>) {
        if self.voting.identity.pulled == 0 {
            return;
        }
        self.voting.identity.pulled = 0;
        self.persist(self.voting.identity_write(), ctx);
    }

    /// The first leader of a new channel (`docs/spec/dropin.md` §5).
    fn first_leader(&self) -> ConsenterId {
        let count = self.members.ids.len().max(1) as u64;
        let index = first_leader(self.setup.channel.as_str(), count);
        let at = usize::try_from(index).unwrap_or(0);
        self.members.ids.get(at).copied().unwrap_or(self.node.id())
    }

    /// The first actions of a core.
    pub(super) fn begin_actions(&mut self, lost: Option<String>, ctx: &mut StepContext<'_>) {
        self.set_peers(ctx);
        let voters = self.node.voters().to_vec();
        self.node.window_mut().set_voters(&voters);
        if let Some(reason) = lost {
            return self.lose(reason, ctx);
        }
        match self.voting.status {
            VotingStatus::CheckingIfNew => ctx.push(Action::CheckIfNew),
            VotingStatus::CheckingIfRemoved => self.check_if_removed(ctx),
            _ => {}
        }
    }
}

fn added(id: ConsenterId, index: u64) -> LogEntry {
    LogEntry {
        index,
        term: 1,
        kind: EntryKind::ConfChange,
        data: VoterChange::Add(id).encode(),
    }
}

/// Index of the first leader among `count` members: the varint in the hash of the channel name, from byte 24.
pub(super) fn first_leader(channel: &str, count: u64) -> u64 {
    let hash = data_hash([channel.as_bytes()]);
    let mut value = 0u64;
    for (at, byte) in hash[24..].iter().enumerate() {
        value |= u64::from(byte & 0x7f) << (7 * at);
        if byte & 0x80 == 0 {
            return value % count;
        }
    }
    0
}

fn settings(start: &Start) -> Settings {
    let options = &start.config.options;
    Settings {
        id: start.id,
        seed: start.seed,
        election_ticks: options.election_ticks as usize,
        heartbeat_ticks: options.heartbeat_ticks as usize,
        append_bytes_max: start.config.batch.limits.preferred_max_bytes() as u64,
        appends_max: options.inflight_blocks_max as usize,
    }
}

/// Stands in during startup, when there are no envelopes to check.
struct NoRules;

impl Revalidate for NoRules {
    fn config_seq(&self) -> ConfigSeq {
        ConfigSeq(0)
    }

    fn revalidate_normal(&self, _envelope: &Envelope) -> Result<(), RevalidateError> {
        Err(NoRules::refusal())
    }

    fn revalidate_config(
        &self,
        _envelope: &Envelope,
        _members: &Members,
    ) -> Result<Envelope, RevalidateError> {
        Err(NoRules::refusal())
    }
}

impl NoRules {
    fn refusal() -> RevalidateError {
        let reason = "the chain has just begun".to_owned();
        RevalidateError { reason }
    }
}
