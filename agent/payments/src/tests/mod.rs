//! Connections between agents that come and go, and what a guard has after a crash. `state` has a whole member, without partners.

mod state;

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use tokio::net::TcpListener;
use tokio::sync::{mpsc, watch};
use tokio::time::{sleep, timeout};

use super::link::meet;
use super::links::{Guarded, Links, PeerEvent, ServeGuarded};
use super::{Guards, WithoutGuard};
use crate::watch::{Ct, local, mocks, remote};
use crate::wire::payments::{Pair as Record, PairMessage};
use ::state::account::ChannelTag;
use ::state::crash::disk::Disk;
use ::state::crash::open;
use ::state::life::TaskGroup;
use ::state::modules::Rules;
use ::state::modules::settlement::states::{LEDGER_STATE, sub_id};
use ::state::modules::settlement::testing::{Pair, alice, bob, each, lock};
use ::state::testing::{Chain, key};
use ::state::wire::settlement::{Part, Sub};

const TAG: ChannelTag = ChannelTag([1; 32]);

fn member(life: &TaskGroup, number: u8) -> (Links, mpsc::Receiver<PeerEvent>) {
    let (_config, in_force) = watch::channel(Chain::bare(Rules::default()).config);
    Links::new(life.clone(), key(number), TAG, None, in_force)
}

async fn listener() -> (TcpListener, String) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    (listener, address)
}

#[tokio::test]
async fn a_partner_that_starts_again_and_again_is_called_without_delay() {
    let (listener, address) = listener().await;
    let life = TaskGroup::default();
    let (links, _heard) = member(&life, 1);
    let _partner = links.keep(&address).unwrap();
    let meetings = async {
        for _ in 0..8 {
            let (stream, _) = listener.accept().await.unwrap();
            drop(meet(stream, &key(2), &TAG, false).await.unwrap());
        }
    };
    // Pauses that grow from one connection to the next would come to 16 s and more.
    let met = timeout(Duration::from_secs(10), meetings).await;
    met.expect("it calls again soon");
    life.end().await;
}

#[tokio::test]
async fn two_members_who_call_each_other_stay_with_one_connection() {
    let nobody: ServeGuarded =
        Arc::new(|_: Guarded, _: String| -> BoxFuture<'static, ()> { Box::pin(async {}) });
    let life = TaskGroup::default();
    let (alice, mut heard) = member(&life, 1);
    let (bob, _heard_by_bob) = member(&life, 2);
    let (alices, to_alice) = listener().await;
    let (bobs, to_bob) = listener().await;
    alice.listen(alices, &nobody).unwrap();
    bob.listen(bobs, &nobody).unwrap();
    let _partners = (alice.keep(&to_bob).unwrap(), bob.keep(&to_alice).unwrap());
    let mut connections = 0;
    while let Ok(Some(_)) = timeout(Duration::from_secs(1), heard.recv()).await {
        connections += 1;
        assert!(connections < 50, "they end each other's connections");
    }
    assert!(alice.is_connected(key(2).account()));
    assert!(bob.is_connected(key(1).account()));
    life.end().await;
}

/// Bob stays with the one that answers, and takes the other one when that is gone.
#[tokio::test]
async fn a_second_agent_with_the_key_of_an_account_is_refused_while_the_first_one_answers() {
    let nobody: ServeGuarded =
        Arc::new(|_: Guarded, _: String| -> BoxFuture<'static, ()> { Box::pin(async {}) });
    let (listener, address) = listener().await;
    let life = TaskGroup::default();
    let (bob, mut heard) = member(&life, 2);
    bob.listen(listener, &nobody).unwrap();
    let lives = [TaskGroup::default(), TaskGroup::default()];
    let [(first, mut of_first), (second, mut of_second)] = lives.each_ref().map(|life| member(life, 1));
    let _first = first.keep(&address).unwrap();
    assert!(matches!(heard.recv().await, Some(PeerEvent::Connected(_))));
    assert!(matches!(of_first.recv().await, Some(PeerEvent::Connected(_))));
    let _second = second.keep(&address).unwrap();
    life.spawn(async move { while of_second.recv().await.is_some() {} });
    let account = key(2).account();
    let refused = async {
        while second.instances().refused_by(account).is_none() {
            sleep(Duration::from_millis(1)).await;
        }
    };
    timeout(Duration::from_secs(10), refused)
        .await
        .expect("it is told");
    assert!(first.is_connected(account) && first.instances().refused_by(account).is_none());

    lives[0].end().await;
    let connected = async {
        while !matches!(heard.recv().await, Some(PeerEvent::Connected(_))) {}
        bob.say(key(1).account(), vec![PairMessage::default()]);
        while second.instances().refused_by(account).is_some() {
            sleep(Duration::from_millis(1)).await;
        }
    };
    timeout(Duration::from_secs(40), connected)
        .await
        .expect("it takes the place");
    for life in [&lives[1], &life] {
        life.end().await;
    }
}

/// The guard of an agent that is told these events.
fn guard(events: mocks::EventSubscriber) -> local::Watcher {
    let store = open(&Disk::default());
    local::Watcher::open(store, TAG, "north", events, mocks::Registerer::default()).unwrap()
}

/// A payment channel of Alice and Bob, and the guard of Alice's own agent, which is told these events.
fn guarded_with(events: mocks::EventSubscriber) -> (Pair, Guards) {
    let guards = Guards {
        life: TaskGroup::default(),
        own: guard(events),
        elsewhere: Vec::new(),
        without: WithoutGuard::Wait,
    };
    (Pair::on(TAG, [alice(), bob()]), guards)
}

#[derive(Clone)]
struct NoMember;

impl crate::guards::GuardedMember for NoMember {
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

/// The member's record was on disk when the power went, and the guard's was not.
#[tokio::test]
async fn after_a_crash_the_guard_gets_the_newest_state_of_the_member() {
    let (pair, guards) = guarded();
    for version in [1, 2] {
        let newest = pair.sign(LEDGER_STATE, &pair.state(version, 5, 15));
        let guarded = guards.of(&record(&pair), Vec::new(), Ct::new(), &NoMember);
        guarded.begin(Some(&newest), &[]).await.unwrap();
        let kept = guards.own.kept(&pair.id()).await.unwrap();
        assert_eq!(kept.ledger, Some(newest));
    }
}

#[tokio::test]
async fn a_guard_has_preimages_and_sub_states_for_as_long_as_they_are_of_use() {
    let (pair, guards) = guarded();
    let guarded = guards.of(&record(&pair), Vec::new(), Ct::new(), &NoMember);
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
    guarded.publish_here(Some(&newest), &subs).await.unwrap();
    guarded.preimage([7; 32]).await.unwrap();
    let kept = guards.own.kept(&pair.id()).await.unwrap();
    assert_eq!(kept.subs, subs);
    assert_eq!(kept.preimages, [vec![7u8; 32]]);
    let newer = [pair.sub_state(&sub, 4, 1, 9)];
    guarded.publish_here(None, &newer).await.unwrap();
    let kept = guards.own.kept(&pair.id()).await.unwrap();
    assert_eq!(
        (kept.ledger.as_ref(), &kept.subs[..]),
        (Some(&newest), &newer[..])
    );

    let settled = pair.sign(LEDGER_STATE, &pair.state(2, 2, 18));
    guarded.publish_here(Some(&settled), &[]).await.unwrap();
    guarded.settled(&[sub_id(&pair.id(), &sub)]).await;
    let kept = guards.own.kept(&pair.id()).await.unwrap();
    assert_eq!(kept.ledger, Some(settled));
    assert!(kept.subs.is_empty() && kept.preimages.is_empty());
}

/// As while the disk with the state had no room.
#[tokio::test]
async fn a_guard_that_could_not_begin_does_so_with_the_next_state() {
    let events = mocks::EventSubscriber::default();
    let (pair, guards) = guarded_with(events.clone());
    let guarded = guards.of(&record(&pair), Vec::new(), Ct::new(), &NoMember);
    events.break_off();
    guarded.begin(None, &[]).await.unwrap_err();
    events.mend();
    let newest = pair.sign(LEDGER_STATE, &pair.state(1, 5, 15));
    guarded.publish_here(Some(&newest), &[]).await.unwrap();
    let kept = guards.own.kept(&pair.id()).await.unwrap();
    assert_eq!(kept.ledger, Some(newest));
}

/// The settings may name it for the first time, or the agent was stopped before it had them.
#[tokio::test]
async fn after_a_start_a_guard_elsewhere_has_the_newest_states_of_sub_channels_too() {
    let (pair, mut guards) = guarded();
    let elsewhere = guard(mocks::EventSubscriber::default());
    let serving = elsewhere.clone();
    let connect = move || {
        let (near, far) = tokio::io::duplex(64 << 10);
        let guard = serving.clone();
        tokio::spawn(async move { remote::serve(far, "north", &guard).await });
        async move { Ok(near) }
    };
    let (store, events) = (open(&Disk::default()), mocks::EventSubscriber::default());
    guards
        .elsewhere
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
    let _guarded = guards.of(&record, subs.clone(), Ct::new(), &NoMember);
    let informed = async {
        while elsewhere
            .kept(&pair.id())
            .await
            .is_none_or(|kept| kept.subs != subs)
        {
            sleep(Duration::from_millis(1)).await;
        }
    };
    timeout(Duration::from_secs(20), informed)
        .await
        .expect("it is told");
    guards.life.end().await;
}
