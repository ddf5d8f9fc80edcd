//! Removes a torn tail from the active segment file.

use std::io;
use std::path::PathBuf;

use super::RecordStart;
use super::search::reaches_end;
use crate::disk::{Directory, File, clear, read_exact_at};

/// Truncates a file of `len` bytes at `start`. Returns the path of a copy of the removed bytes, if one was needed.
///
/// If the records of the tail cannot be followed to the end of the file, a torn write is indistinguishable from a corrupt
/// sector with durable blocks after it. Such a tail is saved first.
pub(super) fn cut(
    folder: &dyn Directory,
    file: &dyn File,
    start: RecordStart,
    len: u64,
) -> io::Result<Option<PathBuf>> {
    let saved = (!reaches_end(file, start, len))
        .then(|| save(folder, file, start, len))
        .transpose()?;
    file.truncate(start.offset)?;
    // Otherwise another crash could bring the removed bytes back at the end of a new record.
    file.sync()?;
    Ok(saved)
}

fn save(folder: &dyn Directory, file: &dyn File, start: RecordStart, len: u64) -> io::Result<PathBuf> {
    let mut bytes = vec![0; usize::try_from(len - start.offset).map_err(io::Error::other)?];
    read_exact_at(file, start.offset, &mut bytes)?;
    // A repeated attempt replaces its own copy, but not the copy of another tail.
    let name = format!("tail-{:020}-{:08x}", start.number.0, crc32c::crc32c(&bytes));
    clear(folder, &name);
    let copy = folder.create(&name)?;
    let written = copy.write_at(0, &[&bytes]).and_then(|()| copy.sync());
    // A partial copy would take the last free space from the other channels.
    written.inspect_err(|_| clear(folder, &name))?;
    folder.sync_dir()?;
    Ok(folder.path().join(name))
}
