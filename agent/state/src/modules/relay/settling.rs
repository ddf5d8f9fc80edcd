//! Settlement of a supplier's share in a session.

use super::claims::reserved;
use super::sampling::{sample_key, uncommitted_key};
use super::{NAME, claimed, emit_event, sessions, stakes, terms};
use crate::account::Account;
use crate::interface::{BlockCtx, Code, StateTx, key};
use crate::modules::asset;
use crate::wire::relay::relay_event::Kind;
use crate::wire::relay::{Claimed, Outcome, SessionHeader, Settled};

fn settled_key(session: &[u8], supplier: Account) -> Vec<u8> {
    key(&[b"settled/", session, &supplier.0])
}

/// Returns the settlement of a supplier's share. It is kept until a day after the session's last window.
pub fn outcome(state: &StateTx<'_>, session: &[u8], supplier: Account) -> Option<Settled> {
    state.read_of(NAME, &settled_key(session, supplier))
}

/// Settles every share that is due. Idempotent, and a late call has the same result.
pub(super) fn settle_due(
    state: &mut StateTx<'_>,
    header: &SessionHeader,
    block: &BlockCtx<'_>,
) -> Result<(), Code> {
    for supplier in &header.suppliers {
        let supplier = Account::from_bytes(supplier).map_err(|_| Code::Bad)?;
        if outcome(state, &header.id, supplier).is_some() {
            continue;
        }
        let ended = match claimed(state, &header.id, supplier) {
            None if block.beat > header.claim_end => Outcome::Unclaimed,
            Some(claimed) if block.beat > header.challenge_end && is_answered(&claimed) => Outcome::Paid,
            Some(_) if block.beat > header.proof_end => Outcome::Silent,
            _ => continue,
        };
        settle(state, header, supplier, ended, block)?;
    }
    Ok(())
}

fn is_answered(claimed: &Claimed) -> bool {
    claimed.challenges.iter().all(|challenged| challenged.is_answered)
}

/// Settles a supplier's share, and releases the remainder of the share and the bond.
pub(super) fn settle(
    state: &mut StateTx<'_>,
    header: &SessionHeader,
    supplier: Account,
    ended: Outcome,
    block: &BlockCtx<'_>,
) -> Result<(), Code> {
    let application = Account::from_bytes(&header.application).map_err(|_| Code::Bad)?;
    let asset = &header.asset;
    stakes::release(state, application, asset, header.share)?;
    let claimed = claimed(state, &header.id, supplier);
    let bond = claimed.as_ref().map_or(0, |claimed| reserved(header, claimed));
    if claimed.is_some() {
        stakes::release(state, supplier, asset, bond)?;
    }
    let mut paid = 0;
    if let (Outcome::Paid, Some(claimed)) = (ended, &claimed) {
        paid = amount(header, claimed)?;
        stakes::remove(state, application, asset, paid)?;
        asset::give(state, supplier, asset, paid)?;
    }
    let terms = terms(state, &header.id);
    if ended == Outcome::Forged || (ended == Outcome::Silent && terms.bond_covers_claim) {
        stakes::remove(state, supplier, asset, bond)?;
        stakes::add(state, application, asset, bond)?;
    }
    state.remove(&super::claims::claim_key(&header.id, supplier));
    if terms.is_sampled() {
        state.remove(&sample_key(&header.id, supplier));
        state.remove(&uncommitted_key(&supplier.0, &header.id));
    }
    let settled = Settled {
        outcome: ended.into(),
        paid,
    };
    state.write(&settled_key(&header.id, supplier), &settled);
    emit_event(state, &header.id, Some(supplier), Kind::Settled(settled));
    sessions::end_if_settled(state, header, block);
    Ok(())
}

/// Returns the payout for a claim, which is capped at the share.
fn amount(header: &SessionHeader, claimed: &Claimed) -> Result<u64, Code> {
    let root = smst::Root::from_bytes(&claimed.root).ok_or(Code::Bad)?;
    Ok(root.sum().min(header.share))
}
