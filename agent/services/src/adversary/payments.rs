//! Payments between an honest member and the adversary, in several payment channels concurrently.
//!
//! If the member is honest and its guard checks in time, two properties hold. The member receives at least its lowest
//! balance among the latest complete state and any newer states that it has signed. A unilateral close takes no longer
//! than `docs/spec/services.md` §2.5 allows. In some episodes, the member receives no new blocks for a while.

use std::ops::Range;

use bytes::Bytes;
use prost::Message as _;
use rand::RngExt as _;

use super::Fault;
use super::member::Member;
use super::partner::{Partner, random_change};
use super::world::{MONEY, W, World, message, sign};
use payments::pair::{PairContext, Step};
use payments::watch::duties::duties;
use state::fold::Code;
use state::modules::asset;
use state::modules::settlement::states::OPEN;
use state::testing::{EURO, envelope, key};
use state::wire::asset::{AssetMessage, Order, Transfer, asset_message};
use state::wire::settlement::settlement_message::Kind;
use state::wire::settlement::{Balances, Conclude, Dispute, Params, PaymentChannel};

/// Maximum number of payment channels per episode.
const LINES_MAX: usize = 3;
/// Beat by which every episode has ended.
const LAST_BEAT: u64 = 200;

/// Both sides of a payment channel.
struct Line {
    member: Member,
    partner: Partner,
}

struct Episode {
    world: World,
    fault: Fault,
    lines: Vec<Line>,
    /// The beats at which the guard and the member next check the channel.
    guard_check_at: u64,
    member_check_at: u64,
    /// The beat of the member's last check.
    last_check: u64,
    /// Beats during which the member receives no new blocks.
    cut_off: Range<u64>,
    /// Total spent in transfers.
    spent: u64,
    /// Whether the member is closing all its payment channels.
    is_closing: bool,
}

pub(super) fn run(seed: u64, fault: Fault, is_traced: bool) -> Result<(), String> {
    play(seed, fault, is_traced).end()
}

pub(super) fn play(seed: u64, fault: Fault, is_traced: bool) -> World {
    let mut world = World::new(seed, fault, is_traced);
    let (lines, beats) = (
        world.random.random_range(1..=LINES_MAX),
        world.random.random_range(4..=20),
    );
    let loses_disk = world.random.random_bool(0.2);
    let lost = world.random.random_range(0..beats);
    let cut_off = if world.random.random_bool(0.2) {
        // Start early enough that a payment channel can be closed and paid out while the member is cut off.
        world.random.random_range(0..=beats / 3)
    } else {
        LAST_BEAT
    };
    let mut episode = Episode {
        guard_check_at: world.random.random_range(0..=W - world.delay),
        member_check_at: world.random.random_range(0..=W - world.delay),
        last_check: 0,
        cut_off: cut_off..cut_off + 3 * W,
        world,
        fault,
        lines: Vec::new(),
        spent: 0,
        is_closing: false,
    };
    for _ in 0..lines {
        episode.offer();
    }
    for beat in 0..beats {
        if loses_disk && beat == lost {
            episode.restore();
        }
        for _ in 0..episode.world.random.random_range(1..=5) {
            episode.step();
        }
        episode.pass_beat();
        if episode.world.is_broken() {
            return episode.world;
        }
    }
    episode.close_all();
    episode.count();
    episode.world
}

impl Episode {
    /// Both parties sign a payment channel, which anyone can then open.
    fn offer(&mut self) {
        let now = self.world.beat();
        let tag = *self.world.chain.fold.channel();
        let random = &mut self.world.random;
        let (own, other) = (key(1), key(random.random_range(2..=3)));
        let keys = if random.random_bool(0.5) {
            [&own, &other]
        } else {
            [&other, &own]
        };
        let params = Params {
            channel: Bytes::copy_from_slice(&tag.0),
            leader: keys[0].account().to_bytes(),
            follower: keys[1].account().to_bytes(),
            assets: vec![EURO.to_owned()],
            first: Some(Balances {
                leader: vec![random.random_range(0..=12)],
                follower: vec![random.random_range(1..=12)],
            }),
            window: W,
            open_until: now + random.random_range(2..=20),
            nonce: Bytes::copy_from_slice(&self.lines.len().to_be_bytes()),
            ..Params::default()
        };
        let opening = sign(keys, &tag, OPEN, &params);
        let partner = Partner::new(other, tag, params.clone());
        let member = Member::new(own, params, opening, self.fault);
        self.lines.push(Line { member, partner });
    }

    fn was_opened(&self, at: usize) -> bool {
        let opening = &self.lines[at].member.opening;
        let mut accepted = self.world.accepted.iter();
        accepted.any(|(_, kind)| matches!(kind, Kind::Open(open) if open == opening))
    }

    fn open(&mut self, at: usize) {
        let opening = self.lines[at].member.opening.clone();
        self.world.order(&message(Kind::Open(opening)));
    }

    fn any_line(&mut self) -> usize {
        self.world.random.random_range(0..self.lines.len())
    }

    fn step(&mut self) {
        let at = self.any_line();
        let roll = self.world.random.random_range(0..100);
        match roll {
            0..70 if !self.was_opened(at) => self.open(at),
            0..25 => self.want(at),
            25..72 => self.adversary_step(at),
            72..75 => self.transfer(),
            75 if self.is_open(at) => self.close(at),
            76..80 => self.lines[at].member.back_up(),
            80..82 if self.lines.len() < LINES_MAX && !self.is_closing => self.offer(),
            _ => self.attack(at),
        }
    }

    /// Returns the payment channel's record on the ordering channel.
    fn on_chain(&self, at: usize) -> Option<PaymentChannel> {
        self.world.payment_channel(&self.lines[at].member.id())
    }

    fn is_open(&self, at: usize) -> bool {
        self.on_chain(at).is_some_and(|channel| channel.dispute.is_none())
    }

    fn dispute(&self, at: usize) -> Option<Dispute> {
        self.on_chain(at)?.dispute
    }

    /// The honest member requests a payment or a cooperative close.
    fn want(&mut self, at: usize) {
        let change = random_change(&mut self.world.random);
        let pair = &mut self.lines[at].member.pair;
        if pair.request(None, change).is_ok() {
            let step = pair.go_on(&PairContext::default()).ledger;
            self.take(at, &step);
        }
    }

    /// The adversary sends a message. A slow adversary stays silent during a dispute, since each new state would wake
    /// the guard.
    fn adversary_step(&mut self, at: usize) {
        if (self.world.is_slow && self.dispute(at).is_some()) || !self.is_current() {
            return;
        }
        let Line { member, partner } = &mut self.lines[at];
        if let Some(kind) = partner.next_message(&mut self.world.random, &member.pair) {
            let step = member.pair.received(None, kind, &PairContext::default()).ledger;
            self.take(at, &step);
        }
    }

    /// Returns whether the member can rely on its replica. If not, a payment channel may already have been paid out.
    fn is_current(&self) -> bool {
        let age = self.world.beat() - self.last_check;
        age <= W - self.world.delay || self.fault == Fault::AcceptsOutdated
    }

    /// The honest member applies a step, in the order specified in §2.6. The guard also checks the channel when it
    /// receives a state, because the member may not have seen a dispute yet.
    fn take(&mut self, at: usize, step: &Step) {
        let Line { member, partner } = &mut self.lines[at];
        let is_newer = member.apply_step(step, self.fault);
        for kind in &step.send {
            partner.receive(kind);
        }
        if is_newer && self.fault != Fault::GuardWaits {
            self.guard(at);
        }
        if step.must_close && self.is_open(at) {
            self.close(at);
        }
    }

    /// Runs the guard's duties.
    fn guard(&mut self, at: usize) {
        let member = &self.lines[at].member;
        let (now, delay) = (self.world.beat(), self.world.delay);
        let chain = &self.world.chain;
        let due = chain.read(|state| duties(&member.watched, state, now, delay).due);
        for kind in due {
            self.world.send(kind);
        }
    }

    /// The member checks the status of its payment channel.
    fn check_channel(&mut self, at: usize) {
        if !self.was_opened(at) {
            return;
        }
        if !self.is_open(at) {
            self.lines[at].member.pair.stop();
        } else if self.is_closing {
            self.close(at);
        }
    }

    /// The member requests a close, at most once.
    fn close(&mut self, at: usize) {
        let member = &mut self.lines[at].member;
        if member.decided.is_none() {
            let register = member.close(self.world.beat());
            self.world.send(Kind::Register(register));
        }
    }

    /// Makes a transfer, which must execute only once even if it is replayed.
    fn transfer(&mut self) {
        let (own, other) = (key(1), key(2));
        let chain = &self.world.chain;
        let transfer = Transfer {
            number: chain.read(|state| asset::next_order(state, own.account())),
            to: other.account().to_bytes(),
            asset: EURO.to_owned(),
            amount: self.world.random.random_range(1..=3),
            note: String::new(),
        };
        let body = Bytes::from(transfer.encode_to_vec());
        let order = Order {
            account: own.account().to_bytes(),
            signature: own.sign(asset::TRANSFER, chain.fold.channel(), &body),
            body,
        };
        let message = AssetMessage {
            kind: Some(asset_message::Kind::Transfer(order)),
        };
        if self.world.order(&envelope("north", asset::NAME, &message)) == Code::Ok {
            self.spent += transfer.amount;
        }
    }

    /// Simulates a lost disk. A guard has the latest states, so the member closes everything with them and signs
    /// nothing more.
    fn restore(&mut self) {
        self.world.trace(|| "the member loses its disk".to_owned());
        for Line { member, .. } in &mut self.lines {
            if self.fault == Fault::RestoredMemberContinues {
                member.resume_from_backup();
            } else {
                member.pair.stop();
            }
        }
        self.is_closing = self.fault != Fault::RestoredMemberContinues;
    }

    fn attack(&mut self, at: usize) {
        let id = self.lines[at].member.id();
        match self.world.random.random_range(0..100) {
            0..45 => {
                // Sometimes delay the registration; otherwise the episode would contain few payments.
                if self.dispute(at).is_some() || self.world.random.random_bool(0.25) {
                    self.show(at);
                }
            }
            45..55 => {
                self.world.order(&message(Kind::Conclude(Conclude { id })));
            }
            55..65 => self.open(at),
            65..68 => self.world.make_money(),
            _ => self.world.order_again(),
        }
    }

    fn show(&mut self, at: usize) {
        let Line { member, partner } = &self.lines[at];
        let register = partner.show(&mut self.world.random, &member.pair);
        self.world.order(&message(Kind::Register(register)));
    }

    /// If a window ends now, registers a state that may be too late to refute.
    fn show_at_the_end(&mut self) {
        let now = self.world.beat();
        for at in 0..self.lines.len() {
            let ends = self.dispute(at).is_some_and(|dispute| dispute.end == now);
            if ends && self.world.random.random_bool(0.5) {
                let register = self.lines[at].partner.show_newest(&mut self.world.random);
                self.world.order(&message(Kind::Register(register)));
            }
        }
    }

    fn pass_beat(&mut self) {
        self.run_checks();
        self.show_at_the_end();
        self.world.let_in();
        self.show_at_the_end();
        self.world.tick();
        self.check_times();
    }

    /// The guard and the member each check the channel when due. A member that is closing checks at every beat.
    fn run_checks(&mut self) {
        let (now, distance) = (self.world.beat(), W - self.world.delay);
        let is_guard_due = now >= self.guard_check_at;
        let is_member_due = (now >= self.member_check_at && !self.cut_off.contains(&now)) || self.is_closing;
        for at in 0..self.lines.len() {
            if is_guard_due || self.lines[at].member.decided.is_some() {
                self.guard(at);
            }
            if is_member_due {
                self.check_channel(at);
            }
        }
        let random = &mut self.world.random;
        if is_member_due {
            self.last_check = now;
            self.member_check_at = now + random.random_range(1..=distance);
        }
        if is_guard_due {
            let shortest = if self.world.is_slow { distance } else { 1 };
            let late = u64::from(self.fault == Fault::GuardChecksLate);
            self.guard_check_at = now + random.random_range(shortest..=distance) + late;
            // The best moment to register an old state.
            if random.random_bool(0.3) {
                let at = self.any_line();
                self.show(at);
            }
        }
    }

    /// Checks that a unilateral close takes at most W + 2 D + 1 beats.
    fn check_times(&mut self) {
        let longest = W + 2 * self.world.delay + 1;
        let now = self.world.beat();
        for at in 0..self.lines.len() {
            let decided = self.lines[at].member.decided;
            let is_late = decided.is_some_and(|decided| now > decided + longest);
            let is_gone = !is_late || self.on_chain(at).is_none();
            self.world.check(is_gone, "a unilateral close ends in time");
        }
    }

    /// The honest member closes all payment channels, including those that the adversary opens only now.
    fn close_all(&mut self) {
        self.is_closing = true;
        let until = self.lines.iter().map(|line| line.member.params.open_until);
        let until = until.max().unwrap_or(0);
        while !self.world.is_broken() && (self.world.beat() <= until || self.is_any_left()) {
            for act in [Self::attack, Self::adversary_step] {
                if self.world.random.random_bool(0.4) {
                    let at = self.any_line();
                    act(self, at);
                }
            }
            self.pass_beat();
            let now = self.world.beat();
            self.world
                .check(now < LAST_BEAT, "every payment channel eventually closes");
        }
    }

    fn is_any_left(&self) -> bool {
        (0..self.lines.len()).any(|at| self.on_chain(at).is_some())
    }

    /// Compares the member's final balance with its guaranteed minimum.
    fn count(&mut self) {
        let opened = (0..self.lines.len()).filter(|at| self.was_opened(*at));
        let gained: i128 = opened
            .map(|at| self.lines[at].member.least() - self.lines[at].member.first())
            .sum();
        let guaranteed = i128::from(MONEY) - i128::from(self.spent) + gained;
        let has = i128::from(self.world.chain.balance(key(1).account()));
        let lost = guaranteed - has;
        self.world
            .check(lost <= 0, &format!("the honest member has lost {lost}"));
    }
}
