//! An in-memory disk that simulates data loss on power failure.
//!
//! The disk tracks the written and synced content of each file, and the names changed in each folder since its last
//! [`sync_dir`](Directory::sync_dir). [`SimDisk::crash`] uses a seed to decide which unsynced changes survive: for a
//! folder, a prefix of the changes; for a file, all, none, or a torn state in which any sector may be old, new or zero.
//!
//! The disk can also be made to fill up, fail a write, stop after a number of calls, or flip a bit.

mod state;

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::{Directory, Entry, File, LockGuard};
use crate::segment::recover::EIO;
use state::{Inode, State};

/// A seeded in-memory disk. Clones share the same state.
#[derive(Clone)]
pub struct SimDisk(Arc<Mutex<State>>);

/// A one-time failure to inject.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The next [`File::write_at`] fails after a partial write.
    Write,
    /// The next [`File::sync`] fails, and the unsynced data is lost.
    Sync,
    /// The next [`File::read_at`] fails with `EIO`.
    Read,
}

impl SimDisk {
    /// Creates an empty disk of unlimited capacity. Its behaviour is determined by the calls and `seed`.
    pub fn new(seed: u64) -> Self {
        Self(Arc::new(Mutex::new(State::new(seed))))
    }

    /// Returns the root folder. A [`crash`](Self::crash) invalidates all earlier handles.
    pub fn root(&self) -> Arc<dyn Directory> {
        let state = self.state();
        Arc::new(SimFolder {
            disk: self.clone(),
            inode: State::ROOT,
            path: PathBuf::from("/sim"),
            boot: state.boot(),
        })
    }

    /// Simulates a power loss: the seed decides which unsynced changes survive.
    pub fn crash(&self) {
        self.state().crash();
    }

    /// Returns an independent disk with all files in their current state, including unsynced changes.
    #[must_use]
    pub fn copy(&self) -> Self {
        Self(Arc::new(Mutex::new(self.state().copy())))
    }

    /// Limits the total size of all files. `None` removes the limit. A write that exceeds it fails with
    /// [`io::ErrorKind::StorageFull`] after a partial write.
    pub fn set_capacity(&self, bytes: Option<u64>) {
        self.state().capacity = bytes;
    }

    /// The total size of all files, in bytes.
    pub fn used(&self) -> u64 {
        self.state().used()
    }

    /// Makes the next call of this kind fail.
    pub fn inject(&self, fault: Fault) {
        self.state().faults.push(fault);
    }

    /// Allows `count` more changes; then every call fails until the next [`crash`](Self::crash).
    pub fn stop_after(&self, count: u64) {
        self.state().calls_left = Some(count);
    }

    /// Removes the capacity and call limits, and clears pending faults.
    pub fn heal(&self) {
        let mut state = self.state();
        state.capacity = None;
        state.calls_left = None;
        state.faults.clear();
    }

    /// Returns true if the calls allowed by [`stop_after`](Self::stop_after) are used up.
    pub fn has_stopped(&self) -> bool {
        self.state().calls_left == Some(0)
    }

    /// Flips bit `bit` (0 to 7) of one byte of a file, on disk and in memory.
    pub fn flip_bit(&self, path: &Path, offset: u64, bit: u32) -> io::Result<()> {
        self.state().flip_bit(path, offset, bit)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl fmt::Debug for SimDisk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SimDisk")
    }
}

/// A folder of a [`SimDisk`].
#[derive(Clone, Debug)]
struct SimFolder {
    disk: SimDisk,
    inode: Inode,
    path: PathBuf,
    boot: u64,
}

impl SimFolder {
    fn read(&self) -> io::Result<MutexGuard<'_, State>> {
        let state = self.disk.state();
        state.check_running(self.boot)?;
        Ok(state)
    }

    fn change(&self) -> io::Result<MutexGuard<'_, State>> {
        let mut state = self.disk.state();
        state.count_change(self.boot)?;
        Ok(state)
    }

    fn file(&self, inode: Inode) -> Arc<dyn File> {
        Arc::new(SimFile {
            disk: self.disk.clone(),
            inode,
            boot: self.boot,
        })
    }
}

impl Directory for SimFolder {
    fn folder(&self, name: &str) -> io::Result<Arc<dyn Directory>> {
        let known = self.read()?.subfolder(self.inode, name)?;
        let inode = match known {
            Some(inode) => inode,
            None => self.change()?.make_folder(self.inode, name)?,
        };
        Ok(Arc::new(Self {
            disk: self.disk.clone(),
            inode,
            path: self.path.join(name),
            boot: self.boot,
        }))
    }

    fn create(&self, name: &str) -> io::Result<Arc<dyn File>> {
        let inode = self.change()?.create(self.inode, name)?;
        Ok(self.file(inode))
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn File>> {
        let inode = self.read()?.open(self.inode, name)?;
        Ok(self.file(inode))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.change()?.rename(self.inode, from, to)
    }

    fn remove_file(&self, name: &str) -> io::Result<()> {
        self.change()?.remove_file(self.inode, name)
    }

    fn remove_folder(&self, name: &str) -> io::Result<()> {
        self.change()?.remove_folder(self.inode, name)
    }

    fn list(&self) -> io::Result<Vec<Entry>> {
        self.read()?.list(self.inode)
    }

    fn sync_dir(&self) -> io::Result<()> {
        self.change()?.sync_folder(self.inode)
    }

    fn lock(&self, name: &str) -> io::Result<Box<dyn LockGuard>> {
        self.change()?.lock(self.inode, name)?;
        Ok(Box::new(SimLock {
            folder: self.clone(),
            name: name.to_owned(),
        }))
    }

    fn path(&self) -> PathBuf {
        self.path.clone()
    }
}

/// A held lock; a crash releases it.
#[derive(Debug)]
struct SimLock {
    folder: SimFolder,
    name: String,
}

impl LockGuard for SimLock {}

impl Drop for SimLock {
    fn drop(&mut self) {
        let mut state = self.folder.disk.state();
        state.unlock(self.folder.inode, &self.name, self.folder.boot);
    }
}

/// A file of a [`SimDisk`].
#[derive(Debug)]
struct SimFile {
    disk: SimDisk,
    inode: Inode,
    boot: u64,
}

impl SimFile {
    fn change(&self) -> io::Result<MutexGuard<'_, State>> {
        let mut state = self.disk.state();
        state.count_change(self.boot)?;
        Ok(state)
    }
}

impl File for SimFile {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        let mut state = self.disk.state();
        state.check_running(self.boot)?;
        if state.take_fault(Fault::Read) {
            return Err(io::Error::from_raw_os_error(EIO));
        }
        state.read_at(self.inode, offset, buffer)
    }

    fn write_at(&self, offset: u64, parts: &[&[u8]]) -> io::Result<()> {
        self.change()?.write_at(self.inode, offset, &parts.concat())
    }

    fn sync(&self) -> io::Result<()> {
        self.change()?.sync_file(self.inode)
    }

    fn truncate(&self, len: u64) -> io::Result<()> {
        self.change()?.truncate(self.inode, len)
    }

    fn len(&self) -> io::Result<u64> {
        let state = self.disk.state();
        state.check_running(self.boot)?;
        state.len(self.inode)
    }
}

#[cfg(test)]
mod tests;
