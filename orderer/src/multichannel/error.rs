//! Errors from joining, running, updating, repairing and removing channels. Operators and tools rely on their messages.

use std::io;
use std::time::Duration;

use configtx::bundle::{BundleError, UnsupportedCapabilities};
use consensus::{HandleChainError, MetadataError, NotAvailable};
use ledger::ReadError;
use ledger::archive::ArchiveError;
use ledger::index::IndexError;
use protos::status::CHANNEL_EXISTS;
use protos::{BlockNumber, ChannelId, block};

use super::cluster_services::NoClusterIdentity;
use crate::cause::{BoxedError, Cause, cause};
use crate::cluster::onboarding::FetchError;

/// The reason a channel was not joined. The admin API maps each variant to an HTTP status.
#[derive(Clone, Debug, thiserror::Error)]
pub enum JoinError {
    /// The block is not a valid join block.
    #[error("invalid join block: {0}")]
    InvalidBlock(#[source] Cause),
    /// The block is valid, but this node cannot run its channel.
    #[error("cannot join: {0}")]
    Refused(#[source] Cause),
    /// The channel already exists on this node.
    #[error("cannot join: {CHANNEL_EXISTS}")]
    AlreadyExists,
    #[error("cannot join: system channel exists")]
    SystemChannelExists,
    /// A channel of that name is being removed.
    #[error("cannot join: channel pending removal")]
    PendingRemoval,
    /// A channel of that name was not removed completely.
    #[error("cannot join: channel removal failure")]
    RemovalFailed,
    /// A disk error or an internal error occurred.
    #[error("cannot join: {0}")]
    Internal(#[source] Cause),
}

impl JoinError {
    pub(crate) fn invalid(error: impl Into<BoxedError>) -> Self {
        Self::InvalidBlock(cause(error))
    }

    pub(crate) fn refused(error: impl Into<BoxedError>) -> Self {
        Self::Refused(cause(error))
    }

    pub(crate) fn internal(error: impl Into<BoxedError>) -> Self {
        Self::Internal(cause(error))
    }
}

/// The reason a config update was not accepted. The admin API maps each variant to an HTTP status.
#[derive(Clone, Debug, thiserror::Error)]
pub enum UpdateError {
    /// The input is not an envelope.
    #[error("cannot unmarshal file part config-update-envelope into an envelope: {0}")]
    Unreadable(#[source] Cause),
    /// The envelope is not a config update.
    #[error("invalid config update envelope: {0}")]
    InvalidEnvelope(#[source] Cause),
    #[error("cannot update: channel does not exist")]
    NoChannel,
    /// This node follows the channel.
    #[error("cannot update: channel is not ready, he is a follower")]
    Follower,
    /// The channel is being removed.
    #[error("cannot update: channel pending removal")]
    PendingRemoval,
    /// The channel was not removed completely.
    #[error("cannot update: channel removal failure")]
    RemovalFailed,
    /// Validation or the chain rejected the update. The reason is the same that a broadcast client would receive.
    #[error("cannot update: failed update config of channel {channel}: {source}")]
    Refused { channel: ChannelId, source: Cause },
    /// An internal error occurred.
    #[error("cannot update: {0}")]
    Internal(#[source] Cause),
}

/// The reason a channel was not removed completely. The admin API maps each variant to an HTTP status.
#[derive(Clone, Debug, thiserror::Error)]
pub enum RemoveError {
    #[error("cannot remove: channel does not exist")]
    NoChannel,
    #[error("cannot remove: system channel exists")]
    SystemChannelExists,
    #[error("cannot remove: the system channel uses solo; run ordain config migrate-to-raft first")]
    SoloSystemChannel,
    /// The channel is already being removed.
    #[error("cannot remove: channel pending removal")]
    Pending,
    /// A step failed; a retry resumes from that step.
    #[error("cannot remove: {0}")]
    Failed(#[source] Cause),
}

/// Why a part of a channel was not deleted.
#[derive(Debug, thiserror::Error)]
pub(super) enum CleanupError {
    /// An error message from a [`Consenter`](consensus::Consenter), whose methods return errors as strings.
    #[error("{0}")]
    Consenter(String),
    #[error("cannot update the saved envelopes: {0}")]
    Saved(#[from] consensus::wal::LogError),
    #[error("cannot delete the join file: {0}")]
    JoinFile(#[from] io::Error),
    #[error(transparent)]
    Index(#[from] IndexError),
    #[error(transparent)]
    Ledger(#[from] ledger::RemoveError),
}

/// Why this node can neither order nor follow a channel under a config.
#[derive(Debug, thiserror::Error)]
pub enum RoleError {
    /// An error message from a [`Consenter`](consensus::Consenter) or [`Membership`](consensus::Membership), whose
    /// methods return errors as strings.
    #[error("{0}")]
    Consenter(String),
    #[error(transparent)]
    Identity(#[from] NoClusterIdentity),
    #[error(transparent)]
    Capabilities(#[from] UnsupportedCapabilities),
    #[error(
        "config contains consortiums: system channel not supported without General.BootstrapMethod: file"
    )]
    SystemChannel,
    #[error(transparent)]
    Type(#[from] NotAvailable),
    #[error(
        "failed to determine cluster membership from join-block: failed to validate config metadata of ordering config: {0}"
    )]
    JoinMetadata(#[from] MetadataError),
    #[error(transparent)]
    Ledger(Cause),
    #[error(transparent)]
    Chain(#[from] HandleChainError),
}

/// Why a corrupt block or a lost archive object was not replaced.
#[derive(Debug, thiserror::Error)]
pub enum RepairError {
    #[error("no other node serves this channel")]
    NoOthers,
    #[error("the channel has stopped; restart the node")]
    ChannelStopped,
    #[error("the node is stopping")]
    NodeStopping,
    #[error("the repair task has stopped")]
    Ended,
    #[error("block {0} is not in the ledger")]
    Missing(BlockNumber),
    #[error("the block was not replaced within {} s", .0.as_secs())]
    Timeout(Duration),
    #[error("the block was replaced but is still unreadable; check the disk")]
    StillUnreadable,
    #[error(transparent)]
    Fetch(#[from] FetchError),
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error(transparent)]
    Block(#[from] block::SealError),
    #[error(transparent)]
    Metadata(#[from] block::MetadataError),
    #[error(transparent)]
    Config(#[from] BundleError),
    #[error(transparent)]
    Segment(#[from] ledger::RepairError),
    #[error(transparent)]
    Disk(#[from] io::Error),
    #[error(transparent)]
    Archive(#[from] ArchiveError),
}
