//! The index of versions up to 0.x, which has an entry for each block and is stored next to the current index.
//!
//! The older index is kept so that after a downgrade only the newer blocks must be read. After a version change either
//! index may be wrong: a channel may have been removed and recreated, so that the index lists more blocks than exist.
//! Therefore:
//!
//! * this version deletes the older index when a channel is removed or created, and
//! * rebuilds its own index if the older one has changed.

use std::fs;
use std::io;
use std::path::Path;
use std::time::UNIX_EPOCH;

/// The file that every change to the older index modifies.
const FILE: &str = "db";

/// A fingerprint that changes with each write. Empty if there is no such index.
pub(super) fn fingerprint(folder: &Path) -> Vec<u8> {
    let Ok(data) = fs::metadata(folder.join(FILE)) else {
        return Vec::new();
    };
    let changed = data
        .modified()
        .ok()
        .and_then(|time| time.duration_since(UNIX_EPOCH).ok());
    let changed = changed.unwrap_or_default().as_nanos();
    [changed.to_be_bytes(), u128::from(data.len()).to_be_bytes()].concat()
}

pub(super) fn remove(folder: &Path) -> io::Result<()> {
    match fs::remove_dir_all(folder) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        other => other?,
    }
    folder
        .parent()
        .map_or(Ok(()), |above| fs::File::open(above)?.sync_all())
}
