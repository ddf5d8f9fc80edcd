//! Finds and fetches the config blocks in a range, with many requests per round trip.
//!
//! Every block names the last config block up to itself, so one header clears a part of the range. Following these
//! pointers from the end takes one round trip for each config. Headers at guessed positions therefore split the range
//! into gaps, whose pointers are followed concurrently. A guess may fail, because a node that prunes keeps only the
//! config blocks and their predecessors.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;
use protos::block::is_config_block;
use protos::{BlockNumber, SealedBlock};
use tokio::time::timeout;

use super::progress::{Progress, Reporter};
use super::{HistoryError, header, last_config, whole};
use crate::deliver::{BlockReader, DeliverError, Resume, Seek};

/// The most requests in flight. Proxies commonly allow 100 streams per connection.
const REQUESTS_MAX: usize = 64;
/// The same for whole blocks. By default, a Fabric orderer has 100 such streams for all its peers and clients.
const BLOCK_REQUESTS_MAX: usize = 32;
/// The limit for the responses in flight, and again for the blocks that wait for their turn. The next block is exempt.
const BYTES_MAX: usize = 32 << 20;
/// Limits the memory for the block numbers that a faulty node can invent.
const WANTED_MAX: usize = 1 << 20;
/// 2^64 divided by the golden ratio. Its multiples are spread evenly.
const SPREAD: u64 = 0x9e37_79b9_7f4a_7c15;

/// The blocks that a [`Search`] returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Wanted {
    Configs,
    /// Also the block before each config block, and the last block of the range.
    Chain,
}

/// Returns unverified blocks in ascending order.
pub(crate) struct Search<'a> {
    reader: &'a BlockReader,
    timeout: Duration,
    kind: Wanted,
    reporter: Reporter<'a>,
    /// The lowest number that may still be returned.
    next: u64,
    /// The first block of each range that may contain unknown config blocks, by its last block.
    gaps: BTreeMap<u64, u64>,
    wanted: BTreeSet<u64>,
    fetched: BTreeMap<u64, SealedBlock>,
    fetched_bytes: usize,
    /// The number of config blocks that were found.
    found: usize,
    guesses: u64,
    /// The number of requests per round trip. It falls if the blocks are large.
    width: usize,
    #[cfg(test)]
    round_trips: usize,
}

impl<'a> Search<'a> {
    /// Searches the blocks from `first` to `last`, except block 0. `timeout` applies to each request.
    pub(crate) fn new(
        kind: Wanted,
        (first, last): (BlockNumber, BlockNumber),
        reader: &'a BlockReader,
        timeout: Duration,
        progress: Option<&'a Progress>,
    ) -> Self {
        let next = first.0.max(1);
        let last = Some(last.0).filter(|last| *last >= next);
        Self {
            reader,
            timeout,
            kind,
            reporter: Reporter::new(progress, (reader.channel().clone(), kind, next)),
            next,
            gaps: last.map(|last| (last, next)).into_iter().collect(),
            wanted: last.filter(|_| kind == Wanted::Chain).into_iter().collect(),
            fetched: BTreeMap::new(),
            fetched_bytes: 0,
            found: 0,
            guesses: 0,
            width: REQUESTS_MAX,
            #[cfg(test)]
            round_trips: 0,
        }
    }

    /// Makes one request at a time, without guesses, and keeps no blocks.
    pub(super) fn sequential(self) -> Self {
        Self { width: 1, ..self }
    }

    /// Returns the next block. Call it only after verifying the previous one, which then counts as progress.
    pub(crate) async fn next(&mut self) -> Result<Option<SealedBlock>, HistoryError> {
        self.reporter.verified(self.found);
        // The verification of a batch would otherwise keep the connections from running.
        tokio::task::yield_now().await;
        loop {
            let ready = self.ready();
            let block = match ready.first() {
                None if self.gaps.is_empty() => return Ok(None),
                Some(&number) if self.fetched.contains_key(&number) => self.take(number),
                Some(_) if self.gaps.is_empty() || ready.len() == self.width => {
                    Some(self.fetch(ready).await?)
                }
                _ => None,
            };
            if let Some(block) = block {
                self.wanted.pop_first();
                self.next = block.number().0.saturating_add(1);
                self.reporter.returned(&block);
                return Ok(Some(block));
            }
            self.search().await?;
        }
    }

    /// Returns the next batch of the wanted blocks that precede all gaps.
    fn ready(&self) -> Vec<u64> {
        let gap = self.gaps.values().next();
        let ready = self
            .wanted
            .iter()
            .take_while(|number| gap.is_none_or(|gap| *number < gap));
        ready.take(self.width).copied().collect()
    }

    /// Returns the first of these blocks, and keeps the others.
    async fn fetch(&mut self, mut numbers: Vec<u64>) -> Result<SealedBlock, DeliverError> {
        numbers.retain(|number| !self.fetched.contains_key(number));
        numbers.truncate(BLOCK_REQUESTS_MAX);
        let (first, others) = self.request(&numbers, whole).await?;
        for block in others {
            self.keep(block);
        }
        Ok(first)
    }

    /// Narrows the first gaps, so that the verification can expose a faulty node early.
    async fn search(&mut self) -> Result<(), HistoryError> {
        let gaps = self.gaps.iter().map(|(last, first)| (*first, *last));
        let gaps: Vec<_> = gaps.take(self.width.div_ceil(2)).collect();
        let mut numbers: Vec<_> = gaps.iter().map(|(_, last)| *last).collect();
        // A short history gets few guesses, or none.
        let guesses = (self.width - gaps.len()).min(self.found / 2);
        let wide = gaps.iter().filter(|(first, last)| first < last);
        for &(first, last) in wide.cycle().take(guesses) {
            let guess = last - self.distance(last - first);
            if !numbers.contains(&guess) {
                numbers.push(guess);
            }
        }
        let (first, others) = self.request(&numbers, header).await?;
        for block in std::iter::once(first).chain(others) {
            self.narrow(block.number().0, last_config(&block)?.0);
            // Nodes send config blocks in full.
            if self.width > 1 && self.wanted.contains(&block.number().0) && is_config(&block) {
                self.keep(block);
            }
        }
        if self.wanted.len() > WANTED_MAX {
            let reason = format!("the node reports more than {} config blocks", WANTED_MAX / 2);
            return Err(DeliverError::Malformed { reason }.into());
        }
        self.reporter.step(self.found);
        Ok(())
    }

    /// Returns a number from 1 to `max`. Every second one is scaled down, because updates often come in bursts.
    fn distance(&mut self, max: u64) -> u64 {
        self.guesses += 1;
        let spread = self.guesses.wrapping_mul(SPREAD);
        let shift = if spread >> 63 == 0 {
            0
        } else {
            self.guesses % u64::from(max.ilog2() + 1)
        };
        1 + spread % (max >> shift)
    }

    /// Records that block `number` names `config` as its last config block. Any claim shrinks a gap.
    fn narrow(&mut self, number: u64, config: u64) {
        let gap = self.gaps.range(number..).next();
        let Some((&last, &first)) = gap.filter(|(_, first)| **first <= number) else {
            return;
        };
        self.gaps.remove(&last);
        if number < last {
            self.gaps.insert(last, number + 1);
        }
        let config = config.min(number);
        if config > first {
            self.gaps.insert(config - 1, first);
        }
        if config >= first {
            self.found += 1;
            self.wanted.insert(config);
            if self.kind == Wanted::Chain && config > self.next {
                self.wanted.insert(config - 1);
            }
        }
    }

    /// Returns the first block, and any further blocks that arrive and fit into their share of [`BYTES_MAX`].
    async fn request(
        &mut self,
        numbers: &[u64],
        seek: fn(BlockNumber) -> Seek,
    ) -> Result<(SealedBlock, Vec<SealedBlock>), DeliverError> {
        #[cfg(test)]
        {
            self.round_trips += 1;
        }
        let limited = self.reader.with_message_bytes_max(BYTES_MAX / self.width);
        let mut others = Vec::new();
        for number in &numbers[1..] {
            others.push(only_block(&limited, seek(BlockNumber(*number)), self.timeout));
        }
        let first = self.reader.one(seek(BlockNumber(numbers[0])), self.timeout);
        let (first, others) = tokio::try_join!(first, async { Ok(join_all(others).await) })?;
        if others
            .iter()
            .any(|other| matches!(other, Err(DeliverError::Broken { .. })))
        {
            self.width = self.width.div_ceil(2);
        }
        Ok((first, others.into_iter().flatten().collect()))
    }

    /// Drops the blocks that are needed last if there are too many bytes.
    fn keep(&mut self, block: SealedBlock) {
        self.take(block.number().0);
        self.fetched_bytes += block.bytes().len();
        self.fetched.insert(block.number().0, block);
        while self.fetched_bytes > BYTES_MAX
            && let Some((&last, _)) = self.fetched.last_key_value()
        {
            self.take(last);
        }
    }

    fn take(&mut self, number: u64) -> Option<SealedBlock> {
        let block = self.fetched.remove(&number)?;
        self.fetched_bytes -= block.bytes().len();
        Some(block)
    }
}

pub(super) fn is_config(block: &SealedBlock) -> bool {
    block.decode().is_ok_and(|block| is_config_block(&block))
}

/// Also reads the final status, because HTTP/2 closes a connection after many frames for cancelled streams.
async fn only_block(reader: &BlockReader, seek: Seek, limit: Duration) -> Result<SealedBlock, DeliverError> {
    let mut stream = reader.stream(seek, Resume::NEVER);
    let block = stream.next_within(limit).await?;
    let _ = timeout(limit, stream.next()).await;
    Ok(block)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use protos::block;

    use super::*;
    use crate::deliver::DeliverService;
    use crate::fake_orderer::{CHANNEL, FakeOrderer, Faults, signer, target};

    /// Returns unsigned blocks with entries of this size, which name `configs` as config blocks.
    fn chain(height: u64, configs: &BTreeSet<u64>, entry_bytes: usize) -> Vec<SealedBlock> {
        let block = |number| {
            let config = BlockNumber(configs.range(..=number).last().copied().unwrap_or(0));
            let mut block = block::next(BlockNumber(number), &[0; 32], vec![vec![0; entry_bytes].into()]);
            let value = block::orderer_metadata_value(config, Bytes::new());
            block::set_signatures(&mut block, config, value, Vec::new());
            SealedBlock::seal(&block).unwrap()
        };
        (0..height).map(block).collect()
    }

    /// Asserts that a search returns exactly the wanted blocks, and returns its number of round trips.
    async fn round_trips(height: u64, configs: BTreeSet<u64>, entry_bytes: usize, is_pruned: bool) -> usize {
        let faults = Faults {
            keeps_only_configs: is_pruned,
            ..Faults::default()
        };
        let blocks = chain(height, &configs, entry_bytes);
        let address = FakeOrderer::start_with_blocks(faults, CHANNEL, blocks).await.1;
        let connection = target(address).connect().await.unwrap();
        let reader = BlockReader::new(connection, signer(), DeliverService::Orderer);
        let range = (BlockNumber(1), BlockNumber(height - 1));
        let mut search = Search::new(Wanted::Chain, range, &reader, Duration::from_mins(1), None);
        let mut returned = Vec::new();
        while let Some(block) = search.next().await.unwrap() {
            assert!(search.fetched_bytes <= BYTES_MAX);
            returned.push(block.number().0);
        }
        let wanted = configs.iter().flat_map(|config| [config - 1, *config]);
        let wanted: BTreeSet<_> = wanted.chain([height - 1]).filter(|number| *number > 0).collect();
        assert_eq!(returned, Vec::from_iter(wanted));
        search.round_trips
    }

    #[tokio::test]
    async fn long_history_needs_few_round_trips() {
        // The height, the first config block, and the distance between the 1,000 config blocks.
        for (height, first, distance) in [(1001, 1, 1), (2001, 1, 2), (50_000, 7, 47), (50_000, 20_000, 1)] {
            for is_pruned in [false, true] {
                let configs = (0..1000).map(|index| first + index * distance).collect();
                let count = round_trips(height, configs, 0, is_pruned).await;
                assert!(count <= 200, "{count} for {distance}, pruned: {is_pruned}");
            }
        }
    }

    #[tokio::test]
    async fn short_history_needs_one_round_trip_per_config() {
        assert_eq!(round_trips(1, BTreeSet::new(), 0, false).await, 0);
        assert_eq!(round_trips(900, BTreeSet::new(), 0, false).await, 2);
        assert_eq!(round_trips(900, [500].into(), 0, true).await, 3);
    }

    #[tokio::test]
    async fn sequential_search_makes_one_request_per_round_trip() {
        let blocks = chain(100, &(1..10).map(|index| 10 * index).collect(), 0);
        let (orderer, address) = FakeOrderer::start_with_blocks(Faults::default(), CHANNEL, blocks).await;
        let connection = target(address).connect().await.unwrap();
        let reader = BlockReader::new(connection, signer(), DeliverService::Orderer);
        let range = (BlockNumber(1), BlockNumber(99));
        let mut search =
            Search::new(Wanted::Chain, range, &reader, Duration::from_mins(1), None).sequential();
        let mut returned = Vec::new();
        while let Some(block) = search.next().await.unwrap() {
            returned.push(block.number().0);
        }
        let wanted = (1..10).flat_map(|index| [10 * index - 1, 10 * index]);
        assert_eq!(returned, wanted.chain([99]).collect::<Vec<_>>());
        assert_eq!(orderer.seeks.lock().len(), search.round_trips);
    }

    #[tokio::test]
    async fn blocks_above_their_share_of_memory_are_still_fetched_together() {
        let count = round_trips(41, (1..41).collect(), BYTES_MAX / REQUESTS_MAX, false).await;
        assert!(count < 20, "{count}");
    }
}
