//! An application: opens sessions, signs requests, and challenges suppliers.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use rand::RngExt as _;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom as _, SliceRandom as _};
use smst::Root;

use super::{Fault, Part, Trees, World};
use state::account::{Account, AccountKey};
use state::modules::relay::testing::{
    PRICE, SERVICE, Tree, challenge, friend, open_session, open_session_of, request, served,
};
use state::modules::relay::{NUMBERS, SigningAllowance, claimed, offers_from, staked};
use state::testing::EURO;
use state::wire::relay::{LeafProof, SessionHeader};

/// Number of offers that are read.
const OFFERS_MAX: usize = 3;

/// When an application challenges a claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ChallengePolicy {
    /// Challenges a claim that counts more requests than the application has signed. This is the only honest policy.
    Fair,
    Always,
    /// Challenges a claim when the supplier has barely enough time left to respond.
    Late,
    Never,
}

pub(super) struct Application {
    pub(super) key: AccountKey,
    challenge_policy: ChallengePolicy,
    /// Keys of the leaves that may represent the application's requests.
    signed: BTreeMap<Part, BTreeSet<Bytes>>,
    /// Signing allowances, by supplier.
    allowances: BTreeMap<Account, SigningAllowance>,
    /// Number of requests that suppliers report and the application believes.
    believed: u64,
    challenges: BTreeMap<Part, ChallengedNumbers>,
}

/// The challenged numbers, and whether any of them has no real request.
type ChallengedNumbers = ([u64; NUMBERS], bool);

impl Application {
    pub(super) fn new(key: AccountKey, random: &mut StdRng) -> Self {
        let policies = [
            ChallengePolicy::Fair,
            ChallengePolicy::Fair,
            ChallengePolicy::Fair,
            ChallengePolicy::Always,
            ChallengePolicy::Late,
            ChallengePolicy::Never,
        ];
        Self {
            key,
            challenge_policy: *policies.choose(random).expect("a habit"),
            signed: BTreeMap::new(),
            allowances: BTreeMap::new(),
            believed: 0,
            challenges: BTreeMap::new(),
        }
    }

    pub(super) fn is_honest(&self) -> bool {
        self.challenge_policy == ChallengePolicy::Fair
    }

    pub(super) fn signed(&self, part: &Part) -> u64 {
        self.signed.get(part).map_or(0, BTreeSet::len) as u64
    }

    /// Returns whether the application challenged a number without a real request, or `None` if it made no challenge.
    pub(super) fn finds_false(&self, part: &Part) -> Option<bool> {
        self.challenges.get(part).map(|(_, is_false)| *is_false)
    }

    /// Opens a session. A dishonest application occasionally names a supplier twice.
    pub(super) fn open(&self, world: &mut World) {
        let account = self.key.account();
        let staked = world.chain.read(|state| staked(state, account, EURO));
        if staked.free() < PRICE {
            return;
        }
        let first = Account(world.random.random());
        let offers = world
            .chain
            .read(|state| offers_from(state, SERVICE, first, OFFERS_MAX));
        let mut suppliers: Vec<_> = offers.into_iter().map(|(account, _)| account).collect();
        suppliers.shuffle(&mut world.random);
        suppliers.truncate(world.random.random_range(1..=3));
        if suppliers.is_empty() {
            return;
        }
        if !self.is_honest() && world.random.random_bool(0.3) {
            suppliers.push(suppliers[0]);
        }
        let challengers = if world.random.random_bool(0.5) {
            vec![friend().account()]
        } else {
            Vec::new()
        };
        let message = if world.random.random_bool(0.3) {
            // Enough for one request per supplier, so that many such sessions can be open at once.
            let amount = PRICE * suppliers.len() as u64;
            open_session_of(&world.chain, &self.key, &suppliers, amount)
        } else {
            open_session(&world.chain, &self.key, &suppliers, &challengers)
        };
        world.send_message(message);
    }

    /// Returns whether the application signs another request for a supplier.
    fn may_sign(&mut self, world: &World, fault: Fault, supplier: Account) -> bool {
        let allowance = self.allowances.entry(supplier).or_default();
        allowance.sign(Duration::from_secs(world.beat())) || fault == Fault::SignsOn
    }

    /// Records whether a supplier served a request.
    pub(super) fn note(&mut self, world: &World, fault: Fault, supplier: Account, is_served: bool) {
        let allowance = self.allowances.entry(supplier).or_default();
        if is_served {
            allowance.served();
            return;
        }
        allowance.refused(Duration::from_secs(world.beat()));
        if fault == Fault::BelievesSupplier {
            self.believed += 64;
        }
    }

    /// Returns the number of requests signed for a supplier across all sessions.
    pub(super) fn signed_for(&self, supplier: Account) -> usize {
        let parts = self.signed.iter().filter(|((_, other), _)| *other == supplier);
        parts.map(|(_, signed)| signed.len()).sum()
    }

    /// Signs some requests for a supplier. An honest application stays within the share; a dishonest one sends some
    /// that are too long or too late.
    pub(super) fn sign(
        &mut self,
        world: &mut World,
        fault: Fault,
        header: &SessionHeader,
        supplier: Account,
    ) -> Vec<LeafProof> {
        let is_honest = self.is_honest();
        if world.beat() > header.grace_end + u64::from(!is_honest) {
            return Vec::new();
        }
        let tag = *world.chain.fold.channel();
        let part = (header.id.clone(), supplier);
        let mut leaves = Vec::new();
        for _ in 0..*[0, 0, 1, 3].choose(&mut world.random).expect("a number") {
            let number = self.signed(&part);
            let is_paid = !is_honest || (number + 1) * header.price <= header.share;
            if !is_paid || !self.may_sign(world, fault, supplier) {
                break;
            }
            let mut request = request(header, supplier, number);
            if !is_honest && world.random.random_bool(0.05) {
                request.payload_hash = Bytes::from(vec![0; 3000]);
            }
            let leaf = served(&tag, &self.key, &request, header.price);
            let signed = self.signed.entry(part.clone()).or_default();
            signed.insert(leaf.key.clone());
            leaves.push(leaf);
        }
        leaves
    }

    /// Checks a supplier's claim and challenges it, resending until the challenge is ordered.
    pub(super) fn check_claim(
        &mut self,
        world: &mut World,
        trees: &Trees,
        header: &SessionHeader,
        supplier: Account,
    ) {
        let (now, last) = (world.beat(), header.challenge_end - world.delay);
        let claimed = world.chain.read(|state| claimed(state, &header.id, supplier));
        let Some(claimed) = claimed.filter(|_| (header.claim_end + 1..=last).contains(&now)) else {
            return;
        };
        let part = (header.id.clone(), supplier);
        let count = Root::from_bytes(&claimed.root).map_or(0, |root| root.count());
        let asks = match self.challenge_policy {
            ChallengePolicy::Fair => count > self.signed(&part) + self.believed,
            ChallengePolicy::Always => true,
            ChallengePolicy::Late => now == last,
            ChallengePolicy::Never => false,
        };
        if !asks {
            return;
        }
        let asked = self.challenges.get(&part).copied();
        let asked = asked.unwrap_or_else(|| self.draw(world, trees.get(&claimed.root), &part, count));
        self.challenges.insert(part, asked);
        let tag = *world.chain.fold.channel();
        let message = challenge(&tag, &self.key, (&header.id, supplier), &asked.0);
        world.send_message(message);
    }

    /// Draws random numbers below a claimed count.
    fn draw(&self, world: &mut World, tree: Option<&Tree>, part: &Part, count: u64) -> ChallengedNumbers {
        let numbers = [(); NUMBERS].map(|()| world.random.random_range(0..count));
        let is_real = |number: &u64| {
            let leaf = tree.and_then(|tree| tree.leaves.get(number));
            let signed = self.signed.get(part);
            leaf.zip(signed)
                .is_some_and(|(leaf, signed)| signed.contains(&leaf.key))
        };
        let is_false = !numbers.iter().all(is_real);
        (numbers, is_false)
    }
}
