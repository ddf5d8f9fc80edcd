//! Apps: games or trades between the two members of a payment channel, with moves that one party can make alone during
//! a dispute.

use super::states::{MOVE, canonical};
use super::{Settlement, dispute, emit_event, payment_channel};
use crate::account::Claim;
use crate::interface::{BlockCtx, Code, StateTx};
use crate::wire::settlement::adjudicator_event::Kind;
use crate::wire::settlement::{LedgerState, Move, Params, Part, PaymentChannel, Progressed};

/// The rules of an app. They must be deterministic.
pub trait App: Send + Sync {
    /// Returns the name that the channel params use.
    fn name(&self) -> &str;

    /// Returns the version of these rules. Any change requires a new version.
    fn version(&self) -> u32 {
        1
    }

    /// Whether `mover` may move from `from` to `to`. The version, the sums and the remaining moves have already been
    /// validated.
    fn accepts(&self, from: &LedgerState, to: &LedgerState, mover: Part) -> bool;
}

impl Settlement {
    /// Applies a forced move, which one party makes alone.
    pub(super) fn force_move(
        &self,
        state: &mut StateTx<'_>,
        shown: &Move,
        block: &BlockCtx<'_>,
    ) -> Result<(), Code> {
        let mut channel = payment_channel(state, &shown.id).ok_or(Code::Unknown)?;
        let PaymentChannel {
            params,
            held,
            dispute,
        } = &mut channel;
        let params = params.as_ref().ok_or(Code::Unknown)?;
        let dispute = dispute
            .as_mut()
            .filter(|dispute| !dispute.paid)
            .ok_or(Code::Unknown)?;
        let from = dispute.ledger.clone().unwrap_or_default();
        if !is_forced(params, &from) {
            return Err(Code::NoMoves);
        }
        if block.beat <= dispute.end || block.beat > dispute.forced_end {
            return Err(Code::Late);
        }
        let mover = Part::try_from(shown.part).map_err(|_| Code::Bad)?;
        let to: LedgerState = canonical(&shown.state).ok_or(Code::Bad)?;
        let app = params
            .app
            .as_ref()
            .and_then(|app| self.app(&app.name, block))
            .ok_or(Code::Bad)?;
        if !to.is_well_formed(params, held) || !is_next(&from, &to) || !app.accepts(&from, &to, mover) {
            return Err(Code::Bad);
        }
        let account = params.account(mover).ok_or(Code::Bad)?;
        let claim = Claim::new(MOVE, &block.channel, account, &shown.state, &shown.signature);
        if !claim.is_some_and(|claim| block.is_good(&claim)) {
            return Err(Code::BadSignature);
        }
        state.cancel_due(dispute.forced_end + 1, &shown.id);
        dispute.forced_end = block.beat + params.window;
        dispute.ledger = Some(to.clone());
        if to.ends() {
            return dispute::pay(state, &shown.id, channel, block);
        }
        state.set_due(dispute.forced_end + 1, &shown.id);
        let (version, until) = (to.version, dispute.forced_end);
        let progressed = Progressed {
            state: Some(to),
            mover: shown.part,
        };
        dispute::store(state, &shown.id, &channel);
        emit_event(
            state,
            (&shown.id, &shown.id),
            version,
            until,
            Kind::Progressed(progressed),
        );
        Ok(())
    }
}

/// Whether a party can make a forced move from this state.
pub fn is_forced(params: &Params, state: &LedgerState) -> bool {
    let has_moves = state.app.as_ref().is_some_and(|app| app.moves_left > 0);
    let is_allowed = params.app.as_ref().is_some_and(|app| app.forced_moves);
    is_allowed && has_moves && state.is_free() && !state.r#final
}

fn is_next(from: &LedgerState, to: &LedgerState) -> bool {
    let moves = |state: &LedgerState| state.app.as_ref().map_or(0, |app| app.moves_left);
    let done = |state: &LedgerState| (state.leader_done, state.follower_done);
    to.version == from.version + 1
        && to.is_free()
        && moves(to) + 1 == moves(from)
        && to.r#final == (moves(to) == 0)
        && done(to) == done(from)
}
