//! Finds the block at which a date begins (`docs/spec/time.md` §5). The source of the blocks is not trusted.

mod date;
mod search;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use cli::Failure;
use configtx::block_time::block_time;
use configtx::chain_verify::ChainVerifier;
use configtx::{Bundle, maintenance};
use protos::{BlockNumber, BlockTime, SealedBlock};
use sdk::history::jump;
use sdk::verify::keys_for_proof;

pub use date::{Date, ExpectedDate, format_time};
use search::{Search, UNTIMED_MAX};

/// Far more than real channels have. A faulty node can claim a config in every block.
const CONFIGS_MAX: usize = 100_000;
/// If the block that may reset the time has none, one of this many blocks from it on provides the new time.
const RESET_BLOCKS_MAX: u64 = 16;
/// A time that is further ahead of the reader's clock is wrong. Nodes tolerate the same difference in a request.
const LEAD_MAX: Duration = Duration::from_mins(15);
/// How far BFT times can decrease while no member reports a wrong clock.
const SKEW_MILLIS: u64 = 2_000;

/// The position of a date in a chain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Boundary {
    /// This is the first block at or after the date, or the height if there is none.
    Before(u64),
    /// The date is among or beside blocks that are pruned, have no time, or are out of order.
    Uncertain {
        /// The first of these blocks.
        first: u64,
        /// The last of these blocks.
        last: u64,
    },
}

/// The times of a chain's blocks.
#[derive(Debug)]
pub struct Timeline<R> {
    /// Reads a block, and returns `None` if the source lacks it.
    read: R,
    height: u64,
    /// The state of the verification after block 0, each config block, and each predecessor of one.
    verifiers: BTreeMap<u64, ChainVerifier>,
    /// The times at the ends of maintenance, which may have reset the time, by block.
    resets: BTreeMap<u64, BlockTime>,
}

impl<R, F> Timeline<R>
where
    R: Fn(u64) -> F,
    F: Future<Output = Result<Option<SealedBlock>, Failure>>,
{
    /// Verifies the configs from the trusted `genesis` block to `newest`, with a few reads for each.
    pub async fn open(read: R, genesis: &SealedBlock, newest: &SealedBlock) -> Result<Self, Failure> {
        let mut chain = ChainVerifier::default();
        chain.check(genesis)?;
        let mut timeline = Self {
            read,
            height: newest.height().0,
            verifiers: BTreeMap::from([(0, chain.clone())]),
            resets: BTreeMap::new(),
        };
        let configs = timeline.config_numbers(newest).await?;
        for number in configs.iter().rev().flat_map(|config| [config - 1, *config]) {
            if number >= chain.next().0 {
                verify(&mut chain, &timeline.required(number).await?)?;
                timeline.verifiers.insert(number, chain.clone());
            }
        }
        if newest.number() >= chain.next() {
            verify(&mut chain, newest)?;
        }
        for number in configs {
            timeline.note_reset(number).await?;
        }
        Ok(timeline)
    }

    /// Fails unless the chain has the config block `current`. Keys that a later config rejects can sign any times.
    pub fn require_config(&self, current: &SealedBlock) -> Result<(), Failure> {
        let (number, hash) = (current.number(), *current.hash());
        if self.verifiers.get(&number.0).and_then(ChainVerifier::tip) == Some((number, hash)) {
            return Ok(());
        }
        Err(Failure::new(format!(
            "cannot find a date: the node's chain lacks the current config, block {number}"
        )))
    }

    /// Returns the config that applies before a block. Block 0 has none.
    pub fn config_before(&self, number: u64) -> Option<Arc<Bundle>> {
        self.verifier_before(number)?.bundle().cloned()
    }

    /// Whether one orderer's key is enough to choose the time of a block.
    pub fn is_dated_by_one_key(&self, number: u64) -> bool {
        self.verifier_before(number).is_some_and(trusts_one_key)
    }

    /// Finds the first block whose time is at least `millis` after the Unix epoch.
    pub async fn find(&self, millis: u64) -> Result<Boundary, Failure> {
        // One key can change the times of earlier blocks, so they count only if no BFT block is earlier.
        let last_weak = self.last_dated_by_one_key();
        let boundary = match self.search(millis, last_weak, self.height).await? {
            Boundary::Before(after) if after - 1 == last_weak => self.search(millis, 0, after).await?,
            Boundary::Uncertain { first, last } if first - 1 == last_weak => {
                self.search(millis, 0, last + 1).await?
            }
            boundary => boundary,
        };
        let (start, end) = match boundary {
            Boundary::Before(after) => (after, after),
            Boundary::Uncertain { first, last } => (first, last + 1),
        };
        if end <= last_weak {
            return Ok(boundary);
        }
        let early = self.farthest_misplaced(millis, (last_weak + 1..start).rev(), |time| time >= millis);
        let first = early.await?.unwrap_or(start);
        let late = self.farthest_misplaced(millis, end..self.height, |time| time < millis);
        let last = late.await?.unwrap_or(end - 1);
        Ok(if first <= last {
            Boundary::Uncertain { first, last }
        } else {
            boundary
        })
    }

    /// Searches the blocks between `before` and `after`.
    async fn search(&self, millis: u64, before: u64, after: u64) -> Result<Boundary, Failure> {
        let mut search = Search::new(millis, before, after);
        while let Some(number) = search.next_block() {
            search.record(number, self.time(number).await?.map(BlockTime::millis));
        }
        Ok(search.boundary())
    }

    /// Reads BFT blocks away from a boundary, while their times are within the skew of the date `millis`. Returns the
    /// last one that belongs on the other side.
    async fn farthest_misplaced(
        &self,
        millis: u64,
        numbers: impl Iterator<Item = u64>,
        is_misplaced: impl Fn(u64) -> bool,
    ) -> Result<Option<u64>, Failure> {
        let (mut farthest, mut untimed) = (None, 0);
        for number in numbers {
            match self.time(number).await?.map(BlockTime::millis) {
                Some(time) if is_misplaced(time) => farthest = Some(number),
                Some(time) if time.abs_diff(millis) > SKEW_MILLIS => break,
                Some(_) => {}
                None if untimed == UNTIMED_MAX => break,
                None => untimed += 1,
            }
        }
        Ok(farthest)
    }

    /// Returns the newest block whose time one key can choose, or 0 if there is none.
    fn last_dated_by_one_key(&self) -> u64 {
        let states = self.verifiers.iter().rev();
        let bft = states.take_while(|(_, chain)| !trusts_one_key(chain)).last();
        bft.map_or(self.height - 1, |(number, _)| *number)
    }

    /// Returns a block's time, unless the reader's clock or a later reset shows that it is ahead.
    pub async fn time(&self, number: u64) -> Result<Option<BlockTime>, Failure> {
        let Some(mut chain) = self.verifier_before(number).cloned() else {
            return Ok(None);
        };
        let Some((block, config)) = self.block(number).await?.zip(self.config_before(number)) else {
            return Ok(None);
        };
        verify(&mut chain, &block)?;
        let latest = BlockTime::from_clock(SystemTime::now() + LEAD_MAX);
        let is_void = |time: BlockTime| {
            let resets = self.resets.range(number..).map(|(_, reset)| *reset);
            resets.chain(latest).any(|limit| time > limit)
        };
        Ok(block_time(&block.decode()?, &config).filter(|time| !is_void(*time)))
    }

    fn verifier_before(&self, number: u64) -> Option<&ChainVerifier> {
        self.verifiers.range(..number).next_back().map(|(_, chain)| chain)
    }

    /// Returns the numbers of the config blocks after block 0, newest first. They are not verified.
    async fn config_numbers(&self, newest: &SealedBlock) -> Result<Vec<u64>, Failure> {
        let (mut numbers, mut block) = (Vec::new(), newest.clone());
        while block.number() > BlockNumber::GENESIS
            && let config @ 1.. = block.last_config()?.0
        {
            if config > block.number().0 || numbers.len() == CONFIGS_MAX {
                let number = block.number();
                return Err(Failure::new(format!(
                    "block {number} names the invalid config block {config}"
                )));
            }
            numbers.push(config);
            block = self.required(config - 1).await?;
        }
        Ok(numbers)
    }

    async fn note_reset(&mut self, config: u64) -> Result<(), Failure> {
        let before = self.config_before(config);
        if !before.is_some_and(|before| maintenance::is_on(before.orderer())) {
            return Ok(());
        }
        for number in config..self.height.min(config.saturating_add(RESET_BLOCKS_MAX)) {
            if let Some(time) = self.time(number).await? {
                self.resets.insert(config, time);
                break;
            }
        }
        Ok(())
    }

    async fn required(&self, number: u64) -> Result<SealedBlock, Failure> {
        let missing = || Failure::new(format!("cannot verify the configs: block {number} is missing"));
        self.block(number).await?.ok_or_else(missing)
    }

    async fn block(&self, number: u64) -> Result<Option<SealedBlock>, Failure> {
        match (self.read)(number).await? {
            Some(block) if block.number().0 != number => Err(Failure::new(format!(
                "requested block {number}, but received block {}",
                block.number()
            ))),
            block => Ok(block),
        }
    }
}

fn trusts_one_key(chain: &ChainVerifier) -> bool {
    chain.bundle().is_none_or(|config| keys_for_proof(config) == 1)
}

fn verify(chain: &mut ChainVerifier, block: &SealedBlock) -> Result<(), Failure> {
    jump(chain, block)?;
    chain.check(block)?;
    Ok(())
}
