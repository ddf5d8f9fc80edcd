//! Tests that Bob reports his payment of an invoice only once the money cannot come back.

use super::*;
use crate::task::Command;
use crate::wire::payments::{Ask, CancelLock, SettleLock};
use crate::{Invoice, PaymentError};
use ::state::modules::settlement::revealed_at;

fn invoice(pair: &Pair) -> Invoice {
    Invoice::new(&alice(), &pair.tag, EURO, 5, hash(&SECRET))
}

/// Opens a payment channel that Bob leads, and in which he has locked 5 euros for Alice.
fn locked(expiry: u64) -> (Chain, Pair, LedgerState, Record) {
    let (mut chain, _) = signed();
    let pair = Pair::new(&chain, [bob(), alice()]);
    assert_eq!(pair.open(&mut chain), Code::Ok);
    let mut state = pair.state(1, 5, 10);
    state.locks.push(lock(Part::Leader, 5, SECRET, expiry));
    let record = Record {
        complete: Some(pair.sign(LEDGER_STATE, &state)),
        ..record(&pair)
    };
    (chain, pair, state, record)
}

fn ask(pair: &Pair, change: Change) -> PairMessage {
    let requests = vec![Request {
        part: Part::Follower.into(),
        number: 1,
        change: Some(change),
        ..Request::default()
    }];
    PairMessage {
        id: pair.id(),
        kind: Some(pair_message::Kind::Ask(Ask { requests })),
        ..PairMessage::default()
    }
}

async fn assert_refunded(bob: &Bob, pair: &Pair) {
    let result = bob.payments.send_over(&[], &invoice(pair)).await;
    assert!(matches!(result, Err(PaymentError::GivenBack(_))), "{result:?}");
    assert!(!bob.payments.may_pay(&hash(&SECRET)));
}

/// Alice sends the receipt, and never signs the state that settles the lock.
#[tokio::test]
async fn unsettled_payment_is_revealed_before_it_is_reported() {
    let (chain, pair, _, record) = locked(600);
    let (_orderer, address) = orderer(&chain).await;
    let bob = Bob::start(address, chain.sealed(), &[(&pair, record)]).await;
    let preimage = Bytes::copy_from_slice(&SECRET);
    let settle = Change::SettleLock(Box::new(SettleLock { preimage }));
    bob.receive(&alice(), ask(&pair, settle)).await;
    until(|| bob.payments.preimages().get(&hash(&SECRET)).is_some()).await;
    assert_eq!(bob.payments.undecided(&pair.id()).len(), 1);

    let result = timeout(TIMEOUT, bob.payments.send_over(&[], &invoice(&pair))).await;
    assert_eq!(result.expect("Bob should complete the payment").unwrap(), SECRET);
    let replica = &bob.payments.0.replica;
    let revealed = replica.read(|state| revealed_at(state, &hash(&SECRET)));
    assert!(revealed.unwrap().is_some());
    assert_eq!(bob.payments.undecided(&pair.id()), []);
    bob.tasks.end().await;
}

#[tokio::test]
async fn receipt_of_a_cancelled_lock_is_reported_as_refunded() {
    let (mut chain, pair, _, record) = locked(2);
    chain.wait_until(3);
    let (_orderer, address) = orderer(&chain).await;
    let bob = Bob::start(address, chain.sealed(), &[(&pair, record)]).await;
    bob.payments.learn(SECRET).await.unwrap();
    let cancel = CancelLock {
        hash: Bytes::copy_from_slice(&hash(&SECRET)),
        reason: String::new(),
    };
    let cancel = Change::CancelLock(Box::new(cancel));
    bob.receive(&alice(), ask(&pair, cancel)).await;
    let family = bob.payments.family(&pair.id()).unwrap();
    until(|| family.borrow().half.is_some()).await;
    let half = family.borrow().half.clone().unwrap();
    let sign = crate::wire::payments::Sign {
        version: half.version,
        signature: pair.sign(LEDGER_STATE, &half).follower,
    };
    let signed = PairMessage {
        kind: Some(pair_message::Kind::Sign(sign)),
        ..withdrawal(&pair)
    };
    let partner = alice();
    tokio::join!(assert_refunded(&bob, &pair), bob.receive(&partner, signed));
    assert_refunded(&bob, &pair).await;
    bob.tasks.end().await;
}

/// Bob was offline from getting the receipt until the payout.
#[tokio::test]
async fn receipt_of_a_lock_that_the_payout_returns_is_reported_as_refunded() {
    let (mut chain, pair, state, record) = locked(2);
    let closed = pair.register(&mut chain, Some(Part::Follower), Some(&state), Vec::new());
    assert_eq!(closed, Code::Ok);
    chain.wait_until(W + 1);
    assert_eq!(pair.conclude(&mut chain), Code::Ok);
    let (_orderer, address) = orderer(&chain).await;
    let bob = Bob::start(address, chain.sealed(), &[]).await;
    bob.payments.learn(SECRET).await.unwrap();
    bob.payments.add(record);
    bob.payments.send_command(&pair.id(), Command::Gone).await;
    until(|| bob.payments.ids().is_empty()).await;
    assert_refunded(&bob, &pair).await;
    bob.tasks.end().await;
}
