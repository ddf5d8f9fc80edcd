//! The synchronizer: fetches blocks, and collects the states of other members (`docs/spec/bft.md` §3.9).
//!
//! A fetch runs concurrently with the protocol; only the write of the next decided block waits for it. A view is learned from a
//! block, or from f+1 equal state responses, of which one is from a correct member.

use std::collections::BTreeMap;

use protos::wire::smartbftprotos::StateTransferRequest;
use protos::wire::smartbftprotos::message::Content;
use protos::{BlockNumber, ConsenterId};

use super::membership::Membership;
use super::step::{Snapshot, Step, ticks};
use super::votes::Position;
use super::{Action, Notice};
use crate::bft::options::BftConfig;

/// Minimum number of ticks for which a state response remains valid.
const RESPONSE_TICKS: u64 = 12;
/// Ticks between two syncs. The backoff doubles with each sync that finds no block.
const BACKOFF_MIN: u64 = 2;

#[derive(Clone, Debug, Default)]
pub(super) struct Synchronizer {
    is_scheduled: bool,
    is_fetching: bool,
    is_cancelled: bool,
    /// The first and last blocks received by the current fetch.
    fetched: Option<(BlockNumber, BlockNumber)>,
    finished: u64,
    not_before: u64,
    backoff: u64,
    requested_at: Option<u64>,
    /// The last response from each member, with the tick at which it arrived.
    states: BTreeMap<ConsenterId, (Position, u64)>,
}

impl Synchronizer {
    /// No block may be written during a fetch.
    pub(super) fn is_fetching(&self) -> bool {
        self.is_fetching
    }

    pub(super) fn is_cancelled(&self) -> bool {
        self.is_cancelled
    }

    /// The tick of the last state request to all members.
    pub(super) fn requested_at(&self) -> Option<u64> {
        self.requested_at
    }

    /// The number of finished syncs.
    pub(super) fn finished(&self) -> u64 {
        self.finished
    }

    pub(super) fn retain_members(&mut self, members: &Membership) {
        self.states.retain(|id, _| members.contains(*id));
    }

    /// Schedules a sync. The sync starts after the backoff, so that Byzantine members cannot keep this member busy.
    pub(super) fn schedule(&mut self) {
        self.is_scheduled = true;
    }

    pub(super) fn start_if_due(&mut self, ctx: &mut Step<'_>) -> bool {
        if !self.is_scheduled || ctx.now < self.not_before || self.is_fetching {
            return false;
        }
        (self.is_scheduled, self.is_fetching) = (false, true);
        ctx.notice(Notice::SyncStarted);
        ctx.push(Action::CatchUp);
        true
    }

    /// Ends the fetch early, so that a decided block does not wait for an unresponsive orderer.
    pub(super) fn cancel(&mut self, ctx: &mut Step<'_>) {
        if !std::mem::replace(&mut self.is_cancelled, true) {
            ctx.push(Action::EndCatchUp);
        }
    }

    /// Records a fetched block, and returns whether there is a gap before it.
    pub(super) fn note_fetched(&mut self, number: BlockNumber, tip: BlockNumber) -> bool {
        let (first, previous) = self.fetched.unwrap_or((number, tip));
        self.fetched = Some((first, number));
        number > previous.next()
    }

    pub(super) fn finish(&mut self, old_tip: BlockNumber, new_tip: BlockNumber, ctx: &mut Step<'_>) {
        (self.is_scheduled, self.is_fetching, self.is_cancelled) = (false, false, false);
        self.finished += 1;
        let (first, last) = self.fetched.take().unwrap_or((old_tip.next(), old_tip));
        let fetched = new_tip.0.saturating_sub(old_tip.0);
        ctx.notice(Notice::SyncFinished { fetched, first, last });
        let doubled = (self.backoff * 2).max(BACKOFF_MIN).min(ctx.limits.backoff_ticks);
        self.backoff = if fetched > 0 { BACKOFF_MIN } else { doubled };
        self.not_before = ctx.now + self.backoff;
    }

    /// Requests the states of the other members, subject to a rate limit.
    pub(super) fn request_states(&mut self, members: &Membership, ctx: &mut Step<'_>) {
        let is_due = |at| ctx.now >= at + ctx.limits.state_request_ticks;
        if self.requested_at.is_none_or(is_due) {
            self.request_states_now(members, ctx);
        }
    }

    pub(super) fn request_states_now(&mut self, members: &Membership, ctx: &mut Step<'_>) {
        self.requested_at = Some(ctx.now);
        let request = Content::StateTransferRequest(StateTransferRequest {});
        ctx.broadcast(members.others(), request);
    }

    /// Schedules a sync if f+1 members are ahead. Returns the highest view that f+1 members report for the next sequence.
    pub(super) fn receive_state(
        &mut self,
        state: Snapshot,
        from: ConsenterId,
        reported: Position,
        config: &BftConfig,
        now: u64,
    ) -> Option<u64> {
        self.states.insert(from, (reported, now));
        if state.is_missing_blocks {
            return None;
        }
        let (enough, next) = (config.faulty_max() + 1, state.sequence());
        let max_age = ticks(config.collect_timeout).max(RESPONSE_TICKS);
        let fresh = self.states.values().filter(|(_, at)| now - at <= max_age);
        let fresh = fresh.map(|(position, _)| position);
        // Members of different protocol versions report different sequences for one height, so both kinds count together.
        let is_ahead = |at: &&Position| at.sequence > next || at.sequence == next && at.view > state.running;
        self.is_scheduled |= fresh.clone().filter(is_ahead).count() >= enough;
        let mut views: Vec<_> = fresh.filter(|at| at.sequence == next).map(|at| at.view).collect();
        views.sort_unstable();
        let mut groups = views.chunk_by(|one, other| one == other);
        groups.rfind(|equal| equal.len() >= enough).map(|equal| equal[0])
    }

    /// Polls the other members for their states. Polls frequently while this member has no working leader, and
    /// otherwise only to find out which members are active.
    pub(super) fn tick(
        &mut self,
        state: Snapshot,
        is_leader_late: bool,
        members: &Membership,
        ctx: &mut Step<'_>,
    ) {
        let has_no_leader = !state.is_in_view() || !state.is_leader() && is_leader_late;
        let window = members.activity_ticks();
        if has_no_leader || self.requested_at.is_none_or(|at| ctx.now >= at + window / 2) {
            self.request_states(members, ctx);
        }
        // No message informs a member that it was removed, or that its join block has outdated ids.
        let is_isolated = members.summary(ctx.now).active.len() < members.config().quorum();
        self.is_scheduled |= is_isolated && ctx.now > window.min(RESPONSE_TICKS) || state.is_missing_blocks;
    }
}
