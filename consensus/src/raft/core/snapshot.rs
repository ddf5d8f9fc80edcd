//! Delays a leader's snapshot until the ledger has its blocks.
//!
//! A snapshot contains only the newest block. If raft installed it immediately, this member would discard its entries
//! and count towards majorities for blocks that it does not have. The leader could then hold the only copy of a
//! committed block.

use protos::{BlockNumber, ConsenterId};

use super::RaftCore;
use super::context::StepContext;
use crate::raft::wire::Incoming;

#[derive(Debug)]
pub(super) struct DelayedSnapshot {
    message: Incoming,
    block: BlockNumber,
    is_fetch_started: bool,
}

impl RaftCore {
    /// Passes a message to raft, unless it is a snapshot that may replace the log.
    pub(super) fn step_or_delay(&mut self, from: ConsenterId, message: Incoming) {
        let is_newer = message.term >= self.node.term() && message.commit >= self.node.commit();
        let Some(block) = message.snapshot_block().filter(|_| is_newer) else {
            return self.node.step(message);
        };
        self.apply.set_snapshot_block(block);
        self.node.follow(from, message.term);
        self.delayed_snapshot = Some(DelayedSnapshot {
            message,
            block,
            is_fetch_started: false,
        });
    }

    /// Returns whether a snapshot from the leader of `term` is waiting for its blocks.
    pub(super) fn delays_snapshot_of(&self, term: u64) -> bool {
        self.delayed_snapshot
            .as_ref()
            .is_some_and(|delayed| delayed.message.term == term)
    }

    /// Fetches the blocks of the delayed snapshot, and then passes it to raft. If the fetch stalls, the snapshot is
    /// dropped, and the leader sends another one.
    pub(super) fn advance_delayed_snapshot(&mut self, ctx: &mut StepContext<'_>) {
        let is_ledger_idle = self.apply.is_idle() && !self.apply.is_pulling();
        let delayed = self.delayed_snapshot.take_if(|_| is_ledger_idle);
        let Some(mut delayed) = delayed.filter(|delayed| delayed.message.term == self.node.term()) else {
            return;
        };
        if delayed.block <= self.apply.tip().number {
            self.node.step(delayed.message);
        } else if !delayed.is_fetch_started {
            self.pull(delayed.block, ctx);
            delayed.is_fetch_started = true;
            self.delayed_snapshot = Some(delayed);
        }
    }
}
