//! Tracks the leader, the addresses and certificates of the peers, and their recent activity.

use std::collections::BTreeMap;

use protos::ConsenterId;

use super::context::{StepContext, View};
use super::lag::Lag;
use super::member::Membership;
use super::seen_members::SeenMembers;
use super::{Action, Notice};
use crate::raft::node::Node;
use crate::transport::Peer;

/// Covers the three ticks that a false alarm can cost, and the election's round trips. A longer time would keep readers
/// on an isolated member.
const SHORT_ELECTION_TICKS: u64 = 5;

/// This member's view of its peers.
#[derive(Debug, Default)]
pub(super) struct PeerTracker {
    pub(super) lag: Lag,
    /// The member to which this leader has last offered leadership.
    offered_to: Option<ConsenterId>,
    /// None before the first [`Action::SetPeers`].
    peers: Option<Vec<Peer>>,
    /// A member that was being removed when the core started.
    removed: Option<Peer>,
    /// Until this tick, members whose certificates were replaced are contacted with their old certificates, because
    /// they may not have the new config yet.
    old_until: u64,
    /// Tick of the last message from each member.
    last_seen: BTreeMap<ConsenterId, u64>,
    /// Tick of the last response from each member. Unlike other messages, it shows that the member hears this one.
    last_response: BTreeMap<ConsenterId, u64>,
    /// The highest commit index in each member's responses.
    reported_commit: BTreeMap<ConsenterId, u64>,
    /// On the leader: the progress of each member's log.
    progress: BTreeMap<ConsenterId, Progress>,
    /// The commit index at the last two ticks, the older first.
    recent_commits: [u64; 2],
    /// The last announced leader, and the tick at which it changed.
    leader: Option<ConsenterId>,
    leader_since: u64,
    /// This member lost its quorum as leader, and no leader has been elected since.
    has_lost_quorum: bool,
    /// Tick of the last vote request without a leader, and whether the request identified new members.
    vote_requested_at: Option<u64>,
    needs_new_members: bool,
    /// Tick of the last ledger comparison.
    compared_at: Option<u64>,
}

/// The last entry that a member has acknowledged, and the tick by which it must acknowledge a later committed entry.
#[derive(Debug)]
struct Progress {
    matched: u64,
    due_at: u64,
}

impl PeerTracker {
    pub(super) fn new(removed: Option<Peer>) -> Self {
        Self {
            removed,
            ..Self::default()
        }
    }

    pub(super) fn record_message(&mut self, from: ConsenterId, now: u64) {
        self.last_seen.insert(from, now);
    }

    /// A response that reports a lower `commit` than an earlier one was overtaken, and proves nothing about the present.
    /// Granted votes and Fabric's responses report 0.
    pub(super) fn record_response(&mut self, from: ConsenterId, commit: u64, now: u64) {
        let highest = self.reported_commit.entry(from).or_default();
        if commit == 0 || commit >= *highest {
            self.last_response.insert(from, now);
        }
        *highest = commit.max(*highest);
    }

    fn was_active_since(&self, id: ConsenterId, since: u64) -> bool {
        self.last_seen.get(&id).is_some_and(|tick| *tick >= since)
    }

    /// Called on each tick. Gives an election timeout to each member that advances or has all committed entries.
    pub(super) fn track_progress(&mut self, view: View<'_>) {
        self.recent_commits = [self.recent_commits[1], view.node.commit()];
        if !view.node.leads() {
            return;
        }
        let due_at = view.clock.now + view.clock.election;
        self.progress.retain(|id, _| view.node.is_voter(*id));
        for &id in view.node.voters() {
            if !self.progress.contains_key(&id) || self.waiting_for(view, id).is_none() {
                let matched = view.node.matched(id);
                self.progress.insert(id, Progress { matched, due_at });
            }
        }
    }

    /// A member that needs a snapshot drops all entries until it has fetched the snapshot's blocks.
    pub(super) fn note_snapshot(&mut self, view: View<'_>, to: ConsenterId) {
        let matched = view.node.matched(to);
        self.progress.insert(to, Progress { matched, due_at: 0 });
    }

    /// Returns the recorded progress of a follower that has not advanced since, although it lacks committed entries.
    fn waiting_for(&self, view: View<'_>, id: ConsenterId) -> Option<&Progress> {
        let matched = view.node.matched(id);
        let is_behind = id != view.node.id() && matched < view.node.commit();
        self.progress
            .get(&id)
            .filter(|progress| is_behind && progress.matched == matched)
    }

    /// Whether a member that this leader hears cannot acknowledge the next entry.
    pub(super) fn is_stalled(&self, view: View<'_>, id: ConsenterId) -> bool {
        let (now, election) = (view.clock.now, view.clock.election);
        let responds =
            id == view.node.id() || self.last_response.get(&id).is_some_and(|at| now - at <= election);
        !responds
            || self
                .waiting_for(view, id)
                .is_some_and(|progress| progress.due_at < now)
    }

    /// Whether there is a leader, as last announced.
    pub(super) fn has_leader(&self) -> bool {
        self.leader.is_some()
    }

    /// Ticks without a leader.
    pub(super) fn leaderless_for(&self, now: u64) -> u64 {
        match self.leader {
            Some(_) => 0,
            None => now - self.leader_since,
        }
    }

    /// While a majority responds, the member with the newest log may still be waiting for its election timeout.
    pub(super) fn has_outage(&self, view: View<'_>) -> bool {
        let has_majority = self.responsive(view).len() > view.members.ids().len() / 2;
        let ticks_max = SHORT_ELECTION_TICKS + if has_majority { view.clock.election } else { 0 };
        self.has_lost_quorum || self.leaderless_for(view.clock.now) > ticks_max
    }

    /// Updates the tracked leader from raft. Returns whether the leader has changed.
    pub(super) fn follow(&mut self, view: View<'_>, ctx: &mut StepContext<'_>) -> bool {
        let (from, to) = (self.leader, view.node.leader());
        if from == to {
            return false;
        }
        self.leader = to;
        self.offered_to = None;
        self.progress.clear();
        self.leader_since = view.clock.now;
        self.vote_requested_at = None;
        self.needs_new_members = false;
        self.has_lost_quorum &= to.is_none();
        ctx.notice(Notice::LeaderChanged { from, to });
        let members = view.members.ids().len();
        if to.is_none() && members <= 2 {
            ctx.notice(Notice::NoLeader { members });
        }
        true
    }

    /// Whether messages from `id` are accepted.
    pub(super) fn has(&self, id: ConsenterId) -> bool {
        self.ids().any(|peer| peer == id)
    }

    pub(super) fn ids(&self) -> impl Iterator<Item = ConsenterId> {
        self.peers.iter().flatten().map(|peer| peer.id)
    }

    pub(super) fn keep_old_until(&mut self, tick: u64) {
        self.old_until = tick;
    }

    /// True in the tick in which old certificates expire.
    pub(super) fn old_certificates_expire(&self, now: u64) -> bool {
        now == self.old_until
    }

    /// Returns the new list if it has changed. Members stay connected until raft has removed them from its voters.
    pub(super) fn update_peers(&mut self, members: &Membership, node: &Node, now: u64) -> Option<Vec<Peer>> {
        let mut peers: Vec<_> = members.iter().filter(|member| member.id != node.id()).collect();
        for old in self.peers.as_deref().unwrap_or(self.removed.as_slice()) {
            match peers.iter_mut().find(|peer| peer.id == old.id) {
                Some(listed) if now < self.old_until => listed.clone_from(old),
                None if node.is_voter(old.id) => peers.push(old.clone()),
                Some(_) | None => {}
            }
        }
        if self.peers.as_ref() == Some(&peers) {
            return None;
        }
        self.peers = Some(peers.clone());
        Some(peers)
    }

    pub(super) fn lose_quorum(&mut self, ctx: &mut StepContext<'_>) {
        self.has_lost_quorum = true;
        ctx.notice(Notice::QuorumLost);
    }

    /// Returns the members that were active within the last election timeout, starting with this member.
    pub(super) fn recently_active(&self, view: View<'_>) -> Vec<ConsenterId> {
        let since = view.clock.now.saturating_sub(view.clock.election);
        let others = self.ids();
        let active = others.filter(|id| self.was_active_since(*id, since));
        std::iter::once(view.node.id()).chain(active).collect()
    }

    /// The recently active members of the current config, including this one.
    pub(super) fn responsive(&self, view: View<'_>) -> Vec<ConsenterId> {
        let mut active = self.recently_active(view);
        active.retain(|id| view.members.ids().contains(id));
        active
    }

    /// Whether a follower can take over without delay. It may lack the newest entries, because under load the faster
    /// followers commit each entry before its acknowledgement arrives.
    pub(super) fn is_up_to_date(&self, view: View<'_>, id: ConsenterId) -> bool {
        let since = view.clock.now.saturating_sub(2 * view.clock.heartbeat);
        self.last_response.get(&id) >= Some(&since) && view.node.matched(id) >= self.recent_commits[0]
    }

    /// Returns the best successor: a recently active member that is also in the new config. A preferred member wins if
    /// it is up to date, and otherwise the longest log.
    pub(super) fn successor(
        &self,
        view: View<'_>,
        prefers: impl Fn(ConsenterId) -> bool,
    ) -> Option<ConsenterId> {
        let own = view.node.id();
        let active = self.recently_active(view);
        let fit = active
            .into_iter()
            .filter(|id| *id != own && view.node.is_voter(*id) && view.members.ids().contains(id));
        // Ties go round the ids, so that repeated transfers get past members that cannot lead either.
        let first = self.offered_to.unwrap_or(own).0.wrapping_add(1);
        fit.max_by_key(|id| {
            (
                prefers(*id) && self.is_up_to_date(view, *id),
                view.node.matched(*id),
                std::cmp::Reverse(id.0.wrapping_sub(first)),
            )
        })
    }

    /// Chooses and announces the member to which leadership is transferred next.
    pub(super) fn next_offer(
        &mut self,
        view: View<'_>,
        prefers: impl Fn(ConsenterId) -> bool,
        ctx: &mut StepContext<'_>,
    ) -> Option<ConsenterId> {
        let to = self.successor(view, prefers)?;
        self.offered_to = Some(to);
        ctx.notice(Notice::TransferringLeadership { to });
        Some(to)
    }

    /// Periodically compares this node's ledger with the ledger of a member whose messages contradict committed
    /// entries, because the channel may have forked.
    pub(super) fn suspect_fork(&mut self, view: View<'_>, member: ConsenterId, ctx: &mut StepContext<'_>) {
        let (now, interval) = (view.clock.now, 4 * view.clock.election);
        let is_due = self.compared_at.is_none_or(|at| now - at >= interval);
        if let Some(with) = view.members.get(member).filter(|_| is_due) {
            self.compared_at = Some(now);
            ctx.push(Action::FindFork { with });
        }
    }

    /// Without a leader, compares ledgers with each member in turn. A member that has detected the fork has stopped,
    /// and sends no contradicting messages any more.
    pub(super) fn compare_while_leaderless(&mut self, view: View<'_>, ctx: &mut StepContext<'_>) {
        let (now, interval) = (view.clock.now, 4 * view.clock.election);
        if self.leaderless_for(now) < interval {
            return;
        }
        let own = view.node.id();
        let others: Vec<_> = view.members.ids().iter().filter(|id| **id != own).collect();
        let turns = usize::try_from(now / interval).unwrap_or_default();
        if let Some(next) = turns.checked_rem(others.len()) {
            self.suspect_fork(view, *others[next], ctx);
        }
    }

    /// Returns why there is no leader, and whether the quorum is known to be lost.
    pub(super) fn no_leader_reason(&self, view: View<'_>) -> (String, bool) {
        let members = view.members.ids().len();
        let responding = self.responsive(view).len();
        let quorum = configtx::raft::quorum(members);
        if responding < quorum {
            let waited = self.leaderless_for(view.clock.now);
            let is_known = self.has_lost_quorum || waited >= 2 * view.clock.election;
            let reason = format!("{responding} of {members} consenters are responding, {quorum} are needed");
            return (reason, is_known);
        }
        let is_absent =
            |id: &&ConsenterId| view.members.get(**id).is_none() && !self.recently_active(view).contains(id);
        if let Some(removed) = view.node.voters().iter().find(is_absent) {
            let reason = format!(
                "the removal of member {removed} is not complete: start or restart its node, and start the consenters \
                 that are down (docs/operating/recover.md#an-interrupted-removal)"
            );
            return (reason, false);
        }
        ("an election is in progress".to_owned(), false)
    }

    /// Returns whether vote requests should identify new members. They do so only if too few other members responded to
    /// the last request, because a member that was down may have an incomplete list of participants.
    pub(super) fn needs_new_members(&mut self, view: View<'_>, seen: &SeenMembers) -> bool {
        let now = view.clock.now;
        if self.vote_requested_at != Some(now) {
            let before = self.vote_requested_at.replace(now);
            self.needs_new_members =
                before.is_some_and(|before| self.is_missing_responses(view, seen, before));
        }
        self.needs_new_members
    }

    /// Returns whether less than a majority of raft's voters are past participants that have responded after tick
    /// `since`. Voters may outnumber the config's members during a removal.
    fn is_missing_responses(&self, view: View<'_>, seen: &SeenMembers, since: u64) -> bool {
        let own = view.node.id();
        let responses =
            |id: &&ConsenterId| **id == own || (!seen.is_new(**id) && self.was_active_since(**id, since));
        let voters = view.node.voters();
        voters.iter().filter(responses).count() <= voters.len() / 2
    }

    /// Whether to campaign again with new members, because too few others have responded in time.
    pub(super) fn should_campaign_with_new_members(&self, view: View<'_>, seen: &SeenMembers) -> bool {
        let requested_at = self.vote_requested_at.filter(|_| !self.needs_new_members);
        let is_due =
            |at| view.clock.now == at + 2 * view.clock.heartbeat && self.is_missing_responses(view, seen, at);
        requested_at.is_some_and(is_due) && view.node.voters().iter().any(|id| seen.is_new(*id))
    }
}
