//! The start of a core, from the last block and the log (`docs/spec/bft.md` §3.11).

use protos::ConsenterId;

use super::halt::RunState;
use super::history::{OrderedRequests, RequestHistory};
use super::intake::Intake;
use super::log::Log;
use super::monitor::Monitor;
use super::nonces::Nonces;
use super::pool::Pool;
use super::promises::Promises;
use super::propose::BatchState;
use super::silence::Silence;
use super::sync::SyncState;
use super::view::View;
use super::view_change::ViewChange;
use super::votes::Votes;
use super::{Action, BftCore, Start, StepContext};
use crate::bft::reach::LogReach;
use crate::chain::Ended;
use crate::meter::BftCounts;
use crate::support::Keys;
use crate::wal::LogWrite;

impl BftCore {
    /// Opens a core, with its first actions.
    pub fn open(start: Start, keys: &dyn Keys) -> (Self, Vec<Action>) {
        let last = start.tip.decision.metadata();
        let has_records = !start.records.is_empty();
        let reach = LogReach::from_records(&start.records, last.latest_sequence.saturating_add(1));
        let promises = Promises::read(start.records, &last);
        let is_member = start.config.own_id.is_some();
        let mut core = Self {
            own: start.config.own_id.unwrap_or(ConsenterId(0)),
            now: 0,
            config: start.config,
            tip: start.tip,
            last,
            log: Log::new(start.next_record, start.may_have_forgotten, reach),
            decided_by_log: promises.decided,
            nonces: Nonces::new(start.seed),
            pool: Pool::default(),
            history: RequestHistory::default(),
            intake: Intake::default(),
            batching: BatchState::default(),
            view: View::new(promises.running),
            accepted: promises.accepted,
            voted: None,
            votes: Votes::default(),
            writing: None,
            change: ViewChange::new(promises.view),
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
        let has_restored = !self.intake.restored.is_empty();
        if has_restored {
            let clears = LogWrite {
                saved: Some(Box::default()),
                ..LogWrite::default()
            };
            self.intake.restored_by = self.write_log(clears, ctx);
        }
        if self.config.syncs_on_start || self.lacks_blocks() || has_restored || self.silence.is_some() {
            self.want_sync();
        }
        if self.silence.is_some() {
            self.ask_for_states(ctx);
        }
        if self.is_in_view() {
            self.start_view(ctx);
        } else {
            self.change.wait_for_view();
        }
    }
}
