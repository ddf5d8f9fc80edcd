//! Log writes in flight, and the messages that wait for them.

use std::collections::VecDeque;

use super::apply::ApplyItem;
use super::voting::VotingState;
use super::{Action, RaftCore, RunState, StepContext};
use crate::chain::Ended;
use crate::raft::node::Ready;
use crate::raft::wire::Outgoing;
use crate::wal::{Checkpoint, HardState, LogWrite, MembersAt};

/// Numbers log writes, and holds messages until these are durable.
#[derive(Debug, Default)]
pub(super) struct LogWrites {
    issued: u64,
    durable: u64,
    /// The last write that messages may depend on.
    synced_by: u64,
    /// The latest hard state, and whether it is still to be written.
    hard_state: HardState,
    is_hard_state_new: bool,
    held: VecDeque<HeldMessages>,
    /// The log on disk belongs to another id; the first write replaces it.
    pub(super) is_foreign: bool,
    pub(super) bytes_since_checkpoint: usize,
}

#[derive(Debug)]
struct HeldMessages {
    ready: u64,
    until: u64,
    messages: Vec<Outgoing>,
    snapshot: Option<Checkpoint>,
}

impl LogWrites {
    pub(super) fn new(hard_state: HardState, is_foreign: bool) -> Self {
        Self {
            hard_state,
            is_foreign,
            ..Self::default()
        }
    }

    pub(super) fn hard_state(&self) -> HardState {
        self.hard_state
    }

    /// Starts a new log with this state.
    pub(super) fn restart(&mut self, hard_state: HardState) {
        self.hard_state = hard_state;
        self.is_hard_state_new = true;
        self.held.clear();
    }

    /// Continues the log on disk with this state.
    pub(super) fn resume(&mut self, hard_state: HardState) {
        self.hard_state = hard_state;
        self.held.clear();
    }

    /// The writes through `number` are durable.
    pub(super) fn note_durable(&mut self, number: u64) {
        self.durable = self.durable.max(number);
    }

    /// True once the write of this number is durable.
    pub(super) fn is_durable(&self, number: u64) -> bool {
        self.durable >= number
    }

    /// True if no write that messages depend on is in flight.
    pub(super) fn is_synced(&self) -> bool {
        self.durable >= self.synced_by
    }

    /// Numbers a write and adds the newest hard state. The first write also replaces the log of a former id.
    fn issue(&mut self, mut write: LogWrite, voting: &mut VotingState) -> (u64, LogWrite) {
        if std::mem::take(&mut self.is_foreign) {
            write.resets = true;
            write.identity.get_or_insert_with(|| voting.identity.clone());
            write.members.get_or_insert_default();
            write.hard_state = Some(self.hard_state);
        }
        if std::mem::take(&mut self.is_hard_state_new) {
            write.hard_state = Some(self.hard_state);
        }
        write.taken_part = voting.seen_members.write(self.hard_state.term).map(Box::new);
        self.issued += 1;
        (self.issued, write)
    }

    /// True while a snapshot is being written to the log.
    pub(super) fn holds_snapshot(&self) -> bool {
        self.held.iter().any(|held| held.snapshot.is_some())
    }
}

impl RaftCore {
    /// Requests a write. Returns its number.
    pub(super) fn persist(&mut self, write: LogWrite, ctx: &mut StepContext<'_>) -> u64 {
        let (number, write) = self.log.issue(write, &mut self.voting);
        ctx.push(Action::Persist { number, write });
        number
    }

    /// Like [`persist`](Self::persist), for what must be durable before any later message is sent.
    pub(super) fn persist_first(&mut self, write: LogWrite, ctx: &mut StepContext<'_>) -> u64 {
        let number = self.persist(write, ctx);
        self.log.synced_by = number;
        number
    }

    /// Handles raft's `Ready`: requests writes, and sends or holds messages.
    pub(super) fn process_ready(&mut self, ctx: &mut StepContext<'_>) {
        let ready = self.node.take_ready();
        if let Some(state) = ready.hard_state {
            self.log.hard_state = state;
            self.log.is_hard_state_new = true;
        }
        let Ready {
            number: ready,
            entries,
            must_sync,
            snapshot,
            messages,
            persisted_messages,
            committed,
            ..
        } = ready;
        if must_sync {
            // A new commit index alone is written with the next write; the ledger knows it too.
            let members = snapshot.as_ref().map(|snapshot| MembersAt {
                index: snapshot.index,
                voters: snapshot.voters.clone(),
            });
            let write = LogWrite {
                members,
                resets: snapshot.is_some(),
                checkpoint: snapshot.clone(),
                entries,
                ..LogWrite::default()
            };
            self.persist_first(write, ctx);
        }
        self.send(messages, ctx);
        self.log.held.push_back(HeldMessages {
            ready,
            until: self.log.synced_by,
            messages: persisted_messages,
            snapshot,
        });
        self.apply.take(committed);
        self.release(ctx);
    }

    /// The writes through `number` are durable.
    pub(super) fn persisted(&mut self, number: u64, ctx: &mut StepContext<'_>) {
        self.log.note_durable(number);
        self.release(ctx);
        self.record_pulling(ctx);
    }

    /// Sends messages whose writes are durable.
    fn release(&mut self, ctx: &mut StepContext<'_>) {
        let durable = self.log.durable;
        while let Some(held) = self.log.held.pop_front_if(|held| held.until <= durable) {
            self.node.persisted(held.ready);
            if let Some(snapshot) = held.snapshot {
                self.apply.queue(ApplyItem::Snapshot(snapshot));
            }
            self.send(held.messages, ctx);
        }
    }

    /// Stops after the loss of the log, since earlier votes may be forgotten. The core ends once that is on record.
    pub(super) fn lose(&mut self, reason: String, ctx: &mut StepContext<'_>) {
        let mut identity = self.voting.identity.clone();
        identity.lost = Some(reason.clone());
        let write = LogWrite {
            identity: Some(identity),
            ..LogWrite::default()
        };
        let number = self.persist(write, ctx);
        self.shutdown.state = RunState::Losing { number, reason };
    }

    /// Ends the core once the loss is on record.
    pub(super) fn report_loss(&mut self, ctx: &mut StepContext<'_>) {
        if let RunState::Losing { number, reason } = &self.shutdown.state
            && self.log.is_durable(*number)
        {
            let reason = reason.clone();
            self.end(Ended::LostLog { reason }, ctx);
        }
    }
}
