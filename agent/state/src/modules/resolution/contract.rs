//! The digests that voters sign for a contract on an external chain. The contract computes the same digests.

use k256::ecdsa::{RecoveryId, Signature, VerifyingKey};
use sha3::{Digest as _, Keccak256};

use crate::account::ChannelTag;

/// An address on an external chain.
pub type Address = [u8; 20];
/// The hash that voters sign.
pub type Digest = [u8; 32];

/// Ethereum's recovery IDs for the two keys that could have produced a signature.
const PARITIES: [u8; 2] = [27, 28];

/// The contract that holds the funds of an asset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OutsideContract {
    /// The ID of the contract's chain.
    pub chain_id: u64,
    /// The contract's address on that chain.
    pub address: Address,
    /// The channel that the contract is bound to. `None` if its asset predates rules version 2.
    pub channel: Option<ChannelTag>,
}

impl OutsideContract {
    /// Returns the digest that voters sign to release a redemption.
    pub fn release_digest(&self, number: u64, to: &Address, amount: u64) -> Digest {
        keccak(&[
            &self.purpose(b"ordain/release"),
            &integer(self.chain_id),
            &word(&self.address),
            &integer(number),
            &word(to),
            &integer(amount),
        ])
    }

    /// Returns the digest that voters sign to hand over to a new voter list. `voters` must be sorted by address.
    pub fn voters_digest(&self, number: u64, voters: &[(Address, u64)]) -> Digest {
        let packed = voters.iter().flat_map(|(address, power)| {
            let power = power.to_be_bytes();
            address.iter().copied().chain(power)
        });
        let packed: Vec<u8> = packed.collect();
        keccak(&[
            &self.purpose(b"ordain/voters"),
            &integer(self.chain_id),
            &word(&self.address),
            &integer(number),
            &keccak(&[&packed]),
        ])
    }

    fn purpose(&self, name: &[u8]) -> Digest {
        let channel = self.channel.as_ref().map_or(&[][..], |channel| &channel.0);
        keccak(&[name, channel])
    }
}

/// Like [`OutsideContract::release_digest`], for a contract that is not bound to a channel.
pub fn release_digest(chain_id: u64, contract: &Address, number: u64, to: &Address, amount: u64) -> Digest {
    untagged(chain_id, contract).release_digest(number, to, amount)
}

/// Like [`OutsideContract::voters_digest`], for a contract that is not bound to a channel.
pub fn voters_digest(chain_id: u64, contract: &Address, number: u64, voters: &[(Address, u64)]) -> Digest {
    untagged(chain_id, contract).voters_digest(number, voters)
}

fn untagged(chain_id: u64, contract: &Address) -> OutsideContract {
    OutsideContract {
        chain_id,
        address: *contract,
        channel: None,
    }
}

/// Recovers the signer's address from a signature (r, s, v), if it is in the canonical form that the contract accepts.
pub fn signer(digest: &Digest, signature: &[u8]) -> Option<Address> {
    let (parity, r_and_s) = signature.split_last()?;
    let is_odd = PARITIES.iter().position(|known| known == parity)? == 1;
    let r_and_s = Signature::from_slice(r_and_s).ok()?;
    // A high s is the malleated form of a signature.
    if r_and_s.normalize_s() != r_and_s {
        return None;
    }
    let key = VerifyingKey::recover_from_prehash(digest, &r_and_s, RecoveryId::new(is_odd, false));
    let point = key.ok()?.to_sec1_point(false);
    let hash = keccak(&[point.as_bytes().get(1..)?]);
    hash[12..].try_into().ok()
}

fn keccak(parts: &[&[u8]]) -> Digest {
    let mut hash = Keccak256::new();
    for part in parts {
        hash.update(part);
    }
    hash.finalize().into()
}

/// Left-pads a value to 32 bytes, as in the contract's ABI encoding.
fn word(bytes: &[u8]) -> [u8; 32] {
    let mut word = [0; 32];
    word[32 - bytes.len()..].copy_from_slice(bytes);
    word
}

fn integer(number: u64) -> [u8; 32] {
    word(&number.to_be_bytes())
}

/// Parses an address in the format used by redemptions.
pub fn address(text: &str) -> Option<Address> {
    let digits = text.strip_prefix("0x")?;
    hex::decode(digits).ok()?.try_into().ok()
}
