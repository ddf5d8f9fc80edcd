//! `ordain decode`

use protojson::Options;

use super::files::{Input, Output};
use super::{Failure, output};

/// Convert a protobuf message to JSON (like configtxlator).
///
/// Nested messages are also decoded, including a block's envelopes, their payloads and headers, and a config's values
/// and policies. The output can be edited with jq and converted back with ordain encode. Signatures, certificates and
/// hashes remain base64-encoded.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  ordain decode common.Block --input mychannel.block
  ordain decode common.Config --input config.pb --output config.json
  ordain decode common.Envelope < update.pb | jq .payload.header
  # for data of an unknown type
  ordain decode common.Block --lenient --input 7.block
  ordain decode --list  # all types")]
pub(super) struct Args {
    /// Full name of the message's type, such as common.Block, common.Config or common.Envelope.
    #[arg(value_name = "TYPE", required_unless_present_any = ["list", "type_flag"])]
    type_name: Option<String>,
    /// Message type (for compatibility with configtxlator).
    #[arg(long = "type", value_name = "TYPE", hide = true, conflicts_with = "type_name")]
    type_flag: Option<String>,
    /// List all supported message types.
    #[arg(long)]
    list: bool,
    /// Show undecodable content as base64 instead of failing.
    #[arg(long)]
    lenient: bool,
    #[command(flatten)]
    input: Input,
    #[command(flatten)]
    output: Output,
}

impl Args {
    pub(super) fn run(self) -> Result<(), Failure> {
        let Some(type_name) = self.type_name.or(self.type_flag).filter(|_| !self.list) else {
            let types = protojson::type_names();
            return output::result(types.join("\n"), &serde_json::json!({"types": types}));
        };
        let text = decoded(&type_name, &self.input.read()?, self.lenient)?;
        self.output.write_json(&text)
    }
}

/// Decodes a message. The error mentions `--lenient` if that would succeed.
pub(super) fn decoded(type_name: &str, bytes: &[u8], lenient: bool) -> Result<String, Failure> {
    let options = |lenient| Options { lenient };
    protojson::decode(type_name, bytes, options(lenient)).map_err(|error| {
        let lenient_does = !lenient && protojson::decode(type_name, bytes, options(true)).is_ok();
        let failure = Failure::from(error);
        if lenient_does {
            return failure.hint("pass --lenient to show such content as base64");
        }
        crate::files::explained(failure, bytes)
    })
}
