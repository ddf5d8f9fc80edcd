//! Messages of other members (`docs/spec/bft.md` §3.6). Only their sender is known; anything else may be wrong.

use bytes::Bytes;
use protos::ConsenterId;
use protos::wire::smartbftprotos::message::Content;
use protos::wire::smartbftprotos::{Commit, PrePrepare, Prepare};

use super::limits::Limits;
use super::votes::Position;
use super::{BftCore, StepContext};
use crate::bft::signature::made_for;

impl BftCore {
    pub(super) fn received(&mut self, from: ConsenterId, payload: &Bytes, ctx: &mut StepContext<'_>) {
        if from == self.own || self.config.member(from).is_none() {
            return;
        }
        self.monitor.heard(from, self.now);
        match self.limits().read(payload) {
            Ok(content) => self.take_message(from, content, ctx),
            Err(reason) => self.refuse(from, reason, ctx),
        }
    }

    /// The size of the largest consensus message that members can send under the current config.
    pub fn message_bytes_max(&self) -> usize {
        self.limits().message_bytes_max()
    }

    pub(super) fn limits(&self) -> Limits {
        Limits::new(&self.config, self.tip.decision.proposal.payload.len())
    }

    fn take_message(&mut self, from: ConsenterId, content: Content, ctx: &mut StepContext<'_>) {
        if let Some(view) = view_of(&content)
            && from == self.leader()
        {
            self.hear_leader(view, ctx);
        }
        match content {
            Content::PrePrepare(message) => self.receive_proposal(from, message),
            Content::Prepare(vote) => self.receive_prepare(from, vote, ctx),
            Content::Commit(vote) => self.receive_commit(from, vote, ctx),
            Content::ViewChange(ask) => self.asked_for_view(from, ask.next_view, ctx),
            Content::ViewData(signed) => self.view_data(from, signed, ctx),
            Content::NewView(message) => self.new_view(from, message, ctx),
            Content::HeartBeat(heartbeat) => self.heartbeat(from, heartbeat, ctx),
            Content::HeartBeatResponse(response) => self.heartbeat_response(from, response.view, ctx),
            Content::StateTransferRequest(_) => self.send_state(from, ctx),
            Content::StateTransferResponse(response) => self.state_response(from, response, ctx),
        }
    }

    /// A vote or proposal of the running view's leader shows that it is alive. One of a later view shows that this view is
    /// over; one of an earlier view is merely late.
    fn hear_leader(&mut self, view: u64, ctx: &mut StepContext<'_>) {
        if view == self.view.number {
            self.monitor.leader_is_alive(self.now);
        } else if view > self.change.view {
            self.ask_for_states(ctx);
        }
    }

    /// Keeps the proposals of the leader of this view, and of the next one.
    fn receive_proposal(&mut self, from: ConsenterId, mut message: PrePrepare) {
        let at = position(message.view, message.seq);
        let next = self.change.view;
        let is_of_leader = from == self.config.leader(at.view);
        let is_expected = at.view == next || at.view == next.saturating_add(1);
        let is_accepted = self.accepted.as_ref().is_some_and(|accepted| accepted.at == at);
        let is_new = at.sequence > self.last.latest_sequence && !is_accepted;
        if is_of_leader && is_expected && is_new {
            // Without leader rotation they mean nothing.
            message.prev_commit_signatures.clear();
            let bytes_max = self.limits().proposal_bytes.saturating_mul(2);
            self.votes.add_proposal(message, bytes_max);
        }
    }

    fn receive_prepare(&mut self, from: ConsenterId, vote: Prepare, ctx: &mut StepContext<'_>) {
        let (at, is_answer) = (position(vote.view, vote.seq), vote.assist);
        self.note_dissent(from, at, Some(&vote.digest));
        let is_open = at.sequence > self.last.latest_sequence && at.view >= self.change.view;
        let is_new = is_open && self.votes.add_prepare(from, vote);
        if !is_new && !is_answer {
            self.assist(from, at, ctx);
        }
    }

    fn receive_commit(&mut self, from: ConsenterId, vote: Commit, ctx: &mut StepContext<'_>) {
        let (at, is_answer) = (position(vote.view, vote.seq), vote.assist);
        // Members of the reference do not say what it was made for.
        let unsaid = if self.is_in_view() {
            vote.view
        } else {
            self.change.view
        };
        let for_view = vote.signature.as_ref().and_then(made_for).unwrap_or(unsaid);
        let is_new = at.sequence > self.last.latest_sequence && self.votes.add_commit(from, vote, for_view);
        if !is_new && !is_answer {
            self.assist(from, at, ctx);
        }
    }
}

fn position(view: u64, sequence: u64) -> Position {
    Position { view, sequence }
}

/// The view of a vote or proposal. Answers and repetitions have none: members send them also after they have left the view.
fn view_of(content: &Content) -> Option<u64> {
    match content {
        Content::PrePrepare(message) => Some(message.view),
        Content::Prepare(vote) if !vote.assist => Some(vote.view),
        Content::Commit(vote) if !vote.assist => Some(vote.view),
        _ => None,
    }
}
