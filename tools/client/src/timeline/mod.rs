//! Finds the block at which a date begins (`docs/spec/time.md` §5). The source of the blocks is not trusted.

mod date;
mod search;

use std::collections::BTreeMap;
use std::sync::Arc;

use cli::Failure;
use configtx::block_time::{block_time, is_reset};
use configtx::chain_verify::ChainVerifier;
use configtx::{Bundle, maintenance};
use protos::{BlockNumber, BlockTime, SealedBlock};
use sdk::history::jump;

pub use date::{Date, ExpectedDate, format_time};
use search::Search;

/// Far more than real channels have. A faulty node can claim a config in every block.
const CONFIGS_MAX: usize = 100_000;
/// If the block that may reset the time has none, one of this many blocks from it on provides the new time.
const RESET_BLOCKS_MAX: u64 = 16;

/// The position of a date in a chain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Boundary {
    /// This is the first block at or after the date, or the height if there is none.
    Before(u64),
    /// The date is among or beside blocks that are pruned or have no time.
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

    /// Finds the first block whose time is at least `millis` after the Unix epoch.
    pub async fn find(&self, millis: u64) -> Result<Boundary, Failure> {
        let mut search = Search::new(millis, self.height);
        while let Some(number) = search.next_block() {
            search.record(number, self.time(number).await?.map(BlockTime::millis));
        }
        Ok(search.boundary())
    }

    /// Returns a block's time, unless a later reset has shown that it was far ahead.
    pub async fn time(&self, number: u64) -> Result<Option<BlockTime>, Failure> {
        let Some(mut chain) = self.verifier_before(number).cloned() else {
            return Ok(None);
        };
        let Some((block, config)) = self.block(number).await?.zip(self.config_before(number)) else {
            return Ok(None);
        };
        verify(&mut chain, &block)?;
        let is_void = |time| {
            self.resets
                .range(number..)
                .any(|(_, reset)| is_reset(time, *reset))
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

fn verify(chain: &mut ChainVerifier, block: &SealedBlock) -> Result<(), Failure> {
    jump(chain, block)?;
    chain.check(block)?;
    Ok(())
}
