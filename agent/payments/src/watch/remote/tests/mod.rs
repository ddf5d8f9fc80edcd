//! Tests a guard in the same process, over in-memory connections.

mod quota;

use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{FutureExt as _, SinkExt as _, StreamExt as _};
use redb::backends::InMemoryBackend;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, duplex};
use tokio::time::timeout;

use super::*;
use crate::watch::testing::{States, TAG, registered};
use crate::watch::{Watcher as _, local, mocks};
use crate::wire::guard::{Answer, Problem};
use state::account::Account;
use state::modules::settlement::testing::{alice, bob, carol};

/// Timeout for any expected event.
const TIMEOUT: Duration = Duration::from_secs(20);
/// A timeout that is much shorter than the total backoff after 16 consecutive failed connections, 25 s.
const SOON: Duration = Duration::from_secs(12);
const PIPE_BYTES: usize = 64 << 10;

type Connect = Box<dyn Fn() -> BoxFuture<'static, io::Result<DuplexStream>> + Send>;

fn store() -> Store {
    Store::on(InMemoryBackend::new(), Path::new("records")).unwrap()
}

fn guard() -> local::Watcher {
    let (events, registerer) = (mocks::EventSubscriber::default(), mocks::Registerer::default());
    local::Watcher::open(store(), TAG, "guard", events, registerer).unwrap()
}

/// Runs `server` on the other end of each connection.
fn connect_to<F>(server: impl Fn(DuplexStream) -> F + Send + 'static) -> Connect
where
    F: Future<Output = io::Result<()>> + Send + 'static,
{
    Box::new(move || {
        let (near, far) = duplex(PIPE_BYTES);
        tokio::spawn(server(far));
        async move { Ok(near) }.boxed()
    })
}

/// Connects as Alice, of the organisation `north`.
fn connect(guard: &local::Watcher) -> Connect {
    connect_as(guard, alice().account())
}

/// Connects as an agent with this account.
fn connect_as(guard: &local::Watcher, account: Account) -> Connect {
    let guard = guard.clone();
    connect_to(move |far| {
        let guard = guard.clone();
        async move { serve(far, "north", account, &guard).await }
    })
}

fn client(connect: Connect) -> (Watcher, mocks::EventSubscriber, Store) {
    let (events, store) = (mocks::EventSubscriber::default(), store());
    let watcher = Watcher::new("guard", store.clone(), events.clone(), connect);
    (watcher, events, store)
}

#[tokio::test]
async fn guard_stores_records_under_senders_organisation() {
    let (states, guard) = (States::new(), guard());
    let (client, _, _) = client(connect(&guard));
    let first = states.first(Some(states.ledger(1)));
    let started = client
        .start_watching_ledger_channel(CancellationToken::new(), first)
        .await;
    let (publish, _events) = started.unwrap();
    publish
        .publish(CancellationToken::new(), states.ledger(2))
        .await
        .unwrap();
    publish.preimage(CancellationToken::new(), [9; 32]).await.unwrap();
    let sub =
        client.start_watching_sub_channel(CancellationToken::new(), states.id(), states.first_sub(None));
    let (publish_sub, _events) = sub.await.unwrap();
    publish_sub
        .publish(CancellationToken::new(), states.sub_state(3))
        .await
        .unwrap();

    let north = guard.of("north").of_account(alice().account());
    let kept = north.record(&states.id()).await.unwrap();
    assert_eq!(kept.ledger, Some(states.ledger(2)));
    assert_eq!(kept.preimages, [Bytes::copy_from_slice(&[9; 32])]);
    assert_eq!(kept.subs[0].state, Some(states.sub_state(3)));
    assert_eq!(
        guard.record(&states.id()).await,
        None,
        "the guard's own organisation has none"
    );

    // A member that has lost its records can recover them.
    let found = client.record_after(CancellationToken::new(), Bytes::new()).await;
    assert_eq!(found, Ok(Some(kept)));
    assert_eq!(
        client.record_after(CancellationToken::new(), states.id()).await,
        Ok(None)
    );

    client
        .stop_watching(CancellationToken::new(), states.sub_id())
        .await
        .unwrap();
    client
        .stop_watching(CancellationToken::new(), states.id())
        .await
        .unwrap();
    assert_eq!(north.record(&states.id()).await, None);
    let published = publish.publish(CancellationToken::new(), states.ledger(3)).await;
    assert_eq!(published, Err(PublishError::Closed));
}

/// Otherwise anyone with an organisation's certificate could help an attacker cheat its members.
#[tokio::test]
async fn account_cannot_access_records_of_other_accounts() {
    let (states, guard) = (States::new(), guard());
    let [of_alice, of_carol] = [alice(), carol()].map(|key| client(connect_as(&guard, key.account())).0);
    let first = states.first(Some(states.ledger(1)));
    let started = of_alice
        .start_watching_ledger_channel(CancellationToken::new(), first.clone())
        .await;
    let _handles = started.unwrap();
    let refused = of_carol
        .start_watching_ledger_channel(CancellationToken::new(), first)
        .await;
    assert!(matches!(refused, Err(WatchError::Failed(_))));
    let stopped = of_carol
        .stop_watching(CancellationToken::new(), states.id())
        .await;
    assert_eq!(stopped, Err(WatchError::Unknown));
    assert_eq!(
        of_carol
            .record_after(CancellationToken::new(), Bytes::new())
            .await,
        Ok(None)
    );
    let kept = of_alice
        .record_after(CancellationToken::new(), Bytes::new())
        .await
        .unwrap();
    assert_eq!(kept.unwrap().ledger, Some(states.ledger(1)));
    of_alice
        .stop_watching(CancellationToken::new(), states.id())
        .await
        .unwrap();
}

async fn kept_state(client: &Watcher, id: PaymentChannelId) -> Option<Transaction> {
    client.record(CancellationToken::new(), id).await.unwrap()?.ledger
}

/// With a shared record, Alice would treat Bob's newer state as proof that her records are an old copy, and close the
/// payment channel.
#[tokio::test]
async fn partners_of_one_organisation_have_separate_records() {
    let (states, guard) = (States::new(), guard());
    let [of_alice, of_bob] = [alice(), bob()].map(|key| client(connect_as(&guard, key.account())).0);
    for (client, version) in [(&of_alice, 1), (&of_bob, 2)] {
        let first = states.first(Some(states.ledger(version)));
        drop(
            client
                .start_watching_ledger_channel(CancellationToken::new(), first)
                .await
                .unwrap(),
        );
    }
    assert_eq!(guard.of("north").count(), 2, "the limit is the organisation's");
    assert_eq!(kept_state(&of_bob, states.id()).await, Some(states.ledger(2)));
    of_bob
        .stop_watching(CancellationToken::new(), states.id())
        .await
        .unwrap();
    assert_eq!(kept_state(&of_alice, states.id()).await, Some(states.ledger(1)));
}

#[tokio::test]
async fn record_of_an_organisation_is_adopted_by_each_partner() {
    let (states, store) = (States::new(), store());
    let open = || {
        let (events, registerer) = (mocks::EventSubscriber::default(), mocks::Registerer::default());
        local::Watcher::open(store.clone(), TAG, "guard", events, registerer).unwrap()
    };
    let (earlier, first) = (open().of("north"), states.first(Some(states.ledger(1))));
    drop(
        earlier
            .start_watching_ledger_channel(CancellationToken::new(), first)
            .await
            .unwrap(),
    );
    let sub = states.first_sub(Some(states.sub_state(3)));
    drop(
        earlier
            .start_watching_sub_channel(CancellationToken::new(), states.id(), sub)
            .await
            .unwrap(),
    );
    let (record, guard) = (earlier.record(&states.id()).await, open());
    let [of_alice, of_bob, of_carol] =
        [alice(), bob(), carol()].map(|key| client(connect_as(&guard, key.account())).0);
    assert_eq!(
        of_alice
            .record_after(CancellationToken::new(), Bytes::new())
            .await,
        Ok(record.clone())
    );
    assert_eq!(
        of_carol.record(CancellationToken::new(), states.id()).await,
        Ok(None)
    );
    let (publish, _events) = of_bob
        .resume(CancellationToken::new(), states.id())
        .await
        .unwrap();
    publish
        .publish(CancellationToken::new(), states.ledger(2))
        .await
        .unwrap();
    assert_eq!(
        of_alice.record(CancellationToken::new(), states.sub_id()).await,
        Ok(record)
    );
    for client in [of_alice, of_bob] {
        for id in [states.sub_id(), states.id()] {
            client.stop_watching(CancellationToken::new(), id).await.unwrap();
        }
    }
    assert_eq!([guard, open()].map(|guard| guard.of("north").count()), [0, 0]);
}

#[tokio::test]
async fn shared_record_survives_a_stop_by_one_partner() {
    let (states, guard) = (States::new(), guard());
    let (earlier, first) = (guard.of("north"), states.first(Some(states.ledger(1))));
    let started = earlier
        .start_watching_ledger_channel(CancellationToken::new(), first)
        .await;
    drop(started.unwrap());
    let [of_alice, of_bob] = [alice(), bob()].map(|key| client(connect_as(&guard, key.account())).0);
    of_alice
        .stop_watching(CancellationToken::new(), states.id())
        .await
        .unwrap();
    assert_eq!(kept_state(&of_bob, states.id()).await, Some(states.ledger(1)));
}

#[tokio::test]
async fn colleague_cannot_stop_the_guards_own_record() {
    let states = States::new();
    let guard = guard().of("north").with_account(bob().account());
    let first = states.first(Some(states.ledger(1)));
    drop(
        guard
            .start_watching_ledger_channel(CancellationToken::new(), first)
            .await
            .unwrap(),
    );
    let (of_alice, _, _) = client(connect_as(&guard, alice().account()));
    let stopped = of_alice
        .stop_watching(CancellationToken::new(), states.id())
        .await;
    assert_eq!(stopped, Err(WatchError::Unknown));
    assert!(guard.record(&states.id()).await.is_some());
}

/// Otherwise the organisation's agent could not pay in any of its payment channels after a restart.
#[tokio::test]
async fn organisation_at_limit_can_restart_existing_channels() {
    let (mut states, guard) = (States::new(), guard());
    let (client, _, _) = client(connect_to(move |far| {
        let guard = guard.clone();
        async move { server::serve_with_limit(far, "north", alice().account(), &guard, 3).await }
    }));
    for nonce in 0..4 {
        states.pair.params.nonce = vec![nonce].into();
        let first = states.first(None);
        let started = client
            .start_watching_ledger_channel(CancellationToken::new(), first)
            .await;
        assert_eq!(started.is_ok(), nonce < 3, "{nonce}");
    }
    states.pair.params.nonce = vec![0].into();
    let again = client.start_watching_ledger_channel(CancellationToken::new(), states.first(None));
    assert_eq!(again.await.err(), Some(WatchError::AlreadyWatching));
}

#[tokio::test]
async fn refused_client_receives_the_reason() {
    let states = States::new();
    let (client, _, _) = client(connect_to(|far| {
        refuse(far, "the certificate belongs to no organisation")
    }));
    assert_eq!(client.trouble(), None);
    let started = client
        .start_watching_ledger_channel(CancellationToken::new(), states.first(None))
        .await;
    let reason = "the certificate belongs to no organisation".to_owned();
    assert_eq!(started.err(), Some(WatchError::Failed(reason.clone())));
    assert_eq!(client.trouble(), Some(reason));
}

#[tokio::test]
async fn remote_guard_returns_same_errors_as_local() {
    let (states, guard) = (States::new(), guard());
    let (client, _, _) = client(connect(&guard));
    let start = || {
        client.start_watching_ledger_channel(CancellationToken::new(), states.first(Some(states.ledger(2))))
    };
    let start_sub =
        |parent| client.start_watching_sub_channel(CancellationToken::new(), parent, states.first_sub(None));
    assert_eq!(
        start_sub(states.id()).await.err(),
        Some(WatchError::UnknownParent)
    );
    let (publish, _events) = start().await.unwrap();
    assert_eq!(start().await.err(), Some(WatchError::AlreadyWatching));
    let _sub = start_sub(states.id()).await.unwrap();
    assert_eq!(
        start_sub(states.sub_id()).await.err(),
        Some(WatchError::ParentIsSub)
    );
    assert_eq!(
        publish.publish(CancellationToken::new(), states.ledger(1)).await,
        Err(PublishError::Stale)
    );
    assert_eq!(
        publish.publish(CancellationToken::new(), states.settled(2)).await,
        Err(PublishError::Conflict)
    );
    assert_eq!(
        publish
            .publish(CancellationToken::new(), states.sub_state(9))
            .await,
        Err(PublishError::NotComplete)
    );
    let stopped = client.stop_watching(CancellationToken::new(), states.id()).await;
    assert_eq!(stopped, Err(WatchError::SubChannelsPresent(1)));
    let unknown = client
        .resume(CancellationToken::new(), Bytes::from_static(b"?"))
        .await;
    assert_eq!(unknown.err(), Some(WatchError::Unknown));
}

/// The first connection breaks after the guard has stored the request but before it responds.
fn connect_breaking(guard: &local::Watcher, id: PaymentChannelId) -> Connect {
    let (guard, connect) = (guard.clone(), connect(guard));
    let is_first = std::sync::atomic::AtomicBool::new(true);
    Box::new(move || {
        let connected = connect();
        if !is_first.swap(false, std::sync::atomic::Ordering::Relaxed) {
            return connected;
        }
        let (guard, id) = (guard.of("north").of_account(alice().account()), id.clone());
        async move {
            let (near, mut far) = duplex(PIPE_BYTES);
            let mut server = connected.await?;
            tokio::spawn(async move {
                let mut request = vec![0; PIPE_BYTES];
                let length = far.read(&mut request).await.unwrap();
                server.write_all(&request[..length]).await.unwrap();
                while guard.record(&id).await.is_none() {
                    tokio::task::yield_now().await;
                }
            });
            Ok(near)
        }
        .boxed()
    })
}

#[tokio::test]
async fn unanswered_request_is_resent_and_applied_once() {
    let (states, guard) = (States::new(), guard());
    let (client, _, _) = client(connect_breaking(&guard, states.id()));
    let first = states.first(Some(states.ledger(1)));
    let started = timeout(
        TIMEOUT,
        client.start_watching_ledger_channel(CancellationToken::new(), first),
    )
    .await;
    let (publish, _events) = started.expect("the client should reconnect").unwrap();
    publish
        .publish(CancellationToken::new(), states.ledger(2))
        .await
        .unwrap();
    let again = client
        .start_watching_ledger_channel(CancellationToken::new(), states.first(None))
        .await;
    assert_eq!(
        again.err(),
        Some(WatchError::AlreadyWatching),
        "this one is another request"
    );
}

/// Each connection breaks after one response.
fn connect_for_one_response(guard: &local::Watcher) -> Connect {
    let connect = connect(guard);
    Box::new(move || {
        let connected = connect();
        async move {
            let (near, mut far) = duplex(PIPE_BYTES);
            let mut server = connected.await?;
            tokio::spawn(async move {
                let mut bytes = vec![0; PIPE_BYTES];
                let length = far.read(&mut bytes).await.unwrap();
                server.write_all(&bytes[..length]).await.unwrap();
                let length = server.read(&mut bytes).await.unwrap();
                far.write_all(&bytes[..length]).await.unwrap();
            });
            Ok(near)
        }
        .boxed()
    })
}

#[tokio::test]
async fn response_resets_reconnect_backoff() {
    let (states, guard) = (States::new(), guard());
    let (client, _, _) = client(connect_for_one_response(&guard));
    let started = client.start_watching_ledger_channel(CancellationToken::new(), states.first(None));
    let (publish, _events) = started.await.unwrap();
    let published = async {
        for version in 1..=16 {
            publish
                .publish(CancellationToken::new(), states.ledger(version))
                .await
                .unwrap();
        }
    };
    timeout(SOON, published)
        .await
        .expect("each response should reset the backoff");
}

#[tokio::test]
async fn call_to_unreachable_guard_blocks_until_cancelled() {
    let states = States::new();
    let refuse =
        || async { io::Result::<DuplexStream>::Err(io::ErrorKind::ConnectionRefused.into()) }.boxed();
    let refusing: Connect = Box::new(refuse);
    let (client, _, _) = client(refusing);
    let ct = CancellationToken::new();
    let start = client.start_watching_ledger_channel(ct.clone(), states.first(None));
    let end = async {
        tokio::task::yield_now().await;
        ct.cancel();
    };
    let (started, ()) = timeout(TIMEOUT, async { tokio::join!(start, end) })
        .await
        .unwrap();
    assert_eq!(started.err(), Some(WatchError::Cancelled));
}

#[tokio::test]
async fn events_come_from_local_replica_and_resume() {
    let (states, guard) = (States::new(), guard());
    let (first_client, events, store) = client(connect(&guard));
    let first = states.first(None);
    let started = first_client
        .start_watching_ledger_channel(CancellationToken::new(), first)
        .await;
    let (_publish, mut subscription) = started.unwrap();
    for version in [1, 2, 3] {
        events.push(&states.id(), &states.id(), version, registered());
    }
    for version in [1, 2] {
        let event = timeout(TIMEOUT, subscription.event_stream().next())
            .await
            .unwrap();
        assert_eq!(event.unwrap().version, version);
    }
    let again = Watcher::new("guard", store, events, connect(&guard));
    let (_publish, mut subscription) = again.resume(CancellationToken::new(), states.id()).await.unwrap();
    for version in [2, 3] {
        let event = timeout(TIMEOUT, subscription.event_stream().next())
            .await
            .unwrap();
        assert_eq!(
            event.unwrap().version,
            version,
            "an unacknowledged event should be delivered again"
        );
    }
}

#[tokio::test]
async fn malformed_request_is_refused_without_harm() {
    let guard = guard();
    let stream = connect(&guard)().await.unwrap();
    let mut stream = framed(stream);
    let short = Watched {
        params: Some(States::new().pair.params),
        preimages: vec![Bytes::from_static(b"short")],
        ..Watched::default()
    };
    let add = Request {
        kind: Some(Kind::Add(short)),
        ..Request::default()
    };
    for (request, expected) in [
        (Bytes::from_static(b"\xff\xff"), Problem::Failed),
        (Bytes::new(), Problem::Failed),
        (add.encode_to_vec().into(), Problem::NotComplete),
    ] {
        stream.send(request).await.unwrap();
        let frame = timeout(TIMEOUT, stream.next()).await.unwrap();
        let response = Answer::decode(frame.unwrap().unwrap()).unwrap();
        assert_eq!(response.refusal.unwrap().problem(), expected);
    }
    // An oversized frame length closes the connection.
    let mut stream = stream.into_inner();
    stream.write_all(&u32::MAX.to_be_bytes()).await.unwrap();
    let end = timeout(TIMEOUT, stream.read(&mut [0; 8])).await.unwrap();
    assert_eq!(end.unwrap(), 0);
    assert_eq!(guard.count(), 0);
}
