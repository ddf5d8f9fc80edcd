//! The consensus types by their names: those of this build, and those that a program registers.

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

/// One consensus type, as a node knows it.
#[derive(Clone)]
pub struct ConsenterType {
    /// Reads the members of its channels.
    pub membership: Arc<dyn Membership>,
    /// Checks its part of configs.
    pub validator: Arc<dyn MetadataValidator>,
    /// Makes its chains; none where this node runs none of them.
    pub consenter: Option<Arc<dyn Consenter>>,
}

impl ConsenterType {
    /// A type whose three parts are one value.
    pub fn new(parts: impl Membership + MetadataValidator + Consenter + 'static) -> Self {
        let parts = Arc::new(parts);
        Self {
            membership: Arc::clone(&parts) as _,
            validator: Arc::clone(&parts) as _,
            consenter: Some(parts),
        }
    }
}

/// The types that this program has beside those of the build.
static REGISTERED: Mutex<BTreeMap<&str, ConsenterType>> = Mutex::new(BTreeMap::new());

fn registered() -> MutexGuard<'static, BTreeMap<&'static str, ConsenterType>> {
    // Each change is a single insertion.
    REGISTERED.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Makes a consensus type known to this process: to a node that starts afterwards, and to the commands of `orderer`. `name` is
/// that in channel configs.
///
/// # Errors
/// The name is taken, and the type that has it stays.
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

/// There is a consensus type with this name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("there is a consensus type {name} already")]
pub struct NameTaken {
    pub name: &'static str,
}

/// The consensus types of a node, by their names in configs. No other code depends on these names.
#[derive(Clone, Default)]
pub struct ConsenterTable(BTreeMap<&'static str, ConsenterType>);

impl fmt::Debug for ConsenterTable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

impl ConsenterTable {
    /// The same with one type more, or another one under its name.
    #[must_use]
    pub fn with(mut self, name: &'static str, known: ConsenterType) -> Self {
        self.0.insert(name, known);
        self
    }

    /// What makes the chains of this type.
    pub fn consenter(&self, kind: &str) -> Result<&Arc<dyn Consenter>, NotAvailable> {
        self.find(kind, |known| known.consenter.as_ref())
    }

    /// What checks configs of this type.
    pub fn validator(&self, kind: &str) -> Result<&dyn MetadataValidator, NotAvailable> {
        self.find(kind, |known| Some(&*known.validator))
    }

    /// What reads the members from `config`.
    pub fn membership(&self, config: &Bundle) -> Result<&dyn Membership, NotAvailable> {
        let kind = &config.orderer().consensus_type.kind;
        self.find(kind, |known| Some(&*known.membership))
    }

    /// [`Membership::members`] of the type that `config` names.
    ///
    /// # Errors
    /// In words.
    pub fn members(
        &self,
        config: &Bundle,
        metadata: &ConsenterMetadata,
    ) -> Result<Option<Vec<Member>>, String> {
        let membership = self.membership(config).map_err(|error| error.to_string())?;
        membership.members(config, metadata)
    }

    /// All consenters that the node runs.
    pub fn consenters(&self) -> impl Iterator<Item = &Arc<dyn Consenter>> {
        self.0.values().filter_map(|known| known.consenter.as_ref())
    }

    fn find<'a, T>(
        &'a self,
        kind: &str,
        part: impl FnOnce(&'a ConsenterType) -> Option<T>,
    ) -> Result<T, NotAvailable> {
        self.0.get(kind).and_then(part).ok_or_else(|| NotAvailable {
            kind: kind.to_owned(),
        })
    }
}

/// The consensus types of this build, and those that the program has [registered](register_consenter). BFT shares the
/// log of `raft`; without one, neither runs.
pub fn consenters(raft: Option<RaftConsenter>) -> ConsenterTable {
    let solo = ConsenterType::new(SoloConsenter);
    let wal = raft.as_ref().map(|raft| raft.node.wal.clone());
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
    ConsenterTable(types)
}

pub(crate) fn requirements(kind: &str) -> Requirements {
    match kind {
        SOLO => SoloConsenter.requirements(),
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
    fn a_name_is_registered_once_and_never_that_of_a_type_of_the_build() {
        let register = |name| register_consenter(name, ConsenterType::new(SoloConsenter));
        assert_eq!(register("own"), Ok(()));
        assert!(consenters(None).consenter("own").is_ok());
        assert_eq!(register("own"), Err(NameTaken { name: "own" }));
        assert_eq!(register(ETCDRAFT), Err(NameTaken { name: ETCDRAFT }));
    }
}
