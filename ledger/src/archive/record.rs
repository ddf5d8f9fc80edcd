//! The file `archive.v1` in a channel's folder. It records which archive holds the pruned blocks, and which blocks that
//! archive is not required to hold.
//!
//! Every block before the ledger's first block is either in the archive or in a gap of this record. The record is
//! missing only if an older version pruned the ledger.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;

use protos::BlockNumber;
use protos::block::Hash;
use serde::{Deserialize, Serialize};

use super::manifest::ShortHash;
use super::{ArchiveError, AuditError, BlockRanges};
use crate::disk::{Directory, read_exact_at, replace};
use crate::reader::{BlockReader, Segment};

const FILE: &str = "archive.v1";
const UNFINISHED: &str = "archive.tmp";
/// Enough for a million segments.
const BYTES_MAX: u64 = 128 << 20;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Record {
    pub(super) archive: Option<Binding>,
    /// Blocks that the archive is not required to hold: blocks from before a late join, blocks pruned without being
    /// archived, and blocks whose loss an operator accepted.
    pub(super) gaps: Vec<Range<u64>>,
    /// The first block of each object that failed verification. Persisted so that a restart does not resume pruning.
    pub(super) failed: BTreeSet<u64>,
    /// For each boundary of a pruned segment, the hash of the block before it in hex. These identify the chain's objects on both
    /// sides of a gap. A hash that was taken from an object's name has only eight bytes.
    hashes: BTreeMap<u64, String>,
}

/// The archive that a ledger uses.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Binding {
    /// The name of an object that only this archive and its copies have.
    pub(super) marker: String,
    pub(super) location: String,
}

impl Record {
    /// The record of a ledger whose blocks before `first` were never archived.
    pub(crate) fn unarchived_before(first: BlockNumber) -> Self {
        let mut record = Self::default();
        record.add_gap(0..first.0);
        record
    }

    pub(super) fn load(folder: &dyn Directory) -> Result<Option<Self>, AuditError> {
        let read = || -> io::Result<Self> {
            let file = folder.open(FILE)?;
            let mut bytes = vec![0; usize::try_from(file.len()?.min(BYTES_MAX)).map_err(io::Error::other)?];
            read_exact_at(&*file, 0, &mut bytes)?;
            Ok(serde_json::from_slice(&bytes)?)
        };
        match read() {
            Ok(record) => Ok(Some(record)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(AuditError::Record {
                file: folder.path().join(FILE),
                reason: error.to_string(),
            }),
        }
    }

    /// Replaces the file atomically and durably.
    pub(crate) fn write(&self, folder: &dyn Directory) -> io::Result<()> {
        replace(folder, UNFINISHED, FILE, &[&serde_json::to_vec(self)?])?;
        folder.sync_dir()
    }

    pub(super) fn save(&self, reader: &BlockReader) -> Result<(), ArchiveError> {
        // After a removal the folder may belong to another channel of the same name.
        reader.check_not_removed()?;
        let folder = reader.folder();
        self.write(folder).map_err(|source| ArchiveError::WriteRecord {
            file: folder.path().join(FILE),
            source,
        })
    }

    /// The blocks that the archive must have, if the ledger begins with block `first`.
    pub(super) fn required(&self, first: BlockNumber) -> BlockRanges {
        BlockRanges::before(first, self.gaps.iter().cloned())
    }

    pub(super) fn add_gap(&mut self, gap: Range<u64>) {
        let gaps: BlockRanges = self.gaps.drain(..).chain([gap]).collect();
        self.gaps = gaps.ranges().to_vec();
    }

    /// Removes the gaps starting at block `first`.
    pub(super) fn remove_gaps_from(&mut self, first: BlockNumber) {
        self.gaps.retain_mut(|gap| {
            gap.end = gap.end.min(first.0);
            gap.start < gap.end
        });
    }

    /// Records the hash of the block before `number`, unless a prefix of at least the same length is already recorded.
    pub(super) fn add_hash(&mut self, number: BlockNumber, hash: &[u8]) {
        let known = self.hashes.entry(number.0).or_default();
        if known.len() < 2 * hash.len() {
            *known = hex::encode(hash);
        }
    }

    pub(super) fn short_hash_before(&self, number: BlockNumber) -> Option<ShortHash> {
        Some(ShortHash::from_hash(
            &hex::decode(self.hashes.get(&number.0)?).ok()?,
        ))
    }

    pub(super) fn hash_before(&self, number: BlockNumber) -> Option<Hash> {
        hex::decode(self.hashes.get(&number.0)?).ok()?.try_into().ok()
    }

    /// Returns the blocks whose previous hash is known, in ascending order.
    pub(super) fn boundaries(&self) -> impl DoubleEndedIterator<Item = BlockNumber> {
        self.hashes.keys().copied().map(BlockNumber)
    }
}

/// The record of a ledger on a node that has no archive.
#[derive(Debug)]
pub struct NoArchive<'a>(pub &'a BlockReader);

impl NoArchive<'_> {
    /// Fails if blocks were pruned into an archive, because the node can no longer serve those blocks.
    pub fn check(&self) -> Result<(), AuditError> {
        let record = self.record()?;
        let is_needed = !record.required(self.0.first()).is_empty();
        let binding = record.archive.filter(|_| is_needed);
        binding.map_or(Ok(()), |binding| {
            Err(AuditError::NotSet {
                expected: binding.location,
            })
        })
    }

    /// The blocks that were pruned into an archive.
    pub fn missing(&self) -> BlockRanges {
        self.record().unwrap_or_default().required(self.0.first())
    }

    /// Records that `segment` is about to be pruned without being archived.
    pub fn give_up(&self, segment: Segment) -> Result<(), ArchiveError> {
        let mut record = self.record()?;
        record.add_gap(segment.first.0..segment.end.0);
        record.save(self.0)
    }

    /// Detaches the archive, and marks all pruned blocks as no longer required.
    pub fn accept(&self) -> Result<(), ArchiveError> {
        let mut record = self.record().unwrap_or_default();
        record.archive = None;
        record.add_gap(0..self.0.first().0);
        record.save(self.0)
    }

    fn record(&self) -> Result<Record, AuditError> {
        let record = Record::load(self.0.folder())?;
        Ok(record.unwrap_or_else(|| Record::unarchived_before(self.0.first())))
    }
}
