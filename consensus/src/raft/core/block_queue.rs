//! The batches that a leader has cut but not yet proposed. The driver builds their blocks one at a time, because each
//! block contains the hash of the previous one.

use std::collections::VecDeque;

use bytes::Bytes;
use prost::Message as _;
use protos::block::{self, header_hash};
use protos::{BlockNumber, BlockTime, Envelope, block_time};

use super::Event;
use super::apply::Link;
use crate::chain::SubmissionKind;
use crate::driver::builds::BuildJob;

/// A job that builds a block from a batch.
#[derive(Debug, PartialEq)]
pub struct BlockJob {
    term: u64,
    previous: Link,
    entries: Vec<Bytes>,
    time: Option<BlockTime>,
}

impl BlockJob {
    /// Sets the time that the log entry proposes for the block. The driver reads it from its clock.
    #[must_use]
    pub fn at(self, time: Option<BlockTime>) -> Self {
        Self { time, ..self }
    }
}

/// The result of a [`BlockJob`].
#[derive(Debug)]
pub struct BuiltBlock {
    term: u64,
    link: Link,
    bytes: Bytes,
}

impl BuildJob for BlockJob {
    type Event = Event;

    fn entries(&self) -> &[Bytes] {
        &self.entries
    }

    fn run(self) -> Event {
        let number = self.previous.number.next();
        let mut block = block::next(number, &self.previous.hash, self.entries);
        block_time::propose(&mut block, self.time);
        let hash = block.header.as_ref().map_or_default(header_hash);
        Event::Built(BuiltBlock {
            term: self.term,
            link: Link { number, hash },
            bytes: block.encode_to_vec().into(),
        })
    }
}

#[derive(Debug)]
enum Stage {
    Cut(Vec<Envelope>),
    Building,
    Built(Bytes),
}

#[derive(Debug)]
pub(super) struct BlockQueue {
    term: u64,
    /// The newest block that was built.
    link: Link,
    batches: VecDeque<(Stage, SubmissionKind)>,
}

impl BlockQueue {
    pub(super) fn new(term: u64, tip: Link) -> Self {
        Self {
            term,
            link: tip,
            batches: VecDeque::new(),
        }
    }

    pub(super) fn len(&self) -> usize {
        self.batches.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.batches.is_empty()
    }

    /// Returns the number that the block of the newest batch has or will have.
    pub(super) fn last_number(&self) -> BlockNumber {
        let built = matches!(self.batches.front(), Some((Stage::Built(_), _)));
        BlockNumber(self.link.number.0 + self.batches.len() as u64 - u64::from(built))
    }

    pub(super) fn ends_with_config(&self) -> bool {
        matches!(self.batches.back(), Some((_, SubmissionKind::Config)))
    }

    pub(super) fn push(&mut self, batch: Vec<Envelope>, kind: SubmissionKind) {
        self.batches.push_back((Stage::Cut(batch), kind));
    }

    /// Returns the build job for the oldest batch, unless the job has already been returned.
    pub(super) fn next_job(&mut self) -> Option<BlockJob> {
        let (stage, _) = self.batches.front_mut()?;
        let Stage::Cut(batch) = stage else {
            return None;
        };
        let entries = batch.drain(..).map(Envelope::into_entry).collect();
        *stage = Stage::Building;
        Some(BlockJob {
            term: self.term,
            previous: self.link,
            entries,
            time: None,
        })
    }

    /// Stores a built block. Blocks from an earlier term are ignored.
    pub(super) fn finish_job(&mut self, block: BuiltBlock) {
        if let Some((stage, _)) = self.batches.front_mut().filter(|_| block.term == self.term) {
            self.link = block.link;
            *stage = Stage::Built(block.bytes);
        }
    }

    /// Removes the oldest batch if its block is built.
    pub(super) fn pop_built(&mut self) -> Option<(Bytes, SubmissionKind)> {
        let (Stage::Built(bytes), kind) = self.batches.front()? else {
            return None;
        };
        let built = (bytes.clone(), *kind);
        self.batches.pop_front();
        Some(built)
    }
}
