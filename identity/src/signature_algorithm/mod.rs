//! Identifies and verifies the signatures of certificates and revocation lists.
//!
//! Supports ECDSA on all curves, Ed25519, ML-DSA, and RSA with PKCS#1 v1.5 or PSS, over SHA-256, SHA-384 or SHA-512. SHA-1
//! verifies only on revocation lists, and MD5 never (`docs/spec/rules.md` §10.2). Unlike message signatures, these
//! signatures may have a high `s` and must be strict DER.

mod rsa;

use aws_lc_rs::digest;
use aws_lc_rs::signature::{self as aws, ParsedPublicKey, UnparsedPublicKey, VerificationAlgorithm};
use x509_parser::x509::AlgorithmIdentifier;

use super::Dialect;
use super::der::{self, Reader};
use super::ecdsa::{Curve, Pair};
use super::key::{HashFamily, KeyAlgorithm, PublicKey};
use super::ml_dsa::MlDsa;
pub(crate) use rsa::RsaKey;

/// How a certificate is signed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SignatureAlgorithm {
    /// The hash is `None` for SHA-1.
    Ecdsa(Option<Hash>),
    Rsa(Hash),
    RsaSha1,
    RsaPss(Hash),
    Ed25519,
    MlDsa(MlDsa),
    Unsupported,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hash {
    /// The values are the last arcs of the identifiers.
    Sha256 = 1,
    Sha384,
    Sha512,
}

const ECDSA_WITH_SHA1: [u8; 7] = [0x2a, 0x86, 0x48, 0xce, 0x3d, 0x04, 0x01];
/// The last byte picks SHA-256 (2), SHA-384 (3), SHA-512 (4).
const ECDSA_WITH_SHA2: [u8; 7] = [0x2a, 0x86, 0x48, 0xce, 0x3d, 0x04, 0x03];
/// The last byte picks SHA-1 (5), PSS (10), SHA-256 (11), SHA-384 (12), SHA-512 (13).
const PKCS1: [u8; 8] = [0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x01];
const MGF1: [u8; 9] = [0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x01, 0x08];
/// The last byte picks SHA-256 (1), SHA-384 (2), SHA-512 (3).
const SHA2: [u8; 8] = [0x60, 0x86, 0x48, 0x01, 0x65, 0x03, 0x04, 0x02];
const OIW_RSA_WITH_SHA1: [u8; 5] = [0x2b, 0x0e, 0x03, 0x02, 0x1d];
const NULL: &[u8] = &[5, 0];
const ED25519: [u8; 3] = [0x2b, 0x65, 0x70];

impl SignatureAlgorithm {
    pub fn read(algorithm: &AlgorithmIdentifier<'_>) -> Self {
        let oid = algorithm.algorithm.as_bytes();
        if oid == ECDSA_WITH_SHA1 {
            return Self::Ecdsa(None);
        }
        if oid == OIW_RSA_WITH_SHA1 || oid.strip_prefix(&PKCS1) == Some(&[5]) {
            return Self::RsaSha1;
        }
        if oid == ED25519 && algorithm.parameters.is_none() {
            return Self::Ed25519;
        }
        let known = match oid.split_last() {
            Some((last, stem)) if stem == ECDSA_WITH_SHA2 => {
                Hash::numbered(last.wrapping_sub(1)).map(|hash| Self::Ecdsa(Some(hash)))
            }
            Some((10, stem)) if stem == PKCS1 => algorithm
                .parameters
                .as_ref()
                .and_then(|parameters| pss_hash(parameters.data))
                .map(Self::RsaPss),
            Some((last, stem)) if stem == PKCS1 => Hash::numbered(last.wrapping_sub(10)).map(Self::Rsa),
            _ => MlDsa::read(algorithm).map(Self::MlDsa),
        };
        known.unwrap_or(Self::Unsupported)
    }

    pub fn is_ecdsa(self) -> bool {
        matches!(self, Self::Ecdsa(_))
    }

    pub fn is_sha1(self) -> bool {
        matches!(self, Self::Ecdsa(None) | Self::RsaSha1)
    }

    /// Whether `algorithm` is supported and has its standard parameters.
    pub fn is_standard(algorithm: &AlgorithmIdentifier<'_>) -> bool {
        let parameters = algorithm.parameters.as_ref().map(|any| (any.tag().0, any.data));
        match (Self::read(algorithm), parameters) {
            (Self::Unsupported, _) => false,
            (Self::RsaPss(hash), Some((0x30, found))) => {
                [NULL, &[]].iter().any(|null| hash.pss_parameters(null) == found)
            }
            _ => matches!(parameters, None | Some((5, []))),
        }
    }

    /// Whether `dialect` verifies this algorithm with `key` at all.
    pub fn is_supported(self, key: &PublicKey, dialect: Dialect) -> bool {
        let is_rsa = key.algorithm() == KeyAlgorithm::Rsa;
        match dialect {
            Dialect::Fabric => !is_rsa || RsaKey::read(key.as_bytes()).is_some_and(|key| key.is_usable()),
            Dialect::Legacy => !self.is_sha1() && self.key_beyond_library(key).is_none(),
        }
    }

    /// Returns an RSA key that the library does not support with this algorithm.
    fn key_beyond_library(self, key: &PublicKey) -> Option<RsaKey> {
        let bits_min = match self {
            Self::Rsa(Hash::Sha384) | Self::RsaPss(_) => 2048,
            Self::Rsa(_) => 1024,
            _ => return None,
        };
        let der = key.as_bytes();
        RsaKey::read(der).filter(|key| !(bits_min..=8192).contains(&key.bits()) || !is_library_key(der))
    }

    /// Like [`verify`](Self::verify), but also accepts SHA-1.
    pub(crate) fn verify_list(self, key: &PublicKey, message: &[u8], signature: &[u8]) -> bool {
        match (self, key.algorithm()) {
            (Self::RsaSha1, KeyAlgorithm::Rsa) => with_key(
                &aws::RSA_PKCS1_1024_8192_SHA1_FOR_LEGACY_USE_ONLY,
                key,
                message,
                signature,
            ),
            (Self::Ecdsa(None), _) => {
                verify_hashed(&digest::SHA1_FOR_LEGACY_USE_ONLY, key, message, signature)
            }
            _ => self.verify(key, message, signature),
        }
    }

    /// True when `signature` over `message` verifies with `key`.
    pub(crate) fn verify(self, key: &PublicKey, message: &[u8], signature: &[u8]) -> bool {
        match (self, key.algorithm()) {
            (Self::Ed25519, KeyAlgorithm::Ed25519) => key.verify(HashFamily::Sha2, message, signature),
            (Self::Rsa(hash), KeyAlgorithm::Rsa) => match self.key_beyond_library(key) {
                Some(key) => key.verify_pkcs1(hash, message, signature),
                None => with_key(hash.pkcs1(), key, message, signature),
            },
            (Self::RsaPss(hash), KeyAlgorithm::Rsa) => match self.key_beyond_library(key) {
                Some(key) => key.verify_pss(hash, message, signature),
                None => with_key(hash.pss(), key, message, signature),
            },
            (Self::MlDsa(set), _) => key.verify_ml_dsa(set, message, signature),
            (Self::Ecdsa(Some(hash)), _) => key
                .curve()
                .is_some_and(|curve| verify_ecdsa(curve, hash, key, message, signature)),
            _ => false,
        }
    }
}

impl Hash {
    fn numbered(number: u8) -> Option<Self> {
        match number {
            1 => Some(Self::Sha256),
            2 => Some(Self::Sha384),
            3 => Some(Self::Sha512),
            _ => None,
        }
    }

    fn digest(self) -> &'static digest::Algorithm {
        match self {
            Self::Sha256 => &digest::SHA256,
            Self::Sha384 => &digest::SHA384,
            Self::Sha512 => &digest::SHA512,
        }
    }

    /// Encodes the hash function's `AlgorithmIdentifier`.
    fn identifier(self, parameters: &[u8]) -> Vec<u8> {
        let id = der::encode(der::OBJECT_IDENTIFIER, &[&SHA2, &[self as u8]]);
        der::encode(der::SEQUENCE, &[&id, parameters])
    }

    fn pss_parameters(self, hash_parameters: &[u8]) -> Vec<u8> {
        let hash = self.identifier(hash_parameters);
        let mask = der::encode(
            der::SEQUENCE,
            &[&der::encode(der::OBJECT_IDENTIFIER, &[&MGF1]), &hash],
        );
        let salt = der::encode_unsigned(&self.digest().output_len().to_be_bytes());
        [(0xa0, hash), (0xa1, mask), (0xa2, salt)]
            .map(|(tag, field)| der::encode(tag, &[&field]))
            .concat()
    }

    /// Accepts 1024-bit keys where the library supports them, because each channel chooses the key size of its CAs.
    fn pkcs1(self) -> &'static dyn VerificationAlgorithm {
        match self {
            Self::Sha256 => &aws::RSA_PKCS1_1024_8192_SHA256_FOR_LEGACY_USE_ONLY,
            Self::Sha384 => &aws::RSA_PKCS1_2048_8192_SHA384,
            Self::Sha512 => &aws::RSA_PKCS1_1024_8192_SHA512_FOR_LEGACY_USE_ONLY,
        }
    }

    fn pss(self) -> &'static dyn VerificationAlgorithm {
        match self {
            Self::Sha256 => &aws::RSA_PSS_2048_8192_SHA256,
            Self::Sha384 => &aws::RSA_PSS_2048_8192_SHA384,
            Self::Sha512 => &aws::RSA_PSS_2048_8192_SHA512,
        }
    }
}

/// Returns the hash in PSS parameters. They must be standard: MGF1 with the same hash, and a salt as long as the
/// digest.
fn pss_hash(parameters: &[u8]) -> Option<Hash> {
    let mut fields = Reader::new(parameters);
    let mut tagged = |tag: u8| fields.read(tag).map(Reader::new);
    let hash_oid = tagged(0xa0)?.sequence()?.read(der::OBJECT_IDENTIFIER)?;
    let mut mask = tagged(0xa1)?.sequence()?;
    let mgf1 = mask.read(der::OBJECT_IDENTIFIER)? == MGF1;
    let same_hash = mask.sequence()?.read(der::OBJECT_IDENTIFIER)? == hash_oid;
    let salt = tagged(0xa2)?.magnitude()?;
    let trailer = fields
        .read_optional(0xa3)
        .map(|field| Reader::new(field).magnitude());
    let (last, stem) = hash_oid.split_last()?;
    let hash = Hash::numbered(*last).filter(|_| stem == SHA2)?;
    let usual = mgf1
        && same_hash
        && salt
            .iter()
            .copied()
            .map(usize::from)
            .eq([hash.digest().output_len()])
        && matches!(trailer, None | Some(Some([1])));
    usual.then_some(hash)
}

/// Whether the library parses this `RSAPublicKey`.
pub(crate) fn is_library_key(der: &[u8]) -> bool {
    ParsedPublicKey::new(Hash::Sha256.pkcs1(), der).is_ok()
}

fn with_key(
    algorithm: &'static dyn VerificationAlgorithm,
    key: &PublicKey,
    message: &[u8],
    sig: &[u8],
) -> bool {
    UnparsedPublicKey::new(algorithm, key.as_bytes())
        .verify(message, sig)
        .is_ok()
}

fn verify_ecdsa(curve: Curve, hash: Hash, key: &PublicKey, message: &[u8], signature: &[u8]) -> bool {
    let algorithm = match (curve, hash) {
        (Curve::P224, _) => return verify_hashed(hash.digest(), key, message, signature),
        (Curve::P256, Hash::Sha256) => &aws::ECDSA_P256_SHA256_ASN1,
        (Curve::P256, Hash::Sha384) => &aws::ECDSA_P256_SHA384_ASN1,
        (Curve::P256, Hash::Sha512) => &aws::ECDSA_P256_SHA512_ASN1,
        (Curve::P384, Hash::Sha256) => &aws::ECDSA_P384_SHA256_ASN1,
        (Curve::P384, Hash::Sha384) => &aws::ECDSA_P384_SHA384_ASN1,
        (Curve::P384, Hash::Sha512) => &aws::ECDSA_P384_SHA512_ASN1,
        (Curve::P521, Hash::Sha256) => &aws::ECDSA_P521_SHA256_ASN1,
        (Curve::P521, Hash::Sha384) => &aws::ECDSA_P521_SHA384_ASN1,
        (Curve::P521, Hash::Sha512) => &aws::ECDSA_P521_SHA512_ASN1,
    };
    with_key(algorithm, key, message, signature)
}

fn verify_hashed(
    hash: &'static digest::Algorithm,
    key: &PublicKey,
    message: &[u8],
    signature: &[u8],
) -> bool {
    let strict = |pair: &Pair<'_>| pair.to_der() == signature;
    Pair::read(signature)
        .filter(strict)
        .is_some_and(|pair| key.verify_digest(digest::digest(hash, message).as_ref(), &pair))
}

#[cfg(test)]
mod tests;
