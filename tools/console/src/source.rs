//! Blocks of the first node that has them. The last ones stay in memory, up to a number of bytes; older ones are fetched again.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use axum::http::StatusCode;
use client::connection_file::ConnectionFileError;
use futures::StreamExt as _;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use protos::wire::common::Status;
use protos::{BlockNumber, ChannelId, SealedBlock};
use sdk::deliver::{BlockReader, DeliverError, DeliverService, DeliverStream, Position, Resume, Seek};
use sdk::envelope::EnvelopeSigner;
use sdk::{Client, Connection, ConnectionFile, Options, Target};
use tokio::sync::{OnceCell, Semaphore, SemaphorePermit};
use tokio::time::{Instant, timeout, timeout_at};

use crate::refusal::Refusal;
use crate::view::Signer;

const CACHE_BYTES: usize = 32 << 20;
const CACHE_BLOCKS: usize = 256;
/// Blocks that are received at once: together with the cache, the two streams of `live` and what is made of a block, 200 MB.
const FETCHES_MAX: usize = 3;
const CONNECT_TIME_MAX: Duration = Duration::from_secs(5);
/// Longest time for a block.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(20);
/// Longest time for all nodes to name their newest block.
const SURVEY_TIME_MAX: Duration = Duration::from_secs(4);

const NOT_FOUND: i32 = Status::NotFound as i32;
const UNAVAILABLE: i32 = Status::ServiceUnavailable as i32;

#[derive(Debug)]
pub(crate) struct Source {
    /// At least one.
    nodes: Vec<Node>,
    signer: EnvelopeSigner,
    pub(crate) service: DeliverService,
    /// The node that is asked first.
    preferred: AtomicUsize,
    cache: Mutex<BlockCache>,
    fetches: Semaphore,
    /// Verifies blocks of BFT channels. None for peers.
    client: Mutex<Option<Client>>,
    file: ConnectionFile,
}

#[derive(Debug)]
struct Node {
    target: Target,
    /// Reconnects by itself.
    connection: OnceCell<Connection>,
}

/// Height of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct NodeHeight {
    /// It orders the channel, or is a peer. Others may lack blocks.
    pub(crate) is_fresh: bool,
    pub(crate) height: u64,
}

#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum SourceError {
    #[error("block {number} was not found on {nodes}")]
    Missing {
        number: String,
        /// All that were asked, and why some did not answer.
        nodes: String,
    },
    #[error("no node delivers blocks: {0}")]
    Unavailable(String),
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum ConfirmError {
    #[error("this block is not in the chain that a quorum signed, so the node that delivered it is faulty")]
    Forged,
    #[error("not verified: {0}")]
    Client(#[from] sdk::Error),
    #[error("not verified: no node delivered a proof within {} s", ANSWER_TIME_MAX.as_secs())]
    Timeout,
}

impl From<SourceError> for Refusal {
    fn from(error: SourceError) -> Self {
        match &error {
            SourceError::Missing { .. } => Self::not_found(
                error.to_string(),
                "if it was pruned, try another node, a peer, an archive or a backup (`ordain backup`)",
            ),
            SourceError::Unavailable(_) => Self::new(
                StatusCode::SERVICE_UNAVAILABLE,
                error.to_string(),
                "check that a node is running and that this identity may read the channel; `ordain doctor` checks both",
            ),
        }
    }
}

impl Source {
    pub(crate) fn new(file: &ConnectionFile, service: DeliverService) -> Result<Self, ConnectionFileError> {
        let node = |target| Node {
            target,
            connection: OnceCell::new(),
        };
        Ok(Self {
            client: Mutex::new(verifying_client(file, service)),
            file: file.clone(),
            nodes: file.targets()?.into_iter().map(node).collect(),
            signer: file.signer()?,
            service,
            preferred: AtomicUsize::new(0),
            cache: Mutex::default(),
            fetches: Semaphore::new(FETCHES_MAX),
        })
    }

    /// Forgets the cached blocks and verified configs.
    pub(crate) fn reset(&self) {
        *self.cache.lock() = BlockCache::default();
        *self.client.lock() = verifying_client(&self.file, self.service);
    }

    pub(crate) fn channel(&self) -> &ChannelId {
        self.signer.channel()
    }

    /// The organisation of the identity that reads.
    pub(crate) fn msp_id(&self) -> String {
        Signer::of(self.signer.creator()).msp_id.unwrap_or_default()
    }

    pub(crate) fn addresses(&self) -> Vec<String> {
        self.nodes
            .iter()
            .map(|node| node.target.address.to_string())
            .collect()
    }

    /// The node that is asked first.
    pub(crate) fn preferred(&self) -> usize {
        self.preferred.load(Ordering::Relaxed)
    }

    pub(crate) async fn reader(&self, place: usize) -> Result<BlockReader, String> {
        let node = &self.nodes[place];
        let connecting = node.connection.get_or_try_init(|| node.target.connect());
        let connection = match timeout(CONNECT_TIME_MAX, connecting).await {
            Ok(Ok(connection)) => connection.clone(),
            Ok(Err(error)) => return Err(error.to_string()),
            Err(_) => return Err(format!("timed out connecting to {}", node.target.address)),
        };
        Ok(BlockReader::new(connection, self.signer.clone(), self.service))
    }

    pub(crate) async fn block(&self, number: u64) -> Result<SealedBlock, SourceError> {
        if let Some(block) = self.cached(number) {
            return Ok(block);
        }
        // The semaphore is never closed.
        let _permit = self.fetches.acquire().await;
        if let Some(block) = self.cached(number) {
            return Ok(block);
        }
        let block = self
            .fetch(Seek::one(Position::Number(BlockNumber(number))))
            .await?;
        self.cache.lock().insert(block.clone());
        Ok(block)
    }

    /// Checks that no single node has forged `block`, together with the config that it is verified by, if the channel is of type BFT.
    pub(crate) async fn confirm(&self, block: &SealedBlock) -> Result<(), ConfirmError> {
        let Some(client) = self.client.lock().clone() else {
            return Ok(());
        };
        let _permit = self.fetches.acquire().await;
        let compare = async {
            let Some(mut blocks) = client.bft_blocks(block.number().0).await? else {
                return Ok(());
            };
            let verified = blocks.next().await?;
            let same = verified.filter(|verified| verified.hash() == block.hash());
            same.map(drop).ok_or(ConfirmError::Forged)
        };
        timeout(ANSWER_TIME_MAX, compare)
            .await
            .unwrap_or(Err(ConfirmError::Timeout))
    }

    /// Header and metadata of a block; its data only if it is a config block.
    pub(crate) async fn head(&self, number: u64) -> Result<SealedBlock, SourceError> {
        if let Some(block) = self.cached(number) {
            return Ok(block);
        }
        self.fetch_head(number).await
    }

    /// The same, bypassing the cache.
    pub(crate) async fn fetch_head(&self, number: u64) -> Result<SealedBlock, SourceError> {
        let _permit = self.fetches.acquire().await;
        let seek = Seek {
            headers_only: true,
            ..Seek::one(Position::Number(BlockNumber(number)))
        };
        self.fetch(seek).await
    }

    /// Prepares to read consecutive blocks up to `last`, bypassing the cache.
    pub(crate) async fn range(&self, last: u64) -> BlockRange<'_> {
        BlockRange {
            source: self,
            last,
            stream: None,
            _permit: self.fetches.acquire().await.ok(),
        }
    }

    fn cached(&self, number: u64) -> Option<SealedBlock> {
        self.cache.lock().get(number)
    }

    /// The block that `seek` names, from any node that has it.
    async fn fetch(&self, seek: Seek) -> Result<SealedBlock, SourceError> {
        let seek = Seek {
            best_effort: true,
            ..seek
        };
        let (first, count) = (self.preferred(), self.nodes.len());
        let (mut is_missing, mut answers) = (false, Vec::new());
        for place in (0..count).map(|step| (first + step) % count) {
            let address = &self.nodes[place].target.address;
            let reader = match self.reader(place).await {
                Ok(reader) => reader,
                Err(error) => {
                    answers.push(error);
                    continue;
                }
            };
            match reader.one(seek, ANSWER_TIME_MAX).await {
                Ok(block) => return Ok(block),
                Err(DeliverError::Refused { status: NOT_FOUND }) => {
                    is_missing = true;
                    answers.push(address.to_string());
                }
                Err(error) => answers.push(format!("{address}: {error}")),
            }
        }
        let answers = answers.join("; ");
        Err(match (is_missing, seek.start) {
            (true, Position::Number(number)) => SourceError::Missing {
                number: number.to_string(),
                nodes: answers,
            },
            _ => SourceError::Unavailable(answers),
        })
    }

    async fn newest_of(&self, place: usize) -> Result<NodeHeight, String> {
        let reader = self.reader(place).await?;
        let mut seek = Seek {
            headers_only: true,
            ..Seek::one(Position::Newest)
        };
        let mut answer = reader.one(seek, SURVEY_TIME_MAX).await;
        let is_fresh = !matches!(answer, Err(DeliverError::Refused { status: UNAVAILABLE }));
        if !is_fresh {
            seek.best_effort = true;
            answer = reader.one(seek, SURVEY_TIME_MAX).await;
        }
        let block = answer.map_err(|error| error.to_string())?;
        Ok(NodeHeight {
            is_fresh,
            height: block.height().0,
        })
    }

    /// Heights of all nodes, in their order.
    pub(crate) async fn survey(&self) -> Vec<Result<NodeHeight, String>> {
        let ask = |place| async move {
            let answer = timeout(SURVEY_TIME_MAX, self.newest_of(place)).await;
            answer.unwrap_or_else(|_| Err(format!("no response within {} s", SURVEY_TIME_MAX.as_secs())))
        };
        join_all((0..self.nodes.len()).map(ask)).await
    }

    /// Prefers the node with the most blocks of those that order the channel; at first the one that answers soonest.
    pub(crate) async fn choose(&self, is_first: bool) -> Result<NodeHeight, SourceError> {
        let deadline = Instant::now() + SURVEY_TIME_MAX;
        let ask = |place| async move { (place, self.newest_of(place).await) };
        let mut asked: FuturesUnordered<_> = (0..self.nodes.len()).map(ask).collect();
        let (mut best, mut errors) = (None::<(NodeHeight, usize)>, Vec::new());
        while let Ok(Some((place, answer))) = timeout_at(deadline, asked.next()).await {
            match answer {
                Ok(newest) => {
                    best = best.max(Some((newest, place)));
                    if is_first && newest.is_fresh {
                        break;
                    }
                }
                Err(error) => errors.push(error),
            }
        }
        let Some((newest, place)) = best else {
            return Err(SourceError::Unavailable(errors.join("; ")));
        };
        self.preferred.store(place, Ordering::Relaxed);
        Ok(newest)
    }
}

fn verifying_client(file: &ConnectionFile, service: DeliverService) -> Option<Client> {
    // An unreadable genesis block is replaced by the one that the nodes agree on.
    let without_genesis = ConnectionFile {
        genesis: None,
        ..file.clone()
    };
    let client = |file| Client::new(file, Options::default()).ok();
    let client = client(file).or_else(|| client(&without_genesis));
    client.filter(|_| service == DeliverService::Orderer)
}

/// Consecutive blocks, streamed from the preferred node.
pub(crate) struct BlockRange<'a> {
    source: &'a Source,
    last: u64,
    stream: Option<DeliverStream>,
    _permit: Option<SemaphorePermit<'a>>,
}

impl BlockRange<'_> {
    /// Block `number`, which must follow that of the previous call. If the stream fails, it is requested from all nodes.
    pub(crate) async fn get(&mut self, number: u64) -> Result<SealedBlock, SourceError> {
        let position = |number| Position::Number(BlockNumber(number));
        if self.stream.is_none() {
            let seek = Seek {
                stop: Some(position(self.last)),
                best_effort: true,
                ..Seek::one(position(number))
            };
            let reader = self.source.reader(self.source.preferred()).await;
            self.stream = reader.ok().map(|reader| reader.stream(seek, Resume::NEVER));
        }
        if let Some(stream) = &mut self.stream
            && let Ok(Ok(Some(block))) = timeout(ANSWER_TIME_MAX, stream.next()).await
        {
            return Ok(block);
        }
        self.stream = None;
        self.source.fetch(Seek::one(position(number))).await
    }
}

/// Blocks, the most recently used last.
#[derive(Debug, Default)]
struct BlockCache {
    blocks: VecDeque<SealedBlock>,
    bytes: usize,
}

impl BlockCache {
    fn get(&mut self, number: u64) -> Option<SealedBlock> {
        let place = self.blocks.iter().position(|block| block.number().0 == number)?;
        let block = self.blocks.remove(place)?;
        self.blocks.push_back(block.clone());
        Some(block)
    }

    fn insert(&mut self, block: SealedBlock) {
        self.bytes += block.bytes().len();
        self.blocks.push_back(block);
        while self.bytes > CACHE_BYTES || self.blocks.len() > CACHE_BLOCKS {
            let Some(oldest) = self.blocks.pop_front() else {
                return;
            };
            self.bytes -= oldest.bytes().len();
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    #[test]
    fn the_cache_has_the_last_used_blocks_up_to_its_size() {
        let mut cache = BlockCache::default();
        let data = Bytes::from(vec![7; CACHE_BYTES / 4]);
        for number in 0..4 {
            let block = protos::block::next(BlockNumber(number), &[0; 32], vec![data.clone()]);
            cache.insert(SealedBlock::seal(&block).unwrap());
            assert!(cache.get(0).is_some());
            assert!(cache.bytes <= CACHE_BYTES);
        }
        assert!(cache.get(1).is_none() && cache.get(3).is_some());
        let numbers = (10..2000).map(BlockNumber);
        for block in numbers.map(|number| protos::block::next(number, &[0; 32], vec![])) {
            cache.insert(SealedBlock::seal(&block).unwrap());
        }
        assert!(cache.blocks.len() <= CACHE_BLOCKS);
    }
}
