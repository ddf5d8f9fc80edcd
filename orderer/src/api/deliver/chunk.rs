//! Blocks sent to a reader, either whole or in parts when memory is low.

use std::collections::VecDeque;

use bytes::Bytes;

use super::memory_budget::Reader;

/// A block, or a part of one.
pub(super) struct Chunk {
    /// Prefix of the block; empty for later parts.
    pub(super) head: Bytes,
    pub(super) bytes: Bytes,
    /// Offset of the next part, or `None` at the end of the block.
    pub(super) next: Option<usize>,
}

impl Chunk {
    /// Returns the leading blocks that fit in memory, or a part of the first block if none fits. Nothing is buffered
    /// after a partial block, since its remainder needs the memory.
    pub(super) fn from_blocks(
        blocks: impl IntoIterator<Item = [Bytes; 2]>,
        reader: &Reader,
    ) -> VecDeque<Self> {
        let mut chunks = VecDeque::new();
        for [head, block] in blocks {
            let Some(bytes) = reader.hold(&block) else {
                if chunks.is_empty() {
                    chunks.push_back(Self::part(head, &block, 0, reader));
                }
                break; // the others are read again later
            };
            chunks.push_back(Self {
                head,
                bytes,
                next: None,
            });
        }
        chunks
    }

    /// Returns as much of `block`, starting at offset `from`, as the reader's share allows.
    pub(super) fn part(head: Bytes, block: &Bytes, from: usize, reader: &Reader) -> Self {
        let bytes = reader.part(block.get(from..).unwrap_or_default());
        let next = from + bytes.len();
        Self {
            head,
            bytes,
            next: (next < block.len()).then_some(next),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::memory_budget::MemoryBudget;
    use super::*;
    use crate::metrics::Gauge;

    const BLOCK_BYTES: usize = 256 << 10;

    fn block() -> Bytes {
        vec![7; BLOCK_BYTES].into()
    }

    #[test]
    fn no_block_is_buffered_after_a_partial_block() {
        let budget = MemoryBudget::new(64 * BLOCK_BYTES, Gauge::default());
        let mut others = Vec::new();
        while let Some(held) = budget.reader().hold(&block()) {
            others.push(held);
        }
        let blocks = (0..2).map(|number| {
            if number == 1 {
                others.clear();
            }
            [Bytes::new(), block()]
        });
        let chunks = Chunk::from_blocks(blocks, &budget.reader());
        assert_eq!(chunks.len(), 1);
        assert!(chunks[0].next.is_some_and(|next| next < BLOCK_BYTES));
    }
}
