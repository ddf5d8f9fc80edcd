//! The write-ahead log. A record is durable before any message that depends on it is sent (`docs/spec/bft.md` §3.11).

use protos::ConsenterId;
use protos::wire::smartbftprotos::{Commit, PrePrepare, Prepare, ViewMetadata};

use super::Action;
use super::accepted::{AcceptedProposal, Lock};
use super::step::{Snapshot, Step};
use super::votes::Position;
use crate::bft::Limits;
use crate::bft::ledger_only::mark_incomplete;
use crate::bft::reach::LogReach;
use crate::bft::records::Record;
use crate::bft::signature::signed_view;
use crate::wal::{EntryKind, Identity, LogEntry, LogWrite};

/// Writes are numbered from 1. Number 0 denotes the contents at startup.
#[derive(Clone, Debug, Default)]
pub(super) struct Log {
    next_entry: u64,
    issued: u64,
    durable: u64,
    /// The contents on disk are invalid, and the next record replaces them.
    is_new: bool,
    reach: LogReach,
    /// The highest decided sequence that the log showed at startup.
    decided_at_start: u64,
    /// Number of the write that initializes an empty log.
    first_write: u64,
    /// Number of the write that records leaving the running view.
    view_change_write: u64,
}

impl Log {
    pub(super) fn new(next_entry: u64, is_new: bool, reach: LogReach, decided_at_start: u64) -> Self {
        Self {
            next_entry: next_entry.max(1),
            is_new: is_new || next_entry <= 1,
            reach,
            decided_at_start,
            ..Self::default()
        }
    }

    pub(super) fn reach(&self) -> LogReach {
        self.reach.clone()
    }

    pub(super) fn decided_at_start(&self) -> u64 {
        self.decided_at_start
    }

    pub(super) fn note_durable(&mut self, write: u64) {
        self.durable = self.durable.max(write);
    }

    pub(super) fn is_durable(&self, write: u64) -> bool {
        self.durable >= write
    }

    pub(super) fn is_full(&self, limits: &Limits) -> bool {
        self.issued >= self.durable.saturating_add(limits.open_writes)
    }

    /// Whether the initial log write is durable. Blocks are fetched only afterwards, because at the next start a ledger
    /// with blocks but no log would indicate forgotten votes.
    pub(super) fn is_initialized(&self) -> bool {
        self.is_durable(self.first_write)
    }

    pub(super) fn is_view_change_durable(&self) -> bool {
        self.is_durable(self.view_change_write)
    }

    /// Returns the number of the write.
    pub(super) fn write(&mut self, write: LogWrite, ctx: &mut Step<'_>) -> u64 {
        self.issued += 1;
        let number = self.issued;
        ctx.push(Action::Persist { number, write });
        number
    }

    /// Appends records atomically. If `compacts` is set, they contain all state needed for a restart, and older records
    /// are dropped.
    pub(super) fn append(
        &mut self,
        state: Snapshot,
        records: &[Record],
        compacts: bool,
        ctx: &mut Step<'_>,
    ) -> u64 {
        for record in records {
            self.reach.extend(record);
        }
        let first = self.next_entry;
        self.next_entry += records.len() as u64;
        let entries = (first..).zip(records).map(|(index, record)| LogEntry {
            index,
            term: state.running,
            kind: EntryKind::Normal,
            data: record.encode(),
        });
        let is_new = std::mem::take(&mut self.is_new);
        let identity = Identity::new(state.own);
        let write = LogWrite {
            identity: is_new.then_some(identity),
            resets: is_new,
            entries: entries.collect(),
            compact_below: (compacts && !is_new).then_some(first),
            ..LogWrite::default()
        };
        self.write(write, ctx)
    }

    pub(super) fn initialize(&mut self, state: Snapshot, ctx: &mut Step<'_>) {
        self.first_write = self.record_new_view(state, state.running, true, ctx);
    }

    /// Records the start of a view. A non-voting member writes nothing, so that it does not mistake its log for a
    /// complete log at the next start.
    pub(super) fn record_new_view(
        &mut self,
        state: Snapshot,
        view: u64,
        compacts: bool,
        ctx: &mut Step<'_>,
    ) -> u64 {
        if state.is_silent {
            return 0;
        }
        self.append(state, &[self.new_view_record(state, view)], compacts, ctx)
    }

    /// Records that the views below `state.current` were left.
    pub(super) fn record_view_change(&mut self, state: Snapshot, has_accepted: bool, ctx: &mut Step<'_>) {
        self.view_change_write = if has_accepted {
            self.append(state, &[view_change_record(state)], false, ctx)
        } else {
            self.rewrite(state, None, ctx)
        };
    }

    /// Records that an earlier view is the running one again.
    pub(super) fn record_fallback(
        &mut self,
        state: Snapshot,
        accepted: Option<&AcceptedProposal>,
        ctx: &mut Step<'_>,
    ) {
        if !state.is_silent {
            self.view_change_write = self.rewrite(state, accepted, ctx);
        }
    }

    /// Replaces the contents of the log during a view change.
    pub(super) fn rewrite(
        &mut self,
        state: Snapshot,
        accepted: Option<&AcceptedProposal>,
        ctx: &mut Step<'_>,
    ) -> u64 {
        let mut records = vec![self.new_view_record(state, state.running)];
        records.extend(accepted.into_iter().flat_map(AcceptedProposal::records));
        records.push(view_change_record(state));
        self.append(state, &records, true, ctx)
    }

    pub(super) fn mark_incomplete(&mut self, own: ConsenterId, ctx: &mut Step<'_>) {
        self.is_new = true;
        self.write(mark_incomplete(own), ctx);
    }

    pub(super) fn new_view_record(&self, state: Snapshot, view: u64) -> Record {
        Record::NewView(ViewMetadata {
            view_id: view,
            latest_sequence: state.decided.max(self.decided_at_start),
            ..ViewMetadata::default()
        })
    }
}

fn view_change_record(state: Snapshot) -> Record {
    let next_view = state.current.saturating_sub(1);
    Record::ViewChange { next_view }
}

/// The state that the log restores at startup.
#[derive(Debug, Default)]
pub(crate) struct Replay {
    /// The last view known to have started for the sequence after the last block.
    pub(crate) running: u64,
    /// The member must not vote in a lower view.
    pub(crate) current: u64,
    /// The highest sequence known to be decided.
    pub(crate) decided: u64,
    pub(super) accepted: Option<AcceptedProposal>,
    last_block_sequence: u64,
}

impl Replay {
    /// `last` is the metadata of the last block.
    pub(crate) fn new(records: Vec<Record>, last: &ViewMetadata) -> Self {
        let mut replay = Self {
            running: last.view_id,
            current: last.view_id,
            last_block_sequence: last.latest_sequence,
            ..Self::default()
        };
        let mut earlier = None;
        for record in records {
            match record {
                Record::Proposed { pre_prepare, prepare } if pre_prepare.proposal.is_none() => {
                    earlier = Some(prepare);
                }
                Record::Proposed { pre_prepare, prepare } => {
                    replay.accept(pre_prepare, &prepare, earlier.take());
                }
                Record::Commit(commit) => replay.lock(commit),
                Record::NewView(started) => {
                    replay.enter(started.view_id, started.latest_sequence);
                    // The view started without the proposal, so it was not decided.
                    replay.accepted.take_if(|one| one.at.view < started.view_id);
                }
                // The next view may not have started.
                Record::ViewChange { next_view: left } => {
                    replay.current = replay.current.max(left.saturating_add(1));
                }
            }
        }
        replay
    }

    /// Returns the records of the accepted proposal, unless its sequence is in the ledger.
    pub(crate) fn undecided_records(&self) -> Vec<Record> {
        let accepted = self.accepted.iter();
        let undecided = accepted.filter(|accepted| accepted.at.sequence > self.last_block_sequence);
        undecided.flat_map(AcceptedProposal::records).collect()
    }

    fn enter(&mut self, view: u64, decided: u64) {
        // If there is a later block, its view takes precedence: see `ViewChanger::fall_back`.
        if decided >= self.last_block_sequence {
            self.running = self.running.max(view);
        }
        self.current = self.current.max(view);
        self.decided = self.decided.max(decided);
    }

    fn accept(&mut self, message: PrePrepare, prepare: &Prepare, earlier: Option<Prepare>) {
        self.enter(message.view, message.seq.saturating_sub(1));
        let at = Position::new(message.view, message.seq);
        self.accepted = message.proposal.map(|proposal| AcceptedProposal {
            earlier,
            ..AcceptedProposal::new(at, prepare.view, proposal)
        });
    }

    fn lock(&mut self, commit: Commit) {
        let accepted = self.accepted.as_mut();
        if let Some(accepted) = accepted.filter(|accepted| accepted.digest == commit.digest) {
            let signed_for = commit.signature.as_ref().and_then(signed_view);
            let view = signed_for.unwrap_or(commit.view);
            // A stored log can lack the Prepare for the view that finishes a proposal.
            accepted.for_view = accepted.for_view.max(view);
            accepted.lock = Some(Lock::new(commit, view));
        }
    }
}
