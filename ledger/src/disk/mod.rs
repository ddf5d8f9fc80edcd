//! The file system interface of the ledger.
//!
//! The traits [`Directory`] and [`File`] abstract the operating system, so that the same code runs on [`RealDisk`] and
//! on `SimDisk`, which simulates lost writes, torn writes and a full disk. The tests in `suite` specify the required
//! behaviour. The feature `testing` enables both.
//!
//! Durability guarantees:
//!
//! | call | guaranteed to survive a power loss after the call returns |
//! |---|---|
//! | [`File::write_at`], [`File::truncate`] | nothing: all, part or a torn mixture of the change may survive |
//! | [`File::sync`] | the bytes and the length of the file, but not its name |
//! | [`Directory::create`], [`rename`](Directory::rename), [`remove_file`](Directory::remove_file), ... | nothing: any prefix of these calls on the folder may survive |
//! | [`Directory::sync_dir`] | the names in that folder |

mod real;
#[cfg(feature = "testing")]
mod sim;

use std::fmt;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

pub use real::RealDisk;
#[cfg(feature = "testing")]
pub use sim::{Fault, SimDisk};

/// The type of a directory entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum EntryKind {
    /// A regular file, or anything else that is not a folder.
    File,
    Folder,
}

/// A directory entry.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Entry {
    /// The name, without the path. Names that are not UTF-8 are shown with replacement characters.
    pub name: String,
    pub kind: EntryKind,
}

/// One folder. Names are single path components.
pub trait Directory: Send + Sync + fmt::Debug {
    /// Opens the subfolder `name`, creating it with owner-only permissions if it is missing.
    fn folder(&self, name: &str) -> io::Result<Arc<dyn Directory>>;

    /// Creates an empty file with owner-only permissions. Fails with [`io::ErrorKind::AlreadyExists`] if the name is
    /// taken.
    fn create(&self, name: &str) -> io::Result<Arc<dyn File>>;

    /// Opens a file for reading, and for writing if permitted. Fails with [`io::ErrorKind::NotFound`] if it does not
    /// exist.
    fn open(&self, name: &str) -> io::Result<Arc<dyn File>>;

    /// Renames a file or folder within this folder, replacing any file with the new name. A folder's new name must not
    /// exist.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;

    /// Removes a file. Open handles can still read it.
    fn remove_file(&self, name: &str) -> io::Result<()>;

    fn remove_folder(&self, name: &str) -> io::Result<()>;

    /// Everything in the folder, sorted by name.
    fn list(&self) -> io::Result<Vec<Entry>>;

    /// Whether [`list`](Self::list) would include `name`. Override it to avoid the listing, because a node calls it for
    /// each channel on the folder of all channels.
    fn contains(&self, name: &str) -> io::Result<bool> {
        Ok(self.list()?.iter().any(|entry| entry.name == name))
    }

    /// Makes the names in this folder durable.
    fn sync_dir(&self) -> io::Result<()>;

    /// Locks the file `name`, creating it if it is missing, until the guard is dropped. Fails with
    /// [`io::ErrorKind::WouldBlock`] while another process holds the lock.
    fn lock(&self, name: &str) -> io::Result<Box<dyn LockGuard>>;

    /// Asks the operating system to reuse the memory that caches the synced content of a file. Only a hint, so errors
    /// are ignored.
    fn evict(&self, _name: &str) {}

    /// The folder's path, for use in messages.
    fn path(&self) -> PathBuf;
}

/// Holds a [`Directory::lock`] until dropped.
pub trait LockGuard: Send + Sync + fmt::Debug {}

pub trait File: Send + Sync + fmt::Debug {
    /// Reads into `buffer` at `offset`. Returns a short count only at the end of the file.
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize>;

    /// Writes `parts` consecutively, starting at `offset`. After an error, any portion of them may have been written.
    fn write_at(&self, offset: u64, parts: &[&[u8]]) -> io::Result<()>;

    /// Makes content and length durable (`fdatasync`).
    fn sync(&self) -> io::Result<()>;

    /// Truncates the file to `len` bytes, or extends it with zeros.
    fn truncate(&self, len: u64) -> io::Result<()>;

    /// Length in bytes.
    fn len(&self) -> io::Result<u64>;

    /// Returns true if the file is empty.
    fn is_empty(&self) -> io::Result<bool> {
        self.len().map(|len| len == 0)
    }
}

/// Fills `buffer` from `offset`, or fails with [`io::ErrorKind::UnexpectedEof`].
pub(crate) fn read_exact_at(file: &dyn File, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
    if file.read_at(offset, buffer)? == buffer.len() {
        return Ok(());
    }
    Err(io::Error::new(
        io::ErrorKind::UnexpectedEof,
        "unexpected end of file",
    ))
}

/// Removes a file or empty folder named `name`, such as one left by a crash.
pub(crate) fn clear(folder: &dyn Directory, name: &str) {
    // Any error is reported by the next attempt to create the file.
    let _ = folder.remove_file(name).or_else(|_| folder.remove_folder(name));
}

/// Replaces the file `name` atomically, using the file `temporary`. The new name is durable after the next
/// [`sync_dir`](Directory::sync_dir), so that several files can share one sync.
pub(crate) fn replace(
    folder: &dyn Directory,
    temporary: &str,
    name: &str,
    parts: &[&[u8]],
) -> io::Result<()> {
    clear(folder, temporary);
    let file = folder.create(temporary)?;
    let written = file.write_at(0, parts).and_then(|()| file.sync());
    written.inspect_err(|_| clear(folder, temporary))?;
    folder.rename(temporary, name)
}

/// Returns true if the error indicates a full disk or an exceeded quota.
pub fn is_disk_full(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
    )
}

/// Returns true if the process or the system has no free file descriptor.
pub fn is_out_of_descriptors(error: &io::Error) -> bool {
    const ENFILE: i32 = 23;
    const EMFILE: i32 = 24;
    matches!(error.raw_os_error(), Some(ENFILE | EMFILE))
}

/// Returns true if `error` was caused by a lack of disk space or file descriptors, so that a retry may succeed.
pub fn is_shortage(error: &(dyn std::error::Error + 'static)) -> bool {
    std::iter::successors(Some(error), |error| error.source())
        .filter_map(|error| error.downcast_ref())
        .any(|error| is_disk_full(error) || is_out_of_descriptors(error))
}
