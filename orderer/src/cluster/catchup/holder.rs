//! Finds other orderers that serve a range of blocks, before this node deletes its own copy.

use std::collections::BTreeSet;
use std::sync::Arc;

use configtx::{Bundle, bft};
use consensus::Requirements;
use protos::BlockNumber;
use protos::block::Hash;

use super::endpoints::{Endpoint, endpoint_of, endpoints};
use super::link::{Link, next, with_timeout};
use super::plan::SourceError;
use super::puller::Puller;

/// A range of consecutive blocks.
#[derive(Debug)]
pub struct BlockRange {
    /// Identifies the channel and its orderers.
    pub config: Arc<Bundle>,
    pub first: BlockNumber,
    /// Number and header hash of the last block.
    pub last: (BlockNumber, Hash),
}

/// Returns the addresses of consenters that serve the blocks: one, or f + 1 under BFT. Returns `None` if there are too
/// few. A channel without consenters relies on the nodes at its endpoints.
pub async fn find(puller: Arc<Puller>, wanted: BlockRange) -> Option<String> {
    let config = &wanted.config;
    let members = puller.members(config);
    let consenters: Vec<_> = members
        .iter()
        .filter_map(|member| endpoint_of(member, config))
        .collect();
    if !Requirements::for_config(config).signature_quorum {
        let candidates = if members.is_empty() {
            puller.sources(config)
        } else {
            consenters
        };
        return find_among(&puller, candidates, &wanted, 1).await;
    }
    let needed = bft::faulty_max(config.roster().entries().len()) + 1;
    // Each list has at most one address per consenter. They are counted separately, since one node may be in both with
    // different addresses and certificates.
    if let Some(found) = find_among(&puller, endpoints(config), &wanted, needed).await {
        return Some(found);
    }
    find_among(&puller, consenters, &wanted, needed).await
}

/// Returns the first `needed` orderers that send all headers. Every header is requested because an orderer that has
/// pruned the range still retains some of them.
async fn find_among(
    puller: &Arc<Puller>,
    candidates: Vec<Endpoint>,
    wanted: &BlockRange,
    needed: usize,
) -> Option<String> {
    let (mut holders, mut certificates) = (Vec::new(), BTreeSet::new());
    for endpoint in candidates {
        let link =
            Link::new(Arc::clone(puller), endpoint, wanted.config.channel_id().clone()).under(&wanted.config);
        if !matches!(serves(&link, wanted).await, Ok(true)) {
            continue;
        }
        // A node with two addresses counts once.
        let shown = with_timeout(link.pull_timeout(), link.certificate()).await;
        if shown.is_ok_and(|shown| shown.is_none_or(|shown| certificates.insert(shown))) {
            holders.push(link.endpoint().address.to_string());
        }
        if holders.len() == needed {
            return Some(holders.join(", "));
        }
    }
    None
}

async fn serves(link: &Link, wanted: &BlockRange) -> Result<bool, SourceError> {
    let ((last, hash), time) = (wanted.last, link.pull_timeout());
    let mut headers = with_timeout(time, link.headers(wanted.first, last)).await?;
    let mut previous: Option<Hash> = None;
    for _ in wanted.first.0..=last.0 {
        let block = with_timeout(time, next(&mut headers)).await?;
        let block = block.ok_or(SourceError::EndedEarly)?;
        if previous.is_some_and(|previous| block.previous_hash() != previous) {
            return Ok(false);
        }
        previous = Some(*block.hash());
    }
    Ok(previous == Some(hash))
}
