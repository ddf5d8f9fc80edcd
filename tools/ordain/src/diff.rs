//! `ordain diff`

use std::path::{Path, PathBuf};

use configtx::compute_update::compute_update;
use configtx::encode::encode_config_update;
use prost::Message as _;
use protos::wire::common::Config;

use super::files::{self, Output};
use super::{Failure, decode};

/// Compute a raw update (like configtxlator; prefer config diff).
///
/// Edit a copy of the current config, then compute the common.ConfigUpdate to submit. Version numbers in the edited
/// file are ignored and computed automatically. The update is not signed or wrapped in an envelope. The output is
/// identical to configtxlator's.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  ordain diff --channel mychannel --original config.pb --updated edited.pb \\
      --output update.pb
  ordain diff --channel mychannel --original config.pb --updated edited.pb \\
      --json

  Complete workflow, from the newest config block:
    ordain block config.block | jq .data.data[0].payload.data.config \\
        > config.json
    jq '.channel_group.groups.Orderer.values.BatchTimeout.value
      .timeout = \"1s\"' config.json > edited.json
    ordain encode common.Config --input config.json --output config.pb
    ordain encode common.Config --input edited.json --output edited.pb
    ordain diff --channel mychannel --original config.pb --updated edited.pb \\
        --output update.pb")]
pub(super) struct Args {
    /// Name of the channel to update.
    #[arg(long, value_name = "NAME", alias = "channel_id")]
    channel: String,
    /// Current config: a serialized common.Config.
    #[arg(long, value_name = "FILE")]
    original: PathBuf,
    /// Edited config: a serialized common.Config.
    #[arg(long, value_name = "FILE")]
    updated: PathBuf,
    /// Print the update as JSON for review.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    output: Output,
}

impl Args {
    pub(super) fn run(self) -> Result<(), Failure> {
        let (original, updated) = (config(&self.original)?, config(&self.updated)?);
        let update = encode_config_update(&compute_update(&self.channel, &original, &updated)?);
        if !self.json {
            return self.output.write(&update);
        }
        let text = decode::decoded("common.ConfigUpdate", &update, true)?;
        self.output.write_json(&text)
    }
}

fn config(path: &Path) -> Result<Config, Failure> {
    let content = files::read(path)?;
    let checked = configtx::limits::check_config(&content).map_err(protos::limits::BoundedDecodeError::from);
    checked
        .and_then(|()| Ok(Config::decode(&content[..])?))
        .map_err(|error| {
            Failure::new(format!("{}: not a common.Config: {error}", path.display()))
                .hint("convert a JSON config to this format with ordain encode common.Config")
        })
}
