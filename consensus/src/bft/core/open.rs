//! The start of a core, from the last block and the log (`docs/spec/bft.md` §3.11).

use protos::ConsenterId;
use protos::wire::smartbftprotos::{Commit, PrePrepare, Prepare, ViewMetadata};

use super::halt::RunState;
use super::history::{OrderedRequests, RequestHistory};
use super::intake::Intake;
use super::log::Log;
use super::monitor::Monitor;
use super::nonces::Nonces;
use super::pool::Pool;
use super::propose::BatchState;
use super::silence::Silence;
use super::sync::SyncState;
use super::view::{AcceptedProposal, Stage, View};
use super::view_change::ViewChange;
use super::votes::{Position, Votes};
use super::{Action, BftCore, Start, StepContext};
use crate::bft::records::Record;
use crate::bft::signature::made_for;
use crate::chain::Ended;
use crate::meter::BftCounts;
use crate::raft::log::LogWrite;
use crate::support::Keys;

/// What a member is bound to by its log.
#[derive(Debug)]
struct Bound {
    /// The last view that it knows to have started.
    running: u64,
    /// The view that it has committed itself to.
    view: u64,
    accepted: Option<AcceptedProposal>,
}

impl Bound {
    fn read(records: Vec<Record>, last: &ViewMetadata) -> Self {
        let mut bound = Self {
            running: last.view_id,
            view: last.view_id,
            accepted: None,
        };
        for record in records {
            match record {
                Record::Proposed { pre_prepare, prepare } => bound.accept(pre_prepare, prepare),
                Record::Commit(commit) => bound.commit(commit),
                Record::NewView(metadata) => {
                    bound.enter(metadata.view_id);
                    // What was in flight before was not decided.
                    let view = metadata.view_id;
                    bound.accepted.take_if(|accepted| accepted.at.view < view);
                }
                // Whether the next view has started is not known.
                Record::ViewChange { next_view: left } => bound.view = bound.view.max(left.saturating_add(1)),
            }
        }
        bound
    }

    fn enter(&mut self, view: u64) {
        self.running = self.running.max(view);
        self.view = self.view.max(view);
    }

    fn accept(&mut self, message: PrePrepare, prepare: Prepare) {
        self.enter(message.view);
        self.accepted = message.proposal.map(|proposal| AcceptedProposal {
            at: Position {
                view: message.view,
                sequence: message.seq,
            },
            proposal,
            requests: Vec::new(),
            digest: prepare.digest,
            has_prepared: false,
            commit: None,
            for_view: message.view,
            stage: Stage::LoggingProposal(0),
            sent_at: 0,
        });
    }

    fn commit(&mut self, commit: Commit) {
        let accepted = self.accepted.as_mut();
        if let Some(accepted) = accepted.filter(|accepted| accepted.digest == commit.digest) {
            let made_for = commit.signature.as_ref().and_then(made_for);
            accepted.for_view = made_for.unwrap_or(commit.view);
            accepted.commit = Some(commit);
        }
    }
}

impl BftCore {
    /// Opens a core, with its first actions.
    pub fn open(start: Start, keys: &dyn Keys) -> (Self, Vec<Action>) {
        let last = start.tip.decision.metadata();
        let has_records = !start.records.is_empty();
        let bound = Bound::read(start.records, &last);
        let is_member = start.config.own_id.is_some();
        let mut core = Self {
            own: start.config.own_id.unwrap_or(ConsenterId(0)),
            now: 0,
            config: start.config,
            tip: start.tip,
            last,
            log: Log::new(start.next_record, start.may_have_forgotten),
            nonces: Nonces::new(start.seed),
            pool: Pool::default(),
            history: RequestHistory::default(),
            intake: Intake::default(),
            batching: BatchState::default(),
            view: View::new(bound.running),
            accepted: bound.accepted,
            voted: None,
            votes: Votes::default(),
            writing: None,
            change: ViewChange::new(bound.view),
            monitor: Monitor::default(),
            sync: SyncState::default(),
            silence: start.may_have_forgotten.then(Silence::default),
            counts: BftCounts::default(),
            run: RunState::Running,
            halt_time: start.halt_time,
            halt_at: None,
        };
        let mut actions = Vec::new();
        let ctx = &mut StepContext {
            keys,
            actions: &mut actions,
        };
        for block in &start.newest_blocks {
            core.history.add(OrderedRequests::of(block));
        }
        if is_member {
            core.intake.restored = start.waiting;
            core.resume(has_records, ctx);
            core.settle(ctx);
        } else {
            core.end(Ended::NotMember, ctx);
        }
        (core, actions)
    }

    fn resume(&mut self, has_records: bool, ctx: &mut StepContext<'_>) {
        ctx.push(Action::SetPeers(self.peers()));
        if !has_records {
            self.log.begun_by = self.record_new_view(self.view.number, ctx);
        }
        let decided = self.last.latest_sequence;
        if let Some(accepted) = self.accepted.take_if(|accepted| accepted.at.sequence <= decided) {
            self.voted = Some(accepted.into_voted());
        }
        let next = self.sequence();
        let is_behind = self
            .accepted
            .as_ref()
            .is_some_and(|accepted| accepted.at.sequence > next);
        let has_restored = !self.intake.restored.is_empty();
        if has_restored {
            let clears = LogWrite {
                saved: Some(Box::default()),
                ..LogWrite::default()
            };
            self.intake.restored_by = self.write_log(clears, ctx);
        }
        if self.config.syncs_on_start || is_behind || has_restored || self.silence.is_some() {
            self.want_sync();
        }
        if self.is_in_view() {
            self.start_view(ctx);
        } else {
            self.change.wait_for_view();
        }
    }
}
