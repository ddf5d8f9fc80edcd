//! Payments from, to and through the honest member, alongside sub-channels. The member has a payment channel with each
//! of the adversary's accounts.
//!
//! If the member is honest and its guard checks in time, the member pays only in exchange for receipts, receives its
//! invoice amounts once it has used their preimages, and loses nothing by forwarding payments (`docs/spec/services.md`
//! §2.7).
//!
//! | file | contents |
//! |---|---|
//! | this file | the adversary's actions, and the final check |
//! | `member` | the honest member's actions |
//! | `line` | a payment channel |
//! | `plots` | how the adversary exploits each fault |

mod line;
mod member;
mod plots;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use rand::RngExt as _;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;

use super::Fault;
use super::world::{MONEY, W, World, message};
use line::{FIRST, Line};
use payments::preimages::{Hash, Preimage, hash};
use payments::routes::registry::Locks;
use payments::wire::payments::request::Change;
use payments::wire::payments::{AddLock, CancelLock, OpenSub, Pay, SettleLock, SettleSub};
use state::modules::settlement::states::{Id, sub_id};
use state::testing::key;
use state::wire::settlement::settlement_message::Kind;
use state::wire::settlement::{Balances, Conclude, LedgerState, PaymentChannel, Register, Reveal};

/// Number of secrets that the adversary holds. The secrets for the honest member's invoices are numbered after them.
const SECRETS: u8 = 12;
const INVOICES: u8 = 4;
/// Maximum lifetime of a lock, in beats.
const LOCK_MAX: u64 = 24;
/// Number of recent states that are still useful at the end of a window.
const RECENT: usize = 4;
/// Beat by which every episode has ended.
const LAST_BEAT: u64 = 200;

struct Episode {
    world: World,
    fault: Fault,
    lines: [Line; 2],
    locks: Locks,
    /// Hashes whose preimages the member has.
    known: BTreeSet<Hash>,
    /// The member's outgoing payments. The member owes a payment once it has the receipt.
    own: BTreeMap<Hash, u64>,
    /// Income from the member's invoices whose preimages it has used.
    earned: u64,
    guard_check_at: u64,
    member_check_at: u64,
    /// Whether the member is closing both payment channels.
    is_closing: bool,
}

fn secret(number: u8) -> Preimage {
    [number; 32]
}

/// Returns the hashes of all secrets, ordered by number.
fn all_hashes() -> impl Iterator<Item = Hash> {
    (0..SECRETS + INVOICES).map(|number| hash(&secret(number)))
}

/// Returns the amount of the honest member's invoice with this number.
fn invoice_amount(number: u8) -> u64 {
    u64::from(number % 3) + 2
}

fn lock(hash: Hash, amount: u64, expiry: u64, route: Vec<String>) -> Change {
    Change::AddLock(Box::new(AddLock {
        amount,
        hash: Bytes::copy_from_slice(&hash),
        expiry,
        route,
        ..AddLock::default()
    }))
}

fn settle(preimage: Preimage) -> Change {
    let preimage = Bytes::copy_from_slice(&preimage);
    Change::SettleLock(Box::new(SettleLock { preimage }))
}

fn give_back(hash: &[u8]) -> Change {
    Change::CancelLock(Box::new(CancelLock {
        hash: Bytes::copy_from_slice(hash),
        ..CancelLock::default()
    }))
}

fn pay(amount: u64) -> Change {
    Change::Pay(Pay {
        amount,
        ..Pay::default()
    })
}

fn open_sub(leader: u64, follower: u64) -> Change {
    let first = Balances {
        leader: vec![leader],
        follower: vec![follower],
    };
    Change::OpenSub(Box::new(OpenSub { first: Some(first) }))
}

fn settle_sub(nonce: &Bytes) -> Change {
    Change::SettleSub(Box::new(SettleSub {
        nonce: nonce.clone(),
        last: None,
    }))
}

/// Returns a random payment or sub-channel change, with the sub-channel that it applies to.
fn random_plain_change(random: &mut StdRng, state: &LedgerState) -> (Option<Id>, Change) {
    match (random.random_range(0..10), state.subs.first()) {
        (0..3, None) => {
            let [leader, follower] = [0, 1].map(|least| random.random_range(least..=FIRST / 4));
            (None, open_sub(leader, follower))
        }
        (0..2, Some(sub)) => (None, settle_sub(&sub.nonce)),
        (2..7, Some(sub)) => (Some(sub_id(&state.id, sub)), pay(random.random_range(1..=4))),
        _ => (None, pay(random.random_range(1..=4))),
    }
}

pub(super) fn run(seed: u64, fault: Fault, is_traced: bool) -> Result<(), String> {
    let mut world = World::new(seed, fault, is_traced);
    let leads = [0, 1].map(|_| world.random.random_bool(0.5));
    let beats = world.random.random_range(6..=24);
    let mut episode = Episode::new(world, fault, leads);
    for _ in 0..beats {
        for _ in 0..episode.world.random.random_range(4..=16) {
            episode.step();
        }
        episode.pass_beat();
    }
    episode.close_all();
    episode.count();
    episode.world.end()
}

impl Episode {
    /// `leads` specifies, for each of the adversary's accounts, whether the honest member is the leader of their
    /// payment channel.
    fn new(mut world: World, fault: Fault, leads: [bool; 2]) -> Self {
        let tag = *world.chain.fold.channel();
        let line = |(number, leads)| Line::new([key(1), key(number)], leads, tag, fault);
        let lines = [(2, leads[0]), (3, leads[1])].map(line);
        for line in &lines {
            world.order(&message(Kind::Open(line.opening.clone())));
        }
        Self {
            world,
            fault,
            lines,
            locks: Locks::default(),
            known: BTreeSet::new(),
            own: BTreeMap::new(),
            earned: 0,
            guard_check_at: 0,
            member_check_at: 0,
            is_closing: false,
        }
    }

    fn step(&mut self) {
        let at = self.world.random.random_range(0..self.lines.len());
        // Messages usually arrive in order.
        let index = usize::from(self.world.random.random_bool(0.1));
        match self.world.random.random_range(0..100) {
            0..30 => {
                self.deliver(at, index);
            }
            30..55 => {
                let [refuses, knows] = [0.1, 0.7].map(|often| self.world.random.random_bool(often));
                self.lines[at].deliver_to_partner(index, refuses, knows);
            }
            55..72 => self.adversary_wants(at),
            72..82 => self.want(at),
            82..92 => self.advance_routes(),
            92..94 => {
                let steps = self.lines[at].reconnect();
                self.take(at, steps);
            }
            94 => self.close(at),
            _ => self.attack(at),
        }
    }

    /// Returns a payment channel's record on the ordering channel.
    fn on_chain(&self, at: usize) -> Option<PaymentChannel> {
        self.world.payment_channel(&self.lines[at].id)
    }

    /// The adversary pays, is paid, or refunds a payment.
    fn adversary_wants(&mut self, at: usize) {
        let (now, line) = (self.world.beat(), &mut self.lines[at]);
        let state = line.member.complete().clone();
        let own = line.member.record().part();
        let incoming: Vec<_> = state.locks.iter().filter(|lock| lock.from() == own).collect();
        let random = &mut self.world.random;
        let (sub, change) = match (random.random_range(0..100), incoming.choose(random)) {
            (0..30, _) => {
                let number = random.random_range(0..SECRETS + INVOICES);
                let expiry = now + random.random_range(3..=LOCK_MAX);
                let hash = hash(&secret(number));
                if number >= SECRETS {
                    (None, lock(hash, invoice_amount(number), expiry, Vec::new()))
                } else {
                    let (amount, route) = (random.random_range(1..=5), vec!["the other one".to_owned()]);
                    (None, lock(hash, amount, expiry, route))
                }
            }
            (30..55, Some(lock)) => {
                let mut secrets = (0..SECRETS).map(secret);
                let shown = secrets.find(|secret| lock.hash == hash(secret)[..]);
                (None, shown.map_or_else(|| give_back(&lock.hash), settle))
            }
            (55..68, Some(lock)) => (None, give_back(&lock.hash)),
            _ => random_plain_change(random, &state),
        };
        line.partner_wants(sub.as_ref(), change, false);
    }

    fn attack(&mut self, at: usize) {
        match self.world.random.random_range(0..100) {
            0..30 => {
                let is_disputed = self.on_chain(at).is_some_and(|channel| channel.dispute.is_some());
                if is_disputed || self.world.random.random_bool(0.1) {
                    self.show(at, usize::MAX);
                }
            }
            30..45 => {
                let id = self.lines[at].id.clone();
                self.world.order(&message(Kind::Conclude(Conclude { id })));
            }
            45..90 => self.reveal(),
            _ => {
                self.world.order_again();
            }
        }
    }

    /// The adversary registers one of the latest states, with some sub-channel states.
    fn show(&mut self, at: usize, recent: usize) {
        let (line, random) = (&self.lines[at], &mut self.world.random);
        let count = random.random_range(0..=2);
        let subs = line.held_subs.sample(random, count).cloned().collect();
        let newest = &line.held[line.held.len().saturating_sub(recent)..];
        let register = line.show(newest.choose(random), subs);
        self.order(register);
    }

    fn order(&mut self, register: Register) {
        self.world.order(&message(Kind::Register(register)));
    }

    /// The adversary reveals its secrets at the worst moment: around the expiry of their locks.
    fn reveal(&mut self) {
        let now = self.world.beat();
        for number in 0..SECRETS {
            let mut channel_locks = self.locks.case(&hash(&secret(number))).places.into_iter();
            let is_time = channel_locks.any(|(_, channel_lock)| now.abs_diff(channel_lock.lock.expiry) <= 1);
            if is_time && self.world.random.random_bool(0.3) {
                self.reveal_one(number);
            }
        }
    }

    fn reveal_one(&mut self, number: u8) {
        let preimage = Bytes::copy_from_slice(&secret(number));
        self.world.order(&message(Kind::Reveal(Reveal { preimage })));
    }

    /// Returns all preimages that have been revealed on the channel.
    fn revealed(&self) -> Vec<Preimage> {
        let accepted = self.world.accepted.iter();
        let revealed = accepted.filter_map(|(_, kind)| match kind {
            Kind::Reveal(reveal) => Preimage::try_from(&reveal.preimage[..]).ok(),
            _ => None,
        });
        revealed.collect()
    }

    fn pass_beat(&mut self) {
        let (now, distance) = (self.world.beat(), W - self.world.delay);
        let is_guard_due = now >= self.guard_check_at;
        let is_member_due = now >= self.member_check_at || self.is_closing;
        for at in 0..self.lines.len() {
            self.guard(at, !is_guard_due && !self.lines[at].is_closing);
            if is_member_due {
                self.check_channel(at);
            }
        }
        let random = &mut self.world.random;
        if is_guard_due {
            self.guard_check_at = now + random.random_range(1..=distance);
        }
        if is_member_due {
            self.member_check_at = now + random.random_range(1..=distance);
        }
        self.reveal();
        self.show_at_the_end();
        self.world.let_in();
        self.show_at_the_end();
        self.world.tick();
    }

    /// If a window ends now, registers a state that cannot be refuted in time.
    fn show_at_the_end(&mut self) {
        let now = self.world.beat();
        for at in 0..self.lines.len() {
            let dispute = self.on_chain(at).and_then(|channel| channel.dispute);
            if dispute.is_some_and(|dispute| dispute.end == now) {
                for _ in 0..self.world.random.random_range(0..=2) {
                    self.show(at, RECENT);
                }
            }
        }
    }

    /// The honest member closes everything.
    fn close_all(&mut self) {
        self.is_closing = true;
        while !self.world.is_broken() && (0..self.lines.len()).any(|at| self.on_chain(at).is_some()) {
            for _ in 0..2 {
                let at = self.world.random.random_range(0..self.lines.len());
                self.attack(at);
            }
            self.advance_routes();
            self.pass_beat();
            let now = self.world.beat();
            self.world
                .check(now < LAST_BEAT, "every payment channel eventually closes");
        }
    }

    /// Compares the member's final balance with its guaranteed minimum.
    fn count(&mut self) {
        let revealed: BTreeSet<_> = self.revealed().iter().map(hash).collect();
        let has_receipt = |hash: &Hash| self.known.contains(hash) || revealed.contains(hash);
        let paid = self.own.iter().filter(|(hash, _)| has_receipt(hash));
        let paid: u64 = paid.map(|(_, amount)| *amount).sum();
        let by_payments: i128 = self.lines.iter().map(Line::guaranteed_income).sum();
        let guaranteed = i128::from(MONEY) + by_payments + i128::from(self.earned) - i128::from(paid);
        let has = i128::from(self.world.chain.balance(key(1).account()));
        let lost = guaranteed - has;
        self.world
            .check(lost <= 0, &format!("the honest member has lost {lost}"));
    }
}
