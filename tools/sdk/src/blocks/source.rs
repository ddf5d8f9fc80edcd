//! Reads unverified blocks from several orderers or peers, and continues with the next node when one fails.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use protos::{ChannelId, SealedBlock};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use crate::Backoff;
use crate::connection::{Address, ConnectError, Connection, Target};
use crate::deliver::{BlockReader, DeliverError, DeliverService, DeliverStream, Position, Resume, Seek};
use crate::envelope::EnvelopeSigner;

/// Timeout for requesting a node's newest block.
const TIP_TIMEOUT: Duration = Duration::from_secs(5);
/// Delays between rounds in which all nodes failed.
const ROUND_BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_millis(500));

/// An error reading a block from one node.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// The node cannot be reached.
    #[error(transparent)]
    Connect(#[from] ConnectError),
    /// The request failed.
    #[error(transparent)]
    Deliver(#[from] DeliverError),
}

impl ReadError {
    /// Whether the node lacks the block or the channel.
    pub fn is_not_found(&self) -> bool {
        matches!(self, Self::Deliver(DeliverError::Refused { status: 404 }))
    }

    /// Whether the same request may succeed later.
    pub fn is_transient(&self) -> bool {
        use DeliverError::{Broken, Refused};
        matches!(
            self,
            Self::Connect(_) | Self::Deliver(Broken { .. } | Refused { status: 503 })
        )
    }
}

/// The index and error of each node that was queried.
pub type ReadErrors = Vec<(usize, ReadError)>;

/// The state of a node's chain. Nodes with a greater tip are preferred for reading.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Tip {
    /// Whether the node is ordering the channel or is a peer. Other nodes may be missing blocks.
    pub is_fresh: bool,
    /// The number of blocks.
    pub height: u64,
}

/// The timeouts of a [`FailoverStream`].
#[derive(Clone, Copy, Debug)]
pub struct Timeouts {
    /// Time without a block after which a node is considered failed.
    pub block: Duration,
    /// How long to retry after all nodes have failed. With zero, each node is asked once.
    pub retry: Duration,
}

/// The nodes that deliver a channel. Clones share the connections and the preferred node.
#[derive(Clone, Debug)]
pub struct BlockSource {
    nodes: Arc<[(Target, Mutex<Option<Connection>>)]>,
    preferred: Arc<AtomicUsize>,
    signer: EnvelopeSigner,
    service: DeliverService,
}

impl BlockSource {
    /// Creates a block source without connecting. The `node` argument of each method is an index into `targets`; the
    /// methods panic if the index is out of range.
    pub fn new(targets: &[Target], signer: EnvelopeSigner, service: DeliverService) -> Self {
        Self {
            nodes: targets
                .iter()
                .map(|target| (target.clone(), Mutex::default()))
                .collect(),
            preferred: Arc::default(),
            signer,
            service,
        }
    }

    /// Returns a source for other targets, which keeps the connections and the preference of the remaining addresses.
    #[must_use]
    pub fn with_targets(&self, targets: &[Target]) -> Self {
        let mut next = Self::new(targets, self.signer.clone(), self.service);
        if targets.len() == self.nodes.len() {
            next.preferred = Arc::clone(&self.preferred);
        }
        for (node, target) in targets.iter().enumerate() {
            if let Some(old) = self
                .nodes_from(0)
                .find(|old| *self.address(*old) == target.address)
            {
                next.cached(node).clone_from(&self.cached(old));
                if old == self.preferred() {
                    next.prefer(node);
                }
            }
        }
        next
    }

    /// The channel.
    pub fn channel(&self) -> &ChannelId {
        self.signer.channel()
    }

    /// The address of a node.
    pub fn address(&self, node: usize) -> &Address {
        &self.nodes[node].0.address
    }

    /// Returns the node that is tried first.
    pub fn preferred(&self) -> usize {
        self.preferred.load(Ordering::Relaxed)
    }

    /// Makes subsequent requests try `node` first.
    pub fn prefer(&self, node: usize) {
        self.preferred.store(node, Ordering::Relaxed);
    }

    /// Returns all nodes in turn, beginning with `first`.
    pub fn nodes_from(&self, first: usize) -> impl Iterator<Item = usize> + use<> {
        (first..self.nodes.len()).chain(0..first)
    }

    /// Connects to a node, unless there is a connection already.
    pub async fn connect(&self, node: usize) -> Result<Connection, ConnectError> {
        if let Some(connection) = self.cached(node).clone() {
            return Ok(connection);
        }
        let connection = self.nodes[node].0.connect().await?;
        Ok(self.cached(node).insert(connection).clone())
    }

    fn cached(&self, node: usize) -> MutexGuard<'_, Option<Connection>> {
        self.nodes[node].1.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns a reader for one node, without failover.
    pub async fn reader(&self, node: usize) -> Result<BlockReader, ConnectError> {
        let connection = self.connect(node).await?;
        Ok(BlockReader::new(connection, self.signer.clone(), self.service))
    }

    /// Asks a node for its newest block.
    pub async fn tip(&self, node: usize) -> Result<Tip, ReadError> {
        let reader = self.reader(node).await?;
        let mut seek = Seek {
            headers_only: true,
            ..Seek::one(Position::Newest)
        };
        let mut newest = reader.one(seek, TIP_TIMEOUT).await;
        if matches!(newest, Err(DeliverError::Refused { status: 503 })) {
            seek.best_effort = true;
            newest = reader.one(seek, TIP_TIMEOUT).await;
        }
        Ok(Tip {
            is_fresh: !seek.best_effort,
            height: newest.map_err(|error| self.failed(node, error))?.height().0,
        })
    }

    /// Drops a broken connection, so that the next attempt reports why the node cannot be reached.
    fn failed(&self, node: usize, error: DeliverError) -> ReadError {
        if matches!(error, DeliverError::Broken { .. }) {
            *self.cached(node) = None;
        }
        error.into()
    }

    /// Queries all nodes and returns the node with the greatest tip. Waits at most `timeout` in total, and at most
    /// `grace` after a node has reported a fresh tip.
    pub async fn best_tip(&self, timeout: Duration, grace: Duration) -> Result<(Tip, usize), ReadErrors> {
        let ask = |node| {
            let source = self.clone();
            async move { (node, source.tip(node).await) }
        };
        let mut responses: JoinSet<_> = self.nodes_from(0).map(ask).collect();
        let (mut best, mut errors, mut deadline) = (None, Vec::new(), Instant::now() + timeout);
        while let Ok(Some(Ok((node, response)))) = timeout_at(deadline, responses.join_next()).await {
            match response {
                Ok(tip) => {
                    best = best.max(Some((tip, node)));
                    if tip.is_fresh {
                        deadline = deadline.min(Instant::now() + grace);
                    }
                }
                Err(error) => errors.push((node, error)),
            }
        }
        best.ok_or(errors)
    }

    /// Prepares a stream that begins at the preferred node.
    pub fn stream(&self, seek: Seek, timeouts: Timeouts) -> FailoverStream {
        FailoverStream {
            source: self.clone(),
            node: self.preferred(),
            seek,
            timeouts,
            open: None,
        }
    }
}

/// A stream of consecutive blocks that fails over between the nodes in a [`BlockSource`].
#[derive(Debug)]
pub struct FailoverStream {
    source: BlockSource,
    node: usize,
    /// The remaining range, starting at the next block.
    seek: Seek,
    timeouts: Timeouts,
    open: Option<DeliverStream>,
}

impl FailoverStream {
    /// The node that delivered the last block.
    pub fn node(&self) -> usize {
        self.node
    }

    /// Receives the next block. The caller must not read beyond the end of the range.
    ///
    /// # Errors
    /// Returns the errors from the last round, starting with the error from [`node`](Self::node).
    pub async fn next(&mut self) -> Result<SealedBlock, ReadErrors> {
        let (mut backoff, mut failing_since) = (ROUND_BACKOFF, None);
        loop {
            let mut errors = Vec::new();
            for node in self.source.nodes_from(self.node) {
                match self.receive(node).await {
                    Ok(block) => return Ok(block),
                    Err(error) => errors.push((node, error)),
                }
            }
            // For a bounded range, retry only if the current node's error is transient.
            let awaited = if self.seek.stop.is_some() { 1 } else { errors.len() };
            let may_recover = errors.iter().take(awaited).any(|(_, error)| error.is_transient());
            if !may_recover || failing_since.get_or_insert_with(Instant::now).elapsed() >= self.timeouts.retry
            {
                return Err(errors);
            }
            backoff.wait().await;
        }
    }

    async fn receive(&mut self, node: usize) -> Result<SealedBlock, ReadError> {
        let mut stream = match self.open.take() {
            Some(stream) => stream,
            None => self.source.reader(node).await?.stream(self.seek, Resume::NEVER),
        };
        let block = stream.next_within(self.timeouts.block).await;
        let block = block.map_err(|error| self.source.failed(node, error))?;
        self.seek.start = Position::Number(block.number().next());
        (self.node, self.open) = (node, Some(stream));
        Ok(block)
    }
}

#[cfg(test)]
mod tests {
    use fakeorderer::{FakeOrderer, Faults};
    use protos::BlockNumber;

    use super::*;
    use crate::fake_orderer::{signer, target};

    const ONCE: Timeouts = Timeouts {
        block: Duration::from_millis(500),
        retry: Duration::ZERO,
    };

    /// Creates nodes with the given faults, sharing a chain of 8 blocks.
    async fn source(faults: &[Faults]) -> BlockSource {
        let (chain, mut targets) = (FakeOrderer::start(Faults::default(), 8, None).await.0, Vec::new());
        for faults in faults {
            targets.push(target(chain.start_replica(*faults).await.1));
        }
        BlockSource::new(&targets, signer(), DeliverService::Orderer)
    }

    #[tokio::test]
    async fn stream_continues_after_a_break_a_gap_and_a_stall() {
        let mut faults = [Faults::default(); 4];
        faults[0].break_deliver_after = Some(3);
        faults[1].pruned_below = Some(6);
        faults[2].height_max = Some(5);
        let source = source(&faults).await;
        let mut stream = source.stream(Seek::follow(Position::Oldest), ONCE);
        for number in 0..8 {
            assert_eq!(stream.next().await.unwrap().number(), BlockNumber(number));
        }
        assert_eq!(stream.node(), 3);
    }

    #[tokio::test]
    async fn block_missing_everywhere_fails_without_retries() {
        let mut faults = [Faults::default(); 2];
        (faults[0].pruned, faults[1].pruned) = (Some(3), Some(3));
        let (source, retry) = (source(&faults).await, Duration::MAX);
        source.prefer(1);
        let mut stream = source.stream(
            Seek::one(Position::Number(BlockNumber(3))),
            Timeouts { retry, ..ONCE },
        );
        let errors = stream.next().await.unwrap_err();
        let nodes: Vec<_> = errors
            .iter()
            .map(|(node, error)| (*node, error.is_not_found()))
            .collect();
        assert_eq!(nodes, [(1, true), (0, true)]);
    }
}
