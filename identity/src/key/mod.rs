//! Keys: verifying one signature or a batch, and signing.
//!
//! - Ed25519 signs the message itself. ECDSA signs its SHA-256 hash (SHA3-256 if the MSP specifies it) and requires a
//!   low `s` (`docs/spec/rules.md` §10.3).
//! - [`PublicKey::verify`] and [`verify_each`] give the result that all nodes agree on. A [`BatchVerifier`] may accept
//!   a crafted Ed25519 signature that they reject, so it is only for checks that other nodes need not repeat: the
//!   Writers check of Broadcast.
//! - A key is parsed once, into the form that verification needs.
//!
//! | module | contents |
//! |---|---|
//! | `signer` | [`Signer`]: private keys |
//! | `batch` | [`BatchVerifier`]: batch verification |
//! | `ed25519_batch`, `p256_table` | batch optimizations for each key type |

mod batch;
mod ed25519_batch;
mod p256_table;
mod signer;

use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use aws_lc_rs::digest;
use aws_lc_rs::signature::{self as aws, ParsedPublicKey};
use ed25519_dalek::{Signature, VerifyingKey};
use p224::ecdsa::signature::hazmat::PrehashVerifier;

use super::ecdsa::{Curve, Pair};
use super::idemix::scheme::{IssuerKey, Pseudonym};
use super::ml_dsa::MlDsa;
use super::signature_algorithm::{RsaKey, is_library_key};
pub use batch::BatchVerifier;
pub use signer::{KeyError, Signer};

/// The hash function for ECDSA message signatures. Ed25519 ignores it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum HashFamily {
    /// SHA-256, the default.
    #[default]
    Sha2,
    Sha3,
    /// An unknown name. An MSP may use it, but then no ECDSA signature verifies.
    Unknown,
}

impl HashFamily {
    /// Parses the hash family name from an MSP's settings. An empty name selects the default.
    pub fn from_name(name: &str) -> Self {
        match name {
            "" | "SHA2" => Self::Sha2,
            "SHA3" => Self::Sha3,
            _ => Self::Unknown,
        }
    }

    fn digest(self, message: &[u8]) -> Option<digest::Digest> {
        match self {
            Self::Sha2 => Some(digest::digest(&digest::SHA256, message)),
            Self::Sha3 => Some(digest::digest(&digest::SHA3_256, message)),
            Self::Unknown => None,
        }
    }
}

/// The algorithm of a [`PublicKey`] or [`Signer`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum KeyAlgorithm {
    EcdsaP224,
    EcdsaP256,
    EcdsaP384,
    EcdsaP521,
    Ed25519,
    /// RSA: for certificate authorities only, never for messages.
    Rsa,
    /// An Idemix pseudonym. Never occurs in a certificate.
    Idemix,
    /// ML-DSA: only in committed configs.
    MlDsa,
    /// Any other algorithm, such as Ed448. The key verifies no signature.
    Unknown,
}

impl KeyAlgorithm {
    /// Returns true for ECDSA on any of the four supported curves.
    pub fn is_ecdsa(self) -> bool {
        matches!(
            self,
            Self::EcdsaP224 | Self::EcdsaP256 | Self::EcdsaP384 | Self::EcdsaP521
        )
    }

    fn from_curve(curve: Curve) -> Self {
        match curve {
            Curve::P224 => Self::EcdsaP224,
            Curve::P256 => Self::EcdsaP256,
            Curve::P384 => Self::EcdsaP384,
            Curve::P521 => Self::EcdsaP521,
        }
    }
}

/// A parsed public key for verifying signatures.
#[derive(Clone)]
pub struct PublicKey {
    kind: Kind,
    /// The key as encoded in its certificate: an ECDSA point, a raw Ed25519 or ML-DSA key, or an RSA key in DER.
    raw: Box<[u8]>,
}

#[derive(Clone)]
enum Kind {
    /// `None` if the 32 bytes are not a valid point. Such a certificate parses, but no signature verifies.
    Ed25519(Option<Box<VerifyingKey>>),
    P224(Box<p224::ecdsa::VerifyingKey>),
    Ecdsa(Curve, ParsedPublicKey),
    Rsa,
    MlDsa(MlDsa, ParsedPublicKey),
    Unknown,
    Pseudonym(Arc<IssuerKey>, Box<Pseudonym>),
}

impl PublicKey {
    /// Creates an Ed25519 key. Returns `None` unless `bytes` is 32 bytes long.
    pub fn ed25519(bytes: &[u8]) -> Option<Self> {
        let point = VerifyingKey::from_bytes(bytes.try_into().ok()?).ok();
        Some(Self {
            kind: Kind::Ed25519(point.map(Box::new)),
            raw: bytes.into(),
        })
    }

    /// Creates an ECDSA key from an uncompressed point (`04 || x || y`). Returns `None` if the point is not on the
    /// curve.
    pub(crate) fn ecdsa(curve: Curve, point: &[u8]) -> Option<Self> {
        if point.first() != Some(&4) {
            return None;
        }
        let algorithm = match curve {
            Curve::P224 => {
                let key = p224::ecdsa::VerifyingKey::from_sec1_bytes(point).ok()?;
                return Some(Self {
                    kind: Kind::P224(Box::new(key)),
                    raw: point.into(),
                });
            }
            Curve::P256 => &aws::ECDSA_P256_SHA256_ASN1,
            Curve::P384 => &aws::ECDSA_P384_SHA256_ASN1,
            Curve::P521 => &aws::ECDSA_P521_SHA256_ASN1,
        };
        let key = ParsedPublicKey::new(algorithm, point).ok()?;
        Some(Self {
            kind: Kind::Ecdsa(curve, key),
            raw: point.into(),
        })
    }

    /// Creates an RSA key from a DER-encoded `RSAPublicKey`.
    pub(crate) fn rsa(der: &[u8]) -> Option<Self> {
        (RsaKey::read(der).is_some() || is_library_key(der)).then(|| Self {
            kind: Kind::Rsa,
            raw: der.into(),
        })
    }

    pub(crate) fn ml_dsa(set: MlDsa, raw: &[u8]) -> Option<Self> {
        Some(Self {
            kind: Kind::MlDsa(set, set.parse_key(raw)?),
            raw: raw.into(),
        })
    }

    pub(crate) fn unknown(raw: &[u8]) -> Self {
        Self {
            kind: Kind::Unknown,
            raw: raw.into(),
        }
    }

    /// An Idemix pseudonym. Its signatures are bound to the key of the issuer.
    pub(super) fn pseudonym(issuer: Arc<IssuerKey>, pseudonym: Pseudonym) -> Self {
        Self {
            raw: pseudonym.to_bytes().into(),
            kind: Kind::Pseudonym(issuer, Box::new(pseudonym)),
        }
    }

    pub fn algorithm(&self) -> KeyAlgorithm {
        match &self.kind {
            Kind::Ed25519(_) => KeyAlgorithm::Ed25519,
            Kind::P224(_) => KeyAlgorithm::EcdsaP224,
            Kind::Ecdsa(curve, _) => KeyAlgorithm::from_curve(*curve),
            Kind::Unknown => KeyAlgorithm::Unknown,
            Kind::Rsa => KeyAlgorithm::Rsa,
            Kind::MlDsa(..) => KeyAlgorithm::MlDsa,
            Kind::Pseudonym(..) => KeyAlgorithm::Idemix,
        }
    }

    /// Returns the raw key: an uncompressed point, an Ed25519 key, or an `RSAPublicKey` in DER.
    pub fn as_bytes(&self) -> &[u8] {
        &self.raw
    }

    pub(crate) fn curve(&self) -> Option<Curve> {
        match &self.kind {
            Kind::P224(_) => Some(Curve::P224),
            Kind::Ecdsa(curve, _) => Some(*curve),
            Kind::Ed25519(_) | Kind::Rsa | Kind::MlDsa(..) | Kind::Unknown | Kind::Pseudonym(..) => None,
        }
    }

    /// Returns true if `signature` over `message` is valid. All nodes get the same result (`docs/spec/rules.md` §10.3).
    /// Always false for an RSA key.
    pub fn verify(&self, hash: HashFamily, message: &[u8], signature: &[u8]) -> bool {
        match &self.kind {
            Kind::Ed25519(key) => verify_ed25519(key.as_deref(), message, signature),
            Kind::P224(key) => verify_p224(key, hash, message, signature),
            Kind::Ecdsa(curve, key) => verify_ecdsa(*curve, key, hash, message, signature),
            // Fabric hashes the message first, although ML-DSA does not need that.
            Kind::MlDsa(set, _) => hash
                .digest(message)
                .is_some_and(|hashed| self.verify_ml_dsa(*set, hashed.as_ref(), signature)),
            Kind::Rsa | Kind::Unknown => false,
            Kind::Pseudonym(issuer, signer) => issuer.verify_signature(signer, message, signature).is_ok(),
        }
    }

    /// Always false for a key of another algorithm or parameter set.
    pub(super) fn verify_ml_dsa(&self, set: MlDsa, message: &[u8], signature: &[u8]) -> bool {
        matches!(&self.kind, Kind::MlDsa(own, key) if *own == set && key.verify_sig(message, signature).is_ok())
    }

    /// Converts a raw ECDSA signature (`r` followed by `s`, as PKCS#11 returns it) to low-S DER. Returns `None` if the
    /// numbers are out of range for this key's curve. Does not verify the signature.
    pub fn signature_from_raw(&self, raw: &[u8]) -> Option<Vec<u8>> {
        let curve = self.curve()?;
        Pair::from_halves(raw, curve)?.to_low_s_der(curve)
    }

    /// Verifies an ECDSA signature of a digest. Accepts a high `s`, which certificates may have. Except on P-224, the
    /// digest may have at most 32 bytes.
    pub(crate) fn verify_digest(&self, digest: &[u8], signature: &Pair<'_>) -> bool {
        match &self.kind {
            Kind::P224(key) => p224_signature(signature)
                .is_some_and(|signature| key.verify_prehash(digest, &signature).is_ok()),
            Kind::Ecdsa(_, key) => verify_short_digest(key, digest, &signature.to_der()),
            _ => false,
        }
    }
}

impl PartialEq for PublicKey {
    fn eq(&self, other: &Self) -> bool {
        self.algorithm() == other.algorithm() && self.raw == other.raw
    }
}

impl Eq for PublicKey {}

impl Hash for PublicKey {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.raw.hash(state);
    }
}

impl fmt::Debug for PublicKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PublicKey({:?})", self.algorithm())
    }
}

/// Performs cofactorless verification. Accepts small-order and non-canonically encoded keys, and rejects an `s` at or
/// above the group order.
fn verify_ed25519(key: Option<&VerifyingKey>, message: &[u8], signature: &[u8]) -> bool {
    let (Some(key), Ok(signature)) = (key, Signature::from_slice(signature)) else {
        return false;
    };
    ed25519_dalek::Verifier::verify(key, message, &signature).is_ok()
}

fn verify_ecdsa(
    curve: Curve,
    key: &ParsedPublicKey,
    hash: HashFamily,
    message: &[u8],
    signature: &[u8],
) -> bool {
    let Some(pair) = Pair::read(signature).filter(|pair| pair.is_low_s(curve)) else {
        return false;
    };
    let strict = pair.to_der();
    if hash == HashFamily::Sha2 {
        return key.verify_sig(message, &strict).is_ok();
    }
    hash.digest(message)
        .is_some_and(|hashed| verify_short_digest(key, hashed.as_ref(), &strict))
}

/// The library lacks SHA3-256 and SHA-1 for some curves. ECDSA treats a digest as a number, so it is padded with zeros
/// and passed in as a SHA-256 digest.
fn verify_short_digest(key: &ParsedPublicKey, hashed: &[u8], signature: &[u8]) -> bool {
    let mut padded = vec![0; digest::SHA256_OUTPUT_LEN.saturating_sub(hashed.len())];
    padded.extend(hashed);
    digest::Digest::import_less_safe(&padded, &digest::SHA256)
        .is_ok_and(|hashed| key.verify_digest_sig(&hashed, signature).is_ok())
}

fn verify_p224(key: &p224::ecdsa::VerifyingKey, hash: HashFamily, message: &[u8], signature: &[u8]) -> bool {
    let pair = Pair::read(signature).filter(|pair| pair.is_low_s(Curve::P224));
    let signature = pair.as_ref().and_then(p224_signature);
    let (Some(signature), Some(digest)) = (signature, hash.digest(message)) else {
        return false;
    };
    key.verify_prehash(digest.as_ref(), &signature).is_ok()
}

fn p224_signature(pair: &Pair<'_>) -> Option<p224::ecdsa::Signature> {
    p224::ecdsa::Signature::from_slice(&pair.to_fixed(Curve::P224)?).ok()
}

#[derive(Clone, Copy, Debug)]
pub struct SignatureCheck<'a> {
    /// The key of the claimed signer.
    pub key: &'a PublicKey,
    /// The hash function that the signer's MSP uses.
    pub hash: HashFamily,
    /// The bytes that were signed.
    pub message: &'a [u8],
    pub signature: &'a [u8],
}

impl SignatureCheck<'_> {
    /// Verifies this signature; see [`PublicKey::verify`].
    pub fn verify(&self) -> bool {
        self.key.verify(self.hash, self.message, self.signature)
    }
}

/// Verifies each signature individually, in order.
pub fn verify_each(checks: &[SignatureCheck<'_>]) -> Vec<bool> {
    checks.iter().map(SignatureCheck::verify).collect()
}

#[cfg(test)]
mod tests;
