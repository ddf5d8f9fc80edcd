//! A payment channel between the honest member and the adversary. Both sides run the members' code, but the adversary
//! agrees to everything, drops messages at will, and keeps each state that the honest member has signed.

use std::collections::VecDeque;

use bytes::Bytes;
use prost::Message as _;

use super::all_hashes;
use crate::adversary::faults::{Fault, FaultyPair};
use crate::adversary::member::closer;
use crate::adversary::world::{W, sign};
use payments::pair::{HashFacts, Pair, PairContext, Step, Steps};
use payments::preimages::Hash;
use payments::watch::duties;
use payments::wire::guard::Watched;
use payments::wire::payments::pair_message::Kind;
use payments::wire::payments::request::Change;
use payments::wire::payments::{Pair as Record, Propose, Request};
use state::account::{AccountKey, ChannelTag};
use state::modules::settlement::states::{Id, LEDGER_STATE, OPEN, SUB_STATE, channel_id};
use state::testing::EURO;
use state::wire::settlement::{
    Balances, Closer, LedgerState, Open, Params, Register, ShownSub, Signed, SubState,
};

/// Each party's deposit.
pub(super) const FIRST: u64 = 20;

/// A message, with the id of its sub-channel if it has one.
type LineMessage = (Option<Id>, Kind);

pub(super) struct Line {
    pub(super) id: Id,
    pub(super) opening: Open,
    /// The honest side, with its guard's record.
    pub(super) member: FaultyPair,
    pub(super) watched: Watched,
    /// Whether the member has requested a unilateral close.
    pub(super) is_closing: bool,
    /// States with both signatures that the adversary can register, in the order in which the member signed them.
    pub(super) held: Vec<Signed>,
    pub(super) held_subs: Vec<ShownSub>,
    /// The member's net income from direct payments in the payment channel.
    paid: i128,
    partner: Pair,
    keys: [AccountKey; 2],
    tag: ChannelTag,
    to_member: VecDeque<LineMessage>,
    to_partner: VecDeque<LineMessage>,
    /// The partner's proposals, which may still be signed.
    proposed: Vec<(Option<Id>, Propose)>,
}

impl Line {
    /// `keys` contains the honest member's key followed by the adversary's key.
    pub(super) fn new(keys: [AccountKey; 2], leads: bool, tag: ChannelTag, fault: Fault) -> Self {
        let mut parts = keys.each_ref();
        if !leads {
            parts.reverse();
        }
        let [leader, follower] = parts.map(|key| key.account().to_bytes());
        let params = Params {
            channel: Bytes::copy_from_slice(&tag.0),
            leader,
            follower,
            assets: vec![EURO.to_owned()],
            first: Some(Balances {
                leader: vec![FIRST],
                follower: vec![FIRST],
            }),
            window: W,
            open_until: 10,
            ..Params::default()
        };
        let opening = Open {
            params: Some(sign(parts, &tag, OPEN, &params)),
        };
        let record = |key: &AccountKey| Record {
            part: params.part_of(key.account()).expect("one of the two").into(),
            params: Some(params.clone()),
            ..Record::default()
        };
        let [own, other] = keys.each_ref();
        let member = FaultyPair::new(record(own), own.clone(), fault);
        let partner = Pair::new(record(other), Vec::new(), other.clone());
        Self {
            id: channel_id(&params),
            opening,
            member,
            watched: Watched {
                params: Some(params),
                ..Watched::default()
            },
            is_closing: false,
            held: Vec::new(),
            held_subs: Vec::new(),
            paid: 0,
            partner,
            keys,
            tag,
            to_member: VecDeque::new(),
            to_partner: VecDeque::new(),
            proposed: Vec::new(),
        }
    }

    /// Applies the honest member's steps: complete states go to its guard, decided payments to its bookkeeping, and
    /// signatures to the adversary.
    pub(super) fn apply_steps(&mut self, steps: Steps) {
        let is_newer = steps.ledger.is_newer;
        if is_newer {
            self.watched.ledger.clone_from(&self.member.record().complete);
        }
        self.watched.subs = self.member.shown_subs();
        for (sub, step) in one_by_one(steps) {
            for request in &step.decided {
                self.paid += self.amount(request);
            }
            for kind in step.send {
                self.hold(sub.as_ref(), &kind);
                self.to_partner.push_back((sub.clone(), kind));
            }
        }
        if is_newer {
            self.member.forget_settled();
        }
    }

    /// Returns a payment's effect on the member's balance.
    fn amount(&self, request: &Request) -> i128 {
        match &request.change {
            Some(Change::Pay(pay)) if !request.is_refused() => {
                let amount = i128::from(pay.amount);
                if request.part == self.member.record().part {
                    -amount
                } else {
                    amount
                }
            }
            _ => 0,
        }
    }

    /// Returns the member's guaranteed net income. Payments in states that only it has signed may count against it.
    pub(super) fn guaranteed_income(&self) -> i128 {
        let subs = self.member.subs().filter_map(|sub| self.member.sub_record(sub));
        let records = subs.chain([self.member.record()]);
        let half_signed = records.filter_map(|record| record.half.as_ref());
        let at_stake = half_signed.map(|half| {
            let amounts = half.changes.iter().map(|request| self.amount(request));
            amounts.sum::<i128>().min(0)
        });
        self.paid + at_stake.sum::<i128>()
    }

    /// Keeps a state that the honest member has signed. The adversary can add its own signature at any time.
    fn hold(&mut self, sub: Option<&Id>, kind: &Kind) {
        let signed = match kind {
            Kind::Propose(propose) => Signed {
                body: propose.state.clone(),
                leader: propose.signature.clone(),
                follower: self.sign(sub, &propose.state),
            },
            Kind::Sign(signature) => {
                let is_it = |(of, propose): &&(Option<Id>, Propose)| {
                    of.as_ref() == sub && version(sub, &propose.state) == signature.version
                };
                let Some((_, propose)) = self.proposed.iter().rev().find(is_it) else {
                    return;
                };
                Signed {
                    body: propose.state.clone(),
                    leader: propose.signature.clone(),
                    follower: signature.signature.clone(),
                }
            }
            _ => return,
        };
        match sub {
            None if self.held.contains(&signed) => {} // resent on a new connection
            None => self.held.push(signed),
            Some(id) => {
                let record = self.member.sub_record(id);
                self.held_subs.push(ShownSub {
                    sub: record.and_then(|record| record.sub.clone()),
                    state: Some(signed),
                });
            }
        }
    }

    fn sign(&self, sub: Option<&Id>, body: &Bytes) -> Bytes {
        let purpose = if sub.is_none() { LEDGER_STATE } else { SUB_STATE };
        self.keys[1].sign(purpose, &self.tag, body)
    }

    /// Removes the message at this index from those in flight to the honest member.
    pub(super) fn take_message(&mut self, index: usize) -> Option<LineMessage> {
        self.to_member.remove(index)
    }

    /// Delivers the message at this index to the adversary. If `refuses` is set, the adversary does not sign. If
    /// `knows` is set, the adversary has the preimages. Returns false if the index is out of range.
    pub(super) fn deliver_to_partner(&mut self, index: usize, refuses: bool, knows: bool) -> bool {
        let Some((sub, kind)) = self.to_partner.remove(index) else {
            return false;
        };
        if refuses && matches!(&kind, Kind::Propose(propose) if !propose.is_void) {
            self.partner.refuse_next(sub.as_ref());
        }
        let context = self.reckless(knows);
        let mut steps = self.partner.received(sub.as_ref(), kind, &context);
        steps.add(self.partner.go_on(&context));
        self.send_from_partner(steps);
        true
    }

    pub(super) fn partner_wants(&mut self, sub: Option<&Id>, change: Change, knows: bool) {
        if self.partner.request(sub, change).is_ok() {
            let context = self.reckless(knows);
            let steps = self.partner.go_on(&context);
            self.send_from_partner(steps);
        }
    }

    fn send_from_partner(&mut self, steps: Steps) {
        if steps.ledger.is_newer {
            self.partner.forget_settled();
        }
        for (sub, step) in one_by_one(steps) {
            for kind in step.send {
                if let Kind::Propose(propose) = &kind {
                    self.proposed.push((sub.clone(), propose.clone()));
                }
                self.to_member.push_back((sub.clone(), kind));
            }
        }
    }

    /// Simulates a reconnect. Returns the messages that the member sends on the new connection.
    pub(super) fn reconnect(&mut self) -> Steps {
        self.to_member.clear();
        self.to_partner.clear();
        let steps = self.partner.resume();
        self.send_from_partner(steps);
        self.member.resume()
    }

    /// Returns a context that permits everything: the adversary has never used a hash before, and funds each lock
    /// itself.
    fn reckless(&self, knows: bool) -> PairContext {
        let state = self.partner.complete();
        let is_present = |hash: &Hash| state.locks.iter().any(|lock| lock.hash == hash[..]);
        let about = |hash: Hash| {
            let about = HashFacts {
                own: Some((EURO.to_owned(), u64::MAX)),
                is_known: knows && is_present(&hash),
                ..HashFacts::default()
            };
            (hash, about)
        };
        PairContext {
            lock_max: u64::MAX,
            hashes: all_hashes().map(about).collect(),
            ..PairContext::default()
        }
    }

    /// Builds the adversary's Register message, with or without sub-channel states.
    pub(super) fn show(&self, ledger: Option<&Signed>, subs: Vec<ShownSub>) -> Register {
        Register {
            closer: Some(self.closer(1)),
            id: self.id.clone(),
            ledger: ledger.cloned(),
            subs,
        }
    }

    fn closer(&self, who: usize) -> Closer {
        let params = self.watched.params.as_ref().expect("the channel's params");
        closer(&self.keys[who], params)
    }

    /// The member starts a unilateral close with its guard's states.
    pub(super) fn close(&mut self) -> Register {
        self.member.stop();
        self.is_closing = true;
        Register {
            closer: Some(self.closer(0)),
            ..duties::register(&self.watched, self.id.clone())
        }
    }
}

/// Returns the steps of the payment channel and of each sub-channel.
fn one_by_one(steps: Steps) -> impl Iterator<Item = (Option<Id>, Step)> {
    let subs = steps.subs.into_iter().map(|(id, step)| (Some(id), step));
    std::iter::once((None, steps.ledger)).chain(subs)
}

fn version(sub: Option<&Id>, body: &Bytes) -> u64 {
    match sub {
        None => LedgerState::decode(body.clone()).expect("a state").version,
        Some(_) => SubState::decode(body.clone()).expect("a state").version,
    }
}
