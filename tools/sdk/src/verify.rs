//! Verifies a chain of blocks: links, data hashes, signatures under the active config, and the configs themselves.
//!
//! Orderers apply the same rules to blocks from each other ([`configtx::chain_verify`]).

use std::sync::{Arc, LazyLock};

use configtx::block_verify::{verify_content, verify_signatures};
use configtx::signer::SignerError;
use configtx::{Bundle, bft, chain_verify};
use identity::{AnyIdentity, BatchVerifier};
use protos::envelope::Opened;
use protos::{BlockNumber, SealedBlock};

pub use configtx::chain_verify::ChainError as VerifyError;

/// Shared by all streams, so that a key's table is built once.
static VERIFIER: LazyLock<BatchVerifier> = LazyLock::new(BatchVerifier::default);

/// Returns how many orderers' keys make a block under `config`: a BFT quorum, and otherwise one.
pub fn keys_for_block(config: &Bundle) -> usize {
    bft::quorum(signing_consenters(config))
}

/// Returns how many orderers' keys make a proof under `config`: one, unless it is BFT with at least four consenters.
pub fn keys_for_proof(config: &Bundle) -> usize {
    bft::faulty_max(signing_consenters(config)) + 1
}

/// Under Raft and solo, each node signs alone.
fn signing_consenters(config: &Bundle) -> usize {
    let orderer = config.orderer();
    if orderer.has_signature_quorum() {
        orderer.consenters.len()
    } else {
        1
    }
}

/// Returns the member that has signed an envelope for the channel of `config`, or the reason why there is none. Every
/// reader calls this or `envelope_signers` before it names a signer. Not part of the API.
#[doc(hidden)]
pub fn envelope_signer(envelope: &Opened, config: &Bundle) -> Result<AnyIdentity, String> {
    let creator = valid_creator(envelope, config)?;
    let is_signed = creator.verify(&envelope.payload, &envelope.signature);
    is_signed.ok_or_else(|| "the transaction's signature is wrong".to_owned())?;
    Ok(creator)
}

/// Returns the [`envelope_signer`] of each envelope, in a fraction of the time.
pub(crate) fn envelope_signers(envelopes: &[Opened], config: &Bundle) -> Vec<Option<AnyIdentity>> {
    let creators = envelopes
        .iter()
        .map(|envelope| valid_creator(envelope, config).ok());
    let creators: Vec<_> = creators.collect();
    let checks = envelopes.iter().zip(&creators).filter_map(|(envelope, creator)| {
        Some(creator.as_ref()?.check(&envelope.payload, &envelope.signature))
    });
    let mut verdicts = VERIFIER.verify_each(&checks.collect::<Vec<_>>()).into_iter();
    let signer = |creator: Option<_>| creator.filter(|_| verdicts.next() == Some(true));
    creators.into_iter().map(signer).collect()
}

fn valid_creator(envelope: &Opened, config: &Bundle) -> Result<AnyIdentity, String> {
    if envelope.channel_header.channel_id != config.channel_id().as_str() {
        return Err("the transaction names another channel".to_owned());
    }
    let header = envelope.signature_header().map_err(SignerError::from);
    let creator = header.and_then(|header| Ok(config.valid_creator(&header.creator)?));
    creator.map_err(|error| format!("the transaction's signer is not a member of the channel: {error}"))
}

/// Whether `block`, which contradicts an earlier block, proves a fork of a Raft or solo channel with this config. Any
/// other contradicting block only shows that its source is faulty.
pub(crate) fn proves_fork(block: &SealedBlock, config: &Bundle) -> bool {
    let is_signed = |block| verify_content(&block).is_ok() && verify_signatures(&block, config).is_ok();
    !config.orderer().has_signature_quorum()
        && crate::history::channel_of(block).is_some_and(|name| name == config.channel_id().as_str())
        && block.decode().is_ok_and(is_signed)
}

pub(crate) fn fork_error(number: BlockNumber) -> crate::Error {
    crate::Error::Untrusted {
        reason: format!(
            "the channel has two histories (a fork): block {number} contradicts the blocks that were read \
             before (docs/operating/emergencies.md)"
        ),
    }
}

/// Verifies the blocks of a chain in order.
#[derive(Debug)]
pub struct ChainVerifier {
    chain: chain_verify::ChainVerifier,
    config: Arc<Bundle>,
}

impl ChainVerifier {
    /// Creates a verifier from the trusted genesis block, whose config defines the signers of the following blocks.
    pub fn from_genesis(genesis: &SealedBlock) -> Result<Self, VerifyError> {
        let mut chain = chain_verify::ChainVerifier::default();
        let number = genesis.number();
        let config = chain.check(genesis)?;
        let config = config.ok_or(VerifyError::NotGenesis { number })?;
        Ok(Self { chain, config })
    }

    /// Creates a verifier that starts after block `previous` and uses the config in block `config`. Both blocks are
    /// trusted.
    pub fn after(previous: &SealedBlock, config: &SealedBlock) -> Result<Self, VerifyError> {
        let (block, number) = (config.decode()?, config.number());
        verify_content(&block)?;
        let config = Bundle::from_block(&block).map_err(|source| VerifyError::Config {
            number,
            source: Box::new(source.into()),
        })?;
        let config = Arc::new(config);
        let previous = (previous.number(), *previous.hash());
        Ok(Self {
            chain: chain_verify::ChainVerifier::after(previous, number, Arc::clone(&config)),
            config,
        })
    }

    /// Verifies the next block. After an error the state is unchanged.
    pub fn check(&mut self, block: &SealedBlock) -> Result<(), VerifyError> {
        if let Some(config) = self.chain.check(block)? {
            self.config = config;
        }
        Ok(())
    }

    /// Verifies the leading data blocks for a reader that does not store them, and returns their number. Not part of
    /// the API.
    #[doc(hidden)]
    pub fn check_run(&mut self, blocks: &[SealedBlock]) -> usize {
        self.chain.check_run(blocks)
    }

    /// Fails if `block` is a validly signed next block of another history of the channel. The caller should then stop,
    /// instead of trying another orderer.
    pub fn refuse_fork(&self, block: &SealedBlock) -> Result<(), crate::Error> {
        let diverges = self
            .chain
            .tip()
            .is_some_and(|(_, hash)| block.previous_hash() != hash);
        if diverges && block.number() == self.next() && proves_fork(block, &self.config) {
            return Err(fork_error(block.number()));
        }
        Ok(())
    }

    /// The number of the next block.
    pub fn next(&self) -> BlockNumber {
        self.chain.next()
    }

    /// Returns the active config after the last block.
    pub fn bundle(&self) -> &Bundle {
        &self.config
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Loads blocks recorded from Fabric orderers, including config blocks.
    fn chain(name: &str) -> Vec<SealedBlock> {
        fakeorderer::recorded(&format!("ecdsa/chain/{name}"))
    }

    #[test]
    fn fabric_chains_verify() {
        for name in ["raft-one", "raft-three", "bft-four"] {
            let chain = chain(name);
            let mut verifier = ChainVerifier::from_genesis(&chain[0]).unwrap();
            for block in &chain[1..] {
                verifier.check(block).unwrap();
            }
            assert!(chain.len() > 1, "{name}");
        }
    }

    #[test]
    fn modified_missing_and_repeated_blocks_are_detected() {
        let chain = chain("raft-three");
        let mut verifier = ChainVerifier::from_genesis(&chain[0]).unwrap();
        verifier.check(&chain[2]).unwrap_err();
        let mut changed = chain[1].decode().unwrap();
        changed.metadata.as_mut().unwrap().metadata[0] = bytes::Bytes::new();
        verifier.check(&SealedBlock::seal(&changed).unwrap()).unwrap_err();
        verifier.check(&chain[1]).unwrap();
        verifier.check(&chain[1]).unwrap_err();
    }

    #[test]
    fn a_chain_begins_with_block_zero() {
        let error = ChainVerifier::from_genesis(&chain("raft-three")[1]).unwrap_err();
        assert!(matches!(error, VerifyError::NotGenesis { .. }), "{error}");
    }
}
