//! Tests that two honest members always converge on one state and can continue from it.

use crate::swaps::channel::Channel;
use crate::swaps::view::{View, Views};
use crate::wire::swaps::{Offer, Record};
use state::modules::swap_channel::testing::{agreement, key_of, signed_params};
use state::wire::settlement::Part;
use state::wire::swap_channel::SwapChannel;

fn members() -> [Channel; 2] {
    let record = Record {
        params: Some(signed_params(&agreement())),
        ..Record::default()
    };
    [Part::Leader, Part::Follower].map(|part| Channel::new(&key_of(part), record.clone()).unwrap())
}

fn funded() -> Views {
    let channel = Some(SwapChannel::default());
    let view = Some(View { beat: 0, channel });
    [view.clone(), view]
}

fn deliver(from: &Channel, to: &mut Channel) {
    to.advance(&key_of(to.part), Some(&from.update()), &funded(), true);
}

/// Returns the agreed version and the leader's balances in it.
fn settle([leader, follower]: &mut [Channel; 2]) -> (u64, Vec<u64>) {
    for _ in 0..3 {
        deliver(follower, leader);
        deliver(leader, follower);
    }
    assert_eq!(leader.record.newest, follower.record.newest);
    for member in [&*leader, &*follower] {
        assert!(member.record.pending.is_none() && !member.has_stopped());
    }
    let state = leader.state();
    (state.version, state.balances.unwrap().leader)
}

fn offer(version: u64, follower_pays: u64) -> Offer {
    Offer {
        version,
        leader_pays_on: 0,
        leader_pays: 10,
        follower_pays,
    }
}

fn agree(members: &mut [Channel; 2], offer: Offer) {
    for member in members {
        member.record.offer = Some(offer);
    }
}

#[test]
fn matching_offers_execute_exactly_once() {
    let mut members = members();
    members[0].record.offer = Some(offer(0, 20));
    members[1].record.offer = Some(offer(0, 19));
    assert_eq!(settle(&mut members), (0, vec![100, 100]));
    for _ in 0..2 {
        agree(&mut members, offer(0, 20));
        assert_eq!(settle(&mut members), (1, vec![90, 120]));
    }
    agree(&mut members, offer(1, 81));
    assert_eq!(
        settle(&mut members),
        (1, vec![90, 120]),
        "more than the follower has"
    );
}

#[test]
fn offer_withdrawn_after_leader_signs_is_voided() {
    let mut members = members();
    agree(&mut members, offer(0, 20));
    let [leader, follower] = &mut members;
    deliver(follower, leader);
    assert!(leader.record.pending.is_some());
    follower.record.offer = None;
    assert_eq!(settle(&mut members), (2, vec![100, 100]));
    agree(&mut members, offer(2, 30));
    assert_eq!(settle(&mut members), (3, vec![90, 130]));
    members[1].record.is_finishing = true;
    assert_eq!(settle(&mut members), (4, vec![90, 130]));
    agree(&mut members, offer(4, 1));
    assert_eq!(
        settle(&mut members),
        (4, vec![90, 130]),
        "the state should be final"
    );
}

#[test]
fn member_adopts_lost_state_and_closes() {
    let mut members = members();
    let mut copy = members[0].clone();
    agree(&mut members, offer(0, 20));
    settle(&mut members);
    deliver(&members[1], &mut copy);
    assert_eq!(copy.state().version, 1);
    assert!(copy.record.is_closing && copy.record.is_restored);
}
