//! Tests how Bob's own payments are listed and decided.

use super::*;
use crate::wire::payments::Half;
use ::state::operations::{Claim, Key, Outcome};

async fn claim(bob: &Bob) -> Claim {
    bob.payments
        .0
        .submitter
        .keys()
        .claim("order 17", b"")
        .await
        .unwrap()
}

/// Bob leads and proposes a payment. Alice never responds, and closes with that state or with the one before.
#[tokio::test]
async fn payment_in_flight_is_listed_until_the_payout_decides_it() {
    for is_registered in [true, false] {
        let (mut chain, _) = signed();
        let pair = Pair::new(&chain, [bob(), alice()]);
        assert_eq!(pair.open(&mut chain), Code::Ok);
        let (orderer, address) = orderer(&chain).await;
        let leader = Record {
            part: Part::Leader.into(),
            ..record(&pair)
        };
        let agent = Bob::start(address, chain.sealed(), &[(&pair, leader)]).await;
        let Claim::New(key) = claim(&agent).await else {
            panic!("the key is unused");
        };
        let (id, payments) = (pair.id(), &agent.payments);
        let pay = Pay {
            amount: 4,
            ..Pay::default()
        };
        let stored = || -> Record { payments.0.store.read(&record_key(&id)).unwrap().unwrap() };
        let closing = async {
            until(|| stored().half.is_some()).await;
            payments.stop_signing(&id).await.unwrap();
            assert_eq!(payments.undecided(&id), std::slice::from_ref(&pay));
            let half = LedgerState::decode(stored().half.unwrap().state.unwrap().body).unwrap();
            let seen = chain.sealed().len();
            let shown = is_registered.then_some(&half);
            assert_eq!(
                pair.register(&mut chain, Some(Part::Follower), shown, Vec::new()),
                Code::Ok
            );
            chain.wait_until(W + 1);
            assert_eq!(pair.conclude(&mut chain), Code::Ok);
            for block in &chain.sealed()[seen..] {
                orderer.append(block.decode().unwrap().data.unwrap().data);
            }
        };
        let paying = payments.pay_until_decided(&id, None, vec![pay.clone()], Some(key));
        let (results, ()) = tokio::join!(timeout(TIMEOUT, paying), closing);
        assert_eq!(
            results.expect("the payout decides the payment")[0].is_ok(),
            is_registered
        );
        let Claim::Repeated(outcome) = claim(&agent).await else {
            panic!("the key is used");
        };
        let expected = if is_registered {
            Outcome::Done(None)
        } else {
            Outcome::failed(crate::pair::RequestError::Over)
        };
        assert_eq!(outcome, expected);
        assert_eq!(payments.undecided(&id), []);
        agent.tasks.end().await;
    }
}

async fn new_key(bob: &Bob, name: &str) -> Key {
    match bob.payments.0.submitter.keys().claim(name, b"").await.unwrap() {
        Claim::New(key) => key,
        _ => panic!("{name} is used"),
    }
}

fn one_euro() -> Vec<Pay> {
    vec![Pay {
        amount: 1,
        ..Pay::default()
    }]
}

/// Bob leads, has the complete state 3 and has proposed the final state 4. He then accepts a payment, and sees only the
/// payout of the state that `edit` makes from the final one.
async fn outcome_after_payout(edit: impl FnOnce(&mut LedgerState)) -> Outcome {
    let (mut chain, _) = signed();
    let pair = Pair::new(&chain, [bob(), alice()]);
    assert_eq!(pair.open(&mut chain), Code::Ok);
    let (orderer, address) = orderer(&chain).await;
    let state = |version| LedgerState {
        version,
        r#final: version == 4,
        ..pair.params.first_state()
    };
    let half = Half {
        state: Some(pair.sign(LEDGER_STATE, &state(4))),
        changes: Vec::new(),
    };
    let leader = Record {
        part: Part::Leader.into(),
        complete: Some(pair.sign(LEDGER_STATE, &state(3))),
        half: Some(half),
        ..record(&pair)
    };
    let agent = Bob::start(address, chain.sealed(), &[(&pair, leader)]).await;
    let (id, key) = (pair.id(), new_key(&agent, "order 17").await);
    let closing = async {
        until(|| agent.payments.0.submitter.keys().slot("order 17").is_some()).await;
        let (seen, mut shown) = (chain.sealed().len(), state(4));
        edit(&mut shown);
        assert_eq!(
            pair.register(&mut chain, Some(Part::Follower), Some(&shown), Vec::new()),
            Code::Ok
        );
        if !shown.r#final {
            chain.wait_until(W + 1);
            assert_eq!(pair.conclude(&mut chain), Code::Ok);
        }
        for block in &chain.sealed()[seen..] {
            orderer.append(block.decode().unwrap().data.unwrap().data);
        }
    };
    let paying = agent.payments.pay_until_decided(&id, None, one_euro(), Some(key));
    let (results, ()) = tokio::join!(timeout(TIMEOUT, paying), closing);
    results.expect("the payout ends the call");
    let Claim::Repeated(outcome) = claim(&agent).await else {
        panic!("the key is unused");
    };
    agent.tasks.end().await;
    outcome
}

#[tokio::test]
async fn payout_of_a_half_signed_final_state_fails_a_later_payment() {
    let outcome = outcome_after_payout(|_| {}).await;
    assert_eq!(outcome, Outcome::failed(crate::pair::RequestError::Over));
}

#[tokio::test]
async fn payout_of_an_old_state_fails_only_payments_that_it_cannot_contain() {
    for (done, expected) in [
        (0, Outcome::failed(crate::pair::RequestError::Over)),
        (1, Outcome::Lost),
    ] {
        let old =
            |state: &mut LedgerState| (state.version, state.r#final, state.leader_done) = (2, false, done);
        assert_eq!(outcome_after_payout(old).await, expected);
    }
}

#[tokio::test]
async fn full_payment_channel_fails_a_keyed_payment_and_blocks_no_other_key() {
    let (chain, pair) = opened();
    let (_orderer, address) = orderer(&chain).await;
    let agent = Bob::start(address, chain.sealed(), &[(&pair, follower(&pair))]).await;
    let id = pair.id();
    let mut calls = futures::stream::FuturesUnordered::new();
    for numbers in [
        0..crate::task::KEYS_MAX,
        crate::task::KEYS_MAX..crate::task::KEYS_MAX + 1,
    ] {
        let mut keys = Vec::new();
        for number in numbers {
            keys.push(new_key(&agent, &number.to_string()).await);
        }
        let payments = vec![one_euro().remove(0); keys.len()];
        calls.push(agent.payments.pay_until_decided(&id, None, payments, keys));
    }
    let excess = timeout(6 * TIMEOUT, futures::StreamExt::next(&mut calls)).await;
    let error = excess.expect("one call ends").unwrap().remove(0).unwrap_err();
    assert_eq!(error.outcome(), Outcome::failed(Verdict::Full));
    new_key(&agent, "a transfer").await;
    agent.tasks.end().await;
}
