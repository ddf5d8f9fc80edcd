//! Validates the signers of a stream's envelopes, each against the config that was active before its block.

use std::sync::Arc;

use configtx::Bundle;
use configtx::identity::AnyIdentity;
use protos::block::is_config_block;
use protos::envelope::Opened;
use protos::{BlockNumber, SealedBlock};

use crate::Error;
use crate::channel::{Channel, NodeError, Rotation, StaleReads};
use crate::history::{header, whole};
use crate::verify::envelope_signer;

/// Tracks the config along the blocks of one stream. Not part of the API.
#[doc(hidden)]
#[derive(Debug)]
pub struct Signers {
    channel: Arc<Channel>,
    /// The config before the current block. `None` if there is no readable one.
    current: Option<Arc<Bundle>>,
    /// The config after the current block.
    next: Option<Arc<Bundle>>,
    is_started: bool,
}

impl Signers {
    /// `first` is the config before the stream's first block, if it is known.
    pub(super) fn new(channel: Arc<Channel>, first: Option<Arc<Bundle>>) -> Self {
        Self {
            channel,
            current: None,
            is_started: first.is_some(),
            next: first,
        }
    }

    /// Moves to the stream's next block. Cancel safe, and can be repeated after an error.
    pub async fn enter(&mut self, block: &SealedBlock) -> Result<(), Error> {
        if !self.is_started && block.number() != BlockNumber::GENESIS {
            self.next = Box::pin(self.fetch_config_before(block)).await?;
        }
        self.is_started = true;
        self.current.clone_from(&self.next);
        if let Some(block) = block.decode().ok().filter(is_config_block) {
            self.next = Bundle::from_block(&block).ok().map(Arc::new);
        }
        Ok(())
    }

    /// Returns the member that has signed an envelope of the current block.
    pub fn signer(&self, envelope: &Opened) -> Option<AnyIdentity> {
        envelope_signer(envelope, self.current.as_ref()?).ok()
    }

    async fn fetch_config_before(&self, block: &SealedBlock) -> Result<Option<Arc<Bundle>>, Error> {
        let mut rotation = Rotation::new(&self.channel, StaleReads::Allowed);
        loop {
            match self.channel.config_before(block, rotation.node()).await {
                Ok(config) => return Ok(config),
                Err(error) => rotation.failed(&self.channel, error).await?,
            }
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
