//! Decides when to refute, reveal and conclude, as pure functions of the stored states and the state of the ordering
//! channel. Watchers, the arbitrator and its resolvers submit only the messages that this module finds due.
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

use std::time::Duration;

use bytes::Bytes;
use sha2::{Digest as _, Sha256};

use super::{AdjudicatorEvent, AdjudicatorEventKind};
use crate::wire::guard::Watched;
use state::fold::{StateTx, beats};
use state::modules::settlement::states::{canonical, channel_id, sub_id};
use state::modules::settlement::{is_closed, is_forced, payment_channel, revealed_at};
use state::modules::{clock, setup};
use state::replica::gate::{DELAY, DELAY_BEATS_MIN};
use state::wire::settlement::settlement_message::Kind;
use state::wire::settlement::{
    Conclude, Dispute, LedgerState, Lock, Params, Register, Reveal, ShownSub, Signed, SubState,
};

/// How long before its expiry a member claims an unsettled lock on the ordering channel.
const CLAIM_LEAD: Duration = Duration::from_mins(10);

/// The decision about one message.
#[derive(Debug, PartialEq)]
pub(crate) enum Duty {
    Submit(Kind),
    /// Decide again at this beat, or after an event.
    Wait(u64),
    /// The message is not needed.
    Done,
    /// The message is needed, but would be too late.
    Missed,
}

impl Duty {
    fn from_beat(first: u64, now: u64, message: Kind) -> Self {
        if now >= first {
            Self::Submit(message)
        } else {
            Self::Wait(first)
        }
    }
}

/// The party that reveals a preimage.
#[derive(Clone, Copy)]
pub(crate) enum Claimant {
    /// Reveals [`claim_lead`] beats before the expiry, or as soon as the state with the lock is final.
    Member { lead: u64, is_final: bool },
    /// Leaves the choice to its client until the last beat at which a message arrives in time.
    Guard { delay: u64 },
}

/// Returns [`CLAIM_LEAD`] in beats, capped at the dispute window.
pub(crate) fn claim_lead(state: &StateTx<'_>, window: u64) -> u64 {
    beats(&setup::current(state), CLAIM_LEAD).min(window).max(1)
}

/// Decides whether to register the `newest` states.
pub(crate) fn refute(dispute: &Dispute, newest: Register, now: u64) -> Duty {
    if !is_older(
        dispute,
        ledger_of(newest.ledger.as_ref()).as_ref(),
        &newest.subs,
        &newest.id,
    ) {
        Duty::Done
    } else if dispute.paid || now > dispute.end {
        Duty::Missed
    } else {
        Duty::Submit(Kind::Register(newest))
    }
}

/// Decides whether to reveal the preimage of an incoming lock. An early reveal may cost more than the lock is worth.
pub(crate) fn reveal(
    lock: &Lock,
    preimage: Option<&[u8]>,
    revealed: Option<u64>,
    now: u64,
    claimant: Claimant,
) -> Duty {
    let first = match claimant {
        Claimant::Member { is_final: true, .. } => 0,
        Claimant::Member { lead, .. } => lock.expiry.saturating_sub(lead),
        Claimant::Guard { delay } => lock.expiry.saturating_sub(1 + delay),
    };
    match preimage.map(Bytes::copy_from_slice) {
        _ if is_in_time(lock, revealed) => Duty::Done,
        _ if now >= lock.expiry => Duty::Missed,
        Some(preimage) => Duty::from_beat(first, now, Kind::Reveal(Reveal { preimage })),
        None => Duty::Wait(lock.expiry),
    }
}

/// Decides whether to pay out the balances.
pub(crate) fn conclude(id: &Bytes, params: &Params, dispute: &Dispute, now: u64) -> Duty {
    if dispute.paid {
        return Duty::Done;
    }
    let first = last_beat(params, dispute).saturating_add(1);
    Duty::from_beat(first, now, Kind::Conclude(Conclude { id: id.clone() }))
}

/// Decides whether to pay out a lock that was undecided when the balances were paid.
pub(crate) fn conclude_lock(id: &Bytes, lock: &Lock, revealed: Option<u64>, now: u64) -> Duty {
    let first = if is_in_time(lock, revealed) {
        0
    } else {
        lock.expiry
    };
    Duty::from_beat(first, now, Kind::Conclude(Conclude { id: id.clone() }))
}

/// Returns the last beat of a dispute, including the period for forced moves.
pub(crate) fn last_beat(params: &Params, dispute: &Dispute) -> u64 {
    match &dispute.ledger {
        Some(ledger) if is_forced(params, ledger) => dispute.forced_end,
        _ => dispute.end,
    }
}

/// Returns whether the preimage was revealed before the expiry, in which case the lock pays its recipient.
pub(crate) fn is_in_time(lock: &Lock, revealed: Option<u64>) -> bool {
    revealed.is_some_and(|beat| beat < lock.expiry)
}

fn ledger_of(signed: Option<&Signed>) -> Option<LedgerState> {
    canonical(&signed?.body)
}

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

impl Duties {
    fn add(&mut self, duty: Duty, now: u64) {
        let next = match duty {
            Duty::Submit(message) if !self.due.contains(&message) => {
                self.due.push(message);
                now + 1
            }
            Duty::Wait(beat) => beat,
            _ => return,
        };
        self.look_at = Some(self.look_at.map_or(next, |other| other.min(next)));
    }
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
    let (own, dispute) = (ledger_of(watched.ledger.as_ref()), channel.dispute.as_ref());
    // Either the guard's state or the registered state may be enforced.
    let ledgers = own
        .iter()
        .chain(dispute.and_then(|dispute| dispute.ledger.as_ref()));
    let open: Vec<_> = ledgers
        .flat_map(|ledger| &ledger.locks)
        .filter(|lock| now < lock.expiry)
        .collect();
    let mut duties = Duties::default();
    for preimage in &watched.preimages {
        let (hash, guard) = (Sha256::digest(preimage), Claimant::Guard { delay });
        for lock in open.iter().filter(|lock| lock.hash == hash[..]) {
            duties.add(
                reveal(lock, Some(preimage), revealed_at(state, &hash), now, guard),
                now,
            );
        }
    }
    let Some(dispute) = dispute else {
        // During a dispute, the ordering channel keeps its clock running automatically.
        duties.clock_until = open.iter().map(|lock| lock.expiry).max();
        return duties;
    };
    duties.look_at = Some(now + 1);
    duties.add(refute(dispute, register(watched, id.clone()), now), now);
    duties.add(conclude(&id, params, dispute, now), now);
    for lock in dispute.undecided.iter().filter(|_| dispute.paid) {
        duties.add(conclude_lock(&id, lock, revealed_at(state, &lock.hash), now), now);
    }
    duties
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
        ledger: ledger_of(seen.ledger.as_ref()),
        subs: subs.collect(),
        ..Dispute::default()
    };
    match refute(&dispute, register(watched, seen.id.clone()), dispute.end) {
        Duty::Submit(Kind::Register(newest)) => Some(newest),
        _ => None,
    }
}

/// Returns whether an event needs a refutation, for watchers that have no replica.
pub(super) fn is_outdated(watched: &Watched, event: &AdjudicatorEvent) -> bool {
    let ledger = ledger_of(watched.ledger.as_ref()).map(|own| (own.id, own.version));
    let subs = watched
        .subs
        .iter()
        .filter_map(|shown| canonical(&shown.state.as_ref()?.body));
    let mut own = subs.map(|own: SubState| (own.id, own.version)).chain(ledger);
    matches!(event.kind, AdjudicatorEventKind::Registered { .. })
        && own.any(|(id, version)| id == event.id && version > event.version)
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
