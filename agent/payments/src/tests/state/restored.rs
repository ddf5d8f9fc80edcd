//! Tests in which Bob has only a backup of his records, taken before Alice paid him.

use super::*;
use crate::PaymentError;
use crate::watch::{SignedState, Watcher as _};
use crate::wire::guard::Watched;
use crate::wire::payments::Recall;
use ::state::wire::settlement::Signed;

pub(super) fn state(pair: &Pair, version: u64, of_bob: u64) -> Signed {
    pair.sign(LEDGER_STATE, &pair.state(version, 20 - of_bob, of_bob))
}

/// Returns the record as a restored agent finds it.
fn backup(pair: &Pair) -> Record {
    Record {
        complete: Some(state(pair, 4, 10)),
        is_over: true,
        is_restored: true,
        ..follower(pair)
    }
}

fn is_unchecked(bob: &Bob, id: &Id) -> bool {
    bob.payments.family(id).unwrap().borrow().is_unchecked
}

/// Returns a client for a remote guard that has this state from Bob.
pub(super) async fn guard_with(pair: &Pair, newest: Signed) -> remote::Watcher {
    let guard = new_guard(pair);
    let first = SignedState {
        params: pair.params.clone(),
        sub: None,
        state: Some(newest),
    };
    let started = guard
        .start_watching_ledger_channel(CancellationToken::new(), first)
        .await;
    drop(started.unwrap());
    connect_to(guard)
}

/// Creates a remote guard for Bob.
pub(super) fn new_guard(pair: &Pair) -> local::Watcher {
    let (events, registerer) = (mocks::EventSubscriber::default(), mocks::Registerer::default());
    let store = open(&Disk::default());
    let guard = local::Watcher::open(store, pair.tag, "guard", events, registerer).unwrap();
    for_bob(&guard)
}

pub(super) fn for_bob(guard: &local::Watcher) -> local::Watcher {
    guard.of("bank").of_account(bob().account())
}

pub(super) fn connect_to(guard: local::Watcher) -> remote::Watcher {
    let connect = move || {
        let (near, far) = tokio::io::duplex(64 << 10);
        let guard = guard.clone();
        tokio::spawn(async move { remote::serve(far, "bank", bob().account(), &guard).await });
        async move { Ok(near) }
    };
    let (store, events) = (open(&Disk::default()), mocks::EventSubscriber::default());
    remote::Watcher::new("guard", store, events, connect)
}

#[tokio::test]
async fn restored_member_recovers_latest_state_from_guard() {
    let (chain, pair) = opened();
    let (_orderer, address) = orderer(&chain).await;
    let (id, newest) = (pair.id(), state(&pair, 9, 15));
    let guards = vec![guard_with(&pair, newest.clone()).await];
    let bob = Bob::start_with(address, chain.sealed(), &[(&pair, backup(&pair))], guards).await;
    until(|| !is_unchecked(&bob, &id)).await;
    assert_eq!(bob.payments.newest(&id).unwrap(), Some(newest.clone()));
    let kept = bob.guard.record(&id).await.unwrap();
    assert_eq!(
        kept.ledger,
        Some(newest),
        "the local guard should have the newest state"
    );
    bob.tasks.end().await;
}

/// Bob runs from a snapshot, and neither Alice nor a guard still knows the payment channel.
#[tokio::test]
async fn newer_state_on_the_ordering_channel_is_evidence_of_lost_payments() {
    for is_paid_out in [false, true] {
        let (mut chain, pair) = opened();
        let newer = pair.state(9, 15, 5);
        assert_eq!(
            pair.register(&mut chain, Some(Part::Leader), Some(&newer), Vec::new()),
            Code::Ok
        );
        if is_paid_out {
            chain.wait_until(W + 1);
            assert_eq!(pair.conclude(&mut chain), Code::Ok);
        }
        let (_orderer, address) = orderer(&chain).await;
        let snapshot = Record {
            complete: Some(state(&pair, 4, 10)),
            ..follower(&pair)
        };
        let bob = Bob::start(address, chain.sealed(), &[(&pair, snapshot)]).await;
        bob.payments.ready().await;
        until(|| {
            bob.payments
                .family(&pair.id())
                .is_none_or(|family| !is_paid_out && family.borrow().is_over)
        })
        .await;
        let checked = bob.payments.check_lost(Some(alice().account())).await;
        assert!(matches!(checked, Err(PaymentError::Lost)), "{checked:?}");
        bob.tasks.end().await;
    }
}

#[tokio::test]
async fn no_invoice_is_locked_before_the_newest_states_arrive() {
    let (chain, pair) = opened();
    let (_orderer, address) = orderer(&chain).await;
    let bob = Bob::start(address, chain.sealed(), &[(&pair, backup(&pair))]).await;
    let invoice = crate::Invoice::new(&alice(), &pair.tag, EURO, 5, hash(&SECRET));
    let result = bob.payments.send_over(&[], &invoice).await;
    assert!(matches!(result, Err(PaymentError::Unresolved(_))), "{result:?}");
    bob.tasks.end().await;
}

/// Alice and all guards are permanently gone.
#[tokio::test]
async fn close_with_backup_state_requires_explicit_request() {
    let (chain, pair) = opened();
    let (_orderer, address) = orderer(&chain).await;
    let bob = Bob::start(address, chain.sealed(), &[(&pair, backup(&pair))]).await;
    let (id, mut wanted) = (pair.id(), bob.payments.0.closer.inbox.lock().take().unwrap());
    let refused = bob.payments.close(&id).await;
    assert!(matches!(refused, Err(PaymentError::Unchecked)), "{refused:?}");
    // This guard has missed some payments in the backup, so it may have missed later ones too.
    let behind = Watched {
        params: Some(pair.params.clone()),
        ledger: Some(state(&pair, 3, 5)),
        ..Watched::default()
    };
    bob.payments.found(&id, behind).await.unwrap();
    assert!(bob.is_running(&id).await);
    assert!(is_unchecked(&bob, &id));

    let (payments, closing) = (bob.payments.clone(), id.clone());
    bob.tasks
        .spawn(async move { drop(payments.close_from_backup(&closing).await) });
    let asked = timeout(TIMEOUT, wanted.recv())
        .await
        .expect("a close should be requested");
    assert_eq!(asked.unwrap().0, id);
    assert_eq!(bob.payments.newest(&id).unwrap(), Some(state(&pair, 4, 10)));
    bob.tasks.end().await;
}

/// Starts Bob from a backup that has a payment from Alice locked under the hash of [`SECRET`], but lacks the preimage.
async fn with_lock(chain: &Chain, pair: &Pair, orderer: SocketAddr) -> Bob {
    let mut newest = pair.state(4, 5, 10);
    newest.locks.push(lock(Part::Leader, 5, SECRET, 100));
    let record = Record {
        complete: Some(pair.sign(LEDGER_STATE, &newest)),
        ..backup(pair)
    };
    let bob = Bob::start(orderer, chain.sealed(), &[(pair, record)]).await;
    bob.payments.ready().await;
    assert!(bob.is_running(&pair.id()).await);
    bob
}

/// Waits until Bob's local guard has the preimage, which it will reveal in time.
async fn can_claim(bob: &Bob, id: &Id) {
    let guarded = async {
        let has_preimage = |kept: Watched| !kept.preimages.is_empty();
        while !bob.guard.record(id).await.is_some_and(has_preimage) {
            sleep(POLL_INTERVAL).await;
        }
    };
    timeout(TIMEOUT, guarded)
        .await
        .expect("the guard should get the preimage");
}

/// Alice may already have her receipt without having signed the settlement. Bob's backup does not show this.
#[tokio::test]
async fn restored_member_claims_payment_for_its_invoice() {
    let (chain, pair) = opened();
    let (_orderer, address) = orderer(&chain).await;
    let bob = with_lock(&chain, &pair, address).await;
    bob.store_invoice(1).await;
    bob.payments.advance_route(&hash(&SECRET)).unwrap();
    can_claim(&bob, &pair.id()).await;
    bob.tasks.end().await;
}

/// Bob forwarded the payment and learnt the preimage after the backup was taken.
#[tokio::test]
async fn restored_member_claims_lock_with_guards_preimage() {
    let (chain, pair) = opened();
    let (_orderer, address) = orderer(&chain).await;
    let bob = with_lock(&chain, &pair, address).await;
    let id = pair.id();
    let kept = Watched {
        params: Some(pair.params.clone()),
        ledger: bob.payments.newest(&id).unwrap(),
        preimages: vec![Bytes::copy_from_slice(&SECRET)],
        ..Watched::default()
    };
    bob.payments.found(&id, kept).await.unwrap();
    can_claim(&bob, &id).await;
    bob.tasks.end().await;
}

#[tokio::test]
async fn guards_preimage_of_a_later_lock_is_no_receipt() {
    let (chain, pair) = opened();
    let (_orderer, address) = orderer(&chain).await;
    let bob = Bob::start(address, chain.sealed(), &[(&pair, backup(&pair))]).await;
    bob.payments.ready().await;
    let mut newest = pair.state(5, 5, 10);
    newest.locks.push(lock(Part::Leader, 5, SECRET, 100));
    let kept = Watched {
        params: Some(pair.params.clone()),
        ledger: Some(pair.sign(LEDGER_STATE, &newest)),
        preimages: vec![Bytes::copy_from_slice(&SECRET)],
        ..Watched::default()
    };
    bob.payments.found(&pair.id(), kept).await.unwrap();
    assert!(!bob.payments.may_pay(&crate::preimages::hash(&SECRET)));
    can_claim(&bob, &pair.id()).await;
    bob.tasks.end().await;
}

/// Here Alice is the restored member. Bob's task is blocked, because no guard has accepted her last payment.
#[tokio::test]
async fn recall_is_answered_while_guard_is_offline() {
    let (chain, pair) = opened();
    let (_orderer, address) = orderer(&chain).await;
    let guards = vec![closing::away()];
    let bob = Bob::start_with(address, chain.sealed(), &[(&pair, follower(&pair))], guards).await;
    let mut sent = bob.payments.0.links.stand_in(alice().account());
    bob.receive(&alice(), payment(&pair, 5)).await;
    let recall = PairMessage {
        id: pair.id(),
        kind: Some(pair_message::Kind::Recall(Recall {})),
        ..PairMessage::default()
    };
    bob.receive(&alice(), recall).await;
    let response = timeout(TIMEOUT, sent.recv()).await.expect("Bob should respond");
    let response = response.expect("the connection should stay open");
    assert!(
        matches!(response[0].kind, Some(pair_message::Kind::Newest(_))),
        "{response:?}"
    );
    bob.tasks.end().await;
}
