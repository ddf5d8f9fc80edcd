//! Memoises expensive pure functions of the production code for all nodes of one seed.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use configtx::chain_verify::ChainVerifier;
use configtx::encode::encode_config_envelope;
use configtx::policy::SignedData;
use configtx::validator::propose_config_update;
use consensus::member::MemberIdentity;
use identity::BatchVerifier;
use orderer::cluster::catchup::verifier::Verifier;
use protos::block::Hash;
use protos::envelope::Opened;
use protos::wire::common::Block;
use protos::{BlockNumber, ConfigSeq, SealedBlock};

use super::config::Rules;
use super::keys::Key;
use crate::kernel::{SimResult, violation};

/// A config's sequence and a serialized identity.
type SignerInConfig = (ConfigSeq, Vec<u8>);

#[derive(Default)]
pub(super) struct Cache {
    rules: Memo<(u64, Bytes), (), SimResult<Arc<Rules>>>,
    next_configs: Memo<u64, Bytes, SimResult<Bytes>>,
    signatures: Memo<Key, Vec<u8>, Bytes>,
    verdicts: Memo<SignerInConfig, (Bytes, Vec<u8>), bool>,
    fetched: Memo<Option<(BlockNumber, Hash)>, Block, SimResult<Arc<Block>>>,
    verifier: BatchVerifier,
}

/// Cached results, keyed by the function's arguments. The small argument is the map key. The large argument is only
/// compared, which is faster than hashing it.
struct Memo<Small, Large, T>(Mutex<BTreeMap<Small, Vec<(Large, T)>>>);

impl<Small, Large, T> Default for Memo<Small, Large, T> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<Small: Ord, Large: Clone + PartialEq, T: Clone> Memo<Small, Large, T> {
    fn get(&self, small: Small, large: &Large, compute: impl FnOnce() -> T) -> T {
        let mut results = self.0.lock().expect("a panic ends the seed");
        let results = results.entry(small).or_default();
        if let Some((_, result)) = results.iter().rfind(|(known, _)| known == large) {
            return result.clone();
        }
        let result = compute();
        results.push((large.clone(), result.clone()));
        result
    }
}

impl Cache {
    /// Reads a config block.
    pub(super) fn rules(&self, block: &Block) -> SimResult<Arc<Rules>> {
        let header = block.header.as_ref().ok_or("a block has no header")?;
        let arguments = (header.number, header.data_hash.clone());
        self.rules
            .get(arguments, &(), || Rules::read(block).map(Arc::new))
    }

    /// Applies a signed update, and returns the data of the resulting CONFIG envelope.
    pub(super) fn next_config(&self, rules: &Rules, update: &Bytes) -> SimResult<Bytes> {
        self.next_configs.get(rules.number.0, update, || {
            let opened = Opened::open(update.clone()).map_err(violation)?;
            let next = propose_config_update(rules.bundle(), opened.data).map_err(violation)?;
            Ok(encode_config_envelope(next.bundle.config(), update).into())
        })
    }

    pub(super) fn sign(&self, key: Key, message: &[u8]) -> Bytes {
        self.signatures
            .get(key, &message.to_vec(), || key.signer().sign(message).into())
    }

    /// No simulated update changes an MSP, so the verdict does not depend on `rules`.
    pub(super) fn verify(
        &self,
        rules: &Rules,
        signer: &MemberIdentity,
        data: &[u8],
        signature: &[u8],
    ) -> bool {
        let arguments = (signer.certificate.clone(), data.to_vec());
        let key = (rules.sequence, signature.to_vec());
        self.verdicts.get(key, &arguments, || {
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
        self.fetched.get(chain.tip(), served, || {
            let sealed = SealedBlock::seal(served).map_err(violation)?;
            let mut verdict = Verifier::new(chain, None).run(vec![sealed]);
            match verdict.good.pop() {
                Some(verified) => verified.block.decode().map(Arc::new).map_err(violation),
                None => Err(verdict.fault.map_or_default(violation)),
            }
        })
    }
}
