//! `ordain channel fetch`: saves one block to a file.

use std::cmp::Reverse;
use std::io::IsTerminal as _;
use std::path::PathBuf;

use node_api::participation::ChannelInfo;
use protos::{ChannelId, SealedBlock, block};
use sdk::participation::{AdminClient, AdminError, BlockChoice};
use serde::Serialize;

use super::super::connect::{Wait, in_turn, unreachable};
use super::super::files::Output;
use super::super::{Failure, output};
use super::arguments::AdminArgs;

/// Fetch one block of a channel from a node.
///
/// The block is written exactly as the node stores it, as a serialized common.Block. The block is not verified; use
/// ordain deliver for that.
///
/// The block is fetched from a node that is ordering the channel. If there is none, it is fetched from another
/// consenter, with a warning that newer blocks may exist.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  ordain channel fetch mychannel config -o mychannel_config.block \\
      --admin localhost:7053
  ordain channel fetch mychannel newest -o newest.block --admin localhost:7053 \\
      && ordain block newest.block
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
    let requests = nodes
        .iter()
        .map(|node| from_one(node.clone(), channel.clone(), choice));
    let responses = in_turn(requests, |response| {
        response.as_ref().is_ok_and(|(info, _)| info.is_ordering())
    });
    let (mut found, mut errors) = (Vec::new(), Vec::new());
    for (node, response) in Wait::default().until("the block", responses).await? {
        match response {
            Ok((info, block)) => found.push((info, block, nodes[node].url())),
            Err(error) => errors.push(error),
        }
    }
    let best = found
        .into_iter()
        .min_by_key(|(info, ..)| (!info.is_ordering(), Reverse(info.height)));
    let Some((info, block, url)) = best else {
        // A node's response about the channel is more informative than a connection error.
        errors.sort_by_key(|error| matches!(error, AdminError::Transport { .. }));
        return Err(unreachable(errors));
    };
    for error in errors {
        cli::note!("{error}; using {url}");
    }
    if !info.is_ordering() && matches!(choice, BlockChoice::Newest | BlockChoice::Config) {
        cli::note!(
            "neither {url} nor any other node is currently ordering {channel}: there may be newer blocks"
        );
    }
    Ok(block)
}

async fn from_one(
    node: AdminClient,
    channel: ChannelId,
    choice: BlockChoice,
) -> Result<(ChannelInfo, SealedBlock), AdminError> {
    Ok((node.info(&channel).await?, node.block(&channel, choice).await?))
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
