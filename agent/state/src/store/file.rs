//! Files of records: made whole or not at all, and opened again after an error of the disk.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use redb::{Builder, Database, DatabaseError};
use rustix::fs::{Advice, fadvise};

/// Pages kept in memory.
const CACHE_BYTES: usize = 64 << 20;

/// Opens a file, or makes a new one.
pub(super) fn open(path: &Path) -> Result<Database, DatabaseError> {
    open_whole(path, create)
}

/// Opens a file that could not be written. What the last sync has promised is there, and each later transaction as a whole or
/// not at all: redb finds that out by checksums.
pub(super) fn open_again(path: &Path) -> Result<Database, DatabaseError> {
    // After a sync that has failed, the system may show pages that the disk does not have. They are dropped, so that the
    // checksums are those of the disk.
    fadvise(File::open(path)?, 0, None, Advice::DontNeed).map_err(io::Error::from)?;
    create(path)
}

fn create(path: &Path) -> Result<Database, DatabaseError> {
    Builder::new().set_cache_size(CACHE_BYTES).create(path)
}

/// A new file gets its name once it is whole, since one whose making was cut off can never be opened.
fn open_whole(
    path: &Path,
    open: impl Fn(&Path) -> Result<Database, DatabaseError>,
) -> Result<Database, DatabaseError> {
    if !path.try_exists()? {
        let mut new = path.as_os_str().to_owned();
        new.push(".new");
        let new = PathBuf::from(new);
        if new.try_exists()? {
            fs::remove_file(&new)?;
        }
        drop(open(&new)?);
        sdk::atomic_file::rename(&new, path)?;
    }
    open(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What a kill leaves in the middle of the first start: a file with a length and without its first bytes.
    fn cut_off(path: &Path) -> Result<Database, DatabaseError> {
        File::create(path)?.set_len(1 << 20)?;
        Err(DatabaseError::RepairAborted)
    }

    #[test]
    fn a_file_whose_making_was_cut_off_is_made_again() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("records.redb");
        assert!(open_whole(&path, cut_off).is_err());
        open(&path).unwrap();
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);
    }

    #[test]
    fn a_file_can_be_opened_again() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("records.redb");
        drop(open(&path).unwrap());
        open_again(&path).unwrap();
        open_again(&folder.path().join("none")).unwrap_err();
    }
}
