//! Decides when a view may end, so that no Fabric member is interrupted in a decision (`docs/spec/bft.md` §3.7, §3.8).
//!
//! ```text
//! resignation ──> no more proposals ~~ every member confirms ~~> ViewChange ──> the next view
//! ```
//!
//! Before v3.1.6, a Fabric member deadlocks if its view ends while it delivers a decision. Two of its messages prove that it has
//! finished a sequence: a vote with `assist`, and a state that reports a later sequence. Members that run Ordain need
//! not confirm, and are recognised by the nonce in their Commits. Safety does not depend on any of these claims.
//!
//! Whatever the cause of a view change, a Fabric member that has not confirmed is *spared*: it is sent no `ViewChange`.

use std::collections::BTreeMap;

use protos::ConsenterId;
use protos::wire::smartbftprotos::Prepare;
use protos::wire::smartbftprotos::message::Content;

use super::membership::Membership;
use super::step::{Snapshot, Step, ticks};
use crate::bft::options::BftConfig;
use crate::bft::signature::signed_view;

/// The longest resend interval for the first sequence of a view, if a member runs Fabric.
const FIRST_RESEND_TICKS: u64 = 4;

#[derive(Clone, Debug, Default)]
pub(super) struct Handover {
    peers: BTreeMap<ConsenterId, Peer>,
    phase: Phase,
}

#[derive(Clone, Copy, Debug, Default)]
struct Peer {
    /// `None` until the member has sent a Commit.
    runs_ordain: Option<bool>,
    /// The highest sequence that the member has confirmed.
    finished: u64,
    /// At most one above the sequence that the member would report.
    next: u64,
    /// The ticks for which the member has responded during the current view change.
    waited: u64,
    /// The transport currently reports that the member's connections are gone.
    is_lost: bool,
}

impl Peer {
    fn runs_fabric(self) -> bool {
        self.runs_ordain == Some(false)
    }

    /// A Fabric member whose process has ended has no decision to finish.
    fn is_live_fabric(self) -> bool {
        self.runs_fabric() && !self.is_lost
    }
}

/// Times are in ticks.
#[derive(Clone, Copy, Debug, Default)]
enum Phase {
    #[default]
    Idle,
    Confirming {
        until: u64,
        asked_at: Option<u64>,
    },
    /// The other members may still be waiting for their own confirmations.
    Requested {
        until: u64,
    },
}

/// The next step of a handover.
pub(super) enum HandoverStep {
    /// Ask these members to confirm.
    Ask(Vec<ConsenterId>),
    RequestNextView,
}

impl Handover {
    pub(super) fn note_message(&mut self, from: ConsenterId, content: &Content) {
        let peer = self.peers.entry(from).or_default();
        match content {
            Content::Commit(vote) => {
                peer.runs_ordain = Some(vote.signature.as_ref().and_then(signed_view).is_some());
                peer.next = peer.next.max(vote.seq);
                peer.finished = peer.finished.max(if vote.assist { vote.seq } else { 0 });
            }
            Content::StateTransferResponse(state) => {
                peer.next = state.sequence.saturating_add(1);
                peer.finished = peer.finished.max(state.sequence.saturating_sub(1));
            }
            _ => {}
        }
    }

    pub(super) fn note_lost(&mut self, lost: &[ConsenterId]) {
        for (id, peer) in &mut self.peers {
            peer.is_lost = lost.contains(id);
        }
    }

    /// Limits the `sequence` of a heartbeat to `id`. Heartbeats overtake votes, and a gap of two makes a Fabric member sync
    /// immediately, while it may still be deciding. At a gap of one, it syncs only after ten seconds without progress.
    pub(super) fn heartbeat_sequence(&self, id: ConsenterId, sequence: u64) -> u64 {
        let peer = self.peer(id);
        if peer.runs_ordain == Some(true) {
            sequence
        } else {
            sequence.min(peer.next)
        }
    }

    /// The ticks after which a round's messages are repeated. Fabric drops those that arrive before it has started their
    /// view, and the quorum may need it.
    pub(super) fn resend_ticks(&self, state: Snapshot, config: &BftConfig) -> u64 {
        let interval = ticks(config.resend_interval);
        let is_first_round = state.is_in_view() && state.reported_sequence > state.decided;
        if is_first_round && self.peers.values().any(|peer| peer.is_live_fabric()) {
            interval.min(FIRST_RESEND_TICKS)
        } else {
            interval
        }
    }

    /// The Fabric members that have not confirmed `sequence`. A member that responds may be unable to confirm, and the
    /// quorum may need it, so it is spared for only one view-change timeout.
    pub(super) fn spared(&self, sequence: u64, config: &BftConfig) -> Vec<ConsenterId> {
        let peers = self.peers.iter().filter(|(_, peer)| {
            peer.is_live_fabric()
                && peer.finished < sequence
                && peer.waited < ticks(config.view_change_timeout)
        });
        peers.map(|(id, _)| *id).collect()
    }

    pub(super) fn count_tick(&mut self, is_changing_view: bool, members: &Membership, ctx: &Step<'_>) {
        let since = ctx.now.saturating_sub(ctx.limits.state_request_ticks);
        for (id, peer) in &mut self.peers {
            let waited = peer.waited + u64::from(members.is_seen_since(*id, since));
            peer.waited = if is_changing_view { waited } else { 0 };
        }
    }

    pub(super) fn retain_members(&mut self, members: &Membership) {
        self.peers.retain(|id, _| members.contains(*id));
    }

    /// Makes Fabric members complain, if too few members run Ordain for Fabric to join their requests. Otherwise Fabric would
    /// end the view at a timeout, when this leader may be back and proposing.
    ///
    /// A Fabric member complains if its leader sends a vote for another view, and handles that vote between two decisions.
    /// The vote cannot count anywhere, because no proposal has sequence 0. A later view also makes the member sync, so
    /// it is used only in view 0, and the successor comes first: the next view cannot start without it.
    ///
    /// A prompted member stops voting and sends its request to all members, so none is prompted unless all have confirmed
    /// `sequence`.
    pub(super) fn prompt_complaints(
        &self,
        view: u64,
        sequence: u64,
        members: &Membership,
        ctx: &mut Step<'_>,
    ) {
        if !self.unconfirmed(sequence, members, ctx.now).is_empty() {
            return;
        }
        let (config, active) = (members.config(), members.summary(ctx.now).active);
        let (fabric, ordain): (Vec<_>, Vec<_>) = (1..=members.others().count() as u64)
            .map(|step| config.leader(view.saturating_add(step)))
            .filter(|id| active.contains(id))
            .partition(|id| self.peer(*id).runs_fabric());
        let requests = ordain.len() + 1;
        let missing = config.quorum().saturating_sub(requests + 1);
        for id in fabric.get(..missing).unwrap_or_default() {
            let vote = Prepare {
                view: view.checked_sub(1).unwrap_or(1),
                assist: true,
                ..Prepare::default()
            };
            ctx.send(*id, Content::Prepare(vote));
        }
    }

    pub(super) fn begin(&mut self, ctx: &Step<'_>) {
        if !matches!(self.phase, Phase::Confirming { .. }) {
            let (until, asked_at) = (ctx.now + ctx.limits.handover_ticks, None);
            self.phase = Phase::Confirming { until, asked_at };
        }
    }

    pub(super) fn end(&mut self) {
        self.phase = Phase::Idle;
    }

    /// While this is true, the leader proposes nothing, because a new decision would void the confirmations.
    pub(super) fn is_running(&self) -> bool {
        !matches!(self.phase, Phase::Idle)
    }

    pub(super) fn has_requested(&self) -> bool {
        matches!(self.phase, Phase::Requested { .. })
    }

    /// `sequence` is the last one that the view may decide. The wait has a limit, so that a faulty member cannot keep a
    /// leader in its role. The request then omits the spared members.
    pub(super) fn advance(
        &mut self,
        sequence: u64,
        members: &Membership,
        ctx: &Step<'_>,
    ) -> Option<HandoverStep> {
        match self.phase {
            Phase::Confirming { until, asked_at } => {
                let unconfirmed = self.unconfirmed(sequence, members, ctx.now);
                if unconfirmed.is_empty() || ctx.now >= until {
                    let until = ctx.now + 2 * ctx.limits.handover_ticks;
                    self.phase = Phase::Requested { until };
                    return Some(HandoverStep::RequestNextView);
                }
                let now = Some(ctx.now);
                self.phase = Phase::Confirming { until, asked_at: now };
                return (asked_at != now).then_some(HandoverStep::Ask(unconfirmed));
            }
            Phase::Requested { until } if ctx.now >= until => self.end(),
            _ => {}
        }
        None
    }

    /// A Fabric member that has fallen silent may only be slow, so it must confirm too.
    fn unconfirmed(&self, sequence: u64, members: &Membership, now: u64) -> Vec<ConsenterId> {
        let active = members.summary(now).active;
        let unconfirmed = members.others().filter(|id| {
            let peer = self.peer(*id);
            let may_run_fabric =
                peer.is_live_fabric() || peer.runs_ordain != Some(true) && active.contains(id);
            may_run_fabric && peer.finished < sequence
        });
        unconfirmed.collect()
    }

    fn peer(&self, id: ConsenterId) -> Peer {
        self.peers.get(&id).copied().unwrap_or_default()
    }
}
