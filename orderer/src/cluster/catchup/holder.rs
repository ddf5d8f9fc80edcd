//! Finds another orderer that serves some blocks, before this node deletes them.

use std::sync::Arc;

use configtx::Bundle;
use protos::BlockNumber;
use protos::block::Hash;

use super::link::{Link, next, within};
use super::plan::SourceError;
use super::puller::Puller;

/// Blocks in a row.
#[derive(Debug)]
pub struct BlockRange {
    /// Names the channel and its orderers.
    pub config: Arc<Bundle>,
    pub first: BlockNumber,
    /// The last one, and the hash of its header.
    pub last: (BlockNumber, Hash),
}

/// The address of the first orderer that sends all their headers. It is asked for each: one that has pruned them still has some.
pub async fn find(puller: Arc<Puller>, wanted: BlockRange) -> Option<String> {
    for endpoint in puller.sources(&wanted.config) {
        let link = Link::new(Arc::clone(&puller), endpoint, wanted.config.channel_id().clone());
        if serves(&link, &wanted).await == Ok(true) {
            return Some(link.endpoint().address.to_string());
        }
    }
    None
}

async fn serves(link: &Link, wanted: &BlockRange) -> Result<bool, SourceError> {
    let ((last, hash), time) = (wanted.last, link.pull_timeout());
    let mut headers = within(time, link.headers(wanted.first, last)).await?;
    let mut previous: Option<Hash> = None;
    for _ in wanted.first.0..=last.0 {
        let block = within(time, next(&mut headers)).await?;
        let block = block.ok_or(SourceError::EndedEarly)?;
        if previous.is_some_and(|previous| block.previous_hash() != previous) {
            return Ok(false);
        }
        previous = Some(*block.hash());
    }
    Ok(previous == Some(hash))
}
