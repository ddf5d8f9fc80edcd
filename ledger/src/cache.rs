//! An in-memory cache of the newest blocks, so that readers at the tip need no disk I/O.

use std::collections::VecDeque;
use std::sync::{PoisonError, RwLock};

use protos::{BlockNumber, SealedBlock};

/// The cache may use twice its size limit for up to this many blocks, because large blocks become durable in groups and
/// are read only afterwards.
const DOUBLE_BYTES_BLOCKS: usize = 4;

/// The newest consecutive blocks of a channel, up to a size limit. The newest block may exceed the limit.
#[derive(Debug)]
pub(crate) struct RecentBlocks {
    bytes_max: usize,
    cached: RwLock<CachedBlocks>,
}

#[derive(Debug, Default)]
struct CachedBlocks {
    blocks: VecDeque<SealedBlock>,
    bytes: usize,
    /// The newest block at the last sweep.
    swept: Option<BlockNumber>,
}

impl CachedBlocks {
    fn exceeds(&self, bytes_max: usize) -> bool {
        let bytes_max = match self.blocks.len() {
            0 | 1 => return false,
            2..=DOUBLE_BYTES_BLOCKS => 2 * bytes_max,
            _ => bytes_max,
        };
        self.bytes > bytes_max
    }

    fn drop_oldest(&mut self) {
        self.bytes -= self.blocks.pop_front().map_or(0, |block| block.bytes().len());
    }
}

impl RecentBlocks {
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self {
            bytes_max,
            cached: RwLock::default(),
        }
    }

    /// Adds the blocks after the newest one, and drops the oldest.
    pub(crate) fn extend(&self, blocks: impl IntoIterator<Item = SealedBlock>) {
        let mut cached = self.cached.write().unwrap_or_else(PoisonError::into_inner);
        for block in blocks {
            cached.bytes += block.bytes().len();
            cached.blocks.push_back(block);
        }
        while cached.exceeds(self.bytes_max) {
            cached.drop_oldest();
        }
    }

    /// Drops the blocks that the previous sweep saw, except the newest block.
    pub(crate) fn sweep(&self) {
        let mut cached = self.cached.write().unwrap_or_else(PoisonError::into_inner);
        while cached.blocks.len() > 1 && cached.blocks.front().map(SealedBlock::number) <= cached.swept {
            cached.drop_oldest();
        }
        cached.swept = cached.blocks.back().map(SealedBlock::number);
        cached.blocks.shrink_to_fit();
    }

    pub(crate) fn clear(&self) {
        *self.cached.write().unwrap_or_else(PoisonError::into_inner) = CachedBlocks::default();
    }

    pub(crate) fn get(&self, number: BlockNumber) -> Option<SealedBlock> {
        let cached = self.cached.read().unwrap_or_else(PoisonError::into_inner);
        let first = cached.blocks.front()?.number();
        let position = usize::try_from(number.0.checked_sub(first.0)?).ok()?;
        cached.blocks.get(position).cloned()
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    fn block(number: u64, entry_bytes: usize) -> SealedBlock {
        let entry = Bytes::from(vec![1; entry_bytes]);
        let block = protos::block::next(BlockNumber(number), &[0; 32], vec![entry]);
        SealedBlock::seal(&block).unwrap()
    }

    /// Returns how many of 20 blocks with this entry size are cached, and the size of each.
    fn cached(entry_bytes: usize) -> (usize, usize) {
        let recent = RecentBlocks::new(1000);
        let block = |number| block(number, entry_bytes);
        recent.extend((100..120).map(block));
        let count = (100..120).filter(|number| recent.get(BlockNumber(*number)).is_some());
        assert!(recent.get(BlockNumber(119)).is_some());
        (count.count(), block(100).bytes().len())
    }

    #[test]
    fn second_sweep_drops_a_block_unless_it_is_the_newest() {
        let recent = RecentBlocks::new(1000);
        for (added, expected) in [(1..4, 1..4), (4..6, 4..6), (6..6, 5..6), (6..7, 6..7)] {
            recent.extend(added.map(|number| block(number, 1)));
            recent.sweep();
            let cached = (0..10).filter(|number| recent.get(BlockNumber(*number)).is_some());
            assert_eq!(cached.collect::<Vec<_>>(), expected.collect::<Vec<_>>());
        }
    }

    #[test]
    fn a_few_large_blocks_stay_longer_than_many_small_ones() {
        let (count, bytes) = cached(20);
        assert_eq!(count, 1000 / bytes);
        let (count, bytes) = cached(300);
        assert!(count == DOUBLE_BYTES_BLOCKS && count * bytes > 1000);
        let (count, bytes) = cached(600);
        assert_eq!(count, 2000 / bytes);
        assert_eq!(cached(5000).0, 1);
    }
}
