//! Reads the configuration from a config block.

use prost::Message;
use protos::block;
use protos::decode::without_mistyped;
use protos::envelope::{OpenError, Opened};
use protos::id::{ChannelId, ChannelIdError};
use protos::limits::LimitError;
use protos::wire::common::{Block, Config, ConfigEnvelope, Envelope};

use crate::limits::{self, TreeSize};
use crate::unknown_field::UnknownFields;

/// The content of a config block.
#[derive(Clone, Debug, PartialEq)]
pub struct ConfigBlock {
    /// The channel named in the envelope.
    pub channel_id: ChannelId,
    /// The complete configuration, which takes effect at the next block.
    pub config: Config,
    /// The update that produced the config. Absent in a genesis block.
    pub last_update: Option<Envelope>,
    /// The unknown fields in the config, which [`config`](Self::config) omits.
    pub unknown_fields: Option<UnknownFields>,
}

/// An error from reading a config block.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ConfigBlockError {
    /// The block does not have exactly one entry with header type CONFIG.
    #[error("block is not a config block")]
    NotConfig,
    /// The envelope cannot be decoded.
    #[error("config envelope: {0}")]
    Open(#[from] OpenError),
    /// The channel name is invalid.
    #[error("config envelope: {0}")]
    ChannelId(#[from] ChannelIdError),
    /// The payload is not a `common.ConfigEnvelope`.
    #[error("cannot decode config envelope: {0}")]
    Decode(#[from] prost::DecodeError),
    #[error("config envelope {0}")]
    Limit(#[from] LimitError),
    #[error("config envelope has no config")]
    NoConfig,
}

impl ConfigBlock {
    /// Opens a config block, without checking the config.
    pub fn read(block: &Block) -> Result<Self, ConfigBlockError> {
        Self::read_within(block, |_| Ok(()))
    }

    /// Like [`read`](Self::read), with the stricter limits of [`limits::check_config`]. Only for tools.
    pub fn read_from_file(block: &Block) -> Result<Self, ConfigBlockError> {
        Self::read_within(block, TreeSize::check_file)
    }

    fn read_within(
        block: &Block,
        check: fn(&TreeSize) -> Result<(), LimitError>,
    ) -> Result<Self, ConfigBlockError> {
        let entry = match block.data.as_ref().map(|data| data.data.as_slice()) {
            Some([only]) if block::is_config_block(block) => only,
            _ => return Err(ConfigBlockError::NotConfig),
        };
        let opened = Opened::open(entry.clone())?;
        let data = without_mistyped::<ConfigEnvelope>(opened.data.clone());
        limits::check_config_envelope(&data).and_then(|size| check(&size))?;
        let envelope = ConfigEnvelope::decode(data)?;
        Ok(Self {
            unknown_fields: UnknownFields::find(&opened.data),
            channel_id: ChannelId::parse(&opened.channel_header.channel_id)?,
            config: envelope.config.ok_or(ConfigBlockError::NoConfig)?,
            last_update: envelope.last_update,
        })
    }
}
