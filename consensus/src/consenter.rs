//! The interface that consensus types implement to create chains and validate consensus settings in configs.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use configtx::Bundle;
use protos::block::Hash;
use protos::wire::common::Block;
use protos::{BlockNumber, ChannelId, ConsenterId};

use crate::chain::Chain;
use crate::support::ConsenterSupport;
use crate::wal::RetiredLogOrigin;

pub use configtx::intake::metadata::MetadataError;

/// The consenter's metadata in a block, opaque to others. Empty for solo.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConsenterMetadata(pub Bytes);

/// An implementation of a consensus type.
pub trait Consenter: Send + Sync {
    /// Creates an unstarted chain. Called whenever this node begins to order the channel: at startup, on join, and when
    /// a config makes the node a consenter or switches to this consensus type. A channel has at most one chain at a
    /// time. `metadata` is the consenter metadata of the channel's last block.
    fn handle_chain(
        &self,
        support: Arc<dyn ConsenterSupport>,
        metadata: ConsenterMetadata,
    ) -> Result<Arc<dyn Chain>, HandleChainError>;

    /// Returns whether this node must run a chain although the current config no longer lists it, because the other
    /// members may need it to complete its removal. Performs blocking I/O.
    fn runs_after_removal(&self, _support: &dyn ConsenterSupport) -> bool {
        false
    }

    /// Returns how long the consenters may take to order an envelope that this node has sent them, if they could not
    /// match it with a second copy. A former consenter waits that long before it submits its saved envelopes.
    fn hand_over_delay(&self, _support: &dyn ConsenterSupport) -> Duration {
        Duration::ZERO
    }

    /// Notifies the consenter that blocks from other orderers will be appended to the ledger of `channel` without a
    /// chain. State stored outside the ledger will fall behind, which must not be treated as data loss. Call only while
    /// the channel has no running chain. Performs blocking I/O.
    ///
    /// # Errors
    /// Returns an error message on failure. No blocks may be appended in that case.
    fn before_following(&self, _channel: &ChannelId) -> Result<(), String> {
        Ok(())
    }

    /// Replaces [`before_following`](Self::before_following) if the ledger is not empty. This is the last chance to detect
    /// that stored state is behind the ledger, which ends with `newest`.
    ///
    /// # Errors
    /// Returns an error message on failure. No blocks may be appended in that case.
    fn before_following_from(&self, channel: &ChannelId, _newest: &Block) -> Result<(), String> {
        self.before_following(channel)
    }

    /// Returns the channels for which this consenter stores state outside the ledger, excluding
    /// [retired](Self::retire_channel) channels.
    fn channels(&self) -> Vec<ChannelId> {
        Vec::new()
    }

    /// Prepares for removing the channel from this node while other nodes may keep it. Durably retains only the state
    /// that other members rely on, in case the channel is rejoined. Call only while the channel has no running chain,
    /// and before [`remove_channel`](Self::remove_channel). Safe if there is no state or the removal is abandoned.
    /// Performs blocking I/O.
    ///
    /// # Errors
    /// Returns an error message on failure. Safe to retry.
    fn retire_channel(&self, _channel: &ChannelId, _chain: RemovedChain) -> Result<(), String> {
        Ok(())
    }

    /// Lets the consenter copy the blocks that the state of a [retired](Self::retire_channel) channel refers to, before
    /// the ledger is deleted. It cannot prevent the removal, which may be the remedy for a full disk. Call only after
    /// the channel's chain has stopped. Performs blocking I/O.
    fn retain_blocks(&self, _channel: &ChannelId, _read_block: &dyn Fn(BlockNumber) -> Option<Block>) {}

    /// Durably deletes the channel's state outside the ledger, so that a channel with the same name starts fresh. Saved
    /// envelopes and the state of a [retired](Self::retire_channel) channel are kept. Call only while the channel has no
    /// running chain. Succeeds if there is no state. Performs blocking I/O.
    ///
    /// # Errors
    /// Returns an error message on failure. Safe to retry.
    fn remove_channel(&self, _channel: &ChannelId) -> Result<(), String> {
        Ok(())
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemovedChain {
    /// Hash of the genesis block's header.
    pub genesis: Hash,
    /// Hash of block 1's header, if that block exists.
    pub first: Option<Hash>,
    /// The consensus metadata of the current config.
    pub metadata: Bytes,
}

impl From<RemovedChain> for RetiredLogOrigin {
    fn from(chain: RemovedChain) -> Self {
        Self {
            genesis: chain.genesis,
            first: chain.first,
            members: chain.metadata,
        }
    }
}

/// Why a consenter does not run a channel.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HandleChainError {
    /// The last block was created by another consensus type.
    #[error("the last block contains {bytes} bytes of metadata that were not written by a {consenter} chain")]
    ForeignMetadata { consenter: &'static str, bytes: usize },
    /// This node is not a member of the channel.
    #[error("this node is not a consenter of the channel")]
    NotMember,
    /// The node has lost part of its log and must not participate under its current id.
    #[error("{reason}")]
    LostLog {
        /// The problem and the command that repairs it.
        reason: String,
    },
    #[error("{reason}")]
    Unusable { reason: String },
}

/// Validates the consensus settings of a proposed config or a join block, never of a committed config. Separate from
/// [`Consenter`] because configs of a type may be validated before nodes can run that type.
pub trait MetadataValidator: Send + Sync {
    /// Validates `change.new` on its own and against `change.old`. If there is an old config, its consensus type
    /// selects the validator. Errors are reported as "bad request".
    fn validate(&self, change: &ConfigChange<'_>) -> Result<(), MetadataError>;

    /// Replaces [`validate`](Self::validate) for an update that has passed [`configtx::intake::metadata::check`].
    /// Override this method to omit the rules that are checked there.
    fn validate_at_intake(&self, change: &ConfigChange<'_>) -> Result<(), MetadataError> {
        self.validate(change)
    }

    /// Checks the requirements of the consensus type in `change.new` just before ordering, after all other checks have
    /// passed. Errors are reported as "service unavailable".
    fn validate_for_ordering(&self, _change: &ConfigChange<'_>) -> Result<(), MetadataError> {
        Ok(())
    }

    /// Replaces [`validate_for_ordering`](Self::validate_for_ordering) for a config that another member proposes.
    /// Override this method to omit rules that some members do not apply at intake, because rejecting a proposal causes
    /// its leader to be replaced.
    fn validate_proposal(&self, change: &ConfigChange<'_>) -> Result<(), MetadataError> {
        self.validate_for_ordering(change)
    }
}

/// A config to be checked, and the state of the channel.
#[derive(Clone, Copy, Debug)]
pub struct ConfigChange<'a> {
    /// The current config; `None` for a genesis or join block.
    pub old: Option<&'a Bundle>,
    /// The config to validate.
    pub new: &'a Bundle,
    /// The chain's view of its members.
    pub members: &'a Members,
    /// Time used to check certificate validity periods.
    pub now: SystemTime,
}

/// The members of a chain and their state. Empty for types without members, and while unknown.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Members {
    /// Member ids, in the order of the consenters in the current config.
    pub ids: Vec<ConsenterId>,
    /// Members known to be alive.
    pub active: Vec<ConsenterId>,
}

/// An unknown consensus type. The channel is quarantined at start and refused at join (`docs/spec/rules.md` §8.3).
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("consenter {kind} is not available")]
pub struct NotAvailable {
    pub kind: String,
}
