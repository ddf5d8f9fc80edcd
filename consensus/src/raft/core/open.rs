//! Starts a core with a new channel's initial log, with the log on disk, or without a log.
//!
//! | log on disk | behaviour |
//! |---|---|
//! | a log with this id | resumes it. The log is lost if it lags the ledger, unless blocks were fetched from other orderers |
//! | none, genesis block | checks whether the channel is new everywhere, and does not participate until then |
//! | none, more blocks or a leader | receives entries. Votes once it has the leader's log, or before if it is known to be new (`seen_members`) |
//! | a log from before the channel was removed from this node | checks whether the other members still have the channel (`rejoin`) |
//!
//! A log with a former id is ignored. Source: `docs/spec/wire.md` §12, ADR 017, ADR 019.

use bytes::Bytes;
use protos::block::data_hash;
use protos::{BlockNumber, ConsenterId};

use super::active::ActiveList;
use super::apply::{ApplyItem, ApplyState};
use super::compact::Checkpoints;
use super::context::{Clock, StepContext};
use super::event::Start;
use super::eviction::Eviction;
use super::failover::Failover;
use super::forwarding::Forwarder;
use super::halt::HaltProgress;
use super::held::HeldEnvelopes;
use super::hold_requests::HoldRequests;
use super::inbound::Inbound;
use super::invariants::Invariants;
use super::lead::Leadership;
use super::member::Membership;
use super::peer_tracker::PeerTracker;
use super::pending::PendingQueue;
use super::persist::LogWrites;
use super::refusals::Refusals;
use super::rejoin::{LogMatch, kept_hard_state, match_log};
use super::resume::{newest_block, resume, with_remedy};
use super::seen_members::SeenMembers;
use super::shutdown::RunState;
use super::software::PeerSoftware;
use super::voting::{VotingState, VotingStatus};
use super::{Action, Notice, RaftCore};
use crate::raft::error::StateError;
use crate::raft::node::window::{LogPosition, Window, block_number};
use crate::raft::node::{Node, Settings};
use crate::saving::Exit;
use crate::wal::{
    EntryKind, HardState, Identity, LogEntry, LogState, LogWrite, Loss, MembersAt, SavedEnvelope, VoterChange,
};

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
        LogMatch::SameChain => fresh_state(start, settings),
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

fn fresh_state(start: &Start, settings: &Settings) -> Result<InitialState, OpenError> {
    let log = &start.log;
    match &log.identity {
        Some(identity) if identity.id == start.id => {
            if let Some(reason) = identity.lost.as_ref().map(Loss::to_string) {
                return Err(OpenError::LostLog { reason });
            }
            resume(start, identity, settings)
        }
        _ => fresh(start, settings, status_without_log(start), HardState::default()),
    }
}

/// Starts without a log. The first write replaces any log on disk.
fn fresh(
    start: &Start,
    settings: &Settings,
    status: VotingStatus,
    hard_state: HardState,
) -> Result<InitialState, OpenError> {
    Ok(InitialState {
        node: empty(settings, hard_state)?,
        status,
        identity: identity(start),
        hard_state,
        applied: LogPosition::default(),
        block: None,
        item: None,
        lost: None,
        is_foreign: !start.log.is_blank(),
    })
}

fn identity(start: &Start) -> Identity {
    // No block of the ledger came from the new log, so all count as fetched.
    let has_blocks = start.tip.number > BlockNumber::GENESIS;
    Identity {
        id: start.id,
        lost: None,
        votes_from: u64::MAX,
        pulled: if has_blocks {
            start.tip.metadata.raft_index.max(1)
        } else {
            0
        },
    }
}

pub(super) fn empty(settings: &Settings, state: HardState) -> Result<Node, OpenError> {
    let window = Window::new(LogPosition::default(), Vec::new(), state, &[]);
    Ok(Node::new(settings, window, 0).map_err(StateError::from)?)
}

impl RaftCore {
    /// Creates a core from the log and the ledger, and returns it with its first actions.
    pub fn open(mut start: Start) -> Result<(Self, Vec<Action>), OpenError> {
        let settings = super::options::settings(start.id, start.seed, start.limits, &start.config);
        let initial = begin(&start, &settings)?;
        let members = Membership::new(start.config.consenters.clone(), &start.tip.metadata)?;
        let mut apply = ApplyState::new(&start.tip);
        apply.resume(initial.applied, initial.block, initial.item);
        let was_retired = start.log.retired.is_some();
        let is_copied = start.log.identity.as_ref().is_some_and(Identity::is_copied);
        let restored = std::mem::take(&mut start.restored);
        let searched = searched_block(&start.log).max(start.tip.number);
        let voting = VotingState::new(initial.status, initial.identity, &start);
        let seen = if initial.is_foreign {
            SeenMembers::default()
        } else {
            SeenMembers::from_log(&start.log)
        };
        let clock = Clock {
            now: 0,
            tick: start.tick,
            election: settings.election_ticks as u64,
            heartbeat: settings.heartbeat_ticks as u64,
            halt_time: start.halt_time,
            eviction_suspicion: start.eviction_suspicion,
        };
        let suspicion_after = clock.to_ticks(start.eviction_suspicion);
        let mut checkpoints = Checkpoints::new(&start);
        if !initial.is_foreign {
            checkpoints.resume(&start.log);
        }
        let mut core = Self {
            channel: start.channel,
            settings,
            state: RunState::Running,
            halt: HaltProgress::new(clock.to_ticks(start.halt_time)),
            eviction: Eviction::new(suspicion_after, clock.election),
            seen,
            checkpoints,
            active: ActiveList::default(),
            refusals: Refusals::default(),
            clock,
            voting,
            node: initial.node,
            log: LogWrites::new(initial.hard_state, initial.is_foreign, start.limits),
            apply,
            has_dropped_appends: false,
            delayed_snapshot: None,
            config: start.config,
            members,
            tracker: PeerTracker::new(start.removed.filter(|removed| removed.id != start.id)),
            failover: Failover::default(),
            pending: PendingQueue::new(start.seed, start.incarnation, start.limits.history_requests),
            forwarding: Forwarder::default(),
            inbound: Inbound::default(),
            held: HeldEnvelopes::default(),
            hold_requests: HoldRequests::default(),
            software: PeerSoftware::default(),
            leadership: Leadership::default(),
            invariants: Invariants::default(),
        };
        let mut actions = Vec::new();
        let ctx = &mut StepContext {
            rules: None,
            actions: &mut actions,
        };
        core.begin_actions(initial.lost, ctx);
        core.offer_state();
        core.clear_retirement(was_retired, ctx);
        if is_copied {
            core.pending.exits.leave(restored.len(), &Exit::copied_log());
        } else {
            core.restore(restored, searched, ctx);
        }
        core.settle(ctx);
        Ok((core, actions))
    }

    /// Emits the initial actions.
    fn begin_actions(&mut self, lost: Option<String>, ctx: &mut StepContext<'_>) {
        self.set_peers(ctx);
        let voters = self.node.voters().to_vec();
        self.node.window_mut().set_voters(&voters);
        if let Some(reason) = lost {
            return self.record_loss(Loss::Incomplete(reason), ctx);
        }
        match self.voting.status() {
            VotingStatus::CheckingIfNew => ctx.push(Action::CheckIfNew),
            VotingStatus::CheckingIfRemoved => self.voting.check_if_removed(ctx),
            _ => self.end_earlier_pull(ctx),
        }
    }

    /// Ends the fetch that a follower or an interrupted catch-up has recorded.
    fn end_earlier_pull(&mut self, ctx: &mut StepContext<'_>) {
        if self.voting.identity().pulled == u64::MAX {
            self.record_end_of_pull(ctx);
        }
    }

    /// Makes a snapshot available right after startup: followers may need it before anything more is committed.
    fn offer_state(&mut self) {
        if self.apply.index() > 0 && !self.apply.has_snapshot() {
            self.apply.update_snapshot(&mut self.node);
        }
    }

    /// Creates the log of a new channel, which is the same on every member. Term and vote are kept, even if the channel
    /// is created again.
    pub(super) fn bootstrap(&mut self, ctx: &mut StepContext<'_>) {
        if !matches!(
            self.voting.status(),
            VotingStatus::CheckingIfNew | VotingStatus::CheckingIfRemoved
        ) {
            return;
        }
        let voters = self.members.ids().to_vec();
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
        match Node::new(&self.settings, window, index) {
            Ok(node) => self.node = node,
            Err(_) => return, // cannot fail: these settings were accepted at startup
        }
        self.log.restart(state);
        self.apply.restart(index, 1);
        if self.voting.status() == VotingStatus::CheckingIfNew {
            self.seen.set_known_from(0); // there were no members before
        }
        self.voting.bootstrap(self.first_leader() == self.node.id());
        let write = LogWrite {
            identity: Some(self.voting.identity().clone()),
            members: Some(MembersAt { index, voters }),
            entries,
            ..LogWrite::default()
        };
        self.persist_first(write, ctx);
        self.node.window_mut().set_voters(self.members.ids());
    }

    /// The first leader of a new channel (`docs/spec/dropin.md` §5).
    fn first_leader(&self) -> ConsenterId {
        let count = self.members.ids().len().max(1) as u64;
        let index = first_leader(self.channel.as_str(), count);
        let at = usize::try_from(index).unwrap_or(0);
        self.members.ids().get(at).copied().unwrap_or(self.node.id())
    }

    /// Handles a report that another orderer has blocks. `is_known` is true if they belong to this node's former chain.
    pub(super) fn channel_exists(&mut self, is_known: bool, ctx: &mut StepContext<'_>) {
        let Some(start) = self.voting.take_rejoin() else {
            return self.voting.join_existing(ctx);
        };
        if !is_known {
            return;
        }
        // The log must be kept in all cases below.
        self.log.keep();
        let identity = start.log.identity.clone();
        let Some(identity) = identity.filter(|identity| identity.id == self.node.id()) else {
            // Once the blocks are fetched, this node's id will match the id in the log.
            return self.leave(ctx);
        };
        self.voting
            .resume(VotingStatus::CheckingIfRemoved, identity.clone());
        if let Some(loss) = identity.lost.clone() {
            return self.record_loss(loss, ctx);
        }
        match resume(&start, &identity, &self.settings) {
            Ok(initial) => self.resume_log(initial, &start, ctx),
            Err(error) => self.record_loss(Loss::Incomplete(with_remedy(&error)), ctx),
        }
    }

    /// Removes the record that the channel was removed from this node.
    fn clear_retirement(&mut self, was_retired: bool, ctx: &mut StepContext<'_>) {
        if was_retired && !self.log.is_foreign() {
            let write = LogWrite {
                returns: true,
                ..LogWrite::default()
            };
            self.persist(write, ctx);
        }
    }

    fn resume_log(&mut self, initial: InitialState, start: &super::Start, ctx: &mut StepContext<'_>) {
        if let Some(reason) = initial.lost {
            return self.record_loss(Loss::Incomplete(reason), ctx);
        }
        let voters = initial.node.voters().to_vec();
        self.node = initial.node;
        self.node.window_mut().set_voters(&voters);
        self.voting.resume(initial.status, self.voting.identity().clone());
        self.seen = SeenMembers::from_log(&start.log);
        self.checkpoints.resume(&start.log);
        self.log.resume(initial.hard_state);
        self.apply.resume(initial.applied, initial.block, initial.item);
        let write = LogWrite {
            identity: Some(self.voting.identity().clone()),
            checkpoint: start.log.checkpoint.clone(), // so that tools see it
            returns: true,
            ..LogWrite::default()
        };
        self.persist_first(write, ctx);
        self.end_earlier_pull(ctx);
        self.set_peers(ctx);
    }

    /// Restores the envelopes of earlier runs. Only blocks after `searched` can contain them, unless they are in doubt.
    fn restore(&mut self, restored: Vec<SavedEnvelope>, searched: BlockNumber, ctx: &mut StepContext<'_>) {
        if !restored.is_empty() {
            ctx.notice(Notice::Restored {
                waiting: restored.len(),
            });
            self.pending.restore(restored, searched);
            self.apply.set_seen(searched);
        }
    }
}

/// A committed block is searched before the ledger has it. That result counts only if the log still has the block, because
/// a forced recovery gives its number to another block.
fn searched_block(log: &LogState) -> BlockNumber {
    let newest = newest_block(log, u64::MAX).and_then(|block| block_number(&block));
    log.saved.searched.min(BlockNumber(newest.unwrap_or(0)))
}

fn added(id: ConsenterId, index: u64) -> LogEntry {
    LogEntry {
        index,
        term: 1,
        kind: EntryKind::ConfChange,
        data: VoterChange::Add(id).encode(),
    }
}

/// Returns the index of the first leader among `count` members. The index is derived from the varint that starts at
/// byte 24 of the channel name's hash.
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
