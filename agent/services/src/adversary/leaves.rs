//! Suppliers' trees, and the challenge numbers that they can answer.
//!
//! Challenges by number rely on this property: each number needs a distinct request, so a tree cannot answer more
//! numbers than requests were signed. Every leaf of an honest tree can be proved (`docs/spec/services.md` §5.8).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use bytes::Bytes;
use prost::Message as _;
use rand::rngs::StdRng;
use rand::seq::SliceRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use smst::Root;

use super::Fault;
use super::clock::holds;
use state::account::{Account, AccountKey, ChannelTag};
use state::modules::relay::is_in_place;
use state::modules::relay::testing::{PRICE, Tree, request, served};
use state::testing::key;
use state::wire::relay::{LeafProof, Relay, SessionHeader};

const REQUESTS: u64 = 9;
/// How many numbers are tried per tree.
const NUMBERS_MAX: u64 = 40;

/// Two sets of leaves for all requests: one signed by the application, and one signed by the supplier itself.
static SIGNED: LazyLock<[Vec<LeafProof>; 2]> = LazyLock::new(|| {
    [application(), supplier()].map(|key| {
        let leaf = |number| {
            let request = request(&header(), supplier().account(), number);
            served(&ChannelTag([1; 32]), &key, &request, PRICE)
        };
        (0..REQUESTS).map(leaf).collect()
    })
});

fn application() -> AccountKey {
    key(1)
}

fn supplier() -> AccountKey {
    key(4)
}

fn header() -> SessionHeader {
    SessionHeader {
        id: Bytes::from_static(&[2; 32]),
        application: application().account().to_bytes(),
        price: PRICE,
        ..SessionHeader::default()
    }
}

/// Returns a leaf for the same request under another key, and so at another position.
fn with_other_key(random: &mut StdRng, leaf: &LeafProof) -> LeafProof {
    LeafProof {
        key: Bytes::copy_from_slice(&random.random::<[u8; 32]>()),
        ..leaf.clone()
    }
}

/// Builds a dishonest supplier's tree for these requests, with duplicates, requests that were never sent, and numbers
/// without a leaf.
fn forge(random: &mut StdRng, signed: &[LeafProof]) -> Tree {
    let mut leaves = signed.to_vec();
    for leaf in signed {
        if random.random_bool(0.3) {
            leaves.push(with_other_key(random, leaf));
        }
    }
    let [_, made_up] = &*SIGNED;
    leaves.extend(made_up.iter().skip(signed.len()).cloned());
    let count = leaves.len() as u64 + random.random_range(0..20);
    let mut numbers: Vec<_> = (0..count).collect();
    numbers.shuffle(random);
    numbers.truncate(leaves.len());
    numbers.sort_unstable();
    Tree::forged(&leaves, &numbers, count, PRICE)
}

pub(super) fn run(seed: u64, fault: Fault, is_traced: bool) -> Result<(), String> {
    let mut random = StdRng::seed_from_u64(seed);
    let [signed, _] = &*SIGNED;
    let signed = &signed[..random.random_range(1..=signed.len())];
    let is_honest = random.random_bool(0.3);
    let tree = if is_honest {
        Tree::of(signed)
    } else {
        forge(&mut random, signed)
    };
    let count = Root::from_bytes(&tree.root).map_or(0, |root| root.count());
    // The numbers that each request answers, keyed by its signature.
    let mut responses: BTreeMap<_, BTreeSet<u64>> = BTreeMap::new();
    for leaf in tree.leaves.values() {
        let is_good = |number: &u64| {
            let supplier = supplier().account();
            answers_number(fault, supplier, &tree, *number, leaf)
        };
        let is_signed = signed
            .iter()
            .any(|signed| signature_in(signed) == signature_in(leaf));
        let numbers = (0..count.min(NUMBERS_MAX)).filter(|number| is_signed && is_good(number));
        responses.entry(signature_in(leaf)).or_default().extend(numbers);
    }
    if is_traced {
        println!("{} signed, {count} claimed, answers: {responses:?}", signed.len());
    }
    let is_full = count == signed.len() as u64 && responses.values().all(|numbers| numbers.len() == 1);
    holds(
        is_full || !is_honest,
        "all leaves of an honest tree can be proven",
    )?;
    let is_single = responses.values().all(|numbers| numbers.len() <= 1);
    holds(is_single, "a request answers one number")
}

/// Whether a leaf answers a challenge for this number.
fn answers_number(fault: Fault, supplier: Account, tree: &Tree, number: u64, leaf: &LeafProof) -> bool {
    let is_in_place = |number| is_in_place(&header(), supplier, &tree.root, number, leaf);
    match fault {
        Fault::AnyNumber => (0..NUMBERS_MAX).any(is_in_place),
        Fault::AnyKey => {
            let root = Root::from_bytes(&tree.root).expect("a root");
            smst::LeafProof::from(leaf).is_good(&root, number)
        }
        _ => is_in_place(number),
    }
}

fn signature_in(leaf: &LeafProof) -> Bytes {
    let relay = Relay::decode(leaf.value.clone()).expect("a relay");
    relay.request_signature
}
