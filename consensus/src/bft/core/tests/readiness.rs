//! The lag that a member reports (`docs/spec/bft.md` §3.9).

use super::forging::{state, view_change};
use super::world::*;
use crate::bft::core::pace::Pace;

/// Whether member 4 is ready, and the number of blocks that it lacks.
fn health(world: &World) -> (bool, u64) {
    (
        world.core(4).status().trouble.is_none(),
        world.core(4).load().behind,
    )
}

fn order(world: &mut World, blocks: u64) {
    for number in 0..blocks {
        world.submit(1, request(number.to_string().leak()));
        world.ticks(1);
    }
}

#[test]
fn restarted_member_is_ready_only_after_fetching() {
    for blocks in [1, 5] {
        let mut world = World::running(1..=4);
        world.crash(4);
        order(&mut world, blocks);
        world.node(4).is_fetching_slow = true;
        world.start(4);
        assert_eq!(health(&world), (false, 0));
        world.forge(3, 4, state(0, 0));
        world.ticks(10 * SECOND);
        assert_eq!(health(&world), (false, blocks));
        world.node(4).is_fetching_slow = false;
        world.ticks(2);
        assert_eq!(health(&world), (true, 0));
    }
}

#[test]
fn member_with_a_hung_ledger_reports_its_lag() {
    let mut world = World::running(1..=4);
    world.node(4).is_ledger_slow = true;
    order(&mut world, 30);
    world.ticks(3 * SECOND);
    assert_eq!(world.core(4).load().behind, 30);
}

#[test]
fn false_report_does_not_make_a_member_unready() {
    let mut world = World::running(1..=4);
    world.crash(3);
    for _ in 0..2 {
        world.forge(3, 4, state(0, u64::MAX));
        world.ticks(2);
        assert_eq!(health(&world), (true, 0));
    }
}

/// The documented time within which all members know whether one of them participates.
fn detection_ticks(world: &World) -> u64 {
    (2 * world.core(4).members.config().heartbeat_timeout.as_secs() + 15) * SECOND
}

fn is_active(world: &World, reporter: u64, id: u64) -> bool {
    world.core(reporter).status().active.contains(&ConsenterId(id))
}

#[test]
fn member_with_a_one_way_link_to_the_leader_does_not_take_part() {
    for link in [(4, 1), (1, 4)] {
        let mut world = World::running(1..=4);
        order(&mut world, 1);
        world.ticks(SECOND);
        world.cut.insert(link);
        world.ticks(detection_ticks(&world));
        assert!(!world.core(4).is_unheard(), "{link:?}");
        assert_eq!(health(&world), (false, 0), "{link:?}");
        assert!(!is_active(&world, 1, 4), "{link:?}");
        world.cut.clear();
        world.ticks(detection_ticks(&world));
        assert!(is_active(&world, 1, 4));
        assert_eq!(health(&world), (true, 0));
    }
}

#[test]
fn extended_timeouts_do_not_delay_unreadiness() {
    let mut world = World::running(1..=4);
    world.ticks(SECOND);
    world.node(4).core.as_mut().unwrap().pace = Pace::after_failed_leaders(40);
    world.cut.insert((1, 4));
    world.ticks(detection_ticks(&world));
    assert_eq!(health(&world), (false, 0));
}

#[test]
fn cut_between_followers_is_reported_without_unreadiness() {
    let mut world = World::running(1..=4);
    world.ticks(SECOND);
    world.cut.insert((4, 3));
    world.ticks(detection_ticks(&world));
    assert_eq!(health(&world), (true, 0));
    assert!(is_active(&world, 1, 4) && !is_active(&world, 3, 4));
}

#[test]
fn member_that_cannot_fetch_is_not_active_but_accepts_envelopes() {
    let mut world = World::running(1..=4);
    world.ticks(SECOND);
    world.node(4).is_fetching_slow = true;
    world.cut_off(4);
    order(&mut world, 5);
    world.cut.clear();
    world.ticks(detection_ticks(&world));
    assert_eq!(health(&world), (false, 5));
    assert!((1..=4).all(|reporter| !is_active(&world, reporter, 4)));
    assert!(!world.core(4).is_unheard());
    world.node(4).is_fetching_slow = false;
    world.ticks(5 * SECOND);
    assert_eq!(health(&world), (true, 0));
    assert!((1..=4).all(|reporter| is_active(&world, reporter, 4)));
}

#[test]
fn failed_leader_makes_no_member_refuse_envelopes() {
    let mut world = World::running(1..=4);
    world.ticks(SECOND);
    world.crash(1);
    for _ in 0..detection_ticks(&world) {
        world.ticks(1);
        assert!((2..=4).all(|id| !world.core(id).is_unheard()));
    }
    assert_eq!(world.core(4).status().leader, Some(ConsenterId(2)));
}

#[test]
fn member_that_cannot_send_refuses_envelopes() {
    let mut world = World::running(1..=4);
    world.ticks(SECOND);
    world.cut.extend([(4, 1), (4, 2), (4, 3)]);
    world.ticks(detection_ticks(&world));
    assert!(world.core(4).is_unheard());
    world.cut.clear();
    world.ticks(3 * SECOND);
    assert!(!world.core(4).is_unheard());
}

#[test]
fn leader_that_ignores_state_requests_is_replaced_and_causes_no_refusal() {
    let mut world = World::running(1..=4);
    world.loses = |from, _, content| from == 1 && matches!(content, Content::StateTransferResponse(_));
    for _ in 0..detection_ticks(&world) {
        world.ticks(1);
        assert!((2..=4).all(|id| !world.core(id).is_unheard()));
    }
    assert_eq!(world.core(4).status().leader, Some(ConsenterId(2)));
    assert_eq!(health(&world), (true, 0));
}

#[test]
fn lost_quorum_is_reported_although_the_leader_is_down_too() {
    let mut world = World::running(1..=4);
    world.ticks(SECOND);
    world.crash(1);
    world.crash(2);
    world.ticks(detection_ticks(&world));
    let problem = "2 of 4 consenters are responding, 3 are needed";
    assert_eq!(world.core(4).status().trouble.as_deref(), Some(problem));
}

#[test]
fn added_member_that_becomes_the_leader_has_time_to_start() {
    let mut world = World::running(2..=5);
    world.ticks(detection_ticks(&world));
    world.next_config = Some(config(1..=5));
    world.submit(2, config_request("with 1"));
    world.ticks(2 * SECOND);
    assert_eq!(world.core(4).status().leader, Some(ConsenterId(1)));
    assert_eq!(world.core(4).status().trouble, None);
}

#[test]
fn isolated_leader_refuses_envelopes() {
    let mut world = World::running(1..=4);
    world.ticks(SECOND);
    world.cut_off(1);
    world.ticks(detection_ticks(&world));
    assert_eq!(world.core(4).status().leader, Some(ConsenterId(2)));
    assert!(world.core(1).is_unheard());
    world.cut.clear();
    world.ticks(3 * SECOND);
    assert!(!world.core(1).is_unheard());
}

#[test]
fn member_that_cannot_send_refuses_envelopes_between_views() {
    let mut world = World::running(1..=4);
    world.ticks(SECOND);
    world.cut.extend([(4, 1), (4, 2), (4, 3)]);
    for from in [2, 3] {
        world.forge(from, 4, view_change(1));
    }
    world.ticks(detection_ticks(&world));
    assert_eq!(world.core(4).status().leader, None);
    assert!(world.core(4).is_unheard());
}

#[test]
fn members_that_hear_each_other_accept_envelopes_without_a_quorum() {
    let mut world = World::running(1..=4);
    world.ticks(SECOND);
    world.crash(2);
    world.crash(3);
    world.ticks(detection_ticks(&world));
    assert!(!world.core(1).is_unheard() && !world.core(4).is_unheard());
}

#[test]
fn leader_that_ignores_one_member_does_not_make_it_leave_the_view() {
    let mut world = World::running(1..=4);
    world.loses =
        |from, to, content| (from, to) == (1, 4) && matches!(content, Content::StateTransferResponse(_));
    world.ticks(2 * detection_ticks(&world));
    assert!(!world.core(4).is_unheard());
    world.crash(3);
    let ticket = world.submit(4, request("a"));
    world.ticks(SECOND);
    assert_eq!(world.node(4).outcomes[&ticket], Ok(BlockNumber(1)));
    assert_eq!(world.core(4).status().leader, Some(ConsenterId(1)));
}

/// Members poll every half timeout, so the last response can be older than the new timeout allows.
#[test]
fn shorter_heartbeat_timeout_makes_no_member_refuse_envelopes() {
    for loses_last_poll in [false, true] {
        let mut world = World::running(1..=4);
        let set_timeout = |world: &mut World, name, seconds| {
            let mut next = config(1..=4);
            next.heartbeat_timeout = std::time::Duration::from_secs(seconds);
            world.next_config = Some(next);
            world.submit(1, config_request(name));
        };
        set_timeout(&mut world, "long", 60);
        world.ticks(20 * SECOND);
        if loses_last_poll {
            world.loses = |_, _, content| matches!(content, Content::StateTransferRequest(_));
        }
        world.ticks(35 * SECOND);
        world.loses = |_, _, _| false;
        set_timeout(&mut world, "short", 2);
        for _ in 0..20 * SECOND {
            world.run();
            assert!((1..=4).all(|id| !world.core(id).is_unheard()));
            world.ticks(1);
        }
        assert_eq!(world.core(4).members.activity_ticks(), 2 * SECOND);
    }
}
