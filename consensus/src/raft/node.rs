//! Wrapper around raft-rs: one `RawNode` over an in-memory [`Window`] of the log, driven asynchronously.
//!
//! ```text
//! tick, step, propose ──> RawNode ──> take_ready: Ready { entries, messages, ... }
//!                            ^                       │ the core persists `entries`, then sends `persisted_messages`
//!        persisted(number) ──┘ <─────────────────────┘
//! ```
//!
//! raft-rs panics if its preconditions are violated, so this wrapper maintains the following rules. Entries are in the
//! window before `advance_append_async` is called. Each `Ready` is reported as persisted in order. `applied` advances
//! only over entries from a `Ready`. This member does not campaign while it has unpersisted entries or an unapplied
//! snapshot (`may_campaign`). [`wire`](super::wire) validates messages.

use std::collections::BTreeMap;

use bytes::Bytes;
use protos::ConsenterId;
use raft::eraftpb::{ConfChange, ConfChangeType, Entry, EntryType, Message, MessageType};
use raft::{Config, RawNode, SnapshotStatus, StateRole};
use slog::{Discard, Logger, o};

use super::Limits;
use super::wire::{Incoming, MessageClass, Outgoing, encode};
use crate::wal::{Checkpoint, EntryKind, HardState, LogEntry, VoterChange};

mod early;
mod probe;
pub(super) mod window;

pub(super) use window::Window;

/// The election timeout in the units of raft-rs, which cannot change its timeouts at run time. Each tick advances its
/// election timer by a fraction of this value, and [`Node::tick`] triggers the heartbeats.
const ELECTION_UNITS: usize = usize::MAX / 8;

#[derive(Clone, Copy, Debug)]
pub(super) struct Settings {
    pub(super) id: ConsenterId,
    /// Seed for the randomized election timeouts.
    pub(super) seed: u64,
    pub(super) election_ticks: usize,
    pub(super) heartbeat_ticks: usize,
    /// Maximum bytes of entries per append. At least one entry is always sent.
    pub(super) append_bytes_max: u64,
    /// Maximum number of unacknowledged appends per follower.
    pub(super) appends_max: usize,
    pub(super) limits: Limits,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TickResult {
    Nothing,
    /// The leader stepped down, since a majority was silent for an election timeout.
    LostQuorum,
}

/// The equivalent of raft-rs's `Ready`, using this crate's types.
#[derive(Debug)]
pub(super) struct Ready {
    /// The number to pass to [`Node::persisted`].
    pub(super) number: u64,
    /// Entries to append. They replace any existing entries from their first index onward.
    pub(super) entries: Vec<LogEntry>,
    /// The new hard state, if it has changed.
    pub(super) hard_state: Option<HardState>,
    /// Set if messages depend on this write, because it changes more than the commit index.
    pub(super) must_sync: bool,
    /// A snapshot that replaces the log.
    pub(super) snapshot: Option<Checkpoint>,
    /// Messages that may be sent immediately.
    pub(super) messages: Vec<Outgoing>,
    /// Messages that may be sent once this write and all earlier writes are durable.
    pub(super) persisted_messages: Vec<Outgoing>,
    /// Entries that are committed, and durable in this member's log.
    pub(super) committed: Vec<LogEntry>,
}

pub(super) struct Node {
    raw: RawNode<Window>,
    /// The voters, in ascending order.
    voters: Vec<ConsenterId>,
    settings: Settings,
    /// Ticks since this leader's last heartbeat.
    heartbeat_elapsed: usize,
    has_campaigned_early: bool,
    /// For each follower that waits for large entries, its heartbeat responses since its last append response.
    waiting_followers: BTreeMap<u64, u32>,
}

impl std::fmt::Debug for Node {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Node")
            .field("term", &self.term())
            .field("leader", &self.leader())
            .field("commit", &self.commit())
            .field("last", &self.last_index())
            .finish_non_exhaustive()
    }
}

impl Node {
    /// Starts from `window`, whose state is durable or about to be, with entries up to `applied` applied.
    ///
    /// # Errors
    /// Returns an error if the settings are invalid.
    pub(super) fn new(settings: &Settings, window: Window, applied: u64) -> Result<Self, raft::Error> {
        let config = Config {
            id: settings.id.0,
            election_tick: ELECTION_UNITS,
            heartbeat_tick: ELECTION_UNITS - 1,
            applied,
            max_size_per_msg: settings.append_bytes_max,
            max_inflight_msgs: settings.appends_max,
            check_quorum: true,
            pre_vote: true,
            max_committed_size_per_ready: settings.limits.committed_bytes as u64,
            ..Config::default()
        };
        let raw = RawNode::new(&config, window, &Logger::root(Discard, o!()));
        let mut node = Self {
            raw: raw?,
            voters: Vec::new(),
            settings: *settings,
            heartbeat_elapsed: 0,
            has_campaigned_early: false,
            waiting_followers: BTreeMap::new(),
        };
        node.voters = node.read_voters();
        node.set_timeout();
        Ok(node)
    }

    /// Applies new timeouts and limits. The election timer keeps the fraction that has elapsed.
    pub(super) fn reconfigure(&mut self, settings: &Settings) {
        self.settings = *settings;
        self.raw.raft.max_msg_size = settings.append_bytes_max;
        self.set_timeout();
    }

    pub(super) fn id(&self) -> ConsenterId {
        ConsenterId(self.raw.raft.id)
    }

    pub(super) fn term(&self) -> u64 {
        self.raw.raft.term
    }

    pub(super) fn hard_state(&self) -> HardState {
        HardState {
            term: self.term(),
            vote: self.raw.raft.vote,
            commit: self.commit(),
        }
    }

    pub(super) fn leader(&self) -> Option<ConsenterId> {
        Some(ConsenterId(self.raw.raft.leader_id)).filter(|id| id.0 != 0)
    }

    pub(super) fn leads(&self) -> bool {
        self.raw.raft.state == StateRole::Leader
    }

    /// Returns whether this member is a candidate. Returns false during a pre-vote.
    pub(super) fn is_candidate(&self) -> bool {
        self.raw.raft.state == StateRole::Candidate
    }

    /// Unlike `is_candidate`, this includes the pre-vote.
    pub(super) fn is_campaigning(&self) -> bool {
        matches!(
            self.raw.raft.state,
            StateRole::PreCandidate | StateRole::Candidate
        )
    }

    pub(super) fn commit(&self) -> u64 {
        self.raw.raft.raft_log.committed
    }

    pub(super) fn last_index(&self) -> u64 {
        self.raw.raft.raft_log.last_index()
    }

    /// Returns the index of the last entry reported to raft as durable.
    pub(super) fn persisted_index(&self) -> u64 {
        self.raw.raft.raft_log.persisted
    }

    /// Returns whether the last durable entry belongs to the current term.
    pub(super) fn has_entry_of_current_term(&self) -> bool {
        let last = self.window().position(self.persisted_index());
        last.is_some_and(|last| last.term == self.term())
    }

    pub(super) fn is_all_persisted(&self) -> bool {
        self.persisted_index() == self.last_index()
    }

    pub(super) fn window(&self) -> &Window {
        self.raw.store()
    }

    pub(super) fn window_mut(&mut self) -> &mut Window {
        self.raw.mut_store()
    }

    /// Returns the voters in ascending order.
    pub(super) fn voters(&self) -> &[ConsenterId] {
        &self.voters
    }

    pub(super) fn committed_entry(&self) -> (u64, u64) {
        self.raw.raft.raft_log.commit_info()
    }

    fn read_voters(&self) -> Vec<ConsenterId> {
        sorted(self.raw.raft.prs().conf().to_conf_state().get_voters())
    }

    pub(super) fn is_voter(&self, id: ConsenterId) -> bool {
        self.raw.raft.prs().conf().voters().contains(id.0)
    }

    pub(super) fn is_single_voter(&self) -> bool {
        self.voters() == [self.id()]
    }

    /// The last entry that `id` is known to have (raft's `match` index).
    pub(super) fn matched(&self, id: ConsenterId) -> u64 {
        let progress = self.raw.raft.prs().get(id.0);
        progress.map_or(0, |progress| progress.matched)
    }

    /// Target of the current leadership transfer.
    pub(super) fn transferee(&self) -> Option<ConsenterId> {
        self.raw.raft.lead_transferee.map(ConsenterId)
    }

    /// Advances time by one tick. Starts an election only if `may_campaign` is true. Unlike in raft-rs, non-voters also
    /// forget an unresponsive leader, because they may have been removed.
    pub(super) fn tick(&mut self, may_campaign: bool) -> TickResult {
        let led = self.leads();
        let elapsed = self.raw.raft.election_elapsed.min(2 * ELECTION_UNITS);
        self.raw.raft.election_elapsed = elapsed + self.units_per_tick() - 1; // the last unit is added below
        if led || (may_campaign && self.raw.raft.promotable()) {
            let has_timed_out = self.raw.tick();
            self.has_campaigned_early &= !has_timed_out;
        } else {
            let raft = &mut self.raw.raft;
            raft.election_elapsed += 1;
            if raft.pass_election_timeout() && raft.leader_id != 0 {
                let term = raft.term;
                raft.become_follower(term, 0);
            }
        }
        self.tick_leader();
        self.set_timeout();
        if led && !self.leads() {
            return TickResult::LostQuorum;
        }
        TickResult::Nothing
    }

    fn tick_leader(&mut self) {
        if !self.leads() {
            self.heartbeat_elapsed = 0;
            self.waiting_followers.clear();
            return;
        }
        // raft-rs gives added voters the limit that it was created with.
        for voter in &self.voters {
            self.raw
                .raft
                .adjust_max_inflight_msgs(voter.0, self.settings.appends_max);
        }
        self.heartbeat_elapsed += 1;
        if self.heartbeat_elapsed >= self.settings.heartbeat_ticks {
            self.heartbeat_elapsed = 0;
            self.raw.ping();
        }
    }

    fn units_per_tick(&self) -> usize {
        ELECTION_UNITS.div_ceil(self.settings.election_ticks.max(1))
    }

    /// Starts an election, unless membership changes are not applied yet.
    pub(super) fn campaign(&mut self) {
        // Cannot fail: the message is valid in any state.
        let _ = self.raw.campaign();
        self.has_campaigned_early = false;
        self.set_timeout();
    }

    /// Processes a validated message. Responses from non-members are ignored.
    pub(super) fn step(&mut self, message: Incoming) {
        let may_restore = message.class == MessageClass::Snapshot;
        let message = message.into_message();
        if self.probe_instead_of_resending(&message) {
            return;
        }
        self.note_append_response(&message);
        let _ = self.raw.step(message);
        if may_restore {
            self.voters = self.read_voters();
        }
        self.set_timeout();
    }

    /// An append that only announces a commit needs no response, because its entries were acknowledged when they arrived.
    /// If that response was lost, the leader repeats the empty append, which then announces nothing and is acknowledged.
    pub(super) fn omit_append_response(&mut self) {
        let is_response = |message: &mut Message| message.get_msg_type() == MessageType::MsgAppendResponse;
        self.raw.raft.msgs.pop_if(is_response);
    }

    /// Sends an unsolicited heartbeat response, on which a leader resumes replication to this follower. Large entries
    /// may still wait for later heartbeats; see [`probe`].
    pub(super) fn request_entries(&mut self) {
        if let Some(leader) = self.leader().filter(|_| !self.leads()) {
            let mut response = self.message(MessageType::MsgHeartbeatResponse, leader.0);
            response.commit = self.commit();
            self.raw.raft.msgs.push(response);
        }
    }

    /// Proposes a block. Returns its index, or `None` if this node cannot propose now.
    pub(super) fn propose(&mut self, data: Bytes) -> Option<u64> {
        self.propose_entry(EntryType::EntryNormal, data)
    }

    /// Proposes a membership change and returns its index. If an earlier change has not been applied yet, raft appends
    /// an empty entry at that index instead.
    pub(super) fn propose_change(&mut self, change: VoterChange) -> Option<u64> {
        self.propose_entry(EntryType::EntryConfChange, change.encode())
    }

    fn propose_entry(&mut self, kind: EntryType, data: Bytes) -> Option<u64> {
        let mut entry = Entry::default();
        entry.set_entry_type(kind);
        entry.data = data;
        let mut message = Message::default();
        message.set_msg_type(MessageType::MsgPropose);
        message.from = self.raw.raft.id;
        message.set_entries(vec![entry].into());
        if !self.leads() {
            return None; // raft would forward it
        }
        self.raw.step(message).ok()?;
        Some(self.last_index())
    }

    /// Applies a committed membership change and returns the new voters. Invalid changes, such as removing the last
    /// voter, are ignored by all members alike.
    pub(super) fn apply_change(&mut self, change: VoterChange) -> &[ConsenterId] {
        let _ = self.raw.apply_conf_change(&conf_change(change));
        self.voters = self.read_voters();
        if self.leads() && !self.is_voter(self.id()) {
            // raft-rs would stay leader, and panic without its own `Progress`.
            self.step_down();
        }
        self.set_timeout();
        self.voters()
    }

    /// Returns the first membership entry that is not applied yet, whether or not it is committed.
    fn unapplied_change(&self) -> Option<(u64, VoterChange)> {
        let mut unapplied = self.raw.raft.raft_log.applied + 1..=self.window().last();
        unapplied.find_map(|index| Some((index, self.window().change(index)?)))
    }

    /// Whether this candidate's election is safe even if `voter` has forgotten its log: majorities of an even number
    /// of voters share two members (ADR 017).
    pub(super) fn has_spare_vote(&self, voter: ConsenterId) -> bool {
        self.voters.len().is_multiple_of(2)
            && self.unapplied_change().is_none()
            && self.excludes_from_earlier_majorities(voter)
    }

    /// Until a block is committed after a membership entry, another member may still count among the previous voters.
    fn excludes_from_earlier_majorities(&self, voter: ConsenterId) -> bool {
        let window = self.window();
        let newest = (window.base().index + 1..=self.commit()).rfind(|index| window.bytes_at(*index) > 0);
        newest
            .and_then(|index| window.position(index))
            .is_some_and(|entry| {
                let is_initial = entry.term == 1;
                let change = window.change(entry.index);
                is_initial || change.is_none_or(|change| change == VoterChange::Add(voter))
            })
    }

    /// Commits the entry that removes the other of two voters, which may have applied it and left. No leader can
    /// overwrite that entry, because every election needs this member's vote.
    pub(super) fn commit_removal_of_last_peer(&mut self) {
        if self.voters.len() == 2
            && self.is_voter(self.id())
            && self.is_all_persisted()
            && let Some((index, VoterChange::Remove(removed))) = self.unapplied_change()
            && removed != self.id()
        {
            self.raw.raft.raft_log.commit_to(index);
        }
    }

    /// Follows the leader of `term`, which must not be older than this member's term.
    pub(super) fn follow(&mut self, leader: ConsenterId, term: u64) {
        self.raw.raft.become_follower(term, leader.0);
        self.set_timeout();
    }

    /// Becomes a follower in the same term.
    pub(super) fn step_down(&mut self) {
        let term = self.term();
        self.raw.raft.become_follower(term, 0);
        self.set_timeout();
    }

    /// Sends heartbeats now, if this member leads.
    pub(super) fn ping(&mut self) {
        self.raw.ping();
    }

    /// Raft aborts the transfer after an election timeout.
    pub(super) fn transfer(&mut self, to: ConsenterId) {
        self.raw.transfer_leader(to.0);
    }

    /// Returns the message that makes `to` start an election immediately.
    pub(super) fn timeout_now(&self, to: ConsenterId) -> Outgoing {
        encode(self.message(MessageType::MsgTimeoutNow, to.0))
    }

    fn message(&self, kind: MessageType, to: u64) -> Message {
        let mut message = Message::default();
        message.set_msg_type(kind);
        message.from = self.raw.raft.id;
        message.to = to;
        message.term = self.term();
        message
    }

    pub(super) fn unreachable(&mut self, id: ConsenterId) {
        self.raw.report_unreachable(id.0);
    }

    /// Reports that all writes up to this `Ready` are durable. Must be called in order.
    pub(super) fn persisted(&mut self, number: u64) {
        self.raw.on_persist_ready(number);
    }

    /// Reports applied entries, which must come from a persisted `Ready`.
    pub(super) fn applied_to(&mut self, index: u64) {
        if index > self.raw.raft.raft_log.applied {
            self.raw.advance_apply_to(index);
        }
    }

    pub(super) fn has_ready(&self) -> bool {
        self.raw.has_ready()
    }

    pub(super) fn take_ready(&mut self) -> Ready {
        let mut ready = self.raw.ready();
        // raft-rs sends a leader's messages without waiting for a sync. The last voter can become leader in the step in
        // which it granted a vote, and that vote must be durable first.
        let is_vote = |message: &Message| message.get_msg_type() == MessageType::MsgRequestVoteResponse;
        let (mut after, mut messages): (Vec<_>, Vec<_>) =
            ready.take_messages().into_iter().partition(is_vote);
        after.extend(ready.take_persisted_messages());
        for message in &mut after {
            self.set_log_term(message);
        }
        for message in &mut messages {
            self.announce_commit(message);
        }
        let snapshot = (!ready.snapshot().is_empty()).then(|| super::wire::checkpoint(ready.snapshot()));
        let entries = ready.take_entries();
        let window = self.raw.mut_store();
        if let Some(snapshot) = &snapshot {
            window.restart_at(snapshot);
        }
        let output = Ready {
            number: ready.number(),
            hard_state: ready.hs().map(|state| HardState {
                term: state.term,
                vote: state.vote,
                commit: state.commit,
            }),
            must_sync: ready.must_sync(),
            snapshot,
            messages: encode_all(messages),
            persisted_messages: encode_all(after),
            committed: ready
                .take_committed_entries()
                .into_iter()
                .map(log_entry)
                .collect(),
            entries: entries.iter().cloned().map(log_entry).collect(),
        };
        window.append(entries);
        self.raw.advance_append_async(ready);
        for sent in output.messages.iter().chain(&output.persisted_messages) {
            if sent.is_snapshot {
                // If the snapshot is lost, the next probe detects the loss and the snapshot is sent again.
                self.raw.report_snapshot(sent.to.0, SnapshotStatus::Finish);
            }
        }
        output
    }

    /// Adds the entry's term to an append response, so that a leader with another history detects the fork.
    fn set_log_term(&self, message: &mut Message) {
        if message.get_msg_type() == MessageType::MsgAppendResponse && !message.reject {
            message.log_term = self.raw.raft.raft_log.term(message.index).unwrap_or(0);
        }
    }

    /// Adds the commit index to a heartbeat, whose field `commit` is limited to the entries that the follower has.
    fn announce_commit(&self, message: &mut Message) {
        if message.get_msg_type() == MessageType::MsgHeartbeat {
            message.index = self.commit();
        }
    }

    /// Election timeouts come from (seed, id, term), never from raft-rs's thread RNG.
    fn set_timeout(&mut self) {
        let range = self.settings.election_ticks.max(1) as u64;
        let mixed = mix(self.settings.seed ^ mix(self.raw.raft.id) ^ mix(self.term()).rotate_left(17));
        let extra_ticks = usize::try_from(mixed % range).unwrap_or(0);
        let timeout = ELECTION_UNITS + (extra_ticks * self.units_per_tick()).min(ELECTION_UNITS - 1);
        self.raw.raft.set_randomized_election_timeout(timeout);
    }
}

/// Mixes the bits of a number into a pseudorandom value.
pub(super) fn mix(value: u64) -> u64 {
    let mut mixed = value.wrapping_add(0x9e37_79b9_7f4a_7c15);
    mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}

fn sorted(ids: &[u64]) -> Vec<ConsenterId> {
    let mut ids: Vec<_> = ids.iter().copied().map(ConsenterId).collect();
    ids.sort_unstable();
    ids
}

fn conf_change(change: VoterChange) -> ConfChange {
    let mut conf_change = ConfChange::default();
    let (kind, id) = match change {
        VoterChange::Add(id) => (ConfChangeType::AddNode, id),
        VoterChange::Remove(id) => (ConfChangeType::RemoveNode, id),
    };
    conf_change.set_change_type(kind);
    conf_change.node_id = id.0;
    conf_change
}

fn encode_all(messages: Vec<Message>) -> Vec<Outgoing> {
    messages.into_iter().map(encode).collect()
}

fn log_entry(entry: Entry) -> LogEntry {
    LogEntry {
        index: entry.index,
        term: entry.term,
        kind: match entry.get_entry_type() {
            EntryType::EntryNormal => EntryKind::Normal,
            EntryType::EntryConfChange | EntryType::EntryConfChangeV2 => EntryKind::ConfChange,
        },
        data: entry.data,
    }
}
