//! The envelopes in recent blocks, which decide whether a copy may still be ordered (`docs/spec/idempotent.md`).
//!
//! A copy states a height below which its envelope is in no block. The copy is new only if the index reaches back to that
//! height and lacks the envelope. BFT always maintains an index; solo and Raft build theirs on demand (`lazy`).

mod lazy;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;

use protos::idempotent::Position;
use protos::{BlockNumber, Height};

use crate::request::RequestId;
use crate::request_map::RequestMap;

pub(crate) use lazy::LazyHistory;
pub use lazy::{HistoryRead, OlderBlocks};

/// Forty times the pool of a BFT channel that `ordain` creates. A full index takes about 30 MB.
pub(crate) const REQUESTS_MAX: usize = 200_000;

/// 96 bits of each hash of a [`RequestId`]. Matching the key of another client requires a second preimage.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct RequestKey([u32; 6]);

impl From<&RequestId> for RequestKey {
    fn from(request: &RequestId) -> Self {
        let (id, client) = (request.id.as_chunks().0, request.client.as_chunks().0);
        Self([id[0], id[1], id[2], client[0], client[1], client[2]].map(u32::from_le_bytes))
    }
}

/// The result of searching for a copy's envelope.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lookup {
    New,
    Ordered(Position),
    /// The envelope may be in a forgotten block.
    TooOld,
    /// The chain has not reached the stated height.
    Ahead,
}

impl Lookup {
    /// Rules out a new copy that could get into a block below its `stated` height, where later copies would not find it.
    /// A lagging node cannot be distinguished from a restored channel. `height` is the number of the first undecided block.
    pub(crate) fn unless_ahead(self, stated: Option<Height>, height: Height) -> Self {
        match self {
            Self::New if stated > Some(height) => Self::Ahead,
            other => other,
        }
    }
}

/// The positions of the envelopes from one height on.
#[derive(Clone, Debug, Default)]
pub(crate) struct RequestIndex {
    newest: RequestMap<Position, RequestKey>,
    /// The first position of each envelope that a plain submission or a faulty leader has repeated.
    originals: RequestMap<Position, RequestKey>,
    /// Oldest first.
    requests: VecDeque<(RequestKey, BlockNumber)>,
    first: Height,
}

impl RequestIndex {
    /// The height from which the index is complete.
    pub(crate) fn first(&self) -> Height {
        self.first
    }

    /// Records that blocks below `height` are missing.
    pub(crate) fn skip_to(&mut self, height: Height) {
        self.first = self.first.max(height);
    }

    pub(crate) fn len(&self) -> usize {
        self.requests.len()
    }

    /// Returns the block of the envelope that precedes the newest `count` envelopes.
    pub(crate) fn block_before(&self, count: usize) -> Option<BlockNumber> {
        self.requests.iter().nth_back(count).map(|(_, number)| *number)
    }

    pub(crate) fn newest_block(&self, key: RequestKey) -> Option<BlockNumber> {
        self.newest.get(&key).map(|position| position.block)
    }

    /// Returns the first position, so that a repeat does not change the responses.
    pub(crate) fn position(&self, key: RequestKey) -> Option<Position> {
        self.originals.get(&key).or(self.newest.get(&key)).copied()
    }

    pub(crate) fn look_up(&self, key: RequestKey, absent_below: Option<Height>) -> Lookup {
        match (self.position(key), absent_below) {
            (Some(position), _) => Lookup::Ordered(position),
            (None, Some(height)) if height < self.first => Lookup::TooOld,
            (None, _) => Lookup::New,
        }
    }

    pub(crate) fn push(&mut self, key: RequestKey, position: Position) {
        self.requests.push_back((key, position.block));
        if let Some(earlier) = self.newest.insert(key, position)
            && !self.originals.contains_key(&key)
        {
            self.originals.insert(key, earlier);
        }
    }

    /// Adds the block before [`first`](Self::first).
    fn prepend(&mut self, number: BlockNumber, ids: &[RequestId]) {
        let keys: Vec<_> = (0..).zip(ids.iter().map(RequestKey::from)).collect();
        for (index, key) in keys.into_iter().rev() {
            self.requests.push_front((key, number));
            let map = if self.newest.contains_key(&key) {
                &mut self.originals
            } else {
                &mut self.newest
            };
            map.insert(key, Position::new(number, index));
        }
        self.first = Height(number.0);
    }

    /// Forgets the oldest envelopes beyond `count_max`, except those from block `kept` on.
    pub(crate) fn trim(&mut self, count_max: usize, kept: BlockNumber) {
        while self.requests.len() > count_max
            && let Some((key, number)) = self.requests.pop_front_if(|(_, number)| *number < kept)
        {
            self.skip_to(Height::of_tip(number));
            // A later block may contain the same envelope.
            if self.newest_block(key) == Some(number) {
                self.newest.remove(&key);
                self.originals.remove(&key);
            }
        }
    }
}
