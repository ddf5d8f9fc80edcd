//! The honest member. It uses the real rules, and it learns preimages, updates the guard and signs in the same order as
//! a real agent.

use bytes::Bytes;
use rand::RngExt as _;
use tokio::sync::oneshot;

use super::{
    Episode, LOCK_MAX, SECRETS, all_hashes, give_back, invoice_amount, lock, random_plain_change, secret,
    settle,
};
use crate::adversary::Fault;
use payments::PaymentError;
use payments::pair::{HashFacts, PairContext, Steps, hash_of};
use payments::preimages::{Hash, Preimage, hash};
use payments::routes::next::{Facts, LockAction};
use payments::routes::registry::{ChannelLock, HashLocks};
use payments::watch::duties::duties;
use payments::wire::payments::Request;
use payments::wire::payments::pair_message::Kind as Message;
use payments::wire::payments::request::Change;
use state::modules::clock;
use state::modules::settlement::revealed_at;
use state::modules::settlement::states::Id;
use state::testing::EURO;
use state::wire::settlement::settlement_message::Kind;

impl Episode {
    /// Returns the member's context for a change in a payment channel.
    fn context(&self, at: usize, requests: &[Request]) -> PairContext {
        let line = &self.lines[at];
        let named = requests
            .iter()
            .filter_map(|request| hash_of(request.change.as_ref()?));
        let hashes: Vec<_> = line.member.hashes().into_iter().chain(named).collect();
        let registry = self.locks.hold();
        self.world.chain.read(|state| {
            let about = |hash: Hash| {
                let about = HashFacts {
                    revealed: revealed_at(state, &hash),
                    is_known: self.known.contains(&hash),
                    ..registry.about(&hash, &line.id)
                };
                (hash, about)
            };
            PairContext {
                now: clock::beat(state),
                delay: self.world.delay,
                lock_max: LOCK_MAX,
                hashes: hashes.into_iter().map(about).collect(),
                ..PairContext::default()
            }
        })
    }

    /// Delivers the message at this index to the member. If the message contains a preimage for the member's funds, the
    /// member first stores the preimage and sends it to the guards. Returns false if the index is out of range.
    pub(super) fn deliver(&mut self, at: usize, index: usize) -> bool {
        let Some((sub, kind)) = self.lines[at].take_message(index) else {
            return false;
        };
        let requests = match &kind {
            Message::Ask(ask) => ask.requests.clone(),
            Message::Propose(propose) => propose.changes.clone(),
            _ => Vec::new(),
        };
        for request in &requests {
            if let Some(Change::SettleLock(shown)) = &request.change
                && let Ok(preimage) = Preimage::try_from(&shown.preimage[..])
                && self
                    .channel_lock(at, &hash(&preimage))
                    .is_some_and(|index| !index.lock.is_incoming)
            {
                self.learn(preimage);
            }
        }
        let context = self.context(at, &requests);
        let steps = self.lines[at].member.received(sub.as_ref(), kind, &context);
        self.take(at, steps);
        true
    }

    fn channel_lock(&self, at: usize, hash: &Hash) -> Option<ChannelLock> {
        let mut channel_locks = self.locks.case(hash).places.into_iter();
        let here = channel_locks.find(|(id, _)| *id == self.lines[at].id);
        here.map(|(_, channel_lock)| channel_lock)
    }

    /// Gives the preimage to the guard of each payment channel that has a matching lock. Each guard then checks the
    /// channel immediately.
    fn learn(&mut self, preimage: Preimage) {
        let hash = hash(&preimage);
        if !self.known.insert(hash) || self.fault == Fault::GuardLacksPreimages {
            return;
        }
        for at in 0..self.lines.len() {
            if self
                .channel_lock(at, &hash)
                .is_some_and(|channel_lock| channel_lock.lock.is_incoming)
            {
                let preimages = &mut self.lines[at].watched.preimages;
                preimages.push(Bytes::copy_from_slice(&preimage));
                self.guard(at, true);
            }
        }
    }

    /// Applies the steps, and continues with the member's pending requests.
    pub(super) fn take(&mut self, at: usize, mut steps: Steps) {
        let context = self.context(at, &[]);
        steps.add(self.lines[at].member.go_on(&context));
        let own = self.lines[at].member.record().part;
        for request in &steps.ledger.decided {
            self.world.trace(|| format!("payment channel {at}: {request:?}"));
            if let Some(Change::AddLock(lock)) = &request.change
                && request.part == own
                && let Ok(hash) = Hash::try_from(&lock.hash[..])
            {
                if request.is_refused() {
                    self.locks
                        .tell_payers(&hash, &Err(PaymentError::InsufficientFunds));
                } else {
                    self.locks.has_paid(&hash);
                }
            }
        }
        let is_newer = steps.ledger.is_newer || steps.subs.values().any(|step| step.is_newer);
        let must_close = steps.ledger.must_close;
        self.lines[at].apply_steps(steps);
        let line = &self.lines[at];
        self.locks
            .set(&line.id, !line.member.is_over(), line.member.locks());
        if is_newer {
            self.guard(at, false);
        }
        if must_close {
            self.close(at);
        }
    }

    pub(super) fn request(&mut self, at: usize, sub: Option<&Id>, change: Change) {
        if self.lines[at].member.request(sub, change).is_ok() {
            self.take(at, Steps::default());
        }
    }

    /// Performs the member's duties as payer, recipient and intermediary.
    pub(super) fn advance_routes(&mut self) {
        for preimage in self.revealed() {
            if !self.locks.case(&hash(&preimage)).places.is_empty() {
                self.learn(preimage);
            }
        }
        for hash in self.locks.take_changed(true) {
            let case = self.locks.case(&hash);
            let facts = self.facts(&hash, &case);
            if case.is_paid && (facts.is_known || facts.outgoing.is_none()) {
                self.locks.tell_payers(&hash, &Err(PaymentError::Stopping)); // no receiver is waiting
            }
            for (id, channel_lock) in case.places {
                let at = usize::from(self.lines[0].id != id);
                let next = LockAction::of(&channel_lock.lock, &facts);
                // Even if no more states are signed, the ordering channel still pays the invoice amount.
                let is_needed =
                    channel_lock.is_open || (next == LockAction::Accept && self.on_chain(at).is_some());
                if channel_lock.lock.is_incoming && is_needed {
                    self.execute(at, hash, &channel_lock, &next);
                }
            }
        }
    }

    fn facts(&self, hash: &Hash, case: &HashLocks) -> Facts {
        let number = all_hashes().position(|other| other == *hash);
        let invoice = number.and_then(|number| u8::try_from(number).ok());
        let invoice = invoice.filter(|number| *number >= SECRETS);
        Facts {
            now: self.world.beat(),
            delay: self.world.delay,
            revealed: self.world.chain.read(|state| revealed_at(state, hash)),
            is_known: self.known.contains(hash),
            invoice: invoice.map(|number| (EURO.to_owned(), invoice_amount(number))),
            outgoing: case.outgoing(),
            why: case.why.clone(),
        }
    }

    fn execute(&mut self, at: usize, hash: Hash, channel_lock: &ChannelLock, next: &LockAction) {
        match next {
            LockAction::Wait => {}
            LockAction::Accept => {
                self.earned += channel_lock.lock.amount;
                self.learn(preimage_of(&hash));
            }
            LockAction::Settle => self.request(at, None, settle(preimage_of(&hash))),
            LockAction::GiveBack(_) => self.request(at, None, give_back(&hash)),
            LockAction::PassOn => {
                self.locks.note_return(&hash, "it came back");
                // Whatever the request, the member must refuse a lock that expires after the incoming lock.
                let later = self.world.random.random_range(0..=6);
                let expiry = (channel_lock.lock.expiry + 2).saturating_sub(later);
                let lock = lock(hash, channel_lock.lock.amount, expiry, Vec::new());
                self.request(1 - at, None, lock);
            }
        }
    }

    /// Pays directly, pays one of the adversary's invoices, or uses sub-channels.
    pub(super) fn want(&mut self, at: usize) {
        let state = self.lines[at].member.complete().clone();
        let random = &mut self.world.random;
        if random.random_bool(0.6) {
            let (sub, change) = random_plain_change(random, &state);
            self.request(at, sub.as_ref(), change);
            return;
        }
        let hash = hash(&secret(random.random_range(0..SECRETS)));
        let amount = random.random_range(1..=5);
        let later = random.random_range(3..=LOCK_MAX);
        let (payer, _) = oneshot::channel();
        if !self.locks.begin_paying(&hash, (EURO, amount), payer) {
            return;
        }
        let most = self.own.entry(hash).or_insert(0);
        *most = amount.max(*most);
        let change = lock(hash, amount, self.world.beat() + later, Vec::new());
        if self.lines[at].member.request(None, change).is_ok() {
            self.take(at, Steps::default());
        } else {
            self.locks
                .tell_payers(&hash, &Err(PaymentError::InsufficientFunds));
        }
    }

    /// Runs the guard's duties. Preimages have their own deadlines, which the guard tracks.
    pub(super) fn guard(&mut self, at: usize, only_reveals: bool) {
        let (now, delay) = (self.world.beat(), self.world.delay);
        let watched = &self.lines[at].watched;
        let due = self
            .world
            .chain
            .read(|state| duties(watched, state, now, delay).due);
        for kind in due {
            if !only_reveals || matches!(kind, Kind::Reveal(_)) {
                self.world.send(kind);
            }
        }
    }

    /// Requests a unilateral close, at most once and only if there is no dispute yet.
    pub(super) fn close(&mut self, at: usize) {
        let is_open = self.on_chain(at).is_some_and(|channel| channel.dispute.is_none());
        let line = &mut self.lines[at];
        if is_open && !line.is_closing {
            let register = line.close();
            self.locks.set(&line.id, false, line.member.locks());
            self.world.send(Kind::Register(register));
        }
    }

    /// Checks the status of the member's payment channel.
    pub(super) fn check_channel(&mut self, at: usize) {
        if self.on_chain(at).is_none_or(|channel| channel.dispute.is_some()) {
            let line = &mut self.lines[at];
            line.member.stop();
            self.locks.set(&line.id, false, line.member.locks());
        } else if self.is_closing {
            self.close(at);
        }
    }
}

fn preimage_of(wanted: &Hash) -> Preimage {
    let number = all_hashes().position(|hash| hash == *wanted);
    let number = number.and_then(|number| u8::try_from(number).ok());
    secret(number.expect("one of the secrets"))
}
