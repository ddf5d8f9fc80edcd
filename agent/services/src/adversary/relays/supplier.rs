//! A supplier: its records of each session, and its honest behaviour.

use std::collections::BTreeMap;

use bytes::Bytes;
use rand::RngExt as _;
use rand::rngs::StdRng;

use super::{Fault, Trees, World};
use state::account::{Account, AccountKey, ChannelTag};
use state::fold::StateTx;
use state::modules::RulesVersion;
use state::modules::relay::testing::{PRICE, Tree, claim, open_session_of, proof};
use state::modules::relay::{LEAF_BYTES_MAX, claimed, is_good_leaf, outcome, session, staked, terms};
use state::testing::EURO;
use state::wire::relay::{LeafProof, SessionHeader};

pub(super) struct Supplier {
    pub(super) key: AccountKey,
    pub(super) is_honest: bool,
    /// Whether the supplier refuses every request but still claims it.
    pub(super) is_refusing: bool,
    /// Records, by session.
    pub(super) files: BTreeMap<Bytes, File>,
    /// The beat at which the supplier restarts after a crash.
    wakes: u64,
    /// The beat at which the supplier last completed all due work.
    last_check: u64,
}

/// A supplier's record of a session.
pub(super) struct File {
    pub(super) header: SessionHeader,
    /// Served requests that are on disk.
    pub(super) log: Vec<LeafProof>,
    /// Served requests that are only in memory and would be lost in a crash.
    memory: Vec<LeafProof>,
    /// Built and persisted when the session ends.
    tree: Option<Tree>,
}

impl Supplier {
    pub(super) fn new(key: AccountKey, random: &mut StdRng) -> Self {
        let is_honest = random.random_bool(0.5);
        Self {
            key,
            is_honest,
            is_refusing: !is_honest && random.random_bool(0.5),
            files: BTreeMap::new(),
            wakes: 0,
            last_check: 0,
        }
    }

    /// Returns the number of served requests on disk.
    pub(super) fn served(&self, session: &Bytes) -> u64 {
        self.files.get(session).map_or(0, |file| file.log.len()) as u64
    }

    /// Handles a request, and returns whether it is served. An honest supplier refuses some; dishonest ones keep every
    /// signed request.
    pub(super) fn serve(
        &mut self,
        world: &mut World,
        fault: Fault,
        header: &SessionHeader,
        leaf: LeafProof,
    ) -> bool {
        if self.is_honest && !self.accepts(world, fault, header, &leaf) {
            return false;
        }
        let file = self.files.entry(header.id.clone()).or_insert_with(|| File {
            header: header.clone(),
            log: Vec::new(),
            memory: Vec::new(),
            tree: None,
        });
        file.memory.push(leaf);
        if !self.is_honest || world.random.random_bool(0.6) {
            file.log.append(&mut file.memory);
        }
        !self.is_refusing
    }

    fn accepts(&self, world: &World, fault: Fault, header: &SessionHeader, leaf: &LeafProof) -> bool {
        let now = world.beat();
        let file = self.files.get(&header.id);
        let served = file.map_or(0, File::len);
        now >= self.wakes
            && now <= header.grace_end
            && file.is_none_or(|file| file.tree.is_none())
            && (leaf.value.len() <= LEAF_BYTES_MAX || fault == Fault::ServesLong)
            && (header.price >= PRICE || fault == Fault::ServesCheap)
            && (served + 1) * header.price <= header.share
            && (self.has_bond(world, header, served + 1) || fault == Fault::ServesUncovered)
    }

    /// Returns whether the free stake covers the bonds for `count` requests in this session and for all other unclaimed
    /// requests.
    fn has_bond(&self, world: &World, header: &SessionHeader, count: u64) -> bool {
        world.chain.read(|state| {
            let free = staked(state, self.key.account(), EURO).free();
            free >= self.bonds(state, &header.id) + bond_of(state, header, count)
        })
    }

    /// Returns the stake needed for all served but unclaimed requests, excluding those in the session `except`.
    fn bonds(&self, state: &StateTx<'_>, except: &[u8]) -> u64 {
        let account = self.key.account();
        let is_unclaimed = |file: &&File| {
            let id = &file.header.id;
            file.len() > 0
                && id[..] != *except
                && claimed(state, id, account).is_none()
                && outcome(state, id, account).is_none()
        };
        let unclaimed = self.files.values().filter(is_unclaimed);
        unclaimed
            .map(|file| bond_of(state, &file.header, file.len()))
            .sum()
    }

    /// Makes the supplier act as a buyer too. The new session reserves part of the stake that the supplier does not
    /// need for bonds.
    pub(super) fn buy(&self, world: &mut World, fault: Fault) {
        let account = self.key.account();
        let free = world.chain.read(|state| {
            let bonds = self.bonds(state, &[]);
            let free = staked(state, account, EURO).free();
            if fault == Fault::BuysWithBonds {
                free
            } else {
                free.saturating_sub(bonds)
            }
        });
        if free >= PRICE {
            let amount = world.random.random_range(PRICE..=free);
            // The supplier buys from itself, so that no other supplier can make a claim.
            let message = open_session_of(&world.chain, &self.key, &[account], amount);
            world.order(&message);
        }
    }

    /// Performs due work, unless the supplier crashes before or during it. Only a careless supplier stays offline for a
    /// whole window.
    pub(super) fn do_due_work(
        &mut self,
        world: &mut World,
        fault: Fault,
        trees: &mut Trees,
        is_unreliable: bool,
    ) {
        let now = world.beat();
        if now < self.wakes {
            return;
        }
        let may_crash = is_unreliable || now <= self.last_check + 1;
        if may_crash && world.random.random_bool(0.2) {
            self.crash(world, is_unreliable);
            return;
        }
        let ids: Vec<_> = self.files.keys().cloned().collect();
        for id in ids {
            let Some(file) = self.files.get_mut(&id) else {
                continue;
            };
            if now <= file.header.grace_end || file.len() == 0 {
                continue;
            }
            if file.tree.is_none() {
                let tree = file.flush(fault);
                trees.insert(tree.root.clone(), tree);
                if may_crash && world.random.random_bool(0.2) {
                    self.crash(world, is_unreliable);
                    return;
                }
            }
            file.submit_claim_or_proofs(&self.key, world, fault);
        }
        self.last_check = now;
    }

    fn crash(&mut self, world: &mut World, is_unreliable: bool) {
        let longest = if is_unreliable { 9 } else { 1 };
        self.wakes = world.beat() + 1 + world.random.random_range(0..=longest);
        for file in self.files.values_mut() {
            file.memory.clear();
            if is_unreliable && world.random.random_bool(0.3) {
                file.log.pop();
            }
        }
    }
}

fn bond_of(state: &StateTx<'_>, header: &SessionHeader, count: u64) -> u64 {
    terms(state, &header.id).bond(header, count * header.price, RulesVersion::NEWEST)
}

impl File {
    fn len(&self) -> u64 {
        (self.log.len() + self.memory.len()) as u64
    }

    /// At the end of a session, flushes all requests to disk and then builds the tree.
    fn flush(&mut self, fault: Fault) -> Tree {
        if fault != Fault::ClaimsUnsynced {
            self.log.append(&mut self.memory);
        }
        let tree = Tree::of(&[&self.log[..], &self.memory[..]].concat());
        self.tree = Some(tree.clone());
        tree
    }

    /// Submits the claim or the requested proofs, and resends them until they are ordered.
    fn submit_claim_or_proofs(&self, key: &AccountKey, world: &mut World, fault: Fault) {
        let (id, account) = (&self.header.id, key.account());
        let Some(tree) = &self.tree else {
            return;
        };
        let tag = *world.chain.fold.channel();
        let is_open = world
            .chain
            .read(|state| session(state, id).is_some() && outcome(state, id, account).is_none());
        let claimed = world.chain.read(|state| claimed(state, id, account));
        let Some(claimed) = claimed else {
            if is_open {
                world.send_message(claim(&tag, key, id, &tree.root));
            }
            return;
        };
        for asked in claimed.challenges.iter().filter(|asked| !asked.is_answered) {
            let challenger = Account::from_bytes(&asked.challenger).expect("an account");
            let numbers = asked.numbers.iter();
            let shown = numbers.map(|number| self.show(&tag, account, tree, *number, fault));
            let shown: Option<Vec<_>> = shown.collect();
            if let Some(leaves) = shown {
                world.send_message(proof(&tag, key, (id, challenger), leaves));
            }
        }
    }

    /// Returns a leaf if the supplier still has it and proving it would not cost the bond.
    fn show(
        &self,
        tag: &ChannelTag,
        account: Account,
        tree: &Tree,
        number: u64,
        fault: Fault,
    ) -> Option<LeafProof> {
        let leaf = tree.leaves.get(&number)?;
        let mut kept = self.log.iter().chain(&self.memory);
        let is_good = kept.any(|kept| kept.key == leaf.key)
            && leaf.value.len() <= LEAF_BYTES_MAX
            && is_good_leaf(tag, &self.header, account, &tree.root, number, leaf);
        if !is_good && fault == Fault::ShowsUnchecked {
            return Some(LeafProof::default());
        }
        is_good.then(|| leaf.clone())
    }
}
