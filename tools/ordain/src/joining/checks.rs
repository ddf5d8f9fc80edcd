//! Rejects joins that would fork a solo channel or create a channel that can never order envelopes.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use client::config_change::facts::plain;
use client::consenters::RunningNodes;
use configtx::consensus_metadata::SOLO;
use configtx::validator::consenters::{address, count_valid, entries, identity_faults, quorum};
use configtx::{Bundle, known_good};
use protos::ChannelId;
use protos::wire::common::Block;
use sdk::ConnectionFile;
use sdk::config_fetch::newest_config;
use sdk::connection::Target;
use sdk::envelope::EnvelopeSigner;
use sdk::participation::AdminClient;
use tokio::time::timeout;

use crate::connect::{lists, tls_for};
use crate::survey::Survey;
use crate::{Failure, consenters, output};

/// A node that does not respond within this time is assumed not to have the channel.
pub(super) const TIMEOUT: Duration = Duration::from_secs(5);

const NEW_BLOCK: &str = "correct the consenters, and recreate the block with ordain genesis";

/// Checks that the nodes in `joining` can safely join using `block`. `file` lists the other known nodes.
pub(crate) async fn check(
    block: &Bytes,
    joining: &[AdminClient],
    file: Option<&ConnectionFile>,
) -> Result<(), Failure> {
    let block = protos::limits::decode::<Block>(block.clone()).ok();
    // The node itself reports invalid blocks.
    let Some(config) = block.as_ref().and_then(|block| Bundle::from_block(block).ok()) else {
        return Ok(());
    };
    for fault in known_good::faults(&config) {
        output::warn(&[plain(&format!(
            "this config could halt peers or orderers: {fault}"
        ))]);
    }
    // A later block belongs to a working channel.
    if block
        .and_then(|block| block.header)
        .is_none_or(|header| header.number > 0)
    {
        return Ok(());
    }
    if config.orderer().consensus_type.kind == SOLO {
        return check_solo(&config, joining, file).await;
    }
    check_identities(&config)?;
    match file {
        Some(file) => check_keys(&config, file).await,
        None => Ok(()),
    }
}

async fn check_solo(
    config: &Bundle,
    joining: &[AdminClient],
    file: Option<&ConnectionFile>,
) -> Result<(), Failure> {
    let channel = config.channel_id();
    let refusal = |what: String| {
        Failure::new(format!(
            "{channel} is a solo channel, {what}: each node would order a separate chain"
        ))
    };
    if joining.len() > 1 {
        return Err(
            refusal(format!("and {} nodes would join it", joining.len())).hint(
                "to use several nodes, create the block with ordain genesis --consensus etcdraft; to join a \
                 single node, select it with -c and --admin",
            ),
        );
    }
    // The node itself reports that it has the channel.
    let Some(file) = file.filter(|_| !joining.is_empty()) else {
        return Ok(());
    };
    if has_channel(&joining[0], channel).await {
        return Ok(());
    }
    let holder = match listed_holder(file, channel).await {
        Some(holder) => Some(holder),
        None => serving_endpoint(config, file).await,
    };
    holder.map_or(Ok(()), |holder| {
        Err(refusal(format!("and {holder} has already joined it")).hint(
            "to add nodes, run ordain config migrate-to-raft, then join them with the newest config block \
             (ordain channel fetch CHANNEL config)",
        ))
    })
}

fn check_identities(config: &Bundle) -> Result<(), Failure> {
    let faults = identity_faults(config);
    if let Some(first) = faults
        .first()
        .filter(|_| count_valid(config, &faults) < quorum(config))
    {
        return Err(never_orders(config, first));
    }
    output::warn(&faults.iter().map(ToString::to_string).collect::<Vec<_>>());
    Ok(())
}

/// Checks the consenters' keys against the running nodes. Applies only to a new channel, because the nodes of an
/// existing channel may have rotated their keys since the genesis block.
async fn check_keys(config: &Bundle, file: &ConnectionFile) -> Result<(), Failure> {
    let nodes = consenters::query_admin_listeners(file).await;
    warn_about_other_addresses(config, file, &nodes);
    let mismatches = nodes.mismatches(config);
    if mismatches.is_empty() || listed_holder(file, config.channel_id()).await.is_some() {
        return Ok(());
    }
    // A single node may replace a lost member of a channel whose other nodes the file does not list.
    if mismatches.len() > 1 && entries(config).len() - mismatches.len() < quorum(config) {
        return Err(never_orders(config, &mismatches[0]));
    }
    output::warn(&mismatches.iter().map(ToString::to_string).collect::<Vec<_>>());
    Ok(())
}

/// Warns if the consenters' addresses differ from those in the connection file. This is not an error, because the nodes
/// may reach each other at different addresses than this host uses, for example in a container network.
fn warn_about_other_addresses(config: &Bundle, file: &ConnectionFile, nodes: &RunningNodes) {
    let entries = entries(config);
    let running = entries.iter().filter(|entry| nodes.of(entry).is_some());
    let unlisted: Vec<_> = running
        .map(address)
        .filter(|address| !lists(file, address))
        .collect();
    if entries.len() > 1 && !unlisted.is_empty() {
        output::warn(&[format!(
            "the block lists consenters at {}, but the connection file has different addresses for these \
             nodes; the channel can only order transactions if the nodes can reach each other at the \
             addresses in the block",
            unlisted.join(", ")
        )]);
    }
}

fn never_orders(config: &Bundle, cause: &dyn std::fmt::Display) -> Failure {
    let channel = config.channel_id();
    Failure::new(format!(
        "channel {channel} could never reach a quorum, so no node has joined it: {cause}"
    ))
    .hint(NEW_BLOCK)
}

pub(super) async fn has_channel(node: &AdminClient, channel: &ChannelId) -> bool {
    matches!(timeout(TIMEOUT, node.info(channel)).await, Ok(Ok(_)))
}

/// Returns a node in the connection file that has the channel.
async fn listed_holder(file: &ConnectionFile, channel: &ChannelId) -> Option<String> {
    let mut reports = Survey::new(file, channel).await.reports().await.nodes.into_iter();
    Some(reports.find(|report| report.info.is_some())?.node)
}

/// Returns an endpoint in `config` that serves the channel to the identity of the connection file.
async fn serving_endpoint(config: &Bundle, file: &ConnectionFile) -> Option<String> {
    let signer = EnvelopeSigner::new(
        Arc::new(file.signing_identity().ok()?),
        config.channel_id().clone(),
    );
    let tls = tls_for(file, config).ok()?;
    for source in config.roster().sources() {
        let serves = async {
            let target = Target {
                address: source.address.clone().into(),
                tls: tls.clone(),
            };
            newest_config(&target.connect().await.ok()?, &signer).await.ok()
        };
        if let Ok(Some(_)) = timeout(TIMEOUT, serves).await {
            return Some(source.address.to_string());
        }
    }
    None
}
