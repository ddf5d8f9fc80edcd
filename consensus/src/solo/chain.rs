//! [`SoloConsenter`]: creates solo chains and validates their configs.

use std::sync::Arc;

use configtx::Bundle;
use configtx::consensus_metadata::ConsensusMetadataError;
use configtx::intake::metadata::check_solo;
use protos::ConsenterId;

use super::SOLO;
use super::driver::Driver;
use super::opening::open_log;
use crate::chain::{Chain, ReceiveError, Submission};
use crate::consenter::{
    ConfigChange, Consenter, ConsenterMetadata, HandleChainError, MetadataError, MetadataValidator,
};
use crate::driver::shell::{ChainShell, Protocol};
use crate::lifecycle::Lifecycle;
use crate::member::{Member, Membership};
use crate::support::ConsenterSupport;
use crate::transport::ClusterMessage;
use crate::wal::SharedWal;

/// Runs channels whose consensus type is `solo`.
#[derive(Clone, Debug, Default)]
pub struct SoloConsenter {
    /// Where envelopes are saved. Without a log, each envelope is acknowledged with its block.
    pub wal: Option<SharedWal>,
}

impl Consenter for SoloConsenter {
    fn handle_chain(
        &self,
        support: Arc<dyn ConsenterSupport>,
        ConsenterMetadata(metadata): ConsenterMetadata,
    ) -> Result<Arc<dyn Chain>, HandleChainError> {
        if metadata.is_empty() {
            let log = self.wal.as_ref().and_then(|wal| open_log(wal, &*support));
            let chain = ChainShell::new(SoloProtocol, |link| move || Driver::spawn(support, log, link));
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
        check_solo(change.old, change.new, change.now)
    }
}

pub(super) struct SoloProtocol;

impl Protocol for SoloProtocol {
    type Item = Submission;

    fn receive(&self, _: &Lifecycle, _: ConsenterId, _: ClusterMessage) -> Result<(), ReceiveError> {
        Err(ReceiveError::NoCluster { consenter: SOLO })
    }
}
