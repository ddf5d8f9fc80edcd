//! The interface of consensus types: making chains, and checking their part of configs.

use std::sync::Arc;
use std::time::SystemTime;

use bytes::Bytes;
use configtx::Bundle;
use protos::block::Hash;
use protos::{ChannelId, ConsenterId};

use crate::chain::Chain;
use crate::support::ConsenterSupport;

/// The consenter's metadata in a block, opaque to others. Empty for solo.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConsenterMetadata(pub Bytes);

/// One way to order a channel.
pub trait Consenter: Send + Sync {
    /// Makes a chain, which is started afterwards, each time that this node begins to order the channel: when the node starts or
    /// joins, and when a config makes it a consenter or brings this consensus type. There is one chain of a channel at a time.
    /// `metadata` is what the channel's last block carries for the consenter.
    fn handle_chain(
        &self,
        support: Arc<dyn ConsenterSupport>,
        metadata: ConsenterMetadata,
    ) -> Result<Arc<dyn Chain>, HandleChainError>;

    /// Says that blocks of other orderers are appended to the ledger of `channel` from now on, without a chain. What this
    /// consenter keeps outside the ledger falls behind it by that, which is not to be taken for a loss. Only while no
    /// chain of it runs; reads and writes the disk on the calling thread.
    ///
    /// # Errors
    /// In words; nothing may be appended.
    fn before_following(&self, _channel: &ChannelId) -> Result<(), String> {
        Ok(())
    }

    /// The channels of which this consenter keeps something outside the ledger, apart from those that were
    /// [retired](Self::retire_channel).
    fn channels(&self) -> Vec<ChannelId> {
        Vec::new()
    }

    /// Says that the channel will be removed from this node, which other nodes may keep: of what this consenter keeps
    /// outside the ledger only what it owes to them stays, durably, for the case that the channel comes back. Only while
    /// no chain of it runs, and before [`remove_channel`](Self::remove_channel); fine if there is nothing, and where the
    /// channel is not removed in the end. Reads and writes the disk on the calling thread.
    ///
    /// # Errors
    /// In words; it may be tried again.
    fn retire_channel(&self, _channel: &ChannelId, _chain: RemovedChain) -> Result<(), String> {
        Ok(())
    }

    /// Takes away what this consenter keeps of a channel outside its ledger, durably, so that a channel of the same
    /// name starts fresh; but not what it keeps of one that was [retired](Self::retire_channel). Only while no chain of
    /// it runs; fine if there is nothing. Reads and writes the disk on the calling thread.
    ///
    /// # Errors
    /// In words; it may be tried again.
    fn remove_channel(&self, _channel: &ChannelId) -> Result<(), String> {
        Ok(())
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemovedChain {
    /// Hash of the genesis block's header.
    pub genesis: Hash,
    /// Hash of block 1's header; none if there is none.
    pub first: Option<Hash>,
    /// The metadata of the consensus type in the config in force.
    pub metadata: Bytes,
}

/// Why a consenter does not run a channel.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HandleChainError {
    /// The last block was made by another consenter type.
    #[error("the last block carries {bytes} bytes of metadata that a {consenter} chain does not write")]
    ForeignMetadata { consenter: &'static str, bytes: usize },
    /// This node is no member of the channel.
    #[error("this node is not a consenter of the channel")]
    NotMember,
    /// The node has lost part of its log and must not take part under its present id.
    #[error("{reason}")]
    LostLog {
        /// What was found, and the command that repairs it.
        reason: String,
    },
    #[error("{reason}")]
    Unusable { reason: String },
}

/// Checks the consenter's part of a config that is proposed, or that a node joins with; never of a committed one. Apart
/// from [`Consenter`], since configs of a type may be checked before nodes can run it.
pub trait MetadataValidator: Send + Sync {
    /// Checks `change.new` as it stands, and against `change.old`. The validator is that of the type in the old
    /// config, if there is one. A refusal is a bad request.
    fn validate(&self, change: &ConfigChange<'_>) -> Result<(), MetadataError>;

    /// Checks what the type in `change.new` asks of that config just before it is ordered, after everything else was found
    /// good. A refusal is "service unavailable".
    fn validate_for_ordering(&self, _change: &ConfigChange<'_>) -> Result<(), MetadataError> {
        Ok(())
    }

    /// Replaces [`validate_for_ordering`](Self::validate_for_ordering) for a config that another member proposes. Override it
    /// to omit rules that not all members apply at intake: rejecting a proposal deposes its leader.
    fn validate_proposal(&self, change: &ConfigChange<'_>) -> Result<(), MetadataError> {
        self.validate_for_ordering(change)
    }
}

/// A config to be checked, and the state of the channel.
#[derive(Clone, Copy, Debug)]
pub struct ConfigChange<'a> {
    /// The config in force; none for a genesis or join block.
    pub old: Option<&'a Bundle>,
    /// The config to be judged.
    pub new: &'a Bundle,
    /// What the chain knows of its members.
    pub members: &'a Members,
    /// For the dates of certificates.
    pub now: SystemTime,
}

/// The members of a chain and their state. Empty for types without members, and while unknown.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Members {
    /// Their ids, in the order of the consenters in the config in force.
    pub ids: Vec<ConsenterId>,
    /// Those that are known to be alive.
    pub active: Vec<ConsenterId>,
}

/// What is wrong with the consenter's part of a config.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MetadataError {
    /// A type that has no settings was given some.
    #[error("consensus metadata of type {kind} must be empty, got {bytes} bytes")]
    NotEmpty { kind: String, bytes: usize },
    /// The type would change, which this one does not allow.
    #[error("consensus type may not change from {old} to {new}")]
    TypeChange { old: String, new: String },
    /// The type refuses its settings.
    #[error("{reason}")]
    Settings {
        /// What it says of them.
        reason: String,
    },
}

/// An unknown consensus type. The channel is quarantined at start and refused at join (`docs/spec/rules.md` §8.3).
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("consenter {kind} is not available")]
pub struct NotAvailable {
    pub kind: String,
}
