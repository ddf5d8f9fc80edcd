//! Tests each way of closing a payment channel. Bob's latest state is version 3 unless noted otherwise.

use super::*;
use state::modules::settlement::testing::W;

/// Returns state 3 with no locks.
fn newest(pair: &Pair) -> LedgerState {
    pair.state(3, 5, 15)
}

async fn begin(newest: &LedgerState, world: &World) -> Agent {
    let books = Books::default();
    books.publish(&world.pair, newest);
    let mut agent = Agent::start(world, &books).await;
    world.settle(&mut agent).await;
    agent
}

#[tokio::test]
async fn final_state_is_paid_with_or_without_notification() {
    for is_notified in [true, false] {
        let world = World::new().await;
        let agent = begin(&newest(&world.pair), &world).await;
        let mut last = world.pair.state(5, 12, 8);
        last.r#final = true;
        let events = agent.events(&world.pair);
        agent.books.publish(&world.pair, &last);
        if is_notified {
            let notified = agent.arbitrator.notify_cooperative_close(world.pair.id());
            notified.await.unwrap();
        }
        let events = all(events).await;
        // Bob's event does not include the 12 units paid to Alice.
        let credited = CloseEvent::Cooperative { credited: vec![8] };
        assert_eq!(events, [credited, CloseEvent::Resolved]);
        assert_eq!(agent.balances(), [52, 48]);
    }
}

#[tokio::test]
async fn unilateral_close_pays_after_window_and_cannot_repeat() {
    let world = World::new().await;
    let mut agent = begin(&newest(&world.pair), &world).await;
    let (id, arbitrator) = (world.pair.id(), agent.arbitrator.clone());
    arbitrator.force_close_contract(id.clone()).await.unwrap();
    let again = arbitrator.force_close_contract(id.clone()).await;
    assert!(matches!(again, Err(ArbError::AlreadyClosed)), "{again:?}");
    let events = agent.events(&world.pair);
    world.settle(&mut agent).await;
    assert_eq!(agent.balances(), [40, 40]);
    world.wait_until(&mut agent, W + 2).await;
    let events = all(events).await;
    assert_eq!(events, [CloseEvent::Local { version: 3 }, CloseEvent::Resolved]);
    assert_eq!(agent.balances(), [45, 55]);
    let resolved = arbitrator.force_close_contract(id).await;
    assert!(matches!(resolved, Err(ArbError::Unknown)), "{resolved:?}");
}

#[tokio::test]
async fn both_members_can_close_concurrently() {
    let world = World::new().await;
    let mut agent = begin(&newest(&world.pair), &world).await;
    let events = agent.events(&world.pair);
    let closing = agent.arbitrator.force_close_contract(world.pair.id());
    world.show(Some(Part::Leader), &newest(&world.pair));
    let closed = closing.await;
    let is_closed = matches!(closed, Ok(()) | Err(ArbError::AlreadyClosed));
    assert!(is_closed, "{closed:?}");
    world.wait_until(&mut agent, W + 2).await;
    all(events).await;
    assert_eq!(agent.balances(), [45, 55]);
}

/// The partner closes with Bob's latest state, with a state that he has not seen completed, and with an old state.
#[tokio::test]
async fn partner_close_is_classified_and_latest_state_paid() {
    for (version, shares, event, balances) in [
        (3, (5, 15), CloseEvent::Remote { version: 3 }, [45, 55]),
        (4, (2, 18), CloseEvent::Remote { version: 4 }, [42, 58]),
        (1, (12, 8), CloseEvent::Breach { version: 1 }, [45, 55]),
    ] {
        let world = World::new().await;
        let mut agent = begin(&newest(&world.pair), &world).await;
        let events = agent.events(&world.pair);
        let shown = world.pair.state(version, shares.0, shares.1);
        world.show(Some(Part::Leader), &shown);
        world.wait_until(&mut agent, W + 2).await;
        let events = all(events).await;
        assert_eq!(events, [event, CloseEvent::Resolved]);
        assert_eq!(agent.balances(), balances);
    }
}

/// A payment to Bob was locked when the dispute began, and Alice registers a newer state that resolves the lock.
#[tokio::test]
async fn lock_removed_by_newer_state_is_not_awaited() {
    for (shares, balances) in [((6, 14), [46, 54]), ((10, 10), [50, 50])] {
        let world = World::new().await;
        let mut held = world.pair.state(3, 6, 10);
        held.locks.push(lock(Part::Leader, 4, [7; 32], 500));
        let mut agent = begin(&held, &world).await;
        let events = agent.events(&world.pair);
        world.show(Some(Part::Leader), &held);
        world.wait_until(&mut agent, 3).await;
        let locks = agent.log(&world.pair).fetch_commit_set().unwrap().unwrap();
        assert_eq!((locks.version, locks.locks.len()), (3, 1));
        world.show(None, &world.pair.state(4, shares.0, shares.1));
        world.wait_until(&mut agent, W + 2).await;
        all(events).await;
        assert_eq!(agent.balances(), balances);
    }
}

#[tokio::test]
async fn channel_is_supervised_from_creation_until_marked_resolved() {
    let world = World::new().await;
    let books = Books::default();
    let agent = Agent::start(&world, &books).await;
    let id = world.pair.id();
    let unknown = agent.arbitrator.watch_new_channel(id.clone()).await;
    assert!(matches!(unknown, Err(ArbError::Unknown)), "{unknown:?}");
    books.publish(&world.pair, &newest(&world.pair));
    agent.arbitrator.watch_new_channel(id.clone()).await.unwrap();
    let signals = books.family(&id).unwrap();
    let updated = agent.arbitrator.update_contract_signals(id.clone(), signals);
    updated.await.unwrap();
    agent.arbitrator.resolve_contract(id.clone()).await.unwrap();
    let gone = agent.arbitrator.watch_new_channel(id).await;
    assert!(matches!(gone, Err(ArbError::Unknown)), "{gone:?}");
}

#[tokio::test]
async fn channel_is_supervised_if_it_is_offered_again_after_its_task_ended() {
    let mut world = World::new().await;
    world.pair.params.nonce = b"unopened"[..].into();
    let books = Books::default();
    let agent = Agent::start(&world, &books).await;
    let id = world.pair.id();
    // The offer was withdrawn just before its task started.
    agent.arbitrator.supervise(id.clone());
    all(agent.events(&world.pair)).await;
    books.publish(&world.pair, &world.pair.params.first_state());
    agent.arbitrator.watch_new_channel(id).await.unwrap();
}
