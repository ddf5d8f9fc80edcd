//! The partner's side of payment channels, with their sub-channels and locks.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message as _;
use rand::RngExt as _;
use rand::seq::IndexedRandom as _;
use services::account::Purpose;
use services::modules::settlement::states::{Id, LEDGER_STATE, OPEN, channel_id, sub_id};
use services::payments::pair::{HashFacts, Pair, PairContext, Steps};
use services::preimages::{Hash, Preimage, hash};
use services::wire::payments::pair_message::Kind;
use services::wire::payments::request::Change;
use services::wire::payments::{
    Accept, AddLock, Decline, Invoice, Newest, Offer, Pair as Record, Pay, SettleLock,
};
use services::wire::settlement::{
    Balances, LedgerState, Open, Params, Part, ShownSub, Signed, settlement_message,
};
use tracing::info;

use super::income::Income;
use super::{PARTNER_DEPOSIT, Partner, short};
use crate::scenarios::chain::{EURO, HOP_BEATS, WINDOW_BEATS};
use crate::scenarios::member::{DEPOSIT, application};
use crate::scenarios::network::{MEMBER, key};

/// Number of beats during which a proposed payment channel can be opened.
const OFFER_BEATS: u64 = 4;
/// Lifetime of a lock on its last hop.
const LOCK_BEATS: u64 = 14;
const INVOICE: Purpose = Purpose {
    module: "payments",
    kind: "invoice",
};

pub(super) struct Channel {
    pub(super) id: Id,
    pub(super) params: Params,
    pub(super) part: Part,
    /// Whether the partner has agreed on the params with the member's application.
    pub(super) is_custom: bool,
    pub(super) pair: Pair,
    /// The member's payments, by sub-channel and request number.
    pub(super) income: BTreeMap<(Id, u64), Income>,
    /// All complete states, including those of abandoned forks.
    pub(super) states: Vec<State>,
    /// The pair as it was when the member's folder was last copied.
    saved: Pair,
}

#[derive(Clone, Default)]
pub(super) struct State {
    pub(super) ledger: LedgerState,
    /// `None` for version 0.
    pub(super) signed: Option<Signed>,
    pub(super) subs: Vec<ShownSub>,
}

impl Partner {
    /// Usually chooses the newest payment channel.
    pub(super) fn choose_channel(&mut self) -> Option<usize> {
        let newest = self.channels.len().checked_sub(1)?;
        Some(if self.random.random_bool(0.7) {
            newest
        } else {
            self.random.random_range(0..=newest)
        })
    }

    pub(super) fn receive(&mut self, id: &Id, sub: &Id, kind: Kind) {
        match (kind, self.channels.iter().position(|channel| channel.id == id)) {
            (Kind::Offer(offer), None) if offer.signature.is_empty() => {
                self.send(id, Id::new(), Some(Kind::Decline(Decline::default())));
            }
            (Kind::Offer(offer), None) => {
                let index = self.add(offer.params.unwrap(), Part::Follower, false);
                let signature = self.sign_params(index);
                self.send(id, Id::new(), Some(Kind::Accept(Accept { signature })));
            }
            (Kind::Accept(accept), Some(index)) => {
                let params = Some(Signed {
                    body: self.channels[index].params.encode_to_vec().into(),
                    leader: self.sign_params(index),
                    follower: accept.signature,
                });
                let code = self.settle(settlement_message::Kind::Open(Open { params }));
                info!("partner opens {}: {code:?}", short(id));
            }
            (Kind::Recall(_), Some(index)) if self.answers_recall => {
                let pair = &self.channels[index].pair;
                let newest = Newest {
                    ledger: pair.record().complete.clone(),
                    subs: pair.shown_subs(),
                };
                self.send(id, Id::new(), Some(Kind::Newest(newest)));
            }
            (kind @ (Kind::Ask(_) | Kind::Propose(_) | Kind::Sign(_) | Kind::Refuse(_)), Some(index)) => {
                let context = self.context(index);
                self.step(index, |pair| {
                    pair.received(Some(sub).filter(|sub| !sub.is_empty()), kind, &context)
                });
            }
            _ => {}
        }
    }

    fn sign_params(&self, index: usize) -> Bytes {
        self.key
            .sign(OPEN, &self.tag, &self.channels[index].params.encode_to_vec())
    }

    fn add(&mut self, params: Params, part: Part, is_custom: bool) -> usize {
        let record = Record {
            params: Some(params.clone()),
            part: part.into(),
            ..Record::default()
        };
        let pair = Pair::new(record, Vec::new(), self.key.clone());
        self.channels.push(Channel {
            id: channel_id(&params),
            states: vec![State {
                ledger: params.first_state(),
                ..State::default()
            }],
            saved: pair.clone(),
            income: BTreeMap::new(),
            params,
            part,
            is_custom,
            pair,
        });
        self.channels.len() - 1
    }

    pub(super) fn add_own(&mut self, is_custom: bool) -> usize {
        let params = self.new_params(PARTNER_DEPOSIT);
        self.add(params, Part::Leader, is_custom)
    }

    pub(in crate::scenarios) fn new_params(&mut self, deposit: u64) -> Params {
        Params {
            channel: Bytes::copy_from_slice(&self.tag.0),
            leader: self.key.account().to_bytes(),
            follower: key(MEMBER).account().to_bytes(),
            assets: vec![EURO.to_owned()],
            first: Some(Balances {
                leader: vec![deposit],
                follower: vec![DEPOSIT],
            }),
            window: WINDOW_BEATS,
            open_until: self.ledgers[0].beat() + OFFER_BEATS,
            nonce: Bytes::copy_from_slice(&self.random.random::<[u8; 16]>()),
            app: None,
        }
    }

    pub(super) fn offer(&mut self, index: usize) {
        let Channel { id, params, .. } = &self.channels[index];
        let offer = Offer {
            params: Some(params.clone()),
            signature: self.sign_params(index),
        };
        self.send(&id.clone(), Id::new(), Some(Kind::Offer(Box::new(offer))));
    }

    /// Returns params for the member's application.
    pub(in crate::scenarios) fn agree_on_custom(&mut self) -> Params {
        let index = self.add_own(true);
        self.channels[index].params.clone()
    }

    /// Pays the member's application in the newest payment channel that it uses.
    pub(in crate::scenarios) fn pay_custom(
        &mut self,
        is_used: impl Fn(&Id) -> bool,
        amount: u64,
    ) -> Option<(Id, Signed)> {
        let channel = self.channels.iter_mut().rfind(|channel| is_used(&channel.id))?;
        let mut ledger = channel.states.last()?.ledger.clone();
        let balances = ledger.balances.as_mut()?;
        balances.leader[0] -= amount;
        balances.follower[0] += amount;
        ledger.version += 1;
        let signed = application::sign(&self.tag, LEDGER_STATE, ledger.encode_to_vec());
        channel.states.push(State {
            ledger,
            signed: Some(signed.clone()),
            subs: Vec::new(),
        });
        Some((channel.id.clone(), signed))
    }

    /// Returns facts under which the pair agrees to add and settle any lock.
    fn context(&self, index: usize) -> PairContext {
        let locks = &self.channels[index].pair.complete().locks;
        let facts = |hash: &Hash| HashFacts {
            is_known: locks.iter().any(|lock| lock.hash == hash[..]),
            own: Some((EURO.to_owned(), u64::MAX)),
            ..HashFacts::default()
        };
        PairContext {
            lock_max: u64::MAX,
            hashes: self.hashes.keys().map(|hash| (*hash, facts(hash))).collect(),
            ..PairContext::default()
        }
    }

    fn step(&mut self, index: usize, event: impl FnOnce(&mut Pair) -> Steps) {
        let mut steps = event(&mut self.channels[index].pair);
        let context = self.context(index);
        steps.add(self.channels[index].pair.go_on(&context));
        let (id, mut is_newer) = (self.channels[index].id.clone(), false);
        for (sub, step) in [(Id::new(), steps.ledger)].into_iter().chain(steps.subs) {
            is_newer |= step.is_newer;
            self.channels[index].note_income(&sub, &step);
            for kind in step.send {
                self.send(&id, sub.clone(), Some(kind));
            }
        }
        if is_newer {
            self.keep_state(index);
        }
    }

    fn keep_state(&mut self, index: usize) {
        let Channel {
            id,
            pair,
            states,
            part,
            ..
        } = &mut self.channels[index];
        info!("partner has version {} of {}", pair.complete().version, short(id));
        let subs = pair
            .shown_subs()
            .into_iter()
            .filter(|shown| shown.state.is_some())
            .collect();
        let state = State {
            ledger: pair.complete().clone(),
            signed: pair.record().complete.clone(),
            subs,
        };
        states.push(state.clone());
        let incoming = state.ledger.locks.iter().find(|lock| lock.from() != *part);
        if let Some(preimage) = incoming.and_then(|lock| self.preimage(&lock.hash))
            && self.random.random_bool(0.7)
        {
            self.request(index, None, Change::SettleLock(Box::new(SettleLock { preimage })));
        }
        if state.ledger.r#final {
            self.register(&state, None);
        }
    }

    pub(super) fn preimage(&self, hash: &[u8]) -> Option<Bytes> {
        Some(Bytes::copy_from_slice(self.hashes.get(hash)?.as_ref()?))
    }

    /// Requests a change, whether or not the payment channel is still open.
    pub(super) fn request(&mut self, index: usize, sub: Option<&Id>, change: Change) {
        if self.channels[index].pair.request(sub, change).is_ok() {
            self.step(index, |_| Steps::default());
        }
    }

    pub(super) fn repeat_payments(&mut self) {
        for index in 0..self.channels.len() {
            self.step(index, Pair::resume);
        }
    }

    pub(in crate::scenarios) fn pay_in_all(&mut self) {
        for index in 0..self.channels.len() {
            self.pay(index);
        }
    }

    pub(super) fn pay(&mut self, index: usize) {
        self.payments += 1;
        let pay = Pay {
            asset: 0,
            amount: self.random.random_range(200..1000),
            reference: self.payments.to_string().into(),
        };
        let state = self.channels[index].pair.complete();
        let sub = state
            .subs
            .choose(&mut self.random)
            .filter(|_| self.random.random_bool(0.7));
        let sub = sub.map(|sub| sub_id(&state.id, sub));
        info!(
            "partner pays {} in {}",
            pay.amount,
            short(sub.as_ref().unwrap_or(&state.id))
        );
        self.request(index, sub.as_ref(), Change::Pay(pay));
    }

    pub(in crate::scenarios) fn pay_invoice(&mut self, hash: Hash, amount: u64) {
        self.hashes.insert(hash, None);
        self.lock(hash, amount, LOCK_BEATS, Vec::new());
    }

    /// Routes a payment through the member back to the partner.
    pub(in crate::scenarios) fn route(&mut self, amount: u64) {
        let hash = self.new_hash();
        self.lock(
            hash,
            amount,
            LOCK_BEATS + HOP_BEATS,
            vec![self.key.account().to_string()],
        );
    }

    pub(super) fn lock_wrongly(&mut self) {
        let (hash, beats) = (self.random.random(), self.random.random_range(1..8));
        self.hashes.insert(hash, None);
        self.lock(hash, 1, beats, Vec::new());
    }

    fn lock(&mut self, hash: Hash, amount: u64, beats: u64, route: Vec<String>) {
        let lock = AddLock {
            asset: 0,
            amount,
            hash: Bytes::copy_from_slice(&hash),
            expiry: self.ledgers[0].beat() + beats,
            route,
        };
        if let Some(index) = self.choose_channel() {
            self.request(index, None, Change::AddLock(Box::new(lock)));
        }
    }

    fn new_hash(&mut self) -> Hash {
        let preimage: Preimage = self.random.random();
        self.hashes.insert(hash(&preimage), Some(preimage));
        hash(&preimage)
    }

    pub(in crate::scenarios) fn invoice(&mut self, amount: u64) -> String {
        let mut invoice = Invoice {
            payee: self.key.account().to_bytes(),
            asset: EURO.to_owned(),
            amount,
            hash: Bytes::copy_from_slice(&self.new_hash()),
            signature: Bytes::new(),
        };
        invoice.signature = self.key.sign(INVOICE, &self.tag, &invoice.encode_to_vec());
        hex::encode(invoice.encode_to_vec())
    }

    pub(in crate::scenarios) fn save(&mut self) {
        for channel in &mut self.channels {
            channel.saved = channel.pair.clone();
        }
    }

    /// Resumes from the saved records, and so signs conflicting states for existing versions.
    pub(in crate::scenarios) fn rewind(&mut self) {
        for channel in &mut self.channels {
            channel.pair = channel.saved.clone();
        }
    }
}
