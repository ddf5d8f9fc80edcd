//! Waits until an update is committed, or can no longer be committed.

use std::time::Duration;

use configtx::Bundle;
use configtx::bundle::BundleError;
use configtx::config_block::{ConfigBlock, ConfigBlockError};
use configtx::update::{Update, UpdateError};
use prost::Message as _;
use protos::block::SealError;
use protos::envelope::Opened;
use protos::wire::common::{Block, ConfigUpdateEnvelope, Envelope};
use protos::{BlockNumber, ConfigSeq, SealedBlock, block};
use sdk::connection::Connection;
use sdk::deliver::{DeliverError, DeliverStream, Position, Resume, Seek};
use sdk::envelope::EnvelopeSigner;

use super::UpdateEnvelope;

/// The position of an ordered update.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OrderedUpdate {
    /// Number of the config block.
    pub number: BlockNumber,
    /// Sequence of the new config.
    pub sequence: ConfigSeq,
}

/// Error waiting for an update to be committed.
#[derive(Debug, thiserror::Error)]
pub enum WaitError {
    /// Another update was ordered first, and this one is outdated. It will never be ordered.
    #[error(
        "another config update was ordered first, in block {number}, and this one no longer applies: {reason}"
    )]
    Overtaken {
        /// Number of the block that contains the other update.
        number: BlockNumber,
        /// The reason that this update no longer applies.
        reason: Box<UpdateError>,
    },
    /// The update was not found in time. It may still be ordered.
    #[error("the update was accepted but not committed within {} s; it may still be ordered", time_max.as_secs())]
    Timeout {
        /// The time limit.
        time_max: Duration,
    },
    /// The node does not deliver blocks.
    #[error(transparent)]
    Deliver(#[from] DeliverError),
    /// An invalid block was delivered.
    #[error(transparent)]
    Seal(#[from] SealError),
    /// A config block cannot be read.
    #[error("config block {number}: {source}")]
    Block {
        /// Number of the block.
        number: BlockNumber,
        /// The decoding error.
        source: ConfigBlockError,
    },
    /// A config block has an invalid config.
    #[error("invalid config in block {number}: {source}")]
    Config {
        /// Number of the block.
        number: BlockNumber,
        /// The validation error.
        source: Box<BundleError>,
    },
}

/// Reads blocks starting at `first` until one contains `update`, for at most `timeout`.
///
/// Of several updates that were computed from the same config and change the same elements, only the first one
/// ordered is valid; nodes drop the others silently (`docs/spec/rules.md` §4). This function reports that.
pub async fn wait_until_ordered(
    connection: &Connection,
    signer: &EnvelopeSigner,
    first: BlockNumber,
    update: &UpdateEnvelope,
    timeout: Duration,
) -> Result<OrderedUpdate, WaitError> {
    let seek = Seek {
        headers_only: true,
        ..Seek::follow(Position::Number(first))
    };
    let mut stream = DeliverStream::new(connection, signer.clone(), seek, Resume::default());
    let search = async {
        loop {
            let block = stream.next().await?.ok_or_else(|| DeliverError::Malformed {
                reason: "the block stream ended unexpectedly".to_owned(),
            })?;
            if let Some(ordered) = find_update(&block, update)? {
                return Ok(ordered);
            }
        }
    };
    let in_time = tokio::time::timeout(timeout, search).await;
    in_time.unwrap_or(Err(WaitError::Timeout { time_max: timeout }))
}

/// Checks whether the block `sealed` contains `update`. Fails if the block contains another update that invalidates
/// `update`.
fn find_update(sealed: &SealedBlock, update: &UpdateEnvelope) -> Result<Option<OrderedUpdate>, WaitError> {
    let number = sealed.number();
    let decoded = sealed.decode()?;
    if !block::is_config_block(&decoded) {
        return Ok(None);
    }
    let read = ConfigBlock::read(&decoded).map_err(|source| WaitError::Block { number, source })?;
    let sequence = ConfigSeq(read.config.sequence);
    if read.last_update.is_some_and(|last| is_same_update(&last, update)) {
        return Ok(Some(OrderedUpdate { number, sequence }));
    }
    refuse_if_stale(number, &decoded, update).map(|()| None)
}

/// Compares only the update, because another client may have submitted the same update with more signatures.
fn is_same_update(last: &Envelope, update: &UpdateEnvelope) -> bool {
    let opened = Opened::open(last.encode_to_vec().into());
    let content = opened
        .ok()
        .and_then(|opened| ConfigUpdateEnvelope::decode(opened.data).ok());
    content.is_some_and(|content| content.config_update == update.config_update())
}

fn refuse_if_stale(number: BlockNumber, block: &Block, update: &UpdateEnvelope) -> Result<(), WaitError> {
    let bundle = Bundle::from_block(block).map_err(|source| WaitError::Config {
        number,
        source: Box::new(source),
    })?;
    let applied = Update::read(update.data()).and_then(|update| update.apply(&bundle));
    applied.map(drop).map_err(|reason| WaitError::Overtaken {
        number,
        reason: Box::new(reason),
    })
}
