//! The anchor: a file that locates a recent durable record, so that a search can get past a destroyed sector.
//!
//! ```text
//! number: u64 | segment: u64 | offset: u64 | header hash: 32 bytes
//! ```
//!
//! The integers are little endian. The file is overwritten after each sync of the segment, and is not synced itself. It
//! counts only while that block is at that position, so an outdated or torn anchor is harmless.

use std::io;

use protos::block::header_hash;
use protos::{BlockNumber, SealedBlock};

use super::search::{block_header, head_at};
use super::{RecordLocation, RecordStart};
use crate::disk::{Directory, File, read_exact_at};

const NAME: &str = "newest.anchor";
const POSITION_BYTES: usize = 24;

pub(crate) fn write(
    folder: &dyn Directory,
    block: &SealedBlock,
    location: &RecordLocation,
) -> io::Result<()> {
    let position = [block.number().0, location.segment.0, location.offset].map(u64::to_le_bytes);
    let file = folder.open(NAME).or_else(|_| folder.create(NAME))?;
    file.write_at(0, &[position.as_flattened(), block.hash()])
}

/// A stored ledger can lack the anchor until its next block, and a power failure can leave it empty.
pub(crate) fn exists(folder: &dyn Directory) -> bool {
    folder
        .open(NAME)
        .and_then(|file| file.len())
        .is_ok_and(|len| len > 0)
}

/// Returns the anchored record if `file` has it after the `unreadable` one.
pub(crate) fn after(folder: &dyn Directory, file: &dyn File, unreadable: RecordStart) -> Option<RecordStart> {
    let mut bytes = [0; POSITION_BYTES + 32];
    read_exact_at(&*folder.open(NAME).ok()?, 0, &mut bytes).ok()?;
    let (position, hash) = bytes.split_at(POSITION_BYTES);
    let [number, segment, offset] = [0, 1, 2].map(|index| u64::from_le_bytes(position.as_chunks().0[index]));
    let start = RecordStart {
        number: BlockNumber(number),
        segment: BlockNumber(segment),
        offset,
    };
    head_at(file, start).ok()?;
    let is_later = start.segment == unreadable.segment && start.number > unreadable.number;
    (is_later && header_hash(&block_header(file, start)?) == hash).then_some(start)
}
