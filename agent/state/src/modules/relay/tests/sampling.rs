//! Sampled sessions.

use bytes::Bytes;
use prost::Message as _;
use sha2::{Digest as _, Sha256};

use super::{FIRST, Market, application, other, supplier};
use crate::account::AccountKey;
use crate::interface::Code;
use crate::modules::relay::testing::{
    BOND, PRICE, Tree, commit, counts, friend, market, open_sampled_session, owner, sampled_challenge,
    sampled_claim, send, set_sampled_service, set_service, short_windows, stake,
};
use crate::modules::relay::{DIFFICULTY_MAX, NAME, Sampler, difficulty, terms, uncommitted};
use crate::modules::{Rules, RulesVersion};
use crate::testing::Chain;
use crate::wire::relay::{LeafProof, Outcome, Relay};

const DIFFICULTY: u64 = 4;
const WEIGHT: u64 = DIFFICULTY * PRICE;
const SHARE: u64 = 100 * WEIGHT;
const PATH: smst::Path = [0x5a; 32];

fn funded(difficulty: u64) -> Chain {
    let mut chain = market(Rules::default(), short_windows);
    let message = set_sampled_service(&chain, &owner(), PRICE, BOND, difficulty);
    assert_eq!(send(&mut chain, message), Code::Ok);
    for key in [application(), supplier()] {
        chain.issue(key.account(), 2 * SHARE);
        let message = stake(&chain, &key, 2 * SHARE);
        assert_eq!(send(&mut chain, message), Code::Ok);
    }
    chain
}

fn opened(mut chain: Chain, share: u64, difficulty_max: u64) -> Market {
    let message = open_sampled_session(
        &chain,
        &application(),
        &[supplier().account()],
        share,
        difficulty_max,
    );
    assert_eq!(send(&mut chain, message), Code::Ok);
    Market::for_application(chain)
}

fn path_of(leaf: &LeafProof) -> smst::Path {
    Sha256::digest(&leaf.key).into()
}

impl Market {
    fn committed() -> Self {
        let mut market = opened(funded(DIFFICULTY), SHARE, DIFFICULTY);
        assert_eq!(market.commit(&supplier(), &market.sampler(&supplier())), Code::Ok);
        market
    }

    fn sampler(&self, key: &AccountKey) -> Sampler {
        Sampler::derive(key, &self.tag(), &self.header.id, DIFFICULTY)
    }

    fn commit(&mut self, key: &AccountKey, sampler: &Sampler) -> Code {
        self.send(commit(&self.tag(), key, &self.header.id, sampler))
    }

    /// Returns the leaves that meet the difficulty, and those that do not.
    fn mined(&self, requests: u64) -> (Vec<LeafProof>, Vec<LeafProof>) {
        let sampler = self.sampler(&supplier());
        let leaves = self.served(requests).into_iter();
        let weighted = leaves.map(|leaf| LeafProof {
            weight: WEIGHT,
            ..leaf
        });
        weighted.partition(|leaf| counts(&sampler, leaf))
    }

    fn claim_with(&mut self, tree: &Tree, secret: Bytes) -> Code {
        self.send(sampled_claim(
            &self.tag(),
            &supplier(),
            &self.header.id,
            &tree.root,
            secret,
        ))
    }

    /// Claims the tree, and waits for the challenge window.
    fn claim_sample(&mut self, tree: &Tree) {
        self.chain.wait_until(8);
        assert_eq!(
            self.claim_with(tree, self.sampler(&supplier()).secret()),
            Code::Ok
        );
        self.chain.wait_until(14);
    }

    fn challenge_with(&mut self, key: &AccountKey, numbers: &[u64], path: &[u8]) -> Code {
        let part = (&self.header.id, supplier().account());
        self.send(sampled_challenge(&self.tag(), key, part, numbers, path))
    }

    /// Counts the records that should exist only while a session is unsettled.
    fn leftovers(&self) -> usize {
        let count = |prefix: &str| {
            self.chain
                .read(|state| state.list_of::<()>(NAME, prefix.as_bytes(), 9).len())
        };
        ["terms/", "sample/", "uncommitted/"].into_iter().map(count).sum()
    }
}

fn proofs_for(tree: &Tree, numbers: &[u64], path: &smst::Path) -> Vec<LeafProof> {
    tree.show(numbers).into_iter().chain(tree.closest(path)).collect()
}

#[test]
fn session_difficulty_is_limited_by_service_application_and_share() {
    for (service, accepted, share, expected) in [
        (4, 0, SHARE, 1),
        (0, 4, SHARE, 1),
        (4, 9, SHARE, 4),
        (4, 2, SHARE, 2),
        (50, 50, SHARE, 6),
        (4, 4, PRICE, 1),
    ] {
        let market = opened(funded(service), share, accepted);
        let terms = market.chain.read(|state| terms(state, &market.header.id));
        assert_eq!(terms.difficulty, expected, "{service} {accepted} {share}");
    }
}

#[test]
fn difficulty_is_bounded_and_reset_by_a_plain_order() {
    let mut chain = funded(DIFFICULTY_MAX);
    let message = set_sampled_service(&chain, &owner(), PRICE, BOND, DIFFICULTY_MAX + 1);
    assert_eq!(send(&mut chain, message), Code::Bad);
    assert_eq!(chain.read(|state| difficulty(state, "weather")), DIFFICULTY_MAX);
    let message = set_service(&chain, &owner(), PRICE, BOND);
    assert_eq!(send(&mut chain, message), Code::Ok);
    assert_eq!(chain.read(|state| difficulty(state, "weather")), 1);
}

#[test]
fn released_rules_treat_sampling_fields_as_unknown() {
    for (rules, code) in [(RulesVersion::V1, Code::Ok), (RulesVersion::V2, Code::Bad)] {
        let mut chain = market(Rules::default(), |setup| rules.name_in(setup));
        let message = set_sampled_service(&chain, &owner(), PRICE, BOND, u64::MAX);
        assert_eq!(send(&mut chain, message), code);
        assert_eq!(chain.read(|state| difficulty(state, "weather")), 1);
        let message = open_sampled_session(&chain, &other(), &[supplier().account()], 9, 4);
        assert_eq!(send(&mut chain, message), code);
        let mut market = Market::on(chain);
        assert_eq!(
            market.commit(&supplier(), &market.sampler(&supplier())),
            Code::Bad
        );
        assert_eq!(market.leftovers(), 0);
    }
}

#[test]
fn proven_sample_pays_difficulty_times_price_per_leaf() {
    let mut market = Market::committed();
    let (leaves, _) = market.mined(200);
    assert!((25..=75).contains(&leaves.len()), "{}", leaves.len());
    let tree = Tree::of(&leaves);
    market.claim_sample(&tree);
    let challenges = [(application(), [0; 32]), (friend(), [0xff; 32])];
    for (key, path) in &challenges {
        assert_eq!(market.challenge_with(key, &FIRST, path), Code::Ok);
    }
    for (key, path) in challenges.iter().rev() {
        assert_eq!(market.prove(key, tree.show(&FIRST)), Code::Bad, "no closest leaf");
        assert_eq!(market.prove(key, proofs_for(&tree, &FIRST, path)), Code::Ok);
    }
    assert_eq!(market.leftovers(), 2);
    market.chain.wait_until(21);
    assert_eq!(
        market.outcome(),
        Some((Outcome::Paid, leaves.len() as u64 * WEIGHT))
    );
    assert_eq!(market.leftovers(), 0);
}

#[test]
fn sample_above_the_share_pays_only_the_share() {
    let mut market = Market::committed();
    market.claim_sample(&Tree::of(&market.mined(600).0));
    market.chain.wait_until(21);
    assert_eq!(market.outcome(), Some((Outcome::Paid, SHARE)));
}

#[test]
fn commitment_is_final_and_binds_the_claim() {
    let mut market = Market::committed();
    let (own, ground) = (market.sampler(&supplier()), market.sampler(&other()));
    assert!(
        market
            .chain
            .read(|state| uncommitted(state, supplier().account(), 9))
            .is_empty()
    );
    assert_eq!(market.commit(&supplier(), &own), Code::Same);
    assert_eq!(market.commit(&supplier(), &ground), Code::Denied);
    assert_eq!(market.commit(&other(), &ground), Code::Denied);
    let tree = Tree::of(&market.mined(40).0);
    market.chain.wait_until(8);
    assert_eq!(market.claim(&tree), Code::Bad);
    assert_eq!(market.claim_with(&tree, ground.secret()), Code::Bad);
    assert_eq!(
        market.claim_with(&Tree::of(&market.served(4)), own.secret()),
        Code::Bad,
        "unscaled weights"
    );
    assert_eq!(market.claim_with(&tree, own.secret()), Code::Ok);
}

#[test]
fn supplier_without_a_timely_commitment_cannot_claim() {
    let mut market = opened(funded(DIFFICULTY), SHARE, DIFFICULTY);
    let waiting = market
        .chain
        .read(|state| uncommitted(state, supplier().account(), 9));
    assert_eq!(waiting, [market.header.clone()]);
    let sampler = market.sampler(&supplier());
    market.chain.wait_until(8);
    assert_eq!(market.commit(&supplier(), &sampler), Code::Late);
    assert_eq!(
        market.claim_with(&Tree::of(&market.mined(40).0), sampler.secret()),
        Code::Denied
    );
    market.chain.wait_until(14);
    assert_eq!(
        (market.outcome(), market.leftovers()),
        (Some((Outcome::Unclaimed, 0)), 0)
    );
}

#[test]
fn exact_session_rejects_commitment_secret_and_path() {
    let mut market = Market::open();
    let (sampler, tree) = (market.sampler(&supplier()), Tree::of(&market.served(3)));
    assert_eq!(market.commit(&supplier(), &sampler), Code::Denied);
    market.chain.wait_until(8);
    assert_eq!(market.claim_with(&tree, sampler.secret()), Code::Bad);
    assert_eq!(market.claim(&tree), Code::Ok);
    market.chain.wait_until(14);
    assert_eq!(market.challenge_with(&application(), &FIRST, &PATH), Code::Bad);
    assert_eq!(market.challenge(&application(), &FIRST), Code::Ok);
    assert_eq!(
        market.prove(&application(), proofs_for(&tree, &FIRST, &PATH)),
        Code::Bad
    );
}

#[test]
fn leaf_that_misses_the_difficulty_costs_the_bond() {
    let mut market = Market::committed();
    let tree = Tree::of(&market.mined(20).1);
    market.claim_sample(&tree);
    let (total, bond) = market.staked(&supplier());
    assert_eq!(
        market.challenge_with(&application(), &FIRST, &PATH[1..]),
        Code::Bad
    );
    assert_eq!(market.challenge(&application(), &FIRST), Code::Bad);
    assert_eq!(market.challenge_with(&application(), &FIRST, &PATH), Code::Ok);
    assert_eq!(
        market.prove(&application(), proofs_for(&tree, &FIRST, &PATH)),
        Code::Ok
    );
    assert_eq!(market.outcome(), Some((Outcome::Forged, 0)));
    assert_eq!(market.staked(&supplier()), (total - bond, 0));
}

#[test]
fn real_leaf_that_is_not_the_closest_costs_the_bond() {
    let mut market = Market::committed();
    let tree = Tree::of(&market.mined(40).0);
    market.claim_sample(&tree);
    let path = path_of(&tree.leaves[&1]);
    assert_eq!(market.challenge_with(&application(), &FIRST, &path), Code::Ok);
    assert_eq!(market.prove(&application(), tree.show(&[0; 9])), Code::Ok);
    assert_eq!(market.outcome(), Some((Outcome::Forged, 0)));
}

#[test]
fn hidden_subtree_passes_the_closest_leaf_but_not_the_numbers() {
    let mut market = Market::committed();
    let (leaves, _) = market.mined(80);
    let real = leaves.len() as u64;
    let tree = Tree::forged(&leaves, &(0..real).collect::<Vec<_>>(), 100, WEIGHT);
    let answerable = (0..=u8::MAX).filter(|byte| tree.closest(&[*byte; 32]).is_some());
    assert!(
        answerable.count() > 192,
        "few paths lead to most of the claimed sum"
    );
    market.claim_sample(&tree);
    let (total, _) = market.staked(&supplier());
    let (numbers, path) = ([0, 0, 0, 0, 0, 0, 0, real], path_of(&tree.leaves[&0]));
    assert_eq!(market.challenge_with(&application(), &numbers, &path), Code::Ok);
    assert_eq!(
        market.prove(&application(), proofs_for(&tree, &FIRST, &path)),
        Code::Ok
    );
    assert_eq!(market.outcome(), Some((Outcome::Forged, 0)));
    assert_eq!(market.staked(&supplier()), (total - SHARE - PRICE, 0));
}

#[test]
fn sample_depends_on_secret_and_signature_but_not_on_response() {
    let market = Market::open();
    let relays = market
        .served(64)
        .into_iter()
        .map(|leaf| Relay::decode(leaf.value).unwrap());
    let relays: Vec<_> = relays.collect();
    let sample = |key: AccountKey, change: fn(&mut Relay)| -> Vec<bool> {
        let (sampler, mut relays) = (market.sampler(&key), relays.clone());
        relays.iter_mut().for_each(change);
        relays.iter().map(|relay| sampler.counts(relay)).collect()
    };
    let own = sample(supplier(), |_| {});
    assert_eq!(
        own,
        sample(supplier(), |relay| (relay.response, relay.response_signature) =
            ("a".into(), "b".into()))
    );
    assert_ne!(own, sample(other(), |_| {}));
    assert_ne!(own, sample(supplier(), |relay| relay.request_signature.clear()));
}
