//! Offline proofs that a transaction is at a position of a channel (`docs/spec/proofs.md`).
//!
//! [`Client::proof`](crate::Client::proof) fetches a proof. [`verify`] needs only the proof and the hash of the
//! channel's genesis block, or of a later config block that the proof contains.

mod configs;
mod fetch;
mod format;
#[doc(hidden)] // shared with the node
#[cfg(test)]
mod tests;
mod verification;

use std::time::SystemTime;

use bytes::Bytes;
use identity::AnyIdentity;
use protos::TxId;
use protos::block::Hash;

pub(crate) use fetch::config_block;
pub use verification::verify;

/// A proof that was fetched and verified.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Proof {
    /// The content of the proof file.
    pub bytes: Bytes,
    /// The facts that it proves.
    pub proven: Proven,
}

/// The facts that a valid proof establishes.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Proven {
    /// Name of the channel.
    pub channel: String,
    /// Header hash of the genesis block. A proof that starts at a later config and contains the whole block does not
    /// state it, so [`verify`] returns zeros.
    pub genesis_hash: Hash,
    /// Number of the block.
    pub block: u64,
    /// Zero-based index of the transaction in its block.
    pub index: usize,
    /// The SHA-256 hash of the nonce and creator. The same signer can use it for other transactions too.
    pub tx_id: TxId,
    /// The member that signed the transaction.
    pub signer: Signer,
    /// The time that the signer wrote into the transaction. No orderer checks it.
    pub time: Option<SystemTime>,
    /// The time by which the orderers had given the transaction its position, if enough of them state one.
    pub ordered_no_later_than: Option<SystemTime>,
    /// Whether one orderer cannot have backdated `ordered_no_later_than`: the proof is BFT, and shows that the
    /// transaction was ordered under a BFT config with at least four consenters.
    pub is_time_bft: bool,
    /// The submitted data.
    pub data: Bytes,
    /// The orderers that vouch for the position.
    pub orderers: Vec<Signer>,
    /// Whether one orderer's key cannot make such a proof: more than f of at least four BFT consenters vouch.
    pub is_bft: bool,
    /// Number of the last config block in the proof.
    pub config_block: u64,
    /// Header hash of that block. Keys that this config rejects cannot forge a proof with this hash.
    pub config_hash: Hash,
    /// Whether the proof contains the whole block, because the orderers do not sign statements.
    pub discloses_block: bool,
    /// Whether a user could have made the proof, because the vouching organisations do not define the orderer OU.
    pub lacks_orderer_role: bool,
}

impl Proven {
    /// Rejects a proof for which one orderer's key is sufficient, and removes a time that one orderer may have chosen.
    pub fn require_bft(mut self) -> Result<Self, ProofError> {
        if self.is_bft {
            self.ordered_no_later_than = self.ordered_no_later_than.filter(|_| self.is_time_bft);
            Ok(self)
        } else {
            Err(ProofError::NotBft)
        }
    }

    /// Rejects a proof that does not end at the config block with this header hash.
    pub fn require_config(self, required: &Hash) -> Result<Self, ProofError> {
        if self.config_hash == *required {
            return Ok(self);
        }
        Err(ProofError::OtherConfig {
            found: self.config_hash,
            required: *required,
        })
    }
}

/// A member of the channel whose signature was verified.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Signer {
    /// MSP id of the organisation.
    pub msp_id: String,
    /// Subject of the certificate, or `None` for an anonymous Idemix identity.
    pub subject: Option<String>,
}

impl Signer {
    pub(crate) fn new(identity: &AnyIdentity) -> Self {
        let subject = match identity {
            AnyIdentity::X509(identity) => Some(identity.certificate().subject().to_owned()),
            AnyIdentity::Idemix(_) => None,
        };
        let msp_id = identity.msp_id().to_owned();
        Self { msp_id, subject }
    }
}

/// The reason why a proof is rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ProofError {
    /// The bytes do not follow the format.
    #[error("the file is corrupt, or is not a proof of format version 1, 2 or 3")]
    Malformed,
    /// The proof starts at another genesis block.
    #[error("the proof starts at a different genesis block")]
    OtherGenesis,
    /// A signature, hash or config does not verify.
    #[error("the proof is invalid: {reason}")]
    Invalid {
        /// The check that failed.
        reason: String,
    },
    /// The proof starts after the genesis block, and does not contain the trusted block.
    #[error("the proof starts at config block {number}, and does not contain the trusted block")]
    OtherStart {
        /// Number of the proof's first config block.
        number: u64,
    },
    /// The proof is valid, but fails [`Proven::require_bft`].
    #[error(
        "one orderer's key is enough to make the proof: its config is not BFT, or has fewer than four consenters"
    )]
    NotBft,
    /// The proof is valid, but fails [`Proven::require_config`].
    #[error(
        "the proof ends at a config with the hash {}, not {}",
        hex::encode(found),
        hex::encode(required)
    )]
    OtherConfig {
        /// Header hash of the proof's last config block.
        found: Hash,
        /// The required hash.
        required: Hash,
    },
}

fn invalid(reason: impl std::fmt::Display) -> ProofError {
    let reason = reason.to_string();
    ProofError::Invalid { reason }
}
