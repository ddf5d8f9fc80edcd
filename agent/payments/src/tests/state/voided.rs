//! Tests the outcome of Bob's payment if Alice registers an old state, and nobody refutes it. Bob leads.

use super::*;
use crate::pair::RequestError;
use crate::wire::payments::request::Change;
use crate::wire::payments::{Ask, Refuse, Request, SettleSub, Sign};
use ::state::modules::settlement::states::SUB_STATE;
use ::state::operations::{Claim, Outcome};
use ::state::wire::settlement::{ShownSub, Signed};
use pair_message::Kind;

const KEY: &str = "order 17";

/// A payment channel at version 3, in which Bob has 6 and a sub-channel with 4.
struct Channel {
    chain: Chain,
    orderer: Arc<FakeOrderer>,
    pair: Pair,
    agent: Bob,
    /// Set if Bob pays in the sub-channel.
    sub: Option<Id>,
}

fn sub() -> Sub {
    Sub {
        nonce: Bytes::from_static(b"sub"),
        first: each(4, 0),
    }
}

fn with_sub(pair: &Pair, version: u64) -> LedgerState {
    LedgerState {
        subs: vec![sub()],
        ..pair.state(version, 6, 10)
    }
}

impl Channel {
    async fn open(pays_in_sub: bool, sub_version: Option<u64>) -> Self {
        let (mut chain, _) = signed();
        let pair = Pair::new(&chain, [bob(), alice()]);
        assert_eq!(pair.open(&mut chain), Code::Ok);
        let (orderer, address) = orderer(&chain).await;
        let leader = |sub, complete| Record {
            part: Part::Leader.into(),
            sub,
            complete,
            ..record(&pair)
        };
        let sub_state = sub_version.and_then(|version| pair.sub_state(&sub(), version, 4, 0).state);
        let known = [
            (
                &pair,
                leader(None, Some(pair.sign(LEDGER_STATE, &with_sub(&pair, 3)))),
            ),
            (&pair, leader(Some(sub()), sub_state)),
        ];
        Self {
            agent: Bob::start(address, chain.sealed(), &known).await,
            sub: pays_in_sub.then(|| sub_id(&pair.id(), &sub())),
            chain,
            orderer,
            pair,
        }
    }

    fn stored(&self) -> Record {
        let id = self.pair.id();
        let key = self.sub.as_ref().map_or(record_key(&id), |sub| sub_key(&id, sub));
        self.agent.payments.0.store.read(&key).unwrap().unwrap()
    }

    /// Makes Bob pay one euro, and returns the state that he proposes.
    async fn pay(&self, name: &str) -> Signed {
        let payments = self.agent.payments.clone();
        let Claim::New(key) = payments.0.submitter.keys().claim(name, b"").await.unwrap() else {
            panic!("{name} is used");
        };
        let (id, sub) = (self.pair.id(), self.sub.clone());
        let pay = Pay {
            amount: 1,
            ..Pay::default()
        };
        self.agent.tasks.spawn(async move {
            payments
                .pay_until_decided(&id, sub.as_ref(), vec![pay], Some(key))
                .await;
        });
        until(|| self.stored().half.is_some()).await;
        self.stored().half.unwrap().state.unwrap()
    }

    async fn receive(&self, kind: Kind) {
        let message = PairMessage {
            id: self.pair.id(),
            sub: self.sub.clone().unwrap_or_default(),
            kind: Some(kind),
        };
        self.agent.receive(&alice(), message).await;
    }

    fn countersigned(&self, state: Signed) -> Signed {
        let purpose = if self.sub.is_some() {
            SUB_STATE
        } else {
            LEDGER_STATE
        };
        Signed {
            follower: alice().sign(purpose, &self.pair.tag, &state.body),
            ..state
        }
    }

    async fn sign(&self, version: u64, state: Signed) {
        let state = self.countersigned(state);
        let signature = state.follower.clone();
        self.receive(Kind::Sign(Sign { version, signature })).await;
        until(|| self.stored().complete.as_ref() == Some(&state)).await;
    }

    /// Alice refuses the payment in a proposed version, and signs the void state.
    async fn void(&self, version: u64) {
        self.receive(Kind::Refuse(Refuse {
            version,
            refused: self.stored().open,
            ..Refuse::default()
        }))
        .await;
        until(|| self.stored().void.is_some()).await;
        self.sign(version + 1, self.stored().void.unwrap().state.unwrap())
            .await;
    }

    /// Pays out `state`, and returns the outcome of the payment with [`KEY`].
    async fn outcome_after_payout(self, state: Signed) -> Outcome {
        let ledger = match self.sub {
            Some(_) => with_sub(&self.pair, 3),
            None => LedgerState::decode(state.body.clone()).unwrap(),
        };
        self.outcome_after_dispute(state, &[ledger]).await
    }

    /// Registers the `ledgers` in order, and pays out. If `state` belongs to the sub-channel, it accompanies the first one.
    async fn outcome_after_dispute(mut self, state: Signed, ledgers: &[LedgerState]) -> Outcome {
        let sub_state = self.sub.is_some().then(|| self.countersigned(state));
        let shown = sub_state.map(|state| ShownSub {
            sub: Some(sub()),
            state: Some(state),
        });
        let mut subs = Vec::from_iter(shown);
        let (chain, pair) = (&mut self.chain, &self.pair);
        let seen = chain.sealed().len();
        for ledger in ledgers {
            let subs = std::mem::take(&mut subs);
            let code = pair.register(chain, Some(Part::Follower), Some(ledger), subs);
            assert_eq!(code, Code::Ok);
        }
        chain.wait_until(W + 1);
        assert_eq!(pair.conclude(chain), Code::Ok);
        for block in &chain.sealed()[seen..] {
            self.orderer.append(block.decode().unwrap().data.unwrap().data);
        }
        let repeated = timeout(TIMEOUT, self.agent.payments.0.submitter.keys().claim(KEY, b"")).await;
        let Claim::Repeated(outcome) = repeated.expect("the payout ends the call").unwrap() else {
            panic!("the key is unused");
        };
        let records = self.agent.payments.0.store.scan_prefix(b"voided/").unwrap();
        assert_eq!(records, [], "the payout deletes the records");
        self.agent.tasks.end().await;
        outcome
    }
}

#[tokio::test]
async fn payment_in_a_paid_voided_state_is_done() {
    for (pays_in_sub, version) in [(false, 4), (true, 1)] {
        let channel = Channel::open(pays_in_sub, None).await;
        let refused = channel.pay(KEY).await;
        channel.void(version).await;
        assert_eq!(channel.outcome_after_payout(refused).await, Outcome::Done(None));
    }
}

#[tokio::test]
async fn payment_in_a_registered_voided_state_has_failed_if_its_sub_channel_is_settled() {
    let channel = Channel::open(true, None).await;
    let refused = channel.pay(KEY).await;
    let settle = SettleSub {
        nonce: sub().nonce,
        last: None,
    };
    let requests = vec![Request {
        part: Part::Follower.into(),
        number: 1,
        change: Some(Change::SettleSub(Box::new(settle))),
        ..Request::default()
    }];
    let ask = PairMessage {
        id: channel.pair.id(),
        sub: Id::new(),
        kind: Some(Kind::Ask(Ask { requests })),
    };
    channel.agent.receive(&alice(), ask).await;
    channel.void(1).await;
    let proposed = || {
        let store = &channel.agent.payments.0.store;
        let record: Record = store.read(&record_key(&channel.pair.id())).unwrap()?;
        LedgerState::decode(record.half?.state?.body).ok()
    };
    until(|| proposed().is_some()).await;
    let settled = proposed().unwrap();
    assert_eq!(settled.balances, channel.pair.state(4, 10, 10).balances);
    let ledgers = [with_sub(&channel.pair, 3), settled];
    let outcome = channel.outcome_after_dispute(refused, &ledgers).await;
    assert_eq!(outcome, Outcome::failed(RequestError::Over));
}

/// Alice has refused version 1, which opened the sub-channel, so the void version 2 lacks it.
#[tokio::test]
async fn payment_in_a_registered_state_has_failed_if_a_void_state_has_dropped_its_sub_channel() {
    let channel = Channel::open(true, None).await;
    let proposed = channel.pay(KEY).await;
    let pair = &channel.pair;
    let ledgers = [with_sub(pair, 1), pair.state(2, 10, 10), with_sub(pair, 3)];
    let outcome = channel.outcome_after_dispute(proposed, &ledgers).await;
    assert_eq!(outcome, Outcome::failed(RequestError::Over));
}

#[tokio::test]
async fn payment_after_a_paid_old_sub_channel_state_has_failed() {
    let channel = Channel::open(true, None).await;
    let old = channel.pay("first").await;
    channel.sign(1, old.clone()).await;
    channel.sign(2, channel.pay("second").await).await;
    channel.pay(KEY).await;
    let outcome = channel.outcome_after_payout(old).await;
    assert_eq!(outcome, Outcome::failed(RequestError::Over));
}

/// Without the voided state, nothing shows that version 2 has voided a version 1 with the payment.
#[tokio::test]
async fn payment_that_an_unrecorded_voided_state_may_contain_is_unknown() {
    let channel = Channel::open(true, Some(2)).await;
    channel.pay(KEY).await;
    let refused = channel.pair.sub_state(&sub(), 1, 3, 1).state.unwrap();
    assert_eq!(channel.outcome_after_payout(refused).await, Outcome::Lost);
}
