//! Memoises expensive pure functions of the production code for all nodes of one seed.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use configtx::chain_verify::ChainVerifier;
use configtx::encode::encode_config_envelope;
use configtx::identity::BatchVerifier;
use configtx::policy::SignedData;
use configtx::validator::propose_config_update;
use consensus::member::MemberIdentity;
use orderer::cluster::catchup::verifier::Verifier;
use protos::SealedBlock;
use protos::block::Hash;
use protos::envelope::Opened;
use protos::hash::Sha256;
use protos::wire::common::Block;

use super::config::Rules;
use super::keys::Key;
use crate::kernel::{SimResult, violation};

#[derive(Default)]
pub(super) struct Cache {
    rules: Memo<SimResult<Arc<Rules>>>,
    next_configs: Memo<SimResult<Bytes>>,
    signatures: Memo<Bytes>,
    verdicts: Memo<bool>,
    fetched: Memo<SimResult<Arc<Block>>>,
    verifier: BatchVerifier,
}

/// Results by the hash of the arguments.
struct Memo<T>(Mutex<BTreeMap<Hash, T>>);

impl<T> Default for Memo<T> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<T: Clone> Memo<T> {
    fn get(&self, arguments: &[&[u8]], compute: impl FnOnce() -> T) -> T {
        let mut hasher = Sha256::default();
        for argument in arguments {
            hasher.update(argument.len().to_be_bytes());
            hasher.update(argument);
        }
        let mut results = self.0.lock().expect("a panic ends the seed");
        results.entry(hasher.finalize()).or_insert_with(compute).clone()
    }
}

impl Cache {
    /// Reads a config block.
    pub(super) fn rules(&self, block: &Block) -> SimResult<Arc<Rules>> {
        let header = block.header.as_ref().ok_or("a block has no header")?;
        let arguments = &[&header.number.to_be_bytes()[..], &header.data_hash];
        self.rules.get(arguments, || Rules::read(block).map(Arc::new))
    }

    /// Applies a signed update, and returns the data of the resulting CONFIG envelope.
    pub(super) fn next_config(&self, rules: &Rules, update: &Bytes) -> SimResult<Bytes> {
        self.next_configs
            .get(&[&rules.number.0.to_be_bytes(), update], || {
                let opened = Opened::open(update.clone()).map_err(violation)?;
                let next = propose_config_update(rules.bundle(), opened.data).map_err(violation)?;
                Ok(encode_config_envelope(next.bundle.config(), update).into())
            })
    }

    pub(super) fn sign(&self, key: Key, message: &[u8]) -> Bytes {
        self.signatures.get(&[key.certificate(), message], || {
            key.signer().sign(message).into()
        })
    }

    /// No simulated update changes an MSP, so the verdict does not depend on `rules`.
    pub(super) fn verify(
        &self,
        rules: &Rules,
        signer: &MemberIdentity,
        data: &[u8],
        signature: &[u8],
    ) -> bool {
        self.verdicts.get(&[&signer.certificate, data, signature], || {
            let claim = SignedData {
                identity: &signer.serialized(),
                data,
                signature,
            };
            rules.processor.is_signed_by_consenter(&claim, &self.verifier)
        })
    }

    /// Runs the catch-up verifier on a served block, and returns the block as a node stores it.
    pub(super) fn verify_fetched(&self, chain: ChainVerifier, served: &Block) -> SimResult<Arc<Block>> {
        let sealed = SealedBlock::seal(served).map_err(violation)?;
        let tip = chain.tip().map(|(_, hash)| hash).unwrap_or_default();
        self.fetched.get(&[&tip, sealed.bytes()], || {
            let mut verdict = Verifier::new(chain, None).run(vec![sealed.clone()]);
            match verdict.good.pop() {
                Some(verified) => verified.block.decode().map(Arc::new).map_err(violation),
                None => Err(verdict.fault.map(violation).unwrap_or_default()),
            }
        })
    }
}
