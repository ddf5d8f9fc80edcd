//! The heartbeat monitor, which detects when the leader has failed or this member has fallen behind (`docs/spec/bft.md`
//! §3.7).

use std::collections::BTreeSet;

use protos::ConsenterId;
use protos::wire::smartbftprotos::message::Content;
use protos::wire::smartbftprotos::{HeartBeat, HeartBeatResponse};

use super::handover::Handover;
use super::membership::Membership;
use super::step::{Snapshot, Step, ticks};
use super::sync::Synchronizer;
use super::votes::Votes;
use crate::bft::Limits;
use crate::bft::options::BftConfig;

/// Times are in ticks.
#[derive(Clone, Debug, Default)]
pub(super) struct Monitor {
    leader_seen_at: u64,
    /// The tick since which the leader has been one sequence ahead.
    behind_since: Option<u64>,
    /// The tick since which the leader has reported the next sequence, which it may or may not have decided.
    maybe_behind_since: Option<u64>,
    last_block_at: u64,
    /// Members that have responded to this leader's heartbeats with a later view.
    in_later_view: BTreeSet<ConsenterId>,
}

impl Monitor {
    pub(super) fn restart(&mut self, now: u64) {
        self.leader_seen_at = now;
        (self.behind_since, self.maybe_behind_since) = (None, None);
        self.in_later_view.clear();
    }

    pub(super) fn note_leader_alive(&mut self, now: u64) {
        self.leader_seen_at = now;
    }

    pub(super) fn note_block(&mut self, now: u64) {
        self.last_block_at = now;
        (self.behind_since, self.maybe_behind_since) = (None, None);
    }

    pub(super) fn block_age(&self, now: u64) -> u64 {
        now - self.last_block_at
    }

    pub(super) fn retain_members(&mut self, members: &Membership) {
        self.in_later_view.retain(|id| members.contains(*id));
    }

    pub(super) fn is_leader_timed_out(&self, timeout_ticks: u64, now: u64) -> bool {
        now - self.leader_seen_at >= timeout_ticks
    }

    /// Whether two heartbeats in a row are missing.
    pub(super) fn is_leader_late(&self, config: &BftConfig, now: u64) -> bool {
        now - self.leader_seen_at >= heartbeat_interval(config).saturating_mul(2)
    }

    pub(super) fn receive_heartbeat(
        &mut self,
        state: Snapshot,
        from: ConsenterId,
        heartbeat: HeartBeat,
        members: &Membership,
        sync: &mut Synchronizer,
        ctx: &mut Step<'_>,
    ) {
        let (view, version) = (state.running, members.version(from));
        if heartbeat.view < view {
            ctx.send(from, Content::HeartBeatResponse(HeartBeatResponse { view }));
        } else if from != state.leader {
            // Only a leader that may have been replaced reacts to another leader's heartbeat.
            if state.leads() && heartbeat.view > view && from == members.config().leader(heartbeat.view) {
                sync.request_states(members, ctx);
            }
        } else if heartbeat.view > view {
            sync.request_states(members, ctx);
        } else if heartbeat.seq > state.sequence_in(version).saturating_add(1) {
            sync.schedule();
        } else {
            self.note_leader_alive(ctx.now);
            let is_behind = heartbeat.seq > state.sequence_in(version);
            self.behind_since = is_behind.then(|| self.behind_since.unwrap_or(ctx.now));
            let may_be_behind = !is_behind && heartbeat.seq.saturating_sub(version.lead()) > state.decided;
            self.maybe_behind_since = may_be_behind.then(|| self.maybe_behind_since.unwrap_or(ctx.now));
        }
    }

    /// Returns true once f+1 members have reported a later view to this leader.
    pub(super) fn receive_response(
        &mut self,
        state: Snapshot,
        from: ConsenterId,
        view: u64,
        config: &BftConfig,
    ) -> bool {
        if !state.leads() || view <= state.running {
            return false;
        }
        self.in_later_view.insert(from);
        let is_replaced = self.in_later_view.len() > config.faulty_max();
        if is_replaced {
            self.in_later_view.clear();
        }
        is_replaced
    }

    /// Whether the leader has been one sequence ahead for too long. Restarts that timeout.
    pub(super) fn take_lag_timeout(&mut self, limits: &Limits, now: u64) -> bool {
        let is_due = self
            .behind_since
            .is_some_and(|since| now >= since + limits.behind_ticks);
        if is_due {
            self.behind_since = Some(now);
        }
        is_due
    }

    /// Whether a sync must check if the leader has decided the sequence that it reports. An idle Fabric leader can report
    /// an undecided sequence forever, so the pauses double.
    pub(super) fn is_lag_check_due(&self, limits: &Limits, now: u64) -> bool {
        let elapsed = self.maybe_behind_since.map_or(0, |since| now - since);
        elapsed.is_multiple_of(limits.behind_ticks) && (elapsed / limits.behind_ticks).is_power_of_two()
    }

    /// Whether the Commits of other members show that they are making progress without this member.
    pub(super) fn is_stalled(
        &self,
        state: Snapshot,
        votes: &Votes,
        config: &BftConfig,
        limits: &Limits,
        now: u64,
    ) -> bool {
        let idle = self.block_age(now);
        let faulty_max = config.faulty_max();
        idle >= limits.stall_ticks && votes.ahead_of(state.position()) > faulty_max
            || idle >= limits.undecided_ticks && votes.committed_from(state.sequence()) > faulty_max
    }
}

/// Sends the leader's heartbeat, unless another broadcast has recently served as one. In version 0, it never has the
/// next sequence, at which a Fabric follower that lacks no block would sync.
pub(super) fn send_heartbeat(state: Snapshot, handover: &Handover, members: &Membership, ctx: &mut Step<'_>) {
    if state.leads() && !state.is_silent && ctx.now >= ctx.heartbeat_at + heartbeat_interval(members.config())
    {
        ctx.heartbeat_at = ctx.now;
        for id in members.others() {
            let sequence = state.decided.saturating_add(members.version(id).lead());
            let (view, seq) = (state.running, handover.heartbeat_sequence(id, sequence));
            ctx.send(id, Content::HeartBeat(HeartBeat { view, seq }));
        }
    }
}

fn heartbeat_interval(config: &BftConfig) -> u64 {
    let count = u32::try_from(config.heartbeat_count).unwrap_or(u32::MAX);
    ticks(config.heartbeat_timeout / count.max(1))
}
