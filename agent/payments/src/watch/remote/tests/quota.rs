//! Tests the limits on a guard's storage.

use super::*;
use crate::watch::local::quota::{QUOTA_BYTES, RECORD_BYTES_MAX};
use state::modules::settlement::states::{ASSETS_MAX, LEDGER_STATE, LOCKS_MAX, SUB_STATE, SUBS_MAX};
use state::modules::settlement::testing::each;
use state::wire::settlement::{App, AppState, Balances, LedgerState, Lock, Part, Sub, SubState};

fn open_guard(store: &Store) -> local::Watcher {
    let (events, registerer) = (mocks::EventSubscriber::default(), mocks::Registerer::default());
    local::Watcher::open(store.clone(), TAG, "guard", events, registerer).unwrap()
}

async fn start(client: &impl crate::watch::Watcher, first: SignedState) -> Result<StatesPub, WatchError> {
    let started = if first.sub.is_some() {
        client.start_watching_sub_channel(CancellationToken::new(), channel_id(&first.params), first)
    } else {
        client.start_watching_ledger_channel(CancellationToken::new(), first)
    };
    Ok(started.await?.0)
}

fn with_sub(states: &States, nonce: Vec<u8>, first: Option<Balances>) -> SignedState {
    let nonce = nonce.into();
    SignedState {
        sub: Some(Sub { nonce, first }),
        ..states.first(None)
    }
}

#[tokio::test]
async fn oversized_field_is_refused_wherever_it_is() {
    let (states, guard) = (States::new(), guard());
    let (client, _, _) = client(connect_as(&guard, alice().account()));
    let publish = start(&client, states.first(None)).await.unwrap();
    let before = guard.usage().total("north");
    let large = vec![7; RECORD_BYTES_MAX];

    let mut asset = states.first(None);
    asset.params.assets = vec!["a".repeat(RECORD_BYTES_MAX)];
    let mut app = states.first(None);
    app.params.app = Some(App {
        first: Some(AppState {
            data: large.clone().into(),
            ..AppState::default()
        }),
        ..App::default()
    });
    let balances = Balances {
        leader: vec![1; RECORD_BYTES_MAX],
        follower: Vec::new(),
    };
    let nonce = with_sub(&states, large.clone(), each(5, 5));
    for first in [asset, app, nonce, with_sub(&states, vec![1], Some(balances))] {
        let refused = start(&client, first).await.err();
        assert!(matches!(refused, Some(WatchError::Failed(_))), "{refused:?}");
    }
    let mut state = states.pair.state(1, 4, 6);
    state.subs.extend(with_sub(&states, large, each(5, 5)).sub);
    let refused = publish.publish(CancellationToken::new(), states.pair.sign(LEDGER_STATE, &state));
    assert!(matches!(refused.await, Err(PublishError::Failed(_))));
    assert_eq!(guard.usage().total("north"), before);
}

/// Otherwise a partner could make a guard refuse the newest state.
#[test]
fn largest_valid_record_is_within_the_limit() {
    let states = States::new();
    let bytes = Bytes::from_static(&[7; 32]);
    let balances = Some(Balances {
        leader: vec![u64::MAX; ASSETS_MAX],
        follower: vec![u64::MAX; ASSETS_MAX],
    });
    let sub = Sub {
        nonce: bytes.clone(),
        first: balances.clone(),
    };
    let lock = Lock {
        from: Part::Follower.into(),
        asset: 3,
        amount: u64::MAX,
        hash: bytes.clone(),
        expiry: u64::MAX,
    };
    let ledger = LedgerState {
        subs: vec![sub.clone(); SUBS_MAX],
        locks: vec![lock; LOCKS_MAX],
        ..states.pair.state(u64::MAX, 0, 0)
    };
    let sub_state = SubState {
        id: bytes.clone(),
        version: u64::MAX,
        balances,
    };
    let shown = ShownSub {
        sub: Some(sub),
        state: Some(states.pair.sign(SUB_STATE, &sub_state)),
    };
    let record = Watched {
        params: Some(states.pair.params.clone()),
        ledger: Some(states.pair.sign(LEDGER_STATE, &ledger)),
        subs: vec![shown; 4 * SUBS_MAX],
        preimages: vec![bytes.clone(); 2 * LOCKS_MAX],
        archived: vec![bytes; 4 * SUBS_MAX],
    };
    assert!(record.encoded_len() < 70 << 10, "{}", record.encoded_len());
}

#[tokio::test]
async fn full_quota_refuses_only_new_channels_of_that_organisation() {
    let (mut states, guard) = (States::new(), guard());
    let (north, _, _) = client(connect_as(&guard, alice().account()));
    let publish = start(&north, states.first(None)).await.unwrap();
    guard.usage().set("north", b"other records", QUOTA_BYTES);
    publish
        .publish(CancellationToken::new(), states.ledger(1))
        .await
        .unwrap();
    publish.preimage(CancellationToken::new(), [9; 32]).await.unwrap();
    let sub = states.first_sub(Some(states.sub_state(3)));
    start(&north, sub).await.unwrap();

    states.pair.params.nonce = Bytes::from_static(b"another");
    let refused = start(&north, states.first(None)).await.err();
    assert!(matches!(refused, Some(WatchError::Failed(_))), "{refused:?}");
    assert_eq!(
        north.record(CancellationToken::new(), states.id()).await,
        Ok(None)
    );
    assert!(north.trouble().is_some(), "a read should not hide the refusal");
    let serving = guard.clone();
    let (south, _, _) = client(connect_to(move |far| {
        let guard = serving.clone();
        async move { serve(far, "south", bob().account(), &guard).await }
    }));
    start(&south, states.first(None)).await.unwrap();
    guard.usage().remove(b"other records");
    start(&north, states.first(None)).await.unwrap();
}

#[tokio::test]
async fn concurrent_requests_cannot_exceed_the_quota_together() {
    let (states, guard) = (States::new(), guard());
    let (client, _, _) = client(connect(&guard));
    guard.usage().set("north", b"other records", QUOTA_BYTES - 10_000);
    let starts = (0..60).map(|nonce| {
        let mut first = states.first(None);
        first.params.nonce = vec![nonce].into();
        start(&client, first)
    });
    let results = futures::future::join_all(starts).await;
    assert!(results.iter().any(Result::is_ok));
    assert!(guard.usage().total("north") <= QUOTA_BYTES);
}

/// The local handle has no limits, so it writes records that no quota has counted.
#[tokio::test]
async fn oversized_record_of_an_earlier_version_is_counted_and_updated() {
    let (states, store) = (States::new(), store());
    let earlier = open_guard(&store).of("north").of_account(alice().account());
    start(&earlier, states.first(None)).await.unwrap();
    let large = with_sub(&states, vec![7; 3_000_000], each(5, 5));
    start(&earlier, large.clone()).await.unwrap();

    let guard = open_guard(&store);
    assert_eq!(guard.usage().total("north"), earlier.usage().total("north"));
    assert!((3_000_000..3_010_000).contains(&guard.usage().total("north")));
    let (client, _, _) = client(connect_as(&guard, alice().account()));
    let (publish, _events) = client
        .resume(CancellationToken::new(), states.id())
        .await
        .unwrap();
    publish
        .publish(CancellationToken::new(), states.ledger(1))
        .await
        .unwrap();
    let another = with_sub(&states, vec![8; RECORD_BYTES_MAX], each(5, 5));
    assert!(start(&client, another).await.is_err());
    for id in [large.id(), states.id()] {
        client.stop_watching(CancellationToken::new(), id).await.unwrap();
    }
    assert_eq!(guard.usage().total("north"), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn stop_does_not_overtake_its_start() {
    let (mut states, guard) = (States::new(), guard());
    let mut stream = framed(connect(&guard)().await.unwrap());
    for nonce in 0..100 {
        states.pair.params.nonce = vec![nonce].into();
        let start = Kind::Start(to_watched(&states.first(None), None));
        for kind in [start, Kind::Stop(states.id())] {
            let request = Request {
                kind: Some(kind),
                ..Request::default()
            };
            stream.feed(Bytes::from(request.encode_to_vec())).await.unwrap();
        }
    }
    futures::SinkExt::<Bytes>::flush(&mut stream).await.unwrap();
    for _ in 0..200 {
        let response = Answer::decode(stream.next().await.unwrap().unwrap()).unwrap();
        assert_eq!(response.refusal, None);
    }
    assert_eq!(guard.of("north").count(), 0);
}
