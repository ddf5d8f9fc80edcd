//! Early complaints about a leader whose connections are gone.

use std::time::Duration;

use protos::ConsenterId;
use protos::wire::smartbftprotos::ViewChange;
use protos::wire::smartbftprotos::message::Content;

use super::world::*;
use crate::bft::core::Notice;
use crate::bft::options::BftConfig;

/// Starts members whose heartbeat timeout cannot be the cause of a view change.
fn patient(members: u64) -> World {
    let mut world = World::with(&BftConfig {
        heartbeat_timeout: Duration::from_hours(1),
        ..config(1..=members)
    });
    world.ticks(4 * SECOND);
    world
}

fn report(world: &mut World, observers: &[u64], lost: &[u64]) {
    for id in observers {
        world.step(
            *id,
            Event::PeersLost(lost.iter().copied().map(ConsenterId).collect()),
        );
    }
}

fn has_complained(world: &World, id: u64) -> bool {
    let mut notices = world.nodes[&id].notices.iter();
    notices.any(|notice| matches!(notice, Notice::LeaderLost { .. }))
}

#[test]
fn crashed_leader_is_replaced_at_the_second_tick() {
    let mut world = patient(4);
    world.crash(1);
    report(&mut world, &[2, 3, 4], &[1]);
    for view in [0, 1] {
        world.ticks(1);
        for id in 2..=4 {
            let status = world.core(id).view();
            assert_eq!((status.view, status.is_stopped), (view, false));
        }
    }
}

#[test]
fn losses_of_one_tick_do_not_add_up() {
    let mut world = patient(4);
    for _ in 0..10 {
        for lost in [&[1][..], &[]] {
            report(&mut world, &[3], lost);
            world.ticks(1);
        }
    }
    assert!(!has_complained(&world, 3));
}

#[test]
fn member_complains_only_if_it_reaches_the_successor_and_a_quorum() {
    for (lost, complains) in [(&[1, 3][..], true), (&[1, 2], false), (&[1, 3, 4], false)] {
        let mut world = patient(7);
        report(&mut world, &[7], lost);
        world.ticks(SECOND);
        assert_eq!(has_complained(&world, 7), complains, "{lost:?}");
    }
}

#[test]
fn starting_and_stopping_members_do_not_complain() {
    let mut world = patient(4);
    world.crash(1);
    world.crash(3);
    world.start(3);
    world.step(4, Event::Halt);
    report(&mut world, &[2, 3, 4], &[1]);
    world.ticks(2);
    assert_eq!(
        [2, 3, 4].map(|id| has_complained(&world, id)),
        [true, false, false]
    );
}

#[test]
fn members_that_complain_without_a_quorum_keep_voting() {
    for (members, observers) in [(4, &[3][..]), (5, &[3, 4])] {
        let mut world = patient(members);
        world.crash(members);
        report(&mut world, observers, &[1]);
        world.ticks(60 * SECOND);
        assert!(has_complained(&world, 3));
        let height = world.node(1).height();
        world.submit(1, request("a"));
        world.ticks(SECOND);
        assert_eq!(
            (world.core(1).view().view, world.node(1).height()),
            (0, height + 1)
        );
    }
}

#[test]
fn false_reports_and_a_faulty_member_end_one_view_in_thirty_seconds() {
    let mut world = patient(4);
    let mut ticks_in_view = [0; 3];
    for _ in 0..89 * SECOND {
        let status = world.core(1).view();
        // Member 4 leads the fourth view, and a leader can always resign.
        let Some(ticks) = ticks_in_view.get_mut(usize::try_from(status.view).unwrap()) else {
            break;
        };
        *ticks += 1;
        let request = Content::ViewChange(ViewChange {
            next_view: status.view + 1,
            ..ViewChange::default()
        });
        for id in 1..=3 {
            world.forge(4, id, request.clone());
            report(&mut world, &[id], &[status.leader.0]);
        }
        world.ticks(1);
    }
    assert_eq!(ticks_in_view.map(|ticks| ticks / SECOND), [0, 30, 30]);
}

#[test]
fn false_report_does_not_select_a_frozen_successor() {
    let mut world = World::with(&BftConfig {
        heartbeat_timeout: Duration::from_secs(4),
        ..config(1..=4)
    });
    world.ticks(4 * SECOND);
    world.crash(2);
    world.ticks(10 * SECOND);
    report(&mut world, &[3, 4], &[1]);
    world.ticks(SECOND);
    assert!(!has_complained(&world, 3));
    assert_eq!(world.core(3).view().view, 0);
}
