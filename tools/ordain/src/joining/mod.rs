//! Joins the operator's nodes to a channel.

pub(crate) mod checks;
pub(crate) mod record;
pub(crate) mod second_chain;

use std::path::{Path, PathBuf};

use client::genesis::write_block;
use node_api::participation::Relation;
use protos::{ChannelId, SealedBlock};
use sdk::ConnectionFile;
use sdk::participation::{AdminClient, AdminError, BlockChoice};

use crate::config_block::read_block;
use crate::connect::await_response;
use crate::lookup::channels::SystemChannel;
use crate::lookup::session::Session;
use crate::{Failure, admin_tls, output};
use record::Change;
use second_chain::GenesisJoin;

/// A node listed in the connection file.
pub(crate) struct Node {
    pub(crate) address: String,
    pub(crate) admin: AdminClient,
    /// Whether the node is a consenter of the existing channel.
    pub(crate) is_consenter: bool,
    /// Whether the node already has a channel with the new name.
    pub(crate) has_joined: bool,
}

/// Saves `genesis`, joins the operator's consenters of `source` with it, and returns their addresses.
pub(crate) async fn join_own_nodes(
    file: &ConnectionFile,
    source: &ChannelId,
    channel: &ChannelId,
    genesis: &SealedBlock,
) -> Result<Vec<String>, Failure> {
    refuse_plan(file).await?;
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
    checks::check(genesis.bytes(), &admins, Some(file)).await?;
    let path = save_channel_files(file, channel, genesis)?;
    Box::pin(join(&Vec::from_iter(&nodes), genesis, &path, file)).await?;
    for node in &nodes {
        output::step(format_args!("{} has joined {channel}", node.address))?;
    }
    Ok(nodes.into_iter().map(|node| node.address).collect())
}

/// Saves the block where `--channel` finds it, and a connection file for applications. Returns the block's path.
fn save_channel_files(
    file: &ConnectionFile,
    channel: &ChannelId,
    genesis: &SealedBlock,
) -> Result<PathBuf, Failure> {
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
        return Ok(path);
    }
    let mut file = file.for_channel(channel.as_str());
    file.genesis = Some(path.clone());
    file.write(&connection)?;
    output::step(format_args!("connection file: {}", connection.display()))?;
    Ok(path)
}

/// Queries all nodes. Fails if a node does not respond, because that node may already have a channel of this name, with
/// another genesis block.
pub(crate) async fn survey(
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
            response.map_err(|failure| failure.and_hint("all nodes in the connection file must be running"))
        };
        let (existing, new) = (info(source).await?, info(channel).await?);
        nodes.push(Node {
            is_consenter: existing.is_some_and(|info| info.consensus_relation == Relation::Consenter),
            has_joined: new.is_some(),
            address,
            admin,
        });
    }
    Ok(nodes)
}

/// Joins the nodes that lack the channel with `genesis`, which is saved at `path`. Nodes are joined in order and the first
/// rejection stops the command, so two concurrent runs cannot mix their genesis blocks.
pub(crate) async fn join(
    nodes: &[&Node],
    genesis: &SealedBlock,
    path: &Path,
    file: &ConnectionFile,
) -> Result<(), Failure> {
    let admins: Vec<_> = nodes.iter().map(|node| node.admin.clone()).collect();
    let first = GenesisJoin::survey(genesis.bytes(), path, &admins, Some(file)).await;
    let first = first.ok_or_else(|| Failure::new(format!("{} is not a genesis block", path.display())))?;
    first.refuse_second_chain().await?;
    for node in nodes.iter().filter(|node| !node.has_joined) {
        let joined = await_response(&node.admin, node.admin.join(genesis.bytes().clone())).await;
        joined.map_err(|failure| {
            failure
                .context(format!("{} cannot join", node.address))
                .and_hint("run the command again to continue")
        })?;
        first.record(&node.admin);
        Change::Joined.record(file, first.channel(), &node.admin);
    }
    Ok(())
}

/// Joins a node to the session's running channel, unless it has that channel.
pub(crate) async fn follow(admin: &AdminClient, session: &Session) -> Result<(), Failure> {
    match admin.info(session.signer.channel()).await {
        Err(AdminError::Refused { status: 404, .. }) => {
            let block = session.config().await?.block;
            // The node trusts this block, and another member's node can invent a channel.
            if !session.is_verified() {
                let channel = session.signer.channel();
                return Err(Failure::new(format!(
                    "cannot verify the config of channel {channel}, so your node was not joined"
                ))
                .hint(format!(
                    "save the channel's genesis block as {channel}.block beside the connection file's \
                     genesis block"
                )));
            }
            await_response(admin, admin.join(block.bytes().clone())).await?;
            Change::Joined.record(&session.file, session.signer.channel(), admin);
            Ok(())
        }
        joined => Ok(joined.map(drop)?),
    }
}

/// Nodes with a system channel join no channel through their admin listeners.
pub(crate) async fn refuse_plan(file: &ConnectionFile) -> Result<(), Failure> {
    let SystemChannel::Named(name) = SystemChannel::find(file).await else {
        return Ok(());
    };
    Err(Failure::new(format!(
        "cannot create a channel from a plan: the nodes have the system channel {name}"
    ))
    .hint("write a request for the members to sign instead: ordain channel create NAME --request FILE"))
}
