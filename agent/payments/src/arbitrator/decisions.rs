//! Chooses the next action for the hash locks of an open payment channel, as a pure function of the channel's newest
//! state and the state of the ordering channel.
//!
//! | lock | action |
//! |---|---|
//! | incoming, preimage known, about to expire | reveal the preimage, which secures the funds without a close |
//! | incoming, revealed in time, but not settled by the partner | close the payment channel after a grace period |
//! | outgoing, expired, but not settled or cancelled by the partner | close the payment channel after a grace period |

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;

use super::contract::HashFacts;
use super::times::Times;
use crate::Family;
use crate::preimages::Hash;
use crate::watch::duties::Duty;
use state::modules::settlement::states::canonical;
use state::wire::settlement::settlement_message::Kind;
use state::wire::settlement::{LedgerState, Lock, Part, Register};

/// The actions to take for an open payment channel.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Decisions {
    /// Messages to submit now.
    pub(super) due: Vec<Kind>,
    /// Locks that the partner must settle or cancel, with their grace periods.
    pub(super) owed: BTreeMap<Hash, Duration>,
    /// Unsettled incoming locks that expire soon and need a warning.
    pub(super) urgent: Vec<Hash>,
    /// Locks that expire soon, and must be checked as soon as their preimages are known.
    pub(super) wanted: Vec<Hash>,
    /// The beat of the next check, unless an event triggers one earlier.
    pub(super) check_at: Option<u64>,
}

/// Returns the newest complete ledger state of a payment channel.
pub(super) fn newest(family: &Family) -> LedgerState {
    let signed = family.ledger.as_ref().and_then(|signed| canonical(&signed.body));
    signed.unwrap_or_else(|| family.params.first_state())
}

/// Builds a `Register` message containing all the newest states of a payment channel.
pub(super) fn register(family: &Family, id: Bytes) -> Register {
    let subs = family.subs.iter().filter(|shown| shown.state.is_some());
    Register {
        id,
        closer: None,
        ledger: family.ledger.clone(),
        subs: subs.cloned().collect(),
    }
}

impl Decisions {
    /// Computes the decisions for the latest complete state, in which this member has the role `part`.
    pub(super) fn new(
        ledger: &LedgerState,
        part: Part,
        times: &Times,
        known: impl Fn(&Hash) -> HashFacts,
    ) -> Self {
        let mut decisions = Self::default();
        for lock in &ledger.locks {
            let Ok(hash) = Hash::try_from(&lock.hash[..]) else {
                continue; // a malformed lock is never signed
            };
            if lock.from() == part {
                decisions.add_outgoing(hash, lock, times);
            } else {
                decisions.add_incoming(hash, lock, times, &known(&hash));
            }
        }
        decisions
    }

    fn add_outgoing(&mut self, hash: Hash, lock: &Lock, times: &Times) {
        if times.now >= lock.expiry {
            self.owed.insert(hash, times.grace_period(lock.expiry));
        } else {
            self.recheck(lock.expiry);
        }
    }

    fn add_incoming(&mut self, hash: Hash, lock: &Lock, times: &Times, known: &HashFacts) {
        if let Some(beat) = known.revealed.filter(|beat| *beat < lock.expiry) {
            self.owed.insert(hash, times.grace_period(beat));
            return;
        }
        if times.now >= lock.expiry {
            return; // the funds have reverted to the partner
        }
        self.recheck(lock.expiry);
        let warn_at = times.warn_at(lock.expiry);
        if times.now < warn_at {
            self.recheck(warn_at);
        } else if known.preimage.is_some() {
            self.urgent.push(hash);
        } else {
            self.wanted.push(hash);
        }
        match known.reveal(lock, times, false) {
            Duty::Submit(reveal) => self.due.push(reveal),
            Duty::Wait(beat) => self.recheck(beat),
            Duty::Done | Duty::Missed => {}
        }
    }

    fn recheck(&mut self, beat: u64) {
        self.check_at = Some(self.check_at.map_or(beat, |other| other.min(beat)));
    }
}

/// Deadlines for the partner to settle or cancel expired locks. They use the local clock, because beats can pause, or
/// arrive in a burst while the agent catches up.
#[derive(Debug, Default)]
pub(super) struct Deadlines(BTreeMap<Hash, Instant>);

impl Deadlines {
    /// Updates the set of outstanding locks and returns the earliest deadline.
    pub(super) fn note(&mut self, owed: &BTreeMap<Hash, Duration>, now: Instant) -> Option<Instant> {
        self.0.retain(|hash, _| owed.contains_key(hash));
        for (hash, time) in owed {
            self.0.entry(*hash).or_insert(now + *time);
        }
        self.0.values().min().copied()
    }
}
