//! Skips blocks that an import has already read. Archive objects can overlap after a node has fetched or imported its
//! blocks again, because the new segments have different boundaries.

use std::collections::VecDeque;

use cli::Failure;
use protos::SealedBlock;
use protos::block::Hash;

use crate::tools::ledger::damaged;

/// Maximum number of hashes to keep (32 MiB). An overlap is at most one segment long.
const HASHES_MAX: usize = 1 << 20;

#[derive(Debug, Default)]
pub(crate) struct Overlap {
    /// Hashes of the blocks before `next`, oldest first.
    hashes: VecDeque<Hash>,
    next: u64,
}

impl Overlap {
    /// Returns whether `block` has already been read. Other out-of-order blocks are left for chain verification to
    /// detect.
    ///
    /// # Errors
    /// Returns an error if a different block with the same number was read before.
    pub(crate) fn is_repeated(&mut self, block: &SealedBlock) -> Result<bool, Failure> {
        let number = block.number();
        if number.0 == self.next {
            if self.hashes.len() == HASHES_MAX {
                self.hashes.pop_front();
            }
            self.hashes.push_back(*block.hash());
            self.next += 1;
            return Ok(false);
        }
        let age = self
            .next
            .checked_sub(number.0)
            .and_then(|age| usize::try_from(age).ok());
        match age.and_then(|age| self.hashes.get(self.hashes.len().checked_sub(age)?)) {
            None => Ok(false),
            Some(hash) if hash == block.hash() => Ok(true),
            Some(_) => Err(damaged(format!("the input files contain two different versions of block {number}"))
                .hint("nothing was imported; the files belong to two different chains, so pass only the files of one chain")),
        }
    }
}

#[cfg(test)]
mod tests {
    use protos::BlockNumber;
    use protos::block::next;

    use super::*;

    fn block(number: u64, chain: u8) -> SealedBlock {
        SealedBlock::seal(&next(BlockNumber(number), &[chain; 32], Vec::new())).unwrap()
    }

    #[test]
    fn overlapping_ranges_yield_each_block_once() {
        let mut overlap = Overlap::default();
        let numbers = [0..3, 0..5, 3..4, 3..7].into_iter().flatten();
        let new = numbers.filter(|number| !overlap.is_repeated(&block(*number, 1)).unwrap());
        assert!(new.eq(0..7));
        assert!(!overlap.is_repeated(&block(9, 1)).unwrap(), "a gap is not hidden");
    }

    #[test]
    fn different_block_with_same_number_is_refused() {
        let mut overlap = Overlap::default();
        overlap.is_repeated(&block(0, 1)).unwrap();
        let error = overlap.is_repeated(&block(0, 2)).unwrap_err();
        assert!(
            error.to_string().contains("two different versions of block 0"),
            "{error}"
        );
    }
}
