//! A history that exists only while clients submit idempotently, so that other traffic does not pay for it. It starts
//! at the current height, and reads older blocks from the ledger when a copy needs them.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use protos::idempotent::{Position, QUERY};
use protos::wire::common::Block;
use protos::{BlockNumber, Height};

use super::{Lookup, RequestIndex, RequestKey};
use crate::request::{CreatorCache, RequestId};
use crate::requirements::data_bytes;
use crate::support::ConsenterSupport;

/// The total that one history reads from the ledger. It bounds the delay that an old height can cause.
const READ_BYTES_MAX: usize = 256 << 20;
/// The cost of reading a small block.
const BLOCK_BYTES_MIN: usize = 16 << 10;

#[derive(Debug)]
pub(crate) struct LazyHistory {
    requests_max: usize,
    active: Option<ActiveHistory>,
    /// The height that a waiting copy states.
    wanted: Option<Height>,
    is_reading: bool,
    creators: CreatorCache,
}

#[derive(Debug, Default)]
struct ActiveHistory {
    index: RequestIndex,
    bytes_read: usize,
    /// Envelopes added since the last lookup.
    unused_for: usize,
}

impl LazyHistory {
    pub(crate) fn new(requests_max: usize) -> Self {
        Self {
            requests_max,
            active: None,
            wanted: None,
            is_reading: false,
            creators: CreatorCache::default(),
        }
    }

    /// Whether each new envelope must be [added](Self::add).
    pub(crate) fn is_active(&self) -> bool {
        self.active.is_some()
    }

    /// Discards the history, because the ledger has blocks that were not added.
    pub(crate) fn reset(&mut self) {
        (self.active, self.wanted) = (None, None);
    }

    pub(crate) fn key(&mut self, entry: &Bytes) -> RequestKey {
        RequestKey::from(&RequestId::with_cache(entry, &mut self.creators).unwrap_or_default())
    }

    pub(crate) fn position(&self, key: RequestKey) -> Option<Position> {
        self.active.as_ref()?.index.position(key)
    }

    pub(crate) fn add(&mut self, key: RequestKey, position: Position) {
        let Some(active) = &mut self.active else { return };
        active.index.push(key, position);
        active.index.trim(self.requests_max, position.block);
        active.unused_for += 1;
        if active.unused_for > self.requests_max {
            self.reset();
        }
    }

    /// Searches the blocks from `absent_below` on. `height` is the number of the next block. Returns `None` if the copy
    /// must wait for the [next read](Self::next_read).
    pub(crate) fn look_up(
        &mut self,
        key: RequestKey,
        absent_below: Height,
        height: Height,
    ) -> Option<Lookup> {
        if absent_below == QUERY {
            return Some(Lookup::TooOld);
        }
        let active = self.active.get_or_insert_with(|| {
            let mut active = ActiveHistory::default();
            active.index.skip_to(height);
            active
        });
        active.unused_for = 0;
        let may_grow = active.bytes_read < READ_BYTES_MAX && active.index.len() < self.requests_max;
        self.wanted = (may_grow && absent_below < active.index.first()).then_some(absent_below);
        let stated = Some(absent_below);
        self.wanted
            .is_none()
            .then(|| active.index.look_up(key, stated).unless_ahead(stated, height))
    }

    /// Returns the read that a copy waits for, once its blocks are below the `durable` height.
    pub(crate) fn next_read(&mut self, durable: Height) -> Option<HistoryRead> {
        let active = self.active.as_ref().filter(|_| !self.is_reading)?;
        let wanted = self.wanted.take_if(|_| active.index.first() <= durable)?;
        self.is_reading = true;
        Some(HistoryRead {
            numbers: wanted.0..active.index.first().0,
            requests_max: self.requests_max.saturating_sub(active.index.len()),
            bytes_read: active.bytes_read,
        })
    }

    pub(crate) fn extend(&mut self, older: OlderBlocks) {
        (self.is_reading, self.wanted) = (false, None);
        // The history may have been reset or trimmed during the read.
        let Some(active) = self
            .active
            .as_mut()
            .filter(|active| active.index.first() == older.end)
        else {
            return;
        };
        active.bytes_read = older.bytes_read;
        for (number, ids) in older.blocks {
            active.index.prepend(number, &ids);
        }
    }
}

/// A core's request for the envelopes in older blocks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HistoryRead {
    numbers: Range<u64>,
    requests_max: usize,
    bytes_read: usize,
}

/// The result of a [`HistoryRead`].
#[derive(Debug, PartialEq, Eq)]
pub struct OlderBlocks {
    end: Height,
    /// Newest first.
    blocks: Vec<(BlockNumber, Vec<RequestId>)>,
    bytes_read: usize,
}

impl HistoryRead {
    /// Reads blocks, newest first. The history does not grow beyond a limit or a block that `read` does not return.
    pub fn run(self, mut read: impl FnMut(BlockNumber) -> Option<Block>) -> OlderBlocks {
        let (end, mut bytes_read) = (Height(self.numbers.end), self.bytes_read);
        let (mut blocks, mut requests) = (Vec::new(), 0);
        for number in self.numbers.rev().map(BlockNumber) {
            let has_capacity = bytes_read < READ_BYTES_MAX && requests < self.requests_max;
            let Some(block) = has_capacity.then(|| read(number)).flatten() else {
                bytes_read = READ_BYTES_MAX;
                break;
            };
            bytes_read += data_bytes(&block).max(BLOCK_BYTES_MIN);
            let ids = RequestId::from_entries(&block.data.unwrap_or_default().data);
            requests += ids.len();
            blocks.push((number, ids));
        }
        OlderBlocks {
            end,
            blocks,
            bytes_read,
        }
    }

    /// Reads on a blocking thread. The archive is not used, because later envelopes wait for the result.
    pub(crate) fn spawn(self, support: Arc<dyn ConsenterSupport>) -> BoxFuture<'static, OlderBlocks> {
        let failed = self.clone().run(|_| None);
        let task = tokio::task::spawn_blocking(move || {
            self.run(|number| (number >= support.first_unpruned()).then(|| support.block(number).ok()?)?)
        });
        Box::pin(async { task.await.unwrap_or(failed) })
    }
}
