//! Tests how long Bob retains invoices and the preimages of incoming locks.

use super::*;
use ::state::fold::Source as _;
use ::state::testing::tick;
use ::state::wire::setup::Setup;

const DAY_MS: u64 = 24 * 60 * 60 * 1000;

#[tokio::test]
async fn preimage_is_retained_while_lock_exists() {
    let (mut chain, pair) = opened();
    let mut state = pair.state(1, 6, 10);
    state.locks.push(lock(Part::Leader, 4, SECRET, 60));
    let record = Record {
        complete: Some(pair.sign(LEDGER_STATE, &state)),
        ..follower(&pair)
    };
    let (orderer, address) = orderer(&chain).await;
    let bob = Bob::start(address, chain.sealed(), &[(&pair, record)]).await;
    bob.payments.ready().await;
    assert!(
        bob.is_running(&pair.id()).await,
        "the task should still be running"
    );
    bob.payments.store_preimage(SECRET).await.unwrap();
    let hash = hash(&SECRET);
    bob.payments.forget_until(u64::MAX).await.unwrap();
    assert_eq!(bob.payments.preimages().get(&hash), Some(SECRET));
    let known = chain.blocks.len();
    let closed = pair.register(&mut chain, Some(Part::Leader), None, Vec::new());
    assert_eq!(closed, Code::Ok);
    chain.wait_until(W + 1);
    assert_eq!(pair.conclude(&mut chain), Code::Ok);
    for block in &chain.blocks[known..] {
        orderer.append(block.clone());
    }
    until(|| !bob.payments.has_incoming(&hash)).await;
    bob.payments.forget_until(u64::MAX).await.unwrap();
    assert_eq!(bob.payments.preimages().get(&hash), None);
    bob.tasks.end().await;
}

/// Returns Bob's response at beat 1 to a payment for an invoice that expires at beat `until_beat`.
async fn response(until_beat: u64) -> Change {
    let (mut chain, pair) = opened();
    chain.wait_until(1);
    let (_orderer, address) = orderer(&chain).await;
    let bob = Bob::start(address, chain.sealed(), &[(&pair, follower(&pair))]).await;
    let (id, store) = (pair.id(), &bob.payments.0.store);
    bob.store_invoice(until_beat).await;
    let lock = AddLock {
        amount: 5,
        hash: Bytes::copy_from_slice(&hash(&SECRET)),
        expiry: 100,
        ..AddLock::default()
    };
    bob.receive(&alice(), first_state(&pair, Change::AddLock(Box::new(lock))))
        .await;
    let wanted = || {
        let record = store.view().unwrap().get(&record_key(&id)).unwrap()?;
        let record = Record::decode(&record[..]).unwrap();
        record.open.first()?.change.clone()
    };
    until(|| wanted().is_some()).await;
    let wanted = wanted();
    bob.tasks.end().await;
    wanted.unwrap()
}

#[tokio::test]
async fn invoice_is_payable_until_it_expires() {
    assert!(matches!(response(2).await, Change::SettleLock(_)));
    let Change::CancelLock(cancel) = response(1).await else {
        panic!("the payment should be refunded");
    };
    assert!(cancel.reason.contains("or has expired"), "{}", cancel.reason);
}

/// The invoice expires after 30 days, and is deleted once any lock that it could have had has expired.
#[tokio::test]
async fn unpaid_invoice_is_eventually_deleted() {
    let mut chain = Chain::bare(Rules::default());
    let setup = Setup {
        interval_ms: DAY_MS,
        ..chain.setup()
    };
    assert_eq!(chain.activate(&setup), Code::Ok);
    let (orderer, address) = orderer(&chain).await;
    let bob = Bob::start(address, chain.sealed(), &[]).await;
    let payments = &bob.payments;
    let invoice = payments.request(EURO, 5).await.unwrap();
    let receivable = || payments.receivable(&invoice.hash).unwrap();
    assert_eq!(receivable().unwrap().until, 30);
    for beat in 1..=37 {
        orderer.append(vec![tick("orderers", beat)]);
    }
    until(|| payments.0.replica.position().borrow().beat == 37).await;
    payments.forget_until(37).await.unwrap();
    assert!(receivable().is_some());
    orderer.append(vec![tick("orderers", 38)]);
    until(|| receivable().is_none()).await;
    bob.tasks.end().await;
}

#[tokio::test]
async fn new_and_old_receipts_expire_after_two_years() {
    let chain = Chain::with(Rules::default(), |setup| setup.interval_ms = DAY_MS);
    let (_orderer, address) = orderer(&chain).await;
    let bob = Bob::start(address, chain.sealed(), &[]).await;
    let (payments, old) = (&bob.payments, [8; 32]);
    payments.ready().await;
    payments.learn(SECRET).await.unwrap();
    // Store a receipt in the format of earlier versions.
    payments.preimages().learn(old).await.unwrap();
    payments.index_old_receipts().await.unwrap();
    for (day, is_kept) in [(739, true), (740, false)] {
        payments.forget_until(day).await.unwrap();
        let kept = [SECRET, old].map(|receipt| payments.preimages().get(&hash(&receipt)).is_some());
        assert_eq!(kept, [is_kept; 2], "day {day}");
    }
    bob.tasks.end().await;
}

#[tokio::test]
async fn record_of_an_attempt_expires_unless_it_has_a_receipt() {
    let chain = Chain::with(Rules::default(), |setup| setup.interval_ms = DAY_MS);
    let (orderer, address) = orderer(&chain).await;
    let bob = Bob::start(address, chain.sealed(), &[]).await;
    let payments = &bob.payments;
    let mut invoice = payments.request(EURO, 5).await.unwrap();
    for secret in [SECRET, [8; 32]] {
        invoice.hash = hash(&secret);
        let failed = payments.send_over(&[], &invoice).await;
        assert!(
            matches!(failed, Err(crate::PaymentError::NoPartner { .. })),
            "{failed:?}"
        );
    }
    orderer.append(vec![tick("orderers", 1)]);
    until(|| payments.0.replica.position().borrow().beat == 1).await;
    payments.ready().await;
    payments.learn(SECRET).await.unwrap();
    for (day, count) in [(739, 2), (740, 1), (741, 0)] {
        payments.forget_until(day).await.unwrap();
        let records = payments.0.store.scan_prefix(b"attempt/").unwrap();
        let is_paid = payments.paid_with(&hash(&SECRET)).unwrap().is_some();
        assert_eq!((records.len(), is_paid), (count, count > 0), "day {day}");
    }
    bob.tasks.end().await;
}

#[tokio::test]
async fn receipt_stored_during_rebuild_is_kept_two_years() {
    let mut chain = Chain::with(Rules::default(), |setup| setup.interval_ms = DAY_MS);
    let seen = chain.sealed();
    chain.wait_until(20);
    let (_orderer, address) = orderer(&chain).await;
    let bob = Bob::start(address, seen, &[]).await;
    let payments = &bob.payments;
    assert_eq!(payments.0.replica.position().borrow().beat, 0);
    payments.learn(SECRET).await.unwrap();
    payments.ready().await;
    for (day, is_kept) in [(759, true), (760, false)] {
        payments.forget_until(day).await.unwrap();
        assert_eq!(
            payments.preimages().get(&hash(&SECRET)).is_some(),
            is_kept,
            "day {day}"
        );
    }
    bob.tasks.end().await;
}
