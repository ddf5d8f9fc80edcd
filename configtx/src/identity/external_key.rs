//! Private keys that another device holds, such as an HSM.

use std::fmt::Debug;

/// A private key outside of this process. Signing with it takes time, and can fail for a while.
pub trait ExternalKey: Debug + Send + Sync {
    /// One signature for each message, as [`Signer::sign`](super::Signer::sign) makes them. Returns within a bounded time,
    /// and at once while there is a [`fault`](Self::fault).
    fn sign_all(&self, messages: &[&[u8]]) -> Result<Vec<Vec<u8>>, SignError>;

    /// Why it does not sign at the moment. Never waits for the device. The fault ends by itself when the device is back.
    fn fault(&self) -> Option<SignError>;

    /// Blocks while there is a fault.
    fn wait_until_available(&self);
}

/// Why an [`ExternalKey`] has not signed. A later try may succeed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the HSM does not sign: {reason}")]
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
