//! Resolves an outcome by reading the blocks (`docs/spec/idempotent.md`).

use std::sync::Arc;
use std::time::Duration;

use protos::idempotent::Position;
use protos::{BlockNumber, Height};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout, timeout_at};

use super::Prepared;
use super::attempt::overlapping_quorum;
use crate::Error;
use crate::blocks::{Blocks, FirstBlock};
use crate::channel::{Channel, NodeError, StaleReads};

/// How long the remaining orderers are awaited once enough have reported their heights.
const GRACE: Duration = Duration::from_millis(500);

/// Returns a height that a correct orderer has reached.
pub(super) async fn reached_height(channel: &Arc<Channel>, faulty: usize) -> Result<Height, Error> {
    let heights = heights(channel, 2 * faulty + 1).await?;
    Ok(Height(heights[heights.len() - 1 - faulty]))
}

/// Returns a height that a quorum has not passed. The blocks below it include the config under which a correct member of
/// any other quorum has refused an envelope.
pub(super) async fn covering_height(channel: &Arc<Channel>, faulty: usize) -> Result<Height, Error> {
    let quorum = overlapping_quorum(channel.distinct_nodes().count(), faulty);
    Ok(Height(heights(channel, quorum).await?[quorum - 1]))
}

/// Returns the heights of at least `needed` orderers that are ordering the channel, in ascending order.
async fn heights(channel: &Arc<Channel>, needed: usize) -> Result<Vec<u64>, NodeError> {
    let mut requests = JoinSet::new();
    for node in channel.distinct_nodes() {
        let channel = Arc::clone(channel);
        requests.spawn(async move { channel.height(node, false, None).await });
    }
    let listed = requests.len();
    let mut heights = Vec::new();
    let mut errors = Vec::new();
    // Each request has its own timeouts.
    while heights.len() < needed {
        match requests.join_next().await {
            Some(Ok(Ok(height))) => heights.push(height),
            Some(Ok(Err(error))) => errors.push(error),
            Some(Err(_)) | None => return Err(too_few(errors.last())),
        }
        let is_refusal = |error: &NodeError| matches!(error, NodeError::Refused { .. });
        if errors.iter().filter(|error| is_refusal(error)).count() > listed / 2 {
            let refusal = errors.into_iter().find(is_refusal);
            return Err(refusal.unwrap_or_else(|| too_few(None)));
        }
    }
    let deadline = Instant::now() + GRACE;
    while let Ok(Some(Ok(response))) = timeout_at(deadline, requests.join_next()).await {
        heights.extend(response.ok());
    }
    heights.sort_unstable();
    Ok(heights)
}

fn too_few(last: Option<&NodeError>) -> NodeError {
    let cause = last.map(|error| format!(": {error}")).unwrap_or_default();
    NodeError::Temporary(format!("too few orderers reported their height{cause}"))
}

/// Searches the verified blocks from the transaction's height to below `end`. Raises that height past each block that
/// lacks the transaction, so that it stays true after an error.
pub(super) async fn find(
    channel: &Arc<Channel>,
    transaction: &mut Prepared,
    end: Height,
) -> Result<Option<Position>, Error> {
    if transaction.height >= end {
        return Ok(None);
    }
    let first = FirstBlock::Number(BlockNumber(transaction.height.0));
    let mut blocks = Blocks::open(Arc::clone(channel), first, StaleReads::Never).await?;
    // Allows for a failover. A faulty orderer may have reported a block that does not exist.
    let time_limit = channel.options.silence.saturating_mul(3);
    while transaction.height < end {
        let next = timeout(time_limit, blocks.next()).await.unwrap_or(Ok(None))?;
        let block = next.ok_or_else(|| Error::Unavailable {
            reason: format!("timed out waiting for block {}", transaction.height.0),
        })?;
        let decoded = block.decode().map_err(|error| Error::Untrusted {
            reason: error.to_string(),
        })?;
        let entries = decoded.data.unwrap_or_default().data;
        if let Some((index, _)) = (0..).zip(&entries).find(|(_, entry)| transaction.matches(entry)) {
            return Ok(Some(Position::new(block.number(), index)));
        }
        transaction.height = Height::of_tip(block.number());
    }
    Ok(None)
}
