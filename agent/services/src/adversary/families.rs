//! Payment channels with sub-channels and hash locks, in which both keys sign arbitrary states.
//!
//! These episodes test the channel and the guard; `routes` covers members that negotiate their states. The actual
//! payout is compared with the payout that the rules prescribe for the states registered in time. It must never be
//! based on a state older than the one held by the honest member's guard.

use std::collections::BTreeMap;

use bytes::Bytes;
use rand::RngExt as _;
use sha2::{Digest as _, Sha256};

use super::Fault;
use super::family::Family;
use super::world::{MONEY, W, World, message};
use payments::watch::duties::duties;
use state::modules::settlement::states::{canonical, other, sub_id};
use state::testing::key;
use state::wire::settlement::settlement_message::Kind;
use state::wire::settlement::{Balances, Conclude, LedgerState, Lock, Part, Reveal, ShownSub};

/// Number of secrets in the episode. All payment channels share them, so one reveal decides many locks.
const SECRETS: u8 = 3;
/// Beat by which every episode has ended.
const LAST_BEAT: u64 = 150;

struct Episode {
    world: World,
    fault: Fault,
    families: Vec<Family>,
    /// Preimages that the guard has.
    known: Vec<Bytes>,
    /// The beat of the guard's next check.
    guard_check_at: u64,
}

fn preimage(secret: u8) -> Bytes {
    Bytes::copy_from_slice(&[secret; 32])
}

fn hash(preimage: &[u8]) -> Bytes {
    Bytes::copy_from_slice(&Sha256::digest(preimage))
}

pub(super) fn run(seed: u64, fault: Fault, is_traced: bool) -> Result<(), String> {
    play(seed, fault, is_traced).end()
}

pub(super) fn play(seed: u64, fault: Fault, is_traced: bool) -> World {
    let mut world = World::new(seed, fault, is_traced);
    let count = world.random.random_range(1..=3);
    let keys = [[1, 2], [2, 1], [2, 3]].map(|pair| pair.map(key));
    let families = keys.into_iter().take(count).enumerate();
    let families: Vec<_> = families
        .map(|(number, keys)| Family::new(*world.chain.fold.channel(), keys, number))
        .collect();
    for family in &families {
        world.order(&message(Kind::Open(family.opening())));
    }
    let known = (0..SECRETS).filter(|_| world.random.random_bool(0.5));
    let mut episode = Episode {
        known: known.map(preimage).collect(),
        families,
        fault,
        guard_check_at: 0,
        world,
    };
    episode.go();
    episode.count();
    episode.world
}

impl Episode {
    fn go(&mut self) {
        let begins = self.world.random.random_range(3..=15);
        while !self.world.is_broken() && self.is_any_left() {
            for at in 0..self.families.len() {
                self.use_family(at, begins);
            }
            self.reveal();
            if self.world.beat() >= self.guard_check_at || self.is_reveal_due() {
                self.run_guard();
                let longest = W - self.world.delay;
                let shortest = if self.world.is_slow { longest } else { 1 };
                self.guard_check_at = self.world.beat() + self.world.random.random_range(shortest..=longest);
            }
            if self.world.random.random_bool(0.3) {
                for at in 0..self.families.len() {
                    let id = self.families[at].id.clone();
                    self.world.order(&message(Kind::Conclude(Conclude { id })));
                }
            }
            if self.world.random.random_bool(0.3) {
                self.world.order_again();
            }
            self.world.let_in();
            self.world.tick();
            let now = self.world.beat();
            self.world
                .check(now < LAST_BEAT, "every payment channel eventually closes");
        }
    }

    fn is_any_left(&self) -> bool {
        let mut families = self.families.iter();
        families.any(|family| self.world.payment_channel(&family.id).is_some())
    }

    /// Signs new states until a dispute starts. From then on, or from beat `begins`, the adversary registers arbitrary
    /// states.
    fn use_family(&mut self, at: usize, begins: u64) {
        let family = &mut self.families[at];
        let Some(channel) = self.world.payment_channel(&family.id) else {
            return;
        };
        let (now, delay) = (self.world.beat(), self.world.delay);
        let random = &mut self.world.random;
        if channel.dispute.is_none() {
            let hashes = (0..SECRETS).map(|secret| hash(&preimage(secret)));
            let hashes: Vec<_> = hashes.collect();
            for _ in 0..random.random_range(0..=4) {
                family.agree(random, &hashes, now + delay + 2);
            }
        }
        if (channel.dispute.is_some() || now >= begins) && random.random_bool(0.6) {
            let register = family.any_register(random);
            self.world.order(&message(Kind::Register(register)));
        }
    }

    fn locks(&self) -> impl Iterator<Item = &Lock> {
        self.families.iter().flat_map(Family::all_locks)
    }

    /// The adversary reveals arbitrary preimages around an expiry.
    fn reveal(&mut self) {
        let now = self.world.beat();
        for secret in 0..SECRETS {
            let preimage = preimage(secret);
            let hash = hash(&preimage);
            let is_time = |lock: &Lock| lock.hash == hash && now.abs_diff(lock.expiry) <= 1;
            let is_time = self.locks().any(is_time);
            if is_time && self.world.random.random_bool(0.25) {
                self.world.order(&message(Kind::Reveal(Reveal { preimage })));
            }
        }
    }

    /// Returns whether this is a guard's last chance to reveal a preimage.
    fn is_reveal_due(&self) -> bool {
        let last = self.world.beat() + 1 + self.world.delay;
        self.locks().any(|lock| lock.expiry == last)
    }

    /// Runs the guard's duties.
    fn run_guard(&mut self) {
        let (now, delay) = (self.world.beat(), self.world.delay);
        for family in &mut self.families {
            let Some(part) = family.part else {
                continue;
            };
            let on_chain = self.world.payment_channel(&family.id);
            let dispute = on_chain.and_then(|channel| channel.dispute);
            let shown = dispute.and_then(|dispute| dispute.ledger);
            family.see(shown.as_ref(), now + 1 + delay);
            let mut watched = family.watched();
            if self.fault != Fault::GuardLacksPreimages {
                // A member gives its guard only the preimages of incoming locks.
                let own = watched
                    .ledger
                    .as_ref()
                    .and_then(|signed| canonical::<LedgerState>(&signed.body));
                let locks: Vec<_> = own
                    .iter()
                    .chain(&shown)
                    .flat_map(|ledger| &ledger.locks)
                    .collect();
                let is_incoming = |preimage: &&Bytes| {
                    let is_it = |lock: &&&Lock| lock.hash == hash(preimage) && lock.from() != part;
                    locks.iter().any(|lock| is_it(&lock))
                };
                watched.preimages = self.known.iter().filter(is_incoming).cloned().collect();
            }
            let chain = &self.world.chain;
            for mut kind in chain.read(|state| duties(&watched, state, now, delay).due) {
                if let (Fault::GuardRespondsPartially, Kind::Register(register)) = (self.fault, &mut kind) {
                    let locked: Vec<_> = shown.iter().flat_map(|ledger| &ledger.subs).collect();
                    let is_locked =
                        |own: &ShownSub| own.sub.as_ref().is_some_and(|sub| locked.contains(&sub));
                    register.subs.retain(is_locked);
                }
                self.world.send(kind);
            }
        }
    }

    fn count(&mut self) {
        if self.world.is_broken() {
            return;
        }
        let mut expected: BTreeMap<_, _> = (1..=3)
            .map(|number| (key(number).account(), i128::from(MONEY)))
            .collect();
        for at in 0..self.families.len() {
            let paid = self.paid(at);
            let family = &self.families[at];
            let first = family.params.first.clone().unwrap_or_default();
            for part in [Part::Leader, Part::Follower] {
                let account = family.params.account(part).expect("an account");
                let has = expected.get_mut(&account).expect("one of three");
                *has += i128::from(paid.of(part)[0]) - i128::from(first.of(part)[0]);
            }
        }
        for (account, amount) in expected {
            let has = i128::from(self.world.chain.balance(account));
            self.world
                .check(has == amount, "the payout matches the evidence submitted in time");
        }
    }

    /// Returns the beat at which each secret was revealed, keyed by hash.
    fn revealed(&self) -> BTreeMap<Bytes, u64> {
        let mut revealed = BTreeMap::new();
        for (beat, kind) in &self.world.accepted {
            if let Kind::Reveal(reveal) = kind {
                revealed.entry(hash(&reveal.preimage)).or_insert(*beat);
            }
        }
        revealed
    }

    /// Returns the payout that the rules prescribe for all states registered in time.
    fn paid(&mut self, at: usize) -> Balances {
        let family = &self.families[at];
        let accepted = self.world.accepted.iter().filter_map(|(_, kind)| match kind {
            Kind::Register(register) if register.id == family.id => Some(register),
            _ => None,
        });
        let (newest, subs) = family.newest(accepted);
        let is_new = family.is_newest(&newest, &subs);
        let mut paid = newest.balances.clone().unwrap_or_default();
        for sub in &newest.subs {
            let state = subs.get(&sub_id(&family.id, sub));
            let balances = state.map_or(&sub.first, |state| &state.balances);
            let balances = balances.as_ref().expect("balances");
            paid.leader[0] += balances.leader[0];
            paid.follower[0] += balances.follower[0];
        }
        let revealed = self.revealed();
        let mut are_won = true;
        for lock in &newest.locks {
            let from = Part::try_from(lock.from).expect("a part");
            let in_time = revealed.get(&lock.hash).is_some_and(|beat| *beat < lock.expiry);
            let to = if in_time { other(from) } else { from };
            paid.of_mut(to)[0] += lock.amount;
            let is_known = self.known.iter().any(|preimage| hash(preimage) == lock.hash);
            are_won &= in_time || !is_known || !family.is_guaranteed(lock);
        }
        self.world
            .check(is_new, "no state older than the guard's is paid out");
        self.world
            .check(are_won, "a lock whose preimage the guard has is won");
        paid
    }
}
