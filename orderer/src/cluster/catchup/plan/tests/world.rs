//! Simulated sources, verifier and disk, all driven by one seed.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use protos::{BlockNumber, Height, SealedBlock};

use super::super::*;
use super::limits;

/// Behaviour of a source. Numbers are percentages of blocks unless stated otherwise.
#[derive(Clone, Copy, Debug)]
pub(super) enum Behaviour {
    Honest,
    /// Sends altered blocks.
    Byzantine(u64),
    /// Never responds to a request.
    Stalls(u64),
    /// Breaks the stream.
    Dies(u64),
    /// Lags behind the chain's tip.
    Lags(u64),
    /// Overstates its height by this many blocks.
    Boasts(u64),
    /// Sends a block with an unexpected number.
    Jumps(u64),
    /// Sends nothing from this block onwards, but still reports the full height.
    SilentFrom(u64),
    Refuses,
    /// Waits this many milliseconds before each block.
    Slow(u64),
}

enum Event {
    Height(SourceId, Height),
    Block(SourceId, SealedBlock),
    Failed(SourceId, SourceError),
    Verified(Vec<SealedBlock>),
    Durable(usize),
}

pub(super) struct World {
    random: u64,
    pub(super) chain: Vec<SealedBlock>,
    pub(super) behaviours: Vec<Behaviour>,
    /// Initial number of blocks, and the interval between new blocks.
    growth: (usize, Duration),
    pub(super) now: Duration,
    events: BTreeMap<(Duration, u64), (u64, Event)>,
    /// Incremented on each close; events from earlier generations are dropped.
    generations: Vec<u64>,
    opened: Vec<(BlockNumber, Option<BlockNumber>)>,
    /// Requests for blocks that do not exist yet: source and block number.
    waiting: Vec<(SourceId, u64, BlockNumber)>,
    ledger: Vec<(SealedBlock, Duration)>,
    held_max: usize,
    pub(super) served: Vec<u64>,
    pub(super) probes: u64,
    pub(super) faults: u64,
    serial: u64,
}

/// Builds a hash-linked chain of randomly sized blocks.
pub(super) fn chain(seed: u64, count: usize) -> Vec<SealedBlock> {
    let mut random = seed;
    let mut blocks: Vec<SealedBlock> = Vec::new();
    for number in 0..count as u64 {
        let size = match next(&mut random) % 20 {
            0 => 60_000,
            1..4 => 20_000,
            _ => next(&mut random) % 2000,
        };
        let data = Bytes::from(vec![7; usize::try_from(size).unwrap()]);
        let previous = blocks.last().map_or_default(|block| *block.hash());
        let block = protos::block::next(BlockNumber(number), &previous, vec![data]);
        blocks.push(SealedBlock::seal(&block).unwrap());
    }
    blocks
}

fn next(state: &mut u64) -> u64 {
    *state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let mut z = *state;
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

impl World {
    pub(super) fn new(seed: u64, blocks: usize, behaviours: &[Behaviour]) -> Self {
        let chain = chain(seed, blocks);
        let first = (chain[0].clone(), Duration::ZERO);
        Self {
            random: seed,
            growth: (blocks, Duration::ZERO),
            chain,
            behaviours: behaviours.to_vec(),
            now: Duration::ZERO,
            events: BTreeMap::new(),
            generations: vec![0; behaviours.len()],
            opened: vec![(BlockNumber(0), None); behaviours.len()],
            waiting: Vec::new(),
            ledger: vec![first],
            held_max: 0,
            served: vec![0; behaviours.len()],
            probes: 0,
            faults: 0,
            serial: 0,
        }
    }

    /// Creates a world with up to six sources, at least one of which is honest.
    pub(super) fn random(seed: u64) -> Self {
        let mut random = seed ^ 0x5eed;
        let mut behaviours = vec![Behaviour::Honest];
        for _ in 0..next(&mut random) % 6 {
            let percent = 1 + next(&mut random) % 60;
            behaviours.push(match next(&mut random) % 10 {
                0 => Behaviour::Byzantine(percent),
                1 => Behaviour::Stalls(percent),
                2 => Behaviour::Dies(percent),
                3 => Behaviour::Lags(percent),
                4 => Behaviour::Boasts(percent * 1000),
                5 => Behaviour::Jumps(percent),
                6 => Behaviour::SilentFrom(percent),
                7 => Behaviour::Refuses,
                8 => Behaviour::Slow(percent * 20),
                _ => Behaviour::Honest,
            });
        }
        let turn = usize::try_from(next(&mut random)).unwrap() % behaviours.len();
        behaviours.rotate_left(turn);
        let blocks = 20 + usize::try_from(next(&mut random) % 400).unwrap();
        Self::new(seed, blocks, &behaviours)
    }

    /// Starts with `first` blocks and adds a block every `interval`.
    pub(super) fn grow_from(&mut self, first: usize, interval: Duration) {
        self.growth = (first, interval);
    }

    fn percent(&mut self, percent: u64) -> bool {
        next(&mut self.random) % 100 < percent
    }

    /// Returns the number of blocks that exist at `time`.
    fn existing(&self, time: Duration) -> u64 {
        let (first, interval) = self.growth;
        let grown = if interval.is_zero() {
            0
        } else {
            time.as_millis() / interval.as_millis()
        };
        (first as u64 + u64::try_from(grown).unwrap()).min(self.chain.len() as u64)
    }

    /// Creation time of block `number`.
    fn born(&self, number: u64) -> Duration {
        let (first, interval) = self.growth;
        let after = u32::try_from((number + 1).saturating_sub(first as u64)).unwrap();
        interval * after
    }

    fn later(&mut self, source: Option<SourceId>, delay: Duration, event: Event) {
        let jitter = Duration::from_micros(next(&mut self.random) % 20_000);
        self.serial += 1;
        let generation = source.map_or(0, |source| self.generations[source.0]);
        self.events
            .insert((self.now + delay + jitter, self.serial), (generation, event));
    }

    /// Runs until the goal is reached or `time` has elapsed.
    pub(super) fn run(&mut self, goal: Goal, time: Duration) {
        self.run_with_factor(goal, time, 1);
    }

    /// Returns the timeout factor for the next search.
    pub(super) fn run_with_factor(&mut self, goal: Goal, time: Duration, factor: u32) -> u32 {
        let height = Height(self.ledger.len() as u64);
        let mut plan = Plan::new(limits(), goal, height, self.behaviours.len()).with_timeout_factor(factor);
        self.generations
            .iter_mut()
            .for_each(|generation| *generation += 1);
        while self.now < time && !plan.is_done() {
            for action in plan.poll(self.now) {
                self.execute(action);
            }
            let wake = plan.wake(self.now);
            assert!(wake > self.now, "time should advance");
            let next_event = self.events.keys().next().map(|(at, _)| *at);
            if next_event.is_some_and(|at| at <= wake) {
                let ((at, _), (generation, event)) = self.events.pop_first().unwrap();
                self.now = self.now.max(at);
                self.happen(&mut plan, generation, event);
            } else {
                self.now = wake;
            }
            self.serve_waiting();
            self.held_max = self.held_max.max(plan.held_bytes());
        }
        plan.next_timeout_factor()
    }

    fn execute(&mut self, action: Action) {
        match action {
            Action::Probe(id) => self.probe(id),
            Action::Open { source, first, last } => self.opened[source.0] = (first, last),
            Action::Read(id) => self.read(id),
            Action::Close(id) => {
                self.generations[id.0] += 1;
                self.waiting.retain(|(waiting, ..)| *waiting != id);
            }
            Action::Verify(run) => self.later(None, Duration::from_millis(2), Event::Verified(run)),
            Action::Redial(_) | Action::FindFork(_) | Action::Report(..) => {}
        }
    }

    fn height_of(&self, id: SourceId) -> u64 {
        let existing = self.existing(self.now);
        match self.behaviours[id.0] {
            Behaviour::Lags(percent) => (existing * (100 - percent) / 100).max(1),
            _ => existing,
        }
    }

    fn probe(&mut self, id: SourceId) {
        self.probes += 1;
        let height = self.height_of(id);
        let behaviour = self.behaviours[id.0];
        let event = match behaviour {
            Behaviour::Stalls(percent) if self.percent(percent) => return,
            Behaviour::Refuses => Event::Failed(id, SourceError::Forbidden),
            Behaviour::Boasts(more) => Event::Height(id, Height(height + more)),
            _ => Event::Height(id, Height(height)),
        };
        self.later(Some(id), Duration::from_millis(20), event);
    }

    fn read(&mut self, id: SourceId) {
        let (number, last) = self.opened[id.0];
        if number.0 >= self.height_of(id) {
            if last.is_some() {
                self.later(Some(id), Duration::ZERO, Event::Failed(id, SourceError::NotFound));
            } else {
                self.waiting.push((id, self.generations[id.0], number));
            }
            return;
        }
        self.send(id, number);
    }

    fn serve_waiting(&mut self) {
        for (id, generation, number) in std::mem::take(&mut self.waiting) {
            if self.generations[id.0] != generation {
                continue;
            }
            if number.0 < self.height_of(id) {
                self.send(id, number);
            } else {
                self.waiting.push((id, generation, number));
            }
        }
        // Each new block is a separate event.
        let existing = self.existing(self.now);
        if !self.waiting.is_empty() && existing < self.chain.len() as u64 {
            self.serial += 1;
            let at = self.born(existing);
            let tick = (at.max(self.now + Duration::from_millis(1)), self.serial);
            self.events.entry(tick).or_insert((0, Event::Durable(0)));
        }
    }

    fn send(&mut self, id: SourceId, number: BlockNumber) {
        let good = self.chain[usize::try_from(number.0).unwrap()].clone();
        let behaviour = self.behaviours[id.0];
        let event = match behaviour {
            Behaviour::Byzantine(percent) if self.percent(percent) => Event::Block(id, altered(&good)),
            Behaviour::Stalls(percent) if self.percent(percent) => return,
            Behaviour::Dies(percent) if self.percent(percent) => Event::Failed(
                id,
                SourceError::Broken(crate::cause::cause("the connection was cut")),
            ),
            Behaviour::Jumps(percent) if self.percent(percent) => {
                let other = (number.0 + 1) % self.chain.len() as u64;
                Event::Block(id, self.chain[usize::try_from(other).unwrap()].clone())
            }
            Behaviour::SilentFrom(from) if number.0 >= from => return,
            _ => Event::Block(id, good),
        };
        self.opened[id.0].0 = number.next();
        let delay = match behaviour {
            Behaviour::Slow(delay) => delay,
            _ => 1,
        };
        self.later(Some(id), Duration::from_millis(delay), event);
    }

    fn happen(&mut self, plan: &mut Plan, generation: u64, event: Event) {
        let now = self.now;
        let is_current = |world: &Self, id: SourceId| world.generations[id.0] == generation;
        match event {
            Event::Height(id, height) if is_current(self, id) => plan.report_height(id, height, now),
            Event::Block(id, block) if is_current(self, id) => {
                self.served[id.0] += 1;
                plan.block(id, block, now);
            }
            Event::Failed(id, error) if is_current(self, id) => plan.failed(id, error, now),
            Event::Height(..) | Event::Block(..) | Event::Failed(..) => {}
            Event::Durable(bytes) => plan.durable(bytes),
            Event::Verified(run) => self.verified(plan, run),
        }
    }

    fn verified(&mut self, plan: &mut Plan, run: Vec<SealedBlock>) {
        let (mut good, mut fault) = (0, None);
        for block in run {
            let expected = &self.chain[self.ledger.len()];
            if block != *expected {
                fault = Some("not the next block".to_owned());
                self.faults += 1;
                break;
            }
            good += 1;
            let bytes = block.bytes().len();
            self.ledger.push((block, self.now));
            self.later(None, Duration::from_millis(5), Event::Durable(bytes));
        }
        plan.verified(good, fault, self.now);
    }

    pub(super) fn appended(&self) -> usize {
        for ((block, _), expected) in self.ledger.iter().zip(&self.chain) {
            assert_eq!(block, expected);
        }
        self.ledger.len()
    }

    /// Latency from each new block's creation to its append.
    pub(super) fn delays(&self) -> impl Iterator<Item = Duration> {
        let new = self.ledger.iter().enumerate().skip(self.growth.0);
        new.map(|(number, (_, at))| at.saturating_sub(self.born(number as u64)))
    }

    /// Asserts that the buffer exceeded its limit by at most one underestimated block per source.
    pub(super) fn check_bound(&self, seed: u64) {
        let largest = self.chain.iter().map(|block| block.bytes().len()).max().unwrap();
        let bound = limits().buffer_bytes + (self.behaviours.len() + 1) * largest;
        assert!(
            self.held_max <= bound,
            "seed {seed}: {} above {bound}",
            self.held_max
        );
    }
}

/// Returns a different block with the same number and size.
fn altered(block: &SealedBlock) -> SealedBlock {
    let mut decoded = block.decode().unwrap();
    decoded.header.as_mut().unwrap().data_hash = Bytes::from_static(&[9; 32]);
    SealedBlock::seal(&decoded).unwrap()
}
