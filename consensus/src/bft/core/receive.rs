//! Dispatches messages from other members (`docs/spec/bft.md` §3.6). Only the sender is authenticated.

use bytes::Bytes;
use protos::ConsenterId;
use protos::wire::smartbftprotos::message::Content;
use protos::wire::smartbftprotos::{SignedViewData, StateTransferResponse};

use super::step::Step;
use super::votes::Position;
use super::{BftCore, Notice};
use crate::bft::outline::{Outline, Version};
use crate::bft::proposal::view_metadata;
use crate::bft::request::Request;

impl BftCore {
    pub(super) fn receive_request(&mut self, from: ConsenterId, request: Request, ctx: &mut Step<'_>) {
        let id = request.id;
        match self.pool.add_forwarded(from, request, &self.members, ctx) {
            Ok(true) if from == self.members.own() => self.forwarder.enqueue([id]),
            Ok(_) => {}
            Err(error) => self.members.refuse(from, &error, ctx),
        }
    }

    pub(super) fn receive(&mut self, from: ConsenterId, payload: &Bytes, ctx: &mut Step<'_>) {
        if from == self.members.own() || !self.members.contains(from) {
            return;
        }
        let outline = match Outline::read(payload) {
            Ok(outline) => outline,
            Err(error) => return self.members.refuse(from, &error, ctx),
        };
        if let Version::Unsupported(version) = outline.version {
            return self.members.refuse_version(from, version, ctx);
        }
        self.members.note_message(from, outline.version, ctx.now);
        match self.ledger.limits(self.members.config()).read(payload, outline) {
            Ok(content) => self.dispatch(from, content, payload.len(), ctx),
            Err(error) => self.members.refuse(from, &error, ctx),
        }
    }

    /// `bytes` is the size of the received message, all of which `content` keeps in memory.
    fn dispatch(&mut self, from: ConsenterId, content: Content, bytes: usize, ctx: &mut Step<'_>) {
        self.handover.note_message(from, &content);
        let (state, config) = (self.snapshot(), self.members.config());
        // A vote or proposal from the leader serves as a heartbeat. If it is for a later view, the running view has
        // probably ended.
        match active_view(&content).filter(|_| from == state.leader) {
            Some(view) if view == state.running => self.monitor.note_leader_alive(ctx.now),
            Some(view) if view > state.current => self.sync.request_states(&self.members, ctx),
            _ => {}
        }
        match content {
            Content::PrePrepare(message) => {
                if from == config.leader(message.view) {
                    let bytes_max = self.ledger.limits(config).proposal_bytes.saturating_mul(2);
                    self.round.receive_proposal(state, message, bytes, bytes_max);
                }
            }
            Content::Prepare(vote) => {
                let (at, is_assist) = (Position::new(vote.view, vote.seq), vote.assist);
                self.note_dissent(from, at, Some(&vote.digest));
                if !self.round.receive_prepare(state, from, vote) && !is_assist {
                    self.assist(from, at, ctx);
                }
            }
            Content::Commit(vote) => {
                let (at, is_assist) = (Position::new(vote.view, vote.seq), vote.assist);
                self.times.receive(from, &vote, config);
                if !self.round.receive_commit(state, from, vote) && !is_assist {
                    self.assist(from, at, ctx);
                }
            }
            Content::ViewChange(request) => {
                let has_resigned = self.views.receive_request(state, from, request.next_view, ctx);
                // Members that shut down together must not start a view change, which they would have to finish after
                // restarting.
                if has_resigned && !self.shutdown.has_deadline() && !state.is_silent {
                    self.handover.begin(ctx);
                }
            }
            Content::ViewData(signed) => self.receive_view_data(from, signed, ctx),
            Content::NewView(message) => {
                if let Err(error) = self.new_view.receive_new_view(state, from, message, config) {
                    self.members.refuse(from, &error, ctx);
                }
            }
            Content::HeartBeat(heartbeat) => {
                let (members, sync) = (&self.members, &mut self.sync);
                self.monitor
                    .receive_heartbeat(state, from, heartbeat, members, sync, ctx);
            }
            Content::HeartBeatResponse(response) => {
                if self.monitor.receive_response(state, from, response.view, config) {
                    self.sync.request_states(&self.members, ctx);
                }
            }
            Content::StateTransferRequest(_) => self.send_state(from, ctx),
            Content::StateTransferResponse(response) => {
                self.receive_state(from, Position::new(response.view_num, response.sequence), ctx);
            }
        }
    }

    fn note_dissent(&mut self, from: ConsenterId, at: Position, digest: Option<&str>) {
        let (state, faulty_max) = (self.snapshot(), self.members.config().faulty_max());
        if self.round.note_dissent(state, from, at, digest, faulty_max) {
            self.new_view.resend();
        }
    }

    fn assist(&mut self, from: ConsenterId, at: Position, ctx: &mut Step<'_>) {
        if self.members.may_assist(from, at, ctx) {
            self.round.assist(self.snapshot(), from, at, ctx);
        }
    }

    fn receive_view_data(&mut self, from: ConsenterId, signed: SignedViewData, ctx: &mut Step<'_>) {
        let (state, config) = (self.snapshot(), self.members.config());
        let last = match self.new_view.receive_view_data(state, from, signed, config, ctx) {
            Ok(Some(data)) => data
                .last_decision
                .map_or(0, |last| view_metadata(&last).latest_sequence),
            Ok(None) => return,
            Err(error) => return self.members.refuse(from, &error, ctx),
        };
        // View data counts only if its last decision matches the leader's, so the member that is behind must fetch
        // blocks.
        if last > state.sequence() {
            self.sync.schedule();
        } else if last < state.decided {
            self.send_state(from, ctx);
        }
    }

    fn send_state(&self, to: ConsenterId, ctx: &mut Step<'_>) {
        let state = self.snapshot();
        // The running view belongs to a later sequence than the sequence that this member could report.
        if state.is_missing_blocks {
            return;
        }
        let (view_num, sequence) = (state.running, state.sequence_in(self.members.version(to)));
        let response = StateTransferResponse { view_num, sequence };
        ctx.send(to, Content::StateTransferResponse(response));
        self.round.send_last_commit(state, to, ctx);
    }

    fn receive_state(&mut self, from: ConsenterId, reported: Position, ctx: &mut Step<'_>) {
        let state = self.snapshot();
        self.note_dissent(from, reported, None);
        self.lag.receive_state(from, reported.sequence);
        let decided_max = reported
            .sequence
            .saturating_sub(self.members.version(from).lead());
        self.liveness.receive_state(from, decided_max, ctx.now);
        if let Some(silence) = &mut self.silence {
            silence.receive_state(state, from, reported, &self.sync);
        }
        let config = self.members.config();
        let attested = self.sync.receive_state(state, from, reported, config, ctx.now);
        let later = attested.filter(|view| *view > state.running && *view >= state.current);
        // A member must not enter a view for which it is finishing a proposal until that proposal is decided.
        if let Some(view) = later.filter(|view| *view > state.current || !self.round.is_finishing(state)) {
            ctx.notice(Notice::ViewLearned { view });
            self.record_new_view(view, ctx);
            self.enter_view(view, ctx);
            self.sync.schedule(); // the others may have decided the sequence that they report
        } else if !state.is_in_view() && reported.sequence > state.sequence() {
            self.sync.schedule(); // a single member may have the last decided block
        }
    }
}

/// Returns the view of a vote or proposal. Returns `None` for assist votes, because members also send those after they
/// have left the view.
fn active_view(content: &Content) -> Option<u64> {
    match content {
        Content::PrePrepare(message) => Some(message.view),
        Content::Prepare(vote) if !vote.assist => Some(vote.view),
        Content::Commit(vote) if !vote.assist => Some(vote.view),
        _ => None,
    }
}
