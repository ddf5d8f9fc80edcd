//! Client errors, grouped by how an application should handle them.

use std::path::PathBuf;

use identity::SignError;
use protos::TxId;

use crate::connection_file::ConnectionFileError;

/// Errors returned by [`Client`](crate::Client).
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The connection file, or a file that it names, is invalid. Correct the file.
    #[error(transparent)]
    File(#[from] ConnectionFileError),
    /// No orderer was available within [`Options::patience`](crate::Options::patience). The submission was not
    /// committed. Safe to retry.
    #[error("no orderer in the connection file is available: {reason}; try again later")]
    Unavailable {
        /// The most recent error from any orderer.
        reason: String,
    },
    /// The orderers rejected the request permanently. The submission was not committed. Fix the cause given in
    /// `reason`.
    #[error("refused with {status}: {reason}")]
    Refused {
        /// Name of the status, such as `FORBIDDEN`.
        status: String,
        /// The reason given by the orderer, or the usual reason for the status.
        reason: String,
    },
    /// A submission may have been committed, or may still be. The client has stopped sending it. Only a
    /// [`Prepared`](crate::Prepared) transaction is safe to submit again.
    #[error(
        "the outcome of transaction {tx_id} is unknown: {reason}; it may still be ordered, so submit it again only if it \
         is a prepared transaction"
    )]
    Unknown {
        /// The transaction id.
        tx_id: TxId,
        /// Why the outcome is unknown.
        reason: String,
    },
    /// No orderer's chain matches the connection file's genesis block, or the cursor. Check that these files belong to
    /// this channel; if they do, do not trust the orderers.
    #[error(
        "the orderers' blocks do not match the expected chain: {reason}; check that the genesis block in the \
         connection file and the cursor belong to this channel"
    )]
    Untrusted {
        /// The verification error, with the block number.
        reason: String,
    },
    /// The HSM that holds the key failed to sign. The submission was not committed. Safe to retry.
    #[error(transparent)]
    Sign(#[from] SignError),
    /// Saved bytes are not a [`Prepared`](crate::Prepared) transaction of this channel, or were passed as new data.
    /// This call has sent nothing.
    #[error("cannot use the saved transaction: {reason}")]
    InvalidPrepared {
        /// The cause of the error.
        reason: String,
    },
    /// The text is not a [position](crate::Transactions::position) of this channel.
    #[error("cannot follow after the position: {reason}")]
    InvalidPosition {
        /// The cause of the error.
        reason: String,
    },
    /// The channel does not contain the block of a [position](crate::Transactions::position), as after a restore. Undo
    /// the transactions after the last block that was kept, and follow from there.
    #[error(
        "the channel does not contain the position: {reason}; if it was restored, undo the transactions after the last \
         kept block, and follow from there (docs/operating/recover.md)"
    )]
    PositionLost {
        /// The difference, with the block number.
        reason: String,
    },
    /// A proof would contain all transactions of its block, which only
    /// [`allow_whole_block_proofs`](crate::Client::allow_whole_block_proofs) permits.
    #[error(
        "too few orderers can sign statements, so the proof would contain the whole block {block} and disclose its \
         other transactions"
    )]
    WholeBlock {
        /// The block's number.
        block: u64,
    },
    /// The cursor cannot be read or written, or belongs to another chain.
    #[error("cursor {}: {reason}", path.display())]
    Cursor {
        /// Path of the cursor.
        path: PathBuf,
        /// The cause of the error.
        reason: String,
    },
}
