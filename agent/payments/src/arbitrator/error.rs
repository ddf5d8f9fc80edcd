//! Error types for logs and resolvers.

use state::fold::Code;
use state::store::StoreError;

/// An error reading or writing an arbitrator log.
#[derive(Clone, Debug, thiserror::Error)]
pub enum LogError {
    #[error(transparent)]
    Store(#[from] StoreError),
    /// A record has an unknown format.
    #[error(
        "cannot decode the closing record of a payment channel; use the agent version that wrote the record"
    )]
    Unreadable,
}

/// An error resolving a contract. The resolver is retried.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ResolverError {
    /// The replica or the disk failed.
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Log(#[from] LogError),
    /// The ordering channel has rejected a message.
    #[error("the ordering channel rejected {message} with code {code}")]
    Refused { code: Code, message: String },
    /// Cancelled by the caller. Progress that is already durable is kept.
    #[error("the call was cancelled by the caller")]
    Cancelled,
}
