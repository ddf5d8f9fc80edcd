//! Logs changes in the state of sources, and fetched blocks.

use std::time::Instant;

use logging::limiter::{LogLimiter, suppressed_note};
use protos::{ChannelId, SealedBlock};
use sdk::connection::Address;

use super::LOGGER;
use super::plan::SourceError;

/// Logs a fetched block, limited to a few lines per second.
pub(super) fn got(channel: &ChannelId, block: &SealedBlock, limiter: &LogLimiter<()>) {
    if let Some(suppressed) = limiter.admit((), Instant::now()) {
        let (number, kib, more) = (
            block.number(),
            block.bytes().len().div_ceil(1024),
            suppressed_note(suppressed),
        );
        tracing::info!(target: LOGGER, %channel, "Got block [{number}] of size {kib}KB{more}");
    }
}

/// Logs a source's failure or recovery. A failed source is retried later; other sources are used meanwhile.
pub(crate) fn log(channel: &ChannelId, source: &Address, error: Option<&SourceError>) {
    match error {
        None => tracing::info!(target: LOGGER, %channel, "Resumed pulling blocks from {source}"),
        // Tools search for this text (docs/spec/dropin.md §2).
        Some(SourceError::Forbidden) => tracing::warn!(
            target: LOGGER, %channel,
            "Received status:FORBIDDEN from {source}: forbidden pulling the channel"
        ),
        Some(error @ SourceError::BadRequest) => tracing::warn!(
            target: LOGGER, %channel,
            "Received status:BAD_REQUEST from {source}: cannot pull blocks: {error}"
        ),
        Some(SourceError::NotFound) => tracing::info!(
            target: LOGGER, %channel,
            "Received status:NOT_FOUND from {source}: it does not serve the channel, or has no such block"
        ),
        Some(SourceError::Status(status)) => tracing::info!(
            target: LOGGER, %channel,
            "Received status:{status} from {source}: not pulling from it for now"
        ),
        Some(SourceError::IsSelf) => tracing::debug!(
            target: LOGGER, %channel,
            "The orderer endpoint {source} is this node"
        ),
        Some(fault) if fault.is_byzantine() => tracing::warn!(
            target: LOGGER, %channel,
            "Temporarily ignoring misbehaving source {source}: {fault}"
        ),
        Some(other) => tracing::info!(
            target: LOGGER, %channel,
            "Cannot pull blocks from {source} (trying other orderers): {other}"
        ),
    }
}
