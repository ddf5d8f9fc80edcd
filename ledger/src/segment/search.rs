//! Finds records in a segment file, also after an unreadable one.
//!
//! An envelope can contain bytes that look like a record, so a valid checksum proves nothing. A record counts only if it
//! is reached from a *trusted* one, which is the first record of a file, an indexed record or the anchored one:
//!
//! * forwards, through the length in a head;
//! * forwards, through the encoding of a block whose head is corrupt, if the next block links to that block or the
//!   head still states the same length; or
//! * backwards, through the previous hash of a block.
//!
//! An envelope cannot imitate either link, because it would have to contain the hash of its own block.

use bytes::Bytes;
use prost::Message;
use protos::block::{self, header_hash};
use protos::wire::common::{Block, BlockHeader};
use protos::{BlockNumber, Height};

use super::record::{HEAD_BYTES, Head, RecordFault};
use super::recover::{ReadFault, read_head};
use super::{RecordStart, anchor, file_name};
use crate::disk::{Directory, File, read_exact_at};

/// The Protobuf tags of a block's header, data and metadata, in stored order.
const BLOCK_TAGS: [u8; 3] = [0x0a, 0x12, 0x1a];
/// Enough for a tag, a length and a block header, which has a number and two hashes.
const FIELD_PREFIX_BYTES: usize = 128;
/// The size of each read of a backward search.
const WINDOW_BYTES: u64 = 64 << 10;

/// Where reading stopped, and why.
pub(crate) type SearchFault = (RecordStart, ReadFault);

/// A segment file, and the folder that contains the next one.
#[derive(Clone, Copy)]
pub(crate) struct RecordSearch<'a> {
    pub(crate) folder: &'a dyn Directory,
    pub(crate) file: &'a dyn File,
}

impl RecordSearch<'_> {
    /// Scans record heads from `start` to block `number`. `trusted` yields later records, nearest first.
    pub(crate) fn find(
        self,
        mut start: RecordStart,
        number: BlockNumber,
        mut trusted: impl Iterator<Item = RecordStart>,
    ) -> Result<(RecordStart, Head), SearchFault> {
        loop {
            start = match head_at(self.file, start) {
                Ok(head) if start.number == number => return Ok((start, head)),
                Ok(head) => start.next(head.record_bytes()),
                Err(fault) if start.number == number => return Err((start, fault)),
                Err(fault) => {
                    let next = self.resume_after(start, &mut trusted);
                    next.filter(|next| next.number <= number).ok_or((start, fault))?
                }
            };
        }
    }

    /// Returns the first reachable record with an intact head after the `unreadable` one, in the same file. `trusted`
    /// yields records of this file in ascending order, and then the first record of the next file.
    pub(crate) fn resume_after(
        self,
        unreadable: RecordStart,
        trusted: impl IntoIterator<Item = RecordStart>,
    ) -> Option<RecordStart> {
        let forwards = following(self.file, unreadable).find(|start| head_at(self.file, *start).is_ok());
        forwards.or_else(|| {
            let mut later = trusted
                .into_iter()
                .chain(anchor::after(self.folder, self.file, unreadable))
                .filter(|start| start.number > unreadable.number);
            later.find_map(|trusted| self.link_back(unreadable, trusted))
        })
    }

    /// Returns the highest durable height that the reachable records after the `unreadable` one prove.
    pub(crate) fn durable_height(self, unreadable: RecordStart) -> Height {
        let heads = following(self.file, unreadable).filter_map(|start| head_at(self.file, start).ok());
        let heads = heads.filter(|head| head.durable.0 <= head.number.0);
        let anchored = anchor::after(self.folder, self.file, unreadable).map(|start| Height(start.number.0));
        heads
            .map(|head| head.durable)
            .chain(anchored)
            .max()
            .unwrap_or(Height::EMPTY)
    }

    /// Follows previous hashes from `trusted` towards `unreadable`, and returns the earliest record in this file.
    fn link_back(self, unreadable: RecordStart, trusted: RecordStart) -> Option<RecordStart> {
        let trusted_file = self.folder.open(&file_name(trusted.segment)).ok()?;
        head_at(&*trusted_file, trusted).ok()?;
        let mut wanted = block_header(&*trusted_file, trusted)?.previous_hash;
        let mut earliest = (trusted.segment == unreadable.segment).then_some(trusted);
        let mut end = earliest.map_or(self.file.len().ok()?, |start| start.offset);
        for (offset, head) in heads_backwards(self.file, unreadable.offset, end) {
            let start = RecordStart {
                number: head.number,
                offset,
                ..unreadable
            };
            if offset + head.record_bytes() == end
                && start.number > unreadable.number
                && let Some(header) = block_header(self.file, start)
                && wanted == header_hash(&header)[..]
            {
                (earliest, end, wanted) = (Some(start), offset, header.previous_hash);
            }
        }
        earliest
    }
}

/// Reads a head, and checks that it belongs to the expected block.
pub(crate) fn head_at(file: &dyn File, start: RecordStart) -> Result<Head, ReadFault> {
    let head = read_head(file, start.offset)?;
    if head.number != start.number {
        return Err(RecordFault::WrongNumber { found: head.number }.into());
    }
    Ok(head)
}

/// Returns the record boundaries that can be reached forwards from `start`. The last one has no readable head, and may
/// be past the end of the file.
pub(crate) fn following(file: &dyn File, start: RecordStart) -> impl Iterator<Item = RecordStart> {
    let next = |start: &RecordStart| match head_at(file, *start) {
        Ok(head) => Some(start.next(head.record_bytes())),
        Err(_) => skip_block(file, *start).or_else(|| skip_confirmed_length(file, *start)),
    };
    std::iter::successors(Some(start), next).skip(1)
}

/// Whether the records from `start` can be followed to the end of a file of `len` bytes.
pub(crate) fn reaches_end(file: &dyn File, start: RecordStart, len: u64) -> bool {
    let reached = following(file, start).last().unwrap_or(start);
    reached.offset.saturating_add(HEAD_BYTES as u64) >= len
}

/// Skips a record without using its head.
fn skip_block(file: &dyn File, start: RecordStart) -> Option<RecordStart> {
    let hash = header_hash(&block_header(file, start)?);
    let next = skip_fields(file, start.next(HEAD_BYTES as u64), &BLOCK_TAGS)?;
    (block_header(file, next)?.previous_hash == hash[..]).then_some(next)
}

/// Skips a record whose head and block header are both corrupt, if the length in the head has survived.
fn skip_confirmed_length(file: &dyn File, start: RecordStart) -> Option<RecordStart> {
    let mut head = [0; HEAD_BYTES];
    read_exact_at(file, start.offset, &mut head).ok()?;
    let stated = start.next(HEAD_BYTES as u64 + u64::from(Head::unchecked_len(&head)?));
    let header_only = Block {
        header: block::next(start.number, &[0; 32], Vec::new()).header,
        ..Block::default()
    };
    let data = start.next((HEAD_BYTES + header_only.encoded_len()) as u64);
    let next = skip_fields(file, data, &BLOCK_TAGS[1..])?;
    (next == stated && next != data).then_some(next)
}

/// Advances `position` past the fields with these tags, each of which may be absent.
fn skip_fields(file: &dyn File, mut position: RecordStart, tags: &[u8]) -> Option<RecordStart> {
    for tag in tags {
        if let Some(prefix) = field_prefix(file, position.offset, *tag) {
            let len = prost::decode_length_delimiter(prefix).ok()?;
            let framing = 1 + prost::length_delimiter_len(len);
            position.offset = position.offset.checked_add(len.checked_add(framing)? as u64)?;
        }
    }
    Some(position)
}

/// Reads only the header of a record's block.
pub(super) fn block_header(file: &dyn File, start: RecordStart) -> Option<BlockHeader> {
    let prefix = field_prefix(file, start.offset.checked_add(HEAD_BYTES as u64)?, BLOCK_TAGS[0])?;
    let header = BlockHeader::decode_length_delimited(prefix).ok()?;
    (header.number == start.number.0).then_some(header)
}

/// Returns the bytes that follow `tag`, if it is at `offset`.
fn field_prefix(file: &dyn File, offset: u64, tag: u8) -> Option<Bytes> {
    let mut bytes = [0; FIELD_PREFIX_BYTES];
    let count = file.read_at(offset, &mut bytes).ok()?;
    bytes[..count].strip_prefix(&[tag]).map(Bytes::copy_from_slice)
}

/// Returns everything between `from` and `end` that looks like a head, last first, up to the first read error.
fn heads_backwards(file: &dyn File, from: u64, end: u64) -> impl Iterator<Item = (u64, Head)> {
    let windows = (0..end.saturating_sub(from).div_ceil(WINDOW_BYTES)).rev();
    let windows = windows.map_while(move |index| {
        let first = from + index * WINDOW_BYTES;
        // The windows overlap, since a head may span their boundary.
        let len = (end - first).min(WINDOW_BYTES + HEAD_BYTES as u64 - 1);
        let mut bytes = vec![0; usize::try_from(len).ok()?];
        read_exact_at(file, first, &mut bytes).ok()?;
        let heads = (first..).zip(bytes.windows(HEAD_BYTES));
        let heads = heads.filter_map(|(offset, bytes)| Some((offset, Head::decode(bytes).ok()?)));
        Some(heads.collect::<Vec<_>>())
    });
    windows.flat_map(|heads| heads.into_iter().rev())
}
