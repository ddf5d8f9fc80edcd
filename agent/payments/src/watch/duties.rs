//! Computes a guard's duties as a pure function of its stored states and the state of the ordering channel.
//!
//! | when | duty |
//! |---|---|
//! | a dispute has a state older than the guard's | one Register with all of the guard's latest states |
//! | an incoming lock nears its expiry, and its preimage has not been revealed | Reveal |
//! | the window is over, or a remaining lock is decided | Conclude |
//!
//! The ordering channel does not know about signed but unopened payment channels, or about locks in open ones, so the
//! guard must keep the clock running for them.
//!
//! Specified in `docs/spec/services.md` §2.7.

use std::collections::BTreeSet;

use bytes::Bytes;
use sha2::{Digest as _, Sha256};

use crate::wire::guard::Watched;
use state::fold::{StateTx, beats};
use state::modules::settlement::states::{canonical, channel_id, sub_id};
use state::modules::settlement::{is_closed, is_forced, payment_channel, revealed_at};
use state::modules::{clock, setup};
use state::replica::gate::{DELAY, DELAY_BEATS_MIN};
use state::wire::settlement::settlement_message::Kind;
use state::wire::settlement::{
    Conclude, Dispute, LedgerState, Lock, Params, Register, Reveal, ShownSub, SubState,
};

/// Returns the maximum delay between submitting a message and its inclusion in a block, in this channel's beats.
pub fn delay(state: &StateTx<'_>) -> u64 {
    beats(&setup::current(state), DELAY).max(DELAY_BEATS_MIN.into())
}

/// A guard's duties for one payment channel.
#[derive(Debug, Default, PartialEq)]
pub struct Duties {
    /// Messages to submit now.
    pub due: Vec<Kind>,
    /// The beat of the next check, unless an event triggers one earlier.
    pub look_at: Option<u64>,
    /// The beat until which the clock must run for deadlines that the ordering channel does not know about.
    pub clock_until: Option<u64>,
}

/// Returns the duties for a payment channel at beat `now`. `delay` is the maximum number of beats between submitting a
/// message and its inclusion in a block.
pub fn duties(watched: &Watched, state: &StateTx<'_>, now: u64, delay: u64) -> Duties {
    let Some(params) = &watched.params else {
        return Duties::default();
    };
    let id = channel_id(params);
    let Some(channel) = payment_channel(state, &id) else {
        return not_open(params, state, now, &id);
    };
    let own: Option<LedgerState> = watched.ledger.as_ref().and_then(|signed| canonical(&signed.body));
    let shown = channel
        .dispute
        .as_ref()
        .and_then(|dispute| dispute.ledger.as_ref());
    // Either the guard's state or the registered state may be enforced.
    let locks = own.iter().chain(shown).flat_map(|ledger| &ledger.locks);
    let open: Vec<_> = locks.filter(|lock| now < lock.expiry).collect();
    let (mut due, reveal_at) = reveals(&open, &watched.preimages, state, now, delay);
    let Some(dispute) = &channel.dispute else {
        return Duties {
            due,
            look_at: reveal_at,
            clock_until: open.iter().map(|lock| lock.expiry).max(),
        };
    };
    due.extend(dispute_response(watched, own.as_ref(), dispute, state, now, &id));
    Duties {
        due,
        look_at: Some(now + 1),
        // During a dispute, the ordering channel keeps its clock running automatically.
        clock_until: None,
    }
}

/// Returns the duties for a payment channel that is not open. The partner may submit a signed Open at any time before
/// the opening deadline, so the clock must run until that deadline.
fn not_open(params: &Params, state: &StateTx<'_>, now: u64, id: &[u8]) -> Duties {
    if now > params.open_until || is_closed(state, id) {
        return Duties::default();
    }
    let over = params.open_until.saturating_add(1);
    Duties {
        due: Vec::new(),
        look_at: Some(over),
        clock_until: Some(over),
    }
}

/// Returns the message to submit in a dispute, if any.
fn dispute_response(
    watched: &Watched,
    own: Option<&LedgerState>,
    dispute: &Dispute,
    state: &StateTx<'_>,
    now: u64,
    id: &Bytes,
) -> Option<Kind> {
    let conclude = || Kind::Conclude(Conclude { id: id.clone() });
    if dispute.paid {
        let is_decided = |lock: &Lock| {
            now >= lock.expiry || revealed_at(state, &lock.hash).is_some_and(|beat| beat < lock.expiry)
        };
        return dispute.undecided.iter().any(is_decided).then(conclude);
    }
    if now <= dispute.end {
        let is_older = is_older(dispute, own, &watched.subs, id);
        return is_older.then(|| Kind::Register(register(watched, id.clone())));
    }
    let newest = dispute.ledger.as_ref();
    let has_moves = watched
        .params
        .as_ref()
        .zip(newest)
        .is_some_and(|(params, newest)| is_forced(params, newest));
    let end = if has_moves {
        dispute.forced_end
    } else {
        dispute.end
    };
    (now > end).then(conclude)
}

/// Builds a `Register` message containing all stored states.
pub fn register(watched: &Watched, id: Bytes) -> Register {
    let is_signed = |shown: &&ShownSub| shown.state.is_some();
    Register {
        id,
        closer: None,
        ledger: watched.ledger.clone(),
        subs: watched.subs.iter().filter(is_signed).cloned().collect(),
    }
}

/// Returns the refutation of a `Register` message that the replica has not applied yet, assuming that the message is
/// valid.
pub fn answer_ahead(watched: &Watched, seen: &Register) -> Option<Register> {
    let subs = seen.subs.iter();
    let subs = subs.filter_map(|shown| canonical(&shown.state.as_ref()?.body));
    let dispute = Dispute {
        ledger: seen.ledger.as_ref().and_then(|signed| canonical(&signed.body)),
        subs: subs.collect(),
        ..Dispute::default()
    };
    let own: Option<LedgerState> = watched.ledger.as_ref().and_then(|signed| canonical(&signed.body));
    let is_older = is_older(&dispute, own.as_ref(), &watched.subs, &seen.id);
    is_older.then(|| register(watched, seen.id.clone()))
}

/// Returns whether a payment channel is paid out or can no longer be opened. The condition never becomes false again,
/// so an outdated replica cannot cause a false positive.
pub(crate) fn has_ended(state: &StateTx<'_>, id: &[u8], params: &Params) -> bool {
    let cannot_open = is_closed(state, id) || clock::beat(state) > params.open_until;
    cannot_open && payment_channel(state, id).is_none()
}

/// Returns whether a state registered in the dispute is older than the corresponding state in `ledger` or `subs`.
pub(crate) fn is_older(
    dispute: &Dispute,
    ledger: Option<&LedgerState>,
    subs: &[ShownSub],
    id: &[u8],
) -> bool {
    let shown = dispute.ledger.clone().unwrap_or_default();
    if ledger.is_some_and(|ledger| ledger.version > shown.version) {
        return true;
    }
    let locked: Vec<_> = shown.subs.iter().map(|sub| sub_id(id, sub)).collect();
    subs.iter().any(|own| {
        let state: Option<SubState> = own.state.as_ref().and_then(|signed| canonical(&signed.body));
        state.is_some_and(|own| {
            let theirs = dispute.subs.iter().find(|theirs| theirs.id == own.id);
            locked.contains(&own.id) && theirs.is_none_or(|theirs| theirs.version < own.version)
        })
    })
}

/// Returns the preimages of locks that expire soon, and the beat of the next check.
fn reveals(
    open: &[&Lock],
    preimages: &[Bytes],
    state: &StateTx<'_>,
    now: u64,
    delay: u64,
) -> (Vec<Kind>, Option<u64>) {
    let (mut due, mut later) = (BTreeSet::new(), None);
    for preimage in preimages {
        let hash = Sha256::digest(preimage);
        let locks = open.iter().filter(|lock| lock.hash == hash[..]);
        let expiry = locks.map(|lock| lock.expiry).min();
        let Some(expiry) = expiry.filter(|_| revealed_at(state, &hash).is_none()) else {
            continue;
        };
        // The last beat at which the reveal can be submitted in time.
        let last = expiry.saturating_sub(1 + delay);
        if now >= last {
            due.insert(preimage.clone());
        }
        let next = last.max(now + 1);
        later = Some(later.map_or(next, |later: u64| later.min(next)));
    }
    let reveal = |preimage| Kind::Reveal(Reveal { preimage });
    (due.into_iter().map(reveal).collect(), later)
}
