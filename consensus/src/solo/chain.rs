//! [`SoloConsenter`]: creates solo chains and validates their configs.

use std::sync::Arc;

use configtx::Bundle;
use configtx::consensus_metadata::{ConsensusMetadataError, ETCDRAFT};
use configtx::orderer_config::ConsensusType;
use protos::ConsenterId;

use super::SOLO;
use super::driver::Driver;
use crate::chain::{Chain, ReceiveError, Submission};
use crate::consenter::{
    ConfigChange, Consenter, ConsenterMetadata, HandleChainError, MetadataError, MetadataValidator,
};
use crate::driver::shell::{ChainShell, Protocol};
use crate::lifecycle::Lifecycle;
use crate::member::{Member, Membership};
use crate::raft::RaftValidator;
use crate::support::ConsenterSupport;
use crate::transport::ClusterMessage;

/// Runs channels whose consensus type is `solo`.
#[derive(Clone, Copy, Debug, Default)]
pub struct SoloConsenter;

impl Consenter for SoloConsenter {
    fn handle_chain(
        &self,
        support: Arc<dyn ConsenterSupport>,
        ConsenterMetadata(metadata): ConsenterMetadata,
    ) -> Result<Arc<dyn Chain>, HandleChainError> {
        if metadata.is_empty() {
            let chain = ChainShell::new(SoloProtocol, |link| move || Driver::spawn(support, link));
            return Ok(Arc::new(chain));
        }
        let bytes = metadata.len();
        Err(HandleChainError::ForeignMetadata {
            consenter: SOLO,
            bytes,
        })
    }
}

impl Membership for SoloConsenter {
    fn members(&self, config: &Bundle, _: &ConsenterMetadata) -> Result<Option<Vec<Member>>, String> {
        if config.orderer().consensus_type.metadata.is_empty() {
            return Ok(None);
        }
        Err(ConsensusMetadataError::SoloMetadata.to_string())
    }
}

impl MetadataValidator for SoloConsenter {
    fn validate(&self, change: &ConfigChange<'_>) -> Result<(), MetadataError> {
        let kind = |bundle: &Bundle| bundle.orderer().consensus_type.clone();
        let new = kind(change.new);
        if change.old.is_some() && new.kind == ETCDRAFT {
            // A change to Raft adds the first consenters. Only one is allowed, since no other node has the blocks.
            return RaftValidator.validate(change);
        }
        validate(change.old.map(kind).as_ref(), &new)
    }
}

/// Solo has no settings, and can only change to raft (`docs/spec/rules.md` §8.3).
pub(super) fn validate(old: Option<&ConsensusType>, new: &ConsensusType) -> Result<(), MetadataError> {
    if let Some(old) = old.filter(|old| old.kind != new.kind) {
        return Err(MetadataError::TypeChange {
            old: old.kind.clone(),
            new: new.kind.clone(),
        });
    }
    if new.metadata.is_empty() {
        return Ok(());
    }
    Err(MetadataError::NotEmpty {
        kind: new.kind.clone(),
        bytes: new.metadata.len(),
    })
}

pub(super) struct SoloProtocol;

impl Protocol for SoloProtocol {
    type Item = Submission;

    fn receive(&self, _: &Lifecycle, _: ConsenterId, _: ClusterMessage) -> Result<(), ReceiveError> {
        Err(ReceiveError::NoCluster { consenter: SOLO })
    }
}
