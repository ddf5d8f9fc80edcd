//! An orderer's latest config, and the trust anchors derived from it.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use configtx::Bundle;
use configtx::chain_verify::ChainVerifier;
use prost::Message as _;
use protos::block::Hash;
use protos::{BlockNumber, ConfigSeq, SealedBlock};

use super::Consensus;
use crate::channel::{Channel, NodeError};
use crate::connection::Connection;
use crate::deliver::{Position, Seek};
use crate::history::{Checkpoint, Milestones, Progress, last_config};

/// The starting points for block verification. If empty, blocks are not verified.
#[derive(Clone, Debug, Default)]
pub(crate) struct Trust {
    /// The verifier state after the block that proves all earlier blocks: the genesis block or, after a migration, the
    /// first BFT block.
    root: Option<ChainVerifier>,
    /// The verifier state after the latest config block of a BFT channel, so that no later block is verified under an
    /// older config.
    newest: Option<ChainVerifier>,
}

impl Trust {
    pub(super) fn from_root(root: Option<ChainVerifier>) -> Self {
        Self { root, newest: None }
    }

    /// Whether no single orderer can forge a block.
    pub(crate) fn has_signature_quorum(&self) -> bool {
        self.root
            .as_ref()
            .is_some_and(ChainVerifier::has_signature_quorum)
    }

    /// Returns the verifier to start from, for a stream that begins with block `first`.
    pub(crate) fn before(&self, first: BlockNumber) -> Option<&ChainVerifier> {
        let root = self.root.as_ref()?;
        let is_between = |newest: &&ChainVerifier| (root.next()..=first).contains(&newest.next());
        Some(self.newest.as_ref().filter(is_between).unwrap_or(root))
    }
}

/// A config of the channel, with its block.
#[derive(Clone, Debug)]
pub(crate) struct VerifiedConfig {
    pub(crate) block: SealedBlock,
    pub(crate) bundle: Arc<Bundle>,
}

impl VerifiedConfig {
    /// Reads a saved block, which is trusted.
    pub(crate) fn from_bytes(bytes: Bytes) -> Option<Self> {
        let block = SealedBlock::from_bytes(bytes).ok()?;
        let bundle = Arc::new(Bundle::from_block(&block.decode().ok()?).ok()?);
        Some(Self { block, bundle })
    }

    /// Encodes the block without its metadata, which any orderer can pad.
    pub(crate) fn to_bytes(&self) -> Option<Vec<u8>> {
        let mut block = self.block.decode().ok()?;
        block.metadata = None;
        Some(block.encode_to_vec())
    }

    pub(crate) fn has_signature_quorum(&self) -> bool {
        self.bundle.orderer().has_signature_quorum()
    }

    /// Ranks newer configs higher. One member can sign Raft configs up to any sequence, to hide a migration.
    pub(crate) fn rank(&self) -> (bool, ConfigSeq) {
        (self.has_signature_quorum(), self.bundle.sequence())
    }
}

/// An orderer's latest config. A BFT config is always verified.
#[derive(Clone, Debug)]
pub(super) struct ChannelConfig {
    /// Number of the config block.
    pub(super) number: BlockNumber,
    sequence: ConfigSeq,
    pub(super) consensus: Consensus,
    pub(super) batch_timeout: Duration,
    pub(super) trust: Trust,
    /// `None` unless the config was verified.
    pub(super) verified: Option<VerifiedConfig>,
    /// Header hash of the block that migrates the channel to BFT, if a single signature is its only proof.
    pub(super) unlinked_migration: Option<Hash>,
    /// The config before this one. Unlike this one, it can verify the signatures of the latest config block.
    pub(super) checkpoint: Option<Checkpoint>,
}

impl ChannelConfig {
    /// `bundle` is `None` if the orderer has no readable config.
    pub(super) fn new(number: BlockNumber, bundle: Option<&Bundle>, trust: Trust) -> Self {
        let orderer = bundle.map(Bundle::orderer);
        let consensus = match orderer.filter(|orderer| orderer.has_signature_quorum()) {
            Some(orderer) => Consensus::Bft {
                consenters: orderer.consenters.len(),
            },
            None => Consensus::CrashTolerant,
        };
        Self {
            number,
            sequence: bundle.map_or(ConfigSeq(0), Bundle::sequence),
            consensus,
            batch_timeout: orderer.map_or(Duration::ZERO, |orderer| orderer.batch_timeout),
            trust,
            verified: None,
            unlinked_migration: None,
            checkpoint: None,
        }
    }

    /// Returns the header hash of the config block, if the config is verified.
    pub(super) fn hash(&self) -> Option<&Hash> {
        self.verified.as_ref().map(|config| config.block.hash())
    }

    /// Returns a sort key that ranks newer configs higher, and breaks ties by the strength of the proof.
    pub(super) fn rank(&self) -> (ConfigSeq, bool) {
        (self.sequence, self.unlinked_migration.is_none())
    }

    /// Returns the latest config in `chain`, which was verified starting from `genesis`.
    fn verified(
        number: BlockNumber,
        genesis: ChainVerifier,
        chain: &ChainVerifier,
        passed: Milestones,
    ) -> Self {
        let bundle = chain.bundle().map(|bundle| &**bundle);
        if !chain.has_signature_quorum() {
            return Self::new(number, bundle, Trust::from_root(Some(genesis)));
        }
        let root = Some(genesis)
            .filter(ChainVerifier::has_signature_quorum)
            .or(passed.first_quorum);
        let trust = Trust {
            root: root.or_else(|| Some(chain.clone())),
            newest: passed.last_config,
        };
        Self {
            unlinked_migration: passed.unlinked_migration,
            ..Self::new(number, bundle, trust)
        }
    }
}

impl Channel {
    /// Fetches an orderer's latest config. Skips the fetch if `known` is already the latest config.
    pub(super) async fn config_at(
        self: &Arc<Self>,
        node: usize,
        known: Option<ChannelConfig>,
    ) -> Result<ChannelConfig, NodeError> {
        let connection = self.connect(node).await?;
        let newest = self.newest(&connection, true).await?;
        let number = last_config(&newest)?;
        let is_first_survey = known.is_none();
        let known = known.or_else(|| self.learned.checkpoints.chosen());
        if let Some(known) =
            known.filter(|known| known.number == number && known.unlinked_migration.is_none())
        {
            return Ok(known);
        }
        let genesis = if let Some(genesis) = self.known_genesis() {
            genesis
        } else {
            let seek = Seek {
                best_effort: true,
                ..Seek::one(Position::Number(number))
            };
            let block = self.block(&connection, seek).await?.decode().ok();
            let bundle = block.and_then(|block| Bundle::from_block(&block).ok());
            if !bundle
                .as_ref()
                .is_some_and(|bundle| bundle.orderer().has_signature_quorum())
            {
                return Ok(ChannelConfig::new(number, bundle.as_ref(), Trust::default()));
            }
            self.agreed_genesis().await?
        };
        // Later surveys run in the background, where a faulty orderer could extend all timeouts by repeating its history.
        let (progress, _turn) = if is_first_survey {
            (Some(self.progress()), self.take_turn(number).await)
        } else {
            (None, None)
        };
        let start = self.verifier_after(genesis)?;
        let (mut chain, reader) = (start.clone(), self.reader(&connection));
        // The checkpoint has no metadata, so the latest config block itself is always fetched.
        let before = BlockNumber(number.0.saturating_sub(1));
        let passed = self.resume(&mut chain, before, &reader).await?;
        let is_resumed = passed.config.is_some();
        let verify =
            |from| Box::pin(self.verify_config(genesis, from, newest.number(), &connection, progress));
        let config = match verify((chain, passed)).await {
            // The checkpoint may come from a client that lists too few orderers to detect a foreign block.
            Err(NodeError::Untrusted(_)) if is_resumed => verify((start, Milestones::default())).await?,
            config => config?,
        };
        self.learned.checkpoints.reached(&config);
        Ok(config)
    }

    /// Verifies the configs of an orderer up to its block `last`.
    async fn verify_config(
        &self,
        first_block: &SealedBlock,
        (mut chain, passed): (ChainVerifier, Milestones),
        last: BlockNumber,
        connection: &Connection,
        progress: Option<&Progress>,
    ) -> Result<ChannelConfig, NodeError> {
        let (genesis, reader) = (self.verifier_after(first_block)?, self.reader(connection));
        let advanced = passed.advance(&mut chain, last, &reader, self.options.silence, progress);
        let mut passed = advanced.await?;
        let first_quorum = passed
            .first_quorum
            .as_ref()
            .filter(|_| !genesis.has_signature_quorum());
        // The survey confirms a migration that no BFT block follows yet.
        let last_config = passed
            .last_config
            .as_ref()
            .filter(|_| passed.first_quorum.is_some());
        self.confirm(&genesis, [first_quorum, last_config], passed.links, connection)
            .await?;
        let block = passed
            .config
            .as_ref()
            .map_or(first_block, |last| &last.config.block)
            .clone();
        let number = block.number();
        let checkpoint = passed.previous_config.take();
        Ok(ChannelConfig {
            verified: chain
                .bundle()
                .cloned()
                .map(|bundle| VerifiedConfig { block, bundle }),
            checkpoint: checkpoint.filter(|_| passed.unlinked_migration.is_none()),
            ..ChannelConfig::verified(number, genesis, &chain, passed)
        })
    }

    pub(crate) fn verifier_after(&self, genesis: &SealedBlock) -> Result<ChainVerifier, NodeError> {
        let mut chain = ChainVerifier::for_channel(Some(self.signer.channel().clone()));
        chain.check(genesis)?;
        Ok(chain)
    }
}
