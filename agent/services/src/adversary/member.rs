//! The honest member's side of a payment channel: the real [`Pair`](payments::pair::Pair), the member's bookkeeping,
//! and its guard's record.

use bytes::Bytes;
use prost::Message as _;

use super::faults::{Fault, FaultyPair};
use payments::pair::Step;
use payments::watch::duties;
use payments::wire::guard::Watched;
use payments::wire::payments::request::Change;
use payments::wire::payments::{Pair as Record, Request};
use state::account::{AccountKey, ChannelTag};
use state::modules::settlement::states::{CLOSE, canonical, channel_id};
use state::wire::settlement::{Close, Closer, LedgerState, Open, Params, Part, Register, Signed};

pub(super) struct Member {
    key: AccountKey,
    pub(super) params: Params,
    pub(super) opening: Open,
    pub(super) pair: FaultyPair,
    pub(super) watched: Watched,
    /// The beat at which the member began a unilateral close.
    pub(super) decided: Option<u64>,
    /// The latest complete state, with its version.
    newest: (u64, Option<Signed>),
    /// The member's balance in this payment channel, according to its own bookkeeping.
    counted: i128,
    backup: Record,
}

impl Member {
    pub(super) fn new(key: AccountKey, params: Params, opening: Signed, fault: Fault) -> Self {
        let part = params.part_of(key.account()).expect("one of the two parts");
        let record = Record {
            params: Some(params.clone()),
            part: part.into(),
            ..Record::default()
        };
        let first = params.first_state();
        let pair = FaultyPair::new(record.clone(), key.clone(), fault);
        Self {
            key,
            watched: Watched {
                params: Some(params.clone()),
                ..Watched::default()
            },
            counted: balance(&first, part),
            params,
            opening: Open {
                params: Some(opening),
            },
            pair,
            decided: None,
            newest: (0, None),
            backup: record,
        }
    }

    pub(super) fn part(&self) -> Part {
        self.pair.record().part()
    }

    pub(super) fn id(&self) -> Bytes {
        channel_id(&self.params)
    }

    /// Applies a step to the guard's record first, then to the member's bookkeeping. Returns whether the guard has a
    /// newer state.
    pub(super) fn apply_step(&mut self, step: &Step, fault: Fault) -> bool {
        let version = self.pair.complete().version;
        let is_newer = version > self.newest.0;
        if is_newer {
            let newest = (version, self.pair.record().complete.clone());
            let (_, before) = std::mem::replace(&mut self.newest, newest);
            self.watched.ledger = if fault == Fault::GuardIsBehind {
                before
            } else {
                self.newest.1.clone()
            };
        }
        for request in &step.decided {
            self.book(request);
        }
        is_newer
    }

    fn book(&mut self, request: &Request) {
        let change = request.change.as_ref().filter(|_| !request.is_refused());
        let Some(Change::Pay(pay)) = change else {
            return;
        };
        let amount = i128::from(pay.amount);
        self.counted += if request.part() == self.part() {
            -amount
        } else {
            amount
        };
    }

    /// Returns the member's guaranteed minimum balance. The payout uses either the latest complete state or a newer
    /// state that the member has signed.
    pub(super) fn least(&self) -> i128 {
        let record = self.pair.record();
        let complete = balance(self.pair.complete(), self.part());
        let half_signed = record.half.iter().chain(&record.void);
        let states = half_signed.filter_map(|half| canonical::<LedgerState>(&half.state.as_ref()?.body));
        let least = states
            .map(|state| balance(&state, self.part()))
            .fold(complete, Ord::min);
        self.counted - (complete - least)
    }

    pub(super) fn first(&self) -> i128 {
        balance(&self.params.first_state(), self.part())
    }

    /// Starts a unilateral close with the guard's state.
    pub(super) fn close(&mut self, now: u64) -> Register {
        self.pair.stop();
        self.decided = Some(now);
        Register {
            closer: Some(closer(&self.key, &self.params)),
            ..duties::register(&self.watched, self.id())
        }
    }

    pub(super) fn back_up(&mut self) {
        self.backup = self.pair.record().clone();
    }

    /// Continues from the backup, which a member must never do after losing its disk.
    pub(super) fn resume_from_backup(&mut self) {
        let record = Record {
            is_over: self.pair.record().is_over,
            ..self.backup.clone()
        };
        self.pair = FaultyPair::new(record, self.key.clone(), Fault::RestoredMemberContinues);
    }
}

fn balance(state: &LedgerState, part: Part) -> i128 {
    let balances = state.balances.as_ref().expect("balances");
    i128::from(balances.of(part)[0])
}

/// Returns the authorization with which anyone can close the payment channel.
pub(super) fn closer(key: &AccountKey, params: &Params) -> Closer {
    let tag = ChannelTag(params.channel.as_ref().try_into().expect("a channel tag"));
    let part = params.part_of(key.account()).expect("one of the two parts");
    let close = Close {
        id: channel_id(params),
    };
    Closer {
        part: part.into(),
        signature: key.sign(CLOSE, &tag, &close.encode_to_vec()),
    }
}
