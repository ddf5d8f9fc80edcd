//! Copies of closed segments in a folder or an object store, from which pruned blocks are read.
//!
//! ```text
//! <channel>/<first>-<last>-<content>.blocks                 the blocks, as `protos::block_file` writes them
//! <channel>/<first>-<last>-<hash before>-<last hash>.json   the manifest; written after the blocks have been read back
//! <channel>/archive-<random>.id                             the marker by which a ledger recognises its archive
//! ```
//!
//! Objects are never replaced or deleted. Manifests are found by following the hashes in their names, starting from
//! hashes that the ledger knows, so the objects of another chain with the same name are ignored.
//!
//! | module | contents |
//! |---|---|
//! | `manifest` | the format and the names of objects |
//! | `listing` | which names belong to a chain |
//! | `record` | the ledger's record of its archive |
//! | `audit` | checks that the archive belongs to this ledger and is complete |
//! | `restore` | replaces lost objects |

mod audit;
mod cache;
mod error;
mod listing;
mod manifest;
mod record;
mod restore;
mod store;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use protos::block::Hash;
use protos::{BlockNumber, ChannelId, SealedBlock};

use crate::reader::{BlockReader, Segment};
use audit::{Fault, State};
use cache::PartCache;
use manifest::{Manifest, ObjectBuilder, Part, ShortHash, Span};

pub use error::{ArchiveError, AuditError, BlockRanges, Corruption};
pub use record::NoArchive;
pub(crate) use record::Record;
pub use restore::Restoration;
pub use store::{FolderStore, ObjectStore};

/// The approximate size of one read: large enough to amortize an object store's time to first byte.
const PART_BYTES: usize = 4 << 20;
/// A hundred times the manifest size of the largest segment.
const MANIFEST_BYTES_MAX: u64 = 4 << 20;
/// Limits the number of copies written to a store that corrupts every object.
const REVISION_MAX: u8 = 9;

/// The archive of a node. Performs blocking I/O.
#[derive(Debug)]
pub struct Archive {
    store: Box<dyn ObjectStore>,
    cache: PartCache,
    part_bytes: usize,
}

impl Archive {
    pub fn new(store: impl ObjectStore + 'static) -> Arc<Self> {
        Self::with_part_bytes(store, PART_BYTES)
    }

    fn with_part_bytes(store: impl ObjectStore + 'static, part_bytes: usize) -> Arc<Self> {
        Arc::new(Self {
            store: Box::new(store),
            cache: PartCache::default(),
            part_bytes,
        })
    }

    pub fn location(&self) -> String {
        self.store.location()
    }

    /// Returns the archive of one channel, which appears empty until it is [listed](ChannelArchive::list).
    pub fn channel(self: &Arc<Self>, channel: ChannelId) -> ChannelArchive {
        ChannelArchive {
            archive: Arc::clone(self),
            channel,
            state: Mutex::default(),
            hashes: Mutex::default(),
        }
    }
}

/// The archived segments of one chain. Reads may be concurrent; the caller must serialise all other calls that perform I/O.
#[derive(Debug)]
pub struct ChannelArchive {
    archive: Arc<Archive>,
    channel: ChannelId,
    state: Mutex<State>,
    /// Caches the previous hash of each segment's first block.
    hashes: Mutex<BTreeMap<BlockNumber, ShortHash>>,
}

impl ChannelArchive {
    pub fn is_listed(&self) -> bool {
        self.state().is_listed
    }

    /// Returns the contiguous range of archived blocks that reaches or continues from block `at`, which may be empty.
    pub fn contiguous_range(&self, at: BlockNumber) -> Range<BlockNumber> {
        let spans = &self.state().spans;
        let mut row = at..at;
        for span in spans.range(..at).rev().map(|(_, span)| span) {
            if span.segment.end == row.start {
                row.start = span.segment.first;
            }
        }
        while let Some(span) = spans.get(&row.end) {
            row.end = span.segment.end;
        }
        row
    }

    /// The oldest closed segment of the ledger that is not archived, or whose object is lost.
    pub fn next_to_write(&self, reader: &BlockReader) -> Option<Segment> {
        let is_lost = |first| self.state().faults.get(&first).is_some_and(|fault| fault.is_loss);
        let mut segments = closed(reader).into_iter();
        segments.find(|segment| self.known(*segment).is_none() || is_lost(segment.first))
    }

    /// Archives a closed segment: writes its blocks, reads them back and compares, and then writes the manifest. Holds the segment
    /// in memory.
    pub fn write(&self, reader: &BlockReader, segment: Segment) -> Result<(), ArchiveError> {
        let span = self.span(reader, segment)?;
        let mut builder = ObjectBuilder::new(self.archive.part_bytes);
        for number in span.blocks().map(BlockNumber) {
            let pushed = reader.get(number)?.and_then(|block| builder.push(&block));
            pushed.ok_or(ArchiveError::NoBlock(number))?;
        }
        self.store(span, builder)
    }

    /// Reads and verifies a segment's whole object, and returns its size. After a failure, [`audit`](Self::audit)
    /// treats the segment as unreadable until a later call succeeds.
    pub fn confirm(&self, segment: Segment) -> Result<u64, ArchiveError> {
        let span = self.known(segment).ok_or(ArchiveError::Missing(segment.first))?;
        let checked = self
            .manifest(&span)
            .and_then(|manifest| self.check_parts(&manifest, &span));
        let bytes = checked.inspect_err(|error| self.note_fault(&span, error))?;
        self.state().faults.remove(&segment.first);
        Ok(bytes)
    }

    /// Returns the archived segments, oldest first.
    pub fn segments(&self) -> Vec<Segment> {
        self.state().spans.values().map(|span| span.segment).collect()
    }

    /// Returns the segments that are still required and whose last read failed.
    pub fn faulty(&self) -> Vec<Segment> {
        let state = self.state();
        let firsts = state
            .faults
            .keys()
            .filter(|first| !state.is_accepted_loss(**first));
        firsts
            .filter_map(|first| Some(state.spans.get(first)?.segment))
            .collect()
    }

    /// Returns up to `count_max` blocks starting at `first`, from the part that contains it.
    pub fn read(&self, first: BlockNumber, count_max: usize) -> Result<Vec<SealedBlock>, ArchiveError> {
        let before = self
            .state()
            .spans
            .range(..=first)
            .next_back()
            .map(|(_, span)| *span);
        let span = before.filter(|span| first < span.segment.end);
        let span = span.ok_or(ArchiveError::Missing(first))?;
        let count_max = count_max.max(1);
        if let Some(blocks) = self.archive.cache.get(&self.channel, &span, first, count_max) {
            return Ok(blocks);
        }
        let part = self.fetch(&span, first);
        let part = part.inspect_err(|error| self.note_fault(&span, error))?;
        let rest = &part[part.partition_point(|block| block.number() < first)..];
        if rest.is_empty() {
            return Err(ArchiveError::Missing(first));
        }
        Ok(rest.iter().take(count_max).cloned().collect())
    }

    fn note_fault(&self, span: &Span, error: &ArchiveError) {
        let mut state = self.state();
        // The object may have been replaced during the read.
        if state.spans.get(&span.segment.first) == Some(span) {
            let (is_loss, reason) = (error.is_loss(), error.to_string());
            state.faults.insert(span.segment.first, Fault { is_loss, reason });
        }
    }

    /// Writes the object under the first revision whose names are not taken by corrupt objects.
    fn store(&self, mut span: Span, builder: ObjectBuilder) -> Result<(), ArchiveError> {
        span.revision = self.known(span.segment).map_or(0, |known| known.revision);
        let (mut manifest, bytes) = builder.finish(&span);
        while let Err(error) = self.store_revision(&span, &manifest, &bytes) {
            if span.revision >= REVISION_MAX || !matches!(error, ArchiveError::Damaged { .. }) {
                return Err(error);
            }
            span.revision += 1;
            manifest.set_revision(&span);
        }
        let mut state = self.state();
        state.spans.insert(span.segment.first, span);
        state.faults.remove(&span.segment.first);
        Ok(())
    }

    fn store_revision(&self, span: &Span, manifest: &Manifest, bytes: &Bytes) -> Result<(), ArchiveError> {
        match self.manifest(span) {
            // The existing manifest names a copy of the same blocks with different signatures.
            Ok(existing) if existing.object != manifest.object => {
                return match self.check_parts(&existing, span) {
                    Err(error) if error.is_not_found() => {
                        Err(self.damaged(&span.name(), Corruption::NoObject))
                    }
                    checked => checked.map(drop),
                };
            }
            Err(error) if !error.is_not_found() => return Err(error),
            _ => {}
        }
        self.create(&manifest.object, bytes.clone())?;
        self.check_parts(manifest, span)?;
        let text = serde_json::to_vec_pretty(manifest).map_err(io::Error::other);
        let text = text.map_err(|source| self.store_error("write", &span.name(), source))?;
        self.create(&span.name(), text.into())?;
        self.manifest(span).map(drop)
    }

    fn fetch(&self, span: &Span, number: BlockNumber) -> Result<Vec<SealedBlock>, ArchiveError> {
        let manifest = self.manifest(span)?;
        let part = manifest
            .part_containing(number)
            .ok_or(ArchiveError::Missing(number))?;
        let blocks = self.part(&manifest, part)?;
        self.archive.cache.insert(&self.channel, span, &blocks);
        Ok(blocks)
    }

    /// Checks that the parts contain the whole chain of `span`. Returns their size.
    fn check_parts(&self, manifest: &Manifest, span: &Span) -> Result<u64, ArchiveError> {
        let (mut next, mut hash) = (span.segment.first, span.previous);
        let broken = |next| self.damaged(&manifest.object, Corruption::BrokenChain(next));
        for part in &manifest.parts {
            for block in self.part(manifest, part)? {
                let links =
                    next == BlockNumber::GENESIS || ShortHash::from_hash(block.previous_hash()) == hash;
                if block.number() != next || !links {
                    return Err(broken(next));
                }
                (next, hash) = (next.next(), ShortHash::from_hash(block.hash()));
            }
        }
        if (next, hash) != (span.segment.end, span.last) {
            return Err(broken(next));
        }
        Ok(manifest.parts.last().map_or(0, |part| part.range().end))
    }

    fn manifest(&self, span: &Span) -> Result<Manifest, ArchiveError> {
        let name = span.name();
        let bytes = self.bytes(&name, 0..MANIFEST_BYTES_MAX)?;
        Manifest::parse(&bytes, span).map_err(|reason| self.damaged(&name, reason))
    }

    fn part(&self, manifest: &Manifest, part: &Part) -> Result<Vec<SealedBlock>, ArchiveError> {
        let bytes = self.bytes(&manifest.object, part.range())?;
        part.blocks(bytes)
            .map_err(|reason| self.damaged(&manifest.object, reason))
    }

    fn bytes(&self, name: &str, range: Range<u64>) -> Result<Bytes, ArchiveError> {
        let read = self.archive.store.read(&self.channel, name, range);
        read.map_err(|source| self.store_error("read", name, source))
    }

    /// An existing object with this name, such as one from an earlier attempt, is accepted because every caller reads
    /// it back.
    fn create(&self, name: &str, bytes: Bytes) -> Result<(), ArchiveError> {
        match self.archive.store.create(&self.channel, name, bytes) {
            Err(source) if source.kind() != io::ErrorKind::AlreadyExists => {
                Err(self.store_error("write", name, source))
            }
            _ => Ok(()),
        }
    }

    fn known(&self, segment: Segment) -> Option<Span> {
        let span = self.state().spans.get(&segment.first).copied();
        span.filter(|span| span.segment == segment)
    }

    fn span(&self, reader: &BlockReader, segment: Segment) -> Result<Span, ArchiveError> {
        Ok(Span {
            segment,
            previous: self.short_hash_before(reader, segment.first)?,
            last: self.short_hash_before(reader, segment.end)?,
            revision: 0,
        })
    }

    fn short_hash_before(
        &self,
        reader: &BlockReader,
        number: BlockNumber,
    ) -> Result<ShortHash, ArchiveError> {
        let hashes = || self.hashes.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(hash) = hashes().get(&number) {
            return Ok(*hash);
        }
        let hash = ShortHash::from_hash(&hash_before(reader, number)?);
        hashes().insert(number, hash);
        Ok(hash)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn store_error(&self, verb: &'static str, name: &str, source: io::Error) -> ArchiveError {
        let name = format!("{}/{name}", self.channel);
        ArchiveError::Store { verb, name, source }
    }

    fn damaged(&self, name: &str, source: Corruption) -> ArchiveError {
        let name = format!("{}/{name}", self.channel);
        ArchiveError::Damaged { name, source }
    }
}

/// Returns all segments except the active one.
fn closed(reader: &BlockReader) -> Vec<Segment> {
    let mut segments = reader.segments();
    segments.pop();
    segments
}

/// Returns the hash of the block before `number`. The hash can be taken from that block or from block `number`, so this
/// works even if one of them is corrupt.
fn hash_before(reader: &BlockReader, number: BlockNumber) -> Result<Hash, ArchiveError> {
    let Some(before) = number.0.checked_sub(1).map(BlockNumber) else {
        return Ok(Hash::default());
    };
    let linked = reader.get(number).ok().flatten();
    match linked.and_then(|block| block.previous_hash()[..].try_into().ok()) {
        Some(hash) => Ok(hash),
        None => Ok(*reader.get(before)?.ok_or(ArchiveError::NoBlock(before))?.hash()),
    }
}
