//! Converts failures of the engine and the file system into [`LogError`]s.

use std::io::{self, ErrorKind};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::Arc;

use crate::lifecycle::panic_text;
use crate::wal::LogError;

/// The OS error number for an I/O error, such as a bad sector.
const EIO: i32 = 5;
const ENFILE: i32 = 23;
const EMFILE: i32 = 24;

#[derive(Debug, thiserror::Error)]
enum EnginePanic {
    #[error("disk error while writing the raft log: {0}")]
    Disk(String),
    #[error("the engine panicked: {0}")]
    Other(String),
}

/// Calls the engine and catches panics. The engine panics if a sync fails.
pub(super) fn guarded<T>(
    folder: &Path,
    call: impl FnOnce() -> raft_engine::Result<T>,
) -> Result<T, LogError> {
    match catch_unwind(AssertUnwindSafe(call)) {
        Ok(result) => result.map_err(|error| engine_error(folder, error)),
        Err(panic) => Err(panic_error(folder, panic_text(&*panic))),
    }
}

/// Returns a shortage if the engine only lacked a descriptor to sync its directory. It has changed nothing in memory at
/// that point, and its locks are not poisoned. After any other panic, the engine must not be used.
fn panic_error(folder: &Path, text: &str) -> LogError {
    let mut shortages = [ENFILE, EMFILE].into_iter().map(io::Error::from_raw_os_error);
    match shortages.find(|error| text.ends_with(&format!("{error:?}"))) {
        Some(error) => io_error(folder, error),
        None => LogError::failed(folder, parse_panic(text)),
    }
}

/// The engine unwraps the result of a sync, so the OS error is available only as debug output.
fn parse_panic(text: &str) -> EnginePanic {
    let rest = text.split_once("message: \"");
    match rest.and_then(|(_, rest)| rest.split_once('"')) {
        Some((message, _)) => EnginePanic::Disk(message.to_owned()),
        None => EnginePanic::Other(text.to_owned()),
    }
}

/// The engine reports a locked directory only as text.
fn is_locked(error: &raft_engine::Error) -> bool {
    let text = error.to_string();
    text.contains("another instance is using this directory")
}

pub(super) fn engine_error(folder: &Path, error: raft_engine::Error) -> LogError {
    use raft_engine::Error::{Codec, Corruption, Io, TryAgain};
    let (path, source) = (folder.to_owned(), Arc::new(error));
    match &*source {
        error if is_locked(error) => LogError::InUse { path },
        Io(error) if is_full(error) => LogError::DiskFull { path, source },
        Io(error) if is_out_of_descriptors(error) => LogError::OutOfDescriptors { path, source },
        // Returned only for a write that did not fit.
        TryAgain(_) => LogError::DiskFull { path, source },
        Io(error) if is_corruption(error) => LogError::Corrupt { path, source },
        Corruption(_) | Codec(_) => LogError::Corrupt { path, source },
        _ => LogError::Failed { path, source },
    }
}

pub(super) fn io_error(path: &Path, error: io::Error) -> LogError {
    let (path, source) = (path.to_owned(), Arc::new(error));
    match &*source {
        error if is_full(error) => LogError::DiskFull { path, source },
        error if is_out_of_descriptors(error) => LogError::OutOfDescriptors { path, source },
        _ => LogError::Failed { path, source },
    }
}

/// Whether the data is unreadable for every user. An operator can fix other errors, such as missing permissions.
fn is_corruption(error: &io::Error) -> bool {
    use ErrorKind::{InvalidData, IsADirectory, UnexpectedEof};
    matches!(error.kind(), InvalidData | IsADirectory | UnexpectedEof) || error.raw_os_error() == Some(EIO)
}

fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded)
}

pub(super) fn is_out_of_descriptors(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(ENFILE | EMFILE))
}
