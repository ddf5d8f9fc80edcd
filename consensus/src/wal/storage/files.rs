//! The engine's file system, which makes a write retryable after a shortage of file descriptors.
//!
//! The engine discards the error number of a failed `open`, and panics if it cannot open its directory after creating a
//! file. A check avoids both, unless the shortage begins after the check.

use std::cell::Cell;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use raft_engine::env::{DefaultFileSystem, FileSystem, Permission};

use super::error::is_out_of_descriptors;

/// One for the file, one for its directory, and a margin for other threads.
const DESCRIPTORS_NEEDED: usize = 6;

pub(super) type Engine = raft_engine::Engine<CheckedFiles>;

pub(super) struct CheckedFiles;

thread_local! {
    /// The file that the engine has most recently created or recycled on this thread.
    static NEW_FILE: Cell<Option<PathBuf>> = const { Cell::new(None) };
}

/// Reverts a rotation whose last step, the sync of the directory, has failed on this thread. The engine still writes to
/// the previous file, and tolerates a torn tail only in the newest one.
pub(super) fn revert_rotation() -> io::Result<()> {
    std::fs::remove_file(NEW_FILE.take().ok_or(io::ErrorKind::NotFound)?)
}

/// Must be called immediately after the failed `open`.
fn restore_error_number(error: io::Error) -> io::Error {
    let original = io::Error::last_os_error();
    if is_out_of_descriptors(&original) {
        original
    } else {
        error
    }
}

fn check_descriptors(file: &Path) -> io::Result<()> {
    let folder = file.parent().unwrap_or(file);
    let probes: io::Result<Vec<_>> = (0..DESCRIPTORS_NEEDED).map(|_| File::open(folder)).collect();
    probes.map(drop)
}

impl FileSystem for CheckedFiles {
    type Handle = <DefaultFileSystem as FileSystem>::Handle;
    type Reader = <DefaultFileSystem as FileSystem>::Reader;
    type Writer = <DefaultFileSystem as FileSystem>::Writer;

    fn create<P: AsRef<Path>>(&self, path: P) -> io::Result<Self::Handle> {
        check_descriptors(path.as_ref())?;
        NEW_FILE.set(Some(path.as_ref().to_owned()));
        DefaultFileSystem.create(path).map_err(restore_error_number)
    }

    fn open<P: AsRef<Path>>(&self, path: P, permission: Permission) -> io::Result<Self::Handle> {
        check_descriptors(path.as_ref())?;
        DefaultFileSystem
            .open(path, permission)
            .map_err(restore_error_number)
    }

    fn delete<P: AsRef<Path>>(&self, path: P) -> io::Result<()> {
        DefaultFileSystem.delete(path)
    }

    fn rename<P: AsRef<Path>>(&self, from: P, to: P) -> io::Result<()> {
        DefaultFileSystem.rename(from, to)
    }

    /// A recycled file must not become the newest file unless it can be opened and given a header.
    fn reuse<P: AsRef<Path>>(&self, from: P, to: P) -> io::Result<()> {
        check_descriptors(to.as_ref())?;
        NEW_FILE.set(Some(to.as_ref().to_owned()));
        DefaultFileSystem.reuse(from, to)
    }

    fn new_reader(&self, handle: Arc<Self::Handle>) -> io::Result<Self::Reader> {
        DefaultFileSystem.new_reader(handle)
    }

    fn new_writer(&self, handle: Arc<Self::Handle>) -> io::Result<Self::Writer> {
        DefaultFileSystem.new_writer(handle)
    }
}
