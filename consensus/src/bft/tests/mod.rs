//! Tests of complete chains in four-node clusters with real logs.

mod after_raft;
mod late_copies;
mod repairs;
mod world;

use std::sync::Arc;

use bytes::Bytes;
use futures::StreamExt;
use prost::Message as _;
use protos::block::{SLOT_SIGNATURES, metadata};
use protos::wire::smartbftprotos::message::Content;
use protos::wire::smartbftprotos::{HeartBeatResponse, Message};
use protos::{ConfigSeq, ConsenterId};
use tokio::time::timeout;

use self::world::{World, config, normal, removal};
use crate::chain::{Ended, EnqueueError, Phase, ReceiveError};
use crate::testing::chains::{self, IN_TIME, assert_exactly_once, assert_found, names, until};
use crate::ticket::{Outcome, TicketError};
use crate::transport::ClusterMessage;

/// Submits `names` through a node, and waits for their outcomes.
async fn submit(world: &World, id: u64, names: Vec<String>) -> Vec<Outcome> {
    let submissions = names.iter().map(|name| normal(name)).collect();
    chains::submit(&*world.chain(id), submissions).await
}

fn height(world: &World, id: u64) -> usize {
    world.blocks(id).len() + 1
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn single_member_resumes_ordering_after_restart() {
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
async fn envelopes_are_ordered_once_and_signed_by_quorum() {
    let world = World::started(4);
    let streams = ["one", "two", "three", "four"].map(|stream| names(stream, 500));
    let [one, two, three, four] = streams.clone();
    let (one, two, three, four) = tokio::join!(
        submit(&world, 1, one),
        submit(&world, 2, two),
        submit(&world, 3, three),
        submit(&world, 4, four)
    );
    let height = world.ids().map(|id| height(&world, id)).max().unwrap();
    world.converge(&[1, 2, 3, 4], height).await;
    assert_exactly_once(&world.blocks(1), 4 * 500);
    for (names, outcomes) in streams.iter().zip([one, two, three, four]) {
        assert_found(&world.blocks(1), names, &outcomes);
    }
    for block in world.ledger(2).iter().skip(1) {
        assert_eq!(metadata(block, SLOT_SIGNATURES).unwrap().signatures.len(), 3);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stopped_leader_is_replaced_and_catches_up() {
    let world = World::started(4);
    let leader = world.leader().await;
    assert_eq!(leader, 1, "the lowest id");
    let outcomes = submit(&world, 2, names("a", 50)).await;
    assert!(outcomes.iter().all(Result::is_ok));
    world.stop(leader).await;
    let outcomes = submit(&world, 2, names("b", 50)).await;
    assert!(outcomes.iter().all(Result::is_ok));
    assert_eq!(world.leader().await, 2);
    world.start(leader);
    let outcomes = submit(&world, 3, names("c", 50)).await;
    assert!(outcomes.iter().all(Result::is_ok));
    let height = height(&world, 3);
    world.converge(&[1, 2, 3, 4], height).await;
    assert_exactly_once(&world.blocks(1), 150);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn member_resumes_after_fetch_despite_unresponsive_orderer() {
    let world = World::started(4);
    world.stop(4).await;
    submit(&world, 1, names("a", 50)).await;
    world.stall_fetches();
    world.start(4);
    let fetched = height(&world, 1);
    world.converge(&[1, 2, 3, 4], fetched).await;
    // The quorum now depends on member 4.
    world.stop(3).await;
    let outcomes = submit(&world, 2, names("b", 20)).await;
    assert!(outcomes.iter().all(Result::is_ok), "{outcomes:?}");
    world.converge(&[1, 2, 4], height(&world, 2)).await;
    assert_exactly_once(&world.blocks(4), 70);
}

/// Two of four members are not a quorum, so submitted envelopes are still pending when they stop.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn envelopes_accepted_without_quorum_are_ordered_after_restart() {
    let world = World::started(4);
    submit(&world, 1, names("a", 20)).await;
    let ordered = height(&world, 1);
    world.converge(&[1, 2, 3, 4], ordered).await;
    world.stop(3).await;
    world.stop(4).await;
    let mut left = Vec::new();
    for id in [1, 2] {
        let submissions = names(&format!("b{id}"), 10);
        let submissions = submissions
            .iter()
            .map(|name| crate::testing::accepted(normal(name)))
            .collect();
        left.push(world.chain(id).enqueue_all(submissions).await.unwrap());
    }
    tokio::join!(world.stop(1), world.stop(2));
    for outcomes in left {
        assert_eq!(outcomes.acknowledged(0).await, Ok(10));
        let outcomes: Vec<_> = timeout(IN_TIME, outcomes.collect()).await.unwrap();
        let are_kept = outcomes
            .iter()
            .all(|outcome| matches!(outcome, Err(TicketError::Unknown { .. })));
        assert!(are_kept, "{outcomes:?}");
    }
    world.ids().for_each(|id| world.start(id));
    until("the envelopes of before", || {
        let count = world.blocks(3).iter().flatten().count();
        (count >= 40).then_some(())
    })
    .await;
    assert_exactly_once(&world.blocks(3), 40);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn member_with_lost_log_eventually_votes_again() {
    let world = World::started(4);
    submit(&world, 1, names("a", 20)).await;
    let before = height(&world, 1);
    world.converge(&[1, 2, 3, 4], before).await;
    world.stop(4).await;
    std::fs::remove_dir_all(world.folder(4)).unwrap();
    world.start(4);
    submit(&world, 1, names("b", 20)).await;
    let after = height(&world, 1);
    world.converge(&[1, 2, 3, 4], after).await;
    // The quorum now depends on the member that lost its log.
    world.stop(3).await;
    let outcomes = submit(&world, 2, names("c", 20)).await;
    assert!(outcomes.iter().all(Result::is_ok), "{outcomes:?}");
    assert_exactly_once(&world.blocks(2), 60);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn member_with_truncated_log_is_silent_until_later_decisions() {
    let world = World::started(4);
    for round in ["a", "b", "c", "d", "e", "f", "g", "h", "i"] {
        submit(&world, 1, names(round, 5)).await;
    }
    let before = height(&world, 1);
    world.converge(&[1, 2, 3, 4], before).await;
    world.stop(4).await;
    world.cut_log(4);
    world.start(4);
    let problem = || world.chain(4).status().cluster?.trouble;
    let advice = until("the reason of its silence", problem).await;
    assert!(advice.contains("earlier votes may have been lost"), "{advice}");
    for round in 0..500 {
        if problem().is_none() {
            return;
        }
        submit(&world, 1, vec![format!("j {round}")]).await;
    }
    panic!("the member did not resume voting");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_signature_does_not_silence_member() {
    use protos::wire::common::{IdentifierHeader, MetadataSignature};

    let world = World::started(4);
    submit(&world, 1, vec!["a".to_owned()]).await;
    world.converge(&[1, 2, 3, 4], 2).await;
    world.stop(4).await;
    submit(&world, 1, vec!["b".to_owned()]).await;
    world.converge(&[1, 2, 3], 3).await;

    // Catch-up accepts this copy, because the other three signatures satisfy the policy.
    let mut block = world.ledger(1).remove(2);
    let mut slot = metadata(&block, SLOT_SIGNATURES).unwrap();
    let header = IdentifierHeader {
        identifier: 4,
        nonce: Bytes::new(),
    };
    slot.signatures.push(MetadataSignature {
        identifier_header: header.encode_to_vec().into(),
        ..MetadataSignature::default()
    });
    block.metadata.as_mut().unwrap().metadata[SLOT_SIGNATURES] = slot.encode_to_vec().into();
    world.append(4, block);

    world.start(4);
    // On an idle channel, a silence would not end.
    let is_ready = || world.chain(4).status().cluster?.trouble.is_none().then_some(());
    until("member 4 to be ready", is_ready).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_messages_and_envelopes_are_rejected() {
    let world = World::started(4);
    let leader = world.chain(1);
    let garbage = ClusterMessage::Consensus {
        payload: Bytes::from_static(b"\xffgarbage"),
        metadata: Bytes::new(),
    };
    let refused = leader.receive(ConsenterId(3), garbage);
    assert!(matches!(refused, Err(ReceiveError::Bad { .. })), "{refused:?}");
    for name in ["bad", "good"] {
        let forwarded = ClusterMessage::Submit {
            envelope: normal(name).envelope,
            config_seq: ConfigSeq(0),
            mark: None,
        };
        leader.receive_when_room(ConsenterId(3), forwarded).await.unwrap();
    }
    until("the good envelope", || {
        (!world.blocks(2).is_empty()).then_some(())
    })
    .await;
    submit(&world, 1, names("a", 10)).await;
    let ordered = world.blocks(1).concat();
    assert!(ordered.contains(&"good".to_owned()) && !ordered.contains(&"bad".to_owned()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn message_flood_does_not_starve_clients() {
    let world = World::started(4);
    let message = Message {
        content: Some(Content::HeartBeatResponse(HeartBeatResponse::default())),
    };
    let message = ClusterMessage::Consensus {
        payload: message.encode_to_vec().into(),
        metadata: Bytes::new(),
    };
    let (chain, test) = (world.chain(1), Arc::new(()));
    let running = Arc::downgrade(&test);
    std::thread::spawn(move || {
        while running.strong_count() > 0 {
            let _ = chain.receive(ConsenterId(3), message.clone()); // the inbox is usually full
        }
    });
    let outcomes = submit(&world, 1, names("a", 5)).await;
    drop(test);
    assert!(outcomes.iter().all(Result::is_ok), "{outcomes:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn resubmitted_ordered_envelope_is_rejected() {
    let world = World::started(4);
    let envelope = normal("once").envelope;
    assert_eq!(world.chain(2).refusal(&envelope), None);
    let outcomes = submit(&world, 2, vec!["once".to_owned()]).await;
    assert!(outcomes[0].is_ok());
    let text = "failed to submit request: request already processed";
    assert_eq!(world.chain(2).refusal(&envelope), Some(text));
    assert_eq!(
        world.chain(3).refusal(&envelope),
        None,
        "a gateway that hands it to all is no repeater"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn removed_member_stops_and_others_continue() {
    let world = World::started(4);
    let config = world.chain(2).enqueue(removal(4)).await.unwrap();
    assert!(timeout(IN_TIME, config).await.unwrap().is_ok());
    let ended = timeout(IN_TIME, world.chain(4).ended()).await.unwrap();
    assert_eq!(ended, Ok(Ended::NotMember));
    let outcomes = submit(&world, 3, names("a", 20)).await;
    assert!(outcomes.iter().all(Result::is_ok));
    let cluster = world.chain(1).status().cluster.unwrap();
    assert_eq!((cluster.members.len(), cluster.quorum), (3, 2));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn chain_reports_its_status_and_stop_reason() {
    let world = World::started(4);
    let leader = world.leader().await;
    let chain = world.chain(leader);
    let status = chain.status();
    assert_eq!(status.phase, Phase::Running);
    let cluster = status.cluster.unwrap();
    assert_eq!(
        (cluster.id, cluster.leader, cluster.quorum),
        (ConsenterId(leader), Some(ConsenterId(leader)), 3)
    );
    assert_eq!(cluster.members, [1, 2, 3, 4].map(ConsenterId));
    world.stop(leader).await;
    assert_eq!(chain.ended().await, Ok(Ended::Halted));
    assert_eq!(chain.status().phase, Phase::Halted);
    let late = chain.enqueue(normal("late")).await.unwrap_err();
    assert_eq!(late, EnqueueError::Halted);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn intake_checks_apply_to_forwarded_envelopes_not_proposals() {
    let world = World::started(4);
    for submission in [normal("expired client"), config("expired admin"), normal("good")] {
        let forwarded = ClusterMessage::Submit {
            envelope: submission.envelope,
            config_seq: ConfigSeq(0),
            mark: None,
        };
        let leader = world.chain(1);
        leader.receive_when_room(ConsenterId(3), forwarded).await.unwrap();
    }
    world.converge(&[1, 2, 3, 4], 2).await;
    // The leader accepted this envelope just before it expired.
    submit(&world, 1, vec!["expired since".to_owned()]).await;
    assert_eq!(world.blocks(1).concat(), ["good", "expired since"]);
}
