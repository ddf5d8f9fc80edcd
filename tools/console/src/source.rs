//! Fetches blocks from the first node that has them. Recent blocks are cached up to a size limit; older ones are
//! fetched again.

use std::collections::VecDeque;
use std::time::Duration;

use axum::http::StatusCode;
use bytes::Bytes;
use futures::future::join_all;
use parking_lot::Mutex;
use protos::{BlockNumber, ChannelId, SealedBlock};
use sdk::blocks::{BlockSource, FailoverStream, OpenedBlock, ReadError, ReadErrors, Timeouts, Tip};
use sdk::connection::ConnectError;
use sdk::connection_file::ConnectionFileError;
use sdk::deliver::{BlockReader, DeliverService, Position, Seek};
use sdk::proof::Proof;
use sdk::tls::expiry::ExpiringCertificate;
use sdk::{Client, ConnectionFile, Options};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::timeout;

use crate::credentials::{self, Certificates};
use crate::refusal::Refusal;

const CACHE_BYTES: usize = 32 << 20;
const CACHE_BLOCKS: usize = 256;
/// A request for a range of blocks ends after this many bytes, so that the whole range fits in the cache.
pub(crate) const RANGE_BYTES_MAX: usize = CACHE_BYTES / 2;
/// Maximum number of concurrent fetches. Together with the cache, the two `live` streams and the data derived from
/// blocks, this bounds memory at 200 MB.
const FETCHES_MAX: usize = 3;
/// Timeout for fetching a block.
const BLOCK_TIMEOUT: Duration = Duration::from_secs(20);
/// Timeout for all nodes to report their newest block.
const SURVEY_TIMEOUT: Duration = Duration::from_secs(4);
/// How long a page waits for the first verified config.
const LEARN_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub(crate) struct Source {
    nodes: Mutex<BlockSource>,
    channel: ChannelId,
    /// Whether only the listed nodes may be used.
    pub(crate) is_pinned: bool,
    pub(crate) service: DeliverService,
    /// The MSP id of the console's identity.
    pub(crate) msp_id: String,
    cache: Mutex<BlockCache>,
    fetches: Semaphore,
    /// Verifies blocks on BFT channels. `None` when reading from peers.
    client: Mutex<Option<Client>>,
    pub(crate) file: ConnectionFile,
    /// The certificates with which the source was created.
    pub(crate) first_certificates: Certificates,
}

#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum SourceError {
    #[error("block {number} was not found on {nodes}")]
    Missing {
        number: u64,
        /// The queried nodes, with the errors of those that did not respond.
        nodes: String,
    },
    #[error("cannot fetch blocks from any node: {0}")]
    Unavailable(String),
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum ConfirmError {
    #[error("this block is not in the chain that a quorum signed, so the node that delivered it is faulty")]
    Forged,
    #[error("not verified: {0}")]
    Client(#[from] sdk::Error),
    #[error("not verified: no node delivered a proof within {} s", BLOCK_TIMEOUT.as_secs())]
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
                "check that a node is running and that this identity has read access to the channel; `ordain \
                 doctor` checks both",
            ),
        }
    }
}

impl Source {
    pub(crate) fn new(
        file: &ConnectionFile,
        service: DeliverService,
        is_pinned: bool,
    ) -> Result<Self, ConnectionFileError> {
        let first_certificates = credentials::certificates(file);
        let (targets, signer) = (file.targets()?, file.signer()?);
        Ok(Self {
            first_certificates,
            client: Mutex::new(verifying_client(file, service, is_pinned)),
            file: file.clone(),
            msp_id: file.identity.msp_id.clone(),
            channel: signer.channel().clone(),
            is_pinned,
            nodes: Mutex::new(BlockSource::new(&targets, signer, service)),
            service,
            cache: Mutex::default(),
            fetches: Semaphore::new(FETCHES_MAX),
        })
    }

    /// Reads the identity and the TLS files again, for all later requests.
    pub(crate) fn reload(&self) -> Result<(), ConnectionFileError> {
        let (targets, signer) = (self.file.targets()?, self.file.signer()?);
        *self.client.lock() = verifying_client(&self.file, self.service, self.is_pinned);
        *self.nodes.lock() = BlockSource::new(&targets, signer, self.service);
        Ok(())
    }

    /// Forgets the cached blocks and verified configs.
    pub(crate) fn reset(&self) {
        *self.cache.lock() = BlockCache::default();
        *self.client.lock() = verifying_client(&self.file, self.service, self.is_pinned);
    }

    pub(crate) fn channel(&self) -> &ChannelId {
        &self.channel
    }

    pub(crate) fn addresses(&self) -> Vec<String> {
        addresses(&self.nodes())
    }

    fn nodes(&self) -> BlockSource {
        self.nodes.lock().clone()
    }

    /// Switches to the orderers and TLS CAs that the client has learned from the verified config.
    async fn learn(&self) -> Option<BlockSource> {
        let client = self.client.lock().clone()?;
        let targets = timeout(LEARN_TIMEOUT, client.targets()).await.ok()?;
        let mut nodes = self.nodes.lock();
        *nodes = nodes.with_targets(&targets);
        Some(nodes.clone())
    }

    pub(crate) fn certificates(&self) -> Vec<ExpiringCertificate> {
        self.client
            .lock()
            .as_ref()
            .map_or_else(|| self.file.certificates(), Client::certificates)
    }

    /// Reads from the node that was [chosen](Self::choose).
    pub(crate) async fn reader(&self) -> Result<BlockReader, ConnectError> {
        let nodes = self.nodes();
        nodes.reader(nodes.preferred()).await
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
        let block = self.stream(number, number, false).next().await;
        let block = block.map_err(|errors| self.error(number, &errors))?;
        self.keep(&block);
        Ok(block)
    }

    /// Returns block `last`, and caches the blocks from `first` on with the same request. Shortens a range that starts
    /// with pruned blocks or is too large.
    pub(crate) async fn block_with_earlier(&self, first: u64, last: u64) -> Result<SealedBlock, SourceError> {
        let mut earlier = (first..last)
            .skip_while(|number| self.cached(*number).is_some())
            .count() as u64;
        while earlier > 0 && self.cached(last).is_none() {
            earlier = match self.keep_range(last - earlier, last).await {
                Ok(count) => earlier.min(count) / 2,
                Err(SourceError::Missing { .. }) => earlier / 2,
                Err(error) => return Err(error),
            };
        }
        self.block(last).await
    }

    /// Caches blocks from `first` on, and returns their number.
    async fn keep_range(&self, first: u64, last: u64) -> Result<u64, SourceError> {
        let (mut blocks, mut count, mut bytes) = (self.range(last).await, 0, 0);
        while count <= last - first && bytes <= RANGE_BYTES_MAX {
            let block = blocks.get(first + count).await?;
            self.keep(&block);
            (count, bytes) = (count + 1, bytes + block.bytes().len());
        }
        Ok(count)
    }

    /// Caches a copy, because a received block shares its stream's buffer, which can be much larger.
    pub(crate) fn keep(&self, block: &SealedBlock) {
        if block.bytes().len() <= CACHE_BYTES
            && let Ok(copy) = SealedBlock::from_bytes(Bytes::copy_from_slice(block.bytes()))
        {
            self.cache.lock().insert(copy);
        }
    }

    /// On a BFT channel, checks that no single node has forged `block` together with the config that verifies it.
    /// Returns the verified copy, because the hash does not cover the signatures and their times.
    pub(crate) async fn confirm(&self, block: &SealedBlock) -> Result<Option<OpenedBlock>, ConfirmError> {
        let Some(client) = self.client.lock().clone() else {
            return Ok(None);
        };
        let _permit = self.fetches.acquire().await;
        let compare = async {
            let Some(mut blocks) = client.bft_blocks(block.number().0).await? else {
                return Ok(None);
            };
            let mut signers = blocks.signers();
            let verified = blocks.next().await?;
            let same = verified.filter(|verified| verified.hash() == block.hash());
            let same = [same.ok_or(ConfirmError::Forged)?];
            Ok(signers.open_without_signers(&same).await?.pop())
        };
        timeout(BLOCK_TIMEOUT, compare)
            .await
            .unwrap_or(Err(ConfirmError::Timeout))
    }

    /// Returns the newest config block, if the client can verify it.
    pub(crate) async fn verified_config_block(&self) -> Result<Option<SealedBlock>, ConfirmError> {
        let Some(client) = self.client.lock().clone() else {
            return Ok(None);
        };
        let block = timeout(BLOCK_TIMEOUT, client.verified_config_block()).await;
        Ok(block.map_err(|_| ConfirmError::Timeout)??)
    }

    pub(crate) async fn proof(&self, number: u64, index: usize) -> Result<Proof, Refusal> {
        let client = self.client.lock().clone().ok_or_else(|| {
            Refusal::invalid(
                "peers do not provide proofs",
                "start the console with the channel's orderers",
            )
        })?;
        let _permit = self.fetches.acquire().await;
        // The page asks before it saves such a proof.
        client
            .allow_whole_block_proofs()
            .proof(number, index)
            .await
            .map_err(|error| {
                let message = format!("cannot create the proof: {error}");
                match error {
                    sdk::Error::Refused { .. } => {
                        Refusal::invalid(message, "check the position and the console's identity")
                    }
                    _ => Refusal::new(
                        StatusCode::SERVICE_UNAVAILABLE,
                        message,
                        "check the orderers with `ordain doctor`",
                    ),
                }
            })
    }

    /// Returns the header and metadata of a block. The data is included only for config blocks.
    pub(crate) async fn head(&self, number: u64) -> Result<SealedBlock, SourceError> {
        if let Some(block) = self.cached(number) {
            return Ok(block);
        }
        self.fetch_head(number).await
    }

    /// Like [`head`](Self::head), but bypasses the cache.
    pub(crate) async fn fetch_head(&self, number: u64) -> Result<SealedBlock, SourceError> {
        let _permit = self.fetches.acquire().await;
        let head = self.stream(number, number, true).next().await;
        head.map_err(|errors| self.error(number, &errors))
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

    pub(crate) fn cached(&self, number: u64) -> Option<SealedBlock> {
        self.cache.lock().get(number)
    }

    fn stream(&self, first: u64, last: u64, headers_only: bool) -> FailoverStream {
        let [first, last] = [first, last].map(|number| Position::Number(BlockNumber(number)));
        let seek = Seek {
            stop: Some(last),
            best_effort: true,
            headers_only,
            ..Seek::one(first)
        };
        let timeouts = Timeouts {
            block: BLOCK_TIMEOUT,
            retry: Duration::ZERO,
        };
        self.nodes().stream(seek, timeouts)
    }

    fn error(&self, number: u64, errors: &ReadErrors) -> SourceError {
        let nodes = describe(&self.nodes(), errors, true);
        if errors.iter().any(|(_, error)| error.is_not_found()) {
            SourceError::Missing { number, nodes }
        } else {
            SourceError::Unavailable(nodes)
        }
    }

    /// Returns the addresses and heights of all nodes.
    pub(crate) async fn survey(&self) -> (Vec<String>, Vec<Result<Tip, String>>) {
        let nodes = &self.learn().await.unwrap_or_else(|| self.nodes());
        let ask = |node| async move {
            let tip = timeout(SURVEY_TIMEOUT, nodes.tip(node)).await;
            let tip = tip.map_err(|_| format!("no response within {} s", SURVEY_TIMEOUT.as_secs()))?;
            tip.map_err(|error| error.to_string())
        };
        (addresses(nodes), join_all(nodes.nodes_from(0).map(ask)).await)
    }

    /// Prefers the node with the most blocks among those that are ordering the channel. On the first call, prefers the
    /// fastest to respond.
    pub(crate) async fn choose(&self, is_first: bool) -> Result<Tip, SourceError> {
        let grace = if is_first { Duration::ZERO } else { SURVEY_TIMEOUT };
        let mut nodes = self.nodes();
        let mut best = nodes.best_tip(SURVEY_TIMEOUT, grace).await;
        if !matches!(best, Ok((tip, _)) if tip.is_fresh)
            && let Some(learned) = self.learn().await
            && addresses(&learned) != addresses(&nodes)
        {
            nodes = learned;
            best = nodes.best_tip(SURVEY_TIMEOUT, grace).await;
        }
        let (tip, node) =
            best.map_err(|errors| SourceError::Unavailable(describe(&nodes, &errors, false)))?;
        nodes.prefer(node);
        Ok(tip)
    }
}

fn addresses(nodes: &BlockSource) -> Vec<String> {
    nodes
        .nodes_from(0)
        .map(|node| nodes.address(node).to_string())
        .collect()
}

/// Lists the error of each node, always in the same order. A node without an error has not responded.
fn describe(nodes: &BlockSource, errors: &ReadErrors, is_about_block: bool) -> String {
    let texts = nodes.nodes_from(0).map(|node| {
        let address = nodes.address(node);
        match errors.iter().find(|(failed, _)| *failed == node) {
            None => format!("{address}: no response within {} s", SURVEY_TIMEOUT.as_secs()),
            Some((_, ReadError::Connect(error))) => error.to_string(),
            Some((_, error)) if error.is_not_found() && is_about_block => address.to_string(),
            Some((_, error)) => format!("{address}: {error}"),
        }
    });
    texts.collect::<Vec<_>>().join("; ")
}

fn verifying_client(file: &ConnectionFile, service: DeliverService, is_pinned: bool) -> Option<Client> {
    // If the genesis block file is unreadable, use the genesis block that the nodes agree on.
    let without_genesis = ConnectionFile {
        genesis: None,
        ..file.clone()
    };
    let client = |file| Client::new(file, Options::default()).ok();
    let client = client(file).or_else(|| client(&without_genesis));
    let client = client.map(|client| {
        if is_pinned {
            client.listed_orderers_only()
        } else {
            client
        }
    });
    client.filter(|_| service == DeliverService::Orderer)
}

/// Reads consecutive blocks from any node.
pub(crate) struct BlockRange<'a> {
    source: &'a Source,
    last: u64,
    stream: Option<FailoverStream>,
    _permit: Option<SemaphorePermit<'a>>,
}

impl BlockRange<'_> {
    /// Returns block `number`, which must directly follow the previously requested block.
    pub(crate) async fn get(&mut self, number: u64) -> Result<SealedBlock, SourceError> {
        let open = || self.source.stream(number, self.last, false);
        let mut stream = self.stream.take().unwrap_or_else(open);
        let block = stream
            .next()
            .await
            .map_err(|errors| self.source.error(number, &errors))?;
        self.stream = Some(stream);
        Ok(block)
    }
}

/// A block cache, ordered from least to most recently used.
#[derive(Debug, Default)]
struct BlockCache {
    blocks: VecDeque<SealedBlock>,
    bytes: usize,
}

impl BlockCache {
    fn get(&mut self, number: u64) -> Option<SealedBlock> {
        let index = self.blocks.iter().position(|block| block.number().0 == number)?;
        let block = self.blocks.remove(index)?;
        self.blocks.push_back(block.clone());
        Some(block)
    }

    /// Replaces a block with the same number.
    fn insert(&mut self, block: SealedBlock) {
        if self.get(block.number().0).is_some() {
            self.bytes -= self.blocks.pop_back().map_or(0, |old| old.bytes().len());
        }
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
    use super::*;

    #[test]
    fn cache_evicts_least_recently_used_blocks() {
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
