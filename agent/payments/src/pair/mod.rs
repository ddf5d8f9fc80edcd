//! The protocol by which two members agree on states of a payment channel and its sub-channels, without I/O.
//!
//! ```text
//! follower: Ask ──> leader: a state with pending requests ──Propose──> follower: Sign ──> complete for both
//!                                                              └──> Refuse ──> leader: a void state instead ──> Sign
//! ```
//!
//! Only the leader proposes states, so no version has two signed states. The caller first stores the records if
//! [`Step::is_changed`] is set, then sends messages, then reports results (`docs/spec/services.md` §2.6).
//!
//! | module | contents |
//! |---|---|
//! | `series` | the states of one payment channel or sub-channel, for leader and follower |
//! | `changes` | the effect of requests on a state |
//! | `locks` | the hash locks of all enforceable states |
//! | `newest` | recovery after a member has lost its latest states |
//! | this module | the rules for when a sub-channel can be used and settled |

pub(super) mod changes;
mod locks;
mod newest;
mod series;
#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use crate::wire::payments::pair_message::Kind;
use crate::wire::payments::request::Change;
use crate::wire::payments::{Half, Pair as Record, Request};
use state::account::AccountKey;
use state::modules::settlement::states::{Id, sub_id};
use state::wire::settlement::{Balances, LedgerState, ShownSub, Sub};

pub use changes::{hash_of, next_state};
pub use locks::LockStatus;
use series::Series;
pub use series::{HashFacts, Incoming, PairContext};

/// One member's side of a payment channel.
#[derive(Clone, Debug)]
pub struct Pair {
    ledger: Series,
    /// Sub-channels that have been used, keyed by ID.
    subs: BTreeMap<Id, Series>,
}

/// The effects of an event in a payment channel or sub-channel. The record must be durable before any effect is carried
/// out.
#[derive(Debug, Default)]
pub struct Step {
    /// The record has changed.
    pub is_changed: bool,
    /// There is a newer complete state.
    pub is_newer: bool,
    /// Messages for the partner.
    pub send: Vec<Kind>,
    /// Decided requests from both members, in order.
    pub decided: Vec<Request>,
    /// The partner does not cooperate: the payment channel has to be closed unilaterally.
    pub must_close: bool,
}

impl Step {
    /// Adds the effects of the next event.
    pub fn add(&mut self, next: Self) {
        self.is_changed |= next.is_changed;
        self.is_newer |= next.is_newer;
        self.must_close |= next.must_close;
        self.send.extend(next.send);
        self.decided.extend(next.decided);
    }
}

/// The effects of an event in a payment channel and its sub-channels.
#[derive(Debug, Default)]
pub struct Steps {
    /// Effects in the payment channel itself.
    pub ledger: Step,
    /// Effects in sub-channels, by ID.
    pub subs: BTreeMap<Id, Step>,
}

impl Steps {
    /// Returns the effects in the payment channel or a sub-channel.
    pub(crate) fn step_mut(&mut self, sub: Option<&Id>) -> &mut Step {
        match sub {
            None => &mut self.ledger,
            Some(id) => self.subs.entry(id.clone()).or_default(),
        }
    }

    /// Appends the effects of the next event.
    pub fn add(&mut self, next: Self) {
        self.ledger.add(next.ledger);
        for (id, step) in next.subs {
            self.subs.entry(id).or_default().add(step);
        }
    }
}

/// Why a request is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RequestError {
    /// The payment channel is closing, or the sub-channel is settled.
    #[error("the payment channel is being closed")]
    Over,
    /// The amount, asset or reference is invalid.
    #[error(
        "a payment requires a positive amount, an asset held in the payment channel, and a reference of at \
         most 64 bytes"
    )]
    Malformed,
    /// Another request for this lock is pending.
    #[error("a payment with the same hash is already in progress")]
    UnderWay,
    /// Too many lock requests are pending.
    #[error("512 routed payments are already pending on this payment channel; try again later")]
    TooMany,
    #[error("the sub-channel does not exist or is already settled")]
    NoSub,
}

impl Pair {
    /// Resumes a payment channel and its sub-channels from their records.
    pub fn new(record: Record, subs: Vec<Record>, key: AccountKey) -> Self {
        let subs = subs.into_iter().map(|record| {
            let series = Series::new(record, key.clone());
            (series.complete.id.clone(), series)
        });
        let subs = subs.collect();
        Self {
            subs,
            ledger: Series::new(record, key),
        }
    }

    /// Returns the record to persist.
    pub fn record(&self) -> &Record {
        &self.ledger.record
    }

    /// Returns a sub-channel's record.
    pub fn sub_record(&self, id: &Id) -> Option<&Record> {
        self.subs.get(id).map(|series| &series.record)
    }

    /// Returns the IDs of the sub-channels that have a record.
    pub fn subs(&self) -> impl Iterator<Item = &Id> {
        self.subs.keys()
    }

    /// Returns the payment channel's record, and each sub-channel's record with its ID.
    pub(crate) fn records(&self) -> impl Iterator<Item = (Option<&Id>, &Record)> {
        let subs = self.subs.iter().map(|(id, series)| (Some(id), &series.record));
        std::iter::once((None, self.record())).chain(subs)
    }

    /// Whether no open request can take effect any more. A dispute does not prove that, because the partner can still
    /// register a state that only this member has signed so far.
    pub(crate) fn has_failed_open_requests(&self) -> bool {
        self.complete().r#final && !self.record().is_restored
    }

    /// Returns the newest complete state.
    pub fn complete(&self) -> &LedgerState {
        &self.ledger.complete
    }

    /// Returns the version of the newest complete state of the payment channel or a sub-channel.
    pub(crate) fn version(&self, sub: Option<&Id>) -> u64 {
        self.series(sub).map_or(0, |series| series.complete.version)
    }

    /// Returns the refused state, until the void state that replaces it is complete.
    pub(crate) fn refused(&self, sub: Option<&Id>) -> Option<&Half> {
        let record = &self.series(sub)?.record;
        record.void.as_ref().and(record.half.as_ref())
    }

    fn series(&self, sub: Option<&Id>) -> Option<&Series> {
        sub.map_or(Some(&self.ledger), |id| self.subs.get(id))
    }

    /// Returns the state that only this member has signed so far, if any. That state is also enforceable.
    pub fn half(&self) -> Option<&LedgerState> {
        self.ledger.half.as_ref()
    }

    /// Returns whether this member has stopped signing states.
    pub fn is_over(&self) -> bool {
        self.ledger.is_over()
    }

    /// Returns the newest complete state of each sub-channel that appears in an enforceable state.
    pub fn shown_subs(&self) -> Vec<ShownSub> {
        let locked = |series: &&Series| {
            let sub = series.record.sub.as_ref();
            self.ledger
                .may_count()
                .any(|state| sub.is_some_and(|sub| state.subs.contains(sub)))
        };
        let shown = |series: &Series| ShownSub {
            sub: series.record.sub.clone(),
            state: series.record.complete.clone(),
        };
        self.subs.values().filter(locked).map(shown).collect()
    }

    /// Requests a change in the payment channel or a sub-channel, and returns its number.
    pub fn request(&mut self, sub: Option<&Id>, change: Change) -> Result<u64, RequestError> {
        let Some(id) = sub else {
            return self.ledger.request(change);
        };
        if self.is_over() {
            return Err(RequestError::Over);
        }
        let series = self.usable(id).ok_or(RequestError::NoSub)?;
        series.request(change)
    }

    /// Processes as many pending requests as possible. The leader proposes them, and the follower sends them to the
    /// leader.
    pub fn go_on(&mut self, outside: &PairContext) -> Steps {
        let mut steps = Steps::default();
        if self.is_over() {
            return steps;
        }
        let ids: Vec<Id> = self.subs.keys().cloned().collect();
        for id in ids {
            let outside = self.sub_context(&id, outside);
            if let Some(series) = self.usable(&id) {
                steps.subs.insert(id, series.process_requests(&outside));
            }
        }
        let outside = self.with_subs(outside);
        steps.ledger = self.ledger.process_requests(&outside);
        steps
    }

    /// Handles a message from the partner. Unexpected messages are ignored, because they are either outdated or will be
    /// resent.
    pub fn received(&mut self, sub: Option<&Id>, kind: Kind, outside: &PairContext) -> Steps {
        let mut steps = Steps::default();
        if self.ledger.record.is_over {
            return steps;
        }
        match sub {
            None => {
                let outside = self.with_subs(outside);
                steps.ledger = self.ledger.received(kind, &outside);
            }
            Some(id) => {
                let outside = self.sub_context(id, outside);
                if let Some(series) = self.usable(id) {
                    steps.subs.insert(id.clone(), series.received(kind, &outside));
                }
            }
        }
        steps
    }

    /// Resends pending messages, byte for byte, after a reconnect or restart.
    pub fn resume(&mut self) -> Steps {
        if self.ledger.record.is_over {
            return self.recall();
        }
        let mut steps = Steps {
            ledger: self.ledger.resume(),
            ..Steps::default()
        };
        let ids: Vec<Id> = self.subs.keys().cloned().collect();
        for id in ids {
            if let Some(series) = self.usable(&id) {
                steps.subs.insert(id, series.resume());
            }
        }
        steps
    }

    /// Stops signing and accepting states in the payment channel and its sub-channels because of a dispute.
    pub fn stop(&mut self) {
        self.ledger.record.is_over = true;
    }

    /// Removes sub-channels that are no longer in the latest complete state, and returns their IDs. Call this once a
    /// guard has that state.
    pub fn forget_settled(&mut self) -> Vec<Id> {
        let is_settled = |series: &Series| {
            let sub = series.record.sub.as_ref();
            !sub.is_some_and(|sub| self.ledger.complete.subs.contains(sub))
        };
        let settled = self.subs.iter().filter(|(_, series)| is_settled(series));
        let settled: Vec<_> = settled.map(|(id, _)| id.clone()).collect();
        for id in &settled {
            self.subs.remove(id);
        }
        settled
    }

    /// Returns the sub-channel if states can be signed in it, which requires it to be present in every enforceable
    /// state of the payment channel.
    fn usable(&mut self, id: &Id) -> Option<&mut Series> {
        let ledger = &self.ledger;
        let is_usable = |sub: &Sub| ledger.may_count().all(|state| state.subs.contains(sub));
        match self.subs.entry(id.clone()) {
            Entry::Occupied(known) => {
                let is_usable = known.get().record.sub.as_ref().is_some_and(is_usable);
                is_usable.then(|| known.into_mut())
            }
            Entry::Vacant(new) => {
                let complete = &ledger.complete;
                let mut locked = complete.subs.iter();
                let sub = locked.find(|sub| sub_id(&complete.id, sub) == *id)?;
                if !is_usable(sub) {
                    return None;
                }
                Some(new.insert(ledger.sub(sub.clone())))
            }
        }
    }

    /// Returns the context for a sub-channel.
    fn sub_context(&self, id: &Id, parent: &PairContext) -> PairContext {
        let sub = self.subs.get(id).and_then(|series| series.record.sub.as_ref());
        PairContext {
            is_settling: sub.is_some_and(|sub| self.ledger.wants_to_settle(&sub.nonce)),
            lacks_guards: parent.lacks_guards,
            ..PairContext::default()
        }
    }

    /// Adds the balances of the sub-channels that can be settled, which are those without a half-signed state.
    fn with_subs<'a>(&self, outside: &'a PairContext) -> Cow<'a, PairContext> {
        let complete = &self.ledger.complete;
        if complete.subs.is_empty() {
            return Cow::Borrowed(outside);
        }
        let newest = |sub: &Sub| -> Option<Balances> {
            let mut subs = self.subs.values();
            let Some(series) = subs.find(|series| series.record.sub.as_ref() == Some(sub)) else {
                return sub.first.clone(); // no state was ever signed in it
            };
            series.complete.balances.clone().filter(|_| series.half.is_none())
        };
        let subs = complete
            .subs
            .iter()
            .filter_map(|sub| Some((sub.nonce.clone(), newest(sub)?)));
        Cow::Owned(PairContext {
            subs: subs.collect(),
            ..outside.clone()
        })
    }

    /// Makes a follower refuse the next state.
    #[cfg(any(test, feature = "testing"))]
    pub fn refuse_next(&mut self, sub: Option<&Id>) {
        let series = match sub {
            None => Some(&mut self.ledger),
            Some(id) => self.subs.get_mut(id),
        };
        if let Some(series) = series {
            series.record.refused = series.record.refused.max(series.complete.version + 1);
        }
    }
}
