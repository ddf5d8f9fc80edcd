//! Watcher scenarios with clients that read events and publish states.

use bytes::Bytes;
use futures::future::join_all;

use super::*;
use crate::watch::testing::concluded;
use state::fold::Source as _;

#[tokio::test]
async fn start_fails_if_already_watched_or_parent_missing() {
    let case = Case::new();
    let watcher = &case.watcher;
    let start =
        || watcher.start_watching_ledger_channel(CancellationToken::new(), case.first(Some(case.ledger(1))));
    let start_sub =
        |parent| watcher.start_watching_sub_channel(CancellationToken::new(), parent, case.first_sub(None));
    assert_eq!(start_sub(case.id()).await.err(), Some(WatchError::UnknownParent));
    assert!(start().await.is_ok());
    assert_eq!(start().await.err(), Some(WatchError::AlreadyWatching));
    assert_eq!(
        start_sub(Bytes::from_static(b"?")).await.err(),
        Some(WatchError::UnknownParent)
    );
    assert!(start_sub(case.id()).await.is_ok());
    assert_eq!(
        start_sub(case.id()).await.err(),
        Some(WatchError::AlreadyWatching)
    );
    assert_eq!(
        start_sub(case.sub_id()).await.err(),
        Some(WatchError::ParentIsSub)
    );
}

#[tokio::test]
async fn start_fails_for_foreign_channel_or_state() {
    let case = Case::new();
    let start = |first| {
        case.watcher
            .start_watching_ledger_channel(CancellationToken::new(), first)
    };
    let mut first = case.first(None);
    first.params.channel = Bytes::from_static(&[8; 32]);
    assert_eq!(start(first).await.err(), Some(WatchError::MultiLedger));
    let unsigned = Signed {
        leader: Bytes::new(),
        ..case.ledger(1)
    };
    assert_eq!(
        start(case.first(Some(unsigned))).await.err(),
        Some(WatchError::NotComplete)
    );
    assert!(
        case.store.view().unwrap().scan(b"", b"z", 9).unwrap().is_empty(),
        "a failed start should leave no record"
    );
    let _ends = case.start(1).await;
    let mut other = case.first_sub(None);
    other.params.nonce = Bytes::from_static(b"another one");
    let start = case
        .watcher
        .start_watching_sub_channel(CancellationToken::new(), case.id(), other);
    assert_eq!(start.await.err(), Some(WatchError::Virtual));
}

#[tokio::test]
async fn older_state_is_refuted_and_events_are_relayed() {
    let case = Case::new();
    let (_states, mut events) = case.start(5).await;
    case.registered(&case.id(), 5);
    case.registered(&case.id(), 6);
    case.events.push(&case.id(), &case.id(), 6, concluded());
    assert_eq!(versions(&mut events).await, [5, 6, 6]);

    let case = Case::new();
    let (_states, mut events) = case.start(5).await;
    case.registered(&case.id(), 3);
    assert_eq!(case.shown(1).await, [[Some(case.ledger(5))]]);
    case.registered(&case.id(), 5);
    assert_eq!(versions(&mut events).await, [3, 5]);
}

#[tokio::test]
async fn latest_past_event_is_delivered_first_and_refuted() {
    let case = Case::new();
    case.registered(&case.id(), 1);
    case.registered(&case.id(), 2);
    let (_states, mut events) = case.start(5).await;
    assert_eq!(case.shown(1).await, [[Some(case.ledger(5))]]);
    case.registered(&case.id(), 5);
    assert_eq!(versions(&mut events).await, [2, 5]);
}

#[tokio::test]
async fn old_sub_state_is_refuted_with_whole_family() {
    let case = Case::new();
    let (states, _events) = case.start(5).await;
    let (sub_states, mut sub_events) = case.start_sub(5).await;
    case.registered(&case.id(), 5);
    case.registered(&case.sub_id(), 4);
    let first = vec![Some(case.ledger(5)), Some(case.sub_state(5))];
    assert_eq!(case.shown(1).await, std::slice::from_ref(&first));
    sub_states
        .publish(CancellationToken::new(), case.sub_state(9))
        .await
        .unwrap();
    states
        .publish(CancellationToken::new(), case.ledger(7))
        .await
        .unwrap();
    case.registered(&case.sub_id(), 5);
    let second = vec![Some(case.ledger(7)), Some(case.sub_state(9))];
    assert_eq!(case.shown(2).await, [first, second]);
    assert_eq!(versions(&mut sub_events).await, [4, 5], "only its own events");
}

#[tokio::test]
async fn stop_closes_both_handles_once_per_start() {
    let case = Case::new();
    let (states, mut events) = case.start(1).await;
    let stops = (0..50).map(|_| case.stop(case.id()));
    let stopped = join_all(stops).await;
    assert_eq!(stopped.iter().filter(|stopped| stopped.is_ok()).count(), 1);
    assert!(
        stopped
            .iter()
            .filter_map(|stopped| stopped.as_ref().err())
            .all(|error| *error == WatchError::Unknown)
    );
    assert_eq!(next(&mut events).await, None);
    assert_eq!(events.err(), None);
    let published = states.publish(CancellationToken::new(), case.ledger(2)).await;
    assert_eq!(published, Err(PublishError::Closed));
    // Starting again does not revive the old handles.
    let _ends = case.start(1).await;
    let published = states.publish(CancellationToken::new(), case.ledger(2)).await;
    assert_eq!(published, Err(PublishError::Closed));
}

#[tokio::test]
async fn exactly_one_concurrent_start_succeeds() {
    let case = Case::new();
    let start = |_| {
        case.watcher
            .start_watching_ledger_channel(CancellationToken::new(), case.first(None))
    };
    let started = join_all((0..50).map(start)).await;
    assert_eq!(started.iter().filter(|started| started.is_ok()).count(), 1);
}

#[tokio::test]
async fn parent_stops_only_after_its_sub_channels() {
    let case = Case::new();
    let (states, _events) = case.start(1).await;
    let _sub = case.start_sub(1).await;
    assert_eq!(case.stop(case.id()).await, Err(WatchError::SubChannelsPresent(1)));
    // The failed stop had no effect.
    states
        .publish(CancellationToken::new(), case.settled(2))
        .await
        .unwrap();
    case.stop(case.sub_id()).await.unwrap();
    assert_eq!(case.stop(case.sub_id()).await, Err(WatchError::Unknown));
    let kept = case.watcher.record(&case.id()).await.unwrap();
    assert!(kept.subs.is_empty(), "the settled sub-channel should be removed");
    case.stop(case.id()).await.unwrap();
    assert!(case.store.view().unwrap().scan(b"", b"z", 9).unwrap().is_empty());
}

#[tokio::test]
async fn stopped_sub_channel_is_defended_until_settled() {
    let mut case = Case::new();
    drop(case.start(5).await);
    drop(case.start_sub(5).await);
    case.stop(case.sub_id()).await.unwrap();
    case.restart();
    case.registered(&case.id(), 4);
    let archived = vec![Some(case.ledger(5)), Some(case.sub_state(5))];
    assert_eq!(case.shown(1).await, [archived]);
    let (states, _events) = case
        .watcher
        .resume(CancellationToken::new(), case.id())
        .await
        .unwrap();
    states
        .publish(CancellationToken::new(), case.settled(6))
        .await
        .unwrap();
    let kept = case.watcher.record(&case.id()).await.unwrap();
    assert!(
        kept.subs.is_empty() && kept.archived.is_empty(),
        "the sub-channel's funds are back in the parent"
    );
}

#[tokio::test]
async fn archived_sub_channel_resumes_with_latest_state() {
    let case = Case::new();
    let _ends = case.start(5).await;
    let _sub = case.start_sub(5).await;
    case.stop(case.sub_id()).await.unwrap();
    let (states, _events) = case.start_sub(3).await;
    let published = states.publish(CancellationToken::new(), case.sub_state(4)).await;
    assert_eq!(published, Err(PublishError::Stale));
}

#[tokio::test]
async fn restart_resumes_events_at_client_cursor() {
    let mut case = Case::new();
    let (states, mut events) = case.start(1).await;
    states.preimage(CancellationToken::new(), [9; 32]).await.unwrap();
    states
        .publish(CancellationToken::new(), case.ledger(8))
        .await
        .unwrap();
    for version in [8, 9, 10] {
        case.registered(&case.id(), version);
    }
    // The client has received the second event but has not acknowledged it by polling again.
    assert_eq!(versions(&mut events).await, [8, 9]);
    drop((states, events));
    case.restart();
    case.registered(&case.id(), 11);
    let (states, mut events) = case
        .watcher
        .resume(CancellationToken::new(), case.id())
        .await
        .unwrap();
    assert_eq!(versions(&mut events).await, [9, 10, 11]);
    let published = states.publish(CancellationToken::new(), case.ledger(7)).await;
    assert_eq!(
        published,
        Err(PublishError::Stale),
        "the newest state is still there"
    );
    let kept = case.watcher.record(&case.id()).await.unwrap();
    assert_eq!(kept.preimages, [Bytes::copy_from_slice(&[9; 32])]);
    // New handles replace the old ones.
    let (_new, _events) = case
        .watcher
        .resume(CancellationToken::new(), case.id())
        .await
        .unwrap();
    assert_eq!(next(&mut events).await, None);
    let published = states.publish(CancellationToken::new(), case.ledger(9)).await;
    assert_eq!(published, Err(PublishError::Closed));
}

#[tokio::test]
async fn organisations_are_isolated_from_each_other() {
    let case = Case::new();
    let _ends = case.start(5).await;
    let south = case.watcher.of("south");
    assert_eq!(south.record(&case.id()).await, None);
    assert_eq!(
        south.stop_watching(CancellationToken::new(), case.id()).await,
        Err(WatchError::Unknown)
    );
    let first = case.first(Some(case.ledger(3)));
    let _south = south
        .start_watching_ledger_channel(CancellationToken::new(), first)
        .await
        .unwrap();
    assert_eq!(
        south.record_after(&Bytes::new()).await.unwrap().ledger,
        Some(case.ledger(3))
    );
    assert_eq!(south.record_after(&case.id()).await, None);
    assert_eq!(case.watcher.families_of(&case.id()).len(), 2);
    south
        .stop_watching(CancellationToken::new(), case.id())
        .await
        .unwrap();
    assert!(case.watcher.record(&case.id()).await.is_some());
}
