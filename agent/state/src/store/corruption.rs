//! Turns corrupt pages into errors. redb verifies checksums only after a crash, and otherwise panics on such a page.

use std::cell::Cell;
use std::io::ErrorKind::{InvalidData, UnexpectedEof};
use std::panic::{self, AssertUnwindSafe};
use std::sync::Once;

use redb::{Error, StorageError};

use super::{IN_USE, REPAIR};

thread_local! {
    static IS_CONTAINED: Cell<bool> = const { Cell::new(false) };
}

/// Runs a database operation. A panic is not printed, and is returned as corruption.
pub(crate) fn contain<T, E: From<StorageError>>(operation: impl FnOnce() -> Result<T, E>) -> Result<T, E> {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let print = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            if !IS_CONTAINED.get() {
                print(info);
            }
        }));
    });
    let was_contained = IS_CONTAINED.replace(true);
    let result = panic::catch_unwind(AssertUnwindSafe(operation));
    IS_CONTAINED.set(was_contained);
    result.unwrap_or_else(|_| Err(StorageError::Corrupted("a page has invalid content".to_owned()).into()))
}

/// Returns the cause of an error and, if it is known, the next step.
pub(super) fn explain(error: &Error) -> String {
    match error {
        Error::DatabaseAlreadyOpen => IN_USE.to_owned(),
        Error::Io(cause) if !matches!(cause.kind(), InvalidData | UnexpectedEof) => error.to_string(),
        Error::Io(_) | Error::Corrupted(_) => format!("{error}; the file is corrupt: {REPAIR}"),
        _ => error.to_string(),
    }
}
