//! Builds a proof from the blocks of one orderer and the statements of all.

pub(super) mod blocks;
mod statements;

use std::sync::Arc;
use std::sync::atomic::Ordering;

use protos::wire::common::Status;
use tokio::time::timeout;

use super::format::{PROOF_BYTES_MAX, ProofFile};
use super::verification::statement;
use super::{Proof, ProofError, verify};
use crate::channel::{Channel, NodeError};
use crate::consensus::Consensus;
use blocks::Source;

impl From<ProofError> for NodeError {
    fn from(error: ProofError) -> Self {
        Self::Untrusted(error.to_string())
    }
}

fn refused(status: Status, reason: String) -> NodeError {
    let status = status as i32;
    NodeError::Refused { status, reason }
}

fn check_size(bytes: u64) -> Result<(), NodeError> {
    if bytes <= PROOF_BYTES_MAX as u64 {
        return Ok(());
    }
    let reason = format!(
        "the proof would exceed {} MiB; orderers that sign statements need no headers in a proof",
        PROOF_BYTES_MAX >> 20
    );
    Err(refused(Status::RequestEntityTooLarge, reason))
}

impl Channel {
    /// Tries each orderer once as the source of the blocks.
    pub(crate) async fn proof(self: &Arc<Self>, block: u64, index: usize) -> Result<Proof, NodeError> {
        if block == 0 {
            let reason = "block 0 has no proof, because verifiers must trust it".to_owned();
            return Err(refused(Status::BadRequest, reason));
        }
        let is_bft = self.certain_consensus().await? != Consensus::CrashTolerant;
        let (first, count) = (self.preferred.load(Ordering::Relaxed), self.targets.len());
        let (mut failure, mut unreachable) = (None, NodeError::Temporary(String::new()));
        for node in (0..count).map(|step| (first + step) % count) {
            let source = match self.connect(node).await {
                Ok(connection) => Source::new(self.reader(&connection), self.options.silence),
                Err(error) => {
                    unreachable = error;
                    continue;
                }
            };
            match self.proof_from(&source, block, index).await {
                Ok(proof) if proof.proven.is_bft || !is_bft => return Ok(proof),
                Ok(_) => {
                    unreachable =
                        NodeError::Temporary("no block follows the migration to BFT yet".to_owned());
                }
                // The refusal of an orderer that has pruned the block must not hide the other errors.
                Err(error) if matches!(failure, None | Some(NodeError::Refused { .. })) => {
                    failure = Some(error);
                }
                Err(_) => {}
            }
        }
        Err(failure.unwrap_or(unreachable))
    }

    async fn proof_from(&self, source: &Source, block: u64, index: usize) -> Result<Proof, NodeError> {
        let mut entries = blocks::entries(&source.block(block).await?)?;
        if index >= entries.len() {
            let reason = format!(
                "block {block} has {} envelopes, so none has index {index}",
                entries.len()
            );
            return Err(refused(Status::NotFound, reason));
        }
        let genesis = match self.known_genesis() {
            Some(genesis) => genesis.clone(),
            None => source.block(0).await?,
        };
        let newest = source.newest().await?;
        let configs = timeout(self.options.patience, source.configs(&genesis, &newest)).await;
        let (configs, last) =
            configs.map_err(|_| NodeError::Temporary("timed out fetching the configs".to_owned()))??;
        if last.number < self.known_config_block() {
            return Err(NodeError::Temporary(
                "the orderer lacks the current config".to_owned(),
            ));
        }
        let mut file = ProofFile {
            configs,
            block,
            index: index as u64,
            entry: entries.remove(index),
            ..ProofFile::default()
        };
        if let Some(statements) = self
            .statements(&statement(&file, genesis.hash(), &last), &last)
            .await?
        {
            file.statements = statements;
        } else {
            // A block after the last config has the signatures of the current orderers.
            let end = newest.number().0.min(last.number.saturating_add(1)).max(block);
            file.whole_block = Some(source.whole_block(entries, end, &last).await?);
        }
        let bytes = file.to_bytes();
        check_size(bytes.len() as u64)?;
        let proven = verify(&bytes, genesis.hash())?;
        Ok(Proof { bytes, proven })
    }
}
