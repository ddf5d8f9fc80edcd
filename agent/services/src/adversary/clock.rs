//! Tickers with drifting clocks, a dishonest minority, an impostor who ticks for others, and scheduled entries.
//!
//! A beat needs a majority of the current tickers, and lasts at least the interval. A scheduled entry runs exactly
//! once, neither early nor late, and no ticker ticks when nothing is due (`docs/spec/services.md` §1.2).

use std::collections::BTreeSet;
use std::iter::zip;

use bytes::Bytes;
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom as _, SliceRandom as _};
use rand::{RngExt as _, SeedableRng as _};

use super::Fault;
use super::alarms::{self, alarm, times};
use super::impostor::Impostor;
use state::fold::Code;
use state::modules::clock;
use state::testing::{Chain, ORGS, envelope, tick};
use state::wire::clock::{ClockMessage, Wake, clock_message};

/// Simulation step, in milliseconds.
const STEP: u64 = 50;
/// Maximum delay between sending a message and its inclusion in a block.
const DELAY: u64 = 300;
/// Time by which every episode has ended.
const LAST: u64 = 100_000;

/// An organisation that ticks if the setup lists it.
struct Ticker {
    name: &'static str,
    is_honest: bool,
    /// Milliseconds that the ticker's clock counts per real second.
    rate: u64,
    /// The latest beat, when it was seen, and when the last tick for the next beat was sent.
    beat: u64,
    seen: u64,
    ticked: Option<u64>,
}

impl Ticker {
    fn ticks(&mut self, now: u64, beat: u64, is_asked: bool) -> bool {
        if beat != self.beat {
            (self.beat, self.seen, self.ticked) = (beat, now, None);
        }
        if !is_asked {
            return false;
        }
        let counted = |since: u64| (now - since) * self.rate / 1000;
        let is_time = match self.ticked {
            None => !self.is_honest || counted(self.seen) >= 1010,
            Some(ticked) => counted(ticked) >= 2000,
        };
        if is_time {
            self.ticked = Some(now);
        }
        is_time
    }
}

/// An opened window: its start, its required length, and when its follow-up entry is due.
struct Window {
    key: u64,
    since: u64,
    millis: u64,
    beats: u64,
    due: u64,
    is_over: bool,
}

struct Episode {
    chain: Chain,
    random: StdRng,
    now: u64,
    tickers: Vec<Ticker>,
    /// The tickers of the active setup.
    active_tickers: Vec<&'static str>,
    /// Tickers that have ticked for the next beat.
    ticked: BTreeSet<&'static str>,
    /// When the latest beat began.
    started_at: u64,
    /// Ticks in flight, with their arrival time and sender. The sender is `None` for an impostor.
    sent: Vec<(u64, Option<&'static str>, Bytes)>,
    windows: Vec<Window>,
    /// The beat until which the clock was asked to keep running.
    awake: u64,
    /// If true, no messages are lost and no tickers restart.
    is_fault_free: bool,
    is_traced: bool,
}

pub(super) fn run(seed: u64, fault: Fault, is_traced: bool) -> Result<(), String> {
    let mut random = StdRng::seed_from_u64(seed);
    let mut names = ORGS;
    names.shuffle(&mut random);
    let ticker = |(index, name): (usize, &'static str)| Ticker {
        name,
        is_honest: index < 2,
        rate: [995, 1005, 1000, 1000][index],
        beat: 0,
        seen: 0,
        ticked: None,
    };
    let mut chain = alarms::BARE.clone();
    fault.plant(&mut chain);
    let mut episode = Episode {
        tickers: names.into_iter().enumerate().map(ticker).collect(),
        is_fault_free: random.random_bool(0.4),
        chain,
        random,
        now: 0,
        active_tickers: Vec::new(),
        ticked: BTreeSet::new(),
        started_at: 0,
        sent: Vec::new(),
        windows: Vec::new(),
        awake: 0,
        is_traced,
    };
    episode.change_tickers()?;
    let until = episode.random.random_range(2_000..20_000);
    while episode.now < until || episode.is_needed() || !episode.sent.is_empty() {
        if episode.now < until {
            episode.use_clock()?;
        }
        episode.tick();
        episode.order_sent()?;
        episode.now += STEP;
        holds(
            episode.now < LAST,
            "the clock runs until nothing is due, and no longer",
        )?;
    }
    holds(
        episode.chain.beat() >= episode.awake,
        "the clock keeps running on request",
    )
}

pub(super) fn holds(holds: bool, property: &str) -> Result<(), String> {
    if holds { Ok(()) } else { Err(property.to_owned()) }
}

impl Episode {
    fn is_needed(&self) -> bool {
        self.chain.read(clock::is_needed)
    }

    /// Selects either both honest organisations and at most one dishonest one, or a single honest one.
    fn change_tickers(&mut self) -> Result<(), String> {
        let sets: [&[usize]; 5] = [&[0], &[1], &[0, 1], &[0, 1, 2], &[0, 1, 3]];
        let set = sets.choose(&mut self.random).expect("a set");
        let next: Vec<_> = set.iter().map(|index| self.tickers[*index].name).collect();
        let message = alarms::setup_message(&self.chain, &next);
        assert_eq!(self.block(vec![(None, message)])?, [Code::Ok]);
        self.active_tickers = next;
        self.block(Vec::new())?;
        Ok(())
    }

    /// Randomly opens a window, asks the clock to keep running, changes the tickers, or restarts a ticker.
    fn use_clock(&mut self) -> Result<(), String> {
        let beat = self.chain.beat();
        match self.random.random_range(0..200) {
            0..4 => {
                let millis = self.random.random_range(1..6_000);
                let key = self.windows.len() as u64;
                self.windows.push(Window {
                    key,
                    since: self.now,
                    millis,
                    beats: millis.div_ceil(1000) + 1,
                    due: beat + millis.div_ceil(1000) + 1,
                    is_over: false,
                });
                assert_eq!(self.block(vec![(None, alarm(millis, key))])?, [Code::Ok]);
            }
            4 => {
                let until_beat = beat + self.random.random_range(1..=5);
                let kind = Some(clock_message::Kind::Wake(Wake { until_beat }));
                let message = envelope("south", clock::NAME, &ClockMessage { kind });
                if self.block(vec![(None, message)])? == [Code::Ok] {
                    self.awake = until_beat;
                }
            }
            5 if !self.is_fault_free => self.change_tickers()?,
            6 if !self.is_fault_free => {
                let at = self.random.random_range(0..self.tickers.len());
                (self.tickers[at].seen, self.tickers[at].ticked) = (self.now, None);
            }
            _ => {}
        }
        Ok(())
    }

    /// Sends a tick for each ticker that is due. Some ticks are lost.
    fn tick(&mut self) {
        let beat = self.chain.beat();
        let is_needed = self.is_needed();
        for ticker in &mut self.tickers {
            let is_asked = is_needed && self.active_tickers.contains(&ticker.name);
            let is_lost = !self.is_fault_free && self.random.random_bool(0.1);
            if ticker.ticks(self.now, beat, is_asked) && !is_lost {
                let at = self.now + self.random.random_range(0..=DELAY);
                let message = tick(ticker.name, beat + 1);
                self.sent.push((at, Some(ticker.name), message));
            }
        }
        if is_needed && self.random.random_bool(0.05) {
            let name = *self.active_tickers.choose(&mut self.random).expect("a ticker");
            let message = Impostor::any(&mut self.random).sign(name, &tick(name, beat + 1));
            self.sent.push((self.now, None, message));
        }
    }

    /// Orders all messages that have arrived into one block, in random order.
    fn order_sent(&mut self) -> Result<(), String> {
        let sent = std::mem::take(&mut self.sent).into_iter();
        let (mut arrived, left): (Vec<_>, Vec<_>) = sent.partition(|(at, ..)| *at <= self.now);
        self.sent = left;
        if arrived.is_empty() {
            return Ok(());
        }
        arrived.shuffle(&mut self.random);
        let ticks = arrived.into_iter().map(|(_, name, message)| (name, message));
        self.block(ticks.collect()).map(drop)
    }

    /// Orders one block of messages, each with its ticker's name, and checks the invariants.
    fn block(&mut self, messages: Vec<(Option<&'static str>, Bytes)>) -> Result<Vec<Code>, String> {
        let before = self.chain.beat();
        let (names, messages): (Vec<_>, Vec<_>) = messages.into_iter().unzip();
        let codes = self.chain.send(messages);
        if self.is_traced {
            println!("{:>6} ms, beat {before}: {names:?} {codes:?}", self.now);
        }
        let counted = zip(names, &codes).filter(|(_, code)| **code == Code::Ok);
        self.ticked.extend(counted.filter_map(|(name, _)| name));
        let active_tickers = self
            .active_tickers
            .iter()
            .filter(|name| self.ticked.contains(*name));
        let is_new = active_tickers.count() > self.active_tickers.len() / 2;
        let beat = self.chain.beat();
        holds(
            beat == before + u64::from(is_new),
            "a beat requires a majority of the tickers",
        )?;
        if is_new {
            holds(
                self.now >= self.started_at + 1000,
                "a beat lasts at least the interval",
            )?;
            self.started_at = self.now;
            self.ticked.clear();
        }
        self.check_windows(beat)?;
        Ok(codes)
    }

    fn check_windows(&mut self, beat: u64) -> Result<(), String> {
        for window in &mut self.windows {
            let is_due = beat >= window.due;
            holds(
                times(&self.chain, window.key) == u64::from(is_due),
                "each due entry runs once, at its beat",
            )?;
            if is_due && !window.is_over {
                window.is_over = true;
                let elapsed = self.now - window.since;
                holds(elapsed >= window.millis, "a window never ends early")?;
                // Allow for one interval on a slow clock, plus the ordering delay.
                let is_short = elapsed <= window.beats * (1020 + DELAY + 2 * STEP);
                holds(is_short || !self.is_fault_free, "a window ends on time")?;
            }
        }
        Ok(())
    }
}
