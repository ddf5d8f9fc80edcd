//! Fetches blocks from other orderers: up to a snapshot, or up to the newest known block while there is no leader.
//! First records that the ledger may get ahead of the log.

use protos::BlockNumber;
use protos::wire::common::Block;

use super::apply::{PullState, config_facts};
use super::event::{ConfigInForce, Tip};
use super::member::Membership;
use super::{Action, Notice, RaftCore, StepContext, VotingStatus};
use crate::support::WriteError;
use crate::wal::Checkpoint;

impl RaftCore {
    /// Applies a snapshot: the blocks up to it are fetched into the ledger.
    pub(super) fn apply_snapshot(&mut self, snapshot: Checkpoint, ctx: &mut StepContext<'_>) {
        let through = snapshot.block_number;
        if through <= self.apply.tip().number {
            self.finish_snapshot(&snapshot, ctx);
            return;
        }
        self.apply.pulled_for = Some(snapshot);
        self.pull(through, ctx);
    }

    /// The ledger has reached the snapshot.
    fn finish_snapshot(&mut self, snapshot: &Checkpoint, ctx: &mut StepContext<'_>) {
        self.apply.jump_to(snapshot);
        self.node.missing = None;
        self.node.window_mut().set_voters(&snapshot.voters);
        self.set_peers(ctx);
    }

    /// Another orderer has block `number`: schedules fetching it if the ledger lacks it.
    pub(super) fn fetch_blocks_through(&mut self, number: BlockNumber, ctx: &mut StepContext<'_>) {
        // While it is unknown whether the channel was recreated, these may be blocks of another chain.
        if number <= self.apply.tip().number || self.voting.status == VotingStatus::CheckingIfRemoved {
            return;
        }
        if self.voting.has_log_of_later_id && self.log.is_foreign {
            // A write would replace that log. A follower fetches the blocks without one.
            return self.leave(ctx);
        }
        self.join_existing(ctx);
        self.apply.set_behind(number);
    }

    /// Fetches blocks that others are known to have, once no write is open.
    pub(super) fn pull_behind(&mut self, ctx: &mut StepContext<'_>) {
        if let Some(through) = self.apply.take_behind() {
            self.pull(through, ctx);
        }
    }

    /// Records that the ledger may get ahead of the log, before blocks are fetched.
    pub(super) fn pull(&mut self, through: BlockNumber, ctx: &mut StepContext<'_>) {
        self.voting.identity.pulled = u64::MAX;
        let number = self.persist(self.voting.identity_write(), ctx);
        self.apply.pulling = PullState::Recording { number, through };
    }

    /// Fetches the blocks up to this node's removal. A member without a log needs no record.
    pub(super) fn pull_to_eviction(&mut self, through: BlockNumber, ctx: &mut StepContext<'_>) {
        if self.voting.is_persisted() {
            return self.pull(through, ctx);
        }
        self.apply.pulling = PullState::Running;
        ctx.push(Action::CatchUp { through });
    }

    /// Starts fetching once that record is durable.
    pub(super) fn record_pulling(&mut self, ctx: &mut StepContext<'_>) {
        if let PullState::Recording { number, through } = self.apply.pulling
            && self.log.is_durable(number)
        {
            self.apply.pulling = PullState::Running;
            ctx.push(Action::CatchUp { through });
        }
    }

    /// The first fetched block that may contain envelopes of this node. A snapshot may replace the entries of these
    /// blocks, so the driver reports all from there on as [`Event::Pulled`](super::Event::Pulled), before it reports
    /// the end.
    pub fn unseen_from(&self) -> Option<BlockNumber> {
        let has_forwarded = self.pending.has_forwarded();
        has_forwarded.then(|| BlockNumber(self.apply.seen().0 + 1))
    }

    /// Searches a fetched block for envelopes of this node.
    pub(super) fn match_pulled(&mut self, block: &Block, ctx: &mut StepContext<'_>) {
        let number = BlockNumber(block.header.as_ref().map_or(0, |header| header.number));
        self.give_up_unsearched(number, ctx);
        let facts = config_facts(block);
        let tickets = self.match_block(block, number, facts.as_ref());
        ctx.resolve(tickets, Ok(number));
    }

    /// Handles the end of fetching.
    pub(super) fn caught_up(&mut self, tip: &Tip, config: &ConfigInForce, ctx: &mut StepContext<'_>) {
        if self.apply.pulling != PullState::Running {
            return; // not asked for
        }
        self.apply.pulling = PullState::Idle;
        if self.shutdown.eviction.is_evicted() {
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
        self.apply.set_tip(tip);
        self.voting.identity.pulled = tip.metadata.raft_index;
        self.persist(self.voting.identity_write(), ctx);
        self.adopt(config, ctx);
        if let Some(snapshot) = self.apply.pulled_for.take() {
            // Forwarded envelopes that are not in these blocks are in a later one, or in none.
            self.apply.set_seen(tip.number);
            self.finish_snapshot(&snapshot, ctx);
        }
        self.node.applied_to(self.apply.index());
        self.note_durable();
        if config.lists_this_node && !self.is_listed() {
            return self.leave(ctx); // it was removed and added again, and restarts with its new id
        }
        self.leave_if_replaced(config, ctx);
    }
}
