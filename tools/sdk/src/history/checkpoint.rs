//! A verified config from which the verification of a chain can continue (`docs/spec/clients.md`).

use std::sync::Arc;

use bytes::Bytes;
use configtx::chain_verify::ChainVerifier;
use prost::Message;
use protos::BlockNumber;
use protos::block::Hash;

use super::{Links, Milestones};
use crate::consensus::VerifiedConfig;

#[derive(Clone, Debug)]
pub(crate) struct Checkpoint {
    pub(crate) config: VerifiedConfig,
    /// The number of the next config block, or 0 if it is unknown.
    pub(crate) successor: BlockNumber,
    /// `None` unless the channel has migrated to BFT before this block.
    pub(super) first_quorum: Option<FirstQuorum>,
}

/// The first block that a quorum has signed after a migration, with the config after it.
#[derive(Clone, Debug)]
pub(super) struct FirstQuorum {
    pub(super) block: (BlockNumber, Hash),
    pub(super) config: VerifiedConfig,
}

#[derive(Message)]
struct Stored {
    #[prost(bytes = "bytes", tag = "1")]
    config: Bytes,
    #[prost(uint64, tag = "2")]
    successor: u64,
    #[prost(message, optional, tag = "3")]
    first_quorum: Option<StoredFirstQuorum>,
}

#[derive(Message)]
struct StoredFirstQuorum {
    #[prost(uint64, tag = "1")]
    number: u64,
    #[prost(bytes = "bytes", tag = "2")]
    hash: Bytes,
    #[prost(bytes = "bytes", tag = "3")]
    config: Bytes,
}

impl Checkpoint {
    pub(crate) fn block(&self) -> (BlockNumber, Hash) {
        (self.config.block.number(), *self.config.block.hash())
    }

    /// Moves `chain` forward to this block, and returns the milestones that it would have passed.
    pub(crate) fn resume(self, chain: &mut ChainVerifier) -> Milestones {
        let had_quorum = chain.has_signature_quorum();
        *chain = verifier(self.block(), &self.config);
        let first_quorum = match &self.first_quorum {
            Some(first) => Some(verifier(first.block, &first.config)),
            None => had_quorum.then(|| chain.clone()),
        };
        let is_migration = chain.has_signature_quorum() && first_quorum.is_none();
        Milestones {
            first_quorum,
            last_config: Some(chain.clone()),
            unlinked_migration: is_migration.then(|| self.block().1),
            migration: self.first_quorum.clone(),
            links: Links::Binding,
            previous_config: None,
            config: Some(self),
        }
    }

    pub(crate) fn to_bytes(&self) -> Option<Vec<u8>> {
        let mut stored = Stored {
            config: self.config.to_bytes()?.into(),
            successor: self.successor.0,
            first_quorum: None,
        };
        if let Some(FirstQuorum { block, config }) = &self.first_quorum {
            stored.first_quorum = Some(StoredFirstQuorum {
                number: block.0.0,
                hash: Bytes::copy_from_slice(&block.1),
                config: config.to_bytes()?.into(),
            });
        }
        Some(stored.encode_to_vec())
    }

    pub(crate) fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let stored = Stored::decode(bytes).ok()?;
        let mut checkpoint = Self {
            config: VerifiedConfig::from_bytes(stored.config)?,
            successor: BlockNumber(stored.successor),
            first_quorum: None,
        };
        if let Some(first) = stored.first_quorum {
            checkpoint.first_quorum = Some(FirstQuorum {
                block: (BlockNumber(first.number), first.hash[..].try_into().ok()?),
                config: VerifiedConfig::from_bytes(first.config)?,
            });
        }
        Some(checkpoint)
    }
}

fn verifier(tip: (BlockNumber, Hash), config: &VerifiedConfig) -> ChainVerifier {
    ChainVerifier::after(tip, config.block.number(), Arc::clone(&config.bundle))
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use sha2::{Digest as _, Sha256};

    use super::*;

    #[test]
    fn format_is_stable() {
        let path =
            Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/vectors/ecdsa/blocks/bft-four.block");
        let config = VerifiedConfig::from_bytes(std::fs::read(path).unwrap().into()).unwrap();
        let checkpoint = Checkpoint {
            config: config.clone(),
            successor: BlockNumber(9),
            first_quorum: Some(FirstQuorum {
                block: (BlockNumber(5), [7; 32]),
                config,
            }),
        };
        let bytes = checkpoint.to_bytes().unwrap();
        assert_eq!(Checkpoint::from_bytes(&bytes).unwrap().to_bytes().unwrap(), bytes);
        assert_eq!(
            hex::encode(Sha256::digest(&bytes)),
            "7226772eaa78004f18401c2c1b870b83f12aab69f69b8c59a19150dc43356743"
        );
    }
}
