//! Archive error types.

use std::fmt;
use std::io;
use std::ops::Range;
use std::path::PathBuf;

use protos::BlockNumber;

use crate::reader::ReadError;

/// Maximum number of ranges named in a message.
const RANGES_SHOWN_MAX: usize = 5;

#[derive(Debug, thiserror::Error)]
pub enum ArchiveError {
    #[error("the archive does not have block {0}")]
    Missing(BlockNumber),
    #[error("cannot {verb} {name} in the archive: {source}")]
    Store {
        verb: &'static str,
        name: String,
        source: io::Error,
    },
    #[error("{name} in the archive is corrupt: {source}")]
    Damaged { name: String, source: Corruption },
    #[error(transparent)]
    Audit(#[from] AuditError),
    #[error("cannot write {file}: {source}")]
    WriteRecord { file: PathBuf, source: io::Error },
    /// Reading from the ledger failed.
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error("cannot decode block {0}")]
    NoBlock(BlockNumber),
    #[error("block {0} received from another orderer does not belong to this node's chain")]
    OtherChain(BlockNumber),
}

impl ArchiveError {
    /// Whether an object is deleted or corrupt, as opposed to unreachable.
    pub fn is_loss(&self) -> bool {
        self.is_not_found() || matches!(self, Self::Damaged { .. })
    }

    pub(super) fn is_not_found(&self) -> bool {
        matches!(self, Self::Store { source, .. } if source.kind() == io::ErrorKind::NotFound)
    }
}

/// The way in which an object is corrupt.
#[derive(Debug, thiserror::Error)]
pub enum Corruption {
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    #[error("unsupported format version {0}")]
    Version(u32),
    #[error("the block range does not match the object name")]
    OtherBlocks,
    #[error("checksum mismatch in the part at byte {0}")]
    Checksum(u64),
    #[error("the hash chain is broken at block {0}")]
    BrokenChain(BlockNumber),
    #[error("the data object is missing")]
    NoObject,
}

/// An error that blocks pruning until the archive is repaired or an operator accepts it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AuditError {
    #[error(
        "the archive at {location} is empty or is a different archive: it does not contain {marker}, which \
         this node wrote to its archive at {expected}"
    )]
    OtherArchive {
        location: String,
        marker: String,
        expected: String,
    },
    #[error(
        "the archive at {location} is empty or is a different archive: it has none of the pruned {missing}"
    )]
    NothingToAdopt { location: String, missing: BlockRanges },
    #[error(
        "no archive is configured, but this node previously moved pruned blocks to the archive at {expected}"
    )]
    NotSet { expected: String },
    #[error("the archive is missing the pruned {missing}: {reason}")]
    Incomplete { missing: BlockRanges, reason: String },
    #[error("cannot read {file}, which identifies the archive: {reason}")]
    Record { file: PathBuf, reason: String },
}

/// Ascending ranges of blocks that neither touch nor overlap.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BlockRanges(Vec<Range<u64>>);

impl BlockRanges {
    pub fn ranges(&self) -> &[Range<u64>] {
        &self.0
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn block_count(&self) -> u64 {
        self.0.iter().map(|range| range.end - range.start).sum()
    }

    /// Returns the blocks before `end` that are not covered by `others`.
    pub(super) fn before(end: BlockNumber, others: impl IntoIterator<Item = Range<u64>>) -> Self {
        let (mut rest, mut next) = (Vec::new(), 0);
        for other in Self::from_iter(others).0 {
            rest.push(next..other.start.min(end.0));
            next = other.end;
        }
        rest.push(next..end.0);
        rest.into_iter().collect()
    }
}

impl FromIterator<Range<u64>> for BlockRanges {
    fn from_iter<T: IntoIterator<Item = Range<u64>>>(ranges: T) -> Self {
        let mut ranges: Vec<_> = ranges.into_iter().filter(|range| !range.is_empty()).collect();
        ranges.sort_by_key(|range| range.start);
        ranges.dedup_by(|next, kept| {
            let touches = next.start <= kept.end;
            if touches {
                kept.end = kept.end.max(next.end);
            }
            touches
        });
        Self(ranges)
    }
}

impl fmt::Display for BlockRanges {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shown = self.0.iter().take(RANGES_SHOWN_MAX);
        let shown: Vec<_> = shown
            .map(|range| format!("{} to {}", range.start, range.end - 1))
            .collect();
        write!(f, "blocks {}", shown.join(", "))?;
        match self.0.len() - shown.len() {
            0 => Ok(()),
            more => write!(f, " and {more} more ranges"),
        }
    }
}
