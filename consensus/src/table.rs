//! The registry of built-in and custom consensus types, by name.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use configtx::Bundle;
use configtx::consensus_metadata::{BFT, ETCDRAFT, declare_signature_quorum};

use crate::bft::{BftConsenter, BftValidator};
use crate::consenter::{Consenter, ConsenterMetadata, MetadataValidator, NotAvailable};
use crate::member::{Member, Membership};
use crate::raft::{RaftConsenter, RaftValidator};
use crate::requirements::Requirements;
use crate::solo::{SOLO, SoloConsenter};
use crate::wal::TrackedLog;

/// The components of a consensus type.
#[derive(Clone)]
pub struct ConsenterType {
    /// Reads the members of channels that use this consensus type.
    pub membership: Arc<dyn Membership>,
    /// Validates the consensus settings in configs.
    pub validator: Arc<dyn MetadataValidator>,
    /// Creates chains; `None` if this node cannot run the type.
    pub consenter: Option<Arc<dyn Consenter>>,
}

impl ConsenterType {
    /// Creates a type from one value that implements all three traits.
    pub fn new(parts: impl Membership + MetadataValidator + Consenter + 'static) -> Self {
        let parts = Arc::new(parts);
        Self {
            membership: Arc::clone(&parts) as _,
            validator: Arc::clone(&parts) as _,
            consenter: Some(parts),
        }
    }
}

/// Consensus types registered in addition to the built-in ones.
static REGISTERED: Mutex<BTreeMap<&str, ConsenterType>> = Mutex::new(BTreeMap::new());

fn registered() -> MutexGuard<'static, BTreeMap<&'static str, ConsenterType>> {
    // Poisoning can be ignored, because each change is a single insertion.
    REGISTERED.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Registers a consensus type for this process, making it available to nodes started afterwards and to `orderer`
/// commands. `name` is the type's name in channel configs.
///
/// # Errors
/// Fails if the name is already in use. The existing type is kept.
pub fn register_consenter(name: &'static str, known: ConsenterType) -> Result<(), NameTaken> {
    let mut types = registered();
    if [SOLO, ETCDRAFT, BFT].contains(&name) || types.contains_key(name) {
        return Err(NameTaken { name });
    }
    if known.membership.requirements().signature_quorum {
        declare_signature_quorum(name);
    }
    types.insert(name, known);
    Ok(())
}

/// A consensus type with this name already exists.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("consensus type {name} is already registered")]
pub struct NameTaken {
    pub name: &'static str,
}

/// The consensus types of a node, by their names in configs. No other code depends on these names.
#[derive(Clone, Default)]
pub struct ConsenterTable {
    types: BTreeMap<&'static str, ConsenterType>,
    log: Option<Arc<TrackedLog>>,
}

impl fmt::Debug for ConsenterTable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.types.keys()).finish()
    }
}

impl ConsenterTable {
    /// Adds a type, replacing any existing type with that name.
    #[must_use]
    pub fn with(mut self, name: &'static str, known: ConsenterType) -> Self {
        self.types.insert(name, known);
        self
    }

    /// Returns the consenter for this type.
    pub fn consenter(&self, kind: &str) -> Result<&Arc<dyn Consenter>, NotAvailable> {
        self.find(kind, |known| known.consenter.as_ref())
    }

    /// Returns the config validator for this type.
    pub fn validator(&self, kind: &str) -> Result<&dyn MetadataValidator, NotAvailable> {
        self.find(kind, |known| Some(&*known.validator))
    }

    /// Returns the membership reader for the consensus type of `config`.
    pub fn membership(&self, config: &Bundle) -> Result<&dyn Membership, NotAvailable> {
        let kind = &config.orderer().consensus_type.kind;
        self.find(kind, |known| Some(&*known.membership))
    }

    /// Calls [`Membership::members`] for the consensus type specified in `config`.
    ///
    /// # Errors
    /// Returns an error message if the type is unknown or the members cannot be read.
    pub fn members(
        &self,
        config: &Bundle,
        metadata: &ConsenterMetadata,
    ) -> Result<Option<Vec<Member>>, String> {
        let membership = self.membership(config).map_err(|error| error.to_string())?;
        membership.members(config, metadata)
    }

    /// Returns the log in which the built-in types save envelopes.
    pub fn log(&self) -> Option<&Arc<TrackedLog>> {
        self.log.as_ref()
    }

    /// All consenters that the node runs.
    pub fn consenters(&self) -> impl Iterator<Item = &Arc<dyn Consenter>> {
        self.types.values().filter_map(|known| known.consenter.as_ref())
    }

    fn find<'a, T>(
        &'a self,
        kind: &str,
        part: impl FnOnce(&'a ConsenterType) -> Option<T>,
    ) -> Result<T, NotAvailable> {
        self.types.get(kind).and_then(part).ok_or_else(|| NotAvailable {
            kind: kind.to_owned(),
        })
    }
}

/// Returns the built-in and [registered](register_consenter) consensus types. All built-in types share the log of `raft`.
/// If it is `None`, only solo can run, and acknowledges each envelope with its block.
pub fn consenters(raft: Option<RaftConsenter>) -> ConsenterTable {
    let wal = raft.as_ref().map(|raft| raft.node.wal.clone());
    let log = wal.as_ref().map(|wal| Arc::clone(&wal.tracked));
    let solo = ConsenterType::new(SoloConsenter { wal: wal.clone() });
    let bft = ConsenterType {
        membership: Arc::new(BftValidator),
        validator: Arc::new(BftValidator),
        consenter: wal.map(|wal| Arc::new(BftConsenter::new(wal)) as _),
    };
    let raft = ConsenterType {
        membership: Arc::new(RaftValidator),
        validator: Arc::new(RaftValidator),
        consenter: raft.map(|raft| Arc::new(raft) as _),
    };
    let mut types = registered().clone();
    types.extend([(SOLO, solo), (ETCDRAFT, raft), (BFT, bft)]);
    ConsenterTable { types, log }
}

pub(crate) fn requirements(kind: &str) -> Requirements {
    match kind {
        SOLO => SoloConsenter::default().requirements(),
        ETCDRAFT => RaftValidator.requirements(),
        BFT => BftValidator.requirements(),
        _ => {
            let known = registered().get(kind).cloned();
            known.map_or_else(Requirements::default, |known| known.membership.requirements())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn duplicate_and_built_in_names_cannot_be_registered() {
        let register = |name| register_consenter(name, ConsenterType::new(SoloConsenter::default()));
        assert_eq!(register("own"), Ok(()));
        assert!(consenters(None).consenter("own").is_ok());
        assert_eq!(register("own"), Err(NameTaken { name: "own" }));
        assert_eq!(register(ETCDRAFT), Err(NameTaken { name: ETCDRAFT }));
    }
}
