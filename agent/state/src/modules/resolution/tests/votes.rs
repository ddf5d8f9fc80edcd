//! Votes, attempts and their outcomes.

use std::ops::Range;

use bytes::Bytes;

use super::{THREE, both};
use crate::interface::{Code, key};
use crate::modules::resolution::testing::{
    EXPIRY, PAUSE, channel, full, is_open, kv_set, outcomes, short, take_back, vote,
};
use crate::modules::resolution::{
    BODY_BYTES_MAX, ITEMS_MAX, KV_SET, NAME, OPEN_MAX, done_in, id_of, kv, open,
};
use crate::modules::{Rules, clock};
use crate::testing::{Chain, envelope};
use crate::wire::resolution::{Item, Outcome, ResolutionMessage};

fn three() -> Chain {
    channel(Rules::default(), &THREE)
}

fn price(value: &str) -> Item {
    full(KV_SET, &kv_set("price", value, 1), 1, 1)
}

fn value(chain: &Chain) -> Bytes {
    chain.read(|state| kv(state, b"price")).value
}

#[test]
fn resolution_takes_effect_in_the_block_of_the_deciding_vote() {
    let mut chain = three();
    let item = price("7");
    assert_eq!(chain.send(vec![vote("bank", 1, vec![item.clone()])]), [Code::Ok]);
    assert_eq!(value(&chain), "");
    let rules = Rules::default();
    let shown = chain.read(|state| open(state, &chain.config, rules.types(), 9));
    assert_eq!(shown.len(), 1);
    assert_eq!(
        (&shown[0].votes[..], shown[0].power),
        (&["bank".to_owned()][..], 1)
    );
    assert_eq!(shown[0].missing, ["north", "south"]);
    assert_eq!(shown[0].needed, Some(2));
    assert_eq!(chain.send(vec![vote("north", 1, vec![short(&item)])]), [Code::Ok]);
    assert_eq!(value(&chain), "7");
    let expected = [
        (Outcome::Opened, 1, String::new()),
        (Outcome::Done, 1, String::new()),
    ];
    assert_eq!(outcomes(&chain), expected);
    assert!(!chain.read(clock::is_needed), "an idle channel stays silent");
    assert_eq!(chain.send(vec![vote("south", 1, vec![item])]), [Code::Same]);
}

#[test]
fn unknown_id_opens_nothing() {
    let mut chain = three();
    let item = short(&price("7"));
    assert_eq!(
        chain.send(vec![vote("bank", 1, vec![item.clone()])]),
        [Code::Unknown]
    );
    assert!(!is_open(&chain, &price("7")));
    let cut = Item {
        id: item.id.slice(1..),
        ..item
    };
    assert_eq!(chain.send(vec![vote("bank", 1, vec![cut])]), [Code::Bad]);
}

#[test]
fn duplicate_vote_changes_nothing() {
    let mut chain = three();
    let item = price("7");
    assert_eq!(chain.send(vec![vote("bank", 1, vec![item.clone()])]), [Code::Ok]);
    assert_eq!(
        chain.send(vec![vote("bank", 1, vec![item.clone()])]),
        [Code::Same]
    );
    let again = Item { turn: 2, ..item };
    assert_eq!(chain.send(vec![vote("bank", 1, vec![again])]), [Code::Ok]);
    assert_eq!(value(&chain), "", "one voter is one voter");
}

#[test]
fn non_voter_cannot_vote() {
    let mut chain = three();
    let item = price("7");
    let id = short(&item).id;
    let messages = vec![
        vote("orderers", 1, vec![item.clone()]),
        take_back("orderers", &id, 1),
    ];
    assert_eq!(chain.send(messages), [Code::Denied, Code::Denied]);
    assert_eq!(chain.send(vec![vote("bank", 2, vec![item])]), [Code::Late]);
}

#[test]
fn withdrawn_vote_does_not_count_and_can_be_recast() {
    let mut chain = three();
    let item = price("7");
    let id = short(&item).id;
    let before = vec![vote("bank", 1, vec![item.clone()]), take_back("bank", &id, 2)];
    assert_eq!(chain.send(before.clone()), [Code::Ok, Code::Ok]);
    assert_eq!(chain.send(vec![vote("north", 1, vec![short(&item)])]), [Code::Ok]);
    assert_eq!(chain.send(before), [Code::Same, Code::Same]);
    assert_eq!(value(&chain), "");
    let again = Item {
        turn: 3,
        ..item.clone()
    };
    assert_eq!(chain.send(vec![vote("bank", 1, vec![again])]), [Code::Ok]);
    assert_eq!(value(&chain), "7");
}

/// A vote may still be in flight when its voter withdraws it.
#[test]
fn withdrawal_that_overtakes_its_vote_still_applies() {
    let mut chain = three();
    let item = price("7");
    assert_eq!(
        chain.send(vec![take_back("bank", &short(&item).id, 2)]),
        [Code::Ok]
    );
    assert_eq!(chain.send(vec![vote("bank", 1, vec![item])]), [Code::Same]);
}

#[test]
fn votes_count_only_until_the_expiry() {
    for (beat, code) in [
        (EXPIRY - 1, Code::Ok),
        (EXPIRY, Code::Ok),
        (EXPIRY + 1, Code::Late),
    ] {
        let mut chain = three();
        let item = price("7");
        chain.send(vec![vote("bank", 1, vec![item.clone()])]);
        chain.wait_until(beat);
        assert_eq!(is_open(&chain, &item), code == Code::Ok);
        assert_eq!(
            chain.send(vec![vote("north", 1, vec![item])]),
            [code],
            "beat {beat}"
        );
        assert_eq!(value(&chain) == "7", code == Code::Ok);
    }
}

#[test]
fn expired_resolution_can_be_retried_with_fresh_votes() {
    let mut chain = three();
    let item = price("7");
    let old = vote("bank", 1, vec![item.clone()]);
    chain.send(vec![old.clone()]);
    let next = Item {
        attempt: 2,
        turn: 2,
        ..item.clone()
    };
    chain.wait_until(EXPIRY + PAUSE);
    let early = vote("north", 1, vec![next.clone()]);
    assert_eq!(chain.send(vec![early]), [Code::Early]);
    assert!(chain.read(clock::is_needed), "the clock runs until then");
    chain.wait_until(EXPIRY + PAUSE + 1);
    assert_eq!(chain.send(vec![vote("north", 1, vec![next.clone()])]), [Code::Ok]);
    let late = vote("south", 1, vec![item]);
    assert_eq!(chain.send(vec![old, late]), [Code::Same, Code::Late]);
    assert_eq!(value(&chain), "");
    assert_eq!(chain.send(vec![vote("bank", 1, vec![short(&next)])]), [Code::Ok]);
    assert_eq!(value(&chain), "7");
    let expected = [Outcome::Opened, Outcome::Expired, Outcome::Opened, Outcome::Done];
    let emitted: Vec<_> = outcomes(&chain)
        .into_iter()
        .map(|(outcome, ..)| outcome)
        .collect();
    assert_eq!(emitted, expected);
}

#[test]
fn vote_limits_are_enforced_and_bad_items_are_skipped() {
    let mut chain = three();
    let set = |value: usize| full(KV_SET, &kv_set("price", &"x".repeat(value), 1), 1, 1);
    let many: Vec<_> = (0..=ITEMS_MAX).map(set).collect();
    assert_eq!(chain.send(vec![vote("bank", 1, many.clone())]), [Code::Bad]);
    assert_eq!(chain.send(vec![vote("bank", 1, Vec::new())]), [Code::Bad]);
    assert_eq!(chain.send(vec![vote("bank", 1, many[1..].to_vec())]), [Code::Ok]);
    let (large, last) = (set(BODY_BYTES_MAX), set(BODY_BYTES_MAX - 20));
    assert_eq!(
        chain.send(vec![vote("bank", 1, vec![large.clone()])]),
        [Code::Bad]
    );
    assert_eq!(
        chain.send(vec![vote("bank", 1, vec![large, last.clone()])]),
        [Code::Ok]
    );
    assert!(is_open(&chain, &last));
}

#[test]
fn voter_at_the_proposal_limit_can_still_approve() {
    let mut chain = three();
    let sets = |from: u64, until: u64| -> Vec<_> {
        let set = |number: u64| full(KV_SET, &kv_set(&number.to_string(), "", 1), 1, 1);
        (from..until).map(set).collect()
    };
    for from in (0..OPEN_MAX).step_by(ITEMS_MAX) {
        let items = sets(from, from + ITEMS_MAX as u64);
        assert_eq!(chain.send(vec![vote("bank", 1, items)]), [Code::Ok]);
    }
    let more = sets(OPEN_MAX, OPEN_MAX + 1);
    assert_eq!(
        chain.send(vec![vote("bank", 1, more.clone())]),
        [Code::InsufficientFunds]
    );
    assert_eq!(chain.send(vec![vote("north", 1, more.clone())]), [Code::Ok]);
    assert_eq!(chain.send(vec![vote("bank", 1, more.clone())]), [Code::Ok]);
    // Completing one of the voter's proposals frees a slot.
    assert_eq!(chain.send(vec![vote("north", 1, sets(0, 1))]), [Code::Ok]);
    let capacity = sets(OPEN_MAX + 1, OPEN_MAX + 2);
    assert_eq!(chain.send(vec![vote("bank", 1, capacity)]), [Code::Ok]);
}

/// Of 1,400 resolutions, 1,000 are tallied in one block. The rest are tallied in the next block, ahead of newer
/// resolutions.
#[test]
fn tally_overflow_goes_first_in_the_next_block() {
    let mut chain = three();
    let set = |number: u64| full(KV_SET, &kv_set(&number.to_string(), "", 1), 1, 1);
    // The first voter opens all of them.
    let votes = |numbers: Range<u64>, voters: [&str; 2]| {
        let items: Vec<_> = numbers.map(set).collect();
        let votes = items.chunks(ITEMS_MAX);
        let votes = votes.flat_map(|items| voters.map(|by| vote(by, 1, items.to_vec())));
        votes.collect::<Vec<_>>()
    };
    let done = |chain: &Chain, number: u64| {
        let item = set(number);
        let id = id_of(&item.r#type, &item.body);
        chain.read(|state| done_in(state, &id)).is_some()
    };
    let mut first = votes(0..700, ["bank", "north"]);
    first.extend(votes(1000..1700, ["north", "bank"]));
    chain.send(first);
    let waiting: Vec<_> = (0..700)
        .chain(1000..1700)
        .filter(|number| !done(&chain, *number))
        .collect();
    assert_eq!(waiting.len(), 400);
    chain.send(votes(2000..2900, ["south", "bank"]));
    let newer = (2000..2900).filter(|number| done(&chain, *number));
    assert_eq!(newer.count(), 600);
    assert!(waiting.iter().all(|number| done(&chain, *number)));
}

#[test]
fn completed_resolution_leaves_one_record() {
    let mut chain = three();
    let before = chain.state.len();
    both(&mut chain, &price("7"));
    let added = chain.state.len() - before;
    let id = short(&price("7")).id;
    let done = crate::interface::record_key(NAME, &key(&[b"done/", &id]));
    assert!(chain.state.contains_key(&done));
    assert_eq!(added, 2, "that it is done, and the value");
}

#[test]
fn garbage_changes_nothing() {
    let mut chain = three();
    let before = chain.state.clone();
    let empty = envelope("bank", NAME, &ResolutionMessage::default());
    let garbage = crate::testing::signer("bank").message(NAME, vec![0xff; 99].into());
    let odd = Item {
        r#type: KV_SET.to_owned(),
        body: Bytes::from_static(&[0xff; 9]),
        attempt: u64::MAX,
        turn: u64::MAX,
        ..Item::default()
    };
    let odd = vote("bank", 1, vec![odd]);
    assert_eq!(chain.send(vec![empty, garbage.bytes, odd]), [Code::Bad; 3]);
    assert!(chain.state == before);
}

/// No turn can follow the maximum turn number. Without a limit on skipped turns, any one of an organisation's
/// certificates could permanently prevent the organisation from voting.
#[test]
fn organisation_cannot_exhaust_its_turns() {
    let mut chain = three();
    let item = price("7");
    let last = Item {
        turn: u64::MAX,
        ..item.clone()
    };
    let messages = vec![
        take_back("bank", &short(&item).id, u64::MAX),
        vote("north", 1, vec![last]),
    ];
    assert_eq!(chain.send(messages), [Code::Bad; 2]);
}
