//! Verifies RSA signatures (RFC 8017) for the key sizes that Go supports and our library does not.
//!
//! All inputs are public, so the arithmetic need not run in constant time.

use aws_lc_rs::digest::digest;
use x509_parser::num_bigint::BigUint;

use super::Hash;
use crate::der::{self, Reader};

/// Go has no upper limit. This one bounds the CPU time of a verification to some milliseconds.
const BITS_MAX: u64 = 16_384;

pub(crate) struct RsaKey {
    modulus: BigUint,
    exponent: BigUint,
}

impl RsaKey {
    /// Parses an `RSAPublicKey` as Go does.
    pub(crate) fn read(der: &[u8]) -> Option<Self> {
        let mut numbers = Reader::new(der).sequence()?;
        let modulus = BigUint::from_bytes_be(numbers.magnitude()?);
        let exponent = BigUint::from_bytes_be(numbers.magnitude()?);
        (modulus.bits() > 0 && (1..64).contains(&exponent.bits())).then_some(Self { modulus, exponent })
    }

    pub(crate) fn bits(&self) -> u64 {
        self.modulus.bits()
    }

    /// Whether Go verifies signatures with this key.
    pub(super) fn is_usable(&self) -> bool {
        let are_odd = self.modulus.bit(0) && self.exponent.bit(0);
        are_odd && (1024..=BITS_MAX).contains(&self.bits()) && (2..32).contains(&self.exponent.bits())
    }

    pub(super) fn verify_pkcs1(&self, hash: Hash, message: &[u8], signature: &[u8]) -> bool {
        let Some(found) = self.open(signature) else {
            return false;
        };
        let hashed = der::encode(der::OCTET_STRING, &[digest(hash.digest(), message).as_ref()]);
        let info = der::encode(der::SEQUENCE, &[&hash.identifier(super::NULL), &hashed]);
        // A usable key has at least 128 bytes, and `info` at most 83.
        let padding = vec![0xff; signature.len() - info.len() - 3];
        found.to_bytes_be() == [&[1][..], &padding, &[0], &info].concat()
    }

    /// Requires MGF1 with `hash`, and a salt as long as the digest.
    pub(super) fn verify_pss(&self, hash: Hash, message: &[u8], signature: &[u8]) -> bool {
        let hash_of = |parts: &[&[u8]]| digest(hash.digest(), &parts.concat()).as_ref().to_vec();
        let (bits, hash_bytes) = (self.bits() - 1, hash.digest().output_len());
        let verify = || {
            let found = self.open(signature).filter(|found| found.bits() <= bits)?;
            let mut encoded = found.to_bytes_le();
            encoded.resize(usize::try_from(bits.div_ceil(8)).ok()?, 0);
            encoded.reverse();
            let encoded = encoded.strip_suffix(&[0xbc])?;
            let (masked, seed) = encoded.split_at(encoded.len().checked_sub(hash_bytes)?);
            let mask = (0_u32..).flat_map(|counter| hash_of(&[seed, &counter.to_be_bytes()]));
            let mut block: Vec<u8> = masked.iter().zip(mask).map(|(byte, mask)| byte ^ mask).collect();
            *block.first_mut()? &= 0xff >> (bits.next_multiple_of(8) - bits);
            let (padding, salt) = block.split_at(block.len().checked_sub(hash_bytes)?);
            let is_padded = padding.strip_suffix(&[1])?.iter().all(|byte| *byte == 0);
            Some(is_padded && hash_of(&[&[0; 8], &hash_of(&[message]), salt]) == seed)
        };
        verify() == Some(true)
    }

    /// Recovers the encoded message from a signature.
    fn open(&self, signature: &[u8]) -> Option<BigUint> {
        (self.is_usable() && signature.len() as u64 == self.bits().div_ceil(8)).then_some(())?;
        let number = BigUint::from_bytes_be(signature);
        (number < self.modulus).then(|| number.modpow(&self.exponent, &self.modulus))
    }
}
