//! Validates the signers of a stream's envelopes, each against the config that was active before its block.

use std::iter::Enumerate;
use std::sync::Arc;
use std::vec::IntoIter;

use bytes::Bytes;
use configtx::Bundle;
use configtx::block_time::block_time;
use identity::AnyIdentity;
use protos::block::is_config_block;
use protos::envelope::Opened;
use protos::{BlockNumber, BlockTime, SealedBlock};

use crate::Error;
use crate::channel::{Channel, NodeError, Rotation, StaleReads};
use crate::history::{header, whole};
use crate::verify::envelope_signers;

/// Larger batches are no faster, and decoded envelopes need much more memory than a block's smallest entries.
const SIGNATURES_PER_BATCH: usize = 128;

/// A block with its entries. Not part of the API.
#[doc(hidden)]
#[derive(Debug)]
pub struct OpenedBlock {
    pub block: SealedBlock,
    pub is_config: bool,
    pub entries: Vec<OpenedEntry>,
    /// The config before the block, if it is known.
    config: Option<Arc<Bundle>>,
}

/// An entry of an [`OpenedBlock`]. Not part of the API.
#[doc(hidden)]
#[derive(Debug)]
pub struct OpenedEntry {
    pub bytes: Bytes,
    /// The valid member that has signed the envelope.
    pub signer: Option<AnyIdentity>,
}

impl OpenedEntry {
    /// Returns `None` if the entry is no envelope.
    pub fn envelope(&self) -> Option<Opened> {
        Opened::open(self.bytes.clone()).ok()
    }
}

impl OpenedBlock {
    /// Leaves the signers unknown.
    pub fn new(block: SealedBlock) -> Self {
        // Only bytes that decode can be sealed.
        let decoded = block.decode().unwrap_or_default();
        let is_config = is_config_block(&decoded);
        let entries = decoded.data.unwrap_or_default().data.into_iter();
        let entries = entries.map(|bytes| OpenedEntry { bytes, signer: None });
        Self {
            block,
            is_config,
            entries: entries.collect(),
            config: None,
        }
    }

    /// Returns the config before the block, if it is known.
    pub fn config(&self) -> Option<&Bundle> {
        self.config.as_deref()
    }

    /// Verifies the block's signatures, and returns the time that they prove.
    pub fn time(&self) -> Option<BlockTime> {
        block_time(&self.block.decode().ok()?, self.config.as_ref()?)
    }

    /// Returns the entries with their indexes, or none for a config block.
    pub(crate) fn transactions(self) -> Enumerate<IntoIter<OpenedEntry>> {
        let is_config = self.is_config || self.block.number() == BlockNumber::GENESIS;
        let entries = if is_config { Vec::new() } else { self.entries };
        entries.into_iter().enumerate()
    }
}

/// Tracks the config along the blocks of one stream. Not part of the API.
#[doc(hidden)]
#[derive(Debug)]
pub struct Signers {
    /// The config before the next block. `None` if there is no readable one.
    config: Option<Arc<Bundle>>,
    /// The channel from which to fetch `config`, until that has succeeded.
    fetch_from: Option<Arc<Channel>>,
}

impl Signers {
    /// `first` is the config before the stream's first block, if it is known.
    pub(super) fn new(channel: Arc<Channel>, first: Option<Arc<Bundle>>) -> Self {
        Self {
            fetch_from: first.is_none().then_some(channel),
            config: first,
        }
    }

    /// Creates a tracker that needs no node. `first` is the config before the first block, which block 0 lacks.
    pub fn offline(first: Option<Arc<Bundle>>) -> Self {
        Self {
            config: first,
            fetch_from: None,
        }
    }

    /// Decodes the stream's next blocks, and finds their signers. Cancel safe, and can be repeated after an error.
    pub async fn open(&mut self, blocks: &[SealedBlock]) -> Result<Vec<OpenedBlock>, Error> {
        let mut opened = self.open_without_signers(blocks).await?;
        opened
            .split_inclusive_mut(|block| block.is_config)
            .for_each(find_signers);
        Ok(opened)
    }

    /// Like [`open`](Self::open), but leaves the signers of the envelopes unknown.
    pub async fn open_without_signers(&mut self, blocks: &[SealedBlock]) -> Result<Vec<OpenedBlock>, Error> {
        if let Some((first, channel)) = blocks.first().zip(self.fetch_from.as_ref()) {
            if first.number() != BlockNumber::GENESIS {
                self.config = Box::pin(fetch_config_before(channel, first)).await?;
            }
            self.fetch_from = None;
        }
        let mut opened: Vec<_> = blocks.iter().cloned().map(OpenedBlock::new).collect();
        for block in &mut opened {
            block.config.clone_from(&self.config);
            if block.is_config {
                let config = block.block.decode().ok();
                self.config = config.and_then(|config| Bundle::from_block(&config).ok().map(Arc::new));
            }
        }
        Ok(opened)
    }
}

/// All `blocks` follow the same config.
fn find_signers(blocks: &mut [OpenedBlock]) {
    let Some(config) = blocks.first().and_then(|first| first.config.clone()) else {
        return;
    };
    let entries = blocks.iter_mut().flat_map(|block| &mut block.entries);
    let mut entries = entries
        .filter_map(|entry| Some((entry.envelope()?, &mut entry.signer)))
        .peekable();
    while entries.peek().is_some() {
        let (envelopes, signers): (Vec<_>, Vec<_>) = entries.by_ref().take(SIGNATURES_PER_BATCH).unzip();
        for (signer, found) in signers.into_iter().zip(envelope_signers(&envelopes, &config)) {
            *signer = found;
        }
    }
}

async fn fetch_config_before(
    channel: &Arc<Channel>,
    block: &SealedBlock,
) -> Result<Option<Arc<Bundle>>, Error> {
    let mut rotation = Rotation::new(channel, StaleReads::Allowed);
    loop {
        match channel.config_before(block, rotation.node()).await {
            Ok(config) => return Ok(config),
            Err(error) => rotation.failed(channel, error).await?,
        }
    }
}

impl Channel {
    /// Reads only config blocks and their predecessors, which are never pruned.
    async fn config_before(
        &self,
        block: &SealedBlock,
        node: usize,
    ) -> Result<Option<Arc<Bundle>>, NodeError> {
        let connection = self.connect(node).await?;
        let previous = BlockNumber(block.number().0.saturating_sub(1));
        let named = |block: &SealedBlock| block.last_config().ok();
        let number = match named(block) {
            Some(number) if number > previous => named(&self.block(&connection, header(previous)).await?),
            number => number,
        };
        let Some(number) = number.filter(|number| *number <= previous) else {
            return Ok(None);
        };
        if let Some(known) = self.known_config().filter(|known| known.block.number() == number) {
            return Ok(Some(known.bundle));
        }
        // The client always knows the genesis block of a BFT channel, where no single member is trusted.
        if let Some(genesis) = self.known_genesis() {
            let mut chain = self.verifier_after(genesis)?;
            let reader = self.reader(&connection);
            self.advance_unconfirmed(&mut chain, number, &reader).await?;
            return Ok(chain.bundle().cloned());
        }
        let config = self.block(&connection, whole(number)).await?.decode().ok();
        Ok(config.and_then(|config| Bundle::from_block(&config).ok().map(Arc::new)))
    }
}
