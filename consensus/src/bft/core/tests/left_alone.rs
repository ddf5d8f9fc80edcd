//! A member that leaves a view in which the others continue (`docs/spec/bft.md` §3.8).

use super::forging::view_change;
use super::world::*;

fn restart(world: &mut World, id: u64) {
    world.step(id, Event::Halt);
    world.step(id, Event::AllSubmitted);
    world.run();
    while world.node(id).ended.is_none() {
        world.ticks(1);
    }
    world.crash(id);
    world.start(id);
}

/// The view in which each of four members votes.
fn voting_views(world: &World) -> [Option<u64>; 4] {
    let views = [1, 2, 3, 4].map(|id| world.core(id).view());
    views.map(|status| (!status.is_stopped).then_some(status.view))
}

#[test]
fn restarted_leader_completes_its_handover() {
    let mut world = World::running(1..=4);
    // Only member 4 receives enough requests to leave the view, and both requesters restart.
    world.cut_off(3);
    world.cut.extend([(4, 1), (4, 2)]);
    restart(&mut world, 1);
    restart(&mut world, 2);
    world.cut.clear();
    world.cut_off(4);
    world.submit(1, request("a"));
    world.ticks(60 * SECOND);
    assert_eq!(voting_views(&world), [Some(0), Some(0), Some(0), None]);

    world.cut.clear();
    world.ticks(3 * SECOND);
    assert_eq!(voting_views(&world), [Some(1); 4]);
}

#[test]
fn all_members_vote_after_a_rolling_restart_with_any_links_down() {
    let pairs = (1..=4).flat_map(|from| (1..=4).map(move |to| (from, to)));
    let links: Vec<(u64, u64)> = pairs.filter(|(from, to)| from != to).collect();
    for mask in 0..1_u32 << links.len() {
        let mut world = World::running(1..=4);
        let down = links.iter().enumerate().filter(|(bit, _)| (mask >> bit) & 1 == 1);
        world.cut = down.map(|(_, link)| *link).collect();
        for id in 1..=4 {
            restart(&mut world, id);
        }
        let down = std::mem::take(&mut world.cut);
        let has_converged = (0..60).any(|_| {
            world.ticks(SECOND);
            voting_views(&world) == [Some(world.core(1).view().view); 4]
        });
        assert!(has_converged, "{:?} after {down:?}", voting_views(&world));
    }
}

#[test]
fn false_departure_replaces_at_most_one_leader_in_30_seconds() {
    let mut world = World::running(1..=4);
    for second in 0..90 {
        for to in 1..=3 {
            world.forge(4, to, view_change(u64::MAX));
        }
        world.ticks(SECOND);
        assert!(world.core(1).view().view <= 1 + second / 29, "second {second}");
    }
    assert_eq!(voting_views(&world), [Some(3); 4]);
}

#[test]
fn forced_rotations_do_not_extend_the_timeout_of_a_faulty_leader() {
    let mut world = World::with(&BftConfig {
        batch_bytes_max: 1 << 20,
        request_bytes_max: 1 << 20,
        ..generated_config(1..=4)
    });
    // A large last block makes the timeout double. The channel is idle afterwards.
    world.submit(1, request("x".repeat(200_000).leak()));
    world.run();
    // Member 4 responds, but never starts its views.
    world.loses = |_, to, content| to == 4 && matches!(content, Content::ViewData(_));
    let mut stopped_seconds = 0;
    for _ in 0..320 {
        for to in 1..=3 {
            world.forge(4, to, view_change(u64::MAX));
        }
        world.ticks(SECOND);
        let status = world.core(1).view();
        stopped_seconds = if status.is_stopped { stopped_seconds + 1 } else { 0 };
        assert!(stopped_seconds <= 15, "{status:?}");
    }
    assert!(world.core(1).view().view >= 12);
}

#[test]
fn departed_member_votes_again_within_40_seconds() {
    for members in [4, 7] {
        let mut world = World::with(&generated_config(1..=members));
        // The second departure directly follows a view change.
        for view in 1..=2 {
            // The other followers have since withdrawn these requests.
            for from in (1..members).filter(|from| *from != view) {
                world.forge(from, members, view_change(view));
            }
            assert!(world.core(members).view().is_stopped);
            let has_returned = (0..40).any(|_| {
                world.ticks(SECOND);
                !world.core(members).view().is_stopped
            });
            assert!(has_returned, "view {view} of {members} members");
            assert_eq!(world.core(1).view(), world.core(members).view());
        }
    }
}

#[test]
fn member_that_left_alone_is_unready_and_returns_when_f_others_fail() {
    let cases: [(u64, &[u64]); 5] = [(4, &[1]), (4, &[2]), (4, &[3]), (7, &[1, 2]), (7, &[5, 6])];
    for (last, failed) in cases {
        let mut world = World::running(1..=last);
        // The leader ignores the departure, as another implementation may.
        world.loses = |_, to, content| to == 1 && *content == view_change(2);
        // The other followers have since withdrawn these requests.
        for from in 2..last {
            world.forge(from, last, view_change(1));
        }
        world.submit(1, request("a"));
        world.ticks(120 * SECOND);
        assert!(world.core(last).view().is_stopped);
        assert!(world.core(last).status().trouble.is_some());
        let voters: Vec<_> = (1..last).map(ConsenterId).collect();
        assert!((2..last).all(|id| world.core(id).status().active == voters));

        world.loses = |_, _, _| false;
        for id in failed {
            world.crash(*id);
        }
        let ticket = world.submit(4, request("b"));
        world.ticks(60 * SECOND);
        let outcome = world.node(4).outcomes.get(&ticket);
        assert_eq!(outcome, Some(&Ok(BlockNumber(2))), "{failed:?} of {last}");
        assert_eq!(world.core(last).status().trouble, None);
        assert!(world.core(4).status().active.contains(&ConsenterId(last)));
    }
}
