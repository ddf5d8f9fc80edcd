//! Rules for entering and leaving maintenance mode, and for changing the consensus type during it.
//!
//! ```text
//! NORMAL etcdraft -> MAINTENANCE etcdraft -> MAINTENANCE BFT      -> NORMAL BFT
//! NORMAL solo     -> MAINTENANCE solo     -> MAINTENANCE etcdraft -> NORMAL etcdraft
//! ```
//!
//! Each arrow is one update. Source: `docs/spec/rules.md` §8.4. Tools match the prefixes of some messages
//! (`docs/spec/dropin.md` §3). The rest of each message is specific to Ordain.

use protos::wire::common::Consenter as BftConsenter;
use protos::wire::etcdraft::Consenter as RaftConsenter;

use crate::Bundle;
use crate::bft::{self, BftOptionsError};
use crate::consensus_metadata::{BFT, ConsensusMetadataError, ETCDRAFT, RaftMetadata, SOLO};
use crate::keys::{self, CONSENSUS_TYPE, ORDERER};
use crate::orderer_config::{ConsensusState, OrdererConfig};
use crate::severity::Severity;
use crate::tree::{Content, Key, Members, ROOT};
use crate::update::Update;

/// A disallowed maintenance transition.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MaintenanceError {
    /// The state or type changes, but the capabilities do not enable maintenance mode.
    #[error("ConsensusType.{what} may not change without orderer capability V1_4_2 or later")]
    NoCapability {
        /// `State` or `Type`.
        what: &'static str,
    },
    /// The update changes something else together with the state.
    #[error(
        "{found}: an update that changes ConsensusType.State from {from} to {to} may only write \
         /Channel/Orderer/ConsensusType"
    )]
    NotAlone {
        from: ConsensusState,
        to: ConsensusState,
        /// The additional element that the update writes.
        found: WriteSetError,
    },
    /// Type or metadata changes together with the state.
    #[error("ConsensusType.{what} may not change in the update that changes ConsensusType.State")]
    WithState {
        /// `Type` or `Metadata`.
        what: &'static str,
    },
    /// The type changes outside of maintenance.
    #[error(
        "changing the consensus type from {old:?} to {new:?} requires ConsensusType.State to be \
         STATE_MAINTENANCE before and after the update, found {before} and {after}"
    )]
    OutsideMaintenance {
        old: String,
        new: String,
        before: ConsensusState,
        after: ConsensusState,
    },
    /// The change of consensus type is not supported.
    #[error(
        "attempted to change consensus type from {old} to {new}, transition not supported, only one to {BFT} is"
    )]
    Target { old: String, new: String },
    /// The metadata of the new type is invalid.
    #[error("invalid BFT metadata configuration: {0}")]
    Options(#[from] BftOptionsError),
    /// The current consenters cannot be read.
    #[error("current consenters: {0}")]
    Consenters(#[from] ConsensusMetadataError),
    /// There would be no consenter.
    #[error("invalid BFT consenter mapping configuration: Invalid new config: bft consenters are missing")]
    NoConsenters,
    /// The number of consenters would change along with the type.
    #[error(
        "invalid BFT consenter mapping configuration: value Orderers has {found} consenters, expected \
         {expected} to match the current consenter set"
    )]
    ConsenterCount {
        expected: usize,
        /// The number of consenters in the new config.
        found: usize,
    },
    /// A current consenter is missing from the new set.
    #[error(
        "invalid BFT consenter mapping configuration: No suitable BFT consenter for Raft consenter {host}:{port}: \
         value Orderers has none with this address and the TLS certificates that it has now"
    )]
    ConsenterMissing { host: String, port: u32 },
    /// This node would not order the channel under the new type.
    #[error("this node cannot order transactions on the channel after migration to {new}: {reason}")]
    NotOrdered { new: String, reason: String },
}

/// An error for a write set that does not consist of exactly the consensus type.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WriteSetError {
    #[error("the write set is empty")]
    Empty,
    #[error("the update writes value /{ROOT}/{0}")]
    ChannelValue(String),
    #[error("the update writes group /{ROOT}/{0}")]
    ChannelGroup(String),
    #[error("the write set does not include ConsensusType")]
    NoConsensusType,
    #[error(
        "config update contains changes to groups within the Orderer group: it writes /{ROOT}/{ORDERER}/{0}"
    )]
    OrdererGroup(String),
    #[error(
        "config update contain more then just the ConsensusType value in the Orderer group: it writes /{ROOT}/{ORDERER}/{0}"
    )]
    OrdererValue(String),
}

/// Returns true if the channel is in maintenance mode, in which different policies apply.
pub fn is_on(config: &OrdererConfig) -> bool {
    config.capabilities.maintenance_mode() && config.consensus_type.state == ConsensusState::Maintenance
}

/// Returns true if the channel refuses normal envelopes. Unlike [`is_on`], this includes unknown states.
pub fn stops_clients(config: &OrdererConfig) -> bool {
    config.capabilities.maintenance_mode() && config.consensus_type.state != ConsensusState::Normal
}

/// Returns the policy that the sender of an envelope must satisfy.
pub fn writers_path(config: &OrdererConfig) -> &'static str {
    if is_on(config) {
        keys::ORDERER_WRITERS_PATH
    } else {
        keys::CHANNEL_WRITERS_PATH
    }
}

/// Returns the policy that a reader of blocks must satisfy.
pub fn readers_path(config: &OrdererConfig) -> &'static str {
    if is_on(config) {
        keys::ORDERER_READERS_PATH
    } else {
        keys::CHANNEL_READERS_PATH
    }
}

/// Checks the transition from the current config `old` to `new`, which results from `update`.
pub fn check(old: &Bundle, new: &Bundle, update: &Update) -> Result<(), MaintenanceError> {
    let (before, after) = (&old.orderer().consensus_type, &new.orderer().consensus_type);
    if !old.orderer().capabilities.maintenance_mode() {
        return check_without_maintenance(old.orderer(), new.orderer());
    }
    if before.state != after.state {
        check_only_state_changes(update).map_err(|found| MaintenanceError::NotAlone {
            from: before.state,
            to: after.state,
            found,
        })?;
        if before.kind != after.kind {
            return Err(MaintenanceError::WithState { what: "Type" });
        }
        if before.metadata != after.metadata {
            return Err(MaintenanceError::WithState { what: "Metadata" });
        }
    }
    if before.kind == after.kind {
        return Ok(());
    }
    if new.has_consortiums() && !crate::system::supports_consensus(new) {
        return Err(MaintenanceError::NotOrdered {
            new: after.kind.clone(),
            reason: "a system channel must use solo or etcdraft; migrate only the application channels"
                .to_owned(),
        });
    }
    check_type_change(old.orderer(), new.orderer())
}

fn check_without_maintenance(old: &OrdererConfig, new: &OrdererConfig) -> Result<(), MaintenanceError> {
    if new.consensus_type.state != ConsensusState::Normal {
        return Err(MaintenanceError::NoCapability { what: "State" });
    }
    if old.consensus_type.kind != new.consensus_type.kind {
        return Err(MaintenanceError::NoCapability { what: "Type" });
    }
    Ok(())
}

/// Checks every element of the write set, changed or not. The error names the disallowed element.
fn check_only_state_changes(update: &Update) -> Result<(), WriteSetError> {
    let root = format!("/{ROOT}");
    let channel = written_members(update, &root).ok_or(WriteSetError::Empty)?;
    if let Some(value) = channel.values.first() {
        return Err(WriteSetError::ChannelValue(value.clone()));
    }
    if let Some(group) = channel.groups.iter().find(|group| *group != ORDERER) {
        return Err(WriteSetError::ChannelGroup(group.clone()));
    }
    let path = format!("{root}/{ORDERER}");
    let orderer = written_members(update, &path).ok_or(WriteSetError::NoConsensusType)?;
    if let Some(group) = orderer.groups.first() {
        return Err(WriteSetError::OrdererGroup(group.clone()));
    }
    if let Some(value) = orderer.values.iter().find(|value| *value != CONSENSUS_TYPE) {
        return Err(WriteSetError::OrdererValue(value.clone()));
    }
    if orderer.values.is_empty() {
        return Err(WriteSetError::NoConsensusType);
    }
    Ok(())
}

fn written_members<'a>(update: &'a Update, group: &str) -> Option<&'a Members> {
    match &update.write_set().get(&Key::group(group))?.content {
        Content::Group(members) => Some(members),
        Content::Value(_) | Content::Policy(_) => None,
    }
}

fn check_type_change(old: &OrdererConfig, new: &OrdererConfig) -> Result<(), MaintenanceError> {
    let (before, after) = (&old.consensus_type, &new.consensus_type);
    let (from, to) = (before.kind.clone(), after.kind.clone());
    if before.state != ConsensusState::Maintenance || after.state != ConsensusState::Maintenance {
        return Err(MaintenanceError::OutsideMaintenance {
            old: from,
            new: to,
            before: before.state,
            after: after.state,
        });
    }
    if from == SOLO && to == ETCDRAFT {
        return Ok(()); // the consensus type and the node validate the consenters
    }
    if to != BFT {
        return Err(MaintenanceError::Target { old: from, new: to });
    }
    bft::check_options(&after.metadata)?;
    let raft = RaftMetadata::read(&before.metadata, Severity::Commit)?;
    check_mapping(&raft.consenters, &new.consenters)
}

/// Checks that both sets have the same number of members, with the same addresses and certificates.
fn check_mapping(raft: &[RaftConsenter], bft: &[BftConsenter]) -> Result<(), MaintenanceError> {
    if bft.is_empty() {
        return Err(MaintenanceError::NoConsenters);
    }
    if raft.len() != bft.len() {
        return Err(MaintenanceError::ConsenterCount {
            expected: raft.len(),
            found: bft.len(),
        });
    }
    let is_same = |old: &RaftConsenter, new: &BftConsenter| {
        old.host == new.host
            && old.port == new.port
            && old.client_tls_cert == new.client_tls_cert
            && old.server_tls_cert == new.server_tls_cert
    };
    match raft.iter().find(|old| !bft.iter().any(|new| is_same(old, new))) {
        None => Ok(()),
        Some(missing) => Err(MaintenanceError::ConsenterMissing {
            host: missing.host.clone(),
            port: missing.port,
        }),
    }
}
