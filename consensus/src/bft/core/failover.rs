//! Decides when the loss of the leader's connections is a reason to complain (ADR 035).
//!
//! The result is an ordinary complaint, whose sender keeps voting, so a false report cannot affect safety.

use std::collections::BTreeMap;

use protos::ConsenterId;

use super::membership::Membership;
use super::step::Snapshot;

/// The leader must be lost at this many consecutive ticks. The delay outlasts a reconnection, and lets the survivors decide
/// an interrupted block, which would take much longer in a new view.
const LOST_TICKS: u64 = 2;

#[derive(Clone, Debug, Default)]
pub(super) struct Failover {
    /// The tick after which the transport first reported each lost peer.
    lost_since: BTreeMap<ConsenterId, u64>,
}

impl Failover {
    pub(super) fn set_lost(&mut self, lost: &[ConsenterId], now: u64) {
        self.lost_since.retain(|id, _| lost.contains(id));
        for id in lost {
            self.lost_since.entry(*id).or_insert(now);
        }
    }

    pub(super) fn is_lost(&self, id: ConsenterId) -> bool {
        self.lost_since.contains_key(&id)
    }

    /// Whether the leader seems to have crashed, and the next view could start.
    pub(super) fn is_leader_lost(&self, state: Snapshot, members: &Membership, now: u64) -> bool {
        let since = self.lost_since.get(&state.leader);
        if since.is_none_or(|since| now < since + LOST_TICKS) {
            return false;
        }
        // Only a leader that has been heard can fall silent, because any other may still be starting.
        let has_fallen_silent =
            members.is_seen_since(state.leader, 0) && !members.is_seen_since(state.leader, now - 1);
        let config = members.config();
        // A reachable member must also be active, because a frozen member keeps its connections.
        let active = members.summary(now).active;
        let is_reachable = |id: &ConsenterId| active.contains(id) && !self.is_lost(*id);
        has_fallen_silent
            && is_reachable(&config.leader(state.running.saturating_add(1)))
            && members.others().filter(is_reachable).count() + 1 >= config.quorum()
    }
}
