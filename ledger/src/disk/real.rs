//! The disk implementation backed by the real file system.

use std::fs;
use std::io::{self, IoSlice, Seek, SeekFrom, Write};
use std::os::unix::fs::{DirBuilderExt, FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use super::{Directory, Entry, EntryKind, File, LockGuard};

/// Folders are accessible only to the owner.
const FOLDER_MODE: u32 = 0o700;
/// Files are accessible only to the owner.
const FILE_MODE: u32 = 0o600;
/// A sentinel write position that forces the next write to seek.
const POSITION_UNKNOWN: u64 = u64::MAX;

/// A folder in the real file system.
#[derive(Debug)]
pub struct RealDisk {
    path: PathBuf,
}

impl RealDisk {
    /// Returns the folder at `path` without creating it. It need not exist until it is used.
    pub fn at(path: &Path) -> Arc<dyn Directory> {
        Arc::new(Self {
            path: path.to_owned(),
        })
    }

    /// Returns the folder at `path`, which must exist.
    pub fn existing(path: &Path) -> io::Result<Arc<dyn Directory>> {
        if !fs::metadata(path)?.is_dir() {
            return Err(io::ErrorKind::NotADirectory.into());
        }
        Ok(Self::at(path))
    }

    /// Returns the folder at `path`, durably creating it and its parents if they are missing.
    pub fn open(path: &Path) -> io::Result<Arc<dyn Directory>> {
        make_durable_folder(path)?;
        Ok(Self::at(path))
    }
}

/// Creates `path` and its parents, syncing the parent of each.
fn make_durable_folder(path: &Path) -> io::Result<()> {
    if path.is_dir() {
        return Ok(());
    }
    let parent = path.parent().filter(|p| !p.as_os_str().is_empty());
    if let Some(parent) = parent {
        make_durable_folder(parent)?;
    }
    make_folder(path)?;
    sync_folder(parent.unwrap_or(Path::new(".")))
}

/// Creates one folder unless it exists.
fn make_folder(path: &Path) -> io::Result<()> {
    match fs::DirBuilder::new().mode(FOLDER_MODE).create(path) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists && path.is_dir() => Ok(()),
        other => other,
    }
}

fn sync_folder(path: &Path) -> io::Result<()> {
    fs::File::open(path)?.sync_all()
}

impl Directory for RealDisk {
    fn folder(&self, name: &str) -> io::Result<Arc<dyn Directory>> {
        let path = self.path.join(name);
        make_folder(&path)?;
        Ok(Arc::new(Self { path }))
    }

    fn create(&self, name: &str) -> io::Result<Arc<dyn File>> {
        let mut options = fs::OpenOptions::new();
        options.read(true).write(true).create_new(true).mode(FILE_MODE);
        RealFile::new(options.open(self.path.join(name))?)
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn File>> {
        let path = self.path.join(name);
        match fs::OpenOptions::new().read(true).write(true).open(&path) {
            Err(error) if may_be_read_only(&error) => RealFile::new(fs::File::open(&path)?),
            other => RealFile::new(other?),
        }
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        fs::rename(self.path.join(from), self.path.join(to))
    }

    fn remove_file(&self, name: &str) -> io::Result<()> {
        fs::remove_file(self.path.join(name))
    }

    fn remove_folder(&self, name: &str) -> io::Result<()> {
        fs::remove_dir(self.path.join(name))
    }

    fn list(&self) -> io::Result<Vec<Entry>> {
        let mut entries = fs::read_dir(&self.path)?
            .map(|entry| entry.and_then(|e| describe(&e)))
            .collect::<io::Result<Vec<_>>>()?;
        entries.sort();
        Ok(entries)
    }

    fn contains(&self, name: &str) -> io::Result<bool> {
        match fs::symlink_metadata(self.path.join(name)) {
            // If this folder itself is missing, its disk may only be unmounted.
            Err(error) if is_absent(&error) => fs::metadata(&self.path).map(|_| false),
            other => other.map(|_| true),
        }
    }

    fn sync_dir(&self) -> io::Result<()> {
        sync_folder(&self.path)
    }

    fn lock(&self, name: &str) -> io::Result<Box<dyn LockGuard>> {
        let mut options = fs::OpenOptions::new();
        options.write(true).create(true).truncate(false).mode(FILE_MODE);
        let file = options.open(self.path.join(name))?;
        match file.try_lock() {
            Ok(()) => Ok(Box::new(RealLock { _file: file })),
            Err(fs::TryLockError::WouldBlock) => Err(io::ErrorKind::WouldBlock.into()),
            Err(fs::TryLockError::Error(error)) => Err(error),
        }
    }

    #[cfg(target_os = "linux")]
    fn evict(&self, name: &str) {
        if let Ok(file) = fs::File::open(self.path.join(name)) {
            let _ = rustix::fs::fadvise(file, 0, None, rustix::fs::Advice::DontNeed);
        }
    }

    fn path(&self) -> PathBuf {
        self.path.clone()
    }
}

/// No entry can have a name that is too long for the file system.
fn is_absent(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::NotFound | io::ErrorKind::InvalidFilename
    )
}

/// Files that are only read, such as block files to import, need no write permission.
fn may_be_read_only(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem
    )
}

fn describe(entry: &fs::DirEntry) -> io::Result<Entry> {
    let kind = if entry.file_type()?.is_dir() {
        EntryKind::Folder
    } else {
        EntryKind::File
    };
    Ok(Entry {
        name: entry.file_name().to_string_lossy().into_owned(),
        kind,
    })
}

/// The operating system releases the lock when the file is closed, even if the process dies.
#[derive(Debug)]
struct RealLock {
    _file: fs::File,
}

impl LockGuard for RealLock {}

/// An open file. Reads use `pread`. Writes are vectored and track the file position, so a sequential append takes one
/// system call.
#[derive(Debug)]
struct RealFile {
    file: fs::File,
    /// The operating system's write position. Locked while writing.
    position: Mutex<u64>,
}

impl RealFile {
    #[expect(
        clippy::unnecessary_wraps,
        clippy::new_ret_no_self,
        reason = "both callers return its result directly"
    )]
    fn new(file: fs::File) -> io::Result<Arc<dyn File>> {
        Ok(Arc::new(Self {
            file,
            position: Mutex::new(POSITION_UNKNOWN),
        }))
    }
}

impl File for RealFile {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        let mut done = 0;
        while done < buffer.len() {
            match self.file.read_at(&mut buffer[done..], offset + done as u64) {
                Ok(0) => break,
                Ok(count) => done += count,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(done)
    }

    fn write_at(&self, offset: u64, parts: &[&[u8]]) -> io::Result<()> {
        let mut position = self.position.lock().unwrap_or_else(PoisonError::into_inner);
        let was = std::mem::replace(&mut *position, POSITION_UNKNOWN);
        let mut file = &self.file;
        if was != offset {
            file.seek(SeekFrom::Start(offset))?;
        }
        *position = offset + write_all_parts(file, parts)?;
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    fn truncate(&self, len: u64) -> io::Result<()> {
        self.file.set_len(len)
    }

    fn len(&self) -> io::Result<u64> {
        self.file.metadata().map(|data| data.len())
    }
}

/// Writes all parts at the current position, and returns the number of bytes written.
fn write_all_parts(mut file: &fs::File, parts: &[&[u8]]) -> io::Result<u64> {
    let total: usize = parts.iter().map(|part| part.len()).sum();
    let mut slices: Vec<IoSlice<'_>> = parts.iter().map(|part| IoSlice::new(part)).collect();
    let mut rest = &mut slices[..];
    let mut left = total;
    while left > 0 {
        match file.write_vectored(rest) {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(count) => {
                left -= count;
                IoSlice::advance_slices(&mut rest, count);
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(total as u64)
}
