//! Copies of closed segments in a folder or an object store, from which pruned blocks are read.
//!
//! ```text
//! <channel>/<first>-<last>-<content>.blocks                 the blocks, as `protos::block_file` writes them
//! <channel>/<first>-<last>-<hash before>-<last hash>.json   the manifest; written once the blocks were read back
//! ```
//!
//! Nothing is ever replaced or deleted, and the ledger keeps no record of what is archived: the names of the manifests say it.
//! They are followed by their hashes, from the blocks that the ledger has. So what another chain of the same name has left in
//! the archive is never read.

mod cache;
mod manifest;
mod store;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use protos::{BlockNumber, ChannelId, SealedBlock};

use crate::reader::{BlockReader, ReadError, Segment};
use cache::PartCache;
use manifest::{Manifest, ObjectBuilder, Part, ShortHash, Span};

pub use store::{FolderStore, ObjectStore};

/// About how much is read at once: large enough that the time to the first byte of an object store counts little.
const PART_BYTES: usize = if cfg!(test) { 200 } else { 4 << 20 };
/// A hundred times that of the largest segment.
const MANIFEST_BYTES_MAX: u64 = 4 << 20;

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
    #[error("{name} in the archive is damaged: {reason}")]
    Damaged { name: String, reason: String },
    /// Of the ledger.
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error("block {0} of the ledger is no block")]
    NoBlock(BlockNumber),
}

/// The archive of a node. IO is blocking.
#[derive(Debug)]
pub struct Archive {
    store: Box<dyn ObjectStore>,
    cache: PartCache,
}

impl Archive {
    pub fn new(store: impl ObjectStore + 'static) -> Arc<Self> {
        Arc::new(Self {
            store: Box::new(store),
            cache: PartCache::default(),
        })
    }

    /// What it has of one channel; nothing until that is [listed](ChannelArchive::list).
    pub fn channel(self: &Arc<Self>, channel: ChannelId) -> ChannelArchive {
        ChannelArchive {
            archive: Arc::clone(self),
            channel,
            spans: Mutex::default(),
            hashes: Mutex::default(),
        }
    }
}

/// The archived segments of one chain.
#[derive(Debug)]
pub struct ChannelArchive {
    archive: Arc<Archive>,
    channel: ChannelId,
    /// By their first blocks.
    spans: Mutex<BTreeMap<BlockNumber, Span>>,
    /// What the first blocks of segments link to, so that each is read once.
    hashes: Mutex<BTreeMap<BlockNumber, ShortHash>>,
}

impl ChannelArchive {
    /// Finds out what the archive has of the chain of `reader`.
    pub fn list(&self, reader: &BlockReader) -> Result<(), ArchiveError> {
        let listed = self.listed()?;
        let first = reader.first();
        let mut spans = leading_to(&listed, first, self.hash_before(reader, first)?);
        let names: BTreeSet<_> = listed.iter().map(Span::name).collect();
        let local = closed(reader).into_iter();
        let local = local.filter_map(|segment| self.span(reader, segment).ok());
        let archived = local.filter(|span| names.contains(&span.name()));
        spans.extend(archived.map(|span| (span.segment.first, span)));
        *self.spans() = spans;
        Ok(())
    }

    /// Finds out what the archive has of the chain that ends with `last`, the last block of a segment.
    pub fn list_through(&self, last: &SealedBlock) -> Result<(), ArchiveError> {
        let listed = self.listed()?;
        *self.spans() = leading_to(&listed, last.number().next(), ShortHash::of(last.hash()));
        Ok(())
    }

    /// The archived blocks in a row that reach or go on from block `at`; empty if there are none.
    pub fn around(&self, at: BlockNumber) -> Range<BlockNumber> {
        let spans = self.spans();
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

    /// The oldest closed segment of the ledger that is not archived.
    pub fn next_to_write(&self, reader: &BlockReader) -> Option<Segment> {
        closed(reader)
            .into_iter()
            .find(|segment| self.known(*segment).is_none())
    }

    /// Archives a closed segment: writes its blocks, reads them back and compares, and then writes the manifest. Holds the segment
    /// in memory.
    pub fn write(&self, reader: &BlockReader, segment: Segment) -> Result<(), ArchiveError> {
        let span = self.span(reader, segment)?;
        let mut builder = ObjectBuilder::new(PART_BYTES);
        for number in (segment.first.0..segment.end.0).map(BlockNumber) {
            let pushed = reader.get(number)?.and_then(|block| builder.push(&block));
            pushed.ok_or(ArchiveError::NoBlock(number))?;
        }
        let (manifest, bytes) = builder.finish(segment);
        self.create(&manifest.object, bytes)?;
        self.check_parts(&manifest, &span)?;
        let text = serde_json::to_vec_pretty(&manifest).map_err(io::Error::other);
        let text = text.map_err(|source| self.store_error("write", &span.name(), source))?;
        self.create(&span.name(), text.into())?;
        self.manifest(&span)?;
        self.spans().insert(segment.first, span);
        Ok(())
    }

    /// Reads all that the archive has of a segment, and checks it. It may have been written long ago.
    pub fn confirm(&self, segment: Segment) -> Result<(), ArchiveError> {
        let span = self.known(segment).ok_or(ArchiveError::Missing(segment.first))?;
        self.check_parts(&self.manifest(&span)?, &span)
    }

    /// Block `first`, and those behind it that were read with it; `count_max` at most.
    pub fn read(&self, first: BlockNumber, count_max: usize) -> Result<Vec<SealedBlock>, ArchiveError> {
        let before = self.spans().range(..=first).next_back().map(|(_, span)| *span);
        let span = before.filter(|span| first < span.segment.end);
        let span = span.ok_or(ArchiveError::Missing(first))?;
        let cached = self.archive.cache.get(&self.channel, &span, first);
        let part = cached.map_or_else(|| self.fetch(&span, first), Ok)?;
        let rest = &part[part.partition_point(|block| block.number() < first)..];
        if rest.is_empty() {
            return Err(ArchiveError::Missing(first));
        }
        Ok(rest.iter().take(count_max.max(1)).cloned().collect())
    }

    fn fetch(&self, span: &Span, number: BlockNumber) -> Result<Arc<[SealedBlock]>, ArchiveError> {
        let manifest = self.manifest(span)?;
        let part = manifest.part_of(number).ok_or(ArchiveError::Missing(number))?;
        let blocks: Arc<[SealedBlock]> = self.part(&manifest, part)?.into();
        self.archive.cache.insert(&self.channel, span, &blocks);
        Ok(blocks)
    }

    /// The parts must hold the chain from one end of `span` to the other.
    fn check_parts(&self, manifest: &Manifest, span: &Span) -> Result<(), ArchiveError> {
        let (mut next, mut hash) = (span.segment.first, span.previous);
        let broken = |next| self.damaged(&manifest.object, format!("the chain breaks at block {next}"));
        for part in &manifest.parts {
            for block in self.part(manifest, part)? {
                let links = next == BlockNumber::GENESIS || ShortHash::of(block.previous_hash()) == hash;
                if block.number() != next || !links {
                    return Err(broken(next));
                }
                (next, hash) = (next.next(), ShortHash::of(block.hash()));
            }
        }
        if (next, hash) != (span.segment.end, span.last) {
            return Err(broken(next));
        }
        Ok(())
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

    /// An object of that name is from an earlier try, or as good: whoever creates one reads it back.
    fn create(&self, name: &str, bytes: Bytes) -> Result<(), ArchiveError> {
        match self.archive.store.create(&self.channel, name, bytes) {
            Err(source) if source.kind() != io::ErrorKind::AlreadyExists => {
                Err(self.store_error("write", name, source))
            }
            _ => Ok(()),
        }
    }

    fn listed(&self) -> Result<Vec<Span>, ArchiveError> {
        let names = self.archive.store.list(&self.channel);
        let names = names.map_err(|source| self.store_error("list", "", source))?;
        Ok(names.iter().filter_map(|name| Span::parse(name)).collect())
    }

    fn known(&self, segment: Segment) -> Option<Span> {
        self.spans()
            .get(&segment.first)
            .copied()
            .filter(|span| span.segment == segment)
    }

    fn span(&self, reader: &BlockReader, segment: Segment) -> Result<Span, ArchiveError> {
        Ok(Span {
            segment,
            previous: self.hash_before(reader, segment.first)?,
            last: self.hash_before(reader, segment.end)?,
        })
    }

    /// The hash of the block before `number`. Two blocks have it, so that one of them may be damaged.
    fn hash_before(&self, reader: &BlockReader, number: BlockNumber) -> Result<ShortHash, ArchiveError> {
        let Some(before) = number.0.checked_sub(1).map(BlockNumber) else {
            return Ok(ShortHash::default());
        };
        let hashes = || self.hashes.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(hash) = hashes().get(&number) {
            return Ok(*hash);
        }
        let hash = match reader.get(number) {
            Ok(Some(block)) => ShortHash::of(block.previous_hash()),
            _ => ShortHash::of(reader.get(before)?.ok_or(ArchiveError::NoBlock(before))?.hash()),
        };
        hashes().insert(number, hash);
        Ok(hash)
    }

    fn spans(&self) -> MutexGuard<'_, BTreeMap<BlockNumber, Span>> {
        self.spans.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn store_error(&self, verb: &'static str, name: &str, source: io::Error) -> ArchiveError {
        let name = format!("{}/{name}", self.channel);
        ArchiveError::Store { verb, name, source }
    }

    fn damaged(&self, name: &str, reason: String) -> ArchiveError {
        let name = format!("{}/{name}", self.channel);
        ArchiveError::Damaged { name, reason }
    }
}

/// All segments but the one that grows.
fn closed(reader: &BlockReader) -> Vec<Segment> {
    let mut segments = reader.segments();
    segments.pop();
    segments
}

/// The longest row of spans that ends before block `end`, with the hash `last`.
fn leading_to(listed: &[Span], end: BlockNumber, last: ShortHash) -> BTreeMap<BlockNumber, Span> {
    let mut listed = listed.to_vec();
    listed.sort_by_key(|span| span.segment.first);
    // For each end: the block that its longest row begins with, and the last span of that row.
    let mut rows: BTreeMap<(BlockNumber, ShortHash), (BlockNumber, Span)> = BTreeMap::new();
    for span in listed {
        let Segment { first, end } = span.segment;
        let begins = rows.get(&(first, span.previous)).map_or(first, |row| row.0);
        let row = rows.entry((end, span.last)).or_insert((begins, span));
        if begins < row.0 {
            *row = (begins, span);
        }
    }
    let ending = |end, last| rows.get(&(end, last)).map(|row| row.1);
    let row = std::iter::successors(ending(end, last), |span| {
        ending(span.segment.first, span.previous)
    });
    row.map(|span| (span.segment.first, span)).collect()
}
