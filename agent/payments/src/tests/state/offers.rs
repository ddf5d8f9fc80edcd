//! What others can have from Bob without asking him: his signature, his money, and his trust in what they pay.

use super::*;
use crate::wire::payments::Offer;
use ::state::modules::settlement::states::OPEN;
use ::state::testing::list;

/// Payment channels that are signed and in no block, of one organisation.
const UNOPENED_MAX: usize = 256;

/// An account that anybody can make. It has no money.
fn account(number: usize) -> AccountKey {
    let mut seed = [9; 32];
    seed[..8].copy_from_slice(&(number as u64).to_be_bytes());
    AccountKey::from_seed(seed)
}

/// A payment channel into which Bob is to put so much.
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
    member.hear(&pair.keys[0], message).await;
}

/// Returns when he has judged all that was said, and written what he signs.
async fn judged(member: &Bob) {
    member.hear(&alice(), PairMessage::default()).await; // says nothing, and is taken after the others
    until(|| member.heard.capacity() == member.heard.max_capacity()).await;
    until(|| member.payments.0.accepting.lock().is_empty()).await;
}

/// Each payment channel costs Bob and his guards memory, a task and a place, and accounts cost nothing.
#[tokio::test]
async fn an_organisation_without_money_has_a_limit_for_signatures_whatever_accounts_it_makes() {
    let (chain, _) = signed();
    let (_orderer, address) = orderer(&chain).await;
    let member = Bob::start(address, chain.sealed(), &[]).await;
    for number in 0..=UNOPENED_MAX {
        offer(&member, &offered(&chain, account(number), 0, 0)).await;
    }
    judged(&member).await;
    assert_eq!(member.payments.ids().len(), UNOPENED_MAX);
    member.life.end().await;
}

#[tokio::test]
async fn bob_puts_in_so_much_in_all_and_not_each_time_that_somebody_asks() {
    let (chain, _) = signed();
    let (_orderer, address) = orderer(&chain).await;
    let member = Bob::start(address, chain.sealed(), &[]).await;
    for nonce in 0..5 {
        offer(&member, &offered(&chain, alice(), ACCEPTED / 2, nonce)).await;
    }
    judged(&member).await;
    assert_eq!(member.payments.ids().len(), 2);
    member.life.end().await;
}

/// Alice has both signatures. She could open all of them once he has forgotten what he puts in.
#[tokio::test]
async fn money_that_bob_has_signed_for_counts_although_alice_withdraws_her_offer() {
    let (chain, _) = signed();
    let (_orderer, address) = orderer(&chain).await;
    let member = Bob::start(address, chain.sealed(), &[]).await;
    for (nonce, amount) in [(0, 0), (1, ACCEPTED)] {
        let pair = offered(&chain, alice(), amount, nonce);
        offer(&member, &pair).await;
        judged(&member).await;
        member.hear(&alice(), withdrawal(&pair)).await;
        judged(&member).await;
        assert_eq!(member.goes_on(&pair.id()).await, amount > 0);
    }
    offer(&member, &offered(&chain, alice(), 1, 2)).await;
    judged(&member).await;
    assert_eq!(member.payments.ids().len(), 1, "there is nothing left to put in");
    member.life.end().await;
}

/// Alice would close it with an old state before a guard can answer, or keep his money away for a year.
#[tokio::test]
async fn bob_signs_no_window_that_is_too_short_or_too_long() {
    let (chain, _) = signed();
    let (_orderer, address) = orderer(&chain).await;
    let member = Bob::start(address, chain.sealed(), &[]).await;
    for (nonce, window, signed) in [(0, W - 1, 0), (1, 7 * 24 * 3600 + 1, 0), (2, W, 1)] {
        let mut pair = offered(&chain, alice(), 0, nonce);
        pair.params.window = window;
        offer(&member, &pair).await;
        judged(&member).await;
        assert_eq!(member.payments.ids().len(), signed, "{window}");
    }
    member.life.end().await;
}

/// The task of a payment channel waits for a guard that is away, and its messages are more than its queue takes.
#[tokio::test]
async fn a_payment_channel_that_waits_does_not_keep_bob_from_hearing_others() {
    let (chain, pair) = opened();
    let (_orderer, address) = orderer(&chain).await;
    let known = [(&pair, follower(&pair))];
    let member = Bob::start_with(address, chain.sealed(), &known, vec![closing::away()]).await;
    for _ in 0..2000 {
        member.hear(&alice(), payment(&pair, 5)).await;
    }
    judged(&member).await;
    member.life.end().await;
}

/// He cannot see that Alice has closed it, and taken what she pays him with.
#[tokio::test]
async fn nothing_is_received_while_the_channel_cannot_be_followed() {
    const NEWER: &str = "newer";
    let (chain, pair) = opened();
    let (orderer, address) = orderer(&chain).await;
    let member = Bob::start(address, chain.sealed(), &[(&pair, follower(&pair))]).await;
    member.payments.ready().await;

    let known = orderer.blocks().len(); // with the probe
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
    member.hear(&alice(), payment(&pair, 5)).await;
    judged(&member).await;
    assert!(member.goes_on(&pair.id()).await);
    assert!(received.try_recv().is_err(), "it is worth nothing");
    assert_eq!(member.payments.distrust(), Some(crate::ReplicaFault::Stuck));
    member.life.end().await;
}
