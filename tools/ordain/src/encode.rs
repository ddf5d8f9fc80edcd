//! `ordain encode`

use protojson::Options;

use super::Failure;
use super::files::{Input, Output};

/// Convert JSON to a protobuf message (like configtxlator).
///
/// Accepts JSON as written by ordain decode. Missing and null fields are left unset; unknown fields are rejected. Maps
/// are written in key order, so the output is deterministic and identical to configtxlator's. A config can be decoded,
/// edited and re-encoded. A block cannot, because its signatures and data hash would no longer match.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  ordain encode common.Config --input config.json --output config.pb
  jq '.channel_group.values.Capabilities.value.capabilities.V3_0 = {}' \\
      config.json |
    ordain encode common.Config --output edited.pb

  Wrap a config update from ordain diff in an envelope:
    ordain decode common.ConfigUpdate --input update.pb |
      jq '{payload: {data: {config_update: .},
        header: {channel_header: {channel_id: .channel_id, type: 2}}}}' |
      ordain encode common.Envelope --output update-envelope.pb")]
pub(super) struct Args {
    /// Full name of the message's type, such as common.Config or common.Envelope.
    #[arg(value_name = "TYPE", required_unless_present = "type_flag")]
    type_name: Option<String>,
    /// Message type (for compatibility with configtxlator).
    #[arg(long = "type", value_name = "TYPE", hide = true, conflicts_with = "type_name")]
    type_flag: Option<String>,
    /// Accept base64 for nested messages, as written by ordain decode --lenient.
    #[arg(long)]
    lenient: bool,
    #[command(flatten)]
    input: Input,
    #[command(flatten)]
    output: Output,
}

impl Args {
    pub(super) fn run(self) -> Result<(), Failure> {
        let type_name = self.type_name.or(self.type_flag).unwrap_or_default();
        let text = input::text::decode(&self.input.read()?)?;
        let lenient = self.lenient;
        let bytes = protojson::encode(&type_name, &text, Options { lenient })?;
        self.output.write_binary(&bytes)
    }
}
