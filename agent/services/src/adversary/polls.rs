//! Votes in any order, including replayed and forged ones, while organisations join, leave and rejoin.
//!
//! A reference model, written from `docs/spec/services.md` §3.2, determines which votes count and what each block
//! decides.

use std::collections::BTreeMap;

use bytes::Bytes;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom as _, SliceRandom as _};
use rand::{RngExt as _, SeedableRng as _};

use super::Fault;
use super::impostor::Impostor;
use state::fold::Code;
use state::modules::resolution::testing::{
    EXPIRY, PAUSE, config_without, full, kv_set, setup, short, take_back, vote,
};
use state::modules::resolution::{KV_SET, VALIDATOR_JOIN, VALIDATOR_REMOVE, done_in, voters};
use state::modules::{Rules, clock};
use state::testing::{Chain, ORGS, tick};
use state::wire::resolution::{Cast, Item, ValidatorJoin, ValidatorRemove, VoterRecord};

const BLOCKS: usize = 50;

/// The effect of a passed poll.
#[derive(Clone, Copy, Debug)]
enum Change {
    Nothing,
    Join(&'static str, u64),
    Remove(&'static str),
}

/// A resolution, as the reference model tracks it.
struct Poll {
    item: Item,
    change: Change,
    /// Number of the latest attempt, its last beat, and when the next attempt may open.
    number: u64,
    expiry: u64,
    next_from: u64,
    has_failed: bool,
    is_done: bool,
    words: BTreeMap<&'static str, Cast>,
}

/// An organisation's vote, with its envelope.
#[derive(Clone)]
struct Word {
    by: &'static str,
    poll: usize,
    cast: Cast,
    is_full: bool,
    /// Set if an impostor sent the vote.
    impostor: Option<Impostor>,
    envelope: Bytes,
}

struct Episode {
    chain: Chain,
    random: StdRng,
    voters: BTreeMap<String, VoterRecord>,
    polls: Vec<Poll>,
    old: Vec<Word>,
    gone: Vec<&'static str>,
    /// Whether all voters have stopped sending messages.
    is_quiet: bool,
    is_traced: bool,
}

pub(super) fn run(seed: u64, fault: Fault, is_traced: bool) -> Result<(), String> {
    let mut random = StdRng::seed_from_u64(seed);
    let mut names = ORGS;
    names.shuffle(&mut random);
    let count = random.random_range(1..=names.len());
    let powers = names.map(|name| (name, *[1, 1, 1, 2, 3].choose(&mut random).expect("a power")));
    let mut chain = channel(&powers[..count]);
    fault.plant(&mut chain);
    let mut episode = Episode {
        voters: chain.read(voters),
        chain,
        random,
        polls: Vec::new(),
        old: Vec::new(),
        gone: Vec::new(),
        is_quiet: false,
        is_traced,
    };
    for _ in 0..BLOCKS {
        episode.block()?;
    }
    episode.is_quiet = true;
    for _ in 0..EXPIRY + PAUSE + 2 {
        episode.block()?;
    }
    let is_idle = !episode.chain.read(clock::is_needed);
    holds(is_idle, "the clock pauses when no deadline is pending")
}

/// Creates a channel on which the administrators of these organisations vote.
fn channel(voters: &[(&str, u64)]) -> Chain {
    let mut chain = Chain::bare(Rules::default());
    let mut setup = setup(&chain, voters);
    for voter in &mut setup.voters {
        voter.organisation.push_str(".admin");
    }
    assert_eq!(chain.activate(&setup), Code::Ok);
    chain
}

fn holds(holds: bool, property: &str) -> Result<(), String> {
    if holds { Ok(()) } else { Err(property.to_owned()) }
}

impl Poll {
    fn is_open(&self, beat: u64) -> bool {
        self.number > 0 && !self.has_failed && !self.is_done && beat <= self.expiry
    }

    /// Returns whether a vote from a voter with this term counts.
    fn receive(&mut self, word: &Word, term: u64, beat: u64) -> bool {
        let kept = self.words.get(word.by).copied().unwrap_or_default();
        if self.is_done || word.cast.turn <= kept.turn {
            return false;
        }
        if !word.cast.is_taken_back {
            let is_next = word.cast.attempt == self.number + 1 && beat >= self.next_from;
            if word.cast.term != term {
                return false;
            }
            if self.is_open(beat) {
                if word.cast.attempt != self.number {
                    return false;
                }
            } else if is_next && word.is_full {
                (self.number, self.expiry, self.has_failed) = (word.cast.attempt, beat + EXPIRY, false);
                self.next_from = self.expiry + 1 + PAUSE;
            } else {
                return false;
            }
        }
        self.words.insert(word.by, word.cast);
        true
    }
}

impl Episode {
    /// Orders some votes, and a tick if one is needed, then checks the invariants.
    fn block(&mut self) -> Result<(), String> {
        if !self.is_quiet && self.random.random_bool(0.1) {
            self.change_config();
        }
        self.update_terms();
        let words = if self.is_quiet { Vec::new() } else { self.words() };
        let beat = self.chain.beat();
        let expected: Vec<_> = words.iter().map(|word| self.receive_word(word, beat)).collect();
        let mut messages: Vec<_> = words.iter().map(|word| word.envelope.clone()).collect();
        if self.chain.read(clock::is_needed) {
            messages.push(tick(ORGS[0], beat + 1));
        }
        let codes = self.chain.send(messages);
        if self.is_traced {
            println!("beat {beat}, without {:?}:", self.gone);
            for (word, code) in words.iter().zip(&codes) {
                println!("    {} on {}: {:?} {code}", word.by, word.poll, word.cast);
            }
        }
        let counted = codes.iter().map(|code| *code == Code::Ok);
        holds(
            counted.take(words.len()).eq(expected),
            "a vote counts once, and only in its term and attempt",
        )?;
        self.old.extend(words);
        self.decide(beat);
        self.check()
    }

    /// Members leave and rejoin the config. The orderers' organisation always stays.
    fn change_config(&mut self) {
        let random = &mut self.random;
        self.gone = ORGS
            .into_iter()
            .skip(1)
            .filter(|_| random.random_bool(0.4))
            .collect();
        let sequence = self.chain.config.sequence().0 + 1;
        self.chain.config = config_without(&self.gone, sequence);
    }

    /// Starts a new term for each voter that has rejoined.
    fn update_terms(&mut self) {
        for (name, voter) in &mut self.voters {
            let is_away = self.gone.contains(&name.as_str());
            voter.term += u64::from(voter.is_away && !is_away);
            voter.is_away = is_away;
        }
    }

    fn voter(&self, name: &str) -> VoterRecord {
        self.voters.get(name).cloned().unwrap_or_default()
    }

    fn receive_word(&mut self, word: &Word, beat: u64) -> bool {
        let voter = self.voter(word.by);
        word.impostor.is_none() && voter.has_vote() && self.polls[word.poll].receive(word, voter.term, beat)
    }

    /// Adds a poll. Only one change of voters is open at a time.
    fn add_poll(&mut self) {
        let is_free = self
            .polls
            .iter()
            .all(|poll| poll.is_done || matches!(poll.change, Change::Nothing));
        let name = *ORGS.choose(&mut self.random).expect("an organisation");
        let organisation = name.to_owned();
        let number = self.voter(name).changes + 1;
        let (item, change) = match self.random.random_range(0..3) {
            0 if is_free => {
                let power = self.random.random_range(1..=3);
                let join = ValidatorJoin {
                    organisation: format!("{name}.admin"),
                    power,
                    number,
                    ..ValidatorJoin::default()
                };
                (full(VALIDATOR_JOIN, &join, 0, 0), Change::Join(name, power))
            }
            1 if is_free => {
                let remove = ValidatorRemove { organisation, number };
                (full(VALIDATOR_REMOVE, &remove, 0, 0), Change::Remove(name))
            }
            _ => {
                let set = kv_set(&self.polls.len().to_string(), "", 1);
                (full(KV_SET, &set, 0, 0), Change::Nothing)
            }
        };
        self.polls.push(Poll {
            item,
            change,
            number: 0,
            expiry: 0,
            next_from: 0,
            has_failed: false,
            is_done: false,
            words: BTreeMap::new(),
        });
    }

    /// Generates a mix of votes: all present voters vote on one poll, some voters vote on random polls, and some
    /// earlier votes are replayed.
    fn words(&mut self) -> Vec<Word> {
        if self.polls.is_empty() || self.random.random_bool(0.15) {
            self.add_poll();
        }
        let mut words = Vec::new();
        if self.random.random_bool(0.2) {
            let poll = self.random.random_range(0..self.polls.len());
            words.extend(ORGS.map(|by| self.word(by, poll, true)));
        }
        for _ in 0..self.random.random_range(0..3) {
            let by = *ORGS.choose(&mut self.random).expect("an organisation");
            let poll = self.random.random_range(0..self.polls.len());
            words.push(self.word(by, poll, false));
        }
        for _ in 0..self.random.random_range(0..3) {
            words.extend(self.old.choose(&mut self.random).cloned());
        }
        words.shuffle(&mut self.random);
        words
    }

    /// Generates a vote that is usually valid and occasionally malformed.
    fn word(&mut self, by: &'static str, poll: usize, is_plain: bool) -> Word {
        let (voter, beat) = (self.voter(by), self.chain.beat());
        let random = &mut self.random;
        let Poll {
            item, words, number, ..
        } = &self.polls[poll];
        let is_open = self.polls[poll].is_open(beat);
        let kept = words.get(by).copied().unwrap_or_default();
        let mut is_odd = || !is_plain && random.random_bool(0.1);
        let cast = Cast {
            turn: if is_odd() { kept.turn } else { kept.turn + 1 },
            attempt: number + u64::from(!is_open) + u64::from(is_odd()),
            term: voter.term.max(1) - u64::from(voter.term > 1 && is_odd()),
            is_taken_back: !is_plain && random.random_bool(0.3),
        };
        let is_full = !is_open || random.random_bool(0.5);
        let item = Item {
            attempt: cast.attempt,
            turn: cast.turn,
            ..item.clone()
        };
        let envelope = if cast.is_taken_back {
            take_back(by, &short(&item).id, cast.turn)
        } else {
            let item = if is_full { item } else { short(&item) };
            vote(by, cast.term, vec![item])
        };
        let impostor = (!is_plain && random.random_bool(0.1)).then(|| Impostor::any(random));
        Word {
            by,
            poll,
            cast,
            is_full,
            impostor,
            envelope: impostor.map_or_else(|| envelope.clone(), |impostor| impostor.sign(by, &envelope)),
        }
    }

    /// Tallies the votes using the voting power at the start of the block, then executes the polls that passed.
    fn decide(&mut self, beat: u64) {
        let seats = self.voters.iter().filter(|(_, voter)| voter.has_vote());
        let seats: BTreeMap<_, _> = seats.map(|(name, voter)| (name.clone(), voter.clone())).collect();
        let total: u64 = seats.values().map(|voter| voter.power).sum();
        let has_passed = |poll: &Poll| {
            let votes = poll.words.iter().filter_map(|(by, cast)| {
                let voter = seats.get(*by)?;
                let is_vote = !cast.is_taken_back && cast.attempt == poll.number && cast.term == voter.term;
                is_vote.then_some(voter.power)
            });
            let power: u64 = votes.sum();
            power > 0 && 3 * power >= 2 * total
        };
        let open = self.polls.iter_mut().filter(|poll| poll.is_open(beat));
        for poll in open.filter(|poll| has_passed(poll)) {
            let name = match poll.change {
                Change::Nothing => {
                    poll.is_done = true;
                    continue;
                }
                Change::Join(name, _) | Change::Remove(name) => name,
            };
            let is_last = seats.len() == 1 && seats.contains_key(name);
            if matches!(poll.change, Change::Remove(_)) && is_last {
                (poll.has_failed, poll.next_from) = (true, beat + 1 + PAUSE);
                continue;
            }
            poll.is_done = true;
            let voter = self.voters.entry(name.to_owned()).or_default();
            voter.changes += 1;
            voter.is_away = self.gone.contains(&name);
            if let Change::Join(_, power) = poll.change {
                voter.term += u64::from(voter.power == 0);
                voter.power = power;
            } else {
                voter.power = 0;
            }
        }
    }

    fn check(&self) -> Result<(), String> {
        let beat = self.chain.beat();
        for poll in &self.polls {
            let id = short(&poll.item).id;
            let is_done = self.chain.read(|state| done_in(state, &id)).is_some();
            holds(
                is_done == poll.is_done,
                "a resolution executes exactly when it has enough votes",
            )?;
            let waits = !poll.is_done && poll.number > 0 && beat < poll.next_from;
            holds(
                !waits || self.chain.read(clock::is_needed),
                "the clock runs until the next attempt may open",
            )?;
        }
        let kept = self.chain.read(voters);
        let same = |(name, voter): (&String, &VoterRecord)| {
            let known = kept.get(name).cloned().unwrap_or_default();
            (known.power, known.term, known.changes) == (voter.power, voter.term, voter.changes)
        };
        holds(
            self.voters.iter().all(same),
            "voting power and terms match the decisions",
        )
    }
}
