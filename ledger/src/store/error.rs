//! Error types for a channel's block store.

use std::io;
use std::path::PathBuf;

use protos::BlockNumber;

use crate::segment::FolderFault;
use crate::segment::recover::{CorruptRecord, RecoverError};

/// An error from opening a channel's chain. Other channels are not affected.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// The folder cannot be used.
    #[error(transparent)]
    Folder(#[from] FolderFault),
    /// A block that was durable is damaged.
    #[error(transparent)]
    Damaged(#[from] CorruptRecord),
    #[error("cannot open {file}: {source}")]
    Disk { file: PathBuf, source: io::Error },
}

impl From<RecoverError> for StoreError {
    fn from(error: RecoverError) -> Self {
        match error {
            RecoverError::Damaged(corruption) => Self::Damaged(corruption),
            RecoverError::Disk { file, source } => Self::Disk { file, source },
        }
    }
}

/// An error from appending a block.
#[derive(Debug, thiserror::Error)]
pub enum AppendError {
    /// The block does not have the next number. Nothing was written.
    #[error("block {got} is out of order, expected block {expected}")]
    NotNext { expected: BlockNumber, got: BlockNumber },
    /// The block's previous hash does not match its predecessor's header hash. Nothing was written.
    #[error("previous hash of block {number} does not match the header hash of the preceding block")]
    BrokenLink { number: BlockNumber },
    /// The block exceeds the maximum record size. Nothing was written.
    #[error("block {number} is {bytes} bytes, which exceeds the limit of {bytes_max}")]
    TooLarge {
        number: BlockNumber,
        bytes: usize,
        bytes_max: usize,
    },
    #[error(transparent)]
    Write(#[from] WriteError),
}

impl AppendError {
    /// Returns true if the append may be retried from [`BlockStore::next_number`](super::BlockStore::next_number) once
    /// the disk has free space.
    pub fn is_disk_full(&self) -> bool {
        matches!(self, Self::Write(WriteError::DiskFull { .. }))
    }
}

/// An error from writing to disk.
#[derive(Debug, thiserror::Error)]
pub enum WriteError {
    /// The disk is full. The file was truncated to its valid records, and blocks must be appended again from
    /// [`BlockStore::next_number`](super::BlockStore::next_number).
    #[error("disk full while writing {file}: {source}")]
    DiskFull {
        /// The segment file.
        file: PathBuf,
        source: io::Error,
    },
    /// The next segment file could not be opened. Retry as for a full disk.
    #[error("cannot create {file}: {source}")]
    OutOfDescriptors { file: PathBuf, source: io::Error },
    /// Another I/O error. The state on disk is unknown until the store is reopened. Reads still work.
    #[error("cannot write {file}: {source}")]
    Disk {
        /// The segment file.
        file: PathBuf,
        source: io::Error,
    },
    /// An earlier write failed, so all further writes are rejected.
    #[error("channel no longer accepts blocks because {reason}")]
    Poisoned {
        /// The earlier error.
        reason: String,
    },
}

impl WriteError {
    /// Returns true if the write may be retried once the disk has free space.
    pub fn is_disk_full(&self) -> bool {
        matches!(self, Self::DiskFull { .. })
    }
}

/// An error from syncing appended blocks.
pub type SyncError = WriteError;
