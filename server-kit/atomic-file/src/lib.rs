//! Replaces a file so that a crash leaves either its old content or the complete new content. The file keeps its
//! owner, so that a service can still read a file that root has replaced.
//!
//! On Windows, modes and owners are ignored. Directories cannot be synced there, so a power failure can undo a replacement.

use std::fs::{self, File, OpenOptions};
use std::io::ErrorKind::{InvalidInput, PermissionDenied};
use std::io::{self, Write as _};
#[cfg(unix)]
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, fchown};
use std::path::{Path, PathBuf};

/// A temporary file next to its target. The file is deleted if this value is dropped without a
/// [`commit`](Self::commit).
#[derive(Debug)]
pub struct AtomicFile {
    file: File,
    temporary: PathBuf,
    target: PathBuf,
    directory_sync_is_optional: bool,
}

impl AtomicFile {
    /// Creates a temporary file named `target` plus `suffix`, replacing any leftover from a crash.
    #[cfg_attr(not(unix), expect(unused_variables))]
    pub fn create(target: &Path, suffix: &str, mode: u32) -> io::Result<Self> {
        let mut name = target.file_name().unwrap_or_default().to_owned();
        name.push(suffix);
        let temporary = target.with_file_name(name);
        let _ = fs::remove_file(&temporary); // any relevant error is reported when the file is created below
        let mut options = OpenOptions::new();
        #[cfg(unix)]
        options.mode(mode);
        Ok(Self {
            file: options.write(true).create_new(true).open(&temporary)?,
            temporary,
            target: target.to_owned(),
            directory_sync_is_optional: false,
        })
    }

    /// Like [`create`](Self::create), for the output of a command. The user may choose a directory that cannot be synced,
    /// such as a write-only directory or one on a network file system.
    pub fn create_output(target: &Path, suffix: &str, mode: u32) -> io::Result<Self> {
        let mut file = Self::create(target, suffix, mode)?;
        file.directory_sync_is_optional = true;
        Ok(file)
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
        copy_owner(&self.target, &self.file);
        self.file.sync_all()?;
        fs::rename(&self.temporary, &self.target)?;
        sync_parent(&self.target).or_else(|error| match error.kind() {
            PermissionDenied | InvalidInput if self.directory_sync_is_optional => Ok(()),
            _ => Err(error),
        })
    }
}

impl Drop for AtomicFile {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.temporary); // already gone after a commit
    }
}

/// Gives `file` the owner and group of `original`, if that exists, as far as this user is permitted to.
#[cfg_attr(not(unix), expect(unused_variables))]
pub fn copy_owner(original: &Path, file: &File) {
    #[cfg(unix)]
    if let Ok(original) = fs::metadata(original) {
        // Only root may give a file away, but its owner may be able to set the group.
        let _ = fchown(file, Some(original.uid()), Some(original.gid()))
            .or_else(|_| fchown(file, None, Some(original.gid())));
    }
}

/// Durably renames a file that is already synced.
pub fn rename(from: &Path, to: &Path) -> io::Result<()> {
    copy_owner(to, &File::open(from)?);
    fs::rename(from, to)?;
    sync_parent(to)
}

/// Makes the creation, renaming or removal of `path` durable.
pub fn sync_parent(path: &Path) -> io::Result<()> {
    if cfg!(windows) {
        return Ok(());
    }
    let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty());
    File::open(folder.unwrap_or(Path::new(".")))?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn target_changes_only_on_commit_without_leftovers() {
        let folder = tempfile::tempdir().unwrap();
        let target = folder.path().join("file");
        let create = || AtomicFile::create(&target, ".new", 0o600).unwrap();
        fs::write(folder.path().join("file.new"), "left by a crash").unwrap();
        create().write(b"first").unwrap();
        create().file().write_all(b"abandoned").unwrap();
        assert_eq!(fs::read(&target).unwrap(), b"first");
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);
    }

    #[cfg(target_os = "linux")]
    #[test]
    fn directory_that_cannot_be_synced_is_an_error() {
        let error = sync_parent(Path::new("/proc/version")).unwrap_err();
        assert_eq!(error.kind(), InvalidInput);
    }
}
