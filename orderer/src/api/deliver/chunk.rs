//! Blocks sent to a reader: small ones joined, and large ones whole, or in parts when memory is low.

use std::collections::VecDeque;
use std::iter::Peekable;

use bytes::Bytes;

use super::memory_budget::{PART_BYTES_MIN, Reader};

/// One or more blocks, or a part of one.
pub(super) struct Chunk {
    /// The number of blocks.
    pub(super) count: usize,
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
        let mut blocks = blocks.into_iter().peekable();
        while let Some((count, [head, block])) = join_small(&mut blocks) {
            let Some(bytes) = reader.hold(&block) else {
                if chunks.is_empty() {
                    let part = Self::part(head, &block, 0, reader);
                    chunks.push_back(Self { count, ..part });
                }
                break; // the others are read again later
            };
            chunks.push_back(Self {
                count,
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
            count: 1,
            head,
            bytes,
            next: (next < block.len()).then_some(next),
        }
    }
}

/// Returns the next block, or a copy of the next small blocks, because each frame costs a write. Also returns their
/// number. The copy fits into any share, so it is never sent in parts.
fn join_small(blocks: &mut Peekable<impl Iterator<Item = [Bytes; 2]>>) -> Option<(usize, [Bytes; 2])> {
    let (mut small, mut bytes) = (Vec::new(), 0);
    while let Some(block) = blocks.next_if(|[head, block]| bytes + head.len() + block.len() <= PART_BYTES_MIN)
    {
        bytes += block[0].len() + block[1].len();
        small.push(block);
    }
    if small.is_empty() {
        return blocks.next().map(|block| (1, block));
    }
    Some((small.len(), [Bytes::new(), small.as_flattened().concat().into()]))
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
    fn small_blocks_share_a_frame_and_large_ones_are_not_copied() {
        let (small, large) = (Bytes::from(vec![1; 10_000]), block());
        let blocks = [&small, &small, &small, &small, &large, &small];
        let framed = blocks.map(|block| [Bytes::from_static(b"head"), block.clone()]);
        let chunks = Chunk::from_blocks(framed.clone(), &MemoryBudget::default().reader());
        let counts: Vec<_> = chunks.iter().map(|chunk| chunk.count).collect();
        assert_eq!(counts, [3, 1, 1, 1]);
        assert_eq!(chunks[2].bytes.as_ptr(), large.as_ptr());
        let sent: Vec<_> = chunks
            .iter()
            .flat_map(|chunk| [&chunk.head[..], &chunk.bytes[..]])
            .collect();
        assert_eq!(sent.concat(), framed.as_flattened().concat());
    }

    #[test]
    fn joined_blocks_are_sent_whole_when_memory_is_low() {
        let reader = MemoryBudget::new(0, Gauge::default()).reader();
        let _in_flight = reader.part(&block());
        let small = [Bytes::new(), Bytes::from(vec![1; 10_000])];
        let chunks = Chunk::from_blocks(vec![small; 5], &reader);
        let sent: Vec<_> = chunks
            .iter()
            .map(|chunk| (chunk.count, chunk.bytes.len(), chunk.next))
            .collect();
        assert_eq!(sent, [(3, 30_000, None)]);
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
