//! Tests that another member holds each acknowledged envelope, and gets it ordered once.

use prost::Message as _;
use protos::ConsenterId;
use protos::wire::raftpb;

use super::configs::consenters;
use super::saved::{three, times_ordered, with_open_batch};
use super::world::*;
use crate::saving::Unordered as _;
use crate::testing::normal;

impl World {
    /// Whether a submission lacks only its save for SUCCESS.
    fn is_held(&self, id: u64, ticket: u64) -> bool {
        self.core(id).held_through().0 >= ticket
    }

    fn holders(&self) -> Vec<u64> {
        let holds = |node: &TestNode| node.core.as_ref().is_some_and(|core| core.held() > 0);
        self.nodes
            .iter()
            .filter(|(_, node)| holds(node))
            .map(|(id, _)| *id)
            .collect()
    }

    /// Elects a leader, lets it cut its batch, and returns it.
    fn elect_and_cut(&mut self) -> u64 {
        self.tick(3 * ELECTION);
        let leader = self.elect();
        self.fire(leader);
        leader
    }

    fn assert_ordered_once(&mut self, names: &[&str]) {
        self.tick(10 * ELECTION);
        let leader = self.elect();
        assert_eq!(self.nodes[&leader].timer, None, "the leader has another copy");
        let mut ordered = self.names(leader).concat();
        ordered.retain(|name| name != "config");
        assert_eq!(ordered, names);
        assert_eq!(self.holders(), [0; 0]);
    }
}

#[test]
fn success_waits_for_another_member_on_leader_and_follower() {
    let (mut world, leader, follower) = with_open_batch();
    for id in [leader, follower] {
        let ticket = world.submit(id, &format!("at {id}"));
        assert!(!world.is_held(id, ticket));
        world.run();
        assert!(world.is_held(id, ticket));
    }
    assert_eq!(world.holders().len(), 2);
}

#[test]
fn envelopes_of_a_dead_leader_are_ordered_and_not_repeated_at_its_return() {
    let (mut world, leader, _) = with_open_batch();
    for name in ["a", "b", "a"] {
        world.submit(leader, name);
    }
    world.run();
    assert_eq!(world.save(leader), 3);
    world.crash(leader);
    let next = world.elect_and_cut();
    assert_eq!(world.names(next).concat(), ["config", "a", "b", "a"]);
    world.start(leader).unwrap();
    world.assert_ordered_once(&["a", "b", "a"]);
}

#[test]
fn owner_that_returns_before_the_block_shares_its_key_with_the_holder() {
    let (mut world, leader, _) = with_open_batch();
    world.submit(leader, "a");
    world.run();
    world.save(leader);
    world.crash(leader);
    world.elect();
    world.start(leader).unwrap();
    world.elect_and_cut();
    world.assert_ordered_once(&["a"]);
}

#[test]
fn deposed_leader_keeps_what_it_has_confirmed() {
    let (mut world, leader, follower) = with_open_batch();
    world.submit(follower, "a");
    world.run();
    world.crash(follower);
    world.step(leader, Event::TransferLeadership);
    world.cut_off(leader);
    world.tick(3 * ELECTION);
    assert!(!world.core(leader).leads());
    world.cut.clear();
    world.elect_and_cut();
    world.assert_ordered_once(&["a"]);
}

#[test]
fn leader_replaces_a_holder_that_is_dead_or_has_restarted() {
    for restarts in [false, true] {
        let (mut world, leader, _) = with_open_batch();
        world.submit(leader, "a");
        world.run();
        let [holder] = world.holders()[..] else { panic!() };
        world.crash(holder);
        if restarts {
            world.start(holder).unwrap();
        }
        world.tick(4);
        assert_eq!(world.holders(), [6 - leader - holder]);
    }
}

#[test]
fn leader_asks_the_next_follower_immediately_if_it_cannot_send() {
    let (mut world, leader, _) = with_open_batch();
    let ticket = world.submit(leader, "a");
    world.exchange_holds(leader);
    let (_, to, _, message) = world.wire.pop_back().unwrap();
    let keys = message.key().into_iter().collect();
    world.step(
        leader,
        Event::Unsent {
            to: ConsenterId(to),
            keys,
        },
    );
    world.run();
    assert!(world.is_held(leader, ticket));
    assert_eq!(world.holders(), [6 - leader - to]);
}

#[test]
fn confirmation_does_not_cover_a_lost_request() {
    let (mut world, leader, _) = with_open_batch();
    let first = world.submit(leader, "a");
    world.exchange_holds(leader);
    world.wire.clear();
    let second = world.submit(leader, "b");
    world.run();
    assert!(!world.is_held(leader, first));
    world.tick(4);
    assert!(world.is_held(leader, second));
}

#[test]
fn request_that_arrives_after_the_block_is_not_held() {
    let (mut world, leader, _) = with_open_batch();
    world.submit(leader, "a");
    world.exchange_holds(leader);
    let late = world.wire.pop_back().unwrap();
    world.fire(leader);
    world.wire.push_back(late);
    world.run();
    world.crash(leader);
    world.assert_ordered_once(&["a"]);
}

#[test]
fn request_of_an_earlier_term_is_not_held() {
    let (mut world, leader, _) = with_open_batch();
    world.submit(leader, "a");
    world.exchange_holds(leader);
    let late = world.wire.pop_back().unwrap();
    world.step(leader, Event::TransferLeadership);
    world.elect_and_cut();
    world.wire.push_back(late);
    world.assert_ordered_once(&["a"]);
}

#[test]
fn envelope_that_is_cut_waits_for_its_commit_instead_of_a_copy() {
    let (mut world, leader, _) = three();
    world.tick(1);
    let ticket = world.submit(leader, "a");
    assert!(!world.exchange_holds(leader) && !world.is_held(leader, ticket));
    world.run();
    assert!(world.is_held(leader, ticket));
}

#[test]
fn holder_finds_its_envelope_in_fetched_blocks() {
    let (mut world, leader, _) = with_open_batch();
    world.submit(leader, "a");
    world.run();
    let [holder] = world.holders()[..] else { panic!() };
    world.cut_off(holder);
    world.fire(leader);
    let (block, _) = world.nodes[&leader].ledger.last().cloned().unwrap();
    assert!(world.core(holder).unseen_from().is_some());
    world.step(holder, Event::Pulled { block });
    assert_eq!(world.holders(), [0; 0]);
}

#[test]
fn holder_keeps_an_envelope_through_maintenance_and_drops_an_invalid_one() {
    let (mut world, leader, follower) = three();
    world.maintenance = 1..2;
    world.reconfigure(leader, consenters(&[1, 2, 3]), "on");
    let [_, ticket] = ["bad", "a"].map(|name| world.submit(leader, name));
    world.tick(1);
    assert!(world.is_held(leader, ticket));
    world.crash(leader);
    world.tick(100 * ELECTION);
    world.reconfigure(follower, consenters(&[1, 2, 3]), "off");
    world.assert_ordered_once(&["a"]);
}

#[test]
fn holder_does_not_repeat_the_hand_over_of_a_removed_owner() {
    let (mut world, leader, follower) = with_open_batch();
    let mut plain = crate::testing::copy("a", 0);
    plain.envelope = protos::Envelope::from_received(plain.envelope.into_entry()).unwrap();
    plain.config_seq = world.nodes[&follower].config.sequence;
    world.submit_as(follower, plain);
    world.run();
    world.crash(follower);
    world.needs_save = false;
    let other = 6 - leader - follower;
    world.step(leader, Event::TransferLeadership);
    world.submit_as(other, crate::testing::copy("a", 2));
    world.elect_and_cut();
    world.assert_ordered_once(&["a"]);
}

#[test]
fn held_bytes_are_bounded_per_owner() {
    let mut world = World::with_members(&[1, 2, 3]);
    (world.limits.pending_bytes, world.limits.forwarded_factor) = (1, 1);
    (world.maintenance, world.needs_save) = (1..2, true);
    world.start_all();
    let (leader, follower) = (world.elect(), world.follower());
    world.reconfigure(leader, consenters(&[1, 2, 3]), "on");
    // Each run of the owner has lost its disk, and sends more than the limit.
    for run in 0..3 {
        world.submit_as(follower, normal(&format!("e{run}"), 200_000, 0));
        world.tick(2);
        world.crash(follower);
        world.start(follower).unwrap();
        world.tick(2);
    }
    assert_eq!(world.core(leader).held(), 1);
}

#[test]
fn save_suffices_only_where_no_member_can_hold() {
    assert!(World::running(&[1]).core(1).status().lacks_holder);
    for old in [&[][..], &[1], &[2], &[3], &[1, 2], &[1, 3], &[2, 3]] {
        let mut world = World::with_members(&[1, 2, 3]);
        world.release_0_8.extend(old);
        world.start_all();
        let leader = world.elect();
        world.tick(2);
        for id in (1..=3).filter(|id| !old.contains(id)) {
            let expected = old.contains(&leader) || old.len() == 2;
            assert_eq!(
                world.core(id).status().lacks_holder,
                expected,
                "{old:?}, node {id}"
            );
        }
    }
}

#[test]
fn unreachable_member_counts_as_able_to_hold() {
    let mut world = World::with_members(&[1, 2, 3]);
    (world.batch, world.needs_save) = (100, true);
    world.start_all();
    let (leader, old) = (world.elect(), world.follower());
    world.release_0_8.insert(old);
    world.crash(6 - leader - old);
    world.tick(10 * ELECTION);
    let ticket = world.submit(leader, "a");
    world.tick(10 * ELECTION);
    assert!(!world.is_held(leader, ticket));
    world.fire(leader);
    assert!(world.is_held(leader, ticket));
}

#[test]
fn holder_forwards_to_a_leader_of_0_8_only_if_the_owner_is_absent() {
    for is_absent in [false, true] {
        let (mut world, leader, follower) = with_open_batch();
        world.submit(follower, "a");
        world.run();
        let old = 6 - leader - follower;
        world.release_0_8.insert(old);
        world.crash(follower); // the envelope is not saved, so every copy is the holder's
        world.tick(2 * ELECTION);
        world.step(leader, Event::TransferLeadership);
        world.run();
        assert!(world.core(old).leads());
        if !is_absent {
            world.start(follower).unwrap();
        }
        world.tick(50 * ELECTION);
        assert_eq!(world.nodes[&old].timer.is_some(), is_absent);
        world.tick(100 * ELECTION);
        world.fire(old);
        assert_eq!(times_ordered(&world, old, "a"), 1);
    }
}

#[test]
fn leader_that_has_resigned_still_counts_as_able_to_hold() {
    let mut world = World::running(&[1, 2]);
    world.tick(2);
    let (leader, follower) = (world.leader().unwrap(), world.follower());
    let resignation = world.core(leader).resignation().unwrap();
    world.crash(leader);
    world.execute(leader, vec![resignation]);
    world.run();
    let status = world.core(follower).status();
    assert_eq!((status.leader, status.lacks_holder), (None, false));
}

#[test]
fn confirmation_is_addressed_as_fabric_requires() {
    let (mut world, leader, follower) = with_open_batch();
    world.submit(follower, "a");
    assert!(world.deliver() && world.exchange_holds(leader));
    let Some((.., ClusterMessage::Consensus { payload, .. })) = world.wire.pop_back() else {
        panic!()
    };
    let message = raftpb::Message::decode(payload).unwrap();
    assert_eq!((message.from, message.to), (leader, follower));
}

#[test]
fn first_request_waits_only_for_its_stream() {
    let (mut world, leader, _) = with_open_batch();
    let ticket = world.submit(leader, "a");
    for id in (1..=3).filter(|id| *id != leader) {
        world.open_stream(leader, id, true);
    }
    world.run();
    assert!(world.is_held(leader, ticket));
}
