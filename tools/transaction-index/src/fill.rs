//! Reads blocks from a node into the index.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use protos::block::is_config_block;
use protos::wire::common::Status;
use protos::{BlockNumber, ChannelId, SealedBlock};
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use super::{BlockSummary, IndexError, IndexedBlock, TransactionIndex};
use sdk::deliver::{BlockReader, DeliverError, Position, Resume, Seek};

/// The file format version. Files with other versions are left unchanged.
const VERSION: u32 = 2;
/// Maximum number of transactions and blocks per write. IDs are random, so each write changes most of the file's pages.
const BATCH_MAX: usize = 200_000;
/// Maximum delay before a block at the end of the chain is written.
const BATCH_TIMEOUT: Duration = Duration::from_secs(1);
/// Time without a block after which another node is tried.
const SILENCE_MAX: Duration = Duration::from_secs(10);
/// Timeout for one block.
const BLOCK_TIMEOUT: Duration = Duration::from_secs(10);
/// A node that serves this many consecutive blocks is assumed to serve all later ones.
const PROBE_BLOCKS_MAX: usize = 64;
const NOT_FOUND: i32 = Status::NotFound as i32;

/// The reason why indexing stopped.
#[derive(Debug, thiserror::Error)]
pub enum FillError {
    /// The node failed to deliver blocks.
    #[error(transparent)]
    Deliver(#[from] DeliverError),
    /// The file cannot be used.
    #[error(transparent)]
    Index(#[from] IndexError),
    /// There was no new block for some time.
    #[error("the node has sent no block for {} s", SILENCE_MAX.as_secs())]
    Silent,
    /// The index was cleared because the node has a different chain or has pruned the next block. Repeat the call to
    /// rebuild the index.
    #[error("the index is being rebuilt because the node has different blocks")]
    Emptied,
}

/// Returns the default index folder, which is `ordain` in the user's cache directory.
pub fn default_folder() -> PathBuf {
    let set = std::env::var_os("XDG_CACHE_HOME").map(PathBuf::from);
    let home = || std::env::var_os("HOME").map(|home| Path::new(&home).join(".cache"));
    let cache = set.filter(|folder| folder.is_absolute()).or_else(home);
    cache.unwrap_or_else(std::env::temp_dir).join("ordain")
}

/// Opens the index of the channel that `reader` reads. Channels with the same name but different genesis blocks use
/// different files.
pub async fn open_for(reader: &BlockReader, folder: &Path) -> Result<TransactionIndex, FillError> {
    let genesis = match one(reader, Position::Oldest).await {
        Ok(block) => Some(block),
        Err(DeliverError::Refused { status: NOT_FOUND } | DeliverError::OutOfTurn { .. }) => None,
        Err(error) => return Err(error.into()),
    };
    let path = folder.join(file_name(reader.channel(), genesis.as_ref()));
    Ok(blocking(move || TransactionIndex::open(&path)).await?)
}

fn file_name(channel: &ChannelId, genesis: Option<&SealedBlock>) -> String {
    let genesis = genesis.map_or_else(|| "recent".to_owned(), |block| hex::encode(&block.hash()[..8]));
    format!("{channel}-{genesis}.v{VERSION}.redb")
}

/// Fetches a block without its data.
async fn one(reader: &BlockReader, position: Position) -> Result<SealedBlock, DeliverError> {
    let seek = Seek {
        headers_only: true,
        best_effort: true,
        ..Seek::one(position)
    };
    reader.one(seek, BLOCK_TIMEOUT).await
}

/// Returns the first block, not below `from`, from which the node serves all blocks.
pub async fn first_served(reader: &BlockReader, from: u64) -> Result<u64, DeliverError> {
    let newest = one(reader, Position::Newest).await?.number().0;
    // Try `from` first, since most nodes have all blocks.
    let (mut missing_below, mut middle, mut first) = (from, from, newest);
    while missing_below < first {
        match probe(reader, middle, newest).await {
            Ok(()) => first = middle,
            Err(DeliverError::Refused { status: NOT_FOUND }) => missing_below = middle + 1,
            Err(error) => return Err(error),
        }
        middle = missing_below.midpoint(first);
    }
    Ok(first)
}

/// Fetches consecutive headers until they show that `first` is not one of the isolated blocks that pruning keeps: blocks
/// 0 and 1, and each config block with its predecessor.
async fn probe(reader: &BlockReader, first: u64, newest: u64) -> Result<(), DeliverError> {
    let mut data_blocks_in_a_row = 0;
    for number in (first..=newest).take(PROBE_BLOCKS_MAX) {
        let head = one(reader, Position::Number(BlockNumber(number))).await?;
        let is_kept = number <= 1 || head.decode().is_ok_and(|block| is_config_block(&block));
        data_blocks_in_a_row = if is_kept { 0 } else { data_blocks_in_a_row + 1 };
        if data_blocks_in_a_row == 2 {
            break;
        }
    }
    Ok(())
}

/// Synchronises the index with the node's chain up to the newest block, and returns the node's height. Calls `progress`
/// with the number of blocks indexed so far and that height.
pub async fn catch_up(
    index: &Arc<TransactionIndex>,
    reader: &BlockReader,
    mut progress: impl FnMut(u64, u64),
) -> Result<u64, FillError> {
    let mut attempt = async || {
        let newest = one(reader, Position::Newest).await?;
        let height = newest.height().0;
        fill(index, reader, Some(newest.number().0), |next| {
            progress(next, height);
        })
        .await?;
        Ok(height)
    };
    match attempt().await {
        Err(FillError::Emptied) => attempt().await,
        outcome => outcome,
    }
}

/// Returns the first block to request. Clears the index if the index and the node differ at the highest block number
/// that both have.
async fn resume_at(index: &Arc<TransactionIndex>, reader: &BlockReader) -> Result<u64, FillError> {
    let Some((_, next)) = range(index).await? else {
        return Ok(first_served(reader, 0).await?);
    };
    let mut shared = one(reader, Position::Newest).await?;
    if shared.height().0 > next {
        shared = match one(reader, Position::Number(BlockNumber(next - 1))).await {
            // The block is pruned. The hash link of the next block is still checked.
            Err(DeliverError::Refused { status: NOT_FOUND }) => return Ok(next),
            block => block?,
        };
    }
    if index
        .hash(shared.number().0)?
        .is_some_and(|hash| hash == shared.hash())
    {
        // A shorter chain may be a lagging node or a new chain, so later indexed blocks are kept and compared as they arrive.
        return Ok(shared.height().0);
    }
    Err(emptied(index).await)
}

/// Adds the missing blocks up to block `last`. Without `last` it also adds new blocks, until none arrives for some seconds.
///
/// Calls `progress`, at the start and after each write, with the height up to which the index agrees with the node.
pub async fn fill(
    index: &Arc<TransactionIndex>,
    reader: &BlockReader,
    last: Option<u64>,
    mut progress: impl FnMut(u64),
) -> Result<(), FillError> {
    let next = resume_at(index, reader).await?;
    progress(next);
    if last.is_some_and(|last| next > last) {
        return Ok(());
    }
    let number = |number| Position::Number(BlockNumber(number));
    let seek = Seek {
        stop: last.map(number),
        best_effort: true,
        ..Seek::follow(number(next))
    };
    let mut blocks = reader.stream(seek, Resume::NEVER);
    let (mut batch, started) = (Batch::default(), Instant::now());
    let newest = one(reader, Position::Newest).await?.number();
    loop {
        let received = timeout(batch.wait(), blocks.next()).await;
        if let Ok(Ok(Some(block))) = &received {
            batch.add(block, write_delay(block.number() < newest, started.elapsed()));
            if !batch.is_full() {
                continue;
            }
        }
        let is_silent = received.is_err() && batch.blocks.is_empty();
        match batch.write(index).await {
            Ok(None) => {}
            Ok(Some(next)) => progress(next),
            Err(IndexError::BrokenLink { number }) => return Err(broken_link(index, reader, number).await),
            Err(IndexError::Diverged { .. }) => return Err(emptied(index).await),
            Err(error) => return Err(error.into()),
        }
        match received {
            Err(_) if is_silent => return Err(FillError::Silent),
            Err(_) | Ok(Ok(Some(_))) => {}
            Ok(Ok(None)) => return Ok(()),
            Ok(Err(error)) => {
                let is_missing = matches!(error, DeliverError::Refused { status: NOT_FOUND });
                if !is_missing || first_served(reader, 0).await? <= next {
                    return Err(error.into());
                }
                return Err(emptied(index).await);
            }
        }
    }
}

/// Returns how long a batch may collect blocks. In a backlog the delay grows, so that a slow node causes few writes.
fn write_delay(is_backlog: bool, elapsed: Duration) -> Duration {
    if is_backlog {
        BATCH_TIMEOUT.max(elapsed / 4)
    } else {
        BATCH_TIMEOUT
    }
}

/// Clears the index if the node has a different chain. Otherwise the node's own chain is broken.
async fn broken_link(index: &Arc<TransactionIndex>, reader: &BlockReader, number: u64) -> FillError {
    let before = Position::Number(BlockNumber(number.saturating_sub(1)));
    let is_known = async {
        let before = one(reader, before).await?;
        Ok::<_, FillError>(index.find(before.hash())?.is_some())
    };
    match is_known.await {
        Ok(true) => IndexError::BrokenLink { number }.into(),
        Ok(false) => emptied(index).await,
        Err(error) => error,
    }
}

async fn range(index: &Arc<TransactionIndex>) -> Result<Option<(u64, u64)>, IndexError> {
    let index = Arc::clone(index);
    blocking(move || index.range()).await
}

/// Clears the index, and returns the error that tells the caller so.
async fn emptied(index: &Arc<TransactionIndex>) -> FillError {
    let index = Arc::clone(index);
    let cleared = blocking(move || index.clear()).await;
    cleared.err().map_or(FillError::Emptied, FillError::from)
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, IndexError> + Send + 'static,
) -> Result<T, IndexError> {
    spawn_blocking(work).await.unwrap_or(Err(IndexError::Damaged))
}

/// The blocks written in one database transaction.
#[derive(Default)]
struct Batch {
    blocks: Vec<IndexedBlock>,
    /// Number of blocks and transactions.
    size: usize,
    since: Option<Instant>,
    /// The age at which the batch is written.
    delay: Duration,
}

impl Batch {
    fn add(&mut self, block: &SealedBlock, delay: Duration) {
        self.delay = delay;
        let (summary, ids) = BlockSummary::read(block);
        self.size += 1 + ids.len();
        self.since.get_or_insert_with(Instant::now);
        self.blocks.push(IndexedBlock { summary, ids });
    }

    fn age(&self) -> Duration {
        self.since.map_or(Duration::ZERO, |since| since.elapsed())
    }

    fn is_full(&self) -> bool {
        self.size >= BATCH_MAX || self.age() >= self.delay
    }

    /// Timeout for the next block.
    fn wait(&self) -> Duration {
        if self.blocks.is_empty() {
            SILENCE_MAX
        } else {
            self.delay.saturating_sub(self.age()).min(SILENCE_MAX)
        }
    }

    /// Writes the blocks and returns the next block number, or `None` if there was nothing to write.
    async fn write(&mut self, index: &Arc<TransactionIndex>) -> Result<Option<u64>, IndexError> {
        let Self { blocks, .. } = std::mem::take(self);
        let Some(last) = blocks.last() else {
            return Ok(None);
        };
        let next = last.summary.number + 1;
        let index = Arc::clone(index);
        blocking(move || index.append(&blocks)).await?;
        Ok(Some(next))
    }
}
