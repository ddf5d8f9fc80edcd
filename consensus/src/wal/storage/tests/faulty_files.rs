//! The engine's file system in tests: the real one, except for the failures that the current thread has planned.

use std::cell::RefCell;
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::path::Path;
use std::sync::Arc;

use raft_engine::env::{DefaultFileSystem, FileSystem, Handle, Permission, WriteExt};

pub(super) const ENFILE: i32 = 23;
pub(super) const EMFILE: i32 = 24;
pub(super) const ENOSPC: i32 = 28;
pub(super) const EDQUOT: i32 = 122;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Operation {
    Create,
    Open,
    Delete,
    Rename,
    Size,
    Seek,
    Read,
    Write,
    Allocate,
    Truncate,
    Sync,
}

/// The later operations that fail too, until [`recover`] is called.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Later {
    None,
    SameKind,
    All,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Fault {
    /// The number of operations before the first that fails.
    pub(super) after: usize,
    pub(super) error_number: i32,
    pub(super) later: Later,
}

#[derive(Default)]
struct Plan {
    fault: Option<Fault>,
    operations: Vec<Operation>,
    is_paused: bool,
}

thread_local! {
    static PLAN: RefCell<Option<Plan>> = const { RefCell::new(None) };
}

/// Starts to count this thread's operations.
pub(super) fn plan(fault: Option<Fault>) {
    PLAN.set(Some(Plan {
        fault,
        ..Plan::default()
    }));
}

pub(super) fn operations() -> Vec<Operation> {
    PLAN.with_borrow(|plan| plan.as_ref().unwrap().operations.clone())
}

/// Ends the fault if it has begun, and returns whether it had.
pub(super) fn recover() -> bool {
    PLAN.with_borrow_mut(|plan| {
        let plan = plan.as_mut().unwrap();
        let count = plan.operations.len();
        plan.fault.take_if(|fault| fault.after < count).is_some()
    })
}

/// Runs `call` without counting or failing its operations.
pub(super) fn paused<T>(call: impl FnOnce() -> T) -> T {
    let pause = |is_paused| PLAN.with_borrow_mut(|plan| plan.as_mut().unwrap().is_paused = is_paused);
    pause(true);
    let result = call();
    pause(false);
    result
}

fn attempt(operation: Operation) -> io::Result<()> {
    PLAN.with_borrow_mut(|plan| {
        let Some(plan) = plan.as_mut().filter(|plan| !plan.is_paused) else {
            return Ok(());
        };
        let position = plan.operations.len();
        plan.operations.push(operation);
        let Some(fault) = plan.fault.filter(|fault| fault.after <= position) else {
            return Ok(());
        };
        let fails = match fault.later {
            Later::None => position == fault.after,
            Later::SameKind => operation == plan.operations[fault.after],
            Later::All => true,
        };
        // A second failed sync in the engine's destructor would abort the process, which leaves the files as a kill does.
        match (fails && !std::thread::panicking(), operation, fault.error_number) {
            (false, ..) => Ok(()),
            // The engine rotates its file after an error with this text, which its own file system uses.
            (true, Operation::Write, ENOSPC) => Err(io::Error::new(io::ErrorKind::StorageFull, "nospace")),
            (true, _, number) => Err(io::Error::from_raw_os_error(number)),
        }
    })
}

pub(in super::super) struct FaultyFiles;

pub(in super::super) struct FaultyHandle(Arc<<DefaultFileSystem as FileSystem>::Handle>);

pub(in super::super) struct FaultyFile(<DefaultFileSystem as FileSystem>::Writer);

impl FileSystem for FaultyFiles {
    type Handle = FaultyHandle;
    type Reader = FaultyFile;
    type Writer = FaultyFile;

    fn create<P: AsRef<Path>>(&self, path: P) -> io::Result<FaultyHandle> {
        attempt(Operation::Create)?;
        Ok(FaultyHandle(DefaultFileSystem.create(path)?.into()))
    }

    fn open<P: AsRef<Path>>(&self, path: P, permission: Permission) -> io::Result<FaultyHandle> {
        attempt(Operation::Open)?;
        Ok(FaultyHandle(DefaultFileSystem.open(path, permission)?.into()))
    }

    fn delete<P: AsRef<Path>>(&self, path: P) -> io::Result<()> {
        attempt(Operation::Delete)?;
        DefaultFileSystem.delete(path)
    }

    fn rename<P: AsRef<Path>>(&self, from: P, to: P) -> io::Result<()> {
        attempt(Operation::Rename)?;
        DefaultFileSystem.rename(from, to)
    }

    fn new_reader(&self, handle: Arc<FaultyHandle>) -> io::Result<FaultyFile> {
        DefaultFileSystem
            .new_reader(Arc::clone(&handle.0))
            .map(FaultyFile)
    }

    fn new_writer(&self, handle: Arc<FaultyHandle>) -> io::Result<FaultyFile> {
        DefaultFileSystem
            .new_writer(Arc::clone(&handle.0))
            .map(FaultyFile)
    }
}

impl Handle for FaultyHandle {
    fn truncate(&self, offset: usize) -> io::Result<()> {
        attempt(Operation::Truncate)?;
        self.0.truncate(offset)
    }

    fn file_size(&self) -> io::Result<usize> {
        attempt(Operation::Size)?;
        self.0.file_size()
    }

    fn sync(&self) -> io::Result<()> {
        attempt(Operation::Sync)?;
        self.0.sync()
    }
}

impl Read for FaultyFile {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        attempt(Operation::Read)?;
        self.0.read(buffer)
    }
}

impl Seek for FaultyFile {
    fn seek(&mut self, position: SeekFrom) -> io::Result<u64> {
        attempt(Operation::Seek)?;
        self.0.seek(position)
    }
}

impl Write for FaultyFile {
    /// A write that fails has stored half of its bytes.
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if let Err(error) = attempt(Operation::Write) {
            self.0.write_all(&bytes[..bytes.len() / 2])?;
            return Err(error);
        }
        self.0.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

impl WriteExt for FaultyFile {
    fn truncate(&mut self, offset: usize) -> io::Result<()> {
        attempt(Operation::Truncate)?;
        self.0.truncate(offset)
    }

    fn allocate(&mut self, offset: usize, size: usize) -> io::Result<()> {
        attempt(Operation::Allocate)?;
        self.0.allocate(offset, size)
    }
}
