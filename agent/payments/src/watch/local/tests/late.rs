//! Tests refutations that arrive too late.

use super::*;
use crate::watch::AdjudicatorEventKind;
use crate::watch::testing::concluded;
use state::wire::settlement::{LedgerState, Part};

fn progressed() -> AdjudicatorEventKind {
    AdjudicatorEventKind::Progressed {
        state: LedgerState::default(),
        mover: Part::Leader,
    }
}

async fn assert_ends_late(events: &mut AdjudicatorSub, enforced: u64, published: u64) {
    assert_eq!(next(events).await, None);
    assert_eq!(
        events.err(),
        LateRefutation::detect(0, enforced, published).map(Into::into)
    );
}

#[tokio::test]
async fn payout_of_an_old_state_is_an_error_even_after_a_stop() {
    let case = Case::new();
    let (_states, mut events) = case.start(5).await;
    case.registered(&case.id(), 3);
    case.events.push(&case.id(), &case.id(), 3, concluded());
    assert_eq!(versions(&mut events).await, [3, 3]);
    case.stop(case.id()).await.unwrap();
    assert_ends_late(&mut events, 3, 5).await;
}

#[tokio::test]
async fn timely_refutation_is_not_an_error() {
    let case = Case::new();
    let (_states, mut events) = case.start(5).await;
    let _sub = case.start_sub(2).await;
    for (id, version) in [(case.id(), 3), (case.id(), 5), (case.sub_id(), 2)] {
        case.registered(&id, version);
    }
    case.events.push(&case.id(), &case.id(), 5, concluded());
    assert_eq!(versions(&mut events).await, [3, 5, 5]);
    for id in [case.sub_id(), case.id()] {
        assert_eq!(case.watcher.late_refutation(&id), None);
        case.stop(id).await.unwrap();
    }
    assert_eq!((next(&mut events).await, events.err()), (None, None));
}

#[tokio::test]
async fn move_from_an_old_state_is_an_error_and_resume_continues() {
    let mut case = Case::new();
    drop(case.start(5).await);
    case.registered(&case.id(), 4);
    for version in [5, 6] {
        case.events.push(&case.id(), &case.id(), version, progressed());
    }
    case.restart();
    let (_states, mut events) = case
        .watcher
        .resume(CancellationToken::new(), case.id())
        .await
        .unwrap();
    assert_eq!(versions(&mut events).await, [4, 5]);
    assert_ends_late(&mut events, 4, 5).await;
    let (_states, mut events) = case
        .watcher
        .resume(CancellationToken::new(), case.id())
        .await
        .unwrap();
    assert_eq!(versions(&mut events).await, [6]);
}

#[tokio::test]
async fn old_sub_channel_state_ends_both_subscriptions() {
    let case = Case::new();
    let (_states, mut events) = case.start(5).await;
    let (_sub_states, mut sub_events) = case.start_sub(2).await;
    case.registered(&case.id(), 5);
    case.registered(&case.sub_id(), 1);
    case.events.push(&case.id(), &case.id(), 5, concluded());
    assert_eq!(versions(&mut events).await, [5, 5]);
    assert_ends_late(&mut events, 1, 2).await;
    assert_eq!(versions(&mut sub_events).await, [1]);
    assert_ends_late(&mut sub_events, 1, 2).await;
}
