//! Finds earlier copies that a stream's window lacks (`docs/spec/clients.md`, "Repeated transactions").

use std::collections::{HashMap, HashSet};
use std::mem::take;
use std::ops::{ControlFlow, Range};
use std::sync::Arc;

use tokio::task::JoinSet;

use crate::Error;
use crate::blocks::OpenedBlock;
use crate::channel::Channel;
use crate::cursor::CursorPosition;
use crate::repeats::{Digest, Keys, Record, Repeats, WINDOW};
use crate::reread::{self, READ_BYTES_MAX};

/// A search counts a smaller entry as this size, so that it ends after 262,144 entries.
const ENTRY_BYTES_MIN: usize = 4 << 10;
/// A search first forgets the searched blocks if they exceed this size.
const KEPT_BYTES_MAX: u64 = 2 * READ_BYTES_MAX;

/// The result of a search.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Finding {
    /// An earlier block has a copy.
    Copy,
    /// No block from the stated height to the window has one.
    NoCopy,
    /// The transaction states no height, or the search has reached its limit or a pruned block.
    Unknown,
}

/// Consecutive searched blocks.
#[derive(Clone, Copy, Debug)]
struct Span {
    end: u64,
    size: u64,
}

/// The searched blocks. Further transactions need not read them again.
#[derive(Debug, Default)]
struct Searched {
    keys: HashSet<Digest>,
    size: u64,
    /// For each searched block, a span that starts with it.
    spans: HashMap<u64, Span>,
}

impl Searched {
    /// Looks for a copy in `blocks`, whose end must never decrease.
    async fn search(
        &mut self,
        channel: &Arc<Channel>,
        keys: &Keys,
        blocks: Range<u64>,
    ) -> Result<Finding, Error> {
        if self.size > KEPT_BYTES_MAX {
            *self = Self::default();
        }
        if self.finding(keys, &blocks).is_none() {
            reread::read(channel, self.span(blocks.start).end..blocks.end, |block| {
                self.add(block);
                self.finding(keys, &blocks)
                    .map_or(ControlFlow::Continue(()), |_| ControlFlow::Break(()))
            })
            .await?;
        }
        Ok(self.finding(keys, &blocks).unwrap_or(Finding::Unknown))
    }

    fn add(&mut self, opened: OpenedBlock) {
        let sizes = opened
            .entries
            .iter()
            .map(|entry| entry.bytes.len().max(ENTRY_BYTES_MIN));
        let (number, size) = (opened.block.number().0, sizes.sum::<usize>() as u64);
        self.size += size;
        self.spans.entry(number).or_insert(Span {
            end: number + 1,
            size,
        });
        self.keys.extend(reread::keys(opened).map(|(_, keys)| keys.own));
    }

    /// Returns `None` while the search must continue.
    fn finding(&mut self, keys: &Keys, blocks: &Range<u64>) -> Option<Finding> {
        if keys.are_in(&self.keys) {
            return Some(Finding::Copy);
        }
        let searched = self.span(blocks.start);
        if searched.end >= blocks.end {
            return Some(Finding::NoCopy);
        }
        (searched.size >= READ_BYTES_MAX).then_some(Finding::Unknown)
    }

    /// Returns all consecutive searched blocks from `first`, and joins their spans.
    fn span(&mut self, first: u64) -> Span {
        let (mut starts, mut end, mut size) = (Vec::new(), first, 0);
        while let Some(span) = self.spans.get(&end) {
            starts.push((end, size));
            (end, size) = (span.end, size + span.size);
        }
        for (start, before) in starts {
            let size = size - before;
            self.spans.insert(start, Span { end, size });
        }
        Span { end, size }
    }
}

/// Decides which transactions of one stream are repeats. Reads in tasks, so that a cancelled call loses no progress.
#[derive(Debug)]
pub(crate) struct Filter {
    pub(crate) window: Repeats,
    /// The stream's first block.
    start: u64,
    count: usize,
    /// The window has all transactions from this block on.
    covered_from: u64,
    /// The value of `covered_from` after half a window.
    covered_next: u64,
    searched: Searched,
    search: JoinSet<(Searched, Result<Finding, Error>)>,
    rebuild: JoinSet<Result<Vec<Record>, Error>>,
}

impl Filter {
    /// `saved` is the window at a position in block `start`.
    pub(crate) fn new(start: u64, saved: Option<Repeats>) -> Self {
        let empty = || {
            if start <= 1 {
                Repeats::new(&[])
            } else {
                Repeats::default()
            }
        };
        Self {
            window: saved.unwrap_or_else(empty),
            start,
            count: 0,
            covered_from: start,
            covered_next: start,
            searched: Searched::default(),
            search: JoinSet::new(),
            rebuild: JoinSet::new(),
        }
    }

    /// Takes each transaction from the start of the stream's first block, even if an earlier stream has returned it.
    /// After an error or a cancellation, the next call must pass the same transaction.
    pub(crate) async fn is_new(
        &mut self,
        channel: &Arc<Channel>,
        keys: Keys,
        position: &CursorPosition,
        is_processed: bool,
    ) -> Result<bool, Error> {
        let is_repeat = self.window.has(&keys)
            || (!is_processed && self.has_earlier_copy(channel, keys, position.block).await?);
        if !is_repeat {
            self.window.add(&keys, position);
        }
        self.count += 1;
        if self.count == WINDOW / 2 {
            (self.count, self.covered_from, self.covered_next) = (0, self.covered_next, position.block + 1);
        }
        Ok(!is_repeat && !is_processed)
    }

    async fn has_earlier_copy(
        &mut self,
        channel: &Arc<Channel>,
        keys: Keys,
        block: u64,
    ) -> Result<bool, Error> {
        if self.rebuild.is_empty() {
            let finding = self.find(channel, keys, block).await?;
            if finding != Finding::Unknown || self.window.is_complete() {
                return Ok(finding == Finding::Copy);
            }
            self.rebuild
                .spawn(reread::records_before(Arc::clone(channel), self.start));
        }
        self.window.complete(&join(&mut self.rebuild).await??);
        Ok(self.window.has(&keys))
    }

    async fn find(&mut self, channel: &Arc<Channel>, keys: Keys, block: u64) -> Result<Finding, Error> {
        let Some(height) = keys.height else {
            return Ok(Finding::Unknown);
        };
        let blocks = height..self.covered_from.min(block);
        if blocks.is_empty() {
            return Ok(Finding::NoCopy);
        }
        if self.search.is_empty() {
            let (mut searched, channel) = (take(&mut self.searched), Arc::clone(channel));
            self.search.spawn(async move {
                let finding = searched.search(&channel, &keys, blocks).await;
                (searched, finding)
            });
        }
        let (searched, finding) = join(&mut self.search).await?;
        self.searched = searched;
        finding
    }
}

async fn join<T: 'static>(task: &mut JoinSet<T>) -> Result<T, Error> {
    let result = task.join_next().await.and_then(Result::ok);
    result.ok_or_else(|| Error::Unavailable {
        reason: "the runtime is shutting down".to_owned(),
    })
}

#[cfg(test)]
mod tests;
