//! Eviction: a member stops because the channel's config no longer includes it.
//!
//! | condition | when it stops |
//! |---|---|
//! | raft has removed it from the voters (`ledger`) | immediately |
//! | the current config has another certificate for it | immediately: the others reject its messages |
//! | the current config does not list it, and the quorum is unchanged | after two election timeouts without a leader: the others may have disconnected it before raft's change arrived |
//! | the current config does not list it, and its vote may be needed | likewise, but only once another orderer has a later block, or has had the config block for `EvictionSuspicion` |
//! | the newest config of other orderers does not list it | as soon as it has the blocks up to that config |
//! | the channel has another consensus type | after two election timeouts, so that the others can receive the block |
//!
//! Without a leader, a member fetches the newest config from other orderers, because its own config may be too old to
//! recognize the leader, or the channel may have changed its consensus type. The member fetches the config every four
//! election timeouts, and immediately if it has no log or a peer uses a newer id. A member that was removed while it
//! was down is not notified. A member with a log acts on a config that excludes it only after `EvictionSuspicion` has
//! elapsed (`docs/spec/behaviour.md` §5.7).
//!
//! A member that hears its leader but is not heard also fetches the newest config, which may have the leader's new address.

use protos::{BlockNumber, Height};

use super::active::ActiveList;
use super::context::{StepContext, View};
use super::peer_tracker::PeerTracker;
use super::voting::VotingState;
use super::{Action, Notice};
use crate::chain::Ended;
use crate::raft::error::StateError;
use crate::raft::membership::needs_removed_member;

#[derive(Debug)]
pub(super) struct Eviction {
    /// Ticks without a leader after which the member suspects eviction.
    suspicion_after: u64,
    fetched_at: Option<u64>,
    /// Tick of the last config fetch that was not triggered by eviction suspicion.
    refreshed_at: Option<u64>,
    /// Ticks for which the leader has reported this member as inactive.
    unheard: u64,
    /// The newest config does not list this member. From then on, the member ignores all messages and writes nothing.
    is_evicted: bool,
    /// Tick at which the core stops after a change of consensus type.
    ends_at: Option<u64>,
    /// Tick from which the others no longer need the vote of this removed member.
    released_at: u64,
}

impl Eviction {
    /// The suspicion timeout is at least two election timeouts, so that this member requests votes first. If it was
    /// removed, its peers reject the request and log that it is still running.
    pub(super) fn new(suspicion_after: u64, election_ticks: u64) -> Self {
        Self {
            suspicion_after: suspicion_after.max(2 * election_ticks),
            fetched_at: None,
            refreshed_at: None,
            unheard: 0,
            is_evicted: false,
            ends_at: None,
            released_at: u64::MAX,
        }
    }

    pub(super) fn set_suspicion(&mut self, suspicion_after: u64, election_ticks: u64) {
        self.suspicion_after = Self::new(suspicion_after, election_ticks).suspicion_after;
    }

    /// True while the member only fetches the blocks up to its removal.
    pub(super) fn is_evicted(&self) -> bool {
        self.is_evicted
    }

    /// Returns whether to fetch the newest config now. The fetch is repeated after `interval` ticks.
    pub(super) fn should_fetch(&mut self, now: u64, leaderless: u64, interval: u64) -> bool {
        let fetched_recently = self.fetched_at.is_some_and(|at| now - at < interval);
        let is_due = !self.is_evicted && !fetched_recently && leaderless >= self.suspicion_after;
        if is_due {
            self.fetched_at = Some(now);
        }
        is_due
    }

    /// Called on each tick to fetch the newest config when due. Returns the reason if this member must stop.
    pub(super) fn tick(
        &mut self,
        view: View<'_>,
        tracker: &PeerTracker,
        voting: &VotingState,
        ctx: &mut StepContext<'_>,
    ) -> Option<Ended> {
        let (now, leaderless) = (view.clock.now, tracker.leaderless_for(view.clock.now));
        let wait_ticks = 2 * view.clock.election;
        if self.ends_at.is_some_and(|at| at <= now) {
            return Some(Ended::OtherType);
        } else if !view.is_listed() && leaderless >= wait_ticks {
            if self.released_at <= now || !needs_removed_member(view.members.ids().len()) {
                return Some(Ended::NotMember);
            } else if leaderless.is_multiple_of(wait_ticks) {
                ctx.push(Action::FetchHeight(view.members.iter().collect()));
            }
        } else if self.should_fetch(now, leaderless, wait_ticks) {
            let leaderless = view.clock.to_duration(leaderless);
            ctx.notice(Notice::SuspectingEviction { leaderless });
            ctx.push(Action::FetchNewestConfig);
        } else if voting.is_missing_log() {
            self.refresh_config(view, tracker, view.clock.election, ctx);
        } else if leaderless >= 2 * wait_ticks {
            self.refresh_config(view, tracker, 2 * wait_ticks, ctx);
        }
        None
    }

    /// A block after the config block proves that raft has removed this member. An idle channel gives no such proof.
    pub(super) fn compare_height(&mut self, view: View<'_>, height: Height) {
        let own = Height::of_tip(view.apply.tip().number);
        if height >= own {
            let delay = if height > own { 0 } else { self.suspicion_after };
            self.released_at = self.released_at.min(view.clock.now.saturating_add(delay));
        }
    }

    /// Fetches the newest config while there is no leader, at most once in `interval` ticks.
    pub(super) fn refresh_config(
        &mut self,
        view: View<'_>,
        tracker: &PeerTracker,
        interval: u64,
        ctx: &mut StepContext<'_>,
    ) {
        let now = view.clock.now;
        let is_due = self.refreshed_at.is_none_or(|at| now - at >= interval);
        if is_due && !self.is_evicted && !tracker.has_leader() && !view.apply.is_pulling() {
            self.refreshed_at = Some(now);
            ctx.push(Action::FetchNewestConfig);
        }
    }

    /// Called on each tick. Fetches the newest config every two election timeouts while the leader does not hear this member.
    pub(super) fn refresh_config_if_unheard(
        &mut self,
        view: View<'_>,
        active: &ActiveList,
        ctx: &mut StepContext<'_>,
    ) {
        if !active.is_unexcused(view) {
            self.unheard = 0;
            return;
        }
        self.unheard += 1;
        if self.unheard.is_multiple_of(2 * view.clock.election) && !view.apply.is_pulling() {
            ctx.push(Action::FetchNewestConfig);
        }
    }

    /// Handles the newest config block from other orderers. Returns whether to fetch the blocks up to that config block.
    pub(super) fn compare_with_newest_config(
        &mut self,
        view: View<'_>,
        tracker: &PeerTracker,
        voting: &VotingState,
        number: BlockNumber,
        lists_this_node: Result<bool, StateError>,
        ctx: &mut StepContext<'_>,
    ) -> bool {
        if self.is_evicted {
            return false;
        } else if tracker.has_leader() {
            return self.unheard > 0 && matches!(lists_this_node, Ok(true));
        }
        let is_suspecting = tracker.leaderless_for(view.clock.now) >= self.suspicion_after;
        match lists_this_node {
            Err(error) => ctx.notice(Notice::UnusableConfig {
                number,
                reason: error.to_string(),
            }),
            Ok(true) => {
                if is_suspecting {
                    ctx.notice(Notice::StillMember { number });
                }
                return true;
            }
            Ok(_) if !is_suspecting && !voting.is_missing_log() => {}
            // The responding orderer may lag behind this member.
            Ok(_) if number <= view.apply.tip().number => {}
            Ok(_) if view.apply.is_busy() => {} // retried later
            Ok(_) => {
                self.is_evicted = true;
                ctx.notice(Notice::Evicted { number });
            }
        }
        self.is_evicted
    }

    /// Schedules shutdown after a change of consensus type.
    pub(super) fn schedule_end(
        &mut self,
        view: View<'_>,
        number: BlockNumber,
        kind: String,
        ctx: &mut StepContext<'_>,
    ) {
        ctx.notice(Notice::TypeChanged { number, kind });
        self.ends_at = Some(view.clock.now + 2 * view.clock.election);
    }
}
