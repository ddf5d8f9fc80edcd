//! Connects raft to the ledger: applies committed entries and configs, and fetches missing blocks.

use protos::BlockNumber;
use protos::wire::common::Block;

use super::apply::{ApplyItem, OpenWrite, config_facts};
use super::context::{StepContext, view};
use super::event::{ActiveConfig, Tip};
use super::member::Membership;
use super::pending::PendingQueue;
use super::voting::VotingStatus;
use super::{Notice, RaftCore};
use crate::support::WriteError;
use crate::wal::{Checkpoint, EntryKind, LogEntry, LogWrite, MembersAt, VoterChange};

impl RaftCore {
    pub(super) fn apply(&mut self, ctx: &mut StepContext<'_>) {
        let before = self.apply.index();
        self.pull_behind(ctx);
        while self.state.is_active()
            && let Some(item) = self.apply.next(&self.settings.limits)
        {
            match item {
                ApplyItem::Snapshot(snapshot) => self.apply_snapshot(snapshot, ctx),
                ApplyItem::Entry(entry) => self.apply_entry(&entry, ctx),
            }
        }
        if self.apply.index() != before {
            self.node.applied_to(self.apply.index());
            self.apply.update_snapshot(&mut self.node);
        }
    }

    fn apply_entry(&mut self, entry: &LogEntry, ctx: &mut StepContext<'_>) {
        if entry.kind == EntryKind::ConfChange {
            self.apply.pass(entry.index, entry.term);
            self.apply_change(entry, ctx);
        } else if entry.data.is_empty() {
            self.apply.pass(entry.index, entry.term);
        } else if let Err(error) =
            self.apply
                .apply_block(&mut self.members, (&mut self.pending, &mut self.held), entry, ctx)
        {
            self.fail(error, ctx);
        }
    }

    /// Applies a committed membership change.
    fn apply_change(&mut self, entry: &LogEntry, ctx: &mut StepContext<'_>) {
        let Some(change) = VoterChange::decode(&entry.data) else {
            return;
        };
        self.change_voters(change, entry.index, ctx);
        if change == VoterChange::Remove(self.node.id()) {
            self.leave(ctx);
        }
    }

    /// Changes the voters as of the entry at `index`.
    fn change_voters(&mut self, change: VoterChange, index: u64, ctx: &mut StepContext<'_>) {
        let before = self.node.voters().to_vec();
        let voters = self.node.apply_change(change).to_vec();
        let members = MembersAt {
            index,
            voters: voters.clone(),
        };
        self.node.window_mut().set_voters(&voters);
        let write = LogWrite {
            members: Some(members),
            ..LogWrite::default()
        };
        self.persist(write, ctx);
        if voters != before {
            ctx.notice(Notice::MembersChanged { voters });
        }
        self.set_peers(ctx);
    }

    /// Handles a durable block of normal envelopes.
    pub(super) fn written(&mut self, number: BlockNumber, ctx: &mut StepContext<'_>) {
        let open = self.apply.close(number, false);
        self.closed(open, ctx);
    }

    /// Handles a durable config block whose config has been applied.
    pub(super) fn config_applied(
        &mut self,
        number: BlockNumber,
        config: &ActiveConfig,
        ctx: &mut StepContext<'_>,
    ) {
        let open = self.apply.close_config(number, &mut self.members);
        self.adopt(config, ctx);
        self.closed(open, ctx);
        self.leave_if_replaced(config, ctx);
    }

    /// Handles a durable config block that changes the consensus type.
    pub(super) fn type_changed(&mut self, number: BlockNumber, kind: String, ctx: &mut StepContext<'_>) {
        let open = self.apply.close_config(number, &mut self.members);
        self.members.leave_raft();
        self.eviction.schedule_end(view!(self), number, kind, ctx);
        self.closed(open, ctx);
    }

    fn closed(&mut self, mut open: OpenWrite, ctx: &mut StepContext<'_>) {
        self.apply.update_snapshot(&mut self.node);
        let block = open.number;
        ctx.resolve(std::mem::take(&mut open.tickets), Ok(block));
        self.note_written(ctx);
        // A member that is fetching blocks needs the entries after its snapshot.
        let active = self.tracker.responsive(view!(self));
        if let Some(write) =
            self.checkpoints
                .count_block(open, &mut self.node, &self.apply, &self.config, &active)
        {
            self.persist_compaction(write, ctx);
        }
    }

    /// Called on each tick to compact the log of a quiet channel.
    pub(super) fn sweep_log(&mut self, ctx: &mut StepContext<'_>) {
        if !self.checkpoints.is_sweep_due(&self.clock) || self.eviction.is_evicted() {
            return;
        }
        let Some(newest) = self.apply.checkpoint(self.node.voters()) else {
            return;
        };
        let (active, now) = (self.active.members(view!(self), &self.tracker), self.clock.now);
        if let Some(write) = self.checkpoints.sweep(newest, &mut self.node, &active, now) {
            self.persist_compaction(write, ctx);
        }
    }

    fn persist_compaction(&mut self, write: LogWrite, ctx: &mut StepContext<'_>) {
        let block = write
            .checkpoint
            .as_ref()
            .map(|checkpoint| checkpoint.block_number);
        self.persist(write, ctx);
        if let Some(block) = block {
            ctx.notice(Notice::CheckpointCreated { block });
        }
    }

    /// Clears the record of fetched blocks, since the log is ahead of the ledger again.
    fn note_written(&mut self, ctx: &mut StepContext<'_>) {
        if self.voting.identity().pulled == 0 {
            return;
        }
        let write = self.voting.set_pulled(0);
        self.persist(write, ctx);
    }

    /// Applies a new config.
    fn adopt(&mut self, config: &ActiveConfig, ctx: &mut StepContext<'_>) {
        let moved = config.sequence > self.config.sequence;
        self.config.sequence = config.sequence;
        self.config.batch = config.batch;
        self.adopt_options(config);
        self.leadership.reconfigure(config.batch.limits, moved);
        if moved {
            self.tracker
                .keep_old_until(self.clock.now + self.clock.election / 2);
            self.pending.recheck_all();
            self.held.queues().for_each(PendingQueue::recheck_all);
        }
        self.set_peers(ctx);
    }

    /// Applies a snapshot. If it is the log's own checkpoint, the ledger may have lost blocks, which are fetched first.
    fn apply_snapshot(&mut self, snapshot: Checkpoint, ctx: &mut StepContext<'_>) {
        let through = snapshot.block_number;
        if through <= self.apply.tip().number {
            self.finish_snapshot(&snapshot, ctx);
            return;
        }
        self.apply.catch_up.set_snapshot(snapshot);
        self.pull(through, ctx);
    }

    /// Finishes applying a snapshot once the ledger has reached it.
    fn finish_snapshot(&mut self, snapshot: &Checkpoint, ctx: &mut StepContext<'_>) {
        // Forwarded envelopes missing from these blocks are either in a later block or were never ordered.
        self.apply.set_seen(snapshot.block_number);
        self.apply.jump_to(snapshot);
        self.node.window_mut().set_voters(&snapshot.voters);
        self.set_peers(ctx);
    }

    /// Schedules fetching up to block `number`, which another orderer has, if it is missing from the ledger.
    fn fetch_blocks_through(&mut self, number: BlockNumber, ctx: &mut StepContext<'_>) {
        // While it is unknown whether the channel was recreated, these may be blocks of another chain.
        if number <= self.apply.tip().number || self.voting.status() == VotingStatus::CheckingIfRemoved {
            return;
        }
        if self.voting.has_log_of_later_id() && self.log.is_foreign() {
            // A write would replace the log that belongs to the later id. A follower fetches the blocks without writing
            // to the log.
            return self.leave(ctx);
        }
        self.voting.join_existing(ctx);
        self.apply.set_behind(number);
    }

    /// Fetches blocks that other orderers are known to have, once no write is in flight.
    fn pull_behind(&mut self, ctx: &mut StepContext<'_>) {
        if let Some(through) = self.apply.take_behind() {
            self.pull(through, ctx);
        }
    }

    /// Records that the ledger may get ahead of the log, before blocks are fetched.
    pub(super) fn pull(&mut self, through: BlockNumber, ctx: &mut StepContext<'_>) {
        let write = self.voting.set_pulled(u64::MAX);
        let number = self.persist(write, ctx);
        self.apply.catch_up.start_after(number, through);
    }

    /// Records that the ledger is ahead of the log by at most its current blocks, so that a later truncation is detected.
    pub(super) fn record_end_of_pull(&mut self, ctx: &mut StepContext<'_>) {
        // The index is 0 while the ledger has only config blocks, but 0 would record that no block was fetched.
        let write = self.voting.set_pulled(self.members.raft_index().max(1));
        self.persist(write, ctx);
    }

    /// Fetches the blocks up to the newest config. An evicted member without a log does not need to record the fetch.
    pub(super) fn pull_to_config(&mut self, through: BlockNumber, ctx: &mut StepContext<'_>) {
        if !self.eviction.is_evicted() {
            return self.fetch_blocks_through(through, ctx);
        }
        if self.voting.is_persisted() {
            return self.pull(through, ctx);
        }
        if self.voting.has_log_of_later_id() || self.voting.status() == VotingStatus::CheckingIfRemoved {
            return self.leave(ctx); // a follower records the fetch in the retained log
        }
        self.apply.catch_up.start(through, ctx);
    }

    /// Returns the first fetched block that may contain this node's envelopes. A snapshot may replace the entries of
    /// these blocks, so the driver reports each block from there on as [`Event::Pulled`](super::Event::Pulled) before
    /// it reports completion.
    pub fn unseen_from(&self) -> Option<BlockNumber> {
        let has_forwarded = self.pending.has_forwarded() || self.held.count() > 0;
        has_forwarded.then(|| BlockNumber(self.apply.seen().0 + 1))
    }

    /// Searches a fetched block for this node's envelopes.
    pub(super) fn match_pulled(&mut self, block: &Block, ctx: &mut StepContext<'_>) {
        let number = BlockNumber(block.header.as_ref().map_or(0, |header| header.number));
        self.pending.give_up_unsearched(view!(self), number, ctx);
        for queue in self.held.queues() {
            queue.give_up_unsearched(view!(self), number, ctx);
        }
        let facts = config_facts(block);
        let tickets = self.apply.match_block(
            (&mut self.pending, &mut self.held),
            block,
            number,
            facts.as_ref(),
            ctx,
        );
        ctx.resolve(tickets, Ok(number));
    }

    /// Handles the end of fetching.
    pub(super) fn caught_up(&mut self, tip: &Tip, config: &ActiveConfig, ctx: &mut StepContext<'_>) {
        let Some(through) = self.apply.catch_up.finish() else {
            return; // no fetch was requested
        };
        // Any other stalled fetch ends, because its blocks may exist only in the logs of the remaining members.
        let is_required = self.eviction.is_evicted() || self.apply.catch_up.snapshot().is_some();
        if is_required && tip.number < through {
            return self.apply.catch_up.start(through, ctx);
        }
        if self.eviction.is_evicted() {
            ctx.notice(Notice::PulledToEviction);
            return self.leave(ctx);
        }
        match Membership::new(config.consenters.clone(), &tip.metadata) {
            Ok(members) => self.members = members,
            Err(error) => {
                let (number, reason) = (tip.number, error.to_string());
                return self.fail(WriteError { number, reason }, ctx);
            }
        }
        if tip.number != self.apply.tip().number {
            self.pending.history.reset();
        }
        self.apply.set_tip(tip);
        self.record_end_of_pull(ctx);
        self.adopt(config, ctx);
        if let Some(snapshot) = self.apply.catch_up.take_snapshot() {
            self.finish_snapshot(&snapshot, ctx);
        }
        self.node.applied_to(self.apply.index());
        self.apply.update_snapshot(&mut self.node);
        if config.lists_this_node && !view!(self).is_listed() {
            return self.leave(ctx); // this node was removed and re-added, and restarts with its new id
        }
        self.leave_if_replaced(config, ctx);
    }
}
