//! Tests that Bob, the leader, reports a paid invoice once, however he collects its lock.

use super::*;
use crate::ReceivedPayment;
use crate::pair::{HashFacts, Pair as Side, PairContext};
use crate::received::{early_key, encode};
use crate::task::{Command, PeerMessage};
use crate::wire::payments::{Refuse, SettleLock, Sign};
use ::state::modules::settlement::testing::reveal;
use ::state::wire::settlement::LedgerState;

/// Opens a payment channel in which Alice has locked 5 euros, and Bob has proposed to settle the lock.
fn settling() -> (Chain, Pair, Side) {
    let (mut chain, _) = signed();
    let pair = Pair::new(&chain, [bob(), alice()]);
    assert_eq!(pair.open(&mut chain), Code::Ok);
    let mut state = pair.state(1, 10, 5);
    state.locks.push(lock(Part::Follower, 5, SECRET, 60));
    let record = Record {
        complete: Some(pair.sign(LEDGER_STATE, &state)),
        ..record(&pair)
    };
    let (mut side, preimage) = (
        Side::new(record, Vec::new(), bob()),
        Bytes::copy_from_slice(&SECRET),
    );
    side.request(None, Change::SettleLock(Box::new(SettleLock { preimage })))
        .unwrap();
    side.go_on(&PairContext {
        hashes: BTreeMap::from([(hash(&SECRET), HashFacts::default())]),
        ..PairContext::default()
    });
    (chain, pair, side)
}

fn countersignature(pair: &Pair, side: &Side) -> pair_message::Kind {
    let signature = pair.sign(LEDGER_STATE, side.half().unwrap()).follower;
    pair_message::Kind::Sign(Sign {
        version: 2,
        signature,
    })
}

fn paid_invoice(pair: &Pair) -> ReceivedPayment {
    ReceivedPayment {
        id: pair.id(),
        asset: EURO.to_owned(),
        amount: 5,
        reference: hex::encode(hash(&SECRET)).into(),
    }
}

/// Pays out `state` while Bob is offline with these unreported payments. Returns his reports after he is back.
async fn reports_after_payout(
    mut chain: Chain,
    pair: &Pair,
    side: &Side,
    state: &LedgerState,
    unreported: &[ReceivedPayment],
) -> Vec<(u64, ReceivedPayment)> {
    let closed = pair.register(&mut chain, Some(Part::Follower), Some(state), Vec::new());
    assert_eq!([closed, reveal(&mut chain, SECRET)], [Code::Ok; 2]);
    chain.wait_until(W + 1);
    assert_eq!(pair.conclude(&mut chain), Code::Ok);
    let (_orderer, address) = orderer(&chain).await;
    let (bob, id) = (Bob::start(address, chain.sealed(), &[]).await, pair.id());
    bob.store_invoice(60).await;
    let early = Writes::from([(early_key(&id), Some(encode(&id, unreported)))]);
    bob.payments.0.store.write(early).await.unwrap();
    bob.payments.add(side.record().clone());
    bob.payments.send_command(&id, Command::Gone).await;
    until(|| bob.payments.ids().is_empty()).await;
    let reports = bob.payments.received_from(0, 9).unwrap();
    bob.tasks.end().await;
    reports
}

#[tokio::test]
async fn invoice_that_is_settled_while_lock_changes_are_refused_is_reported() {
    let (chain, pair, side) = settling();
    let (_orderer, address) = orderer(&chain).await;
    let bob = Bob::start(address, chain.sealed(), &[(&pair, side.record().clone())]).await;
    bob.store_invoice(60).await;
    bob.payments.ready().await;
    bob.payments.handle(&pair.id()).unwrap().closing.cancel();
    let kind = countersignature(&pair, &side);
    let command = Command::PeerMessage(Box::new(PeerMessage { sub: None, kind }));
    bob.payments.send_command(&pair.id(), command).await;
    until(|| bob.payments.received_from(0, 9).unwrap() == [(0, paid_invoice(&pair))]).await;
    bob.tasks.end().await;
}

#[tokio::test]
async fn invoice_in_a_state_that_is_refused_and_then_registered_is_reported() {
    let (chain, pair, mut side) = settling();
    let refuse = Refuse {
        version: 2,
        refused: side.record().open.clone(),
        ..Refuse::default()
    };
    side.received(None, pair_message::Kind::Refuse(refuse), &PairContext::default());
    let reports = reports_after_payout(chain, &pair, &side, side.half().unwrap(), &[]).await;
    assert_eq!(reports, [(0, paid_invoice(&pair))]);
}

#[tokio::test]
async fn settled_invoice_that_is_collected_with_its_lock_is_reported_once() {
    for count in [0, 1] {
        let (chain, pair, mut side) = settling();
        let (locked, kind) = (side.complete().clone(), countersignature(&pair, &side));
        side.received(None, kind, &PairContext::default());
        let unreported = vec![paid_invoice(&pair); count];
        let reports = reports_after_payout(chain, &pair, &side, &locked, &unreported).await;
        assert_eq!(reports, vec![(0, paid_invoice(&pair)); count]);
    }
}
