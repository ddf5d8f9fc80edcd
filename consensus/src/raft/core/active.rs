//! Decides which members participate: the leader hears them, and they can acknowledge the next entry (ADR 016).
//!
//! The leader sends its list to the followers, together with the members seen so far (`seen_members`). Other leaders,
//! such as Fabric's, list every member that they hear.

use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use protos::wire::etcdraft::ClusterMetadata;
use protos::{BlockNumber, ConsenterId};

use super::Notice;
use super::context::{StepContext, View};
use super::peer_tracker::PeerTracker;
use super::seen_members::SeenMembers;
use crate::chain::LEADER_DOES_NOT_HEAR;
use crate::raft::wire::{Outgoing, StalledMetadata, VoteMetadata};

/// The longest interval at which an unchanged list is sent. A restarted follower needs the list to validate membership
/// updates, and lets them wait only a few seconds for it.
const REPEAT_INTERVAL: Duration = Duration::from_secs(3);

/// The members that a leader hears.
#[derive(Clone, Debug, Default, PartialEq)]
struct Heard {
    /// The members that participate.
    active: Vec<ConsenterId>,
    /// The members that do not acknowledge entries.
    stalled: Vec<ConsenterId>,
}

impl Heard {
    fn by_leader(view: View<'_>, tracker: &PeerTracker) -> Self {
        let heard = tracker.recently_active(view).into_iter();
        let (stalled, active) = heard.partition(|id| tracker.is_stalled(view, *id));
        Self { active, stalled }
    }

    fn contains(&self, id: ConsenterId) -> bool {
        self.active.contains(&id) || self.stalled.contains(&id)
    }
}

/// Why a follower does not participate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Absence {
    /// The member has not reached the leader since it started.
    Disconnected,
    /// The leader's lists omit the member, although it has not withheld its responses.
    Unheard,
    /// The member does not acknowledge entries, usually because a write to its log is pending.
    Stalled,
}

impl Absence {
    pub(super) fn reason(self) -> &'static str {
        match self {
            Self::Disconnected => {
                "this node has no connection to the leader; next: if this persists, check this node's log for \
                 failed connections"
            }
            Self::Unheard => LEADER_DOES_NOT_HEAR,
            Self::Stalled => {
                "this node does not acknowledge the leader's entries; next: if this persists, check this node's \
                 log, its disk and its link to the leader"
            }
        }
    }
}

/// The list of active members, as sent by a leader or received by a follower.
#[derive(Debug, Default)]
pub(super) struct ActiveList {
    /// On the leader: the current list, and the number of ticks since it changed.
    now: Heard,
    stable: u32,
    /// On the leader: the most recently sent list, and when it was sent.
    sent: Heard,
    sent_at: u64,
    /// Serialized `etcdraft.ClusterMetadata`, and the members that have received it.
    metadata: Bytes,
    sent_to: Vec<ConsenterId>,
    /// On a follower: the received list.
    received: Heard,
    logging: Logging,
    own: OwnStanding,
}

/// When a follower logs a received list.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Logging {
    /// Only if the list has changed.
    #[default]
    OnChange,
    /// The next list is logged even if it is unchanged.
    Next,
}

/// A member's view of its own participation. It outlasts a leader, because a new leader has no list at first.
#[derive(Clone, Copy, Debug, Default)]
struct OwnStanding {
    link: Link,
    /// Ticks for which the received lists have omitted this member without an excuse.
    omitted_ticks: u64,
    /// The log write that this member's responses waited for at the last tick.
    awaited_write: Option<u64>,
    /// Before this tick, an omission may result from responses that this member has withheld.
    excused_until: u64,
}

/// The state of a member's link to the leader in this run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Link {
    /// No leader has heard this run yet. A list alone does not prove that, because it may describe the previous run.
    #[default]
    Unconfirmed,
    /// No leader has heard this run yet, and the transport has no connection to the leader.
    Disconnected,
    /// A leader has listed this member while it was connected, or this member has led.
    Confirmed,
}

/// The time that a leader needs to replace an outdated list.
fn replacement_ticks(view: View<'_>) -> u64 {
    view.clock.election + u64::from(view.limits.stable_ticks)
}

impl ActiveList {
    /// Resets the list after a change of leader.
    pub(super) fn forget(&mut self, view: View<'_>) {
        *self = Self {
            sent_at: self.sent_at,
            sent_to: std::mem::take(&mut self.sent_to),
            logging: self.logging,
            own: self.own,
            ..Self::default()
        };
        if view.node.leads() {
            self.own = OwnStanding {
                link: Link::Confirmed,
                ..OwnStanding::default()
            };
        }
    }

    /// Forces the next list to be logged even if it is unchanged, because tools wait for that line after a membership
    /// change.
    pub(super) fn repeat_notice(&mut self) {
        self.logging = Logging::Next;
    }

    /// Returns whether to send the list in this tick. The list is sent when it is stable and has either changed or was
    /// last sent an election timeout ago. It is resent because a follower loses it on restart.
    fn should_send(&mut self, list: Heard, view: View<'_>) -> bool {
        self.stable = if list == self.now { self.stable + 1 } else { 0 };
        self.now = list;
        let (now, sent) = (&self.now.active, &self.sent.active);
        // Operators wait for the list of a new channel, which cannot grow once it has all members.
        let is_complete =
            view.apply.tip().number == BlockNumber::GENESIS && now.len() == view.members.ids().len();
        // A returning member waits for the list.
        let has_grown = (1..now.len()).contains(&sent.len()) && sent.iter().all(|id| now.contains(id));
        let is_stable = is_complete || has_grown || self.stable >= view.limits.stable_ticks;
        let is_outdated = self.now != self.sent || view.clock.now - self.sent_at >= view.clock.election;
        if !is_stable || !is_outdated {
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

    fn encode(view: View<'_>, seen: &SeenMembers, active: &[ConsenterId]) -> Vec<u8> {
        let metadata = ClusterMetadata {
            active_nodes: active.iter().map(|id| id.0).collect(),
            taken_part: Some(seen.to_message(view.node.id())),
        };
        metadata.encode_to_vec()
    }

    pub(super) fn tick(
        &mut self,
        view: View<'_>,
        seen: &mut SeenMembers,
        tracker: &PeerTracker,
        ctx: &mut StepContext<'_>,
    ) {
        if !view.node.leads() {
            return self.tick_follower(view);
        }
        let repeat_ticks = view.clock.to_ticks(REPEAT_INTERVAL);
        if self.should_send(Heard::by_leader(view, tracker), view) {
            seen.mark_later_ids_new(view);
            self.refresh_metadata(view, seen);
            ctx.notice(Notice::ActiveNodes(self.sent.active.clone()));
        } else if self.now == self.sent && view.clock.now.is_multiple_of(repeat_ticks) {
            self.sent_to.retain(|id| !self.sent.contains(*id));
        }
    }

    /// All responses wait for the log, so a write that lasts a whole tick silences this member.
    fn tick_follower(&mut self, view: View<'_>) {
        let before = std::mem::replace(&mut self.own.awaited_write, view.log.awaited());
        if before.is_some() && before == self.own.awaited_write {
            self.own.excused_until = view.clock.now + 1 + replacement_ticks(view);
        }
        self.own.omitted_ticks += u64::from(self.is_unexcused(view));
    }

    /// Sends the seen members to all followers again, with the last stable list of active members. That list is empty
    /// at first.
    pub(super) fn refresh_metadata(&mut self, view: View<'_>, seen: &SeenMembers) {
        if view.node.leads() {
            let ids = self.sent.stalled.iter().map(|id| id.0).collect();
            let mut metadata = Self::encode(view, seen, &self.sent.active);
            metadata.extend(StalledMetadata { ids }.encode_to_vec());
            self.metadata = metadata.into();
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
        stalled: StalledMetadata,
        ctx: &mut StepContext<'_>,
    ) {
        if active.is_empty() || view.node.leader() != Some(from) {
            return;
        }
        let [active, stalled] = [active, stalled.ids].map(|ids| ids.into_iter().map(ConsenterId).collect());
        let list = Heard { active, stalled };
        let own = view.node.id();
        for id in list.active.iter().filter(|id| **id != own) {
            seen.mark_seen(*id);
        }
        if std::mem::take(&mut self.logging) == Logging::Next || list.active != self.received.active {
            ctx.notice(Notice::ActiveNodesReceived(list.active.clone()));
        }
        if list.contains(own) {
            self.own.omitted_ticks = 0;
        }
        self.received = list;
    }

    /// Asks the transport about its connection to the leader, until a leader has heard this run. Returns whether the
    /// connection has appeared or disappeared.
    pub(super) fn check_connection(
        &mut self,
        view: View<'_>,
        is_connected: impl Fn(ConsenterId) -> bool,
    ) -> bool {
        let Some(leader) = view.node.leader().filter(|_| self.own.link != Link::Confirmed) else {
            return false;
        };
        let link = match (is_connected(leader), self.received.contains(view.node.id())) {
            (false, _) => Link::Disconnected,
            (true, false) => Link::Unconfirmed,
            (true, true) => Link::Confirmed,
        };
        let before = std::mem::replace(&mut self.own.link, link);
        (before == Link::Disconnected) != (link == Link::Disconnected)
    }

    /// Whether the leader reports that it receives nothing from `id`.
    pub(super) fn omits(&self, id: ConsenterId) -> bool {
        !self.received.active.is_empty() && !self.received.contains(id)
    }

    /// Whether the leader omits this member, although the member has not withheld its responses.
    pub(super) fn is_unexcused(&self, view: View<'_>) -> bool {
        self.omits(view.node.id()) && view.clock.now >= self.own.excused_until
    }

    /// Returns why this member does not participate. A list may predate the member's return, so an omission counts only
    /// once the leader has had time to replace that list.
    pub(super) fn absence(&self, view: View<'_>) -> Option<Absence> {
        if self.own.omitted_ticks > replacement_ticks(view) {
            Some(Absence::Unheard)
        } else if self.own.link == Link::Disconnected {
            Some(Absence::Disconnected)
        } else {
            let own = view.node.id();
            let is_excused = self.omits(own) && !self.is_unexcused(view);
            (is_excused || self.received.stalled.contains(&own)).then_some(Absence::Stalled)
        }
    }

    /// Whether the leader may not hear this member, so that submissions must wait. The first lists after a start
    /// usually omit the member, and prove nothing.
    pub(super) fn may_be_unheard(&self, view: View<'_>) -> bool {
        match self.own.link {
            Link::Unconfirmed => false,
            Link::Disconnected => true,
            Link::Confirmed => self.is_unexcused(view),
        }
    }

    /// The members that are known to participate. Members that the config has removed may still respond, or be in the
    /// leader's last list; they are filtered out.
    pub(super) fn members(&self, view: View<'_>, tracker: &PeerTracker) -> Vec<ConsenterId> {
        let mut active = if view.node.leads() {
            Heard::by_leader(view, tracker).active
        } else {
            // Other leaders also list a member that is fetching blocks.
            let takes_part = !view.apply.is_pulling() && self.absence(view).is_none();
            let listed = self.received.active.iter().copied();
            listed.filter(|id| takes_part || *id != view.node.id()).collect()
        };
        active.retain(|id| view.members.ids().contains(id));
        active
    }
}
