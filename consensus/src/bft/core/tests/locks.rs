//! Locks, and the proposals that new views finish. Member 4 is Byzantine: its messages are forged.

use protos::wire::smartbftprotos::{NewView, PrePrepare, Proposal};

use super::forging::*;
use super::world::*;

fn first_proposal(world: &World, view: u64, names: &[&'static str]) -> Proposal {
    proposal(world, 1, view, names.iter().copied().map(request).collect())
}

/// Returns a cluster in which members 1 to 3 are waiting for `view` and have no proposal.
fn waiting_for(view: u64) -> World {
    let mut world = World::running(1..=4);
    world.crash(4);
    for id in 1..=3 {
        restart_with(&mut world, id, Vec::new(), view);
    }
    world
}

fn assert_first_block_is(world: &mut World, proposal: &Proposal) {
    world.ticks(60 * SECOND);
    let expected = into_block(proposal, &[]).unwrap().header;
    for id in 1..=3 {
        let header = world.node(id).blocks.get(1).map(|block| &block.header);
        assert_eq!(header, Some(&expected), "member {id}");
    }
}

#[test]
fn conflicting_new_views_lock_no_member() {
    let mut world = waiting_for(3);
    for (to, name) in [(1, "a"), (2, "b")] {
        let proposal = first_proposal(&world, 0, &[name]);
        let signed_view_data = vec![
            view_data(&world, 4, 1, 3, Some(&proposal)),
            view_data(&world, 1, 1, 3, None),
            view_data(&world, 2, 1, 3, None),
        ];
        world.forge(4, to, Content::NewView(NewView { signed_view_data }));
        world.forge(4, to, Content::Prepare(prepare(&proposal, 3)));
    }
    world.ticks(4 * SECOND);
    for id in [1, 2] {
        let kinds: Vec<_> = world.node(id).votes(1).into_iter().map(|vote| vote.0).collect();
        assert_eq!(kinds, ["prepare"], "member {id}");
    }
    let ticket = world.submit(3, request("c"));
    world.ticks(60 * SECOND);
    assert_eq!(world.node(3).outcomes[&ticket], Ok(BlockNumber(1)));
}

#[test]
fn newer_prepares_release_an_older_lock() {
    let mut world = waiting_for(9);
    let [old, new] = ["old", "new"].map(|name| first_proposal(&world, 0, &[name]));
    restart_with(&mut world, 1, locked(&old, 1, 0), 9);
    restart_with(&mut world, 2, locked(&new, 2, 3), 9);
    // Member 3 prepared the new proposal in view 3, and the old one after that.
    let earlier = Record::Proposed {
        pre_prepare: PrePrepare::default(),
        prepare: prepare(&new, 3),
    };
    restart_with(&mut world, 3, vec![earlier, accepted(&old, 7)], 9);
    assert_first_block_is(&mut world, &new);
}

#[test]
fn started_view_releases_an_older_lock_after_restarts() {
    let mut world = waiting_for(7);
    let [old, new] = ["old", "new"].map(|name| first_proposal(&world, 0, &[name]));
    restart_with(&mut world, 1, locked(&old, 1, 0), 7);
    restart_with(&mut world, 2, locked(&new, 2, 3), 7);
    // Member 3 also prepared the new proposal, but discarded it when view 5 started.
    let started = world.core(3).log.new_view_record(world.core(3).snapshot(), 5);
    restart_with(&mut world, 3, vec![started], 7);
    // Member 3 leaves a view, which rewrites its log, before any other member learns of view 5.
    world.loses = |_, _, content| matches!(content, Content::StateTransferResponse(_));
    world.ticks(25 * SECOND);
    assert_eq!(world.core(3).views.current(), 8);
    world.crash(3);
    world.start(3);
    world.loses = |_, _, _| false;
    assert_first_block_is(&mut world, &new);
}

#[test]
fn commit_for_a_later_view_replaces_an_earlier_one() {
    let mut world = waiting_for(1);
    let [abandoned, finished] = ["a", "b"].map(|name| first_proposal(&world, 0, &[name]));
    let records = locked(&finished, 1, 0);
    restart_with(&mut world, 1, records, 1);
    for to in [1, 2] {
        world.forge(3, to, Content::Commit(commit(&abandoned, 3, 0)));
    }
    world.ticks(10 * SECOND);
    assert_eq!([1, 2, 3].map(|id| world.node(id).height()), [2; 3]);
}

#[test]
fn superseded_prepare_is_repeated_after_restart() {
    let mut world = waiting_for(7);
    let [first, second] = ["a", "b"].map(|name| first_proposal(&world, 0, &[name]));
    restart_with(&mut world, 1, vec![accepted(&first, 3)], 7);
    let signed_view_data = [4, 2, 3].map(|id| view_data(&world, id, 1, 7, (id == 4).then_some(&second)));
    let signed_view_data = signed_view_data.to_vec();
    world.forge(4, 1, Content::NewView(NewView { signed_view_data }));
    world.run();
    world.crash(1);
    world.node(1).sent.clear();
    world.start(1);
    world.ticks(2 * SECOND);
    let expected = [("prepare", 3, digest(&first)), ("prepare", 7, digest(&second))];
    assert_eq!(world.node(1).votes(1), expected.into());
}

#[test]
fn one_dissenter_does_not_release_a_lock() {
    let mut world = waiting_for(3);
    let [own, other] = ["a", "b"].map(|name| first_proposal(&world, 0, &[name]));
    let records = locked(&own, 1, 0);
    restart_with(&mut world, 1, records, 3);
    for view in [1, 2] {
        world.forge(4, 1, Content::Prepare(prepare(&other, view)));
    }
    world.forge(2, 1, Content::Prepare(prepare(&own, 1)));
    world.forge(3, 1, Content::Prepare(prepare(&other, 0)));
    assert!(world.own_view_data(1).in_flight_prepared);
    world.forge(3, 1, Content::Prepare(prepare(&other, 2)));
    assert!(!world.own_view_data(1).in_flight_prepared);
}

#[test]
fn leader_skips_an_invalid_prepared_proposal() {
    // Member 2 is Byzantine here, so that its report comes before the real one.
    let mut world = waiting_for(4);
    let (valid, invalid) = (
        first_proposal(&world, 0, &["a"]),
        first_proposal(&world, 0, &["b", "b"]),
    );
    world.crash(2);
    let records = locked(&valid, 4, 0);
    restart_with(&mut world, 4, records, 4);
    let invented = view_data(&world, 2, 1, 4, Some(&invalid));
    world.forge(2, 1, Content::ViewData(invented));
    world.ticks(10 * SECOND);
    assert_eq!(world.core(1).view().view, 4);
    assert_eq!(
        world.node(1).blocks[1].header,
        into_block(&valid, &[]).unwrap().header
    );
}

#[test]
fn proposal_of_a_future_view_is_not_finished() {
    let mut world = waiting_for(3);
    let proposal = first_proposal(&world, u64::MAX, &["a"]);
    let signed_view_data = [4, 2, 3].map(|id| view_data(&world, id, 1, 3, (id == 4).then_some(&proposal)));
    let signed_view_data = signed_view_data.to_vec();
    world.forge(4, 1, Content::NewView(NewView { signed_view_data }));
    world.ticks(SECOND);
    assert_eq!(world.node(1).votes(1), [].into());
}

#[test]
fn commit_without_prepare_counts_when_finishing() {
    // Member 4 finishes the proposal the way Fabric orderers do, and member 3 is down.
    let mut world = waiting_for(1);
    let proposal = first_proposal(&world, 0, &["a"]);
    world.crash(3);
    restart_with(&mut world, 1, vec![accepted(&proposal, 0)], 1);
    let prepared = view_data(&world, 4, 1, 1, Some(&proposal));
    world.forge(4, 2, Content::ViewData(prepared));
    for to in [1, 2] {
        world.forge(4, to, Content::Commit(commit(&proposal, 4, 1)));
    }
    world.ticks(4 * SECOND);
    assert_eq!([1, 2].map(|id| world.node(id).height()), [2, 2]);
}

#[test]
fn stalled_0_1_0_channel_recovers_after_upgrade() {
    // Stored logs can be in this state after a partition and a crash: one member is locked, and the others
    // have started view 1 without the proposal.
    let mut world = waiting_for(11);
    let proposal = first_proposal(&world, 0, &["a"]);
    let records = locked(&proposal, 1, 0);
    restart_with(&mut world, 1, records, 11);
    assert_first_block_is(&mut world, &proposal);
}

#[test]
fn member_that_lost_blocks_sends_no_view_data() {
    let mut world = World::running(1..=4);
    for name in ["a", "b"] {
        world.submit(1, request(name));
        world.ticks(1);
    }
    world.crash(4);
    world.node(4).blocks.truncate(1);
    world.node(4).is_fetching_slow = true;
    world.start(4);
    world.crash(1);
    world.ticks(10 * SECOND);
    let is_view_data = |sent: &Content| matches!(sent, Content::ViewData(_));
    assert!(world.core(4).view().is_stopped);
    assert!(!world.node(4).sent.iter().any(is_view_data));

    world.node(4).is_fetching_slow = false;
    let ticket = world.submit(3, request("c"));
    world.ticks(10 * SECOND);
    assert_eq!(world.node(3).outcomes[&ticket], Ok(BlockNumber(3)));
}
