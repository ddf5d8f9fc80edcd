//! Test fixtures: a service with applications and suppliers, their messages, and trees of served requests.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use bytes::Bytes;
use prost::Message as _;
use sha2::{Digest as _, Sha256};
use smst::{Leaf, SumTree};

use super::{
    CHALLENGE, CLAIM, COMMIT, NAME, OFFER, OPEN_SESSION, PROOF, REQUEST, SET_SERVICE, STAKE, Sampler, UNSTAKE,
};
use crate::account::{Account, AccountKey, ChannelTag, Purpose};
use crate::interface::Code;
use crate::modules::{Rules, asset};
use crate::testing::{Chain, EURO, envelope, key};
use crate::wire::asset::Order;
use crate::wire::relay::relay_message::Kind;
use crate::wire::relay::{
    Commit, CommitMessage, LeafProof, Offer, OpenSession, Proof, Relay, RelayMessage, Request,
    SampledChallenge, SampledClaim, SampledService, SampledSessionOrder, SessionHeader, SessionOrder, Signed,
    Stake, Unstake,
};
use crate::wire::setup::{Setup, Windows};

pub const SERVICE: &str = "weather";
pub const PRICE: u64 = 3;
pub(crate) const BOND: u64 = 20;
/// The stake of each application and supplier.
pub const STAKED: u64 = 100;
/// The key seeds of the accounts.
pub const APPLICATIONS: RangeInclusive<u8> = 1..=3;
pub const SUPPLIERS: RangeInclusive<u8> = 4..=6;

pub fn owner() -> AccountKey {
    key(7)
}

/// Returns the additional challenger that applications name.
pub fn friend() -> AccountKey {
    key(8)
}

/// Sets short windows, in beats: session 6, grace 1, claims 6, challenges 7, proofs 6.
pub fn short_windows(setup: &mut Setup) {
    setup.windows = Some(Windows {
        relay_session_ms: 6_000,
        relay_grace_ms: 1_000,
        relay_claim_ms: 6_000,
        relay_challenge_ms: 7_000,
        relay_proof_ms: 6_000,
        ..setup.windows.unwrap_or_default()
    });
}

/// Creates a channel with the service, suppliers that offer it, and funded applications.
pub fn market(rules: Rules, change: impl FnOnce(&mut Setup)) -> Chain {
    let mut chain = Chain::bare(rules);
    let mut setup = chain.setup();
    change(&mut setup);
    assert_eq!(chain.activate(&setup), Code::Ok);
    let message = set_service(&chain, &owner(), PRICE, BOND);
    assert_eq!(send(&mut chain, message), Code::Ok);
    for account in APPLICATIONS.chain(SUPPLIERS).map(key) {
        chain.issue(account.account(), STAKED);
        let message = stake(&chain, &account, STAKED);
        assert_eq!(send(&mut chain, message), Code::Ok);
    }
    for supplier in SUPPLIERS.map(key) {
        let message = offer(&chain, &supplier, "https://weather.example");
        assert_eq!(send(&mut chain, message), Code::Ok);
    }
    chain
}

/// Sends a message, encoded for the channel's current rules.
pub fn send(chain: &mut Chain, message: Bytes) -> Code {
    let message = chain.rewrite(message);
    chain.send(vec![message])[0]
}

/// Builds an envelope for the module. Its sender is irrelevant.
pub fn relay_envelope(kind: Kind) -> Bytes {
    envelope("north", NAME, &RelayMessage { kind: Some(kind) })
}

fn next_order(chain: &Chain, key: &AccountKey) -> u64 {
    chain.read(|state| asset::next_order(state, key.account()))
}

fn order(chain: &Chain, key: &AccountKey, purpose: Purpose, body: &impl prost::Message) -> Order {
    let body = Bytes::from(body.encode_to_vec());
    Order {
        account: key.account().to_bytes(),
        signature: key.sign(purpose, chain.fold.channel(), &body),
        body,
    }
}

fn signed(tag: &ChannelTag, key: &AccountKey, purpose: Purpose, body: &impl prost::Message) -> Signed {
    let body = Bytes::from(body.encode_to_vec());
    Signed {
        account: key.account().to_bytes(),
        signature: key.sign(purpose, tag, &body),
        body,
    }
}

pub fn set_service(chain: &Chain, key: &AccountKey, price: u64, bond: u64) -> Bytes {
    set_sampled_service(chain, key, price, bond, 0)
}

pub fn set_sampled_service(chain: &Chain, key: &AccountKey, price: u64, bond: u64, difficulty: u64) -> Bytes {
    let set = SampledService {
        difficulty,
        number: next_order(chain, key),
        service: SERVICE.to_owned(),
        asset: EURO.to_owned(),
        price,
        bond,
    };
    relay_envelope(Kind::SetService(order(chain, key, SET_SERVICE, &set)))
}

pub fn offer(chain: &Chain, key: &AccountKey, address: &str) -> Bytes {
    let offer = Offer {
        number: next_order(chain, key),
        service: SERVICE.to_owned(),
        address: address.to_owned(),
    };
    relay_envelope(Kind::Offer(order(chain, key, OFFER, &offer)))
}

pub fn stake(chain: &Chain, key: &AccountKey, amount: u64) -> Bytes {
    let stake = Stake {
        number: next_order(chain, key),
        asset: EURO.to_owned(),
        amount,
    };
    relay_envelope(Kind::Stake(order(chain, key, STAKE, &stake)))
}

pub fn unstake(chain: &Chain, key: &AccountKey, amount: u64) -> Bytes {
    let unstake = Unstake {
        number: next_order(chain, key),
        asset: EURO.to_owned(),
        amount,
    };
    relay_envelope(Kind::Unstake(order(chain, key, UNSTAKE, &unstake)))
}

pub fn open_session(
    chain: &Chain,
    key: &AccountKey,
    suppliers: &[Account],
    challengers: &[Account],
) -> Bytes {
    let bytes = |accounts: &[Account]| accounts.iter().map(|account| account.to_bytes()).collect();
    let open = OpenSession {
        number: next_order(chain, key),
        service: SERVICE.to_owned(),
        suppliers: bytes(suppliers),
        challengers: bytes(challengers),
    };
    relay_envelope(Kind::OpenSession(order(chain, key, OPEN_SESSION, &open)))
}

/// Builds an order to open a session that reserves only `amount`.
pub fn open_session_of(chain: &Chain, key: &AccountKey, suppliers: &[Account], amount: u64) -> Bytes {
    let open = SessionOrder {
        number: next_order(chain, key),
        service: SERVICE.to_owned(),
        suppliers: suppliers.iter().map(|account| account.to_bytes()).collect(),
        challengers: Vec::new(),
        amount,
    };
    relay_envelope(Kind::OpenSession(order(chain, key, OPEN_SESSION, &open)))
}

/// Builds an order to open a session that reserves `amount` and accepts a difficulty of up to `difficulty_max`.
pub fn open_sampled_session(
    chain: &Chain,
    key: &AccountKey,
    suppliers: &[Account],
    amount: u64,
    difficulty_max: u64,
) -> Bytes {
    let open = SampledSessionOrder {
        number: next_order(chain, key),
        service: SERVICE.to_owned(),
        suppliers: suppliers.iter().map(|account| account.to_bytes()).collect(),
        challengers: vec![friend().account().to_bytes()],
        amount,
        difficulty_max,
    };
    relay_envelope(Kind::OpenSession(order(chain, key, OPEN_SESSION, &open)))
}

pub fn commit(tag: &ChannelTag, key: &AccountKey, session: &Bytes, sampler: &Sampler) -> Bytes {
    let commit = Commit {
        session: session.clone(),
        commitment: sampler.commitment(),
    };
    let commit = Some(signed(tag, key, COMMIT, &commit));
    envelope("north", NAME, &CommitMessage { commit })
}

pub fn claim(tag: &ChannelTag, key: &AccountKey, session: &Bytes, root: &Bytes) -> Bytes {
    sampled_claim(tag, key, session, root, Bytes::new())
}

pub fn sampled_claim(
    tag: &ChannelTag,
    key: &AccountKey,
    session: &Bytes,
    root: &Bytes,
    secret: Bytes,
) -> Bytes {
    let claim = SampledClaim {
        secret,
        session: session.clone(),
        root: root.clone(),
    };
    relay_envelope(Kind::Claim(signed(tag, key, CLAIM, &claim)))
}

pub fn challenge(tag: &ChannelTag, key: &AccountKey, part: (&Bytes, Account), numbers: &[u64]) -> Bytes {
    sampled_challenge(tag, key, part, numbers, &[])
}

pub fn sampled_challenge(
    tag: &ChannelTag,
    key: &AccountKey,
    (session, supplier): (&Bytes, Account),
    numbers: &[u64],
    path: &[u8],
) -> Bytes {
    let challenge = SampledChallenge {
        path: Bytes::copy_from_slice(path),
        session: session.clone(),
        supplier: supplier.to_bytes(),
        numbers: numbers.to_vec(),
    };
    relay_envelope(Kind::Challenge(signed(tag, key, CHALLENGE, &challenge)))
}

pub fn proof(
    tag: &ChannelTag,
    key: &AccountKey,
    (session, challenger): (&Bytes, Account),
    leaves: Vec<LeafProof>,
) -> Bytes {
    let proof = Proof {
        session: session.clone(),
        challenger: challenger.to_bytes(),
        leaves,
    };
    relay_envelope(Kind::Proof(signed(tag, key, PROOF, &proof)))
}

/// Builds a request for an application to sign.
pub fn request(header: &SessionHeader, supplier: Account, number: u64) -> Request {
    Request {
        session: header.id.clone(),
        supplier: supplier.to_bytes(),
        number,
        payload_hash: Bytes::copy_from_slice(&Sha256::digest(number.to_be_bytes())),
    }
}

/// Builds the leaf of a request signed by `key`, without a position in a tree.
pub fn served(tag: &ChannelTag, key: &AccountKey, request: &Request, price: u64) -> LeafProof {
    let request = Bytes::from(request.encode_to_vec());
    let relay = Relay {
        request_signature: key.sign(REQUEST, tag, &request),
        request,
        ..Relay::default()
    };
    LeafProof {
        key: Bytes::copy_from_slice(&Sha256::digest(&relay.request)),
        value: relay.encode_to_vec().into(),
        weight: price,
        ..LeafProof::default()
    }
}

/// Whether the relay in a leaf meets the difficulty.
pub fn counts(sampler: &Sampler, leaf: &LeafProof) -> bool {
    sampler.counts(&Relay::decode(leaf.value.clone()).unwrap())
}

/// A supplier's claimed root and the leaves that it can prove, by number.
#[derive(Clone, Debug)]
pub struct Tree {
    pub root: Bytes,
    pub leaves: BTreeMap<u64, LeafProof>,
}

impl Tree {
    pub fn of(leaves: &[LeafProof]) -> Self {
        let hashed = leaves
            .iter()
            .map(|leaf| Leaf::new(&leaf.key, &leaf.value, leaf.weight));
        let tree = SumTree::build(hashed.collect()).unwrap();
        let position = |leaf: &LeafProof| {
            let path: [u8; 32] = Sha256::digest(&leaf.key).into();
            let number = tree.number_of(&path).unwrap();
            let placed = smst::LeafProof {
                proof: tree.prove(number).unwrap(),
                ..smst::LeafProof::from(leaf)
            };
            (number, LeafProof::from(placed))
        };
        Self {
            root: Bytes::copy_from_slice(&tree.root().0),
            leaves: leaves.iter().map(position).collect(),
        }
    }

    /// Returns the leaf closest to `path`, or `None` if the path leads into a fabricated subtree.
    pub fn closest(&self, path: &smst::Path) -> Option<LeafProof> {
        let root = smst::Root::from_bytes(&self.root)?;
        let is_closest = |leaf: &&LeafProof| smst::LeafProof::from(*leaf).is_closest(&root, path);
        self.leaves.values().find(is_closest).cloned()
    }

    /// Returns the provable leaves among these numbers.
    pub fn show(&self, numbers: &[u64]) -> Vec<LeafProof> {
        let shown = numbers.iter().filter_map(|number| self.leaves.get(number));
        shown.cloned().collect()
    }
}
