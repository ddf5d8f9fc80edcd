//! Errors that reject an envelope before ordering, and their client responses.

use std::sync::Arc;

use configtx::config_block::ConfigBlockError;
use configtx::maintenance::MaintenanceError;
use consensus::MetadataError;
use protos::ChannelId;
use protos::envelope::OpenError;
use protos::status::{
    CONFIG_REFUSED, ENVELOPE_TOO_LARGE, IDENTITY_EXPIRED, LIVENESS_UNKNOWN, MAINTENANCE, NO_CHANNEL,
    ONLY_TRANSACTIONS,
};
use protos::wire::common::{HeaderType, Status};

/// The reason an envelope was rejected before ordering. The message becomes the response's `info` field.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ProcessError {
    /// The envelope, payload or channel header cannot be decoded.
    #[error("could not determine channel ID: {0}")]
    Unreadable(OpenError),
    /// This node does not order for the channel.
    #[error("{NO_CHANNEL}")]
    UnknownChannel,
    /// Replaces `UnknownChannel` on a node with a system channel.
    #[error("{NO_CHANNEL}")]
    NotCreated,
    /// A request to create a channel is invalid.
    #[error(transparent)]
    Creation(Arc<dyn std::error::Error + Send + Sync>),
    /// The channel exists, but cannot order now.
    #[error("{reason}")]
    Unavailable { reason: String },
    /// A membership change cannot be validated yet.
    #[error("it is {LIVENESS_UNKNOWN}: the leader has not reported them to this node")]
    MembersUnknown,
    /// A CONFIG envelope, which only orderers may create.
    #[error("message is of type that cannot be processed directly")]
    NotDirect,
    /// A message type that only earlier versions support.
    #[error("message is of type that is no longer supported")]
    NoLongerSupported,
    /// Only config updates are allowed.
    #[error("{MAINTENANCE}: maintenance mode")]
    Maintenance,
    /// The channel's consensus type does not order this message type.
    #[error(
        "message is of type {found}, and channels of consensus type {consensus} {ONLY_TRANSACTIONS} (type {}) only",
        HeaderType::EndorserTransaction as i32
    )]
    Kind {
        /// The message type in the envelope header.
        found: i32,
        consensus: String,
    },
    #[error("message was empty")]
    Empty,
    #[error("message payload is {bytes} bytes and {ENVELOPE_TOO_LARGE} {bytes_max} bytes")]
    TooLarge {
        /// Total size of the payload, signature and unknown fields.
        bytes: usize,
        /// `BatchSize.absolute_max_bytes`.
        bytes_max: usize,
    },
    /// The signer's certificate has expired.
    #[error("{IDENTITY_EXPIRED}")]
    Expired,
    /// The signature header cannot be decoded.
    #[error("could not convert message to signed data: {0}")]
    SignatureHeader(prost::DecodeError),
    /// The channel lacks the policy.
    #[error("policy {path} does not exist")]
    NoPolicy { path: &'static str },
    /// The policy is not satisfied: unknown or unauthorised signer, or a bad signature.
    #[error("policy {path} is not satisfied: {reason}: permission denied")]
    Denied {
        path: &'static str,
        /// The reason the signer was rejected.
        reason: String,
    },
    /// The envelope around a config update is invalid.
    #[error("config update for existing channel did not pass initial checks: {0}")]
    InitialChecks(Box<Self>),
    /// A config update does not produce a valid config.
    #[error("error applying config update to existing channel '{channel}': {reason}")]
    ConfigUpdate {
        channel: ChannelId,
        reason: Arc<dyn std::error::Error + Send + Sync>,
    },
    /// The envelope in which this node wrapped the new config is invalid, because it is too large or this node lacks
    /// write permission.
    #[error("config update for existing channel did not pass final checks: {0}")]
    FinalChecks(Box<Self>),
    /// The update breaks the rules for entering, remaining in or leaving maintenance mode.
    #[error(
        "config update for existing channel did not pass maintenance checks: config transaction inspection failed: {0}"
    )]
    MaintenanceStep(MaintenanceError),
    /// The consenter rejects the config.
    #[error("{CONFIG_REFUSED}: {0}")]
    Consensus(MetadataError),
    /// A config envelope lacks the update from which it was created.
    #[error("config envelope has no last update")]
    NoLastUpdate,
    /// The envelope belongs to a different channel than its block.
    #[error("envelope belongs to channel {found:?}")]
    OtherChannel {
        /// The channel named in the envelope.
        found: String,
    },
    /// A proposed config differs from the result of its update.
    #[error("config does not match the result of its last update")]
    OtherConfig,
    /// A proposed config that cannot be read.
    #[error(transparent)]
    UnreadableConfig(#[from] ConfigBlockError),
    /// The block writer would reject a proposed config.
    #[error("the config block could not be written: {0}")]
    Unwritable(Arc<dyn std::error::Error + Send + Sync>),
}

impl ProcessError {
    /// Returns the response status. This is the only mapping from errors to statuses.
    pub fn status(&self) -> Status {
        match self {
            Self::InitialChecks(error) | Self::FinalChecks(error) => error.status(),
            Self::Denied { .. } => Status::Forbidden,
            Self::NotCreated => Status::NotFound,
            Self::Maintenance | Self::Unavailable { .. } | Self::MembersUnknown | Self::Consensus(_) => {
                Status::ServiceUnavailable
            }
            Self::Unreadable(_)
            | Self::UnknownChannel
            | Self::Creation(_)
            | Self::NotDirect
            | Self::NoLongerSupported
            | Self::Kind { .. }
            | Self::Empty
            | Self::TooLarge { .. }
            | Self::Expired
            | Self::SignatureHeader(_)
            | Self::NoPolicy { .. }
            | Self::ConfigUpdate { .. }
            | Self::MaintenanceStep(_)
            | Self::NoLastUpdate
            | Self::OtherChannel { .. }
            | Self::OtherConfig
            | Self::Unwritable(_)
            | Self::UnreadableConfig(_) => Status::BadRequest,
        }
    }

    /// Returns the metric label for this error.
    pub fn reason(&self) -> &'static str {
        match self {
            Self::InitialChecks(error) | Self::FinalChecks(error) => error.reason(),
            Self::Unreadable(_) => "unreadable",
            Self::UnknownChannel | Self::NotCreated => "unknown_channel",
            Self::Unavailable { .. } | Self::MembersUnknown => "unavailable",
            Self::NotDirect => "not_direct",
            Self::NoLongerSupported => "no_longer_supported",
            Self::Maintenance => "maintenance",
            Self::Kind { .. } => "type",
            Self::Empty => "empty",
            Self::TooLarge { .. } => "too_large",
            Self::Expired => "expired",
            Self::SignatureHeader(_) => "signature_header",
            Self::NoPolicy { .. } => "no_policy",
            Self::Denied { .. } => "denied",
            Self::ConfigUpdate { .. } | Self::Creation(_) => "config_update",
            Self::MaintenanceStep(_) => "maintenance_step",
            Self::Consensus(_) => "consensus",
            Self::NoLastUpdate => "no_last_update",
            Self::OtherChannel { .. } => "other_channel",
            Self::OtherConfig | Self::Unwritable(_) | Self::UnreadableConfig(_) => "other_config",
        }
    }
}
