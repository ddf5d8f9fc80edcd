//! Private keys stored in an external device, such as an HSM.

use std::fmt::Debug;

/// A private key outside this process. Signing is slow and can fail temporarily.
pub trait ExternalKey: Debug + Send + Sync {
    /// Signs each message, as [`Signer::sign`](super::Signer::sign) does. Returns within a bounded time, and
    /// immediately while there is a [`fault`](Self::fault).
    fn sign_all(&self, messages: &[&[u8]]) -> Result<Vec<Vec<u8>>, SignError>;

    /// Returns the error that currently prevents signing. Never waits for the device. The fault clears automatically
    /// when the device recovers.
    fn fault(&self) -> Option<SignError>;

    /// Blocks while there is a fault.
    fn wait_until_available(&self);
}

/// An error from signing with an [`ExternalKey`]. A retry may succeed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("HSM signing failed: {reason}")]
pub struct SignError {
    reason: String,
}

impl SignError {
    pub fn new(reason: impl Into<String>) -> Self {
        Self {
            reason: reason.into(),
        }
    }
}
