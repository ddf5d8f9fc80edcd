//! What the orderer provides to a chain.

use std::sync::Arc;
use std::time::Duration;

use blockcutter::BatchLimits;
use bytes::Bytes;
use configtx::Bundle;
use futures::future::BoxFuture;
use protos::wire::common::Block;
use protos::{BlockNumber, ChannelId, ConfigSeq, Envelope, Height};

use crate::block_source::BlockSource;
use crate::chain::ChainFailure;
use crate::consenter::{ConsenterMetadata, Members};
use crate::member::{Member, MemberIdentity};
use crate::meter::{ChainMeter, NoMeter};
use crate::transport::Transport;

/// The part of [`ConsenterSupport`] a core may call: checks against the config in force.
pub trait Revalidate: Send + Sync {
    /// Sequence of the config in force.
    fn config_seq(&self) -> ConfigSeq;

    /// Runs the filters on a normal envelope again.
    fn revalidate_normal(&self, envelope: &Envelope) -> Result<(), RevalidateError>;

    /// Computes a config envelope anew from the update inside it. `members` are those of the chain that asks.
    fn revalidate_config(&self, envelope: &Envelope, members: &Members) -> Result<Envelope, RevalidateError>;
}

/// Signs and verifies under the config in force.
pub trait Keys: Revalidate {
    /// This node's signature with its enrolment key. Blocks for as long as an HSM with that key fails.
    fn sign(&self, message: &[u8]) -> Bytes;

    /// The same, but none while the HSM fails. A core that gets none changes nothing, and asks again at a later event.
    fn try_sign(&self, message: &[u8]) -> Option<Bytes> {
        Some(self.sign(message))
    }

    /// Whether this is a signature of the member's enrolment key, and the member may write blocks
    /// (`/Channel/Orderer/Writers`).
    fn verify(&self, signer: &MemberIdentity, message: &[u8], signature: &[u8]) -> bool;
}

/// Why an envelope that was valid once is not any more.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
pub struct RevalidateError {
    pub reason: String,
}

/// How batches are cut under the config in force.
///
/// All a chain needs of the orderer config, so that cores and their tests need no config tree.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchConfig {
    /// Count and bytes.
    pub limits: BatchLimits,
    /// How long the first envelope of a batch waits for others.
    pub timeout: Duration,
    /// The node's own choice: a batch is cut before its timeout when no earlier block is in flight.
    pub cut_when_idle: bool,
}

/// What the orderer provides to a channel's chain. The driver calls it; cores use only [`Revalidate`] and
/// [`Keys`].
///
/// # Writing
/// The block methods are called by one task, in order of block numbers. `write_block`, `write_config_block` and
/// `append_block` take the block *when called*; the future only reports, may be polled late or dropped,
/// and is ready when the block survives a crash. A chain has many of them open at once, so that one sync can
/// cover many blocks; what becomes durable does so in order.
///
/// A full disk or a failed HSM is the support's to wait out: the future just takes longer, and the chain's bounded number of open
/// blocks pauses its intake. Any error is final: after it the chain writes nothing more.
pub trait ConsenterSupport: Keys {
    fn channel_id(&self) -> &ChannelId;

    /// The config in force.
    fn config(&self) -> Arc<Bundle>;

    /// Blocks taken so far by the write methods, durable or not, above those the ledger had on opening.
    fn height(&self) -> Height;

    /// Batch limits and timeout of the config in force.
    fn batch_config(&self) -> BatchConfig;

    /// The consensus type of the config in force.
    fn consensus_type(&self) -> String;

    /// The consenter's part of the config in force.
    fn consensus_metadata(&self) -> Bytes;

    /// A durable block; none above the tip, or if it is pruned and the archive does not have it. May block on I/O.
    ///
    /// # Errors
    /// In words.
    fn block(&self, number: BlockNumber) -> Result<Option<Block>, String>;

    /// Which of `members` this node is, if it is one: the one whose server certificate has the public key of this
    /// node's cluster listener. Of members with an [identity](Member::identity), the one whose enrolment certificate has
    /// the public key of this node's. Dates do not matter (`docs/spec/rules.md` §12).
    fn own_place(&self, members: &[Member]) -> Option<usize>;

    /// Where messages to other consenters go.
    fn transport(&self) -> Arc<dyn Transport>;

    /// Blocks of other orderers. Blocks that it appends count as taken by the write methods: the chain opens no write
    /// while it catches up.
    fn block_source(self: Arc<Self>) -> Arc<dyn BlockSource>;

    /// Takes what the chain tells about its work.
    fn meter(&self) -> Arc<dyn ChainMeter> {
        Arc::new(NoMeter)
    }

    /// Checks the entries of another member's proposal on the verifying threads. What this node has verified under the
    /// config in force is not verified again. `members` are those of the chain that asks.
    ///
    /// # Errors
    /// Why the block must not be voted for, in words.
    fn check_entries(&self, entries: Vec<Bytes>, members: Members) -> BoxFuture<'static, Result<(), String>>;

    /// Makes the block that follows the last one *taken* by a write method, which need not be durable yet: number,
    /// previous hash, data hash. The chain hands it to a write method before it asks for another.
    fn create_next_block(&self, batch: Vec<Envelope>) -> Block;

    /// Adds metadata and signature to a block of normal envelopes and appends it.
    fn write_block(
        &self,
        block: Block,
        metadata: ConsenterMetadata,
    ) -> BoxFuture<'static, Result<(), WriteError>>;

    /// The same for a block of one config envelope. Ready when that config is in force as well: what
    /// [`Revalidate`] and [`batch_config`](Self::batch_config) say is by the new one then.
    fn write_config_block(
        &self,
        block: Block,
        metadata: ConsenterMetadata,
    ) -> BoxFuture<'static, Result<(), WriteError>>;

    /// Appends a block that carries its own signatures. Ready like [`write_block`](Self::write_block), and for a config
    /// block like [`write_config_block`](Self::write_config_block). A block that the ledger has already, with the same
    /// hash, is fine.
    fn append_block(&self, block: Block) -> BoxFuture<'static, Result<(), WriteError>>;
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BlockReadError {
    #[error("the ledger is empty")]
    EmptyLedger,
    #[error("block {0} is not in the ledger")]
    Missing(BlockNumber),
    /// The error of [`ConsenterSupport::block`].
    #[error("{0}")]
    Unreadable(String),
    #[error(transparent)]
    Task(ChainFailure),
}

/// [`ConsenterSupport::block`] with a typed error.
pub(crate) fn find_block(
    support: &dyn ConsenterSupport,
    number: BlockNumber,
) -> Result<Option<Block>, BlockReadError> {
    support.block(number).map_err(BlockReadError::Unreadable)
}

/// Reads a block that must exist.
pub(crate) fn read_block(
    support: &dyn ConsenterSupport,
    number: BlockNumber,
) -> Result<Block, BlockReadError> {
    find_block(support, number)?.ok_or(BlockReadError::Missing(number))
}

/// Why a block was not written. Whether it is in the ledger is unknown.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("block {} is not written: {reason}", number.0)]
pub struct WriteError {
    pub number: BlockNumber,
    pub reason: String,
}
