//! The engine's file system, with a check for free file descriptors.
//!
//! The engine discards the error number of a failed `open`, and panics if it cannot open its directory after creating a
//! file. The check reports a shortage before either happens, while the write can still be retried.

use std::fs::File;
use std::io;
use std::path::Path;
use std::sync::Arc;

use raft_engine::env::{DefaultFileSystem, FileSystem, Permission};

/// One for the file, one for its directory, and a margin for other threads.
const DESCRIPTORS_NEEDED: usize = 6;

pub(super) type Engine = raft_engine::Engine<CheckedFiles>;

pub(super) struct CheckedFiles;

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
        DefaultFileSystem.create(path)
    }

    fn open<P: AsRef<Path>>(&self, path: P, permission: Permission) -> io::Result<Self::Handle> {
        check_descriptors(path.as_ref())?;
        DefaultFileSystem.open(path, permission)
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
        DefaultFileSystem.reuse(from, to)
    }

    fn new_reader(&self, handle: Arc<Self::Handle>) -> io::Result<Self::Reader> {
        DefaultFileSystem.new_reader(handle)
    }

    fn new_writer(&self, handle: Arc<Self::Handle>) -> io::Result<Self::Writer> {
        DefaultFileSystem.new_writer(handle)
    }
}
