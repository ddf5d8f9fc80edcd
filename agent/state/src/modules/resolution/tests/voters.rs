//! Organisations that join and leave during a vote.

use crate::interface::Code;
use crate::modules::resolution::testing::{
    channel, config_without, full, kv_set, outcomes, set_voters, short, vote,
};
use crate::modules::resolution::{KV_SET, VALIDATOR_JOIN, VALIDATOR_REMOVE, done_in, voters, voters_named};
use crate::modules::{Rules, setup};
use crate::testing::Chain;
use crate::wire::resolution::{Item, Outcome, ValidatorJoin, ValidatorRemove, VoterRecord};
use crate::wire::setup::Voter;

const FOUR: [(&str, u64); 4] = [("bank", 1), ("north", 1), ("orderers", 1), ("south", 1)];

fn join(organisation: &str, power: u64, number: u64) -> Item {
    let join = ValidatorJoin {
        organisation: organisation.to_owned(),
        power,
        number,
        ..ValidatorJoin::default()
    };
    full(VALIDATOR_JOIN, &join, 1, 1)
}

fn remove(organisation: &str, number: u64) -> Item {
    let remove = ValidatorRemove {
        organisation: organisation.to_owned(),
        number,
    };
    full(VALIDATOR_REMOVE, &remove, 1, 1)
}

fn price(value: &str) -> Item {
    full(KV_SET, &kv_set("price", value, 1), 1, 1)
}

/// Casts a vote from each of these organisations, using its first term.
fn all_vote(chain: &mut Chain, voters: &[&str], item: &Item) -> Vec<Code> {
    let all = voters.iter().map(|by| vote(by, 1, vec![item.clone()]));
    chain.send(all.collect())
}

fn is_done(chain: &Chain, item: &Item) -> bool {
    let id = short(item).id;
    chain.read(|state| done_in(state, &id)).is_some()
}

fn voter(chain: &Chain, organisation: &str) -> VoterRecord {
    chain.read(voters).remove(organisation).unwrap_or_default()
}

/// Otherwise the resolution would complete while the voter remained.
#[test]
fn voter_can_be_removed_by_its_setup_name() {
    let mut chain = channel(Rules::default(), &[("bank", 1), ("north", 1)]);
    all_vote(&mut chain, &["bank", "north"], &remove("north.admin", 1));
    assert_eq!(voter(&chain, "north").power, 0);
}

#[test]
fn vote_can_require_a_role_of_a_new_voter() {
    let mut chain = channel(Rules::default(), &[("bank", 1), ("north", 1)]);
    for (name, power) in [("south.admin", 1), ("south", 2)] {
        all_vote(&mut chain, &["bank", "north", "south"], &join(name, power, power));
        let south = voter(&chain, "south");
        assert_eq!((south.power, south.role.as_str()), (power, "admin"));
    }
}

#[test]
fn voter_with_a_role_is_keyed_by_organisation() {
    let chain = Chain::with(Rules::default(), |setup| {
        let voter = |name: &str| Voter {
            organisation: name.to_owned(),
            power: 1,
            ..Voter::default()
        };
        setup.voters = ["bank.admin", "north"].map(voter).into();
    });
    let named = chain.read(|state| voters_named(&setup::current(state)).collect::<Vec<_>>());
    assert_eq!(named, ["bank", "north"]);
    assert!(named.iter().eq(chain.read(voters).keys()));
}

#[test]
fn new_voter_raises_the_threshold_from_the_next_block() {
    let mut chain = channel(Rules::default(), &[("bank", 1), ("north", 1)]);
    let item = price("7");
    assert_eq!(all_vote(&mut chain, &["bank"], &item), [Code::Ok]);
    let joined = join("south", 4, 1);
    let messages = vec![
        vote("bank", 1, vec![joined.clone()]),
        vote("north", 1, vec![joined.clone(), item.clone()]),
    ];
    chain.send(messages);
    assert!(
        is_done(&chain, &joined) && is_done(&chain, &item),
        "both by the power before"
    );
    assert_eq!(voter(&chain, "south").power, 4);
    let next = price("8");
    assert_eq!(
        all_vote(&mut chain, &["bank", "north"], &next),
        [Code::Ok, Code::Ok]
    );
    assert!(!is_done(&chain, &next), "2 of 6");
    assert_eq!(all_vote(&mut chain, &["south"], &next), [Code::Ok]);
    assert!(is_done(&chain, &next));
}

#[test]
fn existing_votes_are_retallied_when_a_voter_leaves() {
    let mut chain = channel(Rules::default(), &FOUR);
    let item = price("7");
    assert_eq!(
        all_vote(&mut chain, &["bank", "north"], &item),
        [Code::Ok, Code::Ok]
    );
    assert!(!is_done(&chain, &item), "2 of 4");
    let removed = remove("south", 1);
    all_vote(&mut chain, &["bank", "north", "orderers"], &removed);
    assert!(is_done(&chain, &removed) && !is_done(&chain, &item));
    chain.send(Vec::new());
    assert!(is_done(&chain, &item), "2 of 3");
}

#[test]
fn readded_voter_must_vote_again() {
    let mut chain = channel(Rules::default(), &FOUR);
    let item = price("7");
    let old = vote("south", 1, vec![item.clone()]);
    assert_eq!(chain.send(vec![old.clone()]), [Code::Ok]);
    for change in [remove("south", 1), join("south", 1, 2)] {
        all_vote(&mut chain, &["bank", "north", "orderers"], &change);
        assert!(is_done(&chain, &change));
    }
    assert_eq!(voter(&chain, "south").term, 2);
    assert_eq!(
        all_vote(&mut chain, &["bank", "north"], &item),
        [Code::Ok, Code::Ok]
    );
    assert!(!is_done(&chain, &item), "2 of 4: the old vote is none any more");
    assert_eq!(chain.send(vec![old]), [Code::Late]);
    let again = Item {
        turn: 2,
        ..item.clone()
    };
    assert_eq!(chain.send(vec![vote("south", 2, vec![again])]), [Code::Ok]);
    assert!(is_done(&chain, &item));
}

#[test]
fn power_change_keeps_existing_votes() {
    let mut chain = channel(Rules::default(), &FOUR);
    let item = price("7");
    assert_eq!(all_vote(&mut chain, &["south"], &item), [Code::Ok]);
    all_vote(&mut chain, &["bank", "north", "orderers"], &join("south", 6, 1));
    assert_eq!(voter(&chain, "south").term, 1);
    chain.send(Vec::new());
    assert!(is_done(&chain, &item), "6 of 9");
}

#[test]
fn change_with_a_stale_number_has_no_effect() {
    let mut chain = channel(Rules::default(), &FOUR);
    let voters = FOUR.map(|(name, _)| name);
    all_vote(&mut chain, &voters, &join("south", 2, 1));
    let late = join("south", 9, 1);
    all_vote(&mut chain, &voters, &late);
    assert!(is_done(&chain, &late));
    assert_eq!(
        (voter(&chain, "south").power, voter(&chain, "south").changes),
        (2, 1)
    );
    // The same change again, with the correct number.
    all_vote(&mut chain, &voters, &join("south", 9, 2));
    assert_eq!(voter(&chain, "south").power, 9);
}

#[test]
fn last_voter_in_the_config_cannot_be_removed() {
    let mut chain = channel(Rules::default(), &[("bank", 1), ("north", 1)]);
    chain.config = config_without(&["north"], 1);
    let removed = remove("bank", 1);
    assert_eq!(all_vote(&mut chain, &["bank"], &removed), [Code::Ok]);
    assert!(voter(&chain, "bank").has_vote());
    let (outcome, _, reason) = outcomes(&chain).pop().unwrap();
    assert_eq!(outcome, Outcome::Failed);
    assert!(reason.contains("last voter"), "{reason}");
}

#[test]
fn remaining_voters_decide_after_half_leave_the_config() {
    let mut chain = channel(Rules::default(), &FOUR);
    let item = price("7");
    assert_eq!(
        all_vote(&mut chain, &["bank", "orderers"], &item),
        [Code::Ok, Code::Ok]
    );
    assert!(!is_done(&chain, &item), "2 of 4");
    chain.config = config_without(&["north", "south"], 1);
    chain.send(Vec::new());
    assert!(is_done(&chain, &item), "2 of 2");
}

#[test]
fn voter_returning_to_the_config_starts_a_new_term() {
    let mut chain = channel(Rules::default(), &FOUR);
    let item = price("7");
    assert_eq!(
        all_vote(&mut chain, &["bank", "north"], &item),
        [Code::Ok, Code::Ok]
    );
    chain.config = config_without(&["north"], 1);
    chain.send(Vec::new());
    chain.config = config_without(&[], 2);
    let old = vote("north", 1, vec![price("8")]);
    let new = vote("north", 2, vec![price("8")]);
    assert_eq!(chain.send(vec![old, new]), [Code::Late, Code::Ok]);
    assert_eq!(all_vote(&mut chain, &["orderers"], &item), [Code::Ok]);
    assert!(
        !is_done(&chain, &item),
        "2 of 4 count: the vote of north is of its old term"
    );
}

#[test]
fn nothing_passes_without_voters_until_a_setup_adds_some() {
    let mut chain = channel(Rules::default(), &[("bank", 1), ("north", 1)]);
    let item = price("7");
    assert_eq!(all_vote(&mut chain, &["bank"], &item), [Code::Ok]);
    chain.config = config_without(&["bank", "north"], 1);
    chain.send(Vec::new());
    assert!(!is_done(&chain, &item), "0 of 0");
    chain.config = config_without(&[], 2);
    set_voters(&mut chain, &[("south", 1), ("bank", 2)]);
    assert_eq!(
        (voter(&chain, "north").power, voter(&chain, "bank").power),
        (0, 2)
    );
    assert!(!is_done(&chain, &item), "the vote of bank is of its old term");
    assert_eq!(all_vote(&mut chain, &["north"], &item), [Code::Denied]);
    let again = Item {
        turn: 2,
        ..item.clone()
    };
    assert_eq!(chain.send(vec![vote("bank", 2, vec![again])]), [Code::Ok]);
    assert!(is_done(&chain, &item), "2 of 3");
}
