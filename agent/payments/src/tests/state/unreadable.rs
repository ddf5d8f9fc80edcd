//! Tests that Bob never treats a record that is temporarily unreadable as absent.

use tokio::sync::oneshot;

use super::gate::until_kept;
use super::*;
use crate::received::{early_key, encode};
use crate::{PaymentError, ReceivedPayment};

fn fail_receipt(bob: &Bob, receipt: Preimage) {
    let record = [&b"receipt/"[..], &hash(&receipt)].concat();
    bob.payments.0.store.fail_reads(move |key| key == record);
}

#[tokio::test]
async fn repeated_payment_is_undecided_while_its_receipt_is_unreadable() {
    let (chain, _) = opened();
    let (_orderer, address) = orderer(&chain).await;
    let bob = Bob::start(address, chain.sealed(), &[]).await;
    let mut invoice = bob.payments.request(EURO, 5).await.unwrap();
    invoice.hash = hash(&SECRET);
    bob.payments.learn(SECRET).await.unwrap();
    fail_receipt(&bob, SECRET);
    let paid = bob.payments.send_over(&[], &invoice).await;
    assert!(matches!(paid, Err(PaymentError::Store(_))), "{paid:?}");
    assert!(bob.payments.may_pay(&invoice.hash));
    assert!(bob.payments.paid_with(&invoice.hash).is_err());
    bob.tasks.end().await;
}

#[tokio::test]
async fn unreadable_receipt_delays_only_its_own_payer() {
    let (chain, _) = opened();
    let (_orderer, address) = orderer(&chain).await;
    let bob = Bob::start(address, chain.sealed(), &[]).await;
    bob.payments.ready().await;
    let mut receipts = [SECRET, [8; 32]];
    receipts.sort_by_key(hash); // the order in which they are checked
    for receipt in receipts {
        bob.payments.learn(receipt).await.unwrap();
    }
    fail_receipt(&bob, receipts[0]);
    let locks = &bob.payments.0.locks;
    let [mut first, second] = receipts.map(|receipt| {
        let (payer, outcome) = oneshot::channel();
        locks.begin_paying(&hash(&receipt), (EURO, 5), payer);
        locks.has_paid(&hash(&receipt));
        outcome
    });
    let paid = timeout(TIMEOUT, second).await.expect("the payment should end");
    assert_eq!(paid.unwrap().unwrap(), receipts[1]);
    let early = first.try_recv();
    assert!(early.is_err(), "{early:?}");
    bob.payments.0.store.fail_reads(|_| false);
    bob.payments.advance_route(&hash(&receipts[0])).unwrap();
    assert_eq!(first.await.unwrap().unwrap(), receipts[0]);
    bob.tasks.end().await;
}

#[tokio::test]
async fn used_hash_is_refused_while_its_receipt_is_unreadable() {
    let (chain, pair) = opened();
    let (_orderer, address) = orderer(&chain).await;
    let bob = Bob::start(address, chain.sealed(), &[(&pair, follower(&pair))]).await;
    bob.payments.learn(SECRET).await.unwrap();
    fail_receipt(&bob, SECRET);
    let lock = AddLock {
        amount: 5,
        hash: Bytes::copy_from_slice(&hash(&SECRET)),
        expiry: 100,
        ..AddLock::default()
    };
    let proposal = first_state(&pair, Change::AddLock(Box::new(lock)));
    bob.receive(&alice(), proposal).await;
    let store = &bob.payments.0.store;
    let stored = || -> Record { store.read(&record_key(&pair.id())).unwrap().unwrap() };
    until(|| stored().refused == 1 || stored().complete.is_some()).await;
    assert!(stored().complete.is_none(), "the lock should not be signed");
    bob.tasks.end().await;
}

#[tokio::test]
async fn unreadable_early_payments_are_reported_later_without_delaying_the_guard() {
    let (chain, pair) = opened();
    let (_orderer, address) = orderer(&chain).await;
    let (bob, id) = (Bob::start(address, chain.sealed(), &[]).await, pair.id());
    let payment = ReceivedPayment {
        id: id.clone(),
        asset: EURO.to_owned(),
        amount: 5,
        reference: Bytes::new(),
    };
    let (store, early) = (&bob.payments.0.store, early_key(&id));
    let waiting = encode(&id, std::slice::from_ref(&payment));
    store
        .write(Writes::from([(early.clone(), Some(waiting))]))
        .await
        .unwrap();
    let has_failed = Arc::new(AtomicBool::new(false));
    let failed = Arc::clone(&has_failed);
    store.fail_reads(move |key| {
        failed.fetch_or(key == early, Ordering::Relaxed);
        key == early
    });
    bob.payments.add(Record {
        complete: Some(pair.sign(LEDGER_STATE, &pair.state(1, 5, 15))),
        ..follower(&pair)
    });
    until_kept(&bob.guard, &id, |kept| kept.ledger.is_some()).await;
    until(|| has_failed.load(Ordering::Relaxed)).await;
    store.fail_reads(|_| false);
    bob.payments.send_command(&id, crate::task::Command::Opened).await;
    until(|| bob.payments.received_from(0, 9).unwrap() == [(0, payment.clone())]).await;
    bob.tasks.end().await;
}

#[tokio::test]
async fn channel_is_not_listed_as_closed_while_the_state_is_unreadable() {
    let (chain, pair) = opened();
    let (_orderer, address) = orderer(&chain).await;
    let record = Record {
        is_over: true,
        ..follower(&pair)
    };
    let bob = Bob::start(address, chain.sealed(), &[(&pair, record)]).await;
    bob.lose_state().await;
    assert_eq!(bob.payments.list()[0].stage, "closing");
    bob.tasks.end().await;
}
