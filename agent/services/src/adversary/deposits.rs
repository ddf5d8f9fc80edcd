//! Voters observe deposits on an external chain that reorganises. Some go offline or leave the config, and one may be
//! dishonest.
//!
//! In the end, each deposit that remains on the external chain is credited once. Nothing else is credited, unless the
//! external chain itself misled too many voters.

use std::collections::BTreeSet;

use bytes::Bytes;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};

use super::faults::{Fault, decide};
use super::outside::{Listener, Outside, id, item};
use state::modules::resolution::testing::{ETHER, EXPIRY, channel, config_without, take_back, vote};
use state::modules::resolution::{attempt, cast, done_in, standing};
use state::modules::{Rules, asset, clock, setup};
use state::testing::{Chain, ORGS, key, tick};
use state::wire::resolution::{Cast, Item, Waiting};
use votes::{EventState, Step};

/// Maximum delay between sending a message and its inclusion in a block.
const DELAY: u64 = 2;
/// Time within which an online voter's current vote reaches the channel.
const MARGIN: u64 = DELAY + 2;
/// Number of blocks after the last fault.
const QUIET_BLOCKS: u64 = 150;
/// Numbers of deposits that were never made.
const FALSE: std::ops::Range<u8> = 200..203;

struct Voter {
    name: &'static str,
    is_honest: bool,
    is_awake: bool,
    listener: Listener,
}

/// A voter, a resolution id, and the vote cast.
type Word = (&'static str, Bytes, Cast);

/// A message in flight, with its arrival time.
struct Sent {
    at: u64,
    word: Word,
    envelope: Bytes,
}

struct Episode {
    chain: Chain,
    random: StdRng,
    fault: Fault,
    outside: Outside,
    voters: Vec<Voter>,
    sent: Vec<Sent>,
    old: Vec<Bytes>,
    gone: Vec<&'static str>,
    /// Number of blocks so far.
    now: u64,
    credited: BTreeSet<u8>,
    is_traced: bool,
}

pub(super) fn run(seed: u64, fault: Fault, is_traced: bool) -> Result<(), String> {
    let mut random = StdRng::seed_from_u64(seed);
    let mut chain = channel(Rules::default(), &ORGS.map(|name| (name, 1)));
    fault.plant(&mut chain);
    let dishonest = random.random_range(0..2 * ORGS.len());
    let voter = |(index, name): (usize, &'static str)| Voter {
        name,
        is_honest: index != dishonest,
        is_awake: true,
        listener: Listener::default(),
    };
    let mut episode = Episode {
        voters: ORGS.into_iter().enumerate().map(voter).collect(),
        chain,
        random,
        fault,
        outside: Outside::default(),
        sent: Vec::new(),
        old: Vec::new(),
        gone: Vec::new(),
        now: 0,
        credited: BTreeSet::new(),
        is_traced,
    };
    episode.go()
}

fn holds(holds: bool, property: &str) -> Result<(), String> {
    if holds { Ok(()) } else { Err(property.to_owned()) }
}

impl Episode {
    fn go(&mut self) -> Result<(), String> {
        let last = self.random.random_range(10..40);
        while self.now < last + QUIET_BLOCKS {
            let is_fault_free = self.now >= last;
            if is_fault_free {
                self.voters.iter_mut().for_each(|voter| voter.is_awake = true);
                self.change_config(Vec::new());
            } else {
                self.disturb();
            }
            self.outside.mine(&mut self.random, is_fault_free);
            for at in 0..self.voters.len() {
                self.send_votes(at);
            }
            self.order();
            if !self.count()? {
                return Ok(()); // too many voters were misled
            }
            self.check_votes()?;
            if is_fault_free && self.is_settled() {
                return self.check_money();
            }
            self.now += 1;
        }
        Err("every deposit is eventually credited".to_owned())
    }

    /// Randomly takes a voter offline or online, or moves it out of or back into the config.
    fn disturb(&mut self) {
        if self.random.random_bool(0.2) {
            let at = self.random.random_range(0..self.voters.len());
            self.voters[at].is_awake ^= true;
        }
        if self.random.random_bool(0.1) {
            let random = &mut self.random;
            let gone = ORGS.into_iter().skip(1).filter(|_| random.random_bool(0.4));
            let gone = gone.take(2).collect();
            self.change_config(gone);
        }
    }

    fn change_config(&mut self, gone: Vec<&'static str>) {
        if gone != self.gone {
            let sequence = self.chain.config.sequence().0 + 1;
            self.chain.config = config_without(&gone, sequence);
            self.gone = gone;
        }
    }

    /// Sends a voter's current votes. They are ordered after a short delay.
    fn send_votes(&mut self, at: usize) {
        let (fault, now) = (self.fault, self.now);
        let Voter {
            name,
            is_honest,
            is_awake,
            listener,
        } = &mut self.voters[at];
        let name = *name;
        if !*is_awake || self.gone.contains(&name) {
            listener.since.values_mut().for_each(|since| *since = now);
            return;
        }
        if !*is_honest {
            return self.send_byzantine_votes(name);
        }
        listener.listen(&self.outside, (fault, now), &mut self.random);
        let events = listener.events.clone();
        let (term, beat) = (self.term(name), self.chain.beat());
        for (id, event) in events {
            let known = self
                .chain
                .read(|state| EventState::read(state, &id, (name, term), beat));
            match decide(fault, &event, &known) {
                Step::Rest => {}
                Step::Forget => drop(self.voters[at].listener.events.remove(&id)),
                Step::Say(cast) => {
                    let event = Waiting {
                        vote: Some(cast),
                        ..event
                    };
                    self.send((name, id.clone(), cast), &event);
                    self.voters[at].listener.events.insert(id, event);
                }
            }
        }
    }

    /// Returns the term of a voter that is in the config.
    fn term(&self, name: &str) -> Option<u64> {
        let config = &self.chain.config;
        let voter = self
            .chain
            .read(|state| standing(state, &setup::current(state), config, name));
        voter.has_vote().then_some(voter.term)
    }

    fn send(&mut self, word: Word, event: &Waiting) {
        if self.sent.iter().any(|sent| sent.word == word) {
            return; // already in flight
        }
        let (name, id, cast) = &word;
        let envelope = if cast.is_taken_back {
            take_back(name, id, cast.turn)
        } else {
            let item = Item {
                r#type: event.r#type.clone(),
                body: event.body.clone(),
                attempt: cast.attempt,
                turn: cast.turn,
                ..Item::default()
            };
            vote(name, cast.term, vec![item])
        };
        let at = self.now + self.random.random_range(0..=DELAY);
        self.sent.push(Sent { at, word, envelope });
    }

    /// Votes for both real and fake deposits, and withdraws votes for either.
    fn send_byzantine_votes(&mut self, name: &'static str) {
        let Some(term) = self.term(name) else {
            return;
        };
        let number = match self.random.random_range(0..4) {
            0 | 1 => self.random.random_range(FALSE),
            2 if self.outside.deposits > 0 => self.random.random_range(0..self.outside.deposits),
            _ => return,
        };
        let (id, beat) = (id(number), self.chain.beat());
        let (attempt, kept) = self
            .chain
            .read(|state| (attempt(state, &id), cast(state, &id, name)));
        let turn = kept.turn + 1;
        let envelope = if self.random.random_bool(0.3) {
            take_back(name, &id, turn)
        } else {
            let attempt = attempt.number + u64::from(!attempt.is_open(beat));
            let item = item(number);
            vote(
                name,
                term,
                vec![Item {
                    attempt,
                    turn,
                    ..item
                }],
            )
        };
        self.sent.push(Sent {
            at: self.now,
            word: (name, id, Cast::default()),
            envelope,
        });
    }

    /// Orders a block containing the messages that have arrived, mixed with replayed envelopes.
    fn order(&mut self) {
        let sent = std::mem::take(&mut self.sent).into_iter();
        let (arrived, left): (Vec<_>, Vec<_>) = sent.partition(|sent| sent.at <= self.now);
        self.sent = left;
        let mut messages: Vec<_> = arrived.into_iter().map(|sent| sent.envelope).collect();
        for _ in 0..self.random.random_range(0..3) {
            messages.extend(self.old.choose(&mut self.random).cloned());
        }
        self.old.extend(messages.iter().cloned());
        let beat = self.chain.beat();
        if self.chain.read(clock::is_needed) {
            messages.push(tick(ORGS[0], beat + 1));
        }
        let codes = self.chain.send(messages);
        if self.is_traced {
            println!(
                "block {}, beat {beat}, without {:?}: {codes:?}",
                self.now, self.gone
            );
        }
    }

    /// Checks the deposits that the block credited. Returns false if one was fake because too many voters were misled.
    fn count(&mut self) -> Result<bool, String> {
        let numbers = (0..self.outside.deposits).chain(FALSE);
        let is_done = |number: &u8| {
            let id = id(*number);
            self.chain.read(|state| done_in(state, &id)).is_some()
        };
        let new = numbers.filter(|number| !self.credited.contains(number));
        let new: Vec<_> = new.filter(is_done).collect();
        for number in new {
            if self.outside.all().any(|other| other == number) {
                self.credited.insert(number);
                continue;
            }
            let seats = self
                .voters
                .iter()
                .filter(|voter| !self.gone.contains(&voter.name));
            let deceived = seats.clone().filter(|voter| voter.may_vote_for(number, self.now));
            let is_possible = 3 * deceived.count() >= 2 * seats.count();
            holds(
                is_possible,
                "no false event passes with less than two thirds of the votes",
            )?;
            return Ok(false);
        }
        Ok(true)
    }

    /// Checks that each honest voter's view reaches the channel within the margin.
    fn check_votes(&self) -> Result<(), String> {
        let beat = self.chain.beat();
        for voter in self.voters.iter().filter(|voter| voter.is_honest) {
            let Some(term) = self.term(voter.name) else {
                continue;
            };
            for (id, since) in &voter.listener.since {
                let (attempt, cast) = self
                    .chain
                    .read(|state| (attempt(state, id), cast(state, id, voter.name)));
                let has_opened = beat + EXPIRY > attempt.expiry + MARGIN;
                if attempt.is_open(beat) && has_opened && self.now > since + MARGIN {
                    holds(
                        cast.is_vote(attempt.number, term) == voter.listener.believes(id),
                        "a vote remains until its voter retracts the event",
                    )?;
                }
            }
        }
        Ok(())
    }

    /// Returns whether all deposits are decided and no honest voter has pending events.
    fn is_settled(&self) -> bool {
        let mut honest = self.voters.iter().filter(|voter| voter.is_honest);
        self.outside.all().all(|number| self.credited.contains(&number))
            && honest.all(|voter| voter.listener.events.is_empty())
    }

    fn check_money(&self) -> Result<(), String> {
        let credited: u64 = self.credited.iter().map(|number| u64::from(*number) + 1).sum();
        let account = key(1).account();
        let balance = self.chain.read(|state| asset::balance(state, account, ETHER));
        holds(balance == credited, "each deposit is credited once")
    }
}

impl Voter {
    /// Returns whether this voter may currently have a vote for a deposit on the channel.
    fn may_vote_for(&self, number: u8, now: u64) -> bool {
        let id = id(number);
        let since = self.listener.since.get(&id);
        !self.is_honest || self.listener.believes(&id) || since.is_some_and(|since| now <= since + MARGIN)
    }
}
