//! Tests the limits on what Bob accepts automatically: offers, deposits and incoming payments.

use super::*;
use crate::watch::{SignedState, WatchError, Watcher as _};
use crate::wire::payments::Offer;
use ::state::modules::settlement::states::OPEN;
use ::state::testing::list;

/// Per-organisation limit on payment channels that are signed but not in a block.
const UNOPENED_MAX: usize = 256;

/// Creates a new account without funds. Anyone can create such an account.
fn account(number: usize) -> AccountKey {
    let mut seed = [9; 32];
    seed[..8].copy_from_slice(&(number as u64).to_be_bytes());
    AccountKey::from_seed(seed)
}

/// Creates an offer that asks Bob to deposit `amount`.
fn offered(chain: &Chain, from: AccountKey, amount: u64, nonce: u8) -> Pair {
    let mut pair = Pair::new(chain, [from, bob()]);
    pair.params.first = each(1, amount);
    pair.params.nonce = vec![nonce].into();
    pair
}

async fn offer(member: &Bob, pair: &Pair) {
    let offer = Offer {
        params: Some(pair.params.clone()),
        signature: pair.sign(OPEN, &pair.params).leader,
    };
    let message = PairMessage {
        id: pair.id(),
        kind: Some(pair_message::Kind::Offer(Box::new(offer))),
        ..PairMessage::default()
    };
    member.receive(&pair.keys[0], message).await;
}

/// Waits until Bob has checked all offers and stored those that he accepts.
pub(super) async fn validated(member: &Bob) {
    member.receive(&alice(), PairMessage::default()).await; // an empty message, processed after the others
    until(|| member.peer_events.capacity() == member.peer_events.max_capacity()).await;
    until(|| member.payments.0.accepting.lock().is_empty()).await;
}

/// Each payment channel costs Bob and his guards memory, a task and a slot, whereas accounts are free.
#[tokio::test]
async fn unopened_channel_limit_applies_across_organisations_accounts() {
    let (chain, _) = signed();
    let (_orderer, address) = orderer(&chain).await;
    let member = Bob::start(address, chain.sealed(), &[]).await;
    for number in 0..=UNOPENED_MAX {
        offer(&member, &offered(&chain, account(number), 0, 0)).await;
    }
    validated(&member).await;
    assert_eq!(member.payments.ids().len(), UNOPENED_MAX);
    member.tasks.end().await;
}

#[tokio::test]
async fn deposit_limit_is_cumulative_across_offers() {
    let (chain, _) = signed();
    let (_orderer, address) = orderer(&chain).await;
    let member = Bob::start(address, chain.sealed(), &[]).await;
    for nonce in 0..5 {
        offer(&member, &offered(&chain, alice(), ACCEPTED / 2, nonce)).await;
    }
    validated(&member).await;
    assert_eq!(member.payments.ids().len(), 2);
    member.tasks.end().await;
}

/// Such a payment channel can never open, but Bob and his guards would store it until its deadline.
#[tokio::test]
async fn offer_with_a_huge_asset_name_is_declined() {
    let (chain, _) = signed();
    let (_orderer, address) = orderer(&chain).await;
    let member = Bob::start(address, chain.sealed(), &[]).await;
    let mut huge = offered(&chain, alice(), 0, 0);
    huge.params.assets = vec!["a".repeat(90_000)];
    let usual = offered(&chain, alice(), 0, 1);
    offer(&member, &huge).await;
    offer(&member, &usual).await;
    validated(&member).await;
    assert_eq!(member.payments.ids(), [usual.id()]);
    member.tasks.end().await;
}

/// Alice has both signatures, so she could open all the payment channels if Bob stopped counting his deposits.
#[tokio::test]
async fn withdrawn_offer_still_counts_towards_deposit_limit() {
    let (chain, _) = signed();
    let (_orderer, address) = orderer(&chain).await;
    let member = Bob::start(address, chain.sealed(), &[]).await;
    for (nonce, amount) in [(0, 0), (1, ACCEPTED)] {
        let pair = offered(&chain, alice(), amount, nonce);
        offer(&member, &pair).await;
        validated(&member).await;
        member.receive(&alice(), withdrawal(&pair)).await;
        validated(&member).await;
        assert!(member.is_running(&pair.id()).await);
    }
    offer(&member, &offered(&chain, alice(), 1, 2)).await;
    validated(&member).await;
    assert_eq!(member.payments.ids().len(), 2, "there is nothing left to put in");
    member.tasks.end().await;
}

/// Otherwise Alice could close with an old state before a guard can refute it, or tie up Bob's funds for a year.
#[tokio::test]
async fn window_outside_limits_is_declined() {
    let (chain, _) = signed();
    let (_orderer, address) = orderer(&chain).await;
    let member = Bob::start(address, chain.sealed(), &[]).await;
    for (nonce, window, signed) in [(0, W - 1, 0), (1, 7 * 24 * 3600 + 1, 0), (2, W, 1)] {
        let mut pair = offered(&chain, alice(), 0, nonce);
        pair.params.window = window;
        offer(&member, &pair).await;
        validated(&member).await;
        assert_eq!(member.payments.ids().len(), signed, "{window}");
    }
    member.tasks.end().await;
}

/// A payment channel's task waits for an offline guard, and its messages overflow its queue.
#[tokio::test]
async fn blocked_channel_does_not_delay_other_peers() {
    let (chain, pair) = opened();
    let (_orderer, address) = orderer(&chain).await;
    let known = [(&pair, follower(&pair))];
    let member = Bob::start_with(address, chain.sealed(), &known, vec![closing::away()]).await;
    for _ in 0..2000 {
        member.receive(&alice(), payment(&pair, 5)).await;
    }
    validated(&member).await;
    member.tasks.end().await;
}

/// Bob cannot see whether Alice has closed the payment channel and withdrawn the funds that she pays him with.
#[tokio::test]
async fn no_payment_is_received_while_replica_is_stuck() {
    const NEWER: &str = "newer";
    let (chain, pair) = opened();
    let (orderer, address) = orderer(&chain).await;
    let member = Bob::start(address, chain.sealed(), &[(&pair, follower(&pair))]).await;
    member.payments.ready().await;

    let known = orderer.blocks().len(); // includes the probe
    let mut setup = chain.setup();
    setup.from_block = known as u64 + 1;
    setup.sequence += 1;
    list(&mut setup, NEWER);
    let setup = chain.signed_setup(&setup);
    // The agent lacks the module, and stops before the second block.
    for entries in [vec![setup], Vec::new()] {
        orderer.append(entries);
    }
    let position = member.payments.0.replica.position();
    until(|| position.borrow().is_stuck).await;
    assert_eq!(position.borrow().height, known as u64 + 1);

    let mut received = member.payments.received();
    member.receive(&alice(), payment(&pair, 5)).await;
    validated(&member).await;
    assert!(member.is_running(&pair.id()).await);
    assert!(received.try_recv().is_err(), "the payment should not be reported");
    assert_eq!(member.payments.distrust(), Some(crate::ReplicaFault::Stuck));
    member.tasks.end().await;
}

async fn watch_for_application(member: &Bob, pair: &Pair) -> Result<(), WatchError> {
    let first = SignedState {
        params: pair.params.clone(),
        sub: None,
        state: None,
    };
    let watcher = member.payments.watcher_for_applications();
    watcher
        .start_watching_ledger_channel(CancellationToken::new(), first)
        .await
        .map(drop)
}

#[tokio::test]
async fn id_belongs_to_the_protocol_that_comes_first() {
    let (chain, _) = signed();
    let (_orderer, address) = orderer(&chain).await;
    let member = Bob::start(address, chain.sealed(), &[]).await;
    let [watched, own] = [1, 2].map(|nonce| offered(&chain, alice(), 0, nonce));
    watch_for_application(&member, &watched).await.unwrap();
    for pair in [&watched, &own] {
        offer(&member, pair).await;
    }
    validated(&member).await;
    member
        .payments
        .adopt_opened(watched.params.clone())
        .await
        .unwrap();
    assert_eq!(member.payments.ids(), [own.id()]);
    let refused = watch_for_application(&member, &own).await;
    assert_eq!(refused, Err(WatchError::owned_by_agent(&own.id())));
    member.expire_offers().await;
    until(|| member.payments.ids().is_empty()).await;
    watch_for_application(&member, &own).await.unwrap();
    member.tasks.end().await;
}

/// The application may have moved to another agent's watcher.
#[tokio::test]
async fn offer_of_an_open_channel_is_declined() {
    let (chain, pair) = opened();
    let (_orderer, address) = orderer(&chain).await;
    let member = Bob::start(address, chain.sealed(), &[]).await;
    watch_for_application(&member, &pair).await.unwrap();
    member.payments.ready().await;
    let watcher = member.payments.watcher_for_applications();
    watcher
        .stop_watching(CancellationToken::new(), pair.id())
        .await
        .unwrap();
    let mut sent = member.payments.0.links.stand_in(alice().account());
    offer(&member, &pair).await;
    let reason = crate::opening::ID_IN_USE.to_owned();
    assert_eq!(
        sent.recv().await.unwrap()[0].kind,
        Some(pair_message::Kind::Decline(Decline {
            reason,
            lacks_guards: false
        }))
    );
    member.tasks.end().await;
}

/// Stored data can contain both records.
#[tokio::test]
async fn channel_with_records_of_both_protocols_is_not_signed() {
    let (chain, pair) = opened();
    let (_orderer, address) = orderer(&chain).await;
    let member = Bob::start(address, chain.sealed(), &[(&pair, follower(&pair))]).await;
    member.guard.set_reserved(&pair.id(), false);
    watch_for_application(&member, &pair).await.unwrap();
    member.receive(&alice(), payment(&pair, 5)).await;
    validated(&member).await;
    assert!(member.is_running(&pair.id()).await);
    assert_eq!(member.payments.newest(&pair.id()).unwrap(), None);
    member.tasks.end().await;
}

/// After the deadline, the ordering channel no longer shows whether the ID was used.
#[tokio::test]
async fn offer_is_accepted_only_until_its_opening_deadline() {
    for (beats_late, is_accepted) in [(0, true), (1, false)] {
        let (mut chain, _) = signed();
        let pair = offered(&chain, alice(), 0, 0);
        chain.wait_until(pair.params.open_until + beats_late);
        let (_orderer, address) = orderer(&chain).await;
        let member = Bob::start(address, chain.sealed(), &[]).await;
        member.payments.ready().await;
        let mut sent = member.payments.0.links.stand_in(alice().account());
        offer(&member, &pair).await;
        let response = sent.recv().await.unwrap()[0].kind.clone();
        let is_declined = matches!(response, Some(pair_message::Kind::Decline(_)));
        assert_eq!(is_declined, !is_accepted, "{response:?}");
        member.tasks.end().await;
    }
}

/// Waits until Bob's full disk delays a write, opens the payment channel, and then lets the write finish.
async fn open_during_a_write(member: &Bob, pair: &Pair, chain: &mut Chain, orderer: &FakeOrderer) {
    until(|| member.payments.0.store.trouble().is_some()).await;
    assert_eq!(pair.open(chain), Code::Ok);
    orderer.append(chain.blocks[chain.blocks.len() - 1].clone());
    until(|| member.payments.in_state(&pair.id()).unwrap().is_some()).await;
    member.own_file.free();
}

/// Waits for the write that follows a start, so that the first write to fail is the test's own.
async fn fill_disk(member: &Bob) {
    let store = &member.payments.0.store;
    until(|| store.get(b"openings seen").unwrap().is_some()).await;
    member.own_file.fill();
}

#[tokio::test]
async fn channel_that_opens_while_its_record_is_deleted_is_closed() {
    let (mut chain, _) = signed();
    let pair = offered(&chain, alice(), 0, 0);
    let (orderer, address) = orderer(&chain).await;
    let member = Bob::start(address, chain.sealed(), &[(&pair, follower(&pair))]).await;
    member.payments.ready().await;
    let arbitrator = swaps::start_arbitrator(&member.payments).await;
    arbitrator.watch_new_channel(pair.id()).await.unwrap();
    assert!(member.is_running(&pair.id()).await);
    fill_disk(&member).await;
    member.expire_offers().await;
    open_during_a_write(&member, &pair, &mut chain, &orderer).await;
    let channel = || member.payments.in_state(&pair.id()).unwrap();
    until(|| channel().is_some_and(|channel| channel.dispute.is_some())).await;
    member.tasks.end().await;
}

/// Alice has Bob's signature from an earlier, withdrawn offer. Two tasks could sign a state and close without it.
#[tokio::test]
async fn channel_that_opens_while_its_offer_is_stored_gets_one_task() {
    let (mut chain, _) = signed();
    let pair = offered(&chain, alice(), 0, 0);
    let (orderer, address) = orderer(&chain).await;
    let member = Bob::start(address, chain.sealed(), &[]).await;
    member.payments.ready().await;
    fill_disk(&member).await;
    offer(&member, &pair).await;
    open_during_a_write(&member, &pair, &mut chain, &orderer).await;
    // Unlike the handler of the event, this call can be awaited.
    member.payments.adopt_opened(pair.params.clone()).await.unwrap();
    validated(&member).await;
    assert_eq!(*member.payments.0.opened.borrow(), 1);
    member.tasks.end().await;
}

#[tokio::test]
async fn arbitrator_follows_the_new_record_of_a_repeated_offer() {
    let (mut chain, _) = signed();
    let pair = offered(&chain, alice(), 0, 0);
    let (orderer, address) = orderer(&chain).await;
    let member = Bob::start(address, chain.sealed(), &[(&pair, follower(&pair))]).await;
    member.payments.ready().await;
    let arbitrator = swaps::start_arbitrator(&member.payments).await;
    member.expire_offers().await;
    until(|| member.payments.ids().is_empty()).await;
    offer(&member, &pair).await;
    validated(&member).await;
    assert_eq!(pair.open(&mut chain), Code::Ok);
    orderer.append(chain.blocks[chain.blocks.len() - 1].clone());
    until(|| member.payments.in_state(&pair.id()).unwrap().is_some()).await;
    arbitrator.watch_new_channel(pair.id()).await.unwrap();
    assert!(
        !member
            .payments
            .handle(&pair.id())
            .unwrap()
            .family
            .borrow()
            .is_over
    );
    member.tasks.end().await;
}
