//! Services that the orderer provides to a chain.

use std::sync::Arc;
use std::time::Duration;

use blockcutter::BatchLimits;
use bytes::Bytes;
use configtx::Bundle;
use futures::future::{BoxFuture, join_all};
use protos::wire::common::Block;
use protos::{BlockNumber, BlockTime, ChannelId, ConfigSeq, ConsenterId, Envelope, Height};

use crate::block_source::BlockSource;
use crate::chain::{ChainFailure, Submission, SubmissionKind};
use crate::consenter::{ConsenterMetadata, Members};
use crate::member::{Member, MemberIdentity};
use crate::meter::{ChainMeter, NoMeter};
use crate::transport::Transport;

/// The part of [`ConsenterSupport`] that a core may call: validation against the current config.
pub trait Revalidate: Send + Sync {
    /// Returns the sequence of the current config.
    fn config_seq(&self) -> ConfigSeq;

    /// Runs the filters on a normal envelope again. The result depends only on the config, and not on the time.
    fn revalidate_normal(&self, envelope: &Envelope) -> Result<(), RevalidateError>;

    /// Recomputes a config envelope from the update that it contains. `members` are the calling chain's members.
    fn revalidate_config(&self, envelope: &Envelope, members: &Members) -> Result<Envelope, RevalidateError>;

    /// Whether the channel is in maintenance mode, and the envelope may be valid once that has ended. A saved envelope then
    /// waits instead of being dropped. The result for a normal envelope is cheap, and implies that revalidation fails.
    fn postpones(&self, _envelope: &Envelope, _kind: SubmissionKind) -> bool {
        false
    }
}

/// Signs and verifies messages under the current config.
pub trait Keys: Revalidate {
    /// Signs with this node's enrolment key. Blocks while the HSM that holds the key is failing.
    fn sign(&self, message: &[u8]) -> Bytes;

    /// Like `sign`, but returns `None` while the HSM is failing. The core then leaves its state unchanged and retries
    /// at a later event.
    fn try_sign(&self, message: &[u8]) -> Option<Bytes> {
        Some(self.sign(message))
    }

    /// Returns whether the signature was made with the member's enrolment key and the member may write blocks
    /// (`/Channel/Orderer/Writers`). If a quorum signs each block, the member must also be a signer of the
    /// [roster](Bundle::roster).
    fn verify(&self, signer: &MemberIdentity, message: &[u8], signature: &[u8]) -> bool;
}

/// Why a previously valid envelope is now invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
pub struct RevalidateError {
    pub reason: String,
}

/// Batch settings of the current config.
///
/// This is the only part of the orderer config that a chain needs, so cores and their tests need no config tree.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchConfig {
    /// Limits on envelope count and bytes.
    pub limits: BatchLimits,
    /// How long the first envelope of a batch waits for others.
    pub timeout: Duration,
    /// Node-local setting: cut a batch before its timeout if no earlier block is in flight.
    pub cut_when_idle: bool,
    /// Node-local setting: with `cut_when_idle`, the minimum time between two batches that are not full.
    pub min_cut_interval: Duration,
}

impl BatchConfig {
    /// Returns `min_cut_interval` if it is set and applies.
    pub(crate) fn cut_interval(&self) -> Option<Duration> {
        (self.cut_when_idle && !self.min_cut_interval.is_zero()).then_some(self.min_cut_interval)
    }
}

/// Services that the orderer provides to a channel's chain. The driver calls them; cores use only [`Revalidate`] and
/// [`Keys`].
///
/// # Writing
/// A single task calls the block methods, in block number order. `write_block`, `write_config_block` and `append_block`
/// accept the block *when called*. The returned future only reports the result, may be polled late or dropped, and
/// completes when the block is durable. A chain keeps many writes in flight so that one sync can cover many blocks.
/// Blocks become durable in order.
///
/// The support waits for a full disk or failed HSM to recover: the future takes longer, and the chain's limit on
/// in-flight blocks applies backpressure. Any error is final, and the chain stops writing.
pub trait ConsenterSupport: Keys {
    fn channel_id(&self) -> &ChannelId;

    /// Returns the current config.
    fn config(&self) -> Arc<Bundle>;

    /// Returns the ledger height, including blocks accepted by the write methods that are not yet durable.
    fn height(&self) -> Height;

    /// Returns the batch limits and timeout of the current config.
    fn batch_config(&self) -> BatchConfig;

    /// Returns the consensus type of the current config.
    fn consensus_type(&self) -> String;

    /// Returns the consensus metadata of the current config.
    fn consensus_metadata(&self) -> Bytes;

    /// Returns a durable block, or `None` if it is above the tip, or pruned and not archived. May block on I/O.
    ///
    /// # Errors
    /// Returns an error message if the block cannot be read.
    fn block(&self, number: BlockNumber) -> Result<Option<Block>, String>;

    /// Returns the oldest block from which [`block`](Self::block) needs no archive.
    fn first_unpruned(&self) -> BlockNumber {
        BlockNumber::GENESIS
    }

    /// Reads the wall clock. Without a time, the chain's blocks have none.
    fn now(&self) -> Option<BlockTime> {
        None
    }

    /// Returns false if no client is reading the channel's blocks from this node, so that they may be written later.
    fn has_readers(&self) -> bool {
        true
    }

    /// Returns this node's index in `members`, if any. A member matches if its server certificate has the public key of
    /// this node's cluster listener or, for members with an [identity](Member::identity), if its enrolment certificate
    /// has this node's enrolment key. Validity periods are ignored (`docs/spec/rules.md` §12).
    fn own_place(&self, members: &[Member]) -> Option<usize>;

    /// Returns the transport for messages to other consenters.
    fn transport(&self) -> Arc<dyn Transport>;

    /// Returns the source of blocks from other orderers. Blocks that it appends count as accepted by the write methods,
    /// so the chain starts no writes while catching up.
    fn block_source(self: Arc<Self>) -> Arc<dyn BlockSource>;

    /// Returns the meter for the chain's measurements.
    fn meter(&self) -> Arc<dyn ChainMeter> {
        Arc::new(NoMeter)
    }

    /// Validates the entries of another member's proposal on the verification threads. Entries that this node has
    /// already verified under the current config are skipped. `members` are the calling chain's members.
    ///
    /// # Errors
    /// Returns the reason why this node must not vote for the block.
    fn check_entries(&self, entries: Vec<Bytes>, members: Members) -> BoxFuture<'static, Result<(), String>>;

    /// Validates envelopes that member `from` has forwarded, and returns one result for each. They must be valid in a
    /// proposal, and also pass the admission checks for clients, such as expiry and maintenance mode.
    ///
    /// The orderer runs these checks within the sender's CPU budget, and apart from proposals. The default has no budget, and
    /// only [revalidates](Revalidate) the envelopes, which ignores the expiry of a normal envelope's certificate.
    fn check_forwarded(
        &self,
        _from: ConsenterId,
        submissions: Vec<Submission>,
        members: Members,
    ) -> BoxFuture<'_, Vec<Result<(), String>>> {
        let check = move |Submission { envelope, kind, .. }| {
            let members = members.clone();
            async move {
                self.check_entries(vec![envelope.entry().clone()], members.clone())
                    .await?;
                let admitted = match kind {
                    SubmissionKind::Normal => self.revalidate_normal(&envelope),
                    SubmissionKind::Config => self.revalidate_config(&envelope, &members).map(drop),
                };
                admitted.map_err(|error| error.reason)
            }
        };
        Box::pin(join_all(submissions.into_iter().map(check)))
    }

    /// Creates the block that follows the last one *accepted* by a write method, which need not be durable yet. Sets
    /// the number, previous hash and data hash. The chain must pass it to a write method before creating another block.
    fn create_next_block(&self, batch: Vec<Envelope>) -> Block;

    /// Adds metadata and signature to a block of normal envelopes and appends it. The signature covers the block's
    /// [proposed](protos::block_time::proposed) time.
    fn write_block(
        &self,
        block: Block,
        metadata: ConsenterMetadata,
    ) -> BoxFuture<'static, Result<(), WriteError>>;

    /// Like `write_block`, for a config block. Completes when the config is also applied, so that [`Revalidate`] and
    /// [`batch_config`](Self::batch_config) reflect it.
    fn write_config_block(
        &self,
        block: Block,
        metadata: ConsenterMetadata,
    ) -> BoxFuture<'static, Result<(), WriteError>>;

    /// Appends a block that is already signed. Completes like [`write_block`](Self::write_block), or like
    /// [`write_config_block`](Self::write_config_block) for a config block. Succeeds if the ledger already has a block
    /// with the same hash.
    fn append_block(&self, block: Block) -> BoxFuture<'static, Result<(), WriteError>>;
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BlockReadError {
    #[error("the ledger is empty")]
    EmptyLedger,
    #[error("block {0} is not in the ledger")]
    Missing(BlockNumber),
    /// The error returned by [`ConsenterSupport::block`].
    #[error("{0}")]
    Unreadable(String),
    #[error(transparent)]
    Task(ChainFailure),
}

/// Calls [`ConsenterSupport::block`] and converts a failure to a typed error.
pub(crate) fn find_block(
    support: &dyn ConsenterSupport,
    number: BlockNumber,
) -> Result<Option<Block>, BlockReadError> {
    support.block(number).map_err(BlockReadError::Unreadable)
}

/// Why a block was not written. Whether it is in the ledger is unknown.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot write block {}: {reason}", number.0)]
pub struct WriteError {
    pub number: BlockNumber,
    pub reason: String,
}
