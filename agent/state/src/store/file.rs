//! Record files, which are created atomically and reopened after a disk error.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use redb::{Builder, Database, DatabaseError};

/// Size of the page cache.
const CACHE_BYTES: usize = 64 << 20;

/// Opens a file, creating it if necessary.
pub(super) fn open(path: &Path) -> Result<Database, DatabaseError> {
    open_whole(path, create)
}

/// Reopens a file after a write error. Everything up to the last sync is intact, and each later transaction is either
/// complete or absent, which redb determines from checksums.
pub(super) fn open_again(path: &Path) -> Result<Database, DatabaseError> {
    #[cfg_attr(
        not(target_os = "linux"),
        allow(unused_variables, reason = "only proves that the file exists")
    )]
    let file = File::open(path)?;
    // After a failed sync, the page cache may hold data that is not on disk. Drop it, so that the checksums reflect the
    // disk.
    #[cfg(target_os = "linux")]
    rustix::fs::fadvise(file, 0, None, rustix::fs::Advice::DontNeed).map_err(std::io::Error::from)?;
    create(path)
}

fn create(path: &Path) -> Result<Database, DatabaseError> {
    super::contain(|| Builder::new().set_cache_size(CACHE_BYTES).create(path))
}

/// A new file is renamed into place once it is complete, since a partially created file can never be opened.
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

    /// Simulates a kill during the first start, which leaves a file with a length but no header.
    fn cut_off(path: &Path) -> Result<Database, DatabaseError> {
        File::create(path)?.set_len(1 << 20)?;
        Err(DatabaseError::RepairAborted)
    }

    #[test]
    fn partially_created_file_is_recreated() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("records.redb");
        assert!(open_whole(&path, cut_off).is_err());
        open(&path).unwrap();
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);
    }

    #[test]
    fn file_can_be_reopened() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("records.redb");
        drop(open(&path).unwrap());
        open_again(&path).unwrap();
        open_again(&folder.path().join("none")).unwrap_err();
    }
}
