//! Replaces a file so that a crash leaves either its old content or the complete new content.

use std::fs::{self, File, OpenOptions};
use std::io::ErrorKind::{InvalidInput, PermissionDenied};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};

/// A temporary file beside its target. It is deleted if it is dropped without a [`commit`](Self::commit).
#[derive(Debug)]
pub struct AtomicFile {
    file: File,
    temporary: PathBuf,
    target: PathBuf,
}

impl AtomicFile {
    /// Creates the file whose name is that of `target` followed by `suffix`, replacing one that a crash has left.
    pub fn create(target: &Path, suffix: &str, mode: u32) -> io::Result<Self> {
        let mut name = target.file_name().unwrap_or_default().to_owned();
        name.push(suffix);
        let temporary = target.with_file_name(name);
        let _ = fs::remove_file(&temporary); // if this matters, creating the file fails
        let mut options = OpenOptions::new();
        Ok(Self {
            file: options.write(true).create_new(true).mode(mode).open(&temporary)?,
            temporary,
            target: target.to_owned(),
        })
    }

    /// The temporary file.
    pub fn file(&self) -> &File {
        &self.file
    }

    /// Writes `content` and commits.
    pub fn write(mut self, content: &[u8]) -> io::Result<()> {
        self.file.write_all(content)?;
        self.commit()
    }

    /// Durably replaces the target.
    pub fn commit(self) -> io::Result<()> {
        self.file.sync_all()?;
        rename(&self.temporary, &self.target)
    }
}

impl Drop for AtomicFile {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.temporary); // already gone after a commit
    }
}

/// Durably renames a file that is already synced.
pub fn rename(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to)?;
    sync_parent(to)
}

/// Makes the creation, renaming or removal of `path` durable.
pub fn sync_parent(path: &Path) -> io::Result<()> {
    let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty());
    match File::open(folder.unwrap_or(Path::new("."))).and_then(|folder| folder.sync_all()) {
        // Write-only folders, and the folders of some network file systems, cannot be synced.
        Err(error) if matches!(error.kind(), PermissionDenied | InvalidInput) => Ok(()),
        synced => synced,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn target_changes_only_on_commit_and_nothing_is_left() {
        let folder = tempfile::tempdir().unwrap();
        let target = folder.path().join("file");
        let create = || AtomicFile::create(&target, ".new", 0o600).unwrap();
        fs::write(folder.path().join("file.new"), "left by a crash").unwrap();
        create().write(b"first").unwrap();
        create().file().write_all(b"abandoned").unwrap();
        assert_eq!(fs::read(&target).unwrap(), b"first");
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);
    }
}
