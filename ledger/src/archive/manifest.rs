//! The archive format of a segment: an object with its blocks, and a manifest with their offsets.

use std::ops::Range;

use bytes::Bytes;
use protos::block::{Hash, data_hash};
use protos::{BlockNumber, SealedBlock, block_file};
use serde::{Deserialize, Serialize};

use super::Corruption;
use super::listing::Boundary;
use crate::reader::Segment;

const VERSION: u32 = 1;
const SUFFIX: &str = ".json";
const OBJECT_SUFFIX: &str = ".blocks";

/// A prefix of a header hash, long enough to distinguish chains.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ShortHash(u64);

impl ShortHash {
    pub(super) fn from_hash(hash: &[u8]) -> Self {
        Self(hash.first_chunk().copied().map_or(0, u64::from_be_bytes))
    }

    pub(super) fn to_bytes(self) -> [u8; 8] {
        self.0.to_be_bytes()
    }
}

/// A segment of one chain. The manifest's name encodes the span, so a listing is enough to follow a chain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Span {
    pub(super) segment: Segment,
    /// Hash of the block before the first one. Zero before block 0.
    pub(super) previous: ShortHash,
    pub(super) last: ShortHash,
    /// Objects are never overwritten, so the replacement of a lost or corrupt one has the next revision.
    pub(super) revision: u8,
}

impl Span {
    pub(super) fn start(&self) -> Boundary {
        (self.segment.first, self.previous)
    }

    pub(super) fn end(&self) -> Boundary {
        (self.segment.end, self.last)
    }

    pub(super) fn blocks(&self) -> Range<u64> {
        self.segment.first.0..self.segment.end.0
    }

    pub(super) fn name(&self) -> String {
        let (previous, last) = (self.previous.0, self.last.0);
        format!(
            "{}-{previous:016x}-{last:016x}{}{SUFFIX}",
            numbers(self.segment),
            revision_suffix(self.revision)
        )
    }

    pub(super) fn parse(name: &str) -> Option<Self> {
        let (stem, revision) = split_revision(name.strip_suffix(SUFFIX)?)?;
        let mut fields = stem.split('-');
        let mut next = |radix| u64::from_str_radix(fields.next()?, radix).ok();
        let span = Self {
            segment: Segment {
                first: BlockNumber(next(10)?),
                end: BlockNumber(next(10)?).next(),
            },
            previous: ShortHash(next(16)?),
            last: ShortHash(next(16)?),
            revision,
        };
        (span.segment.first < span.segment.end && span.name() == name).then_some(span)
    }
}

/// Parses the first block, the end and the revision from the name of a block object.
pub(super) fn parse_object_name(name: &str) -> Option<(BlockNumber, BlockNumber, u8)> {
    let (stem, revision) = split_revision(name.strip_suffix(OBJECT_SUFFIX)?)?;
    let mut fields = stem.split('-');
    let mut next = || fields.next()?.parse().ok().map(BlockNumber);
    Some((next()?, next()?.next(), revision))
}

fn revision_suffix(revision: u8) -> String {
    match revision {
        0 => String::new(),
        _ => format!("-r{revision}"),
    }
}

fn split_revision(stem: &str) -> Option<(&str, u8)> {
    match stem.split_once("-r") {
        Some((stem, revision)) => Some((stem, revision.parse().ok()?)),
        None => Some((stem, 0)),
    }
}

fn numbers(segment: Segment) -> String {
    format!("{:020}-{:020}", segment.first.0, segment.end.0.saturating_sub(1))
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Manifest {
    version: u32,
    pub(super) object: String,
    first: u64,
    last: u64,
    previous_hash: String,
    last_hash: String,
    pub(super) parts: Vec<Part>,
}

/// Consecutive whole blocks that are read and verified together.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Part {
    pub(super) first: u64,
    offset: u64,
    bytes: u64,
    sha256: String,
}

impl Manifest {
    pub(super) fn parse(bytes: &[u8], span: &Span) -> Result<Self, Corruption> {
        let manifest: Self = serde_json::from_slice(bytes)?;
        if manifest.version != VERSION {
            return Err(Corruption::Version(manifest.version));
        }
        let begins = manifest.parts.first().map(|part| part.first);
        let is_named = manifest.object == object_name(span, &manifest.parts);
        if begins != Some(span.segment.first.0) || !is_named {
            return Err(Corruption::OtherBlocks);
        }
        Ok(manifest)
    }

    pub(super) fn set_revision(&mut self, span: &Span) {
        self.object = object_name(span, &self.parts);
    }

    pub(super) fn part_containing(&self, number: BlockNumber) -> Option<&Part> {
        self.parts.iter().rfind(|part| part.first <= number.0)
    }
}

/// Derives the object's name from its content, because the signatures in a segment differ between nodes and after a
/// repair.
fn object_name(span: &Span, parts: &[Part]) -> String {
    let content = data_hash(parts.iter().map(|part| part.sha256.as_bytes()));
    let (content, revision) = (ShortHash::from_hash(&content).0, revision_suffix(span.revision));
    format!(
        "{}-{content:016x}{revision}{OBJECT_SUFFIX}",
        numbers(span.segment)
    )
}

impl Part {
    pub(super) fn range(&self) -> Range<u64> {
        self.offset..self.offset.saturating_add(self.bytes)
    }

    /// Decodes the blocks in `bytes`, which must have been read from this part's byte range.
    pub(super) fn blocks(&self, mut bytes: Bytes) -> Result<Vec<SealedBlock>, Corruption> {
        if sha256(&bytes) != self.sha256 {
            return Err(Corruption::Checksum(self.offset));
        }
        let mut blocks = Vec::new();
        while !bytes.is_empty() {
            let due = self.first.saturating_add(blocks.len() as u64);
            let block = next_block(&mut bytes).filter(|block| block.number().0 == due);
            blocks.push(block.ok_or(Corruption::BrokenChain(BlockNumber(due)))?);
        }
        Ok(blocks)
    }
}

fn next_block(bytes: &mut Bytes) -> Option<SealedBlock> {
    let len = usize::try_from(block_file::number(bytes)?).ok()?;
    let record = (len <= bytes.len()).then(|| bytes.split_to(len))?;
    SealedBlock::seal(&block_file::read(record)?).ok()
}

fn sha256(bytes: &[u8]) -> String {
    hex::encode(data_hash([bytes]))
}

/// Builds a segment's object in memory, because a create-only write needs the whole object up front.
pub(super) struct ObjectBuilder {
    part_bytes: usize,
    bytes: Vec<u8>,
    /// First block and offset of each part.
    starts: Vec<(u64, usize)>,
    previous_hash: String,
    last_hash: Hash,
}

impl ObjectBuilder {
    pub(super) fn new(part_bytes: usize) -> Self {
        Self {
            part_bytes,
            bytes: Vec::new(),
            starts: Vec::new(),
            previous_hash: String::new(),
            last_hash: Hash::default(),
        }
    }

    /// Returns `None` if the block cannot be decoded.
    pub(super) fn push(&mut self, block: &SealedBlock) -> Option<()> {
        let offset = self.bytes.len();
        if self.starts.is_empty() {
            self.previous_hash = hex::encode(block.previous_hash());
        }
        if self
            .starts
            .last()
            .is_none_or(|(_, start)| offset - start >= self.part_bytes)
        {
            self.starts.push((block.number().0, offset));
        }
        self.bytes
            .extend_from_slice(&block_file::record(&block.decode().ok()?));
        self.last_hash = *block.hash();
        Some(())
    }

    pub(super) fn byte_count(&self) -> usize {
        self.bytes.len()
    }

    pub(super) fn finish(self, span: &Span) -> (Manifest, Bytes) {
        let segment = span.segment;
        let ends = self.starts.iter().skip(1).map(|(_, offset)| *offset);
        let parts = self.starts.iter().zip(ends.chain([self.bytes.len()]));
        let parts = parts.map(|(&(first, offset), end)| Part {
            first,
            offset: offset as u64,
            bytes: (end - offset) as u64,
            sha256: sha256(&self.bytes[offset..end]),
        });
        let parts: Vec<_> = parts.collect();
        let manifest = Manifest {
            version: VERSION,
            object: object_name(span, &parts),
            first: segment.first.0,
            last: segment.end.0.saturating_sub(1),
            previous_hash: self.previous_hash,
            last_hash: hex::encode(self.last_hash),
            parts,
        };
        (manifest, self.bytes.into())
    }
}
