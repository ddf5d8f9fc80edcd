//! The requests in recent blocks, which decide whether a copy of a request may still be ordered (`docs/spec/bft.md` §3.2).
//!
//! ```text
//!  forgotten      first        horizon         common window      height
//! ──────────────────┼─────────────┼──────────────────┼──────────────┤
//! ```
//!
//! A copy without a height is new if the history lacks the request.

use std::collections::VecDeque;

use protos::idempotent::{Position, QUERY};
use protos::wire::common::Block;
use protos::{BlockNumber, Height};

use crate::bft::request::{Request, RequestId};
use crate::history::{Lookup, REQUESTS_MAX, RequestIndex};
use crate::requirements::{HISTORY_BYTES, data_bytes};

/// The size of a [`RequestHistory`]. A simulation reduces it, so that short chains exceed it.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct HistoryLimits {
    /// Size of the *common window*: the newest blocks, which every member remembers even after a restart. All members
    /// must use the same value.
    pub common_bytes: usize,
    /// Older blocks are remembered while the history has at most this number of requests.
    pub requests: usize,
}

impl HistoryLimits {
    pub fn new(common_bytes: usize, requests: usize) -> Self {
        Self {
            common_bytes,
            requests,
        }
    }
}

impl Default for HistoryLimits {
    fn default() -> Self {
        Self::new(HISTORY_BYTES, REQUESTS_MAX)
    }
}

/// The requests contained in one block.
#[derive(Clone, Debug)]
pub(in crate::bft) struct BlockRequests {
    pub(super) number: BlockNumber,
    pub(super) ids: Vec<RequestId>,
    pub(super) bytes: usize,
}

impl BlockRequests {
    pub(in crate::bft) fn from_block(block: &Block) -> Self {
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

/// The requests in a member's newest blocks. The default is the history of a ledger with only a genesis block.
#[derive(Clone, Debug, Default)]
pub struct RequestHistory {
    limits: HistoryLimits,
    index: RequestIndex,
    /// The blocks of the common window with their sizes, oldest first.
    common: VecDeque<(BlockNumber, usize)>,
    common_bytes: usize,
}

impl RequestHistory {
    /// `blocks` are in ascending order, and end with the ledger's last block.
    pub(in crate::bft) fn new(
        limits: HistoryLimits,
        blocks: impl IntoIterator<Item = BlockRequests>,
    ) -> Self {
        let mut history = Self {
            limits,
            ..Self::default()
        };
        blocks.into_iter().for_each(|block| history.add(&block));
        history
    }

    /// The number of the next block to be added.
    pub(super) fn height(&self) -> Height {
        Height(self.common.back().map_or(1, |(number, _)| number.next().0))
    }

    /// The lowest height that a client may state. It leaves a quarter of the history for the blocks that are added while
    /// an acknowledged envelope waits for the core.
    pub(super) fn horizon(&self) -> Height {
        let reserved = self.index.block_before(self.limits.requests / 4 * 3);
        let after = reserved.map_or(0, |number| number.next().min(self.common_start()).0);
        self.index.first().max(Height(after))
    }

    fn common_start(&self) -> BlockNumber {
        self.common
            .front()
            .map_or(BlockNumber::GENESIS, |(number, _)| *number)
    }

    /// Returns the newest remembered block that contains the request.
    pub(super) fn block_of(&self, id: &RequestId) -> Option<BlockNumber> {
        self.index.newest_block(id.into())
    }

    pub(super) fn is_in_common_window(&self, id: &RequestId) -> bool {
        self.block_of(id) >= Some(self.common_start())
    }

    pub(super) fn position(&self, id: &RequestId) -> Option<Position> {
        self.index.position(id.into())
    }

    /// `decided` may exceed the height of the history by the block that is being written.
    pub(super) fn look_up(&self, copy: &Request, decided: Height) -> Lookup {
        let envelope = &copy.submission.envelope;
        match self.index.look_up((&copy.id).into(), envelope.absent_below()) {
            Lookup::New if envelope.idempotent_height() == Some(QUERY) => Lookup::TooOld,
            lookup => lookup.unless_ahead(envelope.idempotent_height(), decided),
        }
    }

    /// Whether a forwarded copy must be ordered. A sender that has passed the request's block has forgotten that block,
    /// and has accepted a resubmission. Ignoring it would make the sender complain about a correct leader.
    pub(super) fn admits_forwarded(&self, copy: &Request) -> bool {
        match self.look_up(copy, self.height()) {
            // The sender states its own height, which the channel has reached.
            Lookup::New | Lookup::Ahead => true,
            Lookup::TooOld => false,
            Lookup::Ordered(first) => {
                let number = self.block_of(&copy.id).unwrap_or(first.block);
                let passed = self.index.first().max(Height(number.next().0));
                number < self.common_start() && copy.submission.envelope.absent_below() >= Some(passed)
            }
        }
    }

    pub(super) fn add(&mut self, block: &BlockRequests) {
        if block.number > self.height().next_number() {
            self.index.skip_to(Height(block.number.0));
        }
        for (index, id) in (0..).zip(&block.ids) {
            self.index.push(id.into(), Position::new(block.number, index));
        }
        self.common_bytes += block.bytes;
        self.common.push_back((block.number, block.bytes));
        while self.common_bytes > self.limits.common_bytes
            && self.common.len() > 1
            && let Some((_, bytes)) = self.common.pop_front()
        {
            self.common_bytes -= bytes;
        }
        self.index.trim(self.limits.requests, self.common_start());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
        let blocks = [block(1, &[1, 2], 5), block(2, &[2, 3], 5), block(3, &[4], 1)];
        let history = RequestHistory::new(HistoryLimits::new(10, 0), blocks);
        let of = |byte| {
            history
                .block_of(&block(0, &[byte], 0).ids[0])
                .map(|number| number.0)
        };
        assert_eq!([1, 2, 3, 4].map(of), [None, Some(2), Some(2), Some(3)]);
        assert_eq!(history.index.first(), Height(2));
    }

    #[test]
    fn oversized_blocks_are_remembered_by_request_count() {
        let blocks = (1..=20).map(|number| block(number.into(), &[number], 2 * HISTORY_BYTES));
        let history = RequestHistory::new(HistoryLimits::new(HISTORY_BYTES, 8), blocks);
        assert_eq!((history.common.len(), history.index.len()), (1, 8));
        assert_eq!(
            (history.index.first(), history.horizon()),
            (Height(13), Height(15))
        );
    }

    #[test]
    fn history_is_complete_only_after_a_gap() {
        let mut history = RequestHistory::default();
        history.add(&block(1, &[1], 1));
        assert_eq!(history.horizon(), Height(0));
        history.add(&block(3, &[3], 1));
        assert_eq!((history.horizon(), history.height()), (Height(3), Height(4)));
    }
}
