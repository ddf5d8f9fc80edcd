//! Checks a chain sequentially, using [`ChainVerifier`], which continues after a fault, and the rules of the channel's
//! consenter. Order-independent checks are deferred to a [`Job`].

pub(super) mod pipeline;

use std::sync::Arc;

use cli::Failure;
use configtx::Bundle;
use configtx::block_verify::BlockVerifyError;
use configtx::chain_verify::{ChainError, ChainVerifier, CheckedBlock};
use consensus::{ConsenterMetadata, ConsenterTable, consenters};
use ledger::{BlockReader, RecordLocation};
use protos::block;
use protos::{BlockNumber, ChannelId, SealedBlock};

use super::damaged;
use crate::multichannel::membership::newest_metadata;

/// A fault found in a block.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Fault {
    pub(super) kind: Kind,
    /// Human-readable description.
    pub(super) text: String,
}

/// The kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// The block does not link to the preceding block.
    Link,
    /// The entries do not match the header, or cannot be decoded.
    Content,
    /// The signatures do not satisfy the config.
    Signatures,
    /// The config is invalid, or does not follow the preceding config.
    Config,
    /// The block refers to the wrong config block.
    LastConfig,
    /// The block belongs to another channel.
    Channel,
    /// The consenter metadata does not match the config.
    Consenter,
}

impl Kind {
    /// Returns the machine-readable name.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Link => "link",
            Self::Content => "content",
            Self::Signatures => "signatures",
            Self::Config => "config",
            Self::LastConfig => "last-config",
            Self::Channel => "channel",
            Self::Consenter => "raft-metadata",
        }
    }
}

impl Fault {
    fn from_chain_error(number: BlockNumber, error: &ChainError) -> Self {
        use BlockVerifyError::{Metadata, Number, PreviousHash, SignatureHeader, Signatures};
        let (kind, text) = match error {
            ChainError::Block(Number { expected, found }) => {
                let text = format!("expected block {expected}, found block {found}");
                return Self {
                    kind: Kind::Link,
                    text,
                };
            }
            ChainError::Seal(error) => (Kind::Content, format!("block {number}: {error}")),
            ChainError::Block(PreviousHash { .. }) | ChainError::NotGenesis { .. } => {
                (Kind::Link, error.to_string())
            }
            ChainError::Block(Signatures { .. } | SignatureHeader { .. } | Metadata { .. }) => {
                (Kind::Signatures, error.to_string())
            }
            ChainError::Block(_) => (Kind::Content, error.to_string()),
            ChainError::Config { .. } => (Kind::Config, error.to_string()),
            ChainError::NoLastConfig { .. }
            | ChainError::LastConfig { .. }
            | ChainError::LastConfigs { .. } => (Kind::LastConfig, error.to_string()),
            ChainError::Channel { .. } => (Kind::Channel, error.to_string()),
        };
        Self { kind, text }
    }
}

/// A block with the faults found so far and its pending checks.
pub(super) struct Job {
    pub(super) block: SealedBlock,
    /// The location from which the block was read, if known.
    pub(super) location: Option<RecordLocation>,
    pub(super) faults: Vec<Fault>,
    checked: CheckedBlock,
}

impl Job {
    /// Runs the checks that need no other block.
    pub(super) fn run(&mut self) {
        self.checked.finish();
        let (number, errors) = (self.block.number(), self.checked.faults.drain(..));
        self.faults
            .extend(errors.map(|error| Fault::from_chain_error(number, &error)));
    }

    /// Returns the fault that prevents an import. Consenter metadata faults are ignored, because other nodes accept
    /// such blocks.
    pub(super) fn refusal(&self) -> Option<&Fault> {
        self.faults.iter().find(|fault| fault.kind != Kind::Consenter)
    }

    /// Fails with the [`refusal`](Self::refusal), if there is one.
    pub(super) fn check(&self) -> Result<(), Failure> {
        self.refusal().map_or(Ok(()), |fault| Err(damaged(&fault.text)))
    }
}

/// Follows a chain from its first block.
#[derive(Debug, Default)]
pub(super) struct Sequence {
    chain: ChainVerifier,
    newest: Option<SealedBlock>,
    consenters: ConsenterTable,
    /// The newest consenter metadata.
    consenter_metadata: ConsenterMetadata,
    /// Set if blocks are missing since `consenter_metadata` was read, so the next metadata need not follow it.
    is_after_gap: bool,
    /// Blocks whose signatures could not be checked, since the config before them is missing.
    unchecked: Option<(BlockNumber, BlockNumber)>,
    configs: u64,
}

impl Sequence {
    pub(super) fn for_channel(channel: Option<ChannelId>) -> Self {
        Self {
            chain: ChainVerifier::for_channel(channel),
            consenters: consenters(None),
            ..Self::default()
        }
    }

    /// Continues after the blocks of `reader`, which were verified when they were stored.
    pub(super) fn after(reader: &BlockReader) -> Result<Self, Failure> {
        let empty = Self::for_channel(Some(reader.channel().clone()));
        let Some(newest) = reader.tip()? else {
            return Ok(empty);
        };
        let number = newest.last_config()?;
        let config = reader
            .get(number)?
            .ok_or_else(|| damaged(format!("config block {number} is missing")))?;
        let config = Arc::new(Bundle::from_block(&config.decode()?)?);
        Ok(Self {
            chain: ChainVerifier::after((newest.number(), *newest.hash()), number, config),
            consenter_metadata: newest_metadata(reader, newest.number())
                .ok_or_else(|| damaged("cannot read the metadata of the newest blocks"))?,
            newest: Some(newest),
            ..empty
        })
    }

    /// Checks the blocks that `next` returns on all CPUs, and passes the results to `done` in order.
    pub(super) fn verify(
        &mut self,
        mut next: impl FnMut() -> Result<Option<SealedBlock>, Failure>,
        done: impl FnMut(Job) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        pipeline::run(|| Ok(next()?.map(|block| self.check_next(block, None))), done)
    }

    pub(super) fn shared_bundle(&self) -> Option<Arc<Bundle>> {
        self.chain.bundle().cloned()
    }

    /// Returns the channel ID, once block 0 has been read.
    pub(super) fn channel(&self) -> Option<&ChannelId> {
        self.chain.channel()
    }

    pub(super) fn newest(&self) -> Option<&SealedBlock> {
        self.newest.as_ref()
    }

    /// Returns the current config after the latest block, if known.
    pub(super) fn bundle(&self) -> Option<&Bundle> {
        self.chain.bundle().map(|bundle| &**bundle)
    }

    /// The newest consenter metadata.
    pub(super) fn consenter_metadata(&self) -> &ConsenterMetadata {
        &self.consenter_metadata
    }

    /// Number of config blocks.
    pub(super) fn configs(&self) -> u64 {
        self.configs
    }

    /// Returns the first and last block whose signatures could not be checked.
    pub(super) fn unchecked(&self) -> Option<(BlockNumber, BlockNumber)> {
        self.unchecked
    }

    /// Records a gap: the next block has no predecessor to link to, and a config may be missing.
    pub(super) fn skip(&mut self) {
        self.newest = None;
        self.is_after_gap = true;
        self.chain.skip();
    }

    pub(super) fn check_next(&mut self, block: SealedBlock, location: Option<RecordLocation>) -> Job {
        let (number, checked) = (block.number(), self.chain.take(&block));
        self.configs += u64::from(checked.is_config());
        let is_unchecked = checked.block().is_some() && !checked.has_signers();
        if is_unchecked && number != BlockNumber::GENESIS {
            let (first, _) = self.unchecked.unwrap_or((number, number));
            self.unchecked = Some((first, number));
        }
        let faults = self.check_consenter(number, &checked);
        self.newest = Some(block.clone());
        Job {
            block,
            location,
            faults,
            checked,
        }
    }

    /// Checks that the consenter metadata is consistent with the config and with the previous metadata.
    fn check_consenter(&mut self, number: BlockNumber, taken: &CheckedBlock) -> Vec<Fault> {
        // Unreadable metadata is already reported by the check of the last-config number that it contains.
        let metadata = taken.block().map(block::orderer_metadata);
        let metadata = metadata.and_then(Result::ok).flatten().unwrap_or_default();
        let consenter_metadata = ConsenterMetadata(metadata.consenter_metadata);
        let is_certain = taken.config.is_some() || taken.has_signers();
        let Some(bundle) = self
            .chain
            .bundle()
            .filter(|_| is_certain && !consenter_metadata.0.is_empty())
        else {
            return Vec::new();
        };
        let follows = !std::mem::take(&mut self.is_after_gap);
        let membership = self.consenters.membership(bundle).ok().filter(|_| follows);
        let texts = membership
            .map(|rules| rules.check_block(number, &consenter_metadata, &self.consenter_metadata, bundle));
        self.consenter_metadata = consenter_metadata;
        let texts = texts.unwrap_or_default().into_iter();
        texts
            .map(|text| Fault {
                kind: Kind::Consenter,
                text,
            })
            .collect()
    }
}
