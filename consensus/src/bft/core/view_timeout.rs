//! The time that a member gives the next leader to start its view (`docs/spec/bft.md` §3.8).
//!
//! A `NewView` carries a block from each member of a quorum, so no fixed time is enough for every link. Each failed attempt
//! therefore adds its duration to the next timeout. A leader that starts its view late leaves it again before it decides a
//! block, so the start of a view does not end this growth.

use protos::ConsenterId;

use super::pace::transfer_ticks;
use super::step::ticks;
use crate::bft::options::BftConfig;

/// A first attempt gets at most this many view-change timeouts for its blocks, because a faulty leader can use that time too.
const TRANSFER_TIMEOUTS_MAX: u64 = 2;

/// Times are in ticks.
#[derive(Clone, Debug, Default)]
pub(super) struct ViewTimeout {
    /// Expected time for the view data and the `NewView`.
    transfer: u64,
    /// Grows with the longest attempt since the last view that worked.
    extension: u64,
    /// Grows like `extension`, but falls back to `capped_extension` when a member returns.
    own_extension: u64,
    /// Grows by at most one step per attempt, however long the attempt lasts.
    capped_extension: u64,
    /// Duration of the current attempt, excluding outages.
    waited: u64,
    /// The members that were last known to respond.
    responding: Vec<ConsenterId>,
    /// When the current view started. `None` between views, and for the view that was running before a restart.
    started_at: Option<u64>,
}

impl ViewTimeout {
    /// The time for which other members may wait for a view. They may not have seen a member return.
    pub(super) fn ticks(&self, config: &BftConfig) -> u64 {
        self.first_timeout(config) + self.extension
    }

    /// The time for which this member waits for a view.
    pub(super) fn own_ticks(&self, config: &BftConfig) -> u64 {
        self.first_timeout(config) + self.own_extension
    }

    fn first_timeout(&self, config: &BftConfig) -> u64 {
        ticks(config.view_change_timeout) + self.transfer
    }

    /// The time since a view change started the current view.
    pub(super) fn view_age(&self, now: u64) -> Option<u64> {
        self.started_at.map(|at| now - at)
    }

    /// `bytes` is the size of the blocks in this member's view data.
    pub(super) fn expect_blocks(&mut self, bytes: usize, config: &BftConfig) {
        let transfer = transfer_ticks(bytes.saturating_mul(config.quorum() + 1));
        self.transfer = transfer.min(TRANSFER_TIMEOUTS_MAX * ticks(config.view_change_timeout));
    }

    /// The time that the leader gets for `bytes` of other channels on its links. It shares one limit with the start of the
    /// view, so a backlog does not raise the longest delay that a faulty leader can cause.
    pub(super) fn backlog_grace(&self, bytes: usize, config: &BftConfig, now: u64) -> u64 {
        let limit = (1 + TRANSFER_TIMEOUTS_MAX) * ticks(config.view_change_timeout);
        let is_new = |age| age <= limit + ticks(config.complain_timeout);
        let used = if self.view_age(now).is_some_and(is_new) {
            self.waited
        } else {
            0
        };
        transfer_ticks(bytes).min(limit.saturating_sub(used))
    }

    pub(super) fn count_tick(&mut self, responding: Vec<ConsenterId>, config: &BftConfig) {
        self.note_responding(responding, config);
        if self.responding.len() >= config.quorum() {
            self.waited += 1;
        }
    }

    /// A faulty or silent member can respond without requesting a view. If another member returns, this attempt or an
    /// earlier one may therefore have waited for that member instead of a slow link.
    pub(super) fn note_responding(&mut self, responding: Vec<ConsenterId>, config: &BftConfig) {
        if responding.iter().any(|id| !self.responding.contains(id)) {
            self.own_extension = self.capped_extension;
            self.waited = self.waited.min(self.own_ticks(config));
        }
        self.responding = responding;
    }

    /// An idle follower keeps only the extension that this attempt needed. No block will reset it, so a faulty member could
    /// force rotations and add to its own timeout in each. A leader does not know when its `NewView` arrives.
    pub(super) fn enter_view(&mut self, is_idle_follower: bool, now: u64) {
        self.started_at = Some(now);
        if is_idle_follower {
            self.limit_extensions(self.extension_after(self.waited));
        }
    }

    /// While requests are pending, only a block shows that a view works. A faulty member could otherwise reset each leader's
    /// timeout by ending its view late, but before its `NewView` has arrived.
    pub(super) fn reset_if_working(&mut self, is_idle: bool, block_age: u64, config: &BftConfig, now: u64) {
        let has_new_block = Some(block_age) < self.view_age(now);
        if (is_idle || has_new_block) && self.has_lasted(config, now) {
            self.limit_extensions(0);
        }
    }

    /// Whether the view has outlasted the timeouts of the members that were waiting for it.
    fn has_lasted(&self, config: &BftConfig, now: u64) -> bool {
        self.view_age(now) >= Some(2 * self.ticks(config))
    }

    fn limit_extensions(&mut self, limit: u64) {
        self.extension = self.extension.min(limit);
        self.own_extension = self.own_extension.min(limit);
        self.capped_extension = self.capped_extension.min(limit);
    }

    /// Large blocks make the link the probable cause of a long attempt, and each failed attempt expensive.
    fn extension_after(&self, waited: u64) -> u64 {
        let growth = if self.transfer > 0 { 2 } else { 1 };
        growth * waited
    }

    pub(super) fn leave_view(&mut self, has_decided: bool, config: &BftConfig, now: u64) {
        if has_decided {
            self.limit_extensions(0);
        } else if !self.has_lasted(config, now) {
            let needed = self.extension_after(self.waited);
            let step = self.extension_after(self.first_timeout(config) + self.capped_extension);
            self.extension = self.extension.max(needed);
            self.own_extension = self.own_extension.max(needed);
            self.capped_extension = self.capped_extension.max(needed.min(step));
        }
        self.waited = 0;
        self.started_at = None;
    }
}
