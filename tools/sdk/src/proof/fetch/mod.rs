//! Builds a proof from the blocks of one orderer and the statements of all.

pub(super) mod blocks;
mod statements;

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use configtx::Bundle;
use protos::SealedBlock;
use protos::block::is_config_block;
use protos::wire::common::Status;

use super::format::{PROOF_BYTES_MAX, ProofFile};
use super::verification::statement;
use super::{Proof, ProofError, verify};
use crate::channel::{Channel, NodeError};
use crate::consensus::Consensus;
use crate::{Client, Error};
use blocks::Source;

impl From<ProofError> for NodeError {
    fn from(error: ProofError) -> Self {
        Self::Untrusted(error.to_string())
    }
}

/// The consensus type of the config whose orderers vouch for a proof.
enum SignedUnder {
    /// Raft or solo, which a channel that has migrated must not rely on.
    Raft,
    /// BFT, with any number of consenters.
    Bft,
}

impl SignedUnder {
    fn config(config: &Bundle) -> Self {
        if config.orderer().has_signature_quorum() {
            Self::Bft
        } else {
            Self::Raft
        }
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
        "the proof would exceed {} MiB; start it at a later config block",
        PROOF_BYTES_MAX >> 20
    );
    Err(refused(Status::RequestEntityTooLarge, reason))
}

/// Returns the verified config block with this number, so that no faulty member can choose the start of a proof.
pub(crate) async fn config_block(client: &Client, number: u64) -> Result<SealedBlock, Error> {
    if number >= client.available_height().await? {
        return Err(refused(Status::NotFound, format!("config block {number} does not exist")).into());
    }
    let is_config = |block: &SealedBlock| block.decode().is_ok_and(|block| is_config_block(&block));
    let block = client.blocks(number).await?.next().await?;
    let reason = format!("block {number} is not a config block");
    block
        .filter(is_config)
        .ok_or_else(|| refused(Status::BadRequest, reason).into())
}

impl Channel {
    /// Tries each orderer once as the source of the blocks. The default `start` is the genesis block.
    pub(crate) async fn proof(
        self: &Arc<Self>,
        start: Option<&SealedBlock>,
        block: u64,
        index: usize,
    ) -> Result<Proof, NodeError> {
        if block == 0 {
            let reason = "block 0 has no proof, because verifiers must trust it".to_owned();
            return Err(refused(Status::BadRequest, reason));
        }
        let consensus = self.certain_consensus().await?;
        let (first, count) = (self.preferred.load(Ordering::Relaxed), self.targets.len());
        let mut failure = None;
        let mut unreachable = NodeError::Temporary(String::new());
        for node in (0..count).map(|step| (first + step) % count) {
            let source = match self.connect(node).await {
                Ok(connection) => Source::new(self.reader(&connection), self.options.silence),
                Err(error) => {
                    unreachable = error;
                    continue;
                }
            };
            match self.proof_from(&source, start, block, index).await {
                Ok((_, SignedUnder::Raft)) if consensus != Consensus::CrashTolerant => {
                    unreachable =
                        NodeError::Temporary("no block follows the migration to BFT yet".to_owned());
                }
                Ok((proof, _)) => return Ok(proof),
                // The refusal of an orderer that has pruned the block must not hide the other errors.
                Err(error) if matches!(failure, None | Some(NodeError::Refused { .. })) => {
                    failure = Some(error);
                }
                Err(_) => {}
            }
        }
        Err(failure.unwrap_or(unreachable))
    }

    async fn proof_from(
        &self,
        source: &Source,
        start: Option<&SealedBlock>,
        block: u64,
        index: usize,
    ) -> Result<(Proof, SignedUnder), NodeError> {
        let sealed = source.block(block).await?;
        let mut entries = blocks::entries(&sealed)?;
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
        let start = start.unwrap_or(&genesis);
        let newest = source.newest().await?;
        let configs = Box::pin(source.configs(start, &newest, self.progress()));
        let configs = self.progress().timeout(self.options.patience, configs).await;
        let (configs, last) =
            configs.ok_or_else(|| NodeError::Temporary("timed out fetching the configs".to_owned()))??;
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
        let mut vouching = &last.bundle;
        if let Some(statements) = self
            .statements(&statement(&file, genesis.hash(), &last), &last)
            .await?
        {
            file.statements = statements;
            if file.start() > 0 {
                file.genesis_hash = Bytes::copy_from_slice(genesis.hash());
            }
        } else {
            // A block after the last config has the signatures of the current orderers.
            let after_config = newest.number().0.min(last.number.saturating_add(1));
            let end = after_config.max(last.number).max(block);
            let headers = (file.first_header(), end);
            let mut whole = source.whole_block(entries, headers, &last).await?;
            if block <= file.start() {
                whole.previous_hash = sealed.header().previous_hash.clone();
            }
            if end == last.number {
                vouching = &last.witnesses.config;
            }
            file.whole_block = Some(whole);
        }
        let bytes = file.to_bytes();
        check_size(bytes.len() as u64)?;
        let mut proven = verify(&bytes, start.hash())?;
        proven.genesis_hash = *genesis.hash();
        Ok((Proof { bytes, proven }, SignedUnder::config(vouching)))
    }
}
