//! Refuses a join with the genesis block that would order a channel again from its start, as after a lost disk.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use configtx::Bundle;
use configtx::validator::consenters::{address, entries, quorum};
use futures::future::join_all;
use protos::SealedBlock;
use protos::wire::common::Consenter;
use sdk::ConnectionFile;
use sdk::connection::Target;
use sdk::deliver::Position;
use sdk::participation::AdminClient;
use tokio::time::timeout;

use super::checks::{TIMEOUT, has_channel};
use crate::Failure;
use crate::config_block::{config_in_block, read_block};
use crate::connect::{is_same_address, sdk_client, tls_for};
use crate::consenters::is_same_node;
use crate::lookup::history::fetch;
use crate::quorum::reports::Report;
use crate::survey::Survey;

/// Fails if `block`, which was read from `path`, is the genesis block of a channel that is known to have had more blocks,
/// no reachable consenter has more blocks, and the nodes in `joining` would complete a quorum without them.
pub(crate) async fn refuse(
    block: &Bytes,
    path: &Path,
    joining: &[AdminClient],
    file: &ConnectionFile,
) -> Result<(), Failure> {
    // The node itself reports invalid blocks.
    let Some(block) = SealedBlock::from_bytes(block.clone())
        .ok()
        .filter(|block| block.number().0 == 0)
    else {
        return Ok(());
    };
    let Ok(genesis) = config_in_block(&block) else {
        return Ok(());
    };
    let (channel, file) = (
        genesis.channel_id(),
        file.for_channel(genesis.channel_id().as_str()),
    );
    let mut copies: Vec<_> = file.genesis.iter().cloned().chain([path.to_owned()]).collect();
    copies.retain(|copy| read_block(copy).is_ok_and(|copy| copy.hash() == block.hash()));
    let saved = |copy: PathBuf| Some((later_config(&file, &copy, &genesis)?, copy));
    let Some((later, copy)) = copies.into_iter().find_map(saved) else {
        return Ok(());
    };
    let starting = join_all(joining.iter().map(|node| would_start(node, &genesis))).await;
    let starting = starting.into_iter().filter(|starts| *starts).count();
    let heights = consenter_heights(&file, &genesis, &later).await;
    if !starts_second_chain(starting, &heights, quorum(&genesis)) {
        return Ok(());
    }
    let saved = copy.with_added_extension("latest");
    Err(Failure::new(format!(
        "joining with the genesis block would start a second chain of {channel}: {} has a later config (sequence {}), \
         but no reachable node serves the channel's blocks",
        saved.display(),
        later.sequence()
    ))
    .hint(format!(
        "mount the nodes' disks, start a node that has the blocks, or follow \
         docs/operating/recover.md#restoring-all-members-from-a-backup. To abandon all blocks and start over, delete {} \
         and repeat the command",
        saved.display()
    )))
}

/// `heights` belong to the consenters that have the channel. Those with only the genesis block vote with the `starting` ones.
fn starts_second_chain(starting: usize, heights: &[u64], quorum: usize) -> bool {
    starting > 0 && heights.iter().all(|height| *height <= 1) && starting + heights.len() >= quorum
}

/// Returns the config that clients have saved beside the genesis block at `path`, if it is a later one.
fn later_config(file: &ConnectionFile, path: &Path, genesis: &Bundle) -> Option<Arc<Bundle>> {
    let file = ConnectionFile {
        genesis: Some(path.to_owned()),
        ..file.clone()
    };
    let saved = sdk_client(&file).ok()?.starting_config()?;
    (saved.sequence() > genesis.sequence()).then_some(saved)
}

/// Whether the node would join as a consenter of `genesis`. A node that does not report its keys may be one, and any node
/// orders a solo channel.
async fn would_start(node: &AdminClient, genesis: &Bundle) -> bool {
    if has_channel(node, genesis.channel_id()).await {
        return false;
    }
    let (Ok(Ok(keys)), consenters) = (timeout(TIMEOUT, node.keys()).await, entries(genesis)) else {
        return true;
    };
    let own = Consenter {
        identity: keys.enrolment.into(),
        server_tls_cert: keys.server_in_use.unwrap_or_default().into(),
        ..Consenter::default()
    };
    consenters.is_empty() || consenters.iter().any(|entry| is_same_node(entry, &own))
}

/// Returns the heights of the reachable consenters, from their listeners or else through Deliver.
async fn consenter_heights(file: &ConnectionFile, genesis: &Bundle, later: &Bundle) -> Vec<u64> {
    let reports = Survey::new(file, genesis.channel_id()).await.reports().await;
    let mut others: BTreeSet<_> = [entries(genesis), entries(later)]
        .iter()
        .flatten()
        .map(address)
        .collect();
    let endpoints = later
        .roster()
        .sources()
        .into_iter()
        .map(|source| source.address.to_string());
    for node in endpoints.chain(file.orderers.iter().map(|node| node.address.clone())) {
        if !others.iter().any(|known| is_same_address(known, &node)) {
            others.insert(node);
        }
    }
    others.retain(|node| reports.of_node(node).is_none());
    let height = async |node: &String| {
        let (address, tls) = (node.parse().ok()?, tls_for(file, later).ok()?);
        let connection = Target { address, tls }.connect().await.ok()?;
        let newest = fetch(&connection, &file.signer().ok()?, Position::Newest, true).await;
        Some(newest.ok()?.number().0.saturating_add(1))
    };
    let delivered = join_all(others.iter().map(|node| timeout(TIMEOUT, height(node)))).await;
    let reported = reports.nodes.iter().filter(|report| report.role.is_consenter());
    let reported = reported.map(Report::height);
    reported
        .chain(delivered.into_iter().flatten().flatten())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn second_chain_needs_a_quorum_without_the_blocks() {
        for (case, starting, heights, quorum, expected) in [
            ("a sole node", 1, &[][..], 1, true),
            ("all three nodes", 3, &[], 2, true),
            ("one of two or three", 1, &[], 2, false),
            ("the second of three", 1, &[1], 2, true),
            ("another node has the blocks", 2, &[9], 2, false),
            ("a follower, or a repeated command", 0, &[1], 1, false),
        ] {
            assert_eq!(starts_second_chain(starting, heights, quorum), expected, "{case}");
        }
    }
}
