use futures::FutureExt as _;
use protos::TxId;

use super::*;
use crate::crash::disk::Disk;
use crate::crash::open;

const RENT: &[u8] = b"500 to the landlord";

async fn new(keys: &Keys, name: &str) -> Key {
    match keys.claim(name, RENT).await.unwrap() {
        Claim::New(key) => key,
        Claim::Repeated(outcome) => panic!("{name} is used: {outcome:?}"),
        Claim::Replayable(..) => panic!("{name} is used"),
    }
}

async fn repeated(keys: &Keys, name: &str) -> Outcome {
    match keys.claim(name, RENT).await.unwrap() {
        Claim::New(_) | Claim::Replayable(..) => panic!("{name} has no outcome"),
        Claim::Repeated(outcome) => outcome,
    }
}

async fn write(store: &Store, change: impl FnOnce(&mut Writes)) {
    let mut writes = Writes::new();
    change(&mut writes);
    store.write(writes).await.unwrap();
}

#[tokio::test]
async fn concurrent_call_waits_for_the_first_outcome() {
    let keys = Keys::open(open(&Disk::default())).unwrap();
    let first = new(&keys, "may").await;
    let mut second = Box::pin(repeated(&keys, "may"));
    assert!((&mut second).now_or_never().is_none());
    let rejected = Outcome::Failed {
        code: Some(Code::InsufficientFunds),
        reason: "the account has 5 eur".to_owned(),
    };
    first.finish(&rejected).await.unwrap();
    drop(first);
    assert_eq!(second.await, rejected);
}

#[tokio::test]
async fn other_arguments_are_refused_during_and_after_the_operation() {
    let keys = Keys::open(open(&Disk::default())).unwrap();
    let is_refused = async || matches!(keys.claim("may", b"600").await, Err(KeyError::OtherArguments(_)));
    let key = new(&keys, "may").await;
    assert!(is_refused().await);
    key.finish(&Outcome::Done(None)).await.unwrap();
    drop(key);
    assert!(is_refused().await);
}

#[tokio::test]
async fn begun_key_is_continued_only_with_its_arguments() {
    let store = open(&Disk::default());
    new(&Keys::open(store.clone()).unwrap(), "may")
        .await
        .begin()
        .await
        .unwrap();
    let keys = Keys::open(store).unwrap();
    assert!(matches!(
        keys.claim("may", b"600").await,
        Err(KeyError::OtherArguments(_))
    ));
    assert!(!keys.cancel_unused("may").await.unwrap());
    new(&keys, "may")
        .await
        .finish(&Outcome::Done(None))
        .await
        .unwrap();
    assert_eq!(repeated(&keys, "may").await, Outcome::Done(None));
}

#[tokio::test]
async fn only_a_stored_key_stays_used_after_a_restart() {
    let store = open(&Disk::default());
    let keys = Keys::open(store.clone()).unwrap();
    let _queued = new(&keys, "april").await;
    let stored = new(&keys, "may").await;
    write(&store, |writes| stored.bind(b"order/7", writes)).await;

    let keys = Keys::open(store.clone()).unwrap();
    new(&keys, "april").await;
    assert_eq!(repeated(&keys, "may").await, in_flight());
    let (slot, key) = keys.resume(b"order/").unwrap().pop_first().unwrap();
    assert_eq!((&slot[..], key.name()), (&b"order/7"[..], "may"));
    let tx_id = TxId::from_bytes([1; 32]);
    let done = Outcome::Done(Some(Receipt { tx_id, block: 9 }));
    write(&store, |writes| key.decide(&done, writes)).await;
    drop(key);
    assert_eq!(repeated(&keys, "may").await, done);
    assert!(keys.resume(b"").unwrap().is_empty());
}

#[tokio::test]
async fn key_cancelled_before_its_call_never_runs() {
    let keys = Keys::open(open(&Disk::default())).unwrap();
    assert!(keys.cancel_unused("may").await.unwrap());
    assert_eq!(repeated(&keys, "may").await, Outcome::cancelled());
    let _running = new(&keys, "june").await;
    assert!(!keys.cancel_unused("june").await.unwrap());
}

#[tokio::test]
async fn oldest_ended_keys_are_deleted_and_undecided_ones_kept() {
    let store = open(&Disk::default());
    let undecided = new(&Keys::open(store.clone()).unwrap(), "undecided").await;
    write(&store, |writes| undecided.bind(b"order/0", writes)).await;
    for number in 0..10 {
        let keys = Keys::keeping(store.clone(), 3).unwrap();
        let key = new(&keys, &number.to_string()).await;
        key.finish(&Outcome::failed("é".repeat(1000))).await.unwrap();
    }
    let records = store.scan_prefix(NAMES).unwrap();
    let names: Vec<_> = records.iter().map(|(key, _)| &key[NAMES.len()..]).collect();
    assert_eq!(names, [&b"7"[..], b"8", b"9", b"undecided"]);
    assert_eq!(store.scan_prefix(AGES).unwrap().len(), 3);
    assert!(records.iter().all(|(_, record)| record.len() < 400));
}

#[tokio::test]
async fn batches_of_streamed_keys_displace_only_as_many_streamed_keys() {
    const BATCH: usize = 3 * DELETED_MAX;
    let store = open(&Disk::default());
    let keys = Keys::keeping(store.clone(), BATCH as u64).unwrap();
    new(&keys, "rent")
        .await
        .finish(&Outcome::Done(None))
        .await
        .unwrap();
    for batch in 0..3 {
        let mut writes = Writes::new();
        for number in 0..BATCH {
            let key = new(&keys, &format!("{batch}/{number}")).await;
            key.set_streamed();
            key.decide(&Outcome::Done(None), &mut writes);
        }
        store.write(writes).await.unwrap();
    }
    assert_eq!(store.scan_prefix(NAMES).unwrap().len(), BATCH + 1);
    assert_eq!(repeated(&keys, "rent").await, Outcome::Done(None));
}

#[tokio::test]
async fn empty_and_overlong_keys_are_refused() {
    let keys = Keys::open(open(&Disk::default())).unwrap();
    for name in [String::new(), "k".repeat(NAME_BYTES_MAX + 1)] {
        assert!(matches!(
            keys.claim(&name, RENT).await,
            Err(KeyError::Missing | KeyError::Length(65))
        ));
    }
}

#[tokio::test]
async fn operation_removed_without_a_result_is_reported_as_lost() {
    let store = open(&Disk::default());
    let keys = Keys::open(store.clone()).unwrap();
    let key = new(&keys, "may").await;
    write(&store, |writes| key.bind(b"order/7", writes)).await;
    assert_eq!(key.decision().unwrap(), None);
    // Stored data can contain this record.
    write(&store, |writes| key.decide(&in_flight(), writes)).await;
    assert_eq!(key.decision().unwrap(), Some(Outcome::Lost));
    drop(key);
    assert_eq!(repeated(&keys, "may").await, Outcome::Lost);
}

#[tokio::test]
async fn key_that_ended_as_unknown_stays_unknown_after_reconciling() {
    let store = open(&Disk::default());
    let keys = Keys::open(store.clone()).unwrap();
    write(&store, |writes| note_lost(b"order/7", writes)).await;
    assert!(keys.has_lost(b"order/").unwrap());
    new(&keys, "may").await.finish(&Outcome::Lost).await.unwrap();
    keys.forget_lost().await.unwrap();
    assert!(!keys.has_lost(b"").unwrap());
    assert_eq!(repeated(&keys, "may").await, Outcome::Lost);
}
