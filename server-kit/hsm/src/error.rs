//! PKCS#11 errors.

use std::path::PathBuf;
use std::time::Duration;

use cryptoki::error::Error;
use identity::{KeyAlgorithm, SignError};

/// An error signing with a token. Never contains the PIN.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the error messages describe the fields")]
pub enum Pkcs11Error {
    #[error(
        "cannot load the PKCS#11 library {}: {reason}; check the Library setting and the library's own configuration",
        library.display()
    )]
    Library { library: PathBuf, reason: String },
    #[error(
        "cannot load the PKCS#11 library {}: {reason}; check that the HSM is reachable and that the library \
         is configured correctly",
        library.display()
    )]
    Initialize { library: PathBuf, reason: String },
    #[error(
        "the PKCS#11 library {} has no token with the label {label:?}; available tokens: {found:?}",
        library.display()
    )]
    NoToken {
        library: PathBuf,
        label: String,
        found: Vec<String>,
    },
    #[error(
        "Label is ambiguous: several tokens have the label {label:?} (serial numbers {}), and only the first is used; delete or \
         relabel the tokens that do not have the key",
        serial_numbers.join(", ")
    )]
    AmbiguousLabel {
        label: String,
        serial_numbers: Vec<String>,
    },
    #[error("token {label:?} requires a login; set Pin")]
    NoPin { label: String },
    #[error(
        "token {label:?} rejected the PIN ({reason}); correct Pin and restart. The PIN is not retried until \
         then, because that could lock the token"
    )]
    PinRefused { label: String, reason: String },
    #[error(
        "token {label:?} of the PKCS#11 library {} has no private key for the certificate: no key has the \
         CKA_ID {}, and no public key matches the certificate; available tokens: {found:?}. If the key has a \
         different CKA_ID, set AltID to that value, as text or in hexadecimal",
        library.display(),
        ids.join(" or ")
    )]
    NoKey {
        library: PathBuf,
        label: String,
        found: Vec<String>,
        ids: Vec<String>,
    },
    #[error(
        "token {label:?} signed with a key that does not match the certificate; check AltID, KeyIds and the \
         certificate in signcerts"
    )]
    WrongKey { label: String },
    #[error(
        "unsupported certificate key type {algorithm:?}; a key in a token must be P-256, P-384 or Ed25519"
    )]
    Algorithm { algorithm: KeyAlgorithm },
    #[error("token {label:?} failed: {reason}")]
    Failed { label: String, reason: String },
    #[error("token {label:?} did not respond within {time:?}")]
    Timeout { label: String, time: Duration },
    #[error(
        "token {label:?} has no free session (CKR_SESSION_COUNT); close the sessions of other applications, or \
         raise the token's limit"
    )]
    NoSession { label: String },
}

impl Pkcs11Error {
    /// Whether the token is unreachable, so that the same settings may work later. A wrong label, PIN or key is not an outage.
    pub fn is_outage(&self) -> bool {
        match self {
            Self::Initialize { .. } | Self::Failed { .. } | Self::Timeout { .. } | Self::NoSession { .. } => {
                true
            }
            Self::NoToken { found, .. } => found.is_empty(),
            _ => false,
        }
    }
}

impl From<Pkcs11Error> for SignError {
    fn from(error: Pkcs11Error) -> Self {
        Self::new(error.to_string())
    }
}

/// Describes the call and its result with the standard PKCS#11 names, which vendor manuals use.
pub(crate) fn describe(error: &Error) -> String {
    match error {
        Error::Pkcs11(result, function) => {
            let mut name = "CKR".to_owned();
            for letter in format!("{result:?}").chars() {
                if letter.is_ascii_uppercase() {
                    name.push('_');
                }
                name.push(letter.to_ascii_uppercase());
            }
            format!("C_{function:?} returned {name}")
        }
        Error::LibraryLoading(error) => error.to_string(),
        other => other.to_string(),
    }
}
