//! Verifies a chain of blocks in order, each against the previous block and the current config.
//!
//! ```text
//! block ──> ChainVerifier: link, current config,  next config ──> CheckedBlock: content, signatures
//!           in chain order                                        on any thread
//! ```
//!
//! For blocks from other nodes, [`ChainVerifier::check`] runs all checks and fails at the first invalid block. Tools
//! that report all faults of a chain use [`ChainVerifier::take`], which continues after a fault. Both apply the same
//! rules.

#[cfg(test)]
mod tests;

use std::sync::Arc;

use prost::Message;
use protos::block::{self, Hash, MetadataError, SLOT_LAST_CONFIG, SealError, is_config_block};
use protos::wire::common::{Block, LastConfig, Metadata};
use protos::{BlockNumber, ChannelId, SealedBlock};

use crate::Bundle;
use crate::block_verify::{
    BlockVerifyError, SlotOutline, proving_signatures, verify_content, verify_signatures, without_additions,
};
use crate::validator::{self, CommitError};

/// An error from verifying a block at its position in a chain.
#[derive(Debug, thiserror::Error)]
pub enum ChainError {
    #[error(transparent)]
    Seal(#[from] SealError),
    /// The link, data or signatures are invalid.
    #[error(transparent)]
    Block(#[from] BlockVerifyError),
    /// The block's config is invalid, or does not follow from the current config.
    #[error("invalid config in block {number}: {source}")]
    Config {
        number: BlockNumber,
        source: Box<CommitError>,
    },
    /// The first block of the chain is not block 0.
    #[error("block {number} was provided as the genesis block, but the genesis block must be block 0")]
    NotGenesis { number: BlockNumber },
    /// The block has no readable last config index.
    #[error("block {number}: {source}")]
    NoLastConfig {
        number: BlockNumber,
        source: MetadataError,
    },
    /// The block's last config index is wrong. A node that starts from such a block would apply the wrong config.
    #[error("block {number} specifies block {named} as the last config block, expected block {due}")]
    LastConfig {
        number: BlockNumber,
        named: BlockNumber,
        /// The expected index.
        due: BlockNumber,
    },
    /// The two metadata slots that hold the last config index disagree.
    #[error("block {number} has conflicting last config indexes in metadata slots 0 and 1")]
    LastConfigs { number: BlockNumber },
    #[error("block {number} belongs to channel {found}, expected {expected}")]
    Channel {
        number: BlockNumber,
        found: ChannelId,
        expected: ChannelId,
    },
}

/// Verifies the blocks of a chain in order.
#[derive(Clone, Debug, Default)]
pub struct ChainVerifier {
    /// The expected channel. If `None`, the first config determines it.
    channel: Option<ChannelId>,
    /// Number and header hash of the previous block. `None` at the start and after a gap.
    previous: Option<(BlockNumber, Hash)>,
    config: Option<NewestConfig>,
}

/// The newest known config and the block that contains it.
#[derive(Clone, Debug)]
struct NewestConfig {
    number: BlockNumber,
    bundle: Arc<Bundle>,
    /// True if the config is known to be current: no later block is missing, or a later block refers to it.
    is_certain: bool,
}

struct VerifiedBlock {
    block: Block,
    /// Slot 0, reduced to the signatures that count. `None` for block 0.
    proof: Option<Metadata>,
    config: Option<Arc<Bundle>>,
}

/// A block that was checked against its predecessors. Its content and signatures remain to be checked.
#[derive(Debug)]
pub struct CheckedBlock {
    pub faults: Vec<ChainError>,
    /// The config that the block contains.
    pub config: Option<Arc<Bundle>>,
    is_config: bool,
    block: Option<Block>,
    /// The config that validates the signatures. `None` for block 0, or if it is unknown.
    signing_config: Option<Arc<Bundle>>,
}

impl CheckedBlock {
    /// Returns the block, or `None` if it cannot be decoded or all checks have finished.
    pub fn block(&self) -> Option<&Block> {
        self.block.as_ref()
    }

    /// True for a config block, even if its config is invalid.
    pub fn is_config(&self) -> bool {
        self.is_config
    }

    /// Returns false if the block's signatures cannot be checked, because the preceding config is missing or the block
    /// is block 0.
    pub fn has_signers(&self) -> bool {
        self.signing_config.is_some()
    }

    /// Runs the checks that need no other block: content and signatures.
    pub fn finish(&mut self) {
        let Some(block) = self.block.take() else { return };
        let signatures = self.signing_config.take();
        let signatures = signatures.map(|bundle| verify_signatures(&block, &bundle));
        let found = [Some(verify_content(&block)), signatures].into_iter().flatten();
        let found = found.filter_map(Result::err);
        self.faults.extend(found.map(ChainError::Block));
    }
}

impl ChainVerifier {
    /// Starts before block 0. If `channel` is `None`, any channel is accepted.
    pub fn for_channel(channel: Option<ChannelId>) -> Self {
        Self {
            channel,
            ..Self::default()
        }
    }

    /// Resumes after the block with the number and header hash in `previous`. `bundle`, from block `config`, is the
    /// current config. All arguments are trusted.
    pub fn after(previous: (BlockNumber, Hash), config: BlockNumber, bundle: Arc<Bundle>) -> Self {
        Self {
            channel: Some(bundle.channel_id().clone()),
            previous: Some(previous),
            config: Some(NewestConfig {
                number: config,
                bundle,
                is_certain: true,
            }),
        }
    }

    /// Verifies `block` as the next block and returns its config, if any. On error the verifier is unchanged.
    pub fn check(&mut self, block: &SealedBlock) -> Result<Option<Arc<Bundle>>, ChainError> {
        self.verify(block, true).map(|verified| verified.config)
    }

    /// Verifies the leading data blocks, and returns their number. [`check`](Self::check) must verify the next block,
    /// which is a config block or invalid.
    ///
    /// The last block's signatures prove the headers and the data of all, through the hash links. The other blocks'
    /// signatures may be invalid, so these blocks must not be stored or passed on.
    pub fn check_run(&mut self, blocks: &[SealedBlock]) -> usize {
        let is_data = |block: &&SealedBlock| {
            let decoded = block.decode();
            decoded.is_ok_and(|decoded| !is_config_at(block.number(), &decoded))
        };
        let run = &blocks[..blocks.iter().take_while(is_data).count()];
        let (mut after, mut numbered) = (self.clone(), run.iter().zip(1..));
        if numbered.all(|(block, count)| after.verify(block, count == run.len()).is_ok()) {
            *self = after;
            return run.len();
        }
        run.iter().take_while(|block| self.check(block).is_ok()).count()
    }

    /// Verifies a block that will be stored. Also returns the block stripped of data that any sender could have added:
    /// invalid, duplicate and unrelated signatures, and on a BFT channel the content of unsigned slots.
    pub fn check_for_storage(
        &mut self,
        block: &SealedBlock,
    ) -> Result<(SealedBlock, Option<Arc<Bundle>>), ChainError> {
        let verified = self.verify(block, true)?;
        let stored = match verified.proof {
            Some(proof) => without_additions(block, verified.block, proof, self.has_signature_quorum())?,
            None => block.clone(),
        };
        Ok((stored, verified.config))
    }

    fn verify(&mut self, block: &SealedBlock, needs_proof: bool) -> Result<VerifiedBlock, ChainError> {
        let number = block.number();
        if self.previous.is_none() && number != BlockNumber::GENESIS {
            return Err(ChainError::NotGenesis { number });
        }
        self.check_link(block)?;
        let decoded = block.decode()?;
        verify_content(&decoded)?;
        // Verify the signatures first, so that only valid signers can trigger the more expensive config validation.
        let signers = self.config_before(number).filter(|_| needs_proof);
        let proof = signers.map(|bundle| proving_signatures(&decoded, &bundle));
        let proof = proof.transpose()?;
        let (mut after, mut faults) = (self.clone(), Vec::new());
        after.check_last_config(number, &decoded, &mut faults);
        let config = after.enter_config(number, &decoded, &mut faults);
        if let Some(fault) = faults.into_iter().next() {
            return Err(fault);
        }
        after.previous = Some((number, *block.hash()));
        *self = after;
        Ok(VerifiedBlock {
            block: decoded,
            proof,
            config,
        })
    }

    /// Treats `block`, which may follow a gap, as the next block. Verifying the block then shows whether the known
    /// config is still current. A config block cannot confirm the known config, so no gap is allowed before a config
    /// block.
    pub fn jump_to(&mut self, block: &SealedBlock) {
        let (number, next) = (block.number(), self.next());
        let is_data = block.decode().is_ok_and(|block| !is_config_block(&block));
        if let Ok(previous) = Hash::try_from(block.previous_hash())
            && is_data
            && number > next
            && let Some(config) = &mut self.config
        {
            config.is_certain = true;
            self.previous = Some((BlockNumber(number.0 - 1), previous));
        }
    }

    /// Checks the next block and advances past it, even if it is invalid. [`CheckedBlock::finish`] runs the remaining
    /// checks.
    pub fn take(&mut self, block: &SealedBlock) -> CheckedBlock {
        let (number, mut faults) = (block.number(), Vec::new());
        faults.extend(self.check_link(block).err().map(ChainError::Block));
        self.previous = Some((number, *block.hash()));
        let decoded = block.decode().map_err(|error| faults.push(error.into())).ok();
        let (mut signing_config, mut config) = (None, None);
        if let Some(decoded) = &decoded {
            self.check_last_config(number, decoded, &mut faults);
            signing_config = self.config_before(number);
            config = self.enter_config(number, decoded, &mut faults);
        }
        CheckedBlock {
            faults,
            config,
            is_config: decoded.as_ref().is_some_and(|block| is_config_at(number, block)),
            block: decoded,
            signing_config,
        }
    }

    /// Records a gap before the next block: its link cannot be checked, and a config block may be missing.
    pub fn skip(&mut self) {
        self.previous = None;
        if let Some(config) = &mut self.config {
            config.is_certain = false;
        }
    }

    /// The channel, once its name is known.
    pub fn channel(&self) -> Option<&ChannelId> {
        self.channel.as_ref()
    }

    /// Returns the newest known config.
    pub fn bundle(&self) -> Option<&Arc<Bundle>> {
        self.config.as_ref().map(|config| &config.bundle)
    }

    /// Whether the next block needs the [signatures of a quorum](crate::OrdererConfig::has_signature_quorum).
    pub fn has_signature_quorum(&self) -> bool {
        self.bundle()
            .is_some_and(|bundle| bundle.orderer().has_signature_quorum())
    }

    /// Number and header hash of the last block. `None` at the start and after a gap.
    pub fn tip(&self) -> Option<(BlockNumber, Hash)> {
        self.previous
    }

    /// The number of the next expected block.
    pub fn next(&self) -> BlockNumber {
        self.previous
            .map_or(BlockNumber::GENESIS, |(number, _)| number.next())
    }

    fn check_link(&self, block: &SealedBlock) -> Result<(), BlockVerifyError> {
        let Some((before, hash)) = self.previous else {
            return Ok(());
        };
        let (number, expected) = (block.number(), before.next());
        if number != expected {
            let found = number;
            return Err(BlockVerifyError::Number { expected, found });
        }
        if block.previous_hash() != hash {
            return Err(BlockVerifyError::PreviousHash { number });
        }
        Ok(())
    }

    /// Both slots must name the newest config block. After a gap, this confirms that the known config is still current.
    fn check_last_config(&mut self, number: BlockNumber, block: &Block, faults: &mut Vec<ChainError>) {
        let actual = match block::last_config(block) {
            Ok(actual) => actual,
            Err(source) => return faults.push(ChainError::NoLastConfig { number, source }),
        };
        let is_config = is_config_at(number, block);
        let expected = match &mut self.config {
            _ if is_config => Some(number),
            Some(config) => {
                config.is_certain |= config.number == actual;
                config.is_certain.then_some(config.number)
            }
            None => None,
        };
        if let Some(expected) = expected.filter(|expected| *expected != actual) {
            faults.push(ChainError::LastConfig {
                number,
                named: actual,
                due: expected,
            });
        }
        let slots = block.metadata.as_ref();
        // The slot count check reports a missing slot.
        let repeats = slots
            .and_then(|slots| slots.metadata.get(SLOT_LAST_CONFIG))
            .is_none_or(|slot| {
                let repeated =
                    SlotOutline::decode(slot.clone()).and_then(|slot| LastConfig::decode(slot.value));
                repeated.is_ok_and(|repeated| repeated.index == actual.0)
            });
        if !repeats {
            faults.push(ChainError::LastConfigs { number });
        }
    }

    /// The config that determines who may sign block `number`. Unknown for block 0 and after a gap.
    fn config_before(&self, number: BlockNumber) -> Option<Arc<Bundle>> {
        let known = self.config.as_ref().filter(|config| config.is_certain);
        let known = known.filter(|_| number != BlockNumber::GENESIS);
        known.map(|config| Arc::clone(&config.bundle))
    }

    /// Applies the config of a config block. If it cannot be read, the previous config remains current.
    fn enter_config(
        &mut self,
        number: BlockNumber,
        block: &Block,
        faults: &mut Vec<ChainError>,
    ) -> Option<Arc<Bundle>> {
        if !is_config_at(number, block) {
            return None;
        }
        let bundle = match self.config_before(number) {
            Some(before) => validator::validate(&before, block),
            None => Bundle::from_block(block).map_err(CommitError::from),
        };
        let bundle = bundle.or_else(|source| {
            let source = Box::new(source);
            faults.push(ChainError::Config { number, source });
            Bundle::from_block(block)
        });
        let bundle = Arc::new(bundle.ok()?);
        let (found, expected) = (bundle.channel_id(), self.channel.as_ref());
        if let Some(expected) = expected.filter(|expected| *expected != found) {
            faults.push(ChainError::Channel {
                number,
                found: found.clone(),
                expected: expected.clone(),
            });
        }
        self.channel.get_or_insert_with(|| found.clone());
        self.config = Some(NewestConfig {
            number,
            bundle: Arc::clone(&bundle),
            is_certain: true,
        });
        Some(bundle)
    }
}

fn is_config_at(number: BlockNumber, block: &Block) -> bool {
    number == BlockNumber::GENESIS || is_config_block(block)
}
