//! The source of an error variant that groups several error types, such as all errors with the same HTTP status.

use std::error::Error;
use std::sync::Arc;

/// A type-erased error. It is reference-counted so that the enclosing error can be cloned.
pub type Cause = Arc<dyn Error + Send + Sync>;

pub(crate) type BoxedError = Box<dyn Error + Send + Sync>;

/// Wraps an error, or a message that has no underlying error.
pub(crate) fn cause(error: impl Into<BoxedError>) -> Cause {
    error.into().into()
}
