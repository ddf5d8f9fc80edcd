//! Tests for common watcher pitfalls.

use std::sync::{Condvar, Mutex};

use bytes::Bytes;
use redb::BackendError;

use super::*;

#[tokio::test]
async fn stop_does_not_wait_for_pending_registration() {
    let case = Case::new();
    let _ends = case.start(5).await;
    case.registerer.be_silent(true);
    case.registered(&case.id(), 1);
    let asked = timeout(TIMEOUT, case.registerer.wait_until_asked(1)).await;
    asked.expect("a registration should be attempted");
    let stopped = timeout(TIMEOUT, case.stop(case.id())).await;
    assert_eq!(stopped.expect("the stop should not block"), Ok(()));
}

#[tokio::test]
async fn stop_succeeds_after_earlier_stop_was_refused() {
    let case = Case::new();
    let (states, mut events) = case.start(5).await;
    drop(case.start_sub(5).await);
    for _ in 0..2 {
        assert_eq!(case.stop(case.id()).await, Err(WatchError::SubChannelsPresent(1)));
    }
    case.registered(&case.id(), 5);
    assert_eq!(versions(&mut events).await, [5]);
    states
        .publish(CancellationToken::new(), case.ledger(6))
        .await
        .unwrap();
    case.stop(case.sub_id()).await.unwrap();
    case.stop(case.id()).await.unwrap();
}

#[tokio::test]
async fn stalled_client_does_not_block_others() {
    let case = Case::new();
    let (states, _unread) = case.start(5).await;
    let (sub_states, mut sub_events) = case.start_sub(5).await;
    for version in 10..1010 {
        case.registered(&case.id(), version);
    }
    case.registered(&case.sub_id(), 4);
    assert_eq!(case.shown(1).await.len(), 1);
    assert_eq!(versions(&mut sub_events).await, [4]);
    let both = async {
        states
            .publish(CancellationToken::new(), case.ledger(6))
            .await
            .unwrap();
        sub_states
            .publish(CancellationToken::new(), case.sub_state(6))
            .await
            .unwrap();
    };
    timeout(TIMEOUT, both)
        .await
        .expect("the stalled client should not block anything");
}

#[tokio::test]
async fn broken_subscription_is_reported_and_renewed() {
    let case = Case::new();
    let (_states, mut events) = case.start(5).await;
    case.events.break_off();
    assert_eq!(next(&mut events).await, None);
    assert!(matches!(events.err(), Some(WatchError::Subscription(_))));
    let resumed = case.watcher.resume(CancellationToken::new(), case.id()).await;
    assert!(matches!(resumed.err(), Some(WatchError::Subscription(_))));
    case.registered(&case.id(), 3);
    case.events.recover();
    assert_eq!(
        case.shown(1).await,
        [[Some(case.ledger(5))]],
        "the payment channel should be defended again"
    );
    let (_states, mut events) = case
        .watcher
        .resume(CancellationToken::new(), case.id())
        .await
        .unwrap();
    assert_eq!(versions(&mut events).await, [3]);
    case.events.break_off();
    assert_eq!(case.stop(case.id()).await, Ok(()), "this needs no subscription");
}

#[tokio::test]
async fn failed_registration_is_retried_without_delaying_event() {
    let case = Case::new();
    let (states, mut events) = case.start(5).await;
    case.registerer.fail(usize::MAX);
    case.registered(&case.id(), 1);
    assert_eq!(versions(&mut events).await, [1]);
    let asked = timeout(TIMEOUT, case.registerer.wait_until_asked(2)).await;
    asked.expect("the registration should be retried");
    states
        .publish(CancellationToken::new(), case.ledger(6))
        .await
        .unwrap();
    case.registerer.fail(0);
    let shown = case.shown(1).await;
    assert_eq!(shown, [[Some(case.ledger(6))]], "by then there is a newer state");
}

#[test]
fn window_is_open_through_its_last_beat() {
    let event = AdjudicatorEvent {
        number: 0,
        id: Bytes::new(),
        family: Bytes::new(),
        version: 3,
        until: 28,
        kind: registered(),
    };
    assert_eq!(
        [20, 28, 29].map(|now| event.is_window_open(now)),
        [true, true, false]
    );
}

/// A disk whose syncs block while the gate is closed.
#[derive(Debug, Default)]
struct Gated {
    disk: InMemoryBackend,
    gate: Arc<Gate>,
}

#[derive(Debug, Default)]
struct Gate {
    is_closed: Mutex<bool>,
    opened: Condvar,
}

impl Gate {
    fn close(&self, is_closed: bool) {
        *self.is_closed.lock().unwrap() = is_closed;
        self.opened.notify_all();
    }
}

impl StorageBackend for Gated {
    fn len(&self) -> Result<u64, BackendError> {
        StorageBackend::len(&self.disk)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        StorageBackend::read(&self.disk, offset, out)
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        StorageBackend::set_len(&self.disk, len)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        let is_closed = self.gate.is_closed.lock().unwrap();
        let opened = self.gate.opened.wait_while(is_closed, |is_closed| *is_closed);
        drop(opened.unwrap());
        StorageBackend::sync_data(&self.disk)
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        StorageBackend::write(&self.disk, offset, data)
    }
}

#[tokio::test]
async fn cancelled_publish_returns_despite_slow_disk() {
    let disk = Gated::default();
    let gate = Arc::clone(&disk.gate);
    let case = Case::on(disk);
    let (states, _events) = case.start(1).await;
    gate.close(true);
    let ct = CancellationToken::new();
    let end = async {
        tokio::task::yield_now().await;
        ct.cancel();
    };
    let publish = states.publish(ct.clone(), case.ledger(2));
    let (published, ()) = timeout(TIMEOUT, async { tokio::join!(publish, end) })
        .await
        .unwrap();
    assert_eq!(published, Err(PublishError::Cancelled));
    assert_eq!(
        states.publish(ct, case.ledger(3)).await,
        Err(PublishError::Cancelled)
    );
    gate.close(false);
    // The first write was in flight and has completed.
    assert_eq!(
        states.publish(CancellationToken::new(), case.ledger(2)).await,
        Ok(())
    );
    assert_eq!(
        states.publish(CancellationToken::new(), case.settled(2)).await,
        Err(PublishError::Conflict)
    );
}
