//! `ordain channel fetch`: saves one block to a file.

use std::cmp::Reverse;
use std::io::IsTerminal as _;
use std::path::PathBuf;

use client::participation::{AdminClient, AdminError, BlockChoice};
use protos::{ChannelId, SealedBlock, block};
use serde::Serialize;

use super::super::connect::unreachable;
use super::super::files::Output;
use super::super::{Failure, output};
use super::arguments::AdminArgs;
use super::await_response;

/// Fetch one block of a channel from a node.
///
/// The block is written exactly as the node stores it, as a serialized common.Block. It can be read with ordain block
/// and ordain config, and another node can join with the newest config block. The block is not verified; use ordain
/// deliver for that.
///
/// The block is fetched from a node that is ordering the channel. If there is none, it is fetched from another
/// consenter, with a warning that newer blocks may exist.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  ordain channel fetch mychannel config -o mychannel_config.block --admin localhost:7053
  ordain channel fetch mychannel newest -o newest.block --admin localhost:7053 && ordain block newest.block
  ordain channel fetch 0 -o genesis.block -c connection.json

Exit status: 0 if the block was written; 1 if no node has the block or channel, or no node responds.")]
pub(super) struct Args {
    /// Name of the channel; may be omitted [default: the connection file's channel].
    #[arg(value_name = "CHANNEL")]
    first: Option<String>,
    /// Block to fetch: newest, oldest, config (the newest config block), or a block number.
    #[arg(value_name = "BLOCK")]
    second: Option<String>,
    /// Name of the channel, as an alternative to the CHANNEL argument.
    #[arg(long, alias = "channelID", value_name = "NAME", conflicts_with = "second")]
    channel: Option<String>,
    /// Block to fetch, in osnadmin's syntax.
    #[arg(
        short = 'b',
        long = "blockID",
        value_name = "BLOCK",
        hide = true,
        conflicts_with = "second"
    )]
    block_id: Option<String>,
    /// Output file, written only on success; defaults to standard output.
    #[arg(short, long, value_name = "FILE", alias = "outputfile", short_alias = 'f')]
    output: Option<PathBuf>,
    #[command(flatten)]
    admin: AdminArgs,
}

impl Args {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let given = [self.channel, self.first, self.second, self.block_id];
        let given: Vec<_> = given.into_iter().flatten().collect();
        let (channel, block) = match &given[..] {
            [channel, block] => (Some(ChannelId::parse(channel).map_err(Failure::usage)?), block),
            [block] => (None, block),
            _ => {
                return Err(Failure::usage("expected the arguments [CHANNEL] BLOCK")
                    .hint("see ordain channel fetch --help"));
            }
        };
        let block = block
            .parse()
            .map_err(|error| Failure::usage(error).hint("the last argument must specify the block"))?;
        let (channel, json) = (self.admin.channel(channel)?, self.admin.json);
        let fetched = from_any(self.admin.clients().await?, &channel, block).await?;
        write(&fetched, self.output, json)
    }
}

/// Describes a block that was written to a file.
#[derive(Serialize)]
struct SavedBlock {
    number: u64,
    hash: String,
    config: bool,
    bytes: usize,
}

/// Fetches a block from the first node that orders the channel. If there is no such node, uses the node with the
/// longest chain that serves the block.
async fn from_any(
    nodes: Vec<AdminClient>,
    channel: &ChannelId,
    choice: BlockChoice,
) -> Result<SealedBlock, Failure> {
    let (mut found, mut errors) = (Vec::new(), Vec::new());
    for node in nodes {
        match await_response(&node, async { Ok(node.info(channel).await) }).await? {
            Ok(info) => {
                let is_ordering = info.is_ordering();
                found.push((info, node));
                if is_ordering {
                    break;
                }
            }
            Err(error) => errors.push(error),
        }
    }
    found.sort_by_key(|(info, _)| (!info.is_ordering(), Reverse(info.height)));
    for (info, node) in found {
        match await_response(&node, async { Ok(node.block(channel, choice).await) }).await? {
            Ok(block) => {
                for error in errors {
                    eprintln!("{error}; using {}", node.url());
                }
                if !info.is_ordering() && matches!(choice, BlockChoice::Newest | BlockChoice::Config) {
                    eprintln!(
                        "neither {} nor any other node is currently ordering {channel}: there may be newer blocks",
                        node.url()
                    );
                }
                return Ok(block);
            }
            Err(error) => errors.push(error),
        }
    }
    // A node's response about the channel is more informative than a connection error.
    errors.sort_by_key(|error| matches!(error, AdminError::Transport { .. }));
    Err(unreachable(errors))
}

/// Writes a block. Also prints the block number, unless the block itself is written to standard output.
fn write(fetched: &SealedBlock, file: Option<PathBuf>, json: bool) -> Result<(), Failure> {
    let Some(path) = file else {
        if std::io::stdout().is_terminal() {
            return Err(Failure::usage("cannot write a binary block to a terminal")
                .hint("specify a file with -o, or redirect the output"));
        }
        return Output::to(None).write(fetched.bytes());
    };
    let named = path.display().to_string();
    Output::to(Some(path)).write(fetched.bytes())?;
    let config = fetched.decode().is_ok_and(|block| block::is_config_block(&block));
    let saved = SavedBlock {
        number: fetched.number().0,
        hash: hex::encode(fetched.hash()),
        config,
        bytes: fetched.bytes().len(),
    };
    if json {
        return output::json(&saved);
    }
    let kind = if config { "config block" } else { "block" };
    output::line(format!(
        "wrote {kind} {} ({} bytes) to {named}",
        saved.number, saved.bytes
    ))
}
