//! The engine's file system, which makes a write retryable after a shortage of file descriptors.
//!
//! The engine discards the error number of a failed `open`, and panics if it cannot open its directory after creating a
//! file. A check avoids both, unless the shortage begins after the check.

use std::fs::File;
use std::io;
use std::path::Path;
use std::sync::Arc;

#[cfg(not(test))]
use raft_engine::env::DefaultFileSystem as Files;
use raft_engine::env::{FileSystem, Permission};

use super::error::is_out_of_descriptors;
#[cfg(test)]
use super::tests::faulty_files::FaultyFiles as Files;

/// One for the file, one for its directory, and a margin for other threads.
const DESCRIPTORS_NEEDED: usize = 6;

pub(super) type Engine = raft_engine::Engine<CheckedFiles>;

pub(super) struct CheckedFiles;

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
    type Handle = <Files as FileSystem>::Handle;
    type Reader = <Files as FileSystem>::Reader;
    type Writer = <Files as FileSystem>::Writer;

    fn create<P: AsRef<Path>>(&self, path: P) -> io::Result<Self::Handle> {
        check_descriptors(path.as_ref())?;
        Files.create(path).map_err(restore_error_number)
    }

    fn open<P: AsRef<Path>>(&self, path: P, permission: Permission) -> io::Result<Self::Handle> {
        check_descriptors(path.as_ref())?;
        Files.open(path, permission).map_err(restore_error_number)
    }

    fn delete<P: AsRef<Path>>(&self, path: P) -> io::Result<()> {
        Files.delete(path)
    }

    fn rename<P: AsRef<Path>>(&self, from: P, to: P) -> io::Result<()> {
        Files.rename(from, to)
    }

    /// A recycled file must not become the newest file unless it can be opened and given a header.
    fn reuse<P: AsRef<Path>>(&self, from: P, to: P) -> io::Result<()> {
        check_descriptors(to.as_ref())?;
        Files.reuse(from, to)
    }

    fn new_reader(&self, handle: Arc<Self::Handle>) -> io::Result<Self::Reader> {
        Files.new_reader(handle)
    }

    fn new_writer(&self, handle: Arc<Self::Handle>) -> io::Result<Self::Writer> {
        Files.new_writer(handle)
    }
}
