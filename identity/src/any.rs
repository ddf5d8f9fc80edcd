//! An identity from an X.509 or Idemix MSP.

use std::sync::Arc;
use std::time::SystemTime;

use super::{HashFamily, IdemixIdentity, Identity, IdentityError, Principal, SignatureCheck};

/// An X.509 or Idemix identity, used as a signer in policy evaluation. Cheap to clone.
#[derive(Clone, Debug)]
pub enum AnyIdentity {
    X509(Arc<Identity>),
    Idemix(Arc<IdemixIdentity>),
}

impl AnyIdentity {
    pub fn msp_id(&self) -> &str {
        match self {
            Self::X509(identity) => identity.msp_id(),
            Self::Idemix(identity) => identity.msp_id(),
        }
    }

    /// Idemix identities do not expire.
    pub fn expires_at(&self) -> Option<SystemTime> {
        match self {
            Self::X509(identity) => Some(identity.expires_at()),
            Self::Idemix(_) => None,
        }
    }

    /// Prepares a signature check that can run individually or in a batch.
    pub fn check<'a>(&'a self, message: &'a [u8], signature: &'a [u8]) -> SignatureCheck<'a> {
        match self {
            Self::X509(identity) => identity.check(message, signature),
            Self::Idemix(identity) => SignatureCheck {
                key: identity.public_key(),
                hash: HashFamily::Sha2,
                message,
                signature,
            },
        }
    }

    /// Verifies a signature. All nodes get the same result.
    pub fn verify(&self, message: &[u8], signature: &[u8]) -> bool {
        self.check(message, signature).verify()
    }

    /// Checks that the identity is valid for its MSP. The result is cached.
    pub fn validate(&self) -> Result<(), IdentityError> {
        match self {
            Self::X509(identity) => identity.validate(),
            Self::Idemix(identity) => identity.validate(),
        }
    }

    /// Rejects an Idemix identity whose valid proof is for a different pseudonym. This is an intake rule for the
    /// signers of requests (`docs/spec/rules.md` §10.4), and must not decide whether a block is valid.
    pub fn check_pseudonym(&self) -> Result<(), IdentityError> {
        match self {
            Self::X509(_) => Ok(()),
            Self::Idemix(identity) => identity.check_pseudonym(),
        }
    }

    /// See [`Identity::check_as_fabric`].
    pub fn check_as_fabric(&self) -> Result<(), IdentityError> {
        match self {
            Self::X509(identity) => identity.check_as_fabric(),
            Self::Idemix(_) => Ok(()),
        }
    }

    /// Whether the identity matches `principal` (`docs/spec/rules.md` §9, §10.4).
    pub fn satisfies(&self, principal: &Principal) -> bool {
        match self {
            Self::X509(identity) => identity.satisfies(principal),
            Self::Idemix(identity) => principal.matches_claims(identity) && identity.validate().is_ok(),
        }
    }

    /// Rejects an Idemix identity, or the encoding of its `signature`, if only some supported Fabric releases accept it.
    /// Does not verify the signature. This is an intake rule (`docs/spec/rules.md` §10.4), and must not invalidate a block.
    pub fn check_idemix_request(&self, signature: &[u8]) -> Result<(), IdentityError> {
        match self {
            Self::X509(_) => Ok(()),
            Self::Idemix(identity) => identity.check_request(signature),
        }
    }

    /// Returns a key that is equal for identities that count as the same signer.
    pub fn signer_key(&self) -> (&str, &[u8]) {
        match self {
            Self::X509(identity) => identity.signer_key(),
            Self::Idemix(identity) => (identity.msp_id(), identity.public_key().as_bytes()),
        }
    }
}

impl From<Arc<Identity>> for AnyIdentity {
    fn from(identity: Arc<Identity>) -> Self {
        Self::X509(identity)
    }
}
