//! Fetches missing blocks from other orderers.

use std::sync::Arc;

use futures::future::{BoxFuture, FutureExt as _};
use protos::block::Hash;
use protos::wire::common::Block;
use protos::{BlockNumber, Height};

use crate::lifecycle::panicked;
use crate::member::Member;
use crate::support::{BlockReadError, ConsenterSupport, WriteError, find_block};

/// Fetches a channel's blocks from other orderers. Blocks are verified, since orderers may be Byzantine.
pub trait BlockSource: Send + Sync {
    /// Returns the heights that other orderers report within the pull timeout. Queries `consenters` at their cluster
    /// addresses, and all orderers at their client endpoints.
    fn heights(&self, consenters: Vec<Member>) -> BoxFuture<'static, Heights>;

    /// Returns the header hashes of block 1 as served by other orderers. Each block is verified against the genesis
    /// config, which is the current config.
    fn first_blocks(&self) -> BoxFuture<'static, Vec<Hash>>;

    /// Fetches missing blocks up to `through`, verifies each against the preceding config, and appends them unmodified.
    /// Completes when `through` is durable and all fetched configs are applied, or immediately if the ledger has that
    /// block. Retries indefinitely; dropping the future stops it between two blocks.
    ///
    /// # Errors
    /// Fails if the ledger accepts no more blocks. Failures of other nodes are not errors.
    fn catch_up(&self, through: BlockNumber) -> BoxFuture<'static, Result<(), WriteError>>;

    /// Like [`catch_up`](Self::catch_up), but also completes if no orderer serves the next block for several pull
    /// timeouts. The default implementation never gives up.
    ///
    /// # Errors
    /// Fails if the ledger accepts no more blocks.
    fn try_catch_up(&self, through: BlockNumber) -> BoxFuture<'static, Result<(), WriteError>> {
        self.catch_up(through)
    }

    /// Fetches and appends blocks up to the highest validly signed block of any other orderer. Completes when that
    /// block is durable and applied, or when no orderer has served a later block within the pull timeout, regardless of
    /// claimed heights. The next search then has twice the timeout. When `enough` completes, the search stops and only
    /// blocks already appended are awaited. Otherwise behaves like [`catch_up`](Self::catch_up).
    ///
    /// # Errors
    /// Fails if the ledger no longer accepts blocks.
    fn catch_up_to_newest(
        &self,
        enough: BoxFuture<'static, ()>,
    ) -> BoxFuture<'static, Result<(), WriteError>>;

    /// Returns the latest verified config block of the other orderers, or `None` if there is no valid response.
    fn newest_config(&self) -> BoxFuture<'static, Option<Block>>;

    /// Compares the ledger with another consenter's ledger. Returns `None` if they match or no fork can be proven.
    fn find_fork(&self, other: Member) -> BoxFuture<'static, Option<Fork>>;

    /// Returns the error that stops this chain if one of these consenters proves that the administrators have replaced
    /// it in a forced recovery. The default implementation finds none.
    fn find_forced_recovery(&self, _consenters: Vec<Member>) -> BoxFuture<'static, Option<WriteError>> {
        Box::pin(std::future::ready(None))
    }
}

/// Proof of a fork: two different, validly signed blocks with the same number.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fork {
    /// The first block that differs.
    pub number: BlockNumber,
    /// Header hash of the local block.
    pub own: Hash,
    /// Header hash of the remote block.
    pub other: Hash,
    /// `host:port` of the orderer that served the remote block.
    pub source: String,
}

impl Fork {
    /// Returns the error that prevents writing block `next` and all later blocks.
    pub fn stops(&self, next: BlockNumber) -> WriteError {
        let Self { number, source, .. } = self;
        let (own, other) = (hex::encode(self.own), hex::encode(self.other));
        let reason = format!(
            "the channel has two histories (a fork), both validly signed: block {number} has hash {own} on \
             this node and {other} on {source}; next: choose the history to keep, and reset the nodes that \
             have the other history (docs/operating/recover.md)"
        );
        WriteError { number: next, reason }
    }
}

/// Heights that other orderers report.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Heights {
    /// One height for each orderer that responded at a client endpoint. These cannot be attributed to specific
    /// consenters.
    pub endpoints: Vec<Height>,
    /// Heights of the queried consenters, in query order: `None` if there was no response, 0 if the consenter does not
    /// have the channel or only follows it.
    pub consenters: Vec<Option<Height>>,
}

impl Heights {
    /// All reported heights.
    pub fn told(&self) -> impl Iterator<Item = Height> {
        let consenters = self.consenters.iter().flatten();
        self.endpoints.iter().chain(consenters).copied()
    }
}

/// Reason for abandoning pending envelopes at a gap in the fetched blocks. Resubmitting them could order them twice.
pub(crate) const MAYBE_PRUNED: &str = "they may be in a block that this node has pruned";

/// Maximum number of fetched blocks per read.
const PULLED_AT_ONCE_MAX: u64 = 32;

/// Reads a batch of fetched blocks on a blocking thread, starting at `first`. Also returns the next block number.
///
/// Blocks that are pruned and not archived are skipped. The cores detect the gap from the number of the next block,
/// which always exists because the newest block is never pruned.
pub(crate) fn read_pulled(
    support: Arc<dyn ConsenterSupport>,
    BlockNumber(first): BlockNumber,
) -> impl Future<Output = Result<(Vec<Block>, BlockNumber), BlockReadError>> {
    let read = tokio::task::spawn_blocking(move || {
        let mut blocks = Vec::new();
        let end = support.height().0.min(first + PULLED_AT_ONCE_MAX);
        for number in (first..end).map(BlockNumber) {
            blocks.extend(find_block(&*support, number)?);
        }
        Ok((blocks, BlockNumber(end.max(first))))
    });
    read.map(|read| read.map_err(|error| BlockReadError::Task(panicked("block reader", error)))?)
}

/// A block source for a channel that has no other orderers.
#[derive(Clone, Copy, Debug, Default)]
pub struct NoSource;

impl BlockSource for NoSource {
    fn heights(&self, consenters: Vec<Member>) -> BoxFuture<'static, Heights> {
        let heights = Heights {
            endpoints: Vec::new(),
            consenters: vec![None; consenters.len()],
        };
        Box::pin(std::future::ready(heights))
    }

    fn first_blocks(&self) -> BoxFuture<'static, Vec<Hash>> {
        Box::pin(std::future::ready(Vec::new()))
    }

    fn catch_up(&self, _through: BlockNumber) -> BoxFuture<'static, Result<(), WriteError>> {
        Box::pin(std::future::pending())
    }

    fn catch_up_to_newest(&self, _: BoxFuture<'static, ()>) -> BoxFuture<'static, Result<(), WriteError>> {
        Box::pin(std::future::ready(Ok(())))
    }

    fn newest_config(&self) -> BoxFuture<'static, Option<Block>> {
        Box::pin(std::future::ready(None))
    }

    fn find_fork(&self, _other: Member) -> BoxFuture<'static, Option<Fork>> {
        Box::pin(std::future::ready(None))
    }
}
