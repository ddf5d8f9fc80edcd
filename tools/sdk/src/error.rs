//! Errors for applications, by what they can do about them.

use std::path::PathBuf;

use configtx::identity::SignError;
use protos::TxId;

use crate::connection_file::ConnectionFileError;

/// Errors of [`Client`](crate::Client).
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The connection file, or a file that it names, is invalid. Correct the file.
    #[error(transparent)]
    File(#[from] ConnectionFileError),
    /// No orderer was available for the time of [`Options::patience`](crate::Options::patience). A submission was not
    /// committed. Try again.
    #[error("no orderer of the connection file is of use at the moment: {reason}; try again later")]
    Unavailable {
        /// The last error of an orderer.
        reason: String,
    },
    /// The orderers refuse the request, and will do so again. A submission was not committed. Correct what the reason names.
    #[error("refused with {status}: {reason}")]
    Refused {
        /// Name of the status, such as `FORBIDDEN`.
        status: String,
        /// The reason of the orderer, or the usual one for the status.
        reason: String,
    },
    /// A submission may have been committed, or may still be, but was not found in a block in time. Look for `tx_id` among
    /// the transactions before you submit the same data again.
    #[error(
        "it is not known whether transaction {tx_id} is or will be in a block: {reason}; look for it among the \
         transactions before you submit the same data again"
    )]
    Unknown {
        /// Id of the transaction.
        tx_id: TxId,
        /// Why the outcome is unknown.
        reason: String,
    },
    /// No orderer has the chain of the connection file's genesis block, or that of the cursor. Check that these files belong
    /// to this channel; if they do, do not trust the orderers.
    #[error(
        "the orderers' blocks are not those of the expected chain: {reason}; check that the genesis block in the \
         connection file, and the cursor, are of this channel"
    )]
    Untrusted {
        /// The fault, with the number of the block.
        reason: String,
    },
    /// The HSM with the key does not sign. A submission was not committed. Try again.
    #[error(transparent)]
    Sign(#[from] SignError),
    /// The cursor cannot be read or written, or belongs to another chain.
    #[error("cursor {}: {reason}", path.display())]
    Cursor {
        /// Path of the cursor.
        path: PathBuf,
        /// The reason.
        reason: String,
    },
}
