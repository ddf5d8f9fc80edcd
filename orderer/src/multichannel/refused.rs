//! Handles committed config blocks that fail validation against the current config. Such a failure indicates a fork, a
//! corrupt ledger or a bug.
//!
//! The channel is quarantined, and both configs are written to the report `quarantine/<channel>-block-<number>.txt` in
//! the data folder.

#![expect(
    clippy::disallowed_types,
    reason = "formats configs that `configtx` has decoded"
)]

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use configtx::config_block::ConfigBlock;
use configtx::{Bundle, validator};
use prost::Message as _;
use protojson as json;
use protos::wire::common::{Block, Config};
use protos::{BlockNumber, ChannelId};

use super::LOGGER;

/// A config block that failed validation, together with the config that it should have followed.
#[derive(Debug, thiserror::Error)]
#[error(
    "config block {block} does not follow config {}, which is in block {active_config_block}: {reason}",
    active_config.sequence().0
)]
pub struct RefusedConfig {
    pub block: BlockNumber,
    pub reason: String,
    /// The config that was active before the block.
    pub active_config: Arc<Bundle>,
    pub active_config_block: BlockNumber,
    /// The config in the block, if one can be read.
    pub refused: Option<Config>,
}

/// Returns the config in `block`, validated against `active_config`, the config in block `active_config_block`.
pub fn validate(
    active_config: &Arc<Bundle>,
    active_config_block: BlockNumber,
    block: &Block,
) -> Result<Bundle, Box<RefusedConfig>> {
    validator::validate(active_config, block).map_err(|error| {
        Box::new(RefusedConfig {
            block: BlockNumber(block.header.as_ref().map_or(0, |header| header.number)),
            reason: error.to_string(),
            active_config: Arc::clone(active_config),
            active_config_block,
            refused: ConfigBlock::read(block).ok().map(|found| found.config),
        })
    })
}

/// Writes reports of refused configs.
#[derive(Clone, Debug)]
pub struct Reports {
    folder: PathBuf,
}

impl Reports {
    /// Creates a report writer for the data folder `location`.
    pub fn below(location: &Path) -> Self {
        Self {
            folder: location.join("quarantine"),
        }
    }

    /// Writes the report, and returns the quarantine reason, which names the file.
    pub fn write(&self, channel: &ChannelId, refused: &RefusedConfig) -> String {
        let file = self.folder.join(format!("{channel}-block-{}.txt", refused.block));
        let written = std::fs::create_dir_all(&self.folder)
            .and_then(|()| std::fs::write(&file, report(channel, refused)));
        match written {
            Ok(()) => format!("{refused}; both configs were written to {}", file.display()),
            Err(error) => {
                tracing::error!(target: LOGGER, "channel {channel}: cannot write {}: {error}", file.display());
                refused.to_string()
            }
        }
    }
}

fn report(channel: &ChannelId, refused: &RefusedConfig) -> String {
    let (block, before) = (refused.block, refused.active_config_block);
    let mut text = format!("channel {channel}: {refused}\n\ncurrent config, from block {before}:\n");
    text.push_str(&format_config(refused.active_config.config()));
    // Writing to a `String` cannot fail.
    let _ = write!(text, "\nrejected config, from block {block}:\n");
    match &refused.refused {
        Some(config) => text.push_str(&format_config(config)),
        None => text.push_str("the block contains no readable config\n"),
    }
    text
}

/// Formats a config as JSON, or as hex if it cannot be decoded.
fn format_config(config: &Config) -> String {
    let bytes = config.encode_to_vec();
    json::decode("common.Config", &bytes, json::Options { lenient: true })
        .unwrap_or_else(|error| format!("{error}; serialized: {}\n", hex::encode(bytes)))
}
