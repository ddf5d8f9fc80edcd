//! Finds earlier copies that a stream's window lacks (`docs/spec/clients.md`, "Repeated transactions").

use std::collections::HashSet;
use std::mem::take;
use std::ops::{ControlFlow, Range};
use std::sync::Arc;

use tokio::task::JoinSet;

use crate::Error;
use crate::channel::Channel;
use crate::cursor::CursorPosition;
use crate::repeats::{Digest, Keys, Record, Repeats, WINDOW};
use crate::reread::{self, READ_BYTES_MAX};

/// A search counts a smaller entry as this size, so that it ends after 262,144 entries.
const ENTRY_BYTES_MIN: usize = 4 << 10;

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

/// The consecutive blocks that were searched last. Further transactions need not read them again.
#[derive(Debug, Default)]
struct Searched {
    first: u64,
    keys: HashSet<Digest>,
    /// For each searched block, the size of the searched blocks up to and including it.
    sizes: Vec<u64>,
}

impl Searched {
    /// Looks for a copy in `blocks`, whose end must never decrease.
    async fn search(
        &mut self,
        channel: &Arc<Channel>,
        keys: &Keys,
        blocks: Range<u64>,
    ) -> Result<Finding, Error> {
        let is_adjacent = (self.first..=self.next()).contains(&blocks.start);
        if !is_adjacent || self.size_before(blocks.start) > READ_BYTES_MAX {
            *self = Self::default();
            self.first = blocks.start;
        }
        if self.finding(keys, &blocks).is_none() {
            reread::read(channel, self.next()..blocks.end, |block| {
                let sizes = block
                    .entries
                    .iter()
                    .map(|entry| entry.bytes.len().max(ENTRY_BYTES_MIN));
                let size = sizes.sum::<usize>() as u64;
                self.sizes.push(self.size_before(self.next()) + size);
                self.keys.extend(reread::keys(block).map(|(_, keys)| keys.own));
                self.finding(keys, &blocks)
                    .map_or(ControlFlow::Continue(()), |_| ControlFlow::Break(()))
            })
            .await?;
        }
        Ok(self.finding(keys, &blocks).unwrap_or(Finding::Unknown))
    }

    fn next(&self) -> u64 {
        self.first + self.sizes.len() as u64
    }

    fn size_before(&self, block: u64) -> u64 {
        let last = block
            .checked_sub(self.first + 1)
            .and_then(|last| usize::try_from(last).ok());
        last.and_then(|last| self.sizes.get(last)).map_or(0, |size| *size)
    }

    /// Returns `None` while the search must continue.
    fn finding(&self, keys: &Keys, blocks: &Range<u64>) -> Option<Finding> {
        if keys.are_in(&self.keys) {
            return Some(Finding::Copy);
        }
        if self.next() >= blocks.end {
            return Some(Finding::NoCopy);
        }
        let size = self.size_before(self.next()) - self.size_before(blocks.start);
        (size >= READ_BYTES_MAX).then_some(Finding::Unknown)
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
