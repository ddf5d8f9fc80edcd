//! Rejoining a channel that was removed from this node and joined again with the same genesis block.
//!
//! Its log was kept, without applied entries; its ledger is new. What to do depends on the other members:
//!
//! | the others | this member |
//! |---|---|
//! | continued: one of them has this member's block 1 | continues its log, and fetches the blocks up to its checkpoint |
//! | all removed the channel too: none has a block | creates the log of a new channel, in a term above all it has voted in |
//! | created another chain from the same genesis block | drops the log, keeps term and vote, and starts as a new member |
//! | do not all respond | waits, since either choice could be wrong |
//!
//! Until then it sends no messages (ADR 019).

use super::open::InitialState;
use super::resume::{resume, with_remedy};
use super::seen_members::SeenMembers;
use super::voting::VotingStatus;
use super::{Action, Notice, RaftCore, StepContext};
use crate::wal::{HardState, LogWrite};

/// Whether log and ledger belong to the same chain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LogMatch {
    SameChain,
    OtherChain,
    /// They have the same genesis block, and the ledger has no other block.
    Unknown,
}

/// Compares the log with the ledger.
pub(super) fn match_log(start: &super::Start) -> LogMatch {
    let (Some(retired), Some(origin)) = (&start.log.retired, &start.origin) else {
        return LogMatch::SameChain;
    };
    if retired.genesis != origin.genesis {
        return LogMatch::OtherChain;
    }
    match (retired.first, origin.first) {
        (Some(was), Some(is)) if was != is => LogMatch::OtherChain,
        (Some(_), None) => LogMatch::Unknown,
        // No block was written before that could be missing now.
        (None, _) | (Some(_), Some(_)) => LogMatch::SameChain,
    }
}

/// Term and vote, if they belong to this id and a channel with this genesis block.
pub(super) fn kept_hard_state(start: &super::Start) -> HardState {
    let (log, origin) = (&start.log, start.origin.as_ref());
    let is_own = log.identity.as_ref().is_some_and(|own| own.id == start.id);
    let same = |origin: &super::Origin| {
        log.retired
            .as_ref()
            .is_some_and(|was| was.genesis == origin.genesis)
    };
    if is_own && origin.is_some_and(same) {
        return HardState {
            commit: 0,
            ..log.hard_state
        };
    }
    HardState::default()
}

impl RaftCore {
    pub(super) fn check_if_removed(&mut self, ctx: &mut StepContext<'_>) {
        let retired = self
            .voting
            .rejoin
            .as_ref()
            .and_then(|start| start.log.retired.clone());
        let first = retired.as_ref().and_then(|retired| retired.first);
        if let (Some(retired), Some(first)) = (retired, first) {
            ctx.push(Action::CheckIfRemoved {
                first,
                members: retired.members,
            });
        }
    }

    /// Another orderer has blocks: of this node's former chain if `is_known`.
    pub(super) fn channel_exists(&mut self, is_known: bool, ctx: &mut StepContext<'_>) {
        let Some(start) = self.voting.rejoin.take() else {
            return self.join_existing(ctx);
        };
        if !is_known {
            self.voting.status = VotingStatus::WithoutLog;
            return;
        }
        // The log must be kept in all cases below.
        self.log.is_foreign = false;
        let identity = start.log.identity.clone();
        let Some(identity) = identity.filter(|identity| identity.id == self.node.id()) else {
            // After the blocks are fetched, this node has the id of the log.
            self.voting.status = VotingStatus::WithoutLog;
            return self.leave(ctx);
        };
        self.voting.identity = identity.clone();
        if let Some(reason) = identity.lost.clone() {
            return self.lose(reason, ctx);
        }
        match resume(&start, &identity, &self.setup.raft) {
            Ok(initial) => self.resume_log(initial, &start, ctx),
            Err(error) => self.lose(with_remedy(&error), ctx),
        }
    }

    /// This node is new on an existing channel, or has lost its data.
    pub(super) fn join_existing(&mut self, ctx: &mut StepContext<'_>) {
        if self.voting.status == VotingStatus::CheckingIfNew {
            self.voting.status = VotingStatus::WithoutLog;
            ctx.notice(Notice::ChannelHasBlocks);
        }
    }

    /// Removes the record that the channel was removed from this node.
    pub(super) fn note_return(&mut self, was_retired: bool, ctx: &mut StepContext<'_>) {
        if was_retired && !self.log.is_foreign {
            let write = LogWrite {
                returns: true,
                ..LogWrite::default()
            };
            self.persist(write, ctx);
        }
    }

    fn resume_log(&mut self, initial: InitialState, start: &super::Start, ctx: &mut StepContext<'_>) {
        if let Some(reason) = initial.lost {
            return self.lose(reason, ctx);
        }
        let voters = initial.node.voters().to_vec();
        self.node = initial.node;
        self.node.window_mut().set_voters(&voters);
        self.voting.status = initial.status;
        self.voting.seen_members = SeenMembers::of(&start.log);
        self.log.resume(initial.hard_state);
        self.apply.restart(initial.applied.index, initial.applied.term);
        if let Some(block) = initial.block {
            self.apply.begin_with(block);
        }
        if let Some(item) = initial.item {
            self.apply.queue(item);
        }
        let write = LogWrite {
            identity: Some(self.voting.identity.clone()),
            checkpoint: start.log.checkpoint.clone(), // so that tools see it
            returns: true,
            ..LogWrite::default()
        };
        self.persist_first(write, ctx);
        self.set_peers(ctx);
    }
}
