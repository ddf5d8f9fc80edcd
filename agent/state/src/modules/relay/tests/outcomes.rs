//! How sessions end.

use bytes::Bytes;

use super::{FIRST, Market, application, other, supplier};
use crate::interface::Code;
use crate::modules::relay::testing::{
    BOND, PRICE, Tree, friend, market, open_session_of, owner, request, send, served, set_service,
    short_windows,
};
use crate::modules::relay::{NUMBERS, is_good_leaf, session_id};
use crate::modules::{Rules, RulesVersion, setup};
use crate::wire::relay::{LeafProof, Outcome, Request};

#[test]
fn unchallenged_claim_is_paid_after_the_window() {
    let mut market = Market::open();
    assert_eq!(market.staked(&application()), (100, 100));
    let tree = Tree::of(&market.served(5));
    market.chain.wait_until(8);
    assert_eq!(market.claim(&tree), Code::Ok);
    assert_eq!(market.staked(&supplier()), (100, BOND));
    market.chain.wait_until(20);
    assert_eq!(market.outcome(), None);
    market.chain.wait_until(21);
    assert_eq!(market.outcome(), Some((Outcome::Paid, 15)));
    assert_eq!(market.chain.balance(supplier().account()), 15);
    assert_eq!(market.staked(&supplier()), (100, 0));
    assert_eq!(market.staked(&application()), (85, 0));
}

#[test]
fn payout_is_capped_at_the_share() {
    let mut market = Market::open();
    let tree = Tree::of(&market.served(30));
    market.chain.wait_until(8);
    assert_eq!(market.claim(&tree), Code::Ok);
    market.chain.wait_until(21);
    assert_eq!(market.outcome(), Some((Outcome::Paid, 50)));
    assert_eq!(market.staked(&application()), (50, 0));
}

#[test]
fn challenged_claim_is_paid_once_all_leaves_are_proven() {
    let mut market = Market::open();
    let tree = Tree::of(&market.served(5));
    let numbers = [4, 3, 2, 1, 0, 0, 4, 2];
    market.chain.wait_until(8);
    assert_eq!(market.claim(&tree), Code::Ok);
    market.chain.wait_until(14);
    for challenger in [friend(), application()] {
        assert_eq!(market.prove(&challenger, tree.show(&numbers)), Code::Unknown);
        assert_eq!(market.challenge(&challenger, &numbers), Code::Ok);
    }
    assert_eq!(market.prove(&friend(), tree.show(&numbers)), Code::Ok);
    assert_eq!(market.prove(&friend(), tree.show(&numbers)), Code::Same);
    market.chain.wait_until(21);
    assert_eq!(market.outcome(), None, "the application waits for an answer");
    assert_eq!(market.prove(&application(), tree.show(&numbers)), Code::Ok);
    assert_eq!(market.outcome(), Some((Outcome::Paid, 15)));
    assert_eq!(market.staked(&supplier()), (100, 0));
}

#[test]
fn claim_proven_early_can_still_be_challenged_by_others() {
    let mut market = Market::open();
    let tree = Tree::of(&market.served(5));
    market.chain.wait_until(8);
    assert_eq!(market.claim(&tree), Code::Ok);
    market.chain.wait_until(14);
    assert_eq!(market.challenge(&friend(), &FIRST), Code::Ok);
    assert_eq!(market.prove(&friend(), tree.show(&FIRST)), Code::Ok);
    market.chain.wait_until(20);
    assert_eq!(market.outcome(), None);
    assert_eq!(market.challenge(&application(), &FIRST), Code::Ok);
}

#[test]
fn silence_costs_the_bond_only_in_sessions_opened_under_version_3() {
    use RulesVersion::{V1, V2, V3};
    for (opened, settled, bond, lost) in [
        (V1, V1, BOND, 0),
        (V2, V2, BOND, 0),
        (V1, V3, BOND, 0),
        (V2, V3, BOND, 0),
        (V3, V3, 48, 48),
    ] {
        let mut market = upgraded(opened, settled);
        let tree = Tree::forged(&[], &[], 15, PRICE);
        market.chain.wait_until(8);
        assert_eq!(market.claim(&tree), Code::Ok);
        assert_eq!(market.staked(&supplier()), (100, bond));
        market.chain.wait_until(14);
        assert_eq!(market.challenge(&application(), &FIRST), Code::Ok);
        market.chain.wait_until(27);
        assert_eq!(market.outcome(), Some((Outcome::Silent, 0)));
        assert_eq!(market.staked(&supplier()), (100 - lost, 0));
        assert_eq!(market.staked(&application()), (100 + lost, 0));
    }
}

/// Opens a session under the rules `opened`, then upgrades the channel to `current`.
fn upgraded(opened: RulesVersion, current: RulesVersion) -> Market {
    let mut market = Market::on(market(Rules::default(), |setup| {
        short_windows(setup);
        opened.name_in(setup);
    }));
    let mut next = market.chain.read(setup::current);
    next.sequence += 1;
    next.from_block = market.chain.height + 1;
    current.name_in(&mut next);
    let message = market.chain.signed_setup(&next);
    assert_eq!(market.chain.send(vec![message]), [Code::Ok]);
    market.chain.send(Vec::new());
    assert_eq!(RulesVersion::of(&market.chain.read(setup::current)), current);
    market
}

#[test]
fn sessions_of_released_rules_are_paid_after_the_upgrade() {
    for opened in [RulesVersion::V1, RulesVersion::V2] {
        let mut market = upgraded(opened, RulesVersion::V3);
        let tree = Tree::of(&market.served(15));
        market.chain.wait_until(8);
        assert_eq!(market.claim(&tree), Code::Ok);
        market.chain.wait_until(14);
        assert_eq!(market.challenge(&application(), &FIRST), Code::Ok);
        assert_eq!(market.prove(&application(), tree.show(&FIRST)), Code::Ok);
        market.chain.wait_until(21);
        assert_eq!(market.outcome(), Some((Outcome::Paid, 45)));
        assert_eq!(market.staked(&supplier()), (100, 0));
    }
}

#[test]
fn the_bond_exceeds_the_payout_of_any_claim() {
    for count in [1, 6, 7, 16, 17, 1_000_000] {
        let mut market = Market::open();
        market.chain.wait_until(8);
        assert_eq!(market.claim(&Tree::forged(&[], &[], count, PRICE)), Code::Ok);
        let (_, bond) = market.staked(&supplier());
        market.chain.wait_until(21);
        let (_, paid) = market.outcome().unwrap();
        assert!(
            paid > 0 && bond > paid,
            "{count} leaves: bond {bond}, paid {paid}"
        );
    }
}

/// Covers a request signed by the supplier itself, two requests meant for others, and one under the wrong key.
#[test]
fn invalid_leaf_costs_the_bond() {
    let first = Market::open();
    let (header, tag) = (&first.header, first.tag());
    let good = request(header, supplier().account(), 99);
    let of_other_session = Request {
        session: session_id(application().account(), 0),
        ..good.clone()
    };
    let of_other_supplier = request(header, other().account(), 99);
    let with_other_key = LeafProof {
        key: Bytes::from_static(b"another key"),
        ..served(&tag, &application(), &good, PRICE)
    };
    let forged = [
        served(&tag, &supplier(), &good, PRICE),
        served(&tag, &application(), &of_other_session, PRICE),
        served(&tag, &application(), &of_other_supplier, PRICE),
        with_other_key,
    ];
    for leaf in forged {
        let mut market = Market::open();
        let tree = Tree::of(&[leaf]);
        market.chain.wait_until(8);
        assert_eq!(market.claim(&tree), Code::Ok);
        market.chain.wait_until(14);
        assert_eq!(market.challenge(&application(), &FIRST), Code::Ok);
        assert_eq!(market.prove(&application(), tree.show(&FIRST)), Code::Ok);
        assert_eq!(market.outcome(), Some((Outcome::Forged, 0)));
        assert_eq!(market.staked(&supplier()), (100 - BOND, 0));
        assert_eq!(market.staked(&application()), (100 + BOND, 0));
    }
}

#[test]
fn numbers_in_a_fabricated_subtree_cannot_be_proven() {
    let market = Market::open();
    let tree = Tree::forged(&market.served(4), &[0, 2, 7, 8], 12, PRICE);
    let is_good = |number: u64, leaf: &LeafProof| {
        let supplier = supplier().account();
        is_good_leaf(&market.tag(), &market.header, supplier, &tree.root, number, leaf)
    };
    for number in 0..12 {
        let responses = tree.leaves.iter().filter(|(_, leaf)| is_good(number, leaf));
        let responses: Vec<u64> = responses.map(|(number, _)| *number).collect();
        let expected: Vec<u64> = tree
            .leaves
            .contains_key(&number)
            .then_some(number)
            .into_iter()
            .collect();
        assert_eq!(responses, expected);
    }
}

#[test]
fn request_served_a_thousand_times_counts_once() {
    let market = Market::open();
    let leaf = market.served(1).remove(0);
    let with_other_key = |number: u64| LeafProof {
        key: Bytes::copy_from_slice(&number.to_be_bytes()),
        ..leaf.clone()
    };
    let mut leaves: Vec<_> = (1..1000).map(with_other_key).collect();
    leaves.push(leaf.clone());
    let tree = Tree::of(&leaves);
    assert_eq!(tree.leaves.len(), 1000);
    let is_good = |number: u64, leaf: &LeafProof| {
        let supplier = supplier().account();
        is_good_leaf(&market.tag(), &market.header, supplier, &tree.root, number, leaf)
    };
    let good = tree
        .leaves
        .iter()
        .filter(|(number, leaf)| is_good(**number, leaf));
    assert_eq!(good.count(), 1);
}

/// A claim inflated by 50 % passes in 4 % of cases, and one inflated by 100 % in 0.4 %.
#[test]
fn challenge_covers_enough_leaves_to_detect_false_claims() {
    let numbers = i32::try_from(NUMBERS).unwrap();
    assert!((2.0_f64 / 3.0).powi(numbers) < 0.04);
    assert!((1.0_f64 / 2.0).powi(numbers) < 0.004);
}

/// Creates a channel with these rules on which a small claim needs less than the service's bond.
fn expensive_market(rules: RulesVersion) -> Market {
    let mut chain = market(Rules::default(), |setup| {
        short_windows(setup);
        rules.name_in(setup);
    });
    let message = set_service(&chain, &owner(), PRICE, 90);
    assert_eq!(send(&mut chain, message), Code::Ok);
    Market::on(chain)
}

#[test]
fn small_claim_locks_and_forfeits_only_a_small_bond() {
    let mut market = expensive_market(RulesVersion::V2);
    let mut leaves = market.served(1);
    leaves.push(served(
        &market.tag(),
        &other(),
        &request(&market.header, supplier().account(), 1),
        PRICE,
    ));
    let tree = Tree::of(&leaves);
    market.chain.wait_until(8);
    assert_eq!(market.claim(&tree), Code::Ok);
    assert_eq!(market.staked(&supplier()), (100, 60));
    market.chain.wait_until(14);
    let numbers = [0, 1, 0, 1, 0, 1, 0, 1];
    assert_eq!(market.challenge(&friend(), &numbers), Code::Ok);
    assert_eq!(market.prove(&friend(), tree.show(&numbers)), Code::Ok);
    assert_eq!(market.outcome(), Some((Outcome::Forged, 0)));
    assert_eq!(market.staked(&supplier()), (40, 0));
    assert_eq!(market.staked(&application()).0, 160);
}

#[test]
fn rules_version_1_requires_the_full_bond() {
    let mut market = expensive_market(RulesVersion::V1);
    let tree = Tree::of(&market.served(1));
    market.chain.wait_until(8);
    assert_eq!(market.claim(&tree), Code::Ok);
    assert_eq!(market.staked(&supplier()), (100, 90));
    market.chain.wait_until(21);
    assert_eq!(market.staked(&supplier()), (100, 0));
}

/// The supplier leaves enough stake free for the bond of its claim.
#[test]
fn supplier_that_also_buys_can_still_claim() {
    for (rules, claims) in [
        (RulesVersion::V1, Code::InsufficientFunds),
        (RulesVersion::V2, Code::Ok),
    ] {
        let mut market = expensive_market(rules);
        let tree = Tree::of(&market.served(5));
        let own = open_session_of(&market.chain, &supplier(), &[other().account()], 10);
        assert_eq!(market.send(own), Code::Ok);
        market.chain.wait_until(8);
        assert_eq!(market.claim(&tree), claims);
    }
}

#[test]
fn session_cannot_reserve_more_than_the_free_stake() {
    let mut market = Market::open();
    let too_much = open_session_of(&market.chain, &supplier(), &[other().account()], 101);
    assert_eq!(market.send(too_much), Code::InsufficientFunds);
    let all = open_session_of(&market.chain, &supplier(), &[other().account()], 0);
    assert_eq!(market.send(all), Code::Ok);
    assert_eq!(market.staked(&supplier()), (100, 100));
}
