//! Chooses the block that `ordain channel join` sends.
//!
//! A node fetches blocks from the addresses in its join block. If the consenters of a Raft channel have changed since
//! that block, the node may not find any of them. If the block lists only the node itself, the node starts a second
//! chain.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use configtx::Bundle;
use configtx::block_verify::verify_content;
use configtx::consensus_metadata::{Consenters, consenters_of};
use protos::{ChannelId, SealedBlock};
use sdk::connection_file::ConnectionFile;
use sdk::participation::{AdminClient, BlockChoice};
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::lookup::verified_config::join_block;
use crate::{Failure, admin_tls};

/// Timeout for querying other nodes before a join.
const QUERY_TIMEOUT: Duration = Duration::from_secs(3);

/// The host, port and TLS certificate of each consenter.
type Addresses = BTreeSet<(String, u32, Bytes)>;

/// The newest config block of one node.
#[derive(Debug)]
struct NewestConfig {
    block: SealedBlock,
    /// The consenters' addresses, or `None` if the config is a BFT config or cannot be read.
    consenters: Option<Addresses>,
}

/// If `given` is too old to locate the consenters, returns the newest config block from the nodes in `file`. Otherwise
/// returns `given`.
pub(super) async fn choose(
    given: Bytes,
    path: &Path,
    file: Option<ConnectionFile>,
) -> Result<Bytes, Failure> {
    let Some((file, block)) = file.zip(SealedBlock::from_bytes(given.clone()).ok()) else {
        return Ok(given);
    };
    let chosen = match Box::pin(join_block(&block, path, &file)).await {
        Some(verified) => Some(verified),
        None => from_admins(block.clone(), file).await.transpose()?,
    };
    let Some(newest) = chosen.filter(|chosen| chosen.number() > block.number()) else {
        return Ok(given);
    };
    cli::note!(
        "the consenters of the channel have changed: joining with config block {}",
        newest.number()
    );
    Ok(newest.bytes().clone())
}

/// Asks the admin listeners, for an operator whose identity cannot read the channel.
async fn from_admins(given: SealedBlock, file: ConnectionFile) -> Option<Result<SealedBlock, Failure>> {
    let (channel, known) = raft_consenters(&given)?;
    let mut queries = JoinSet::new();
    for node in timeout(QUERY_TIMEOUT, admins(file)).await.ok()?? {
        let query = newer_config(node, channel.clone(), given.clone());
        queries.spawn(timeout(QUERY_TIMEOUT, query));
    }
    let node_count = queries.len();
    let responses = queries.join_all().await.into_iter();
    let found: Vec<_> = responses.filter_map(|found| found.ok()?).collect();
    select(&known, &found, node_count).transpose()
}

/// Selects a replacement for a join block that lists `known`. The channel may have migrated to BFT, where up to f nodes
/// are Byzantine, so f + 1 nodes must report the block and none may report a BFT config.
fn select(
    known: &Addresses,
    found: &[NewestConfig],
    node_count: usize,
) -> Result<Option<SealedBlock>, Failure> {
    if found.iter().any(|config| config.consenters.is_none()) {
        return Ok(None);
    }
    let needed = node_count.div_ceil(3);
    let is_confirmed = |config: &NewestConfig| {
        let same = |other: &&NewestConfig| other.block.hash() == config.block.hash();
        found.iter().filter(same).count() >= needed
    };
    let best = found
        .iter()
        .max_by_key(|config| (is_confirmed(config), config.block.number()));
    let is_changed = |current: &Addresses| is_outdated(known, current);
    match best.filter(|config| config.consenters.as_ref().is_some_and(is_changed)) {
        None => Ok(None),
        Some(config) if is_confirmed(config) => Ok(Some(config.block.clone())),
        Some(config) => Err(Failure::new(format!(
            "cannot select a join block: config block {} has a different consenter set, but fewer than \
             {needed} of {node_count} nodes report it",
            config.block.number()
        ))
        .hint(
            "start more nodes, or fetch the block from a trusted node with ordain channel fetch CHANNEL \
             config, and pass it with --block",
        )),
    }
}

async fn admins(file: ConnectionFile) -> Option<Vec<AdminClient>> {
    let admin_tls = admin_tls::resolve(&file, None).await.ok()?;
    ConnectionFile { admin_tls, ..file }.admins().ok()
}

/// Returns the node's newest config block, if the node's chain contains `given` at an earlier position.
async fn newer_config(node: AdminClient, channel: ChannelId, given: SealedBlock) -> Option<NewestConfig> {
    let newest = node.block(&channel, BlockChoice::Config).await.ok();
    let newest = newest.filter(|newest| newest.number() > given.number())?;
    let same = node
        .block(&channel, BlockChoice::Number(given.number().0))
        .await
        .ok()?;
    // Blocks are compared by the hash of their header.
    verify_content(&newest.decode().ok()?).ok()?;
    (same.hash() == given.hash()).then(|| NewestConfig {
        consenters: raft_consenters(&newest).map(|(_, consenters)| consenters),
        block: newest,
    })
}

fn raft_consenters(block: &SealedBlock) -> Option<(ChannelId, Addresses)> {
    let config = Bundle::from_block(&block.decode().ok()?).ok()?;
    let consenters = match consenters_of(config.orderer()).ok()? {
        Consenters::Raft(consenters) => consenters,
        Consenters::Solo => Vec::new(), // the channel may have migrated to Raft in the meantime
        Consenters::Bft(_) => return None,
    };
    let addresses = consenters
        .into_iter()
        .map(|consenter| (consenter.host, consenter.port, consenter.server_tls_cert));
    Some((config.channel_id().clone(), addresses.collect()))
}

/// Whether there are new consenters and at most one known consenter remains. The remaining consenter may be the joining
/// node itself.
fn is_outdated(known: &Addresses, current: &Addresses) -> bool {
    !current.is_subset(known) && current.intersection(known).count() <= 1
}

#[cfg(test)]
mod tests {
    use protos::{BlockNumber, block};

    use super::*;

    fn at(ports: &[u32]) -> Addresses {
        ports
            .iter()
            .map(|port| ("host".to_owned(), *port, Bytes::new()))
            .collect()
    }

    /// Returns the number of the block that replaces a join block listing only consenter 1, given these reports.
    fn selected(reports: &[(u64, Option<&[u32]>)], node_count: usize) -> Result<Option<u64>, Failure> {
        let report = |(number, ports): &(u64, Option<&[u32]>)| {
            let block = block::next(
                BlockNumber(*number),
                &[0; 32],
                vec![Bytes::from_static(b"config")],
            );
            NewestConfig {
                block: SealedBlock::seal(&block).unwrap(),
                consenters: ports.map(at),
            }
        };
        let found: Vec<_> = reports.iter().map(report).collect();
        Ok(select(&at(&[1]), &found, node_count)?.map(|block| block.number().0))
    }

    #[test]
    fn one_of_four_nodes_cannot_choose_the_block() {
        let (real, forged) = ((5, Some(&[1, 2, 3, 4][..])), (99, Some(&[7, 8][..])));
        assert_eq!(selected(&[real, forged, real], 4).unwrap(), Some(5));
        assert_eq!(selected(&[forged, (6, None)], 4).unwrap(), None);
        let refused = selected(&[forged], 4).unwrap_err();
        assert!(
            format!("{refused:?}").contains("fewer than 2 of 4"),
            "{refused:?}"
        );
    }

    #[test]
    fn one_of_three_nodes_suffices() {
        assert_eq!(selected(&[(5, Some(&[1, 2, 3]))], 3).unwrap(), Some(5));
        assert_eq!(selected(&[(5, Some(&[1]))], 3).unwrap(), None);
    }

    #[test]
    fn block_is_outdated_without_two_known_consenters_left() {
        for (known, current, expected) in [
            (&[1][..], &[1][..], false),
            (&[], &[], false),
            (&[], &[1], true),
            (&[1], &[1, 2, 3], true),
            (&[1, 2, 3], &[3], false),
            (&[1, 2, 3], &[2, 3, 4], false),
            (&[1, 2, 3], &[3, 4, 5], true),
            (&[1, 2, 3], &[4, 5], true),
        ] {
            assert_eq!(
                is_outdated(&at(known), &at(current)),
                expected,
                "{known:?}, {current:?}"
            );
        }
    }
}
