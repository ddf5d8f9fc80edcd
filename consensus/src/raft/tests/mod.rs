//! Tests of complete chains in three-node clusters with real logs.

mod world;

use protos::ConsenterId;
use tokio::time::timeout;

use self::world::{BATCH_LEN, TICK, World};
use crate::chain::{Ended, EnqueueError, Phase};
use crate::testing::chains::{self, assert_exactly_once, assert_found, names, until};
use crate::testing::normal;
use crate::ticket::Outcome;
use crate::transport::ClusterMessage;

/// Submits `names` through a node, and waits for their outcomes.
async fn submit(world: &World, id: u64, names: Vec<String>) -> Vec<Outcome> {
    let submissions = names.iter().map(|name| normal(name, 100, 0)).collect();
    chains::submit(&*world.chain(id), submissions).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn single_member_orders_and_resumes_after_restart() {
    let world = World::started(1);
    for round in ["a", "b"] {
        let names = names(round, 25);
        let outcomes = submit(&world, 1, names.clone()).await;
        assert_found(&world.blocks(1), &names, &outcomes);
        assert!(!*world.chain(1).errored().borrow());
        world.stop(1).await;
        world.start(1);
    }
    assert_exactly_once(&world.blocks(1), 50);
    world.stop(1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ten_thousand_envelopes_through_three_nodes_are_ordered_once() {
    let world = World::started(3);
    let first = world.leader().await;
    assert_eq!(first, 2, "the first leader of `testchannel` with three members");
    let streams = ["one", "two", "three"].map(|stream| names(stream, 3334));
    let [one, two, three] = streams.clone();
    let (one, two, three) = tokio::join!(
        submit(&world, 1, one),
        submit(&world, 2, two),
        submit(&world, 3, three)
    );
    let height = world
        .blocks(1)
        .len()
        .max(world.blocks(2).len())
        .max(world.blocks(3).len())
        + 1;
    world.converge(&[1, 2, 3], height).await;
    assert_exactly_once(&world.blocks(1), 3 * 3334);
    for (names, outcomes) in streams.iter().zip([one, two, three]) {
        assert_found(&world.blocks(1), names, &outcomes);
    }
    assert!(height > 10_000 / BATCH_LEN as usize);
}

#[tokio::test]
async fn unmarked_envelopes_and_local_clients_take_turns() {
    let world = World::started(3);
    let leader = world.leader().await;
    // The two sources compete only after the backlog limit has measured the rate.
    let before = submit(&world, leader, names("warm-up", 5000))
        .await
        .pop()
        .unwrap()
        .unwrap();
    for name in names("remote", 2000) {
        let submission = normal(&name, 100, 0);
        let message = ClusterMessage::Submit {
            envelope: submission.envelope,
            config_seq: submission.config_seq,
            mark: None,
        };
        world
            .chain(leader)
            .receive(ConsenterId(leader % 3 + 1), message)
            .unwrap();
    }
    let outcomes = submit(&world, leader, names("local", 2000)).await;
    let position = |index: usize| (outcomes[index].clone().unwrap().0 - before.0) * u64::from(BATCH_LEN);
    let (first, last) = (position(0), position(1999));
    assert!(first < 1000 && last > 3500, "{first}, {last}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restarted_member_catches_up_from_log_and_peers() {
    let world = World::started(3);
    let leader = world.leader().await;
    let follower = leader % 3 + 1;
    let other = 6 - leader - follower;
    submit(&world, leader, names("a", 100)).await;
    world.converge(&[1, 2, 3], 11).await;
    world.stop(follower).await;
    let outcomes = submit(&world, other, names("b", 200)).await;
    assert!(outcomes.iter().all(Result::is_ok));
    world.start(follower);
    let height = world.blocks(other).len() + 1;
    world.converge(&[1, 2, 3], height).await;
    let outcomes = submit(&world, follower, names("c", 30)).await;
    assert!(outcomes.iter().all(Result::is_ok));
    assert_exactly_once(&world.blocks(follower), 330);
}

/// The leader remembers the previous run's sequence numbers.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reopened_chain_restarts_its_sequence_numbers() {
    let world = World::started(3);
    let follower = world.leader().await % 3 + 1;
    world.stop(follower).await;
    let process = world.consenter(follower);
    for round in ["a", "b"] {
        world.start_by(&process, follower);
        world.leader().await;
        let outcomes = submit(&world, follower, names(round, 20)).await;
        assert!(outcomes.iter().all(Result::is_ok), "{outcomes:?}");
        world.stop(follower).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn halting_leader_transfers_leadership() {
    let world = World::started(3);
    let leader = world.leader().await;
    submit(&world, leader, names("a", 10)).await;
    world.converge(&[1, 2, 3], 2).await; // a member without a log does not vote
    world.stop(leader).await;
    let after = world.leader().await;
    assert_ne!(after, leader);
    let outcomes = submit(&world, after, names("b", 10)).await;
    assert!(outcomes.iter().all(Result::is_ok));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn requested_leadership_transfer_loses_no_envelopes() {
    let world = World::started(3);
    let leader = world.leader().await;
    submit(&world, leader, names("a", 50)).await;
    world.converge(&[1, 2, 3], 6).await;
    world.chain(leader).transfer_leadership();
    until("another leader", || {
        let cluster = world.chain(leader).status().cluster?;
        cluster.leader.filter(|now| now.0 != leader).map(drop)
    })
    .await;
    let outcomes = submit(&world, leader, names("b", 50)).await;
    assert!(outcomes.iter().all(Result::is_ok));
    assert_exactly_once(&world.blocks(leader), 100);
    // Without other members, the node stays leader.
    let single = World::started(1);
    let one = single.leader().await;
    single.chain(one).transfer_leadership();
    let outcomes = submit(&single, one, names("c", 10)).await;
    assert!(outcomes.iter().all(Result::is_ok));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn follower_without_a_majority_becomes_errored() {
    let world = World::started(3);
    let follower = world.leader().await % 3 + 1;
    let errored = world.chain(follower).errored();
    assert!(!*errored.borrow());
    world.net.cut(follower);
    until("the errored state", || (*errored.borrow()).then_some(())).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn submissions_are_rejected_in_time_without_quorum() {
    let world = World::started(3);
    let leader = world.leader().await;
    submit(&world, leader, names("before", 10)).await;
    world.converge(&[1, 2, 3], 2).await;
    for id in (1..=3).filter(|id| *id != leader) {
        world.stop(id).await;
    }
    let chain = world.chain(leader);
    until("the loss of the leader", || {
        chain.status().cluster.unwrap().leader.is_none().then_some(())
    })
    .await;
    assert!(*chain.errored().borrow());
    let refused = timeout(50 * TICK, chain.enqueue(normal("late", 10, 0))).await;
    let refused = refused.unwrap().unwrap_err();
    assert!(matches!(refused, EnqueueError::NoLeader { .. }), "{refused}");
    world.start(leader % 3 + 1);
    world.leader().await;
    let outcomes = submit(&world, leader, names("a", 10)).await;
    assert!(outcomes.iter().all(Result::is_ok));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn partitioned_leader_loses_no_acknowledged_envelopes() {
    let world = World::started(3);
    let leader = world.leader().await;
    submit(&world, leader, names("a", 50)).await;
    world.converge(&[1, 2, 3], 6).await;
    world.net.cut(leader);
    let next = world.leader().await;
    assert_ne!(next, leader);
    let outcomes = submit(&world, next, names("b", 50)).await;
    assert!(outcomes.iter().all(Result::is_ok));
    world.net.heal(leader);
    world.leader().await;
    assert!(world.net.has_forgotten_heartbeats(leader));
    assert!(!world.net.has_forgotten_heartbeats(next));
    let height = world.blocks(next).len() + 1;
    world.converge(&[1, 2, 3], height).await;
    let outcomes = submit(&world, leader, names("c", 50)).await;
    assert!(outcomes.iter().all(Result::is_ok));
    assert_exactly_once(&world.blocks(leader), 150);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn chain_reports_its_status_and_exit_reason() {
    let world = World::started(3);
    let leader = world.leader().await;
    let chain = world.chain(leader);
    until("all members to be known as active", || {
        (chain.members().active.len() == 3).then_some(())
    })
    .await;
    let status = chain.status();
    assert_eq!(status.phase, Phase::Running);
    let cluster = status.cluster.unwrap();
    assert_eq!(
        (cluster.id, cluster.leader),
        (ConsenterId(leader), Some(ConsenterId(leader)))
    );
    assert_eq!(cluster.members, [1, 2, 3].map(ConsenterId));
    world.stop(leader).await;
    assert_eq!(chain.ended().await, Ok(Ended::Halted));
    assert_eq!(chain.status().phase, Phase::Halted);
    let late = chain.enqueue(normal("late", 10, 0)).await.unwrap_err();
    assert_eq!(late, EnqueueError::Halted);
}
