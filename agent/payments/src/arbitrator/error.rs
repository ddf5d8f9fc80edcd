//! Errors of logs and resolvers.

use state::fold::Code;
use state::store::StoreError;

/// Why a log cannot be read or written.
#[derive(Clone, Debug, thiserror::Error)]
pub enum LogError {
    #[error(transparent)]
    Store(#[from] StoreError),
    /// A record of an unknown format.
    #[error(
        "a record about the end of a payment channel cannot be read; run the version of the program that wrote it"
    )]
    Unreadable,
}

/// Why a contract is not resolved yet. The resolver is tried again.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ResolverError {
    /// The replica or the disk.
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Log(#[from] LogError),
    /// The ordering channel has rejected a message.
    #[error("the ordering channel has answered {code} to {message}")]
    Refused { code: Code, message: String },
    /// Cancelled by the caller. What was durable by then stays.
    #[error("the call was ended by its caller")]
    Cancelled,
}
