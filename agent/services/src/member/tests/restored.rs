//! An agent that has lost its disk closes its payment channels with the newest states, which others have.

use prost::Message as _;

use super::*;
use state::wire::settlement::adjudicator_event::Kind;
use state::wire::settlement::{AdjudicatorEvent, LedgerState};

/// Version of the first state that was shown to close a payment channel, once there is one.
async fn first_shown(agent: &Agent, id: &Bytes) -> u64 {
    let find = || {
        let events = agent.replica.events_about(id, 0, usize::MAX).unwrap().into_iter();
        let mut events = events.filter_map(|(_, event)| AdjudicatorEvent::decode(event.data).ok());
        let shown = events.find(|event| matches!(event.kind, Some(Kind::Registered(_))));
        shown.map(|event| event.version)
    };
    let looking = async {
        loop {
            match find() {
                Some(version) => return version,
                None => sleep(POLL_INTERVAL).await,
            }
        }
    };
    timeout(TIMEOUT, looking).await.expect("it is closed")
}

/// Alice has paid him since. She is off when he is back, so nobody would answer an older state.
#[tokio::test]
async fn a_restored_member_shows_no_state_before_its_partner_has_shown_the_newest() {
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
        agent.life.end().await;
    }

    mark_restored(&crash::open(&backup)).await.unwrap();
    let bob = Agent::start(bob.settings, address, backup.survivor(0)).await;
    bob.payments.ready().await;
    let closed = bob.payments.close(&id).await;
    assert!(matches!(closed, Err(PaymentError::Unchecked)), "{closed:?}");
    let alice = Agent::start(alice.settings, address, alice.disk.survivor(0)).await;
    assert_eq!(first_shown(&bob, &id).await, newest.version);
    for agent in [alice, bob] {
        agent.life.end().await;
    }
}

/// As after a backup that is older than the payment channel, or without any.
#[tokio::test]
async fn a_payment_channel_without_a_record_is_closed_with_the_newest_state_of_the_partner() {
    let (_orderer, address) = funded_orderer().await;
    let agents = agents(address).await;
    let id = open_between(&agents).await;
    let [alice, bob] = agents;
    alice.payments.pay(&id, EURO, 1, Bytes::new()).await.unwrap();
    bob.life.end().await;
    let bob = Agent::start(bob.settings, address, Disk::default()).await;
    assert_eq!(first_shown(&bob, &id).await, 1);
    for agent in [alice, bob] {
        agent.life.end().await;
    }
}
