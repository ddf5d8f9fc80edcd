//! Fetches missing blocks from other orderers.

use std::sync::Arc;

use futures::future::{BoxFuture, FutureExt as _};
use protos::block::Hash;
use protos::wire::common::Block;
use protos::{BlockNumber, Height};

use crate::lifecycle::panicked;
use crate::member::Member;
use crate::support::{BlockReadError, ConsenterSupport, WriteError, find_block};

/// Blocks of one channel from other orderers. They are verified, since orderers may be dishonest.
pub trait BlockSource: Send + Sync {
    /// The heights that other orderers report within the node's pull timeout. `consenters` are asked at their own
    /// addresses, and all orderers also at those for clients.
    fn heights(&self, consenters: Vec<Member>) -> BoxFuture<'static, Heights>;

    /// Hashes of the headers of all blocks 1 that other orderers show, each verified under the genesis block's config,
    /// which is the one in force.
    fn first_blocks(&self) -> BoxFuture<'static, Vec<Hash>>;

    /// Fetches the blocks the ledger lacks up to `through`, verifies each against the config in force before it, and
    /// appends them as they were received; ready when `through` is durable and every config among them is in force.
    /// At once if the ledger has it. Tries for ever; dropping the future stops it between two blocks.
    ///
    /// # Errors
    /// The ledger accepts no more blocks. Failures of other nodes are no errors.
    fn catch_up(&self, through: BlockNumber) -> BoxFuture<'static, Result<(), WriteError>>;

    /// Fetches and appends what other orderers have, up to the highest newest block that any of them proves by its
    /// signatures. Ready when that is durable and in force, or once nobody has shown more within the pull timeout: a height
    /// that is merely claimed is not waited for any longer. When `enough` is ready the search ends, and only blocks that were
    /// appended by then are waited for. Like [`catch_up`](Self::catch_up) otherwise.
    ///
    /// # Errors
    /// The ledger accepts no more blocks.
    fn catch_up_to_newest(
        &self,
        enough: BoxFuture<'static, ()>,
    ) -> BoxFuture<'static, Result<(), WriteError>>;

    /// The newest config block of the other orderers, verified; none without a valid answer.
    fn newest_config(&self) -> BoxFuture<'static, Option<Block>>;

    /// Compares the ledger with that of another consenter. None where the chains are one, or nothing is proved.
    fn find_fork(&self, other: Member) -> BoxFuture<'static, Option<Fork>>;
}

/// Proof that a channel has two histories: different blocks of one number, both with valid signatures.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fork {
    /// The first block that differs.
    pub number: BlockNumber,
    /// Hash of its header here.
    pub own: Hash,
    /// Hash of its header there.
    pub other: Hash,
    /// Where the other one was found: `host:port`.
    pub source: String,
}

impl Fork {
    /// Why block `next` is not written, nor any after it.
    pub fn stops(&self, next: BlockNumber) -> WriteError {
        let Self { number, source, .. } = self;
        let (own, other) = (hex::encode(self.own), hex::encode(self.other));
        let reason = format!(
            "the channel has two histories, both signed: block {number} has hash {own} here and {other} at {source}; \
             next: decide which one stays, and begin anew on the nodes that have the other one \
             (docs/operating/recover.md)"
        );
        WriteError { number: next, reason }
    }
}

/// Heights that other orderers report.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Heights {
    /// Over the addresses for clients: one for each orderer that answered. Which of the consenters it is, is not known.
    pub endpoints: Vec<Height>,
    /// Of the consenters that were asked, in that order: none where there was no answer, 0 where it has no such channel.
    pub consenters: Vec<Option<Height>>,
}

impl Heights {
    /// All reported heights.
    pub fn told(&self) -> impl Iterator<Item = Height> {
        let consenters = self.consenters.iter().flatten();
        self.endpoints.iter().chain(consenters).copied()
    }
}

/// Why a core gives up pending envelopes at a gap in the fetched blocks. Submitting them again could order them twice.
pub(crate) const MAYBE_PRUNED: &str = "they may be in a block that this node has pruned";

/// Fetched blocks that are read at once.
const PULLED_AT_ONCE_MAX: u64 = 32;

/// Reads some of the blocks that a source has appended, from `first` on, on a blocking thread. Returns the number of the next one too.
///
/// Blocks that are pruned and not archived are left out. The cores notice the gap by the next block's number: the newest block
/// is never pruned.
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

/// The source of a channel without other orderers.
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
