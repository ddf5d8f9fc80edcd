//! Edits the batch size limits and the batch timeout.

use std::time::Duration;

use configtx::keys;
use protos::duration::GoDuration;
use protos::wire::common::Config;
use protos::wire::orderer::{BatchSize, BatchTimeout};

use super::EditError;
use super::group::Group;

/// New batch settings. A field set to `None` is left unchanged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BatchChange {
    /// Maximum number of envelopes in a block.
    pub max_message_count: Option<u32>,
    /// Maximum size of an envelope.
    pub absolute_max_bytes: Option<u32>,
    /// Preferred maximum size of a block.
    pub preferred_max_bytes: Option<u32>,
    /// Time until an incomplete block is cut. Must be greater than 0.
    pub timeout: Option<Duration>,
}

/// Changes the channel's batch size limits and batch timeout.
pub fn set_batch(mut config: Config, change: &BatchChange) -> Result<Config, EditError> {
    let mut orderer = Group::orderer(&mut config)?;
    let size: BatchSize = orderer.value(keys::BATCH_SIZE)?;
    let size = BatchSize {
        max_message_count: change.max_message_count.unwrap_or(size.max_message_count),
        absolute_max_bytes: change.absolute_max_bytes.unwrap_or(size.absolute_max_bytes),
        preferred_max_bytes: change.preferred_max_bytes.unwrap_or(size.preferred_max_bytes),
    };
    orderer.set(keys::BATCH_SIZE, &size);
    if let Some(timeout) = change.timeout {
        set_timeout(&mut orderer, timeout)?;
    }
    Ok(config)
}

/// Sets the batch timeout, unless the current value is the same duration in a different notation.
fn set_timeout(orderer: &mut Group<'_>, timeout: Duration) -> Result<(), EditError> {
    if timeout.is_zero() {
        let path = orderer.path_of(keys::BATCH_TIMEOUT);
        return Err(EditError::Timeout { path });
    }
    let old: BatchTimeout = orderer.value(keys::BATCH_TIMEOUT)?;
    let old = old
        .timeout
        .parse::<GoDuration>()
        .ok()
        .and_then(GoDuration::to_std);
    if old != Some(timeout) {
        let timeout = GoDuration::from_std(timeout).to_string();
        orderer.set(keys::BATCH_TIMEOUT, &BatchTimeout { timeout });
    }
    Ok(())
}
