//! The name of a signer, for operators.

use crate::{AnyIdentity, Identity};

/// A human-readable name of a signer.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SignerName {
    /// The MSP of the signer.
    pub msp_id: String,
    /// Subject of the signer's certificate, or the start of its Idemix pseudonym.
    pub subject: String,
}

impl Identity {
    pub fn name(&self) -> SignerName {
        SignerName {
            msp_id: self.msp_id().to_owned(),
            subject: self.certificate().subject().to_owned(),
        }
    }
}

impl AnyIdentity {
    pub fn name(&self) -> SignerName {
        match self {
            Self::X509(identity) => identity.name(),
            Self::Idemix(identity) => SignerName {
                msp_id: identity.msp_id().to_owned(),
                subject: identity.to_string(),
            },
        }
    }
}

impl std::fmt::Display for SignerName {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} ({})", self.msp_id, self.subject)
    }
}
