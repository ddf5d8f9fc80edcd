//! Restores lost objects from blocks that other orderers send.

use protos::block::Hash;
use protos::{BlockNumber, SealedBlock};

use super::manifest::{ObjectBuilder, ShortHash, Span};
use super::{ArchiveError, BlockRanges, ChannelArchive};
use crate::reader::{BlockReader, Segment};

/// A gap whose segment boundaries are unknown is restored in objects of about this size, since each is held in memory.
const OBJECT_BYTES: usize = 64 << 20;

/// One object that is being restored.
pub struct Restoration<'a> {
    archive: &'a ChannelArchive,
    lost: Segment,
    /// The blocks added so far.
    span: Span,
    builder: ObjectBuilder,
    /// False if the object replaces a corrupt object and must therefore cover the same blocks.
    may_end_early: bool,
    last_hash: Hash,
}

impl ChannelArchive {
    /// Returns the segments before block `first` that are still required but whose objects are deleted or corrupt.
    pub fn lost(&self, first: BlockNumber) -> Vec<Segment> {
        let state = self.state();
        let covered = state.spans.values().map(Span::blocks);
        let absent = BlockRanges::before(first, covered.chain(state.record.gaps.iter().cloned()));
        let mut lost = Vec::new();
        for range in absent.ranges() {
            let inside = state
                .record
                .boundaries()
                .filter(|number| range.start < number.0 && number.0 < range.end);
            let mut first = BlockNumber(range.start);
            for end in inside.chain([BlockNumber(range.end)]) {
                lost.push(Segment { first, end });
                first = end;
            }
        }
        let corrupt = state
            .faults
            .iter()
            .filter(|(number, fault)| fault.is_loss && **number < first && !state.is_accepted_loss(**number));
        lost.extend(corrupt.filter_map(|(number, _)| Some(state.spans.get(number)?.segment)));
        lost.sort_by_key(|segment| segment.first);
        lost
    }

    /// The hash of the pruned block before `number`, if the record, the ledger or the archive has it.
    pub fn pruned_hash_before(&self, reader: &BlockReader, number: BlockNumber) -> Option<Hash> {
        let Some(before) = number.0.checked_sub(1).map(BlockNumber) else {
            return Some(Hash::default());
        };
        let recorded = self.state().record.hash_before(number);
        recorded.or_else(|| {
            let block = |number| {
                reader
                    .get(number)
                    .ok()
                    .flatten()
                    .or_else(|| self.read(number, 1).ok()?.pop())
            };
            let linked = || block(number)?.previous_hash()[..].try_into().ok();
            block(before).map(|block| *block.hash()).or_else(linked)
        })
    }

    /// Begins to restore a [`lost`](Self::lost) segment, whose first block links to `previous`.
    pub fn restore(&self, lost: Segment, previous: &Hash) -> Restoration<'_> {
        let (first, hash) = (lost.first, ShortHash::from_hash(previous));
        Restoration {
            archive: self,
            lost,
            span: Span {
                segment: Segment { first, end: first },
                previous: hash,
                last: hash,
                revision: 0,
            },
            builder: ObjectBuilder::new(self.archive.part_bytes),
            may_end_early: self.known(lost).is_none(),
            last_hash: *previous,
        }
    }
}

impl Restoration<'_> {
    /// Adds the next block, whose signatures must have been verified.
    pub fn push(&mut self, block: &SealedBlock) -> Result<(), ArchiveError> {
        let number = block.number();
        let links = number == BlockNumber::GENESIS || block.previous_hash() == self.last_hash;
        if number != self.span.segment.end || number >= self.lost.end || !links {
            return Err(ArchiveError::OtherChain(number));
        }
        self.builder.push(block).ok_or(ArchiveError::NoBlock(number))?;
        (self.span.segment.end, self.span.last) = (number.next(), ShortHash::from_hash(block.hash()));
        self.last_hash = *block.hash();
        Ok(())
    }

    /// Whether the object needs no more blocks.
    pub fn is_complete(&self) -> bool {
        self.span.segment == self.lost || self.may_end_early && self.builder.byte_count() >= OBJECT_BYTES
    }

    /// Writes the object and reads it back. Returns its blocks.
    pub fn finish(self, reader: &BlockReader) -> Result<Segment, ArchiveError> {
        let (archive, segment) = (self.archive, self.span.segment);
        if !self.is_complete() {
            return Err(ArchiveError::Missing(segment.end));
        }
        let mut record = archive.state().record.clone();
        let differs = record
            .hash_before(segment.end)
            .is_some_and(|hash| hash != self.last_hash)
            || record
                .short_hash_before(segment.end)
                .is_some_and(|hash| hash != self.span.last);
        if differs {
            return Err(ArchiveError::OtherChain(BlockNumber(
                segment.end.0.saturating_sub(1),
            )));
        }
        archive.store(self.span, self.builder)?;
        record.add_hash(segment.end, &self.last_hash);
        archive.save(reader, record)?;
        Ok(segment)
    }
}
