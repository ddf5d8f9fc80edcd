//! Resolves an outcome by reading the blocks (`docs/spec/idempotent.md`).

use std::sync::Arc;
use std::time::Duration;

use configtx::bft;
use protos::idempotent::Position;
use protos::{BlockNumber, Height};
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::Prepared;
use super::attempt::overlapping_quorum;
use crate::Error;
use crate::blocks::{Blocks, FirstBlock, Signatures};
use crate::channel::{Channel, NodeError, StaleReads};
use crate::consensus::Consensus;

/// How long the remaining orderers are awaited once enough have reported their heights.
const GRACE: Duration = Duration::from_millis(500);
/// Concurrent searches of one client. Each has a connection to every orderer, and buffers blocks. By default, a Fabric
/// orderer has 100 streams of blocks for all its peers and clients.
const SEARCHES_MAX: usize = 8;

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

/// Returns the height that includes every committed block (`docs/spec/clients.md`, "The end of a channel"). Without BFT,
/// the orderer `node` must respond.
pub(crate) async fn end_height(channel: &Arc<Channel>, node: usize) -> Result<u64, NodeError> {
    match channel.certain_consensus().await? {
        Consensus::Bft { consenters } => {
            // One member could hide that the channel has grown.
            let witnesses = channel.faulty_max() + 1;
            agreed_end(consenters, |needed| heights(channel, needed.max(witnesses))).await
        }
        Consensus::CrashTolerant => {
            let own = channel.height(node, false, None).await?;
            Ok(heights(channel, 1)
                .await
                .into_iter()
                .flatten()
                .fold(own, u64::max))
        }
    }
}

/// `heights` returns the current heights of at least that many BFT members, in ascending order.
async fn agreed_end<F>(members: usize, mut heights: impl FnMut(usize) -> F) -> Result<u64, NodeError>
where
    F: Future<Output = Result<Vec<u64>, NodeError>>,
{
    let (faulty, quorum) = (bft::faulty_max(members), bft::quorum(members));
    let mut found = heights(quorum).await?;
    loop {
        let end = found[(found.len() - faulty).max(quorum) - 1];
        // A reader would wait for ever for a block that a faulty member has invented.
        let confirms = |heights: &[u64]| heights[heights.len() - 1 - faulty] >= end;
        if confirms(&found) || confirms(&heights(quorum).await?) {
            return Ok(end);
        }
        // Slower members can outvote that member. The responses of all members always confirm their end.
        found = heights(found.len() + 1).await?;
    }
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
    let cause = last.map_or_default(|error| format!(": {error}"));
    NodeError::Temporary(format!("too few orderers reported their height{cause}"))
}

/// Bounds the searches in flight.
#[derive(Debug)]
pub(super) struct Searches {
    channel: Arc<Channel>,
    permits: Semaphore,
    /// Changes with each block that any search has read.
    progress: watch::Sender<()>,
}

impl Searches {
    pub(super) fn new(channel: Arc<Channel>) -> Self {
        Self {
            channel,
            permits: Semaphore::new(SEARCHES_MAX),
            progress: watch::Sender::default(),
        }
    }

    /// Searches the verified blocks from the transaction's height to below `end`. Raises that height past each block that
    /// lacks the transaction, so that it stays true after an error. `time_limit` bounds the time without progress.
    pub(super) async fn find(
        &self,
        transaction: &mut Prepared,
        end: impl Future<Output = Result<Height, Error>>,
        time_limit: Duration,
    ) -> Result<Option<Position>, Error> {
        let start = async {
            let permit = self.permits.acquire().await;
            let end = end.await?;
            if transaction.height >= end {
                return Ok(None);
            }
            let first = FirstBlock::Number(BlockNumber(transaction.height.0));
            let blocks = Blocks::open(
                Arc::clone(&self.channel),
                first,
                StaleReads::Never,
                Signatures::OfLastBlock,
            )
            .await;
            blocks.map(|blocks| Some((permit, blocks, end)))
        };
        let started = tokio::select! {
            biased;
            started = Box::pin(start) => started,
            () = self.stalled(time_limit) => Err(Error::Unavailable { reason: "timed out waiting for the orderers".to_owned() }),
        };
        let Some((_permit, mut blocks, end)) = started? else {
            return Ok(None);
        };
        // Allows for a failover. A faulty orderer may have reported a block that does not exist.
        let time_limit = time_limit.min(self.channel.options.silence.saturating_mul(3));
        self.scan(&mut blocks, transaction, end, time_limit).await
    }

    /// Returns once no search has read a block for `time_limit`.
    async fn stalled(&self, time_limit: Duration) {
        let mut progress = self.progress.subscribe();
        loop {
            sleep(time_limit).await;
            if !progress.borrow_and_update().has_changed() {
                return;
            }
        }
    }

    async fn scan(
        &self,
        blocks: &mut Blocks,
        transaction: &mut Prepared,
        end: Height,
        time_limit: Duration,
    ) -> Result<Option<Position>, Error> {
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
            self.progress.send_replace(());
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use futures_util::future::join_all;

    use super::*;
    use crate::fake_orderer::connection_file;
    use crate::{Client, Options};

    #[derive(serde::Deserialize)]
    struct EndCase {
        name: String,
        members: usize,
        heights: Vec<u64>,
        later: Vec<u64>,
        end: Option<u64>,
    }

    #[tokio::test]
    async fn shared_heights_give_the_expected_end() {
        let cases = include_str!("../../../../tests/vectors/reading/ends.json");
        for case in serde_json::from_str::<Vec<EndCase>>(cases).unwrap() {
            let mut responses = std::iter::once(case.heights).chain(std::iter::repeat(case.later));
            let ask = |needed| {
                let found = responses.next().filter(|found| found.len() >= needed);
                std::future::ready(found.ok_or_else(|| too_few(None)))
            };
            assert_eq!(
                agreed_end(case.members, ask).await.ok(),
                case.end,
                "{}",
                case.name
            );
        }
    }

    #[tokio::test(start_paused = true)]
    async fn searches_are_bounded_and_time_out_without_progress() {
        let folder = tempfile::tempdir().unwrap();
        let file = connection_file(folder.path(), ([127, 0, 0, 1], 1).into());
        let client = Client::new(&file, Options::default()).unwrap();
        let searches = Searches::new(Arc::clone(&client.current().channel));
        let envelope = client.signer().transaction("a".into()).bytes;
        let started = Cell::new(0);
        let search = async || {
            let mut transaction = Prepared::new(envelope.clone(), Height(1)).unwrap();
            let end = async {
                started.set(started.get() + 1);
                std::future::pending().await
            };
            searches.find(&mut transaction, end, 2 * GRACE).await
        };
        let mut all = join_all((0..2 * SEARCHES_MAX).map(|_| search()));
        for _ in 0..4 {
            timeout(GRACE, &mut all).await.unwrap_err();
            searches.progress.send_replace(());
        }
        assert_eq!(started.get(), SEARCHES_MAX);
        assert!(all.await.iter().all(Result::is_err));
    }
}
