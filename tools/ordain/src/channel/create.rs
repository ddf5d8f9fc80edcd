//! `ordain channel create`

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime};

use client::ConnectionFile;
use client::config_update::UpdateEnvelope;
use client::genesis::write_block;
use client::participation::{AdminClient, AdminError, BlockChoice};
use configtx::Bundle;
use configtx::block_verify::verify_content;
use configtx::genesis::genesis_block_like;
use configtx::orderer_config::ConsensusState;
use configtx::validator::consenters::{address, entries};
use protos::{ChannelId, SealedBlock};
use serde_json::json;

use super::arguments::ChannelArgs;
use super::{await_response, join_checks};
use crate::config::{creation, plan_channel};
use crate::connect::connection_file;
use crate::deliver::read_block;
use crate::{Failure, admin_tls, membership, output};

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Create a channel like an existing one, and join its nodes.
///
/// The new channel starts with a copy of the existing channel's current config: consenters, organisations, policies and
/// batch settings. The command waits until the channel is ready. Other commands then select it with --channel.
///
/// The connection file must list all consenters, and all listed nodes must be running. If the command is interrupted,
/// run it again. If separate organisations run the nodes, write a --plan: every member signs it with ordain config
/// sign, and then joins its own nodes with ordain config submit.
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
    /// File for the genesis block [default: CHANNEL.block].
    #[arg(long, value_name = "FILE")]
    output: Option<PathBuf>,
    /// Write a plan for all members to sign and submit, instead of joining nodes.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["output", "request", "consortium", "org"])]
    plan: Option<PathBuf>,
    /// Omit this organisation and its consenters from the planned channel. May be repeated.
    #[arg(long, value_name = "MSPID", requires = "plan")]
    without: Vec<String>,
    /// How long to wait for the channel to become ready.
    #[arg(long, value_name = "TIME", default_value = "60s", value_parser = crate::genesis::duration)]
    timeout: Duration,
    /// Connection file (JSON) with the nodes' admin addresses [default: the file specified by `ORDAIN_CONNECTION`, or
    /// ./connection.json].
    #[arg(short, long, value_name = "FILE", visible_alias = "config")]
    connection: Option<PathBuf>,
    #[command(flatten)]
    request: creation::RequestArgs,
}

/// A node listed in the connection file.
struct Node {
    address: String,
    admin: AdminClient,
    /// Whether the node is a consenter of the existing channel.
    is_consenter: bool,
    /// Whether the node already has a channel with the new name.
    has_joined: bool,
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
            creation::refuse_plan(&file).await?;
            return Box::pin(plan_channel(
                path,
                (source, &channel),
                &self.without,
                file,
                &self.request.sign_as,
            ))
            .await;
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
        let consenters = entries(&config).len();
        require_all_consenters(members.len(), consenters)?;
        let admins: Vec<_> = members.iter().map(|node| node.admin.clone()).collect();
        join_checks::check(genesis.bytes(), &admins, Some(&file)).await?;
        let path = self.output.unwrap_or_else(|| format!("{channel}.block").into());
        check_replaceable(&path, &channel)?;
        write_block(&path, &genesis.decode()?)?;
        for node in members.iter().filter(|node| !node.has_joined) {
            join(node, &genesis).await?;
        }
        membership::wait_for_start(&channel, &admins, consenters, self.timeout).await?;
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

/// Saves `genesis`, joins the operator's consenters of `source` with it, and returns their addresses.
pub(crate) async fn join_own_nodes(
    file: &ConnectionFile,
    source: &ChannelId,
    channel: &ChannelId,
    genesis: &SealedBlock,
) -> Result<Vec<String>, Failure> {
    creation::refuse_plan(file).await?;
    let mut nodes = Vec::new();
    if file.orderers.iter().any(|node| node.admin.is_some()) {
        nodes = survey(file, source, channel).await?;
        nodes.retain(|node| node.is_consenter);
    }
    for node in nodes.iter().filter(|node| node.has_joined) {
        let first = await_response(&node.admin, node.admin.block(channel, BlockChoice::Number(0))).await?;
        if first.hash() != genesis.hash() {
            return Err(Failure::new(format!(
                "{} already has another channel named {channel}",
                node.address
            ))
            .hint("write a plan with another name"));
        }
    }
    let admins: Vec<_> = nodes.iter().map(|node| node.admin.clone()).collect();
    join_checks::check(genesis.bytes(), &admins, Some(file)).await?;
    save_channel_files(file, channel, genesis)?;
    for node in &nodes {
        if !node.has_joined {
            join(node, genesis).await?;
        }
        output::step(format_args!("{} has joined {channel}", node.address))?;
    }
    Ok(nodes.into_iter().map(|node| node.address).collect())
}

/// Saves the block where `--channel` finds it, and a connection file for applications.
fn save_channel_files(
    file: &ConnectionFile,
    channel: &ChannelId,
    genesis: &SealedBlock,
) -> Result<(), Failure> {
    let first = file.genesis.clone().unwrap_or_default();
    let path = first.with_file_name(format!("{channel}.block"));
    // Clients verify a channel with this file, and the plan's author chooses the name.
    if path.exists() && !read_block(&path).is_ok_and(|saved| saved.hash() == genesis.hash()) {
        return Err(Failure::new(format!(
            "{} exists and is not the genesis block of this plan",
            path.display()
        ))
        .hint("if you no longer use that channel, move the file away"));
    }
    write_block(&path, &genesis.decode()?)?;
    output::step(format_args!("genesis block: {}", path.display()))?;
    // The paths in `file` are relative to the working directory.
    let connection = PathBuf::from(format!("connection-{channel}.json"));
    if connection.exists() {
        return Ok(());
    }
    let mut file = file.for_channel(channel.as_str());
    file.genesis = Some(path);
    file.write(&connection)?;
    output::step(format_args!("connection file: {}", connection.display()))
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
        eprintln!(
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

/// Queries all nodes. Fails if a node does not respond, because that node may already have a channel of this name, with
/// another genesis block.
async fn survey(
    file: &ConnectionFile,
    source: &ChannelId,
    channel: &ChannelId,
) -> Result<Vec<Node>, Failure> {
    let mut nodes = Vec::new();
    for (address, admin) in admin_tls::listeners(file).await? {
        let info = async |channel| {
            let response = async {
                match admin.info(channel).await {
                    Err(AdminError::Refused { status: 404, .. }) => Ok(None),
                    response => response.map(Some),
                }
            };
            let response = await_response(&admin, response).await;
            response.map_err(|failure| failure.append("; all nodes in the connection file must be running"))
        };
        let (existing, new) = (info(source).await?, info(channel).await?);
        nodes.push(Node {
            is_consenter: existing.is_some_and(|info| info.consensus_relation == "consenter"),
            has_joined: new.is_some(),
            address,
            admin,
        });
    }
    Ok(nodes)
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
    if config.orderer().consensus_type.state == ConsensusState::Maintenance {
        return Err(Failure::new(format!("channel {source} is in maintenance mode"))
            .hint("disable maintenance mode with ordain config maintenance off, or specify another channel with --from"));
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

/// Returns the config in `block`. Verifies the data hash, but not that the block belongs to any chain.
pub(crate) fn config_in_block(block: &SealedBlock) -> Result<Bundle, Failure> {
    let block = block.decode()?;
    verify_content(&block)?;
    Ok(Bundle::from_block(&block)?)
}

pub(crate) fn new_genesis(config: &Bundle, channel: &ChannelId) -> Result<SealedBlock, Failure> {
    let block = genesis_block_like(
        config.config(),
        channel.as_str(),
        rand::random(),
        SystemTime::now(),
    );
    Ok(SealedBlock::seal(&block)?)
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

/// An existing file is replaced only if it holds a block from an earlier channel with the same name.
pub(crate) fn check_replaceable(path: &Path, channel: &ChannelId) -> Result<(), Failure> {
    let existing = read_block(path).and_then(|block| config_in_block(&block));
    if path.exists() && !existing.is_ok_and(|config| config.channel_id() == channel) {
        return Err(Failure::new(format!(
            "{} exists and is not a block of channel {channel}",
            path.display()
        ))
        .hint("specify another file with --output"));
    }
    Ok(())
}

/// Nodes are joined in order and the first rejection stops the command, so two concurrent runs cannot mix their genesis
/// blocks.
async fn join(node: &Node, genesis: &SealedBlock) -> Result<(), Failure> {
    let joined = await_response(&node.admin, node.admin.join(genesis.bytes().clone())).await;
    joined.map(drop).map_err(|failure| {
        let message = format!("{} cannot join: {failure}", node.address);
        failure
            .with_message(message)
            .append("; run the command again to continue")
    })
}
