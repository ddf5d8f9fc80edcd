//! An identity together with its private key.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;
use protos::wire::msp::SerializedIdentity;

use super::certificate::{Certificate, CertificateError};
use super::external_key::{ExternalKey, SignError};
use super::key::{KeyError, Signer};

/// An identity that can sign with its certificate's key.
#[derive(Debug)]
pub struct SigningIdentity {
    msp_id: String,
    certificate: Certificate,
    serialized: Bytes,
    key: Key,
}

#[derive(Debug)]
enum Key {
    Local(Box<Signer>),
    /// Callers rely on identities being unwind safe, and trait objects are not unwind safe by default.
    External(AssertUnwindSafe<Arc<dyn ExternalKey>>),
}

/// An error from creating a [`SigningIdentity`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SigningIdentityError {
    /// The certificate cannot be parsed.
    #[error("certificate: {0}")]
    Certificate(#[from] CertificateError),
    /// The key cannot be parsed.
    #[error(transparent)]
    Key(#[from] KeyError),
    /// The key does not match the certificate.
    #[error("the private key does not match certificate {subject}")]
    Mismatch { subject: String },
}

impl SigningIdentity {
    /// Uses the first PEM block of each text.
    pub fn new(msp_id: &str, certificate_pem: &str, key_pem: &str) -> Result<Self, SigningIdentityError> {
        let certificate = Certificate::from_pem(certificate_pem.as_bytes())?;
        let signer = Signer::from_pem(key_pem)?;
        if certificate.public_key() != signer.public_key() {
            return Err(SigningIdentityError::Mismatch {
                subject: certificate.subject().to_owned(),
            });
        }
        Ok(Self::from_parts(
            msp_id,
            certificate,
            Key::Local(Box::new(signer)),
        ))
    }

    /// `key` must match the certificate.
    pub fn with_external_key(msp_id: &str, certificate: Certificate, key: Arc<dyn ExternalKey>) -> Self {
        Self::from_parts(msp_id, certificate, Key::External(AssertUnwindSafe(key)))
    }

    fn from_parts(msp_id: &str, certificate: Certificate, key: Key) -> Self {
        let identity = SerializedIdentity {
            mspid: msp_id.to_owned(),
            id_bytes: certificate.to_pem().into(),
        };
        let serialized = identity.encode_to_vec().into();
        Self {
            msp_id: msp_id.to_owned(),
            certificate,
            serialized,
            key,
        }
    }

    pub fn msp_id(&self) -> &str {
        &self.msp_id
    }

    pub fn certificate(&self) -> &Certificate {
        &self.certificate
    }

    /// The encoded `SerializedIdentity` that goes into signature headers.
    pub fn serialized(&self) -> &Bytes {
        &self.serialized
    }

    /// Whether signing can fail.
    pub fn has_external_key(&self) -> bool {
        matches!(self.key, Key::External(_))
    }

    /// Returns the error that currently prevents an [`ExternalKey`] from signing.
    pub fn fault(&self) -> Option<SignError> {
        match &self.key {
            Key::Local(_) => None,
            Key::External(key) => key.fault(),
        }
    }

    /// Signs `message`; see [`Signer::sign`]. Blocks for as long as an [`ExternalKey`] fails.
    pub fn sign(&self, message: &[u8]) -> Vec<u8> {
        self.until_signed(|| self.try_sign(message))
    }

    /// Like [`sign`](Self::sign), but returns the fault instead of waiting for it to clear.
    pub fn try_sign(&self, message: &[u8]) -> Result<Vec<u8>, SignError> {
        match &self.key {
            Key::Local(signer) => Ok(signer.sign(message)),
            Key::External(key) => Ok(key.sign_all(&[message])?.concat()),
        }
    }

    /// Signs each message. An [`ExternalKey`] signs them concurrently.
    pub fn try_sign_all(&self, messages: &[&[u8]]) -> Result<Vec<Vec<u8>>, SignError> {
        match &self.key {
            Key::External(key) if !messages.is_empty() => key.sign_all(messages),
            _ => messages.iter().map(|message| self.try_sign(message)).collect(),
        }
    }

    /// Repeats `attempt`, which signs with this identity, until it succeeds. Blocks while there is a fault.
    pub fn until_signed<T>(&self, mut attempt: impl FnMut() -> Result<T, SignError>) -> T {
        loop {
            if let Ok(signed) = attempt() {
                return signed;
            }
            if let Key::External(key) = &self.key {
                key.wait_until_available();
            }
        }
    }
}
