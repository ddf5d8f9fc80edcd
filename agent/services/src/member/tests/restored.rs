//! An agent that has lost its disk closes its payment channels with the latest states, which it obtains from others.

use prost::Message as _;

use super::*;
use state::wire::settlement::adjudicator_event::Kind;
use state::wire::settlement::{AdjudicatorEvent, LedgerState};

/// Waits for a payment channel's close, and returns the version of the first registered state.
async fn first_shown(agent: &Agent, id: &Bytes) -> u64 {
    let find = || {
        let events = agent.replica.events_about(id, 0, usize::MAX).unwrap().into_iter();
        let mut events = events.filter_map(|(_, event)| AdjudicatorEvent::decode(event.data).ok());
        let shown = events.find(|event| matches!(event.kind, Some(Kind::Registered(_))));
        shown.map(|event| event.version)
    };
    let polling = async {
        loop {
            match find() {
                Some(version) => return version,
                None => sleep(POLL_INTERVAL).await,
            }
        }
    };
    timeout(TIMEOUT, polling).await.expect("it is closed")
}

/// Alice has paid Bob since his backup. She is offline when he restarts, so nobody would refute an older state.
#[tokio::test]
async fn restored_member_waits_for_partners_latest_state() {
    let (_orderer, address) = funded_orderer().await;
    let agents = agents(address).await;
    let id = open_between(&agents).await;
    let [alice, bob] = agents;
    alice.payments.pay(&id, EURO, 1, Bytes::new()).await.unwrap();
    let backup = bob.disk.survivor(0);
    alice.payments.pay(&id, EURO, 2, Bytes::new()).await.unwrap();
    let newest = bob.payments.newest(&id).unwrap().expect("a state");
    let newest = LedgerState::decode(newest.body).unwrap();
    for agent in [&alice, &bob] {
        agent.tasks.end().await;
    }

    mark_restored(&crash::open(&backup)).await.unwrap();
    let bob = Agent::start(bob.settings, address, backup.survivor(0)).await;
    bob.payments.ready().await;
    let closed = bob.payments.close(&id).await;
    assert!(matches!(closed, Err(PaymentError::Unchecked)), "{closed:?}");
    let alice = Agent::start(alice.settings, address, alice.disk.survivor(0)).await;
    assert_eq!(first_shown(&bob, &id).await, newest.version);
    for agent in [alice, bob] {
        agent.tasks.end().await;
    }
}

/// A payment channel is unrecorded if the restored backup predates it, or if there is no backup at all.
#[tokio::test]
async fn unrecorded_channel_closes_with_partners_latest_state() {
    let (_orderer, address) = funded_orderer().await;
    let agents = agents(address).await;
    let id = open_between(&agents).await;
    let [alice, bob] = agents;
    alice.payments.pay(&id, EURO, 1, Bytes::new()).await.unwrap();
    bob.tasks.end().await;
    let bob = Agent::start(bob.settings, address, Disk::default()).await;
    assert_eq!(first_shown(&bob, &id).await, 1);
    for agent in [alice, bob] {
        agent.tasks.end().await;
    }
}
