//! Closing a payment channel, from the first `Register` until all its funds are paid out.

use std::iter::zip;

use bytes::Bytes;

use super::app::is_forced;
use super::states::{other, sub_id};
use super::{asset, emit_event, expire_events, payment_channel, revealed_at};
use crate::interface::{BlockCtx, Code, StateTx, key};
use crate::modules::clock::WAKE_MAX;
use crate::wire::settlement::adjudicator_event::Kind;
use crate::wire::settlement::{
    Balances, Concluded, Dispute, Lock, LockDecided, Params, Part, PaymentChannel,
};

/// Starts a dispute. Its window is never extended.
pub(super) fn begin(state: &mut StateTx<'_>, id: &Bytes, params: &Params, block: &BlockCtx<'_>) -> Dispute {
    let end = block.beat + params.window;
    let dispute = Dispute {
        end,
        forced_end: end + params.window,
        ledger: Some(params.first_state()),
        ..Dispute::default()
    };
    state.set_due(dispute.end + 1, id);
    if params.app.as_ref().is_some_and(|app| app.forced_moves) {
        state.set_due(dispute.forced_end + 1, id);
    }
    dispute
}

pub(super) fn store(state: &mut StateTx<'_>, id: &[u8], channel: &PaymentChannel) {
    state.write(&key(&[b"chan/", id]), channel);
}

pub(super) fn conclude(state: &mut StateTx<'_>, id: &Bytes, block: &BlockCtx<'_>) -> Result<(), Code> {
    let channel = payment_channel(state, id).ok_or(Code::Unknown)?;
    let dispute = channel.dispute.as_ref().ok_or(Code::Unknown)?;
    let (params, ledger) = (channel.params.as_ref(), dispute.ledger.as_ref());
    let has_moves = params
        .zip(ledger)
        .is_some_and(|(params, ledger)| is_forced(params, ledger));
    let end = if has_moves {
        dispute.forced_end
    } else {
        dispute.end
    };
    if !dispute.paid && block.beat <= end {
        return Err(Code::Early);
    }
    let is_decided = |lock: &Lock| decide(state, lock, block).is_some();
    if dispute.paid && !dispute.undecided.iter().any(is_decided) {
        return Err(Code::Same);
    }
    pay(state, id, channel, block)
}

/// Pays the balances (once) and the decided locks. Deletes the payment channel if no locks remain.
pub(super) fn pay(
    state: &mut StateTx<'_>,
    id: &Bytes,
    mut channel: PaymentChannel,
    block: &BlockCtx<'_>,
) -> Result<(), Code> {
    let params = channel.params.clone().ok_or(Code::Unknown)?;
    let mut dispute = channel.dispute.take().ok_or(Code::Unknown)?;
    let mut remaining = RemainingFunds {
        params: &params,
        held: channel.held,
    };
    if !dispute.paid {
        pay_balances(state, id, &mut remaining, &mut dispute)?;
        // The clock must not be kept running indefinitely. A party that waits for a later lock sends a `Wake`.
        let horizon = block.beat + block.beats(WAKE_MAX);
        for lock in dispute.undecided.iter().filter(|lock| lock.expiry <= horizon) {
            state.set_due(lock.expiry, &key(&[id, &lock.hash]));
        }
    }
    let mut undecided = Vec::new();
    for lock in std::mem::take(&mut dispute.undecided) {
        let Some(to) = decide(state, &lock, block) else {
            undecided.push(lock);
            continue;
        };
        state.cancel_due(lock.expiry, &key(&[id, &lock.hash]));
        remaining.pay(state, to, lock.asset as usize, lock.amount)?;
        let decided = LockDecided {
            hash: lock.hash,
            to: to.into(),
        };
        emit_event(state, (id, id), 0, 0, Kind::LockDecided(decided));
    }
    if !undecided.is_empty() {
        dispute.undecided = undecided;
        channel.held = remaining.held;
        channel.dispute = Some(dispute);
        store(state, id, &channel);
        return Ok(());
    }
    state.remove(&key(&[b"chan/", id]));
    expire_events(state, id, block);
    if block.beat <= params.open_until {
        let until = params.open_until.to_be_bytes();
        state.write(&key(&[b"closed/", id]), &params.open_until);
        state.write(&key(&[b"until/", &until, id]), &0u64);
    }
    Ok(())
}

fn pay_balances(
    state: &mut StateTx<'_>,
    id: &Bytes,
    remaining: &mut RemainingFunds<'_>,
    dispute: &mut Dispute,
) -> Result<(), Code> {
    let ledger = dispute.ledger.clone().unwrap_or_default();
    let mut paid = ledger.balances.clone().unwrap_or_default();
    for sub in &ledger.subs {
        let sub_id = sub_id(id, sub);
        let newest = dispute.subs.iter().find(|state| state.id == sub_id);
        let balances = newest.map_or(&sub.first, |state| &state.balances);
        add(&mut paid, balances.as_ref().ok_or(Code::Bad)?)?;
    }
    for part in [Part::Leader, Part::Follower] {
        for (asset, amount) in paid.of(part).iter().enumerate() {
            remaining.pay(state, part, asset, *amount)?;
        }
    }
    state.cancel_due(dispute.end + 1, id);
    state.cancel_due(dispute.forced_end + 1, id);
    dispute.paid = true;
    dispute.undecided = ledger.locks;
    let concluded = Concluded { paid: Some(paid) };
    emit_event(state, (id, id), ledger.version, 0, Kind::Concluded(concluded));
    Ok(())
}

fn add(paid: &mut Balances, more: &Balances) -> Result<(), Code> {
    for part in [Part::Leader, Part::Follower] {
        for (sum, amount) in zip(paid.of_mut(part), more.of(part)) {
            *sum = sum.checked_add(*amount).ok_or(Code::Bad)?;
        }
    }
    Ok(())
}

/// Returns the party that receives a lock's funds, if the lock is decided. A preimage that was revealed in time stays
/// valid permanently.
fn decide(state: &StateTx<'_>, lock: &Lock, block: &BlockCtx<'_>) -> Option<Part> {
    let from = Part::try_from(lock.from).ok()?;
    let revealed = revealed_at(state, &lock.hash);
    if revealed.is_some_and(|beat| beat < lock.expiry) {
        return Some(other(from));
    }
    (block.beat >= lock.expiry).then_some(from)
}

/// The funds remaining in a payment channel.
struct RemainingFunds<'a> {
    params: &'a Params,
    held: Vec<u64>,
}

impl RemainingFunds<'_> {
    fn pay(&mut self, state: &mut StateTx<'_>, to: Part, asset: usize, amount: u64) -> Result<(), Code> {
        let account = self.params.account(to).ok_or(Code::Bad)?;
        let (held, name) = (self.held.get_mut(asset), self.params.assets.get(asset));
        let (held, name) = held.zip(name).ok_or(Code::Bad)?;
        *held = held.checked_sub(amount).ok_or(Code::InsufficientFunds)?;
        asset::give(state, account, name, amount)
    }
}
