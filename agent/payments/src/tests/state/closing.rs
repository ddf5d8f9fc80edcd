//! What becomes of a payment channel that has to be closed, or has not to be. The tests stand in for the arbitrator.

use std::future::pending;
use std::io;

use async_trait::async_trait;
use tokio::io::DuplexStream;

use super::*;
use crate::arbitrator::{self, ChainArbitrator, PaymentChannels};
use crate::closing::CloseRequest;
use crate::preimages::Hash;
use crate::wire::guard::Watched;
use crate::wire::payments::{Ask, Refuse, SettleLock};
use crate::{Family, PaymentError};

/// What Bob's arbitrator is asked to close.
fn wanted(bob: &Bob) -> mpsc::Receiver<CloseRequest> {
    bob.payments.0.closer.inbox.lock().take().unwrap()
}

/// Whether it is asked for nothing more. Time is paused, and so goes on only when nothing else is left to be done.
async fn is_quiet(wanted: &mut mpsc::Receiver<CloseRequest>) -> bool {
    timeout(Duration::from_secs(1), wanted.recv()).await.is_err()
}

/// A guard elsewhere that is never there.
pub(super) fn away() -> remote::Watcher {
    let (store, events) = (open(&Disk::default()), mocks::EventSubscriber::default());
    let refuse = || async { io::Result::<DuplexStream>::Err(io::ErrorKind::ConnectionRefused.into()) };
    remote::Watcher::new("guard", store, events, refuse)
}

/// Bob has passed on to Carol what comes from Alice. No guard elsewhere takes the preimage that Carol shows him.
#[tokio::test]
async fn a_payment_channel_can_be_closed_while_a_guard_of_another_one_is_away() {
    let (mut chain, from_alice) = opened();
    chain.issue(carol().account(), 50);
    let to_carol = Pair::new(&chain, [bob(), carol()]);
    assert_eq!(to_carol.open(&mut chain), Code::Ok);
    let with_lock = |pair: &Pair, part: Part, expiry| {
        let mut state = pair.state(1, 6, 10);
        state.locks.push(lock(Part::Leader, 4, [7; 32], expiry));
        Record {
            part: part.into(),
            complete: Some(pair.sign(LEDGER_STATE, &state)),
            ..record(pair)
        }
    };
    let known = [
        (&from_alice, with_lock(&from_alice, Part::Follower, 60)),
        (&to_carol, with_lock(&to_carol, Part::Leader, 50)),
    ];
    let (_orderer, address) = orderer(&chain).await;
    let bob = Bob::start_with(address, chain.sealed(), &known, vec![away()]).await;
    let preimage = Bytes::from_static(&[7; 32]);
    let settle = Request {
        part: Part::Follower.into(),
        number: 1,
        change: Some(Change::SettleLock(Box::new(SettleLock { preimage }))),
        ..Request::default()
    };
    let message = PairMessage {
        id: to_carol.id(),
        kind: Some(pair_message::Kind::Ask(Ask {
            requests: vec![settle],
        })),
        ..PairMessage::default()
    };
    bob.hear(&carol(), message).await;
    let waits = async {
        let has_preimage = |kept: Watched| !kept.preimages.is_empty();
        while !bob.guard.kept(&from_alice.id()).await.is_some_and(has_preimage) {
            sleep(POLL_INTERVAL).await;
        }
    };
    timeout(TIMEOUT, waits)
        .await
        .expect("Bob's own guard has the preimage");
    let id = to_carol.id();
    let stopped = timeout(TIMEOUT, bob.payments.stop_signing(&id)).await;
    stopped.expect("it stops").unwrap();
    bob.life.end().await;
}

/// Bob has to give the money back, and would lose nothing by waiting until Alice is there again.
#[tokio::test]
async fn a_payment_channel_is_not_closed_for_money_of_the_member_that_is_away() {
    let (mut chain, pair) = opened();
    chain.wait_until(20);
    let mut state = pair.state(1, 6, 10);
    state.locks.push(lock(Part::Leader, 4, [7; 32], 20));
    let record = Record {
        complete: Some(pair.sign(LEDGER_STATE, &state)),
        ..follower(&pair)
    };
    let (_orderer, address) = orderer(&chain).await;
    let bob = Bob::start(address, chain.sealed(), &[(&pair, record)]).await;
    let mut wanted = wanted(&bob);
    let hash = crate::preimages::hash(&[7; 32]);
    tokio::time::pause();
    bob.payments.look_at(&hash).unwrap();
    tokio::time::advance(Duration::from_hours(1)).await;
    bob.payments.look_at(&hash).unwrap();
    assert!(is_quiet(&mut wanted).await);
    bob.life.end().await;
}

/// Bob leads, and Alice does not sign the end: he can only close it alone.
#[tokio::test]
async fn the_arbitrator_is_asked_once_however_often_a_partner_refuses_the_end() {
    let (mut chain, _) = signed();
    let pair = Pair::new(&chain, [bob(), alice()]);
    assert_eq!(pair.open(&mut chain), Code::Ok);
    let (_orderer, address) = orderer(&chain).await;
    let bob = Bob::start(address, chain.sealed(), &[(&pair, record(&pair))]).await;
    let (id, payments, mut wanted) = (pair.id(), bob.payments.clone(), wanted(&bob));
    let states = payments.family(&id).unwrap();
    let ending = id.clone();
    bob.life
        .spawn(async move { drop(payments.finish(&ending).await) });
    until(|| states.borrow().half.is_some()).await;
    let refuse = Refuse {
        version: 1,
        ..Refuse::default()
    };
    let message = PairMessage {
        id: id.clone(),
        kind: Some(pair_message::Kind::Refuse(refuse)),
        ..PairMessage::default()
    };
    bob.hear(&alice(), message.clone()).await;
    let asked = timeout(TIMEOUT, wanted.recv())
        .await
        .expect("it has to be closed");
    assert_eq!(asked.unwrap().0, id);
    tokio::time::pause();
    bob.hear(&alice(), message).await;
    assert!(is_quiet(&mut wanted).await);
    bob.life.end().await;
}

/// Bob's payment channels. One of them never says that it has stopped.
struct Stuck(Payments, Id);

#[async_trait]
impl PaymentChannels for Stuck {
    fn ids(&self) -> Vec<Id> {
        self.0.ids()
    }

    fn opened(&self) -> watch::Receiver<u64> {
        self.0.opened()
    }

    fn family(&self, id: &Id) -> Option<watch::Receiver<Arc<Family>>> {
        self.0.family(id)
    }

    async fn stop_signing(&self, id: &Id) -> Result<Arc<Family>, PaymentError> {
        if *id == self.1 {
            pending::<()>().await;
        }
        self.0.stop_signing(id).await
    }

    fn has_incoming(&self, hash: &Hash) -> bool {
        self.0.has_incoming(hash)
    }
}

#[tokio::test]
async fn a_payment_channel_that_cannot_be_closed_holds_up_no_other_one() {
    let (mut chain, stuck) = opened();
    chain.issue(carol().account(), 50);
    let other = Pair::new(&chain, [bob(), carol()]);
    assert_eq!(other.open(&mut chain), Code::Ok);
    let (_orderer, address) = orderer(&chain).await;
    let known = [(&stuck, follower(&stuck)), (&other, record(&other))];
    let bob = Bob::start(address, chain.sealed(), &known).await;
    let (payments, parts) = (&bob.payments, &bob.payments.0);
    let arbitrator = ChainArbitrator::new(arbitrator::Parts {
        life: bob.life.clone(),
        key: parts.key.clone(),
        replica: parts.replica.clone(),
        submitter: parts.submitter.clone(),
        store: parts.store.clone(),
        preimages: parts.preimages.clone(),
        payments: Arc::new(Stuck(payments.clone(), stuck.id())),
    });
    arbitrator.start(Ct::new()).await.unwrap();
    bob.life.spawn(payments.clone().serve_closes(arbitrator));
    let (first, second) = (stuck.id(), other.id());
    tokio::select! {
        biased;
        _ = payments.ask_to_close(&first) => panic!("it never stops"),
        closed = payments.ask_to_close(&second) => closed.unwrap(),
        () = sleep(TIMEOUT) => panic!("it waits for the first one"),
    }
    bob.life.end().await;
}

#[tokio::test]
async fn shared_guard_record_is_deleted_only_after_the_payout() {
    let (mut chain, pair) = opened();
    let (orderer, address) = orderer(&chain).await;
    let bob = Bob::start(address, chain.sealed(), &[]).await;
    let shared = bob.guard.of("north");
    let first = crate::watch::SignedState {
        params: pair.params.clone(),
        sub: None,
        state: None,
    };
    drop(
        shared
            .start_watching_ledger_channel(Ct::new(), first)
            .await
            .unwrap(),
    );
    let guard = bob.guard.confirming(&bob.payments.0.replica, bob.payments.gate());
    let connect = move || {
        let ((near, far), guard) = (tokio::io::duplex(1 << 16), guard.clone());
        tokio::spawn(async move { remote::serve_account(far, "north", alice().account(), &guard).await });
        async move { Ok::<_, std::io::Error>(near) }
    };
    let (store, events) = (open(&Disk::default()), mocks::EventSubscriber::default());
    let client = remote::Watcher::new("guard", store, events, connect);
    client.stop_watching(Ct::new(), pair.id()).await.unwrap();
    assert!(shared.kept(&pair.id()).await.is_some());

    let known = chain.blocks.len();
    assert_eq!(
        pair.register(&mut chain, Some(Part::Leader), None, Vec::new()),
        Code::Ok
    );
    chain.wait_until(W + 1);
    assert_eq!(pair.conclude(&mut chain), Code::Ok);
    for block in &chain.blocks[known..] {
        orderer.append(block.clone());
    }
    until(|| bob.payments.0.replica.position().borrow().height >= chain.height).await;
    client.stop_watching(Ct::new(), pair.id()).await.unwrap();
    assert_eq!(shared.count(), 0);
    bob.life.end().await;
}
