//! A dishonest supplier: it claims more than it has served, and knows which numbers it can prove.

use std::collections::BTreeSet;

use rand::RngExt as _;
use rand::seq::{IndexedRandom as _, SliceRandom as _};
use smst::Root;

use super::supplier::Supplier;
use super::{Trees, World};
use state::account::Account;
use state::modules::relay::testing::{Tree, challenge, claim, friend, proof};
use state::modules::relay::{NUMBERS, claimed, sessions_of};
use state::wire::relay::{Challenged, Claimed, LeafProof, SessionHeader};

impl Supplier {
    pub(super) fn cheat(&self, world: &mut World, trees: &mut Trees) {
        let (now, account) = (world.beat(), self.key.account());
        for header in world.chain.read(|state| sessions_of(state, account, 99)) {
            let claimed = world.chain.read(|state| claimed(state, &header.id, account));
            let is_time = (header.grace_end..=header.claim_end + 2).contains(&now);
            match claimed {
                None if is_time && world.random.random_bool(0.6) => self.claim(world, trees, &header),
                None => {}
                Some(claimed) => {
                    self.challenge_through_accomplice(world, trees, &header, &claimed);
                    self.respond(world, trees, &header, &claimed);
                    if world.random.random_bool(0.3) {
                        self.claim_challenged_numbers(world, trees, &header, &claimed);
                    }
                }
            }
        }
    }

    /// Returns the leaves available for the supplier's tree, including requests from other sessions with the same
    /// application.
    fn leaves(&self, world: &mut World, header: &SessionHeader) -> Vec<LeafProof> {
        let with_others = world.random.random_bool(0.25);
        let files = self.files.values().filter(|file| {
            let is_same = file.header.application == header.application;
            file.header.id == header.id || (with_others && is_same)
        });
        let leaves = files.flat_map(|file| &file.log);
        let at_price = |leaf: &LeafProof| LeafProof {
            weight: header.price,
            ..leaf.clone()
        };
        leaves.map(at_price).collect()
    }

    fn claim(&self, world: &mut World, trees: &mut Trees, header: &SessionHeader) {
        let mut leaves = self.leaves(world, header);
        let real = leaves.len() as u64;
        let counts = [real, real + 1, real * 3 / 2 + 1, 2 * real, 50];
        let count = real.max(*counts.choose(&mut world.random).expect("a count"));
        let mut numbers: Vec<_> = (0..count).collect();
        numbers.shuffle(&mut world.random);
        numbers.truncate(leaves.len());
        numbers.sort_unstable();
        if let Some(first) = leaves.first_mut()
            && world.random.random_bool(0.1)
        {
            first.weight = header.share;
        }
        let tree = Tree::forged(&leaves, &numbers, count, header.price);
        self.send_claim(world, trees, header, tree);
    }

    /// Submits a second claim, with real leaves for the challenged numbers.
    fn claim_challenged_numbers(
        &self,
        world: &mut World,
        trees: &mut Trees,
        header: &SessionHeader,
        claimed: &Claimed,
    ) {
        let asked: BTreeSet<_> = claimed
            .challenges
            .iter()
            .flat_map(|asked| &asked.numbers)
            .collect();
        let numbers: Vec<u64> = asked.into_iter().copied().collect();
        let mut leaves = self.leaves(world, header);
        if numbers.is_empty() || leaves.len() < numbers.len() {
            return;
        }
        leaves.truncate(numbers.len());
        let count = Root::from_bytes(&claimed.root).map_or(0, |root| root.count());
        let tree = Tree::forged(&leaves, &numbers, count, header.price);
        self.send_claim(world, trees, header, tree);
    }

    fn send_claim(&self, world: &mut World, trees: &mut Trees, header: &SessionHeader, tree: Tree) {
        let tag = *world.chain.fold.channel();
        world.order(&claim(&tag, &self.key, &header.id, &tree.root));
        trees.insert(tree.root.clone(), tree);
    }

    /// If the application named a challenger that colludes with the supplier, makes that accomplice challenge a real
    /// leaf before any other challenge is made.
    fn challenge_through_accomplice(
        &self,
        world: &mut World,
        trees: &Trees,
        header: &SessionHeader,
        claimed: &Claimed,
    ) {
        let is_friend = header.challengers.contains(&friend().account().to_bytes());
        let tree = trees.get(&claimed.root).filter(|_| is_friend);
        let real = tree.and_then(|tree| tree.leaves.keys().next());
        let is_first = world.beat() > header.claim_end && claimed.challenges.is_empty();
        if let Some(number) = real
            && (is_first || world.random.random_bool(0.2))
        {
            let tag = *world.chain.fold.channel();
            let part = (&header.id, self.key.account());
            world.order(&challenge(&tag, &friend(), part, &[*number; NUMBERS]));
        }
    }

    /// Proves the leaves that the supplier has, and occasionally tries to forge the rest.
    fn respond(&self, world: &mut World, trees: &Trees, header: &SessionHeader, claimed: &Claimed) {
        let is_open = |asked: &&Challenged| !asked.is_answered;
        for asked in claimed.challenges.iter().filter(is_open) {
            let tree = trees.get(&claimed.root);
            let mut leaves = tree.map_or_else(Vec::new, |tree| tree.show(&asked.numbers));
            if leaves.len() < NUMBERS && world.random.random_bool(0.05) {
                leaves.resize(NUMBERS, LeafProof::default());
            }
            if leaves.len() == NUMBERS {
                let tag = *world.chain.fold.channel();
                let challenger = Account::from_bytes(&asked.challenger).expect("an account");
                world.order(&proof(&tag, &self.key, (&header.id, challenger), leaves));
            }
        }
    }
}
