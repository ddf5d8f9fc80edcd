//! The leader's list of active members, which it sends to followers together with the members seen so far
//! (`seen_members`).

use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use protos::wire::etcdraft::ClusterMetadata;
use protos::{BlockNumber, ConsenterId};

use super::Notice;
use super::context::{StepContext, View};
use super::peer_tracker::PeerTracker;
use super::seen_members::SeenMembers;
use crate::raft::wire::{Outgoing, VoteMetadata};

/// The longest interval at which an unchanged list is sent. A restarted follower needs the list to validate membership
/// updates, and lets them wait only a few seconds for it.
const REPEAT_INTERVAL: Duration = Duration::from_secs(3);

/// The list of active members, as sent by a leader or received by a follower.
#[derive(Debug, Default)]
pub(super) struct ActiveList {
    /// On the leader: the current list, and the number of ticks since it changed.
    now: Vec<ConsenterId>,
    stable: u32,
    /// On the leader: the most recently sent list, and when it was sent.
    sent: Vec<ConsenterId>,
    sent_at: u64,
    /// Serialized `etcdraft.ClusterMetadata`, and the members that have received it.
    metadata: Bytes,
    sent_to: Vec<ConsenterId>,
    /// On a follower: the received list, and whether to log the next list even if it is unchanged.
    received: Vec<ConsenterId>,
    repeats_notice: bool,
}

impl ActiveList {
    /// Resets the list after a change of leader.
    pub(super) fn forget(&mut self) {
        *self = Self {
            sent_at: self.sent_at,
            sent_to: std::mem::take(&mut self.sent_to),
            repeats_notice: self.repeats_notice,
            ..Self::default()
        };
    }

    /// Forces the next list to be logged even if it is unchanged, because tools wait for that line after a membership
    /// change.
    pub(super) fn repeat_notice(&mut self) {
        self.repeats_notice = true;
    }

    /// Returns whether to send the list in this tick. The list is sent when it is stable and has either changed or was
    /// last sent an election timeout ago. It is resent because a follower loses it on restart.
    fn is_due(&mut self, list: Vec<ConsenterId>, view: View<'_>) -> bool {
        self.stable = if list == self.now { self.stable + 1 } else { 0 };
        self.now = list;
        // Operators wait for the list of a new channel, which cannot grow once it has all members.
        let is_complete =
            view.apply.tip().number == BlockNumber::GENESIS && self.now.len() == view.members.ids().len();
        let is_stable = is_complete || self.stable >= view.limits.stable_ticks;
        let is_due = self.now != self.sent || view.clock.now - self.sent_at >= view.clock.election;
        if !is_stable || !is_due {
            return false;
        }
        self.sent.clone_from(&self.now);
        self.sent_at = view.clock.now;
        true
    }

    /// Metadata for the next message to `to`, sent once after each change.
    fn metadata_once(&mut self, to: ConsenterId) -> Bytes {
        if self.sent_to.contains(&to) {
            return Bytes::new();
        }
        self.sent_to.push(to);
        self.metadata.clone()
    }

    /// Stores a received list. Returns whether it should be logged.
    fn take(&mut self, active: &[ConsenterId]) -> bool {
        let repeats_notice = std::mem::take(&mut self.repeats_notice);
        if active == self.received && !repeats_notice {
            return false;
        }
        self.received = active.to_vec();
        true
    }

    /// Returns the `ClusterMetadata` to attach to a message. New members receive it with every message until they first
    /// respond.
    pub(super) fn metadata_for(
        &mut self,
        view: View<'_>,
        seen: &SeenMembers,
        tracker: &mut PeerTracker,
        outgoing: &Outgoing,
    ) -> Bytes {
        if view.node.leads() {
            if seen.is_new(outgoing.to) {
                return self.metadata.clone();
            }
            return self.metadata_once(outgoing.to);
        }
        let has_spare_vote = outgoing.is_vote_request && view.node.has_spare_vote(outgoing.to);
        let mut metadata = VoteMetadata { has_spare_vote }.encode_to_vec();
        // Members that still follow the leader ignore an early election, so missing responses prove nothing.
        let is_regular_request = outgoing.is_vote_request && !view.node.has_campaigned_early();
        if is_regular_request && tracker.needs_new_members(view, seen) {
            metadata.extend(Self::encode(view, seen, &tracker.recently_active(view)));
        }
        metadata.into()
    }

    fn encode(view: View<'_>, seen: &SeenMembers, active: &[ConsenterId]) -> Bytes {
        let metadata = ClusterMetadata {
            active_nodes: active.iter().map(|id| id.0).collect(),
            taken_part: Some(seen.to_message(view.node.id())),
        };
        metadata.encode_to_vec().into()
    }

    pub(super) fn tick(
        &mut self,
        view: View<'_>,
        seen: &mut SeenMembers,
        tracker: &PeerTracker,
        ctx: &mut StepContext<'_>,
    ) {
        if !view.node.leads() {
            return;
        }
        let list = tracker.recently_active(view);
        let repeat_ticks = view.clock.to_ticks(REPEAT_INTERVAL);
        if self.is_due(list.clone(), view) {
            seen.mark_later_ids_new(view);
            self.refresh_metadata(view, seen);
            ctx.notice(Notice::ActiveNodes(list));
        } else if list == self.sent && view.clock.now.is_multiple_of(repeat_ticks) {
            self.sent_to.retain(|id| !list.contains(id));
        }
    }

    /// Sends the seen members to all followers again, with the last stable list of active members. That list is empty
    /// at first.
    pub(super) fn refresh_metadata(&mut self, view: View<'_>, seen: &SeenMembers) {
        if view.node.leads() {
            self.metadata = Self::encode(view, seen, &self.sent);
            self.sent_to.clear();
        }
    }

    /// Handles the leader's list of active members.
    pub(super) fn receive(
        &mut self,
        view: View<'_>,
        seen: &mut SeenMembers,
        from: ConsenterId,
        active: Vec<u64>,
        ctx: &mut StepContext<'_>,
    ) {
        if active.is_empty() || view.node.leader() != Some(from) {
            return;
        }
        let active: Vec<_> = active.into_iter().map(ConsenterId).collect();
        let own = view.node.id();
        for id in active.iter().filter(|id| **id != own) {
            seen.mark_seen(*id);
        }
        if self.take(&active) {
            ctx.notice(Notice::ActiveNodesReceived(active));
        }
    }

    /// Whether the leader reports that it receives nothing from `id`.
    pub(super) fn omits(&self, id: ConsenterId) -> bool {
        !self.received.is_empty() && !self.received.contains(&id)
    }

    /// Known active members. Members that the config has removed may still respond, or be in the leader's last list;
    /// they are filtered out.
    pub(super) fn members(&self, view: View<'_>, tracker: &PeerTracker) -> Vec<ConsenterId> {
        let mut active = if view.node.leads() {
            tracker.recently_active(view)
        } else {
            self.received.clone()
        };
        active.retain(|id| view.members.ids().contains(id));
        active
    }
}
