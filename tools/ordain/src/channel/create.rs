//! `ordain channel create`

use std::path::PathBuf;
use std::time::{Duration, Instant};

use client::config_update::UpdateEnvelope;
use client::genesis::write_block;
use configtx::Bundle;
use configtx::validator::consenters::{address, entries};
use protos::{ChannelId, SealedBlock};
use sdk::ConnectionFile;
use sdk::participation::BlockChoice;
use serde_json::json;

use super::arguments::ChannelArgs;
use crate::arguments::duration;
use crate::config::{creation, plan_channel};
use crate::config_block::{
    check_replaceable, check_same_channel, config_in_block, is_in_maintenance, new_genesis, read_block,
};
use crate::connect::{await_response, connection_file};
use crate::joining::{Node, checks, join, record, refuse_plan, survey};
use crate::{Failure, files, membership, output};

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Create a channel like an existing one, and join its nodes.
///
/// The new channel starts with a copy of the existing channel's current config: consenters, organisations, policies and
/// batch settings. The command waits until the channel is ready. Other commands then select it with --channel.
///
/// The connection file must list all consenters, and all listed nodes must be running. If the command is interrupted,
/// run it again. If separate organisations run the nodes, write a --plan: every member joins its own nodes with
/// ordain config submit, or with osnadmin channel join and the plan's block.
///
/// If any listed node has a system channel, the command sends one signed request instead, and needs no admin listener.
/// The consenters, the batch settings and each organisation's MSP and policies then come from the system channel. The
/// command refuses a copy that would lack revocations, and warns about other differences in the MSPs.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  ordain channel create payments
  echo hello | ordain broadcast --channel payments
  ordain channel create audit --from payments -c connection.json --json")]
pub(super) struct Args {
    #[command(flatten)]
    channel: ChannelArgs,
    /// Channel to copy the config from [default: the connection file's channel].
    #[arg(long, value_name = "NAME", value_parser = |text: &str| ChannelId::parse(text))]
    from: Option<ChannelId>,
    /// File for the genesis block [default: CHANNEL.block, or none with --plan].
    #[arg(long, value_name = "FILE")]
    output: Option<PathBuf>,
    /// Write a plan with which each member joins its own nodes, and save its block in FILE.steps for osnadmin.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["request", "consortium", "org"])]
    plan: Option<PathBuf>,
    /// Omit this organisation and its consenters from the planned channel. May be repeated.
    #[arg(long, value_name = "MSPID", requires = "plan")]
    without: Vec<String>,
    /// Start a second chain under the name of a channel that has run before, and replace its genesis block.
    #[arg(long, conflicts_with_all = ["plan", "request"])]
    start_over: bool,
    /// How long to wait for the channel to become ready.
    #[arg(long, value_name = "TIME", default_value = "60s", value_parser = duration)]
    timeout: Duration,
    /// Connection file (JSON) with the nodes' admin addresses [default: the file specified by `ORDAIN_CONNECTION`, or
    /// ./connection.json].
    #[arg(short, long, value_name = "FILE", visible_alias = "config")]
    connection: Option<PathBuf>,
    #[command(flatten)]
    request: creation::RequestArgs,
}

impl Args {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let channel = self.channel.id()?;
        let file = connection_file(self.connection.as_deref(), &[])?.ok_or_else(|| {
            Failure::usage("no connection file specified")
                .hint("run the command in the network's directory, or pass -c FILE")
        })?;
        let source = self.from.map_or_else(|| file.channel_id(), Ok)?;
        if let Some(path) = &self.plan {
            refuse_plan(&file).await?;
            if let Some(block) = &self.output {
                check_replaceable(block, &channel)?;
            }
            let planned = plan_channel(
                path,
                (source, &channel),
                &self.without,
                file,
                &self.request.sign_as,
            );
            let genesis = Box::pin(planned).await?.decode()?;
            return self
                .output
                .map_or(Ok(()), |block| Ok(write_block(&block, &genesis)?));
        }
        if let Some(request) = self.request.plan(&file, &source, &channel).await? {
            if self.request.write(&request, &file)? {
                return Ok(());
            }
            return create_by_request(&file, &request, &source, self.output, self.timeout).await;
        }
        let nodes = survey(&file, &source, &channel).await?;
        let config = agreed_config(&nodes, &source, self.timeout).await?;
        let genesis = match nodes.iter().find(|node| node.has_joined) {
            Some(holder) => interrupted_genesis(holder, &nodes, &channel, &config).await?,
            None => new_genesis(&config, &channel)?,
        };
        let members: Vec<_> = nodes.iter().filter(|node| node.is_consenter).collect();
        require_all_consenters(members.len(), entries(&config).len())?;
        let admins: Vec<_> = members.iter().map(|node| node.admin.clone()).collect();
        checks::check(genesis.bytes(), &admins, Some(&file)).await?;
        let path = self.output.unwrap_or_else(|| format!("{channel}.block").into());
        check_same_channel(&path, &channel)?;
        if read_block(&path).is_ok_and(|old| old.hash() != genesis.hash()) {
            if self.start_over {
                record::start_over(&path)?;
            } else {
                files::refuse_replacement(&path)
                    .map_err(|failure| failure.and_hint("or pass --start-over"))?;
            }
        }
        write_block(&path, &genesis.decode()?)?;
        Box::pin(join(&members, &genesis, &path, &file)).await?;
        let listed = members.iter().map(|node| node.address.clone()).zip(admins);
        membership::wait_for_start(&channel, &listed.collect::<Vec<_>>(), self.timeout).await?;
        let addresses: Vec<_> = members.iter().map(|node| node.address.as_str()).collect();
        output::result(
            format_args!(
                "created channel {channel} on {}\ngenesis block: {}",
                addresses.join(", "),
                path.display()
            ),
            &json!({"channel": channel.as_str(), "from": source.as_str(), "nodes": addresses, "genesis": path.to_string_lossy()}),
        )
    }
}

async fn create_by_request(
    file: &ConnectionFile,
    request: &UpdateEnvelope,
    source: &ChannelId,
    output: Option<PathBuf>,
    timeout: Duration,
) -> Result<(), Failure> {
    let channel = request.channel();
    let expected = file.genesis.clone().filter(|_| file.channel == channel.as_str());
    let path = output
        .or(expected)
        .unwrap_or_else(|| format!("{channel}.block").into());
    check_replaceable(&path, channel)?;
    let created = creation::submit(file, request, source, timeout).await;
    // An interrupted run may have created the channel without saving its block.
    if created.is_err()
        && !path.exists()
        && let Some(genesis) = Box::pin(creation::earlier_genesis(file, request)).await
    {
        write_block(&path, &genesis.decode()?)?;
        cli::note!(
            "an identical request has created {channel}; saved its genesis block as {}",
            path.display()
        );
    }
    let genesis = created?;
    write_block(&path, &genesis.decode()?)?;
    let nodes: Vec<_> = entries(&config_in_block(&genesis)?).iter().map(address).collect();
    output::result(
        format_args!("created channel {channel}\ngenesis block: {}", path.display()),
        &json!({"channel": channel.as_str(), "nodes": nodes, "genesis": path.to_string_lossy()}),
    )
}

/// Fails unless all consenters are listed, because an unlisted consenter may already have a channel of this name, with
/// another genesis block.
fn require_all_consenters(listed: usize, consenters: usize) -> Result<(), Failure> {
    if listed >= consenters {
        return Ok(());
    }
    Err(Failure::new(format!(
        "the connection file lists the admin listeners of only {listed} of the {consenters} consenters"
    ))
    .hint("list all of them, or pass --plan FILE so that each organisation joins its own nodes"))
}

/// Returns the current config of `source`. All consenters must report the same config, since some may be Byzantine.
async fn agreed_config(nodes: &[Node], source: &ChannelId, timeout: Duration) -> Result<Bundle, Failure> {
    let differ = |blocks: &[SealedBlock]| blocks.windows(2).any(|pair| pair[0].hash() != pair[1].hash());
    let start = Instant::now();
    let mut blocks = config_blocks(nodes, source).await?;
    // A node may lag just after a config update.
    while differ(&blocks) && start.elapsed() < timeout {
        tokio::time::sleep(POLL_INTERVAL).await;
        blocks = config_blocks(nodes, source).await?;
    }
    let Some(first) = blocks.first() else {
        return Err(Failure::new(format!(
            "no node in the connection file is ordering channel {source}"
        ))
        .hint("join the channel first with ordain channel join, or specify another channel with --from"));
    };
    if differ(&blocks) {
        return Err(
            Failure::new(format!("the nodes report different configs for channel {source}"))
                .hint("wait until ordain status shows no lag, and try again"),
        );
    }
    let config = config_in_block(first)?;
    if is_in_maintenance(&config) {
        return Err(
            Failure::new(format!("channel {source} is in maintenance mode")).hint(
                "disable maintenance mode with ordain config maintenance off, or specify another channel \
                 with --from",
            ),
        );
    }
    Ok(config)
}

async fn config_blocks(nodes: &[Node], source: &ChannelId) -> Result<Vec<SealedBlock>, Failure> {
    let mut blocks = Vec::new();
    for node in nodes.iter().filter(|node| node.is_consenter) {
        blocks.push(await_response(&node.admin, node.admin.block(source, BlockChoice::Config)).await?);
    }
    Ok(blocks)
}

/// Returns the genesis block from an earlier run that joined only some of the nodes. Fails for any other existing
/// channel.
async fn interrupted_genesis(
    holder: &Node,
    nodes: &[Node],
    channel: &ChannelId,
    config: &Bundle,
) -> Result<SealedBlock, Failure> {
    let exists = || {
        Failure::new(format!("channel {channel} already exists on {}", holder.address))
            .hint("choose another name; ordain channel join adds nodes to an existing channel")
    };
    let is_complete = nodes.iter().all(|node| node.has_joined || !node.is_consenter);
    if is_complete || !holder.is_consenter {
        return Err(exists());
    }
    let block = await_response(&holder.admin, holder.admin.block(channel, BlockChoice::Config)).await?;
    let expected = config_in_block(&new_genesis(config, channel)?)?;
    if block.number().0 != 0 || config_in_block(&block)?.config() != expected.config() {
        return Err(exists());
    }
    Ok(block)
}
