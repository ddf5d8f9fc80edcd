//! Offline proofs that a transaction is at a position of a channel (`docs/spec/proofs.md`).
//!
//! [`Client::proof`](crate::Client::proof) fetches a proof. [`verify`] needs only the proof and the hash of the
//! channel's genesis block.

mod configs;
mod fetch;
mod format;
#[doc(hidden)] // shared with the node
pub mod statement;
#[cfg(test)]
mod tests;
mod verification;

use std::time::SystemTime;

use bytes::Bytes;
use configtx::identity::AnyIdentity;
use protos::TxId;
use protos::block::Hash;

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
    /// Header hash of the genesis block.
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
    /// The submitted data.
    pub data: Bytes,
    /// The orderers that vouch for the position.
    pub orderers: Vec<Signer>,
    /// Whether more than f members of a BFT channel vouch. Otherwise one orderer's signature was sufficient.
    pub is_bft: bool,
    /// Number of the last config block in the proof.
    pub config_block: u64,
    /// Header hash of that block. Keys that were retired before it cannot forge a proof with this hash.
    pub config_hash: Hash,
    /// Whether the proof contains the whole block, because the orderers do not sign statements.
    pub discloses_block: bool,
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
    fn new(identity: &AnyIdentity) -> Self {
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
    #[error("the file is corrupt, or is not a proof of format version 1")]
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
}

fn invalid(reason: impl std::fmt::Display) -> ProofError {
    let reason = reason.to_string();
    ProofError::Invalid { reason }
}
