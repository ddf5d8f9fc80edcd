//! Applies requests to a state. Both members run this computation and must get identical results.
//!
//! | change | requested by | effect |
//! |---|---|---|
//! | pay | payer | transfers funds |
//! | add, settle, cancel a lock | payer; recipient; recipient | locks funds under a hash, or releases them to one party |
//! | open, settle a sub-channel | either | moves funds into the sub-channel, or returns its latest balances |
//! | finish | either | makes the state final, with nothing locked |

use std::iter::zip;

use bytes::Bytes;

use crate::preimages::{Hash, Preimage, hash};
use crate::wire::payments::request::Change;
use crate::wire::payments::{AddLock, OpenSub, Request, SettleSub, Verdict};
use state::modules::settlement::states::{HASH_BYTES, LOCKS_MAX, SUBS_MAX, other};
use state::wire::settlement::{Balances, LedgerState, Lock, Part, Sub};

/// Maximum length of a payment reference.
const REFERENCE_BYTES_MAX: usize = 64;
/// Maximum length of the reason for cancelling a lock.
pub(crate) const REASON_BYTES_MAX: usize = 200;
/// Maximum number of hops after the next one.
pub(crate) const ROUTE_MAX: usize = 8;
/// Maximum length of a member name in a route, which is the length of an account in hexadecimal.
pub(crate) const NAME_BYTES_MAX: usize = 64;
/// Length of the result of [`sub_nonce`].
const NONCE_BYTES: usize = 1 + size_of::<u64>();

impl Request {
    /// Returns whether the request is skipped and has no effect.
    pub fn is_refused(&self) -> bool {
        self.verdict() != Verdict::Good
    }
}

/// Whether a change is valid in a payment channel with this number of assets.
pub(super) fn is_well_formed(change: &Change, assets: usize) -> bool {
    let is_asset = |index: u32| (index as usize) < assets;
    match change {
        Change::Pay(pay) => {
            pay.amount > 0 && is_asset(pay.asset) && pay.reference.len() <= REFERENCE_BYTES_MAX
        }
        Change::Finish(_) => true,
        Change::AddLock(lock) => {
            lock.amount > 0
                && is_asset(lock.asset)
                && lock.hash.len() == HASH_BYTES
                && lock.route.len() <= ROUTE_MAX
                && lock.route.iter().all(|name| name.len() <= NAME_BYTES_MAX)
        }
        Change::SettleLock(settle) => settle.preimage.len() == size_of::<Preimage>(),
        Change::CancelLock(cancel) => {
            cancel.hash.len() == HASH_BYTES && cancel.reason.len() <= REASON_BYTES_MAX
        }
        Change::OpenSub(open) => {
            let first = open.first.as_ref().filter(|first| first.is_for(assets));
            let sums = first.and_then(Balances::sums);
            sums.is_some_and(|sums| sums.iter().any(|sum| *sum > 0))
        }
        Change::SettleSub(settle) => {
            settle.nonce.len() <= NONCE_BYTES && settle.last.as_ref().is_none_or(|last| last.is_for(assets))
        }
    }
}

/// Returns the hash of the lock that a change refers to.
pub fn hash_of(change: &Change) -> Option<Hash> {
    match change {
        Change::AddLock(lock) => Hash::try_from(&lock.hash[..]).ok(),
        Change::CancelLock(cancel) => Hash::try_from(&cancel.hash[..]).ok(),
        Change::SettleLock(settle) => Some(hash(&Preimage::try_from(&settle.preimage[..]).ok()?)),
        Change::Pay(_) | Change::Finish(_) | Change::OpenSub(_) | Change::SettleSub(_) => None,
    }
}

/// Returns whether this request must be the only one in its state. Such a state is never voided.
pub(super) fn is_exclusive(request: &Request) -> bool {
    let change = request.change.as_ref().filter(|_| !request.is_refused());
    matches!(change, Some(Change::Finish(_) | Change::SettleSub(_)))
}

/// Returns the nonce of the sub-channel that this request opens.
pub(crate) fn sub_nonce(part: Part, number: u64) -> Bytes {
    let part = [part as u8];
    Bytes::from([&part[..], &number.to_be_bytes()].concat())
}

/// Returns the number of the latest request from `part` that the state includes.
pub(crate) fn done(state: &LedgerState, part: Part) -> u64 {
    match part {
        Part::Leader => state.leader_done,
        Part::Follower => state.follower_done,
    }
}

/// Advances the state's request counter. Returns `None` if an earlier request is missing.
pub(super) fn count(state: &mut LedgerState, request: &Request) -> Option<()> {
    let done = match Part::try_from(request.part).ok()? {
        Part::Leader => &mut state.leader_done,
        Part::Follower => &mut state.follower_done,
    };
    (request.number == *done + 1).then(|| *done = request.number)
}

/// Returns the state that results from applying the requests to `complete`, or `None` if they cannot be applied.
pub fn next_state(complete: &LedgerState, requests: &[Request]) -> Option<LedgerState> {
    let mut next = complete.clone();
    next.version += 1;
    for request in requests {
        count(&mut next, request)?;
        if request.is_refused() {
            continue;
        }
        if is_exclusive(request) && requests.len() > 1 {
            return None;
        }
        apply(&mut next, request).ok()?;
    }
    Some(next)
}

/// Applies a request. After an error the state is unchanged.
pub(super) fn apply(state: &mut LedgerState, request: &Request) -> Result<(), Verdict> {
    let part = request.part();
    match request.change.as_ref().ok_or(Verdict::Bad)? {
        Change::Pay(pay) => {
            let balances = state.balances.as_mut().ok_or(Verdict::Bad)?;
            take(balances, part, pay.asset, pay.amount)?;
            give(balances, other(part), pay.asset, pay.amount);
            Ok(())
        }
        Change::Finish(_) if state.is_free() => {
            state.r#final = true;
            Ok(())
        }
        Change::Finish(_) => Err(Verdict::Locked),
        Change::AddLock(lock) => add_lock(state, part, lock),
        Change::SettleLock(_) | Change::CancelLock(_) => end_lock(state, request),
        Change::OpenSub(open) => open_sub(state, request, open),
        Change::SettleSub(settle) => settle_sub(state, settle),
    }
}

fn take(balances: &mut Balances, part: Part, asset: u32, amount: u64) -> Result<(), Verdict> {
    let balance = balances
        .of_mut(part)
        .get_mut(asset as usize)
        .ok_or(Verdict::Bad)?;
    *balance = balance.checked_sub(amount).ok_or(Verdict::InsufficientFunds)?;
    Ok(())
}

/// Credits funds that were previously taken from the same balances, so the sum cannot overflow.
fn give(balances: &mut Balances, part: Part, asset: u32, amount: u64) {
    if let Some(balance) = balances.of_mut(part).get_mut(asset as usize) {
        *balance = balance.saturating_add(amount);
    }
}

fn add_lock(state: &mut LedgerState, from: Part, lock: &AddLock) -> Result<(), Verdict> {
    if state.locks.iter().any(|existing| existing.hash == lock.hash) {
        return Err(Verdict::Used);
    }
    if state.locks.len() >= LOCKS_MAX {
        return Err(Verdict::Full);
    }
    let balances = state.balances.as_mut().ok_or(Verdict::Bad)?;
    take(balances, from, lock.asset, lock.amount)?;
    state.locks.push(Lock {
        from: from.into(),
        asset: lock.asset,
        amount: lock.amount,
        hash: lock.hash.clone(),
        expiry: lock.expiry,
    });
    Ok(())
}

/// Settles or cancels a lock. Only the lock's recipient can request either.
fn end_lock(state: &mut LedgerState, request: &Request) -> Result<(), Verdict> {
    let change = request.change.as_ref().ok_or(Verdict::Bad)?;
    let hash = hash_of(change).ok_or(Verdict::Bad)?;
    let payer = other(request.part());
    let mut locks = state.locks.iter();
    let index = locks.position(|lock| lock.hash == hash[..] && lock.from() == payer);
    let index = index.ok_or(Verdict::Unknown)?;
    let balances = state.balances.as_mut().ok_or(Verdict::Bad)?;
    let lock = state.locks.remove(index);
    let to = match change {
        Change::SettleLock(_) => request.part(),
        _ => payer,
    };
    give(balances, to, lock.asset, lock.amount);
    Ok(())
}

fn open_sub(state: &mut LedgerState, request: &Request, open: &OpenSub) -> Result<(), Verdict> {
    if state.subs.len() >= SUBS_MAX {
        return Err(Verdict::Full);
    }
    let first = open.first.clone().ok_or(Verdict::Bad)?;
    let balances = state.balances.as_mut().ok_or(Verdict::Bad)?;
    *balances = combine(balances, &first, u64::checked_sub).ok_or(Verdict::InsufficientFunds)?;
    state.subs.push(Sub {
        nonce: sub_nonce(request.part(), request.number),
        first: Some(first),
    });
    Ok(())
}

fn settle_sub(state: &mut LedgerState, settle: &SettleSub) -> Result<(), Verdict> {
    let index = state.subs.iter().position(|sub| sub.nonce == settle.nonce);
    let index = index.ok_or(Verdict::Unknown)?;
    let sums = |balances: &Option<Balances>| balances.as_ref().and_then(Balances::sums);
    let last = settle.last.as_ref().ok_or(Verdict::Bad)?;
    if sums(&settle.last) != sums(&state.subs[index].first) {
        return Err(Verdict::Bad);
    }
    let balances = state.balances.as_mut().ok_or(Verdict::Bad)?;
    *balances = combine(balances, last, u64::checked_add).ok_or(Verdict::Bad)?;
    state.subs.remove(index);
    Ok(())
}

/// Combines amounts pairwise. Returns `None` if any operation fails.
fn combine(
    balances: &Balances,
    others: &Balances,
    change: impl Fn(u64, u64) -> Option<u64>,
) -> Option<Balances> {
    let of = |part: Part| -> Option<Vec<u64>> {
        let both = zip(balances.of(part), others.of(part));
        both.map(|(balance, amount)| change(*balance, *amount)).collect()
    };
    Some(Balances {
        leader: of(Part::Leader)?,
        follower: of(Part::Follower)?,
    })
}
