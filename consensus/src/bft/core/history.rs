//! The requests in recent blocks, kept so that they are not ordered again.
//!
//! All members remember the requests of the same blocks, even after a restart. Otherwise a follower could wait for a
//! request that its leader considers ordered.
//!
//! On a fast channel this window is shorter than the time for which followers hold requests back. Blocks that have left
//! the window therefore still filter forwarded requests for a short time.

use std::collections::VecDeque;

use protos::BlockNumber;
use protos::wire::common::Block;

use crate::bft::request::RequestId;
use crate::bft::request_map::RequestMap;
use crate::requirements::data_bytes;

/// Bounds the memory for requests outside the window to about 25 MB.
const RECENT_REQUESTS_MAX: usize = 100_000;

/// The requests contained in one block.
#[derive(Clone, Debug)]
pub(super) struct BlockRequests {
    pub(super) number: BlockNumber,
    pub(super) ids: Vec<RequestId>,
    bytes: usize,
}

impl BlockRequests {
    pub(super) fn from_block(block: &Block) -> Self {
        let entries = block.data.as_ref().map_or(&[][..], |data| &data.data);
        Self::new(block, RequestId::from_entries(entries))
    }

    /// Like `from_block`, but skips hashing because the request ids are known.
    pub(super) fn new(block: &Block, ids: Vec<RequestId>) -> Self {
        Self {
            number: BlockNumber(block.header.as_ref().map_or(0, |header| header.number)),
            ids,
            bytes: data_bytes(block),
        }
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct RequestHistory {
    newest: RequestMap<BlockNumber>,
    /// Oldest first.
    blocks: VecDeque<BlockRequests>,
    /// Blocks that have left the window, each with the number of ticks since then. Oldest first.
    recent: VecDeque<(BlockRequests, u64)>,
    recent_requests: usize,
    bytes: usize,
    bytes_max: usize,
}

impl RequestHistory {
    pub(super) fn new(bytes_max: usize) -> Self {
        Self {
            bytes_max,
            ..Self::default()
        }
    }

    /// Returns the newest block of the window that contains the request.
    pub(super) fn block_of(&self, id: &RequestId) -> Option<BlockNumber> {
        let first = self.blocks.front()?.number;
        self.newest.get(id).copied().filter(|number| *number >= first)
    }

    /// Whether the request is in the window or has left it recently.
    pub(super) fn contains(&self, id: &RequestId) -> bool {
        self.newest.contains_key(id)
    }

    pub(super) fn add(&mut self, block: BlockRequests) {
        for id in &block.ids {
            self.newest.insert(*id, block.number);
        }
        self.bytes += block.bytes;
        self.blocks.push_back(block);
        while self.bytes > self.bytes_max
            && self.blocks.len() > 1
            && let Some(oldest) = self.blocks.pop_front()
        {
            self.bytes -= oldest.bytes;
            self.recent_requests += oldest.ids.len();
            self.recent.push_back((oldest, 0));
        }
        while self.recent_requests > RECENT_REQUESTS_MAX {
            self.forget_oldest();
        }
    }

    /// Forgets the blocks that left the window `age_max` ticks ago.
    pub(super) fn tick(&mut self, age_max: u64) {
        self.recent.iter_mut().for_each(|(_, age)| *age += 1);
        while self.recent.front().is_some_and(|(_, age)| *age >= age_max) {
            self.forget_oldest();
        }
    }

    fn forget_oldest(&mut self) {
        let Some((oldest, _)) = self.recent.pop_front() else {
            return;
        };
        self.recent_requests -= oldest.ids.len();
        for id in oldest.ids {
            // A later block may contain the same request.
            if self.newest.get(&id) == Some(&oldest.number) {
                self.newest.remove(&id);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::requirements::HISTORY_BYTES;

    fn block(number: u64, ids: &[u8], bytes: usize) -> BlockRequests {
        let id = |byte: &u8| RequestId {
            client: [0; 32],
            id: [*byte; 32],
        };
        BlockRequests {
            number: BlockNumber(number),
            ids: ids.iter().map(id).collect(),
            bytes,
        }
    }

    #[test]
    fn old_requests_are_evicted_unless_in_later_block() {
        let mut history = RequestHistory::new(HISTORY_BYTES);
        history.add(block(1, &[1, 2], HISTORY_BYTES / 2));
        history.add(block(2, &[2, 3], HISTORY_BYTES / 2));
        history.add(block(3, &[4], 1));
        let of = |byte| {
            history
                .block_of(&block(0, &[byte], 0).ids[0])
                .map(|number| number.0)
        };
        assert_eq!([1, 2, 3, 4].map(of), [None, Some(2), Some(2), Some(3)]);
    }

    #[test]
    fn oversized_block_evicts_all_earlier_blocks() {
        let mut history = RequestHistory::new(HISTORY_BYTES);
        history.add(block(1, &[1], 1));
        history.add(block(2, &[2], 2 * HISTORY_BYTES));
        assert_eq!(history.blocks.len(), 1);
        history.tick(2);
        assert_eq!(history.newest.len(), 2);
        history.tick(2);
        assert_eq!(history.newest.len(), 1);
    }
}
