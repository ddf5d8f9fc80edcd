//! Reports free space on file systems.

use std::io;
use std::path::Path;

use rustix::fs::statvfs;

/// Size and free space of a file system, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FileSystem {
    /// Bytes available to this process.
    pub free: u64,
    pub size: u64,
}

/// Queries the file system that contains `folder`. Blocks if the file system hangs.
pub fn file_system(folder: &Path) -> io::Result<FileSystem> {
    let found = statvfs(folder)?;
    let bytes = |blocks: u64| blocks.saturating_mul(found.f_frsize);
    Ok(FileSystem {
        free: bytes(found.f_bavail),
        size: bytes(found.f_blocks),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_has_a_file_system_unless_it_is_missing() {
        let folder = tempfile::tempdir().unwrap();
        let found = file_system(folder.path()).unwrap();
        assert!(found.free <= found.size && found.size > 0);
        assert!(file_system(&folder.path().join("missing")).is_err());
    }
}
