//! Fetches the current config.

use std::time::Duration;

use configtx::Bundle;
use configtx::bundle::BundleError;
use protos::block::{self, MetadataError, SealError};
use protos::{BlockNumber, ChannelId, SealedBlock};

use crate::connection::Connection;
use crate::deliver::{DeliverError, DeliverStream, Position, Resume, Seek};
use crate::envelope::EnvelopeSigner;

/// The newest config of a channel.
#[derive(Debug)]
pub struct FetchedConfig {
    /// The config block.
    pub block: SealedBlock,
    /// The validated config.
    pub bundle: Bundle,
    /// Number of the channel's newest block.
    pub newest: BlockNumber,
}

/// Error fetching the config.
#[derive(Debug, thiserror::Error)]
pub enum FetchError {
    /// The node does not deliver blocks.
    #[error(transparent)]
    Deliver(#[from] DeliverError),
    /// An invalid block was delivered.
    #[error(transparent)]
    Seal(#[from] SealError),
    /// The newest block has no valid reference to the config block.
    #[error("cannot find the config of block {number}: {source}")]
    LastConfig {
        /// Number of the block.
        number: BlockNumber,
        /// The error in the block's metadata.
        source: MetadataError,
    },
    /// The config block has no valid config.
    #[error("invalid config in block {number}: {source}")]
    Config {
        /// Number of the block.
        number: BlockNumber,
        /// The validation error.
        source: Box<BundleError>,
    },
    /// The config belongs to another channel.
    #[error("requested channel {asked}, but the node delivered the config of {got}")]
    OtherChannel {
        /// The requested channel.
        asked: ChannelId,
        /// The delivered channel.
        got: ChannelId,
    },
}

/// Fetches the newest block, and the config block that it refers to.
///
/// Links and signatures are not verified. Compute an update only from the config of a trusted node: an update repeats
/// whole values, so its signatures would also cover the changes that a node has made in a forged config.
pub async fn newest_config(
    connection: &Connection,
    signer: &EnvelopeSigner,
) -> Result<FetchedConfig, FetchError> {
    let newest = one(connection, signer, Position::Newest).await?;
    let number = newest.number();
    let last =
        block::last_config(&newest.decode()?).map_err(|source| FetchError::LastConfig { number, source })?;
    let found = if last == number {
        newest
    } else {
        one(connection, signer, Position::Number(last)).await?
    };
    let bundle = Bundle::from_block(&found.decode()?).map_err(|source| FetchError::Config {
        number: last,
        source: Box::new(source),
    })?;
    if bundle.channel_id() != signer.channel() {
        return Err(FetchError::OtherChannel {
            asked: signer.channel().clone(),
            got: bundle.channel_id().clone(),
        });
    }
    Ok(FetchedConfig {
        block: found,
        bundle,
        newest: number,
    })
}

/// Fetches one block. Works even while consensus reports an error, which is when the config is most needed.
async fn one(
    connection: &Connection,
    signer: &EnvelopeSigner,
    position: Position,
) -> Result<SealedBlock, FetchError> {
    let seek = Seek {
        best_effort: true,
        ..Seek::one(position)
    };
    let mut stream = DeliverStream::new(connection, signer.clone(), seek, Resume::default());
    Ok(stream.next_within(Duration::MAX).await?)
}
