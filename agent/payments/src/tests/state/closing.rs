//! Tests when a payment channel is closed and when it is not. The tests act as the arbitrator.

use std::future::pending;
use std::io;

use async_trait::async_trait;
use tokio::io::DuplexStream;

use super::*;
use crate::arbitrator::{self, ChainArbitrator, PaymentChannels};
use crate::closing::CloseRequest;
use crate::preimages::Hash;
use crate::watch::Watcher as _;
use crate::wire::guard::Watched;
use crate::wire::payments::{Ask, Refuse, SettleLock};
use crate::{Family, PaymentError};

/// Returns the queue of close requests for Bob's arbitrator.
fn wanted(bob: &Bob) -> mpsc::Receiver<CloseRequest> {
    bob.payments.0.closer.inbox.lock().take().unwrap()
}

/// Returns whether no further close is requested. Time is paused, so it advances only when all tasks are idle.
async fn is_quiet(wanted: &mut mpsc::Receiver<CloseRequest>) -> bool {
    timeout(Duration::from_secs(1), wanted.recv()).await.is_err()
}

/// Returns a remote guard that is always unreachable.
pub(super) fn away() -> remote::Watcher {
    let (store, events) = (open(&Disk::default()), mocks::EventSubscriber::default());
    let refuse = || async { io::Result::<DuplexStream>::Err(io::ErrorKind::ConnectionRefused.into()) };
    remote::Watcher::new("guard", store, events, refuse)
}

/// Bob has forwarded Alice's payment to Carol. No remote guard accepts the preimage that Carol reveals to him.
#[tokio::test]
async fn close_succeeds_while_other_channels_guard_is_offline() {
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
    bob.receive(&carol(), message).await;
    let waits = async {
        let has_preimage = |kept: Watched| !kept.preimages.is_empty();
        while !bob.guard.record(&from_alice.id()).await.is_some_and(has_preimage) {
            sleep(POLL_INTERVAL).await;
        }
    };
    timeout(TIMEOUT, waits)
        .await
        .expect("Bob's local guard should have the preimage");
    let id = to_carol.id();
    let stopped = timeout(TIMEOUT, bob.payments.stop_signing(&id)).await;
    stopped.expect("signing should stop").unwrap();
    bob.tasks.end().await;
}

/// Bob must refund the payment, and loses nothing by waiting until Alice is back online.
#[tokio::test]
async fn channel_stays_open_for_refund_to_offline_partner() {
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
    bob.payments.advance_route(&hash).unwrap();
    tokio::time::advance(Duration::from_hours(1)).await;
    bob.payments.advance_route(&hash).unwrap();
    assert!(is_quiet(&mut wanted).await);
    bob.tasks.end().await;
}

/// Bob leads and Alice refuses to sign the final state, so he can only close unilaterally.
#[tokio::test]
async fn repeated_refusals_trigger_one_close_request() {
    let (mut chain, _) = signed();
    let pair = Pair::new(&chain, [bob(), alice()]);
    assert_eq!(pair.open(&mut chain), Code::Ok);
    let (_orderer, address) = orderer(&chain).await;
    let bob = Bob::start(address, chain.sealed(), &[(&pair, record(&pair))]).await;
    let (id, payments, mut wanted) = (pair.id(), bob.payments.clone(), wanted(&bob));
    let states = payments.family(&id).unwrap();
    let ending = id.clone();
    bob.tasks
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
    bob.receive(&alice(), message.clone()).await;
    let asked = timeout(TIMEOUT, wanted.recv())
        .await
        .expect("a close should be requested");
    assert_eq!(asked.unwrap().0, id);
    tokio::time::pause();
    bob.receive(&alice(), message).await;
    assert!(is_quiet(&mut wanted).await);
    bob.tasks.end().await;
}

/// Bob's payment channels, one of which hangs in `stop_signing`.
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
async fn stuck_close_does_not_block_other_channels() {
    let (mut chain, stuck) = opened();
    chain.issue(carol().account(), 50);
    let other = Pair::new(&chain, [bob(), carol()]);
    assert_eq!(other.open(&mut chain), Code::Ok);
    let (_orderer, address) = orderer(&chain).await;
    let known = [(&stuck, follower(&stuck)), (&other, record(&other))];
    let bob = Bob::start(address, chain.sealed(), &known).await;
    let (payments, parts) = (&bob.payments, &bob.payments.0);
    let arbitrator = ChainArbitrator::new(arbitrator::Parts {
        tasks: bob.tasks.clone(),
        key: parts.key.clone(),
        replica: parts.replica.clone(),
        submitter: parts.submitter.clone(),
        store: parts.store.clone(),
        preimages: parts.preimages.clone(),
        payments: Arc::new(Stuck(payments.clone(), stuck.id())),
    });
    arbitrator.start(CancellationToken::new()).await.unwrap();
    bob.tasks.spawn(payments.clone().serve_closes(arbitrator));
    let (first, second) = (stuck.id(), other.id());
    tokio::select! {
        biased;
        _ = payments.request_close(&first) => panic!("the stuck close should never complete"),
        closed = payments.request_close(&second) => closed.unwrap(),
        () = sleep(TIMEOUT) => panic!("the second close is blocked by the first"),
    }
    bob.tasks.end().await;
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
            .start_watching_ledger_channel(CancellationToken::new(), first)
            .await
            .unwrap(),
    );
    let guard = bob.guard.confirming(&bob.payments.0.replica, bob.payments.gate());
    let connect = move || {
        let ((near, far), guard) = (tokio::io::duplex(1 << 16), guard.clone());
        tokio::spawn(async move { remote::serve(far, "north", alice().account(), &guard).await });
        async move { Ok::<_, std::io::Error>(near) }
    };
    let (store, events) = (open(&Disk::default()), mocks::EventSubscriber::default());
    let client = remote::Watcher::new("guard", store, events, connect);
    client
        .stop_watching(CancellationToken::new(), pair.id())
        .await
        .unwrap();
    assert!(shared.record(&pair.id()).await.is_some());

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
    client
        .stop_watching(CancellationToken::new(), pair.id())
        .await
        .unwrap();
    assert_eq!(shared.count(), 0);
    bob.tasks.end().await;
}
