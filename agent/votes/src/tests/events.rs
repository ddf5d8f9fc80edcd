//! Tests the events and values that listeners store.

use futures::future::join_all;
use prost::Message as _;

use super::manager::listen;
use super::{Channel, Faults, until};
use crate::{EventError, RegisterError, Settings, get_listener, register_listener, registered_listeners};
use state::crash::disk::Disk;
use state::modules::resolution::testing::{full, kv_set, vote};
use state::modules::resolution::{BODY_BYTES_MAX, KV_SET};

#[tokio::test]
async fn event_is_stored_once_until_decided() {
    let channel = Channel::new(Faults::default(), &[("bank", 1), ("north", 1)]).await;
    let agent = channel.agent("bank", Disk::default()).await;
    let price = kv_set("price", "7", 1);
    for _ in 0..2 {
        agent
            .listeners
            .vote(KV_SET, &price.encode_to_vec())
            .await
            .unwrap();
    }
    assert_eq!(agent.listeners.waiting(), 1);
    let agent = channel.restart(agent).await;
    assert_eq!(agent.listeners.waiting(), 1, "the count is on disk too");
    let other = vote("north", 1, vec![full(KV_SET, &price, 1, 1)]);
    channel.orderer.append(vec![other]);
    until(|| agent.listeners.waiting() == 0).await;
    assert!(agent.is_done(KV_SET, &price));
    agent
        .listeners
        .vote(KV_SET, &price.encode_to_vec())
        .await
        .unwrap();
    assert_eq!(agent.listeners.waiting(), 0, "the event is already decided");
    agent.task_group.end().await;
}

#[tokio::test]
async fn invalid_event_is_rejected() {
    let channel = Channel::new(Faults::default(), &[("bank", 1)]).await;
    let agent = channel.agent("bank", Disk::default()).await;
    let report = async |kind: &str, body: &[u8]| agent.listeners.vote(kind, body).await;
    let unknown = report("nothing", b"").await;
    assert!(matches!(unknown, Err(EventError::UnknownType(_))), "{unknown:?}");
    let large = report(KV_SET, &vec![0; BODY_BYTES_MAX + 1]).await;
    assert!(matches!(large, Err(EventError::TooLarge(..))), "{large:?}");
    let bad = report(KV_SET, &[0xff]).await;
    assert!(matches!(bad, Err(EventError::BadBody(_))), "{bad:?}");
    assert_eq!(agent.listeners.waiting(), 0);
    agent.task_group.end().await;
}

#[tokio::test]
async fn listener_values_are_isolated_and_persistent() {
    let channel = Channel::new(Faults::default(), &[("bank", 1)]).await;
    let agent = channel.agent("bank", Disk::default()).await;
    let (mut first, mut second) = (listen("pairs-1"), listen("pairs-2"));
    for name in ["pairs-1", "pairs-2"] {
        agent.listeners.run(name, Settings::new()).unwrap();
    }
    let (one, two) = (first.called().await, second.called().await);
    assert_eq!(one.store.get(b"cursor").await.unwrap(), None);
    one.store.delete(b"cursor").await.unwrap();
    one.store.set(b"cursor", b"1").await.unwrap();
    two.store.set(b"cursor", b"2").await.unwrap();
    // Concurrent writes do not interfere with each other.
    let names: Vec<_> = (0..100).map(|number: u32| number.to_string()).collect();
    let sets = names
        .iter()
        .map(|name| one.store.set(name.as_bytes(), name.as_bytes()));
    join_all(sets).await.into_iter().for_each(Result::unwrap);
    two.store.delete(b"7").await.unwrap();
    let agent = channel.restart(agent).await;
    let over = one.store.set(b"cursor", b"3").await;
    assert!(matches!(over, Err(EventError::Cancelled)), "{over:?}");
    for name in ["pairs-1", "pairs-2"] {
        agent.listeners.run(name, Settings::new()).unwrap();
    }
    let (one, two) = (first.called().await, second.called().await);
    for name in &names {
        let kept = one.store.get(name.as_bytes()).await.unwrap();
        assert_eq!(kept.as_deref(), Some(name.as_bytes()));
    }
    assert_eq!(
        one.store.get(b"cursor").await.unwrap().as_deref(),
        Some(&b"1"[..])
    );
    assert_eq!(
        two.store.get(b"cursor").await.unwrap().as_deref(),
        Some(&b"2"[..])
    );
    assert_eq!(two.store.get(b"7").await.unwrap(), None);
    agent.task_group.end().await;
}

#[test]
fn listener_names_are_unique_ignoring_case() {
    drop(listen("Some-Name"));
    assert!(get_listener("some-name").is_some() && get_listener("SOME-NAME").is_some());
    assert!(get_listener("another-name").is_none());
    assert!(registered_listeners().contains_key("some-name"));
    let listener = get_listener("some-name").unwrap();
    let taken = register_listener("SOME-name", listener.clone());
    assert_eq!(taken, Err(RegisterError::Taken("SOME-name".to_owned())));
    for name in ["", "some name"] {
        let refused = register_listener(name, listener.clone());
        assert_eq!(refused, Err(RegisterError::Name(name.to_owned())));
    }
}
