//! Members that speak other versions of the protocol (`docs/spec/bft.md` §1.1, §3.7).

use protos::wire::smartbftprotos::{HeartBeat, StateTransferRequest};

use super::forging::{pre_prepare, proposal, state};
use super::replica::encode;
use super::world::*;

/// The key of `Message.version`.
const VERSION_KEY: u8 = 0x58;

/// Sends a message as Fabric encodes it, with the version first.
fn send(world: &mut World, from: u64, to: u64, version: u8, content: Content) {
    let payload = [&[VERSION_KEY, version][..], &encode(content)].concat().into();
    let from = ConsenterId(from);
    world.step(to, Event::Received { from, payload });
}

fn state_request() -> Content {
    Content::StateTransferRequest(StateTransferRequest {})
}

/// Returns a channel that has decided one block without member `absent`, whose messages the test then forges.
fn after_one_block(absent: u64) -> World {
    let mut world = World::running(1..=4);
    world.crash(absent);
    let proposal = proposal(&world, 2, 0, vec![request("a")]);
    if absent == 1 {
        for to in 2..=4 {
            send(&mut world, 1, to, 1, Content::PrePrepare(pre_prepare(&proposal)));
        }
    } else {
        world.submit(1, request("a"));
    }
    world.ticks(SECOND);
    assert_eq!(world.node(2).height(), 2);
    world
}

#[test]
fn version_is_read_before_and_after_the_content() {
    let mut world = after_one_block(4);
    let (content, version) = (encode(state_request()), [VERSION_KEY, 1]);
    for payload in [[&version[..], &content], [&content, &version]] {
        let (from, payload) = (ConsenterId(4), payload.concat().into());
        world.node(1).sent.clear();
        world.step(1, Event::Received { from, payload });
        assert!(world.node(1).sent.contains(&state(0, 2)));
    }
}

#[test]
fn state_follows_the_version_of_each_request() {
    let mut world = after_one_block(4);
    for (version, sequence) in [(0, 1), (1, 2), (0, 1)] {
        world.node(2).sent.clear();
        send(&mut world, 4, 2, version, state_request());
        assert_eq!(world.node(2).sent[0], state(0, sequence), "version {version}");
    }
}

#[test]
fn heartbeat_shows_a_member_of_version_1_that_it_lacks_a_block() {
    // Both members report sequence 1, which is the next one in version 1.
    for (version, seq) in [(0, 1), (1, 2)] {
        let mut world = after_one_block(4);
        send(&mut world, 4, 1, version, state(0, 1));
        world.ticks(2 * SECOND);
        let sent = world.node(1).sent_to(4);
        let last = sent
            .filter(|content| matches!(content, Content::HeartBeat(_)))
            .last();
        assert_eq!(last, Some(&Content::HeartBeat(HeartBeat { view: 0, seq })));
    }
}

/// Counts the syncs of member 2 in a minute in which its leader of version 1 reports `seq`.
fn syncs_under_heartbeats(seq: u64) -> usize {
    let mut world = after_one_block(1);
    world.node(2).notices.clear();
    for _ in 0..60 {
        for to in 2..=4 {
            send(
                &mut world,
                1,
                to,
                1,
                Content::HeartBeat(HeartBeat { view: 0, seq }),
            );
            send(&mut world, 1, to, 1, state(0, seq));
        }
        world.ticks(SECOND);
    }
    assert_eq!(world.core(2).view().view, 0);
    let notices = world.node(2).notices.iter();
    notices.filter(|notice| **notice == Notice::SyncStarted).count()
}

#[test]
fn follower_of_version_1_syncs_only_if_it_lacks_a_block() {
    assert_eq!(syncs_under_heartbeats(2), 0);
    assert_ne!(syncs_under_heartbeats(3), 0);
}

#[test]
fn member_of_version_1_that_stays_one_block_behind_is_inactive() {
    for (sequence, is_active) in [(1, false), (2, true)] {
        let mut world = after_one_block(4);
        for _ in 0..20 * SECOND {
            send(&mut world, 4, 1, 1, state(0, sequence));
            world.ticks(1);
        }
        assert_eq!(world.core(1).status().active.contains(&ConsenterId(4)), is_active);
    }
}

#[test]
fn states_of_both_versions_together_make_a_deposed_leader_sync() {
    let mut world = World::running(1..=4);
    world.ticks(10 * SECOND);
    (2..=4).for_each(|id| world.crash(id));
    world.node(1).notices.clear();
    // Both members have decided sequence 1 in view 1.
    send(&mut world, 2, 1, 0, state(1, 1));
    send(&mut world, 3, 1, 1, state(1, 2));
    world.ticks(1);
    assert!(world.node(1).notices.contains(&Notice::SyncStarted));
}

#[test]
fn messages_of_version_2_are_ignored_and_their_sender_is_named() {
    let mut world = World::running(1..=4);
    world.crash(1);
    let proposal = proposal(&world, 2, 0, vec![request("a")]);
    world.node(2).sent.clear();
    send(&mut world, 1, 2, 2, Content::PrePrepare(pre_prepare(&proposal)));
    send(&mut world, 1, 2, 2, state_request());
    world.run();
    assert_eq!(world.node(2).sent, []);
    let (from, version) = (ConsenterId(1), 2);
    assert!(
        world
            .node(2)
            .notices
            .contains(&Notice::Incompatible { from, version })
    );
    let status = world.core(2).status();
    assert_eq!(status.incompatible, [(from, version)]);
    assert!(!status.active.contains(&from));

    send(&mut world, 1, 2, 1, state_request());
    assert_eq!(world.core(2).status().incompatible, []);
}

#[test]
fn missing_quorum_is_attributed_to_the_other_protocol() {
    let mut world = World::running(1..=4);
    for from in [3, 4] {
        world.crash(from);
        send(&mut world, from, 2, 2, state_request());
    }
    world.ticks(20 * SECOND);
    let trouble = world.core(2).status().trouble.unwrap();
    assert!(
        trouble.starts_with("2 of 4 consenters speak an unsupported version"),
        "{trouble}"
    );
}
