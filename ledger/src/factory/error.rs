//! What can be wrong with a data folder, or with one channel in it.

use std::io;
use std::path::PathBuf;

use protos::ChannelId;

use super::HookError;
use crate::segment::FolderFault;
use crate::segment::recover::Damage;
use crate::store::StoreError;

/// Why a data folder cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum FactoryError {
    /// Another process uses it.
    #[error("{location} is in use by another process")]
    Locked {
        /// The data folder.
        location: PathBuf,
    },
    /// It is one of the reference implementation.
    #[error(
        "{location} is a data folder of the reference implementation (it has {file}); nothing was changed. `orderer \
         ledger import --fabric {location}` copies its channels into another folder"
    )]
    Foreign {
        /// The data folder.
        location: PathBuf,
        file: PathBuf,
    },
    #[error("cannot use {location}: {source}")]
    Disk { location: PathBuf, source: io::Error },
}

/// Why one channel cannot be opened. The others can.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// It is open already; a channel has one writer.
    #[error("channel {channel} is open already")]
    AlreadyOpen { channel: ChannelId },
    /// A removal of it has begun and could not be finished; [`LedgerFactory::remove`](super::LedgerFactory::remove) tries again.
    #[error("channel {channel} is half removed: {reason}")]
    RemovalPending { channel: ChannelId, reason: String },
    /// Its files cannot be used.
    #[error("channel {channel}: {source}")]
    Store { channel: ChannelId, source: StoreError },
}

impl OpenError {
    /// The block from which on the channel is damaged, if that is why; those before it can still be
    /// [read](super::LedgerFactory::read_before).
    pub fn damage(&self) -> Option<&Damage> {
        match self {
            Self::Store {
                source: StoreError::Damaged(damage),
                ..
            } => Some(damage),
            _ => None,
        }
    }
}

/// Why a channel was not removed, or not wholly.
#[derive(Debug, thiserror::Error)]
pub enum RemoveError {
    /// Its writer still exists.
    #[error("channel {channel} is still open")]
    StillOpen { channel: ChannelId },
    /// The node has no such channel.
    #[error("channel {channel} does not exist")]
    Unknown { channel: ChannelId },
    /// Its files are not ours.
    #[error("channel {channel}: {source}")]
    Folder { channel: ChannelId, source: FolderFault },
    /// A step failed; a removal that has begun continues with the next call or start.
    #[error("removing channel {channel}: {source}")]
    Disk { channel: ChannelId, source: io::Error },
    /// Other data about it was not deleted; the removal continues with the next call or start.
    #[error("removing channel {channel}: {source}")]
    Hook { channel: ChannelId, source: HookError },
}
