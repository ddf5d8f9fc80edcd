//! Tests that Bob reports a paid invoice or a direct payment once, however he collects it.

use super::*;
use crate::ReceivedPayment;
use crate::pair::{HashFacts, Pair as Side, PairContext};
use crate::received::{early_key, encode};
use crate::task::{Command, PeerMessage};
use crate::wire::payments::{Refuse, SettleLock, Sign};
use ::state::modules::settlement::testing::reveal;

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
    record: &Record,
    state: &LedgerState,
    unreported: Vec<u8>,
) -> Vec<(u64, ReceivedPayment)> {
    let closed = pair.register(&mut chain, Some(Part::Follower), Some(state), Vec::new());
    assert_eq!([closed, reveal(&mut chain, SECRET)], [Code::Ok; 2]);
    chain.wait_until(W + 1);
    assert_eq!(pair.conclude(&mut chain), Code::Ok);
    let (_orderer, address) = orderer(&chain).await;
    let (bob, id) = (Bob::start(address, chain.sealed(), &[]).await, pair.id());
    bob.store_invoice(60).await;
    let early = Writes::from([(early_key(&id), Some(unreported))]);
    bob.payments.0.store.write(early).await.unwrap();
    bob.payments.add(record.clone());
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
    let reports = reports_after_payout(chain, &pair, side.record(), side.half().unwrap(), Vec::new()).await;
    assert_eq!(reports, [(0, paid_invoice(&pair))]);
}

#[tokio::test]
async fn settled_invoice_that_is_collected_with_its_lock_is_reported_once() {
    for count in [0, 1] {
        let (chain, pair, mut side) = settling();
        let (locked, kind) = (side.complete().clone(), countersignature(&pair, &side));
        side.received(None, kind, &PairContext::default());
        let unreported = encode(&pair.id(), &vec![paid_invoice(&pair); count]);
        let reports = reports_after_payout(chain, &pair, side.record(), &locked, unreported).await;
        assert_eq!(reports, vec![(0, paid_invoice(&pair)); count]);
    }
}

/// Returns Bob's record and waiting payments after these messages. They wait because he has not seen the opening.
async fn waiting_after(pair: &Pair, record: Record, messages: Vec<pair_message::Kind>) -> (Record, Vec<u8>) {
    let (chain, id) = (signed().0, pair.id());
    let (_orderer, address) = orderer(&chain).await;
    let bob = Bob::start(address, chain.sealed(), &[(pair, record)]).await;
    bob.store_invoice(60).await;
    for kind in messages {
        let command = Command::PeerMessage(Box::new(PeerMessage { sub: None, kind }));
        bob.payments.send_command(&id, command).await;
    }
    let store = &bob.payments.0.store;
    until(|| store.get(&early_key(&id)).unwrap().is_some()).await;
    assert!(bob.is_running(&id).await);
    let record = store.read(&record_key(&id)).unwrap().unwrap();
    let waiting = store.get(&early_key(&id)).unwrap().unwrap();
    bob.tasks.end().await;
    (record, waiting)
}

#[tokio::test]
async fn payout_reports_only_the_waiting_payments_that_it_contains() {
    let (_, pair) = signed();
    let (mut states, mut messages) = (vec![pair.params.first_state()], Vec::new());
    for number in 1..=3 {
        let changes = vec![Request {
            number,
            change: Some(Change::Pay(Pay {
                amount: number,
                ..Pay::default()
            })),
            ..Request::default()
        }];
        let state = next_state(states.last().unwrap(), &changes).unwrap();
        let signed = pair.sign(LEDGER_STATE, &state);
        states.push(state);
        messages.push(pair_message::Kind::Propose(Propose {
            state: signed.body,
            signature: signed.leader,
            changes,
            is_void: false,
        }));
    }
    let (record, waiting) = waiting_after(&pair, follower(&pair), messages).await;
    for state in &states[1..] {
        let reports = reports_after_payout(opened().0, &pair, &record, state, waiting.clone()).await;
        let amounts: Vec<_> = reports.iter().map(|(_, payment)| payment.amount).collect();
        assert_eq!(amounts, (1..=state.version).collect::<Vec<_>>());
    }
}

#[tokio::test]
async fn invoice_in_a_voided_state_is_reported_once_whichever_state_is_paid_out() {
    let (_, pair, side) = settling();
    let void = LedgerState {
        version: 3,
        ..side.complete().clone()
    };
    let messages = vec![
        pair_message::Kind::Refuse(Refuse {
            version: 2,
            ..Refuse::default()
        }),
        pair_message::Kind::Sign(Sign {
            version: 3,
            signature: pair.sign(LEDGER_STATE, &void).follower,
        }),
    ];
    let (record, waiting) = waiting_after(&pair, side.record().clone(), messages).await;
    for state in [side.complete(), side.half().unwrap(), &void] {
        let reports = reports_after_payout(settling().0, &pair, &record, state, waiting.clone()).await;
        assert_eq!(reports, [(0, paid_invoice(&pair))]);
    }
}

#[tokio::test]
async fn settled_invoice_that_cannot_be_read_is_reported() {
    let (chain, pair, side) = settling();
    let (_orderer, address) = orderer(&chain).await;
    let bob = Bob::start(address, chain.sealed(), &[(&pair, side.record().clone())]).await;
    let corrupt = Writes::from([([&b"invoice/"[..], &hash(&SECRET)].concat(), Some(vec![0xff]))]);
    bob.payments.0.store.write(corrupt).await.unwrap();
    let kind = countersignature(&pair, &side);
    let command = Command::PeerMessage(Box::new(PeerMessage { sub: None, kind }));
    bob.payments.send_command(&pair.id(), command).await;
    until(|| bob.payments.received_from(0, 9).unwrap() == [(0, paid_invoice(&pair))]).await;
    bob.tasks.end().await;
}

/// The first call waits for the replica or the disk, and has not requested its lock yet.
#[tokio::test]
async fn invoice_may_be_paid_before_its_lock_is_requested() {
    let (chain, _) = opened();
    let (_orderer, address) = orderer(&chain).await;
    let bob = Bob::start(address, chain.sealed(), &[]).await;
    let invoice = bob.payments.request(EURO, 5).await.unwrap();
    let mut paying = Box::pin(bob.payments.send_over(&[], &invoice));
    assert!(futures::FutureExt::now_or_never(&mut paying).is_none());
    assert!(bob.payments.may_pay(&invoice.hash));
    paying.await.unwrap_err();
    assert!(!bob.payments.may_pay(&invoice.hash));
    bob.tasks.end().await;
}
