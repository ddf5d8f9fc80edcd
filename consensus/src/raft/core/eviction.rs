//! Eviction: a member stops because the channel's config no longer includes it.
//!
//! | condition | when it stops |
//! |---|---|
//! | raft has removed it from the voters (`member`) | at once |
//! | the config in force has another certificate for it | at once: the others reject its messages |
//! | the config in force does not list it | after two election timeouts without a leader: the others may have disconnected it before raft's change arrived |
//! | the newest config of other orderers does not list it | as soon as it has the blocks up to that config |
//! | the channel has another consensus type | after two election timeouts, so that the others can receive the block |
//!
//! Without a leader, a member fetches the newest config of the others: its own may be too old to recognize the leader,
//! or the channel may have another consensus type. It does so every four election timeouts, and immediately if it has no
//! log or a peer uses a newer id. A member removed while it was down is not notified. If it has a log, it acts on a config
//! that does not list it only after `EvictionSuspicion` (`docs/spec/behaviour.md` §5.7).

use protos::BlockNumber;

use super::event::ConfigInForce;
use super::{Action, Notice, RaftCore, StepContext};
use crate::chain::Ended;
use crate::raft::error::StateError;

#[derive(Debug)]
pub(super) struct Eviction {
    /// Ticks without a leader after which it suspects that it was removed.
    suspicion_after: u64,
    asked_at: Option<u64>,
    /// When it last fetched the newest config without that suspicion.
    refreshed_at: Option<u64>,
    /// The newest config does not list this member. It ignores all messages from then on, and writes nothing.
    is_evicted: bool,
    /// Tick at which it ends after a change of consensus type.
    ends_at: Option<u64>,
}

impl Eviction {
    /// Waits at least two election timeouts, within which this member has requested votes. If it was removed, the
    /// others reject the request, and log that it still runs.
    pub(super) fn new(suspicion_after: u64, election_ticks: u64) -> Self {
        Self {
            suspicion_after: suspicion_after.max(2 * election_ticks),
            asked_at: None,
            refreshed_at: None,
            is_evicted: false,
            ends_at: None,
        }
    }

    /// True while the member only fetches the blocks up to its removal.
    pub(super) fn is_evicted(&self) -> bool {
        self.is_evicted
    }

    /// Whether to fetch the newest config now. Repeated after `pause` ticks.
    pub(super) fn asks(&mut self, now: u64, leaderless: u64, pause: u64) -> bool {
        let has_asked = self.asked_at.is_some_and(|at| now - at < pause);
        let is_due = !self.is_evicted && !has_asked && leaderless >= self.suspicion_after;
        if is_due {
            self.asked_at = Some(now);
        }
        is_due
    }
}

impl RaftCore {
    /// Called each tick: ends this member, or fetches the newest config, when due.
    pub(super) fn leave_if_due(&mut self, ctx: &mut StepContext<'_>) {
        let (now, leaderless) = (self.clock.now, self.tracker.leaderless_for(self.clock.now));
        let wait_ticks = 2 * self.election_ticks();
        if self.shutdown.eviction.ends_at.is_some_and(|at| at <= now) {
            self.end(Ended::OtherType, ctx);
        } else if !self.is_listed() && leaderless >= wait_ticks {
            self.leave(ctx);
        } else if self.shutdown.eviction.asks(now, leaderless, wait_ticks) {
            let leaderless = self.clock.time_of(leaderless);
            ctx.notice(Notice::SuspectingEviction { leaderless });
            ctx.push(Action::FetchNewestConfig);
        } else if self.voting.lacks_log() {
            self.refresh_config(self.election_ticks(), ctx);
        } else if leaderless >= 2 * wait_ticks {
            self.refresh_config(2 * wait_ticks, ctx);
        }
    }

    /// Fetches the newest config while there is no leader, at most once in `interval` ticks.
    pub(super) fn refresh_config(&mut self, interval: u64, ctx: &mut StepContext<'_>) {
        let (now, eviction) = (self.clock.now, &mut self.shutdown.eviction);
        let is_due = eviction.refreshed_at.is_none_or(|at| now - at >= interval);
        if is_due && !eviction.is_evicted && !self.tracker.has_leader() && !self.apply.is_pulling() {
            eviction.refreshed_at = Some(now);
            ctx.push(Action::FetchNewestConfig);
        }
    }

    /// Whether the config in force includes this member, under any certificate.
    pub(super) fn is_listed(&self) -> bool {
        self.members.ids.contains(&self.node.id())
    }

    /// Ends this member. Its pending envelopes are saved for when it becomes a member again.
    pub(super) fn leave(&mut self, ctx: &mut StepContext<'_>) {
        self.end(Ended::NotMember, ctx);
    }

    /// A member whose certificate was replaced must restart with the new one. A removed member stays until raft has
    /// removed it, since its vote may be needed for that.
    pub(super) fn leave_if_replaced(&mut self, config: &ConfigInForce, ctx: &mut StepContext<'_>) {
        if self.is_listed() && !config.lists_this_node {
            self.leave(ctx);
        }
    }

    /// Handles the newest config block of the others. Ignored if there is a leader again.
    pub(super) fn compare_with_newest_config(
        &mut self,
        number: BlockNumber,
        lists_this_node: Result<bool, StateError>,
        ctx: &mut StepContext<'_>,
    ) {
        if self.tracker.has_leader() || self.shutdown.eviction.is_evicted {
            return;
        }
        let is_suspecting =
            self.tracker.leaderless_for(self.clock.now) >= self.shutdown.eviction.suspicion_after;
        match lists_this_node {
            Err(error) => ctx.notice(Notice::UnusableConfig {
                number,
                reason: error.to_string(),
            }),
            Ok(true) => {
                if is_suspecting {
                    ctx.notice(Notice::StillMember { number });
                }
                self.fetch_blocks_through(number, ctx);
            }
            Ok(_) if !is_suspecting && !self.voting.lacks_log() => {}
            // The responding orderer may lag behind this member.
            Ok(_) if number <= self.apply.tip().number => {}
            Ok(_) if self.apply.is_busy() => {} // repeated later
            Ok(_) => {
                self.shutdown.eviction.is_evicted = true;
                ctx.notice(Notice::Evicted { number });
                self.pull_to_eviction(number, ctx);
            }
        }
    }

    /// Schedules the end after a change of consensus type.
    pub(super) fn leave_for_other_type(
        &mut self,
        number: BlockNumber,
        kind: String,
        ctx: &mut StepContext<'_>,
    ) {
        ctx.notice(Notice::TypeChanged { number, kind });
        self.shutdown.eviction.ends_at = Some(self.clock.now + 2 * self.election_ticks());
    }
}
