//! Tests in which Bob's agent guards Alice's payment channels, or has a guard of its own.

use super::restored::{connect_to, for_bob, new_guard, state};
use super::*;
use crate::watch::channel::Events;
use crate::watch::local::quota::QUOTA_BYTES;
use crate::watch::{PublishError, SignedState, Watcher as _};

fn first(pair: &Pair) -> SignedState {
    SignedState {
        params: pair.params.clone(),
        sub: None,
        state: None,
    }
}

/// Starts the guard's loop on a watcher that has version 2 of the payment channel for each kind of owner. Returns the
/// handles of a guarded account, the agent's own member and the applications.
async fn run_guard(bob: &Bob, pair: &Pair) -> [local::Watcher; 3] {
    let member = &bob.payments.0;
    let events = Events::new(member.replica.clone());
    let registerer = mocks::Registerer::default();
    let own = local::Watcher::open(open(&Disk::default()), pair.tag, "bank", events, registerer).unwrap();
    let guarded = own.of("north").of_account(alice().account());
    let owners = [guarded, own.clone(), own.of(local::APPLICATIONS)];
    for owner in &owners {
        let started = owner.start_watching_ledger_channel(CancellationToken::new(), first(pair));
        let (publish, _) = started.await.unwrap();
        publish
            .publish(CancellationToken::new(), state(pair, 2, 15))
            .await
            .unwrap();
        let sub = SignedState {
            sub: Some(Sub::default()),
            ..first(pair)
        };
        let started = owner.start_watching_sub_channel(CancellationToken::new(), pair.id(), sub);
        drop(started.await.unwrap());
    }
    let replica = member.replica.clone();
    let guarding = crate::watch::defence::run(own, replica, member.submitter.clone(), "bank");
    bob.tasks.spawn(guarding);
    owners
}

#[tokio::test]
async fn guard_deletes_expired_offer_of_a_guarded_account_only() {
    let (mut chain, pair) = signed();
    chain.wait_until(pair.params.open_until + 1);
    let (_orderer, address) = orderer(&chain).await;
    let bob = Bob::start(address, chain.sealed(), &[]).await;
    let [guarded, own, applications] = run_guard(&bob, &pair).await;
    until(|| guarded.count() == 0).await;
    assert_eq!(guarded.usage().total("north"), 0);
    assert_eq!((own.count(), applications.count()), (1, 1));
    bob.tasks.end().await;
}

#[tokio::test]
async fn guard_deletes_record_at_the_payout() {
    let (mut chain, pair) = opened();
    let newest = pair.state(2, 5, 15);
    let closed = pair.register(&mut chain, Some(Part::Leader), Some(&newest), Vec::new());
    assert_eq!(closed, Code::Ok);
    chain.wait_until(pair.params.open_until.max(W) + 1);
    let (_orderer, address) = orderer(&chain).await;
    let bob = Bob::start(address, chain.sealed(), &[]).await;
    let [guarded, ..] = run_guard(&bob, &pair).await;
    until(|| guarded.count() == 0).await;
    assert_eq!(bob.payments.in_state(&pair.id()).unwrap(), None);
    bob.tasks.end().await;
}

#[tokio::test]
async fn record_stays_after_a_late_refutation() {
    let (mut chain, pair) = opened();
    let closed = pair.register(&mut chain, Some(Part::Leader), None, Vec::new());
    assert_eq!(closed, Code::Ok);
    chain.wait_until(W + 1);
    assert_eq!(pair.conclude(&mut chain), Code::Ok);
    let (_orderer, address) = orderer(&chain).await;
    let bob = Bob::start(address, chain.sealed(), &[]).await;
    let [guarded, ..] = run_guard(&bob, &pair).await;
    let at = local::FamilyId {
        channel: pair.id(),
        owner: format!("north\0{}", alice().account()).into(),
    };
    guarded.delete_ended(at).await;
    assert!(guarded.late_refutation(&pair.id()).is_some());
    bob.tasks.end().await;
}

/// Unopened payment channels cost nothing, so a client could otherwise enlarge any number of them.
#[tokio::test]
async fn only_an_open_channel_grows_beyond_the_quota() {
    for (is_open, (chain, pair)) in [(true, opened()), (false, signed())] {
        let (_orderer, address) = orderer(&chain).await;
        let bob = Bob::start(address, chain.sealed(), &[]).await;
        let guard = for_bob(&bob.payments.watcher_for_applications());
        let client = connect_to(guard.clone());
        let started = client.start_watching_ledger_channel(CancellationToken::new(), first(&pair));
        let (publish, _) = started.await.unwrap();
        guard.usage().set("bank", b"other records", QUOTA_BYTES);
        let published = publish
            .publish(CancellationToken::new(), state(&pair, 2, 15))
            .await;
        assert_eq!(matches!(published, Err(PublishError::Failed(_))), !is_open);
        assert_eq!(guard.record(&pair.id()).await.unwrap().ledger.is_some(), is_open);
        bob.tasks.end().await;
    }
}

/// Alice's offer expires before or after Bob's guard has heard of it.
#[tokio::test]
async fn expired_offer_leaves_no_record_at_the_guard() {
    for waits_for_guard in [false, true] {
        let (chain, mut pair) = signed();
        pair.params.first = each(10, 0);
        let (_orderer, address) = orderer(&chain).await;
        let guard = new_guard(&pair);
        let client = connect_to(guard.clone());
        let bob = Bob::start_with(address, chain.sealed(), &[], vec![client.clone()]).await;
        bob.payments.current().await.unwrap();
        bob.payments.add(follower(&pair));
        until(|| !waits_for_guard || guard.count() == 1).await;
        bob.expire_offers().await;
        until(|| bob.payments.ids().is_empty()).await;
        client.record(CancellationToken::new(), pair.id()).await.unwrap(); // the guard has handled all earlier requests
        until(|| guard.count() == 0).await;
        bob.tasks.end().await;
    }
}
