//! Recovery after a failed rotation.
//!
//! The engine rotates a queue by truncating its active file, creating or recycling the next file, and writing a header
//! there. If a step fails, the engine leaves the next file behind and continues in the active one, which it extends with
//! zeros in advance. The next start tolerates such a tail only in the newest file, and would report corruption.

use std::fs;
use std::io;
use std::path::Path;
use std::sync::Arc;

use raft_engine::env::FileSystem as _;
use raft_engine::internals::{FileId, FileNameExt as _, LogQueue};

use super::error::{guarded, io_error};
use super::files::{CheckedFiles, Engine};
use crate::wal::LogError;

pub(super) const QUEUES: [LogQueue; 2] = [LogQueue::Append, LogQueue::Rewrite];

/// A file starts with these bytes and its format version.
const MAGIC: &[u8] = b"RAFT-LOG-FILE-HEADER-9986AB3E47F320B394C8E84916EB0ED5";
/// A batch ends with a checksum of this size.
const CHECKSUM_BYTES: usize = 4;

/// Deletes the file that a failed write or purge may have left behind. No other thread may write to `queue` meanwhile.
///
/// # Errors
/// The file may remain, so the engine must not be used again. The log still opens.
pub(super) fn revert(engine: &Engine, queue: LogQueue) -> Result<(), LogError> {
    let (_, active) = engine.file_span(queue);
    let next = FileId::new(queue, active + 1).build_file_path(engine.path());
    match fs::symlink_metadata(&next).and_then(|_| CheckedFiles.delete(&next)) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(LogError::failed(next, error)),
        _ => Ok(()),
    }
}

/// Repairs a closed log in which a rotation was not reverted, for example because a power failure
/// has undone the deletion. Returns whether a file has changed.
///
/// Only a tail of zeros is removed from the previous file, so the engine still reports any other corruption. As in the
/// newest file, last batches that were overwritten with zeros look like an unused tail.
pub(super) fn repair(folder: &Path) -> Result<bool, LogError> {
    let mut is_repaired = false;
    for queue in QUEUES {
        let newest = newest_file(folder, queue).map_err(|error| io_error(folder, error))?;
        let Some(newest) = newest else { continue };
        let previous = FileId::new(queue, newest.seq.saturating_sub(1)).build_file_path(folder);
        if previous.is_file() && !has_batch(folder, newest)? {
            is_repaired |= truncate_unused(&previous).map_err(|error| io_error(&previous, error))?;
        }
    }
    Ok(is_repaired)
}

pub(super) fn newest_file(folder: &Path, queue: LogQueue) -> io::Result<Option<FileId>> {
    let mut newest = None;
    for entry in fs::read_dir(folder)? {
        let file = entry?.file_name().to_str().and_then(FileId::parse_file_name);
        newest = newest.max(file.filter(|file| file.queue == queue));
    }
    Ok(newest)
}

/// The former batches of a recycled file do not count, because their checksums include the file's former number.
fn has_batch(folder: &Path, file: FileId) -> Result<bool, LogError> {
    let first_item = guarded(folder, || {
        let mut items = Engine::dump_with_file_system(&file.build_file_path(folder), Arc::new(CheckedFiles))?;
        items.next().transpose()
    });
    match first_item {
        Err(error) if error.is_shortage() => Err(error),
        item => Ok(matches!(item, Ok(Some(_)))),
    }
}

fn truncate_unused(path: &Path) -> io::Result<bool> {
    let Some(length) = unused_tail(&fs::read(path)?) else {
        return Ok(false);
    };
    let file = fs::File::options().write(true).open(path)?;
    file.set_len(length as u64)?;
    file.sync_all()?;
    tracing::warn!(file = %path.display(), "truncated the unused tail of a raft log file after a failed write");
    Ok(true)
}

/// Returns the offset of a tail that contains only zeros, after at most the beginning of one batch.
fn unused_tail(file: &[u8]) -> Option<usize> {
    let number_at = |offset: usize| {
        let bytes = file.get(offset..)?.first_chunk()?;
        usize::try_from(u64::from_be_bytes(*bytes)).ok()
    };
    let zeros = file.iter().rposition(|byte| *byte != 0)? + 1;
    // Format version 2 adds one field to the header.
    let mut offset = MAGIC.len() + if number_at(MAGIC.len())? == 1 { 8 } else { 16 };
    while offset < zeros {
        let length = number_at(offset)? >> 8; // the last byte is the compression type
        let checksum = offset + length.checked_sub(CHECKSUM_BYTES)?;
        if offset + length > file.len() {
            return None;
        }
        if checksum >= zeros {
            break; // the write was interrupted, so it was never acknowledged
        }
        offset += length;
    }
    (offset < file.len()).then_some(offset)
}
