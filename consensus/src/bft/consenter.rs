//! `BftConsenter`: creates the BFT chains of a node.

use std::hash::{BuildHasher, Hasher, RandomState};
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

use super::chain;
use super::driver::LinkBacklog;
use super::opening;
use crate::chain::Chain;
use crate::consenter::{Consenter, ConsenterMetadata, HandleChainError};
use crate::support::ConsenterSupport;
use crate::wal::SharedWal;

/// Runs all channels of a node whose consensus type is `BFT`.
#[derive(Clone, Debug)]
pub struct BftConsenter {
    wal: SharedWal,
    backlog_bytes: Arc<AtomicUsize>,
}

impl BftConsenter {
    pub fn new(wal: SharedWal) -> Self {
        let backlog_bytes = Arc::default();
        Self { wal, backlog_bytes }
    }
}

impl Consenter for BftConsenter {
    /// Ignores `_metadata`: the state is read from the newest block.
    fn handle_chain(
        &self,
        support: Arc<dyn ConsenterSupport>,
        _metadata: ConsenterMetadata,
    ) -> Result<Arc<dyn Chain>, HandleChainError> {
        let seed = RandomState::new().build_hasher().finish();
        let opened = opening::open(&*support, &*self.wal.log, seed)?;
        let backlog = LinkBacklog::new(Arc::clone(&self.backlog_bytes));
        Ok(Arc::new(chain::open(support, opened, &self.wal, backlog)?))
    }
}
