//! Decides when a leader's resignation may end its view (`docs/spec/bft.md` §3.8).
//!
//! ```text
//! resignation ──> no more proposals ~~ every member confirms ~~> ViewChange ──> the next view
//! ```
//!
//! A Fabric member deadlocks if its view ends while it delivers a decision. Two of its messages prove that it has
//! finished a sequence: a vote with `assist`, and a state that reports a later sequence. Members that run Ordain need
//! not confirm, and are recognised by the nonce in their Commits. Safety does not depend on any of these claims.

use std::collections::BTreeMap;

use protos::ConsenterId;
use protos::wire::smartbftprotos::Prepare;
use protos::wire::smartbftprotos::message::Content;

use super::membership::Membership;
use super::step::Step;
use crate::bft::signature::signed_view;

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
        if let Content::Commit(vote) = content {
            peer.runs_ordain = Some(vote.signature.as_ref().and_then(signed_view).is_some());
        }
        let finished = match content {
            Content::Commit(vote) if vote.assist => vote.seq,
            Content::StateTransferResponse(state) => state.sequence.saturating_sub(1),
            _ => return,
        };
        peer.finished = peer.finished.max(finished);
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
    /// A prompted member stops voting, so none is prompted unless enough active members have confirmed `sequence`.
    pub(super) fn prompt_complaints(
        &self,
        view: u64,
        sequence: u64,
        members: &Membership,
        ctx: &mut Step<'_>,
    ) {
        let (config, active) = (members.config(), members.summary(ctx.now).active);
        let (mut fabric, ordain): (Vec<_>, Vec<_>) = (1..=members.others().count() as u64)
            .map(|step| config.leader(view.saturating_add(step)))
            .filter(|id| active.contains(id))
            .partition(|id| self.peer(*id).runs_ordain == Some(false));
        fabric.retain(|id| self.peer(*id).finished >= sequence);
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
    /// leader in its role.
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

    fn unconfirmed(&self, sequence: u64, members: &Membership, now: u64) -> Vec<ConsenterId> {
        let mut active = members.summary(now).active;
        active.retain(|id| {
            let peer = self.peer(*id);
            *id != members.own() && peer.runs_ordain != Some(true) && peer.finished < sequence
        });
        active
    }

    fn peer(&self, id: ConsenterId) -> Peer {
        self.peers.get(&id).copied().unwrap_or_default()
    }
}
