//! Tests reconnects between agents, and a guard's records after a crash. `state` tests a complete member without
//! partners.

mod restored_guard;
mod state;

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use tokio::net::TcpListener;
use tokio::sync::{mpsc, watch};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::links::connection::{Introduction, handshake};
use super::links::{Guarded, Links, PeerEvent, ServeGuarded};
use super::{Guards, WithoutGuard};
use crate::watch::{local, mocks, remote};
use crate::wire::payments::{Pair as Record, PairMessage};
use ::state::account::ChannelTag;
use ::state::crash::disk::Disk;
use ::state::crash::open;
use ::state::modules::Rules;
use ::state::modules::settlement::states::{LEDGER_STATE, sub_id};
use ::state::modules::settlement::testing::{Pair, alice, bob, each, lock};
use ::state::tasks::TaskGroup;
use ::state::testing::{Chain, key};
use ::state::wire::settlement::{Part, Sub};

const TAG: ChannelTag = ChannelTag([1; 32]);

fn member(tasks: &TaskGroup, number: u8) -> (Links, mpsc::Receiver<PeerEvent>) {
    let (_config, current_config) = watch::channel(Chain::bare(Rules::default()).config);
    Links::new("", tasks.clone(), key(number), TAG, None, current_config)
}

async fn listener() -> (TcpListener, String) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    (listener, address)
}

#[tokio::test]
async fn repeatedly_restarting_partner_is_redialled_promptly() {
    let (listener, address) = listener().await;
    let tasks = TaskGroup::default();
    let (links, _events) = member(&tasks, 1);
    let _partner = links.keep(&address).unwrap();
    let meetings = async {
        for _ in 0..8 {
            let (stream, _) = listener.accept().await.unwrap();
            drop(
                handshake(stream, None, &key(2), &TAG, Introduction::default())
                    .await
                    .unwrap(),
            );
        }
    };
    // If the backoff were not reset between connections, the delays would add up to 16 s or more.
    let peers = timeout(Duration::from_secs(10), meetings).await;
    peers.expect("the agent should reconnect promptly");
    tasks.end().await;
}

#[tokio::test]
async fn members_dialling_each_other_keep_one_connection() {
    let ignore_guarded: ServeGuarded = Arc::new(
        |_: Guarded, _: String, _: ::state::Account| -> BoxFuture<'static, ()> { Box::pin(async {}) },
    );
    let tasks = TaskGroup::default();
    let (alice, mut peer_events) = member(&tasks, 1);
    let (bob, _bob_events) = member(&tasks, 2);
    let (alices, to_alice) = listener().await;
    let (bobs, to_bob) = listener().await;
    alice.listen(alices, &ignore_guarded).unwrap();
    bob.listen(bobs, &ignore_guarded).unwrap();
    let _partners = (alice.keep(&to_bob).unwrap(), bob.keep(&to_alice).unwrap());
    let mut connections = 0;
    let settled = async {
        loop {
            while let Ok(Some(_)) = timeout(Duration::from_secs(1), peer_events.recv()).await {
                connections += 1;
                assert!(
                    connections < 50,
                    "the members keep replacing each other's connections"
                );
            }
            // A second without events can also mean that a handshake is still in progress.
            if alice.is_connected(key(2).account()) && bob.is_connected(key(1).account()) {
                return;
            }
        }
    };
    timeout(Duration::from_secs(40), settled)
        .await
        .expect("the members should stay connected");
    tasks.end().await;
}

/// Bob keeps the agent that responds, and accepts the second one once the first is gone.
#[tokio::test]
async fn second_agent_is_refused_while_first_responds() {
    let ignore_guarded: ServeGuarded = Arc::new(
        |_: Guarded, _: String, _: ::state::Account| -> BoxFuture<'static, ()> { Box::pin(async {}) },
    );
    let (listener, address) = listener().await;
    let tasks = TaskGroup::default();
    let (bob, mut peer_events) = member(&tasks, 2);
    bob.listen(listener, &ignore_guarded).unwrap();
    let lives = [TaskGroup::default(), TaskGroup::default()];
    let [(first, mut of_first), (second, mut of_second)] = lives.each_ref().map(|tasks| member(tasks, 1));
    let _first = first.keep(&address).unwrap();
    assert!(matches!(peer_events.recv().await, Some(PeerEvent::Connected(_))));
    assert!(matches!(of_first.recv().await, Some(PeerEvent::Connected(_))));
    let _second = second.keep(&address).unwrap();
    tasks.spawn(async move { while of_second.recv().await.is_some() {} });
    let account = key(2).account();
    let refused = async {
        while second.instances().refused_by(account).is_none() {
            sleep(Duration::from_millis(1)).await;
        }
    };
    timeout(Duration::from_secs(10), refused)
        .await
        .expect("the agent should be notified");
    assert!(first.is_connected(account) && first.instances().refused_by(account).is_none());

    lives[0].end().await;
    let connected = async {
        while !matches!(peer_events.recv().await, Some(PeerEvent::Connected(_))) {}
        bob.send(key(1).account(), vec![PairMessage::default()]);
        while second.instances().refused_by(account).is_some() {
            sleep(Duration::from_millis(1)).await;
        }
    };
    timeout(Duration::from_secs(40), connected)
        .await
        .expect("the second agent should replace the first");
    for tasks in [&lives[1], &tasks] {
        tasks.end().await;
    }
}

/// Creates a guard that receives these events.
fn guard(events: mocks::EventSubscriber) -> local::Watcher {
    let store = open(&Disk::default());
    local::Watcher::open(store, TAG, "north", events, mocks::Registerer::default()).unwrap()
}

/// Creates a payment channel between Alice and Bob, and Alice's local guard, which receives these events.
fn guarded_with(events: mocks::EventSubscriber) -> (Pair, Guards) {
    let guards = Guards {
        tasks: TaskGroup::default(),
        own: guard(events),
        remote: Vec::new(),
        without: WithoutGuard::Wait,
    };
    (Pair::on(TAG, [alice(), bob()]), guards)
}

#[derive(Clone)]
struct NoMember;

impl crate::guarded::GuardedMember for NoMember {
    fn has_started(&self) -> bool {
        false
    }

    fn guard_account(&self, _guard: &remote::Watcher) -> Option<::state::Account> {
        None
    }

    fn found_unknown_state(&self, _id: bytes::Bytes, _kept: crate::wire::guard::Watched) {}
}

fn guarded() -> (Pair, Guards) {
    guarded_with(mocks::EventSubscriber::default())
}

fn record(pair: &Pair) -> Record {
    Record {
        params: Some(pair.params.clone()),
        ..Record::default()
    }
}

/// Power failed after the member's record was written but before the guard's record was.
#[tokio::test]
async fn guard_gets_latest_state_after_crash() {
    let (pair, guards) = guarded();
    for version in [1, 2] {
        let newest = pair.sign(LEDGER_STATE, &pair.state(version, 5, 15));
        let guarded = guards.for_channel(&record(&pair), Vec::new(), CancellationToken::new(), &NoMember);
        guarded.begin(Some(&newest), &[]).await.unwrap();
        let kept = guards.own.record(&pair.id()).await.unwrap();
        assert_eq!(kept.ledger, Some(newest));
    }
}

#[tokio::test]
async fn guard_keeps_preimages_and_sub_states_while_needed() {
    let (pair, guards) = guarded();
    let guarded = guards.for_channel(&record(&pair), Vec::new(), CancellationToken::new(), &NoMember);
    guarded.begin(None, &[]).await.unwrap();
    let sub = Sub {
        nonce: vec![1].into(),
        first: each(5, 5),
    };
    let mut state = pair.state(1, 1, 5);
    state.locks.push(lock(Part::Leader, 4, [7; 32], 60));
    state.subs.push(sub.clone());
    let newest = pair.sign(LEDGER_STATE, &state);
    let subs = [pair.sub_state(&sub, 3, 8, 2)];
    guarded.publish_locally(Some(&newest), &subs).await.unwrap();
    guarded.preimage([7; 32]).await.unwrap();
    let kept = guards.own.record(&pair.id()).await.unwrap();
    assert_eq!(kept.subs, subs);
    assert_eq!(kept.preimages, [vec![7u8; 32]]);
    let newer = [pair.sub_state(&sub, 4, 1, 9)];
    guarded.publish_locally(None, &newer).await.unwrap();
    let kept = guards.own.record(&pair.id()).await.unwrap();
    assert_eq!(
        (kept.ledger.as_ref(), &kept.subs[..]),
        (Some(&newest), &newer[..])
    );

    let settled = pair.sign(LEDGER_STATE, &pair.state(2, 2, 18));
    guarded.publish_locally(Some(&settled), &[]).await.unwrap();
    guarded.settled(&[sub_id(&pair.id(), &sub)]).await;
    let kept = guards.own.record(&pair.id()).await.unwrap();
    assert_eq!(kept.ledger, Some(settled));
    assert!(kept.subs.is_empty() && kept.preimages.is_empty());
}

/// Simulates a full state disk at startup.
#[tokio::test]
async fn failed_guard_start_is_retried_with_next_state() {
    let events = mocks::EventSubscriber::default();
    let (pair, guards) = guarded_with(events.clone());
    let guarded = guards.for_channel(&record(&pair), Vec::new(), CancellationToken::new(), &NoMember);
    events.break_off();
    guarded.begin(None, &[]).await.unwrap_err();
    events.recover();
    let newest = pair.sign(LEDGER_STATE, &pair.state(1, 5, 15));
    guarded.publish_locally(Some(&newest), &[]).await.unwrap();
    let kept = guards.own.record(&pair.id()).await.unwrap();
    assert_eq!(kept.ledger, Some(newest));
}

/// The guard may be newly configured, or the agent may have stopped before the guard received the states.
#[tokio::test]
async fn remote_guard_gets_sub_channel_states_after_restart() {
    let (pair, mut guards) = guarded();
    let elsewhere = guard(mocks::EventSubscriber::default()).of_account(alice().account());
    let serving = elsewhere.clone();
    let connect = move || {
        let (near, far) = tokio::io::duplex(64 << 10);
        let guard = serving.clone();
        tokio::spawn(async move { remote::serve(far, "north", alice().account(), &guard).await });
        async move { Ok(near) }
    };
    let (store, events) = (open(&Disk::default()), mocks::EventSubscriber::default());
    guards
        .remote
        .push(remote::Watcher::new("guard", store, events, connect));
    let sub = Sub {
        nonce: vec![1].into(),
        first: each(5, 5),
    };
    let mut ledger = pair.state(1, 5, 5);
    ledger.subs.push(sub.clone());
    let record = Record {
        complete: Some(pair.sign(LEDGER_STATE, &ledger)),
        ..record(&pair)
    };
    let subs = vec![pair.sub_state(&sub, 3, 8, 2)];
    let _guarded = guards.for_channel(&record, subs.clone(), CancellationToken::new(), &NoMember);
    let informed = async {
        while elsewhere
            .record(&pair.id())
            .await
            .is_none_or(|kept| kept.subs != subs)
        {
            sleep(Duration::from_millis(1)).await;
        }
    };
    timeout(Duration::from_secs(20), informed)
        .await
        .expect("the guard should receive the states");
    guards.tasks.end().await;
}
