//! `ordain config fetch`

use std::path::PathBuf;

use clap::ValueEnum;
use prost::Message as _;

use crate::config::file;
use crate::connect::ConnectionArgs;
use crate::lookup::session::Login;
use crate::{Failure, output};

/// Fetch the config, or refresh the connection file.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  ordain config fetch -c connection.json \\
      | jq .channel_group.groups.Orderer.values.BatchSize.value
  ordain config fetch --refresh -c connection.json
  # if all known nodes are gone
  ordain config fetch --refresh -c connection.json --orderer o1.example.com:7050")]
pub(crate) struct Args {
    /// Fetch the whole config block instead of the config alone.
    #[arg(long)]
    block: bool,
    /// Output format.
    #[arg(long, value_enum, default_value_t = Format::Json)]
    format: Format,
    /// Output file; defaults to standard output.
    #[arg(long, value_name = "FILE")]
    output: Option<PathBuf>,
    /// Refresh the connection file instead of printing the config: save the config beside the genesis block, list its
    /// running endpoints, and drop the nodes that are gone.
    #[arg(long, conflicts_with_all = ["block", "format", "output"])]
    refresh: bool,
    #[command(flatten)]
    connection: ConnectionArgs,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Format {
    /// JSON, with nested messages decoded.
    Json,
    /// The serialized message; blocks are written exactly as the node stores them.
    Protobuf,
}

impl Args {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        if self.refresh {
            return super::refresh::run(self.connection).await;
        }
        let fetched = Login::resolve(self.connection)?.read().await?.1;
        let (kind, bytes) = if self.block {
            ("common.Block", fetched.block.bytes().clone())
        } else {
            ("common.Config", fetched.bundle.config().encode_to_vec().into())
        };
        let content = match self.format {
            Format::Protobuf => bytes.to_vec(),
            Format::Json => {
                let text = protojson::decode(kind, &bytes, protojson::Options::default());
                text.map_err(Failure::new)?.into_bytes()
            }
        };
        match self.output {
            Some(path) => {
                file::write(&path, &content)?;
                output::summary(&serde_json::json!({
                    "channel": fetched.bundle.channel_id().as_str(),
                    "sequence": fetched.bundle.sequence().0,
                    "block": fetched.block.number().0,
                    "written": path.to_string_lossy(),
                }))?;
            }
            None if self.format == Format::Protobuf => output::bytes(&content)?,
            None => output::json_text(&format!("{}\n", String::from_utf8_lossy(&content).trim_end()))?,
        }
        cli::note!(
            "config {} of channel {}, from block {}",
            fetched.bundle.sequence(),
            fetched.bundle.channel_id(),
            fetched.block.number()
        );
        Ok(())
    }
}
