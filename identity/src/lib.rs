//! Parsing, verification and validation of signer identities.
//!
//! ```text
//! SerializedIdentity --MspManager--> Identity --satisfies--> MspPrincipal
//!        (cache by bytes)              |
//!                                      +-- PublicKey --verify--> true | false
//! ```
//!
//! | module | contents |
//! |---|---|
//! | [`key`] | [`PublicKey`], [`Signer`], single and batch verification |
//! | [`certificate`] | [`Certificate`]: one parsed X.509 certificate |
//! | [`chain`] | certificate chains, validated as in Fabric |
//! | [`msp`] | [`Msp`]: one organisation's roots and identity validation rules |
//! | `idemix`, `any` | [`IdemixIdentity`]: an anonymous identity; [`AnyIdentity`]: either kind |
//! | [`manager`] | [`MspManager`]: all MSPs of a channel |
//! | `cache`, `generation_cache` | [`IdentityCache`]: recently parsed identities |
//! | `verified`, `cost` | the known results of a signature; estimates the cost of validating certificates |
//! | [`go_reader`] | parses certificates as Go does |
//! | [`work`] | counts verifications and parsed certificates |
//! | `dialect` | Fabric's rules, and the rules under which older releases committed blocks |
//! | [`principal`] | [`Principal`]: the signers that a policy allows |
//! | [`tls`] | [`TlsAuthorities`]: validates the TLS certificates of consenters |
//! | `signing` | [`SigningIdentity`]: an identity with its private key |
//! | `signer_name` | [`SignerName`]: names a signer for operators |
//! | `external_key` | [`ExternalKey`]: a private key in an HSM |
//! | `extensions`, `name_constraints`, `policy_rules`, `revocation` | further checks of a chain |
//! | `pem`, `ecdsa`, `ml_dsa`, `signature_algorithm` | encodings |
//!
//! Parsing an identity does not validate it. Validation happens when a principal is matched (`docs/spec/rules.md` §9).
//! Validity does not depend on the time, so it is computed once and cached. Callers that check the time use
//! [`Identity::expires_at`].
//!
//! This crate uses no clocks or files, and uses random numbers only for ECDSA signing and batch verification.

// Modules with submodules use NAME/mod.rs.
#![warn(clippy::self_named_module_files)]

mod any;
mod cache;
pub mod certificate;
pub mod chain;
pub mod cost;
mod dialect;
pub mod ecdsa;
mod extensions;
mod external_key;
mod generation_cache;
pub mod go_reader;
pub mod idemix;
pub mod key;
pub mod manager;
mod ml_dsa;
pub mod msp;
mod name_constraints;
pub mod pem;
mod policy_rules;
pub mod principal;
pub mod revocation;
pub mod signature_algorithm;
mod signer_name;
mod signing;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
pub mod tls;
mod verified;
pub mod work;

use std::fmt;
use std::sync::{Arc, OnceLock};
use std::time::SystemTime;

use protos::der;

pub use self::idemix::{IdemixError, IdemixIdentity};
pub use any::AnyIdentity;
pub use cache::IdentityCache;
pub use certificate::{Certificate, CertificateError, ReleaseFault};
pub use chain::{ChainError, LinkFault};
pub use extensions::Usage;
pub use external_key::{ExternalKey, SignError};
pub use go_reader::GoFault;
pub use key::{
    BatchVerifier, HashFamily, KeyAlgorithm, KeyError, PublicKey, SignatureCheck, Signer, verify_each,
};
pub use manager::{IDEMIX_MSP, MspManager, MspManagerError, msp_id};
pub use msp::{AuthorityFault, BrokenRule, IdentityError, ListFault, Msp, MspError, MspLevel};
pub use principal::Principal;
pub use signer_name::SignerName;
pub use signing::{SigningIdentity, SigningIdentityError};
pub use tls::{TlsAuthorities, TlsCertificateError};

pub use dialect::Dialect;
use msp::IdentityStatus;

/// A certificate and the MSP that it claims. Not yet validated: see [`validate`](Self::validate).
pub struct Identity {
    msp: Msp,
    certificate: Arc<Certificate>,
    /// The chain, if it was already built while parsing the certificate.
    known_chain: Option<chain::Chain>,
    /// Set if Fabric cannot deserialize the identity.
    fabric_error: Option<Box<IdentityError>>,
    status: OnceLock<IdentityStatus>,
}

impl Identity {
    pub fn msp(&self) -> &Msp {
        &self.msp
    }

    pub fn msp_id(&self) -> &str {
        self.msp.name()
    }

    /// The certificate, with its signature normalized to low S.
    pub fn certificate(&self) -> &Certificate {
        &self.certificate
    }

    /// The certificate in DER, as it is compared and hashed.
    pub fn der(&self) -> &bytes::Bytes {
        self.certificate.der()
    }

    pub fn public_key(&self) -> &PublicKey {
        self.certificate.public_key()
    }

    /// The certificate's expiry time. Policies ignore it.
    pub fn expires_at(&self) -> SystemTime {
        self.certificate.expires_at()
    }

    /// The organizational units in the certificate's subject.
    pub fn organizational_units(&self) -> &[String] {
        self.certificate.organizational_units()
    }

    /// Returns true if both identities have the same MSP and byte-identical certificates.
    pub fn is_same(&self, other: &Self) -> bool {
        self.der() == other.der() && self.msp_id() == other.msp_id()
    }

    /// Returns a key that is equal for identities that count as one signer: identical identities, or two valid
    /// encodings of the same certificate.
    ///
    /// Anyone can re-encode the unsigned parts of a certificate without the issuer's key.
    pub(crate) fn signer_key(&self) -> (&str, &[u8]) {
        match self.validate() {
            Ok(()) => (self.msp_id(), self.certificate.raw_tbs()),
            Err(_) => (self.msp_id(), self.der()),
        }
    }

    /// Prepares a signature check that can run individually or in a batch.
    pub fn check<'a>(&'a self, message: &'a [u8], signature: &'a [u8]) -> SignatureCheck<'a> {
        SignatureCheck {
            key: self.public_key(),
            hash: self.msp.hash_family(),
            message,
            signature,
        }
    }

    /// Verifies a signature. All nodes get the same result.
    pub fn verify(&self, message: &[u8], signature: &[u8]) -> bool {
        self.check(message, signature).verify()
    }

    /// Checks that the certificate is valid for its MSP (`docs/spec/rules.md` §10.2). The result is cached.
    pub fn validate(&self) -> Result<(), IdentityError> {
        self.status().validity.clone()
    }

    /// Rejects a valid identity that a supported Fabric release rejects. This is an intake rule for the creators of
    /// requests (`docs/spec/rules.md` §8.6), and must not decide whether a block is valid.
    pub fn check_as_fabric(&self) -> Result<(), IdentityError> {
        // A release that rejects a listed administrator cannot load the config, which the administrator must repair.
        if self.is_listed_admin() && self.certificate.has_only_name_type_fault() {
            return Ok(());
        }
        self.check_fabric_dialect()?;
        if self.is_listed_admin() {
            return Ok(());
        }
        self.certificate
            .check_releases_agree()
            .map_err(|source| IdentityError::Certificate {
                msp_id: self.msp_id().to_owned(),
                source,
            })
    }

    /// Rejects an identity that only the legacy rules accept (`docs/spec/rules.md` §8.7).
    pub fn check_fabric_dialect(&self) -> Result<(), IdentityError> {
        let error = self
            .fabric_error
            .as_deref()
            .or(self.status().fabric_error.as_ref());
        error.cloned().map_or(Ok(()), Err)
    }

    /// Returns the error if only one dialect accepts the identity.
    pub fn dissent(&self) -> Option<(Dialect, IdentityError)> {
        match self.check_as_fabric() {
            Err(error) => Some((Dialect::Fabric, error)),
            Ok(()) => Dialect::dissent(|dialect| self.msp.validate_in(&self.certificate, dialect)),
        }
    }

    pub fn is_listed_admin(&self) -> bool {
        self.status().is_listed_admin
    }

    /// Returns true if this identity matches `principal` (`docs/spec/rules.md` §9).
    pub fn satisfies(&self, principal: &Principal) -> bool {
        principal.is_satisfied_by(self)
    }

    fn status(&self) -> &IdentityStatus {
        self.status.get_or_init(|| {
            self.msp
                .compute_status(&self.certificate, self.known_chain.as_ref())
        })
    }
}

impl fmt::Debug for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Identity({}, {})", self.msp_id(), self.certificate.subject())
    }
}

/// Returns the expiry time of the certificate in a serialized identity, or `None` if it has no certificate.
///
/// Needs no MSP. Used by the expiration filter, which accepts identities that it cannot parse (`docs/spec/rules.md`
/// §4).
pub fn expires_at(serialized: &[u8]) -> Option<SystemTime> {
    let identity = msp::decode(serialized).ok()?;
    Some(Certificate::from_pem(&identity.id_bytes).ok()?.expires_at())
}
