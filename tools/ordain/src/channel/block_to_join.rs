//! Chooses the block that `ordain channel join` sends.
//!
//! A node fetches blocks from the addresses in the block that it joins with. If the consenters of a Raft channel have
//! changed since, it may find none of them; and if that block lists only the node itself, it starts a second chain.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use client::connection_file::ConnectionFile;
use client::participation::{AdminClient, BlockChoice};
use configtx::Bundle;
use configtx::consensus_metadata::{Consenters, consenters_of};
use protos::{ChannelId, SealedBlock};
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::admin_tls;

/// How long another node may delay a join.
const QUERY_TIMEOUT: Duration = Duration::from_secs(3);

type Addresses = BTreeSet<(String, u32)>;

/// Returns the newest config block of the nodes in `file` if `given` is too old to find the consenters, or else `given`.
pub(super) async fn choose(given: Bytes, file: Option<ConnectionFile>) -> Bytes {
    let Some(newest) = replacement(&given, file).await else {
        return given;
    };
    eprintln!(
        "the consenters of the channel have changed: joining with config block {}",
        newest.number()
    );
    newest.bytes().clone()
}

async fn replacement(given: &Bytes, file: Option<ConnectionFile>) -> Option<SealedBlock> {
    let (file, given) = (file?, SealedBlock::from_bytes(given.clone()).ok()?);
    let (channel, known) = raft_consenters(&given)?;
    let mut queries = JoinSet::new();
    for node in timeout(QUERY_TIMEOUT, admins(file)).await.ok()?? {
        let query = newer_config(node, channel.clone(), given.clone());
        queries.spawn(timeout(QUERY_TIMEOUT, query));
    }
    let found = queries
        .join_all()
        .await
        .into_iter()
        .filter_map(|found| found.ok()?);
    let newest = found.max_by_key(SealedBlock::number)?;
    let (_, current) = raft_consenters(&newest)?;
    is_outdated(&known, &current).then_some(newest)
}

async fn admins(file: ConnectionFile) -> Option<Vec<AdminClient>> {
    let admin_tls = admin_tls::of(&file, None).await.ok()?;
    ConnectionFile { admin_tls, ..file }.admins().ok()
}

/// The node's newest config block, if its chain has `given` before that block.
async fn newer_config(node: AdminClient, channel: ChannelId, given: SealedBlock) -> Option<SealedBlock> {
    let newest = node.block(&channel, BlockChoice::Config).await.ok();
    let newest = newest.filter(|newest| newest.number() > given.number())?;
    let same = node
        .block(&channel, BlockChoice::Number(given.number().0))
        .await
        .ok()?;
    (same.hash() == given.hash()).then_some(newest)
}

fn raft_consenters(block: &SealedBlock) -> Option<(ChannelId, Addresses)> {
    let config = Bundle::from_block(&block.decode().ok()?).ok()?;
    let Consenters::Raft(consenters) = consenters_of(config.orderer()).ok()? else {
        return None;
    };
    let addresses = consenters
        .into_iter()
        .map(|consenter| (consenter.host, consenter.port));
    Some((config.channel_id().clone(), addresses.collect()))
}

/// Whether there are new consenters, and at most one known consenter remains: that may be the joining node.
fn is_outdated(known: &Addresses, current: &Addresses) -> bool {
    !current.is_subset(known) && current.intersection(known).count() <= 1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn block_is_outdated_without_two_known_consenters() {
        let at = |ports: &[u32]| ports.iter().map(|port| ("host".to_owned(), *port)).collect();
        for (known, current, expected) in [
            (&[1][..], &[1][..], false),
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
