//! The public keys of TLS certificates, by which orderers identify each other.

use std::fmt;
use std::sync::Arc;

use protos::hash::Sha256;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::{self, PemObject as _};
use x509_parser::prelude::{FromDer as _, X509Certificate};

/// The public key of a TLS certificate, with its algorithm. A renewed certificate with the same key identifies the same
/// orderer (`docs/spec/behaviour.md` §6.1).
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TlsKey(Arc<[u8]>);

#[derive(Debug, thiserror::Error)]
pub enum TlsKeyError {
    /// The text has no PEM certificate.
    #[error("not a PEM certificate: {0}")]
    Pem(#[from] pem::Error),
    /// The bytes are not a certificate.
    #[error("not an X.509 certificate: {0}")]
    Certificate(#[from] x509_parser::nom::Err<x509_parser::error::X509Error>),
}

impl TlsKey {
    /// Extracts the key from a DER certificate.
    pub fn from_der(certificate: &[u8]) -> Result<Self, TlsKeyError> {
        Ok(Self(Arc::from(parse(certificate)?.public_key().raw)))
    }

    /// Extracts the key from the first certificate in PEM text.
    pub fn from_pem(text: &[u8]) -> Result<Self, TlsKeyError> {
        Self::from_der(&der_from_pem(text)?)
    }
}

/// Formats the key as `sha256:` followed by the first eight bytes of its hash in hex, which is enough to distinguish
/// keys.
impl fmt::Display for TlsKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("sha256:")?;
        let hash = Sha256::digest(&self.0);
        hash[..8].iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl fmt::Debug for TlsKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "TlsKey({self})")
    }
}

/// Formats a certificate's subject, serial number, expiry and key for logging.
pub(super) fn describe(certificate: &[u8]) -> String {
    match parse(certificate) {
        Ok(parsed) => format!(
            "{} (serial {}, valid until {}, key {})",
            parsed.subject(),
            parsed.raw_serial_as_string(),
            parsed.validity().not_after,
            TlsKey(Arc::from(parsed.public_key().raw))
        ),
        Err(error) => format!("an unparsable certificate ({error})"),
    }
}

/// Like [`describe`], for a PEM certificate.
pub(super) fn describe_pem(text: &[u8]) -> String {
    match der_from_pem(text) {
        Ok(certificate) => describe(&certificate),
        Err(error) => format!("an unparsable certificate ({error})"),
    }
}

/// Returns the expiry time of a certificate in Unix seconds, or `None` if the certificate cannot be parsed.
pub(super) fn valid_until(certificate: &[u8]) -> Option<i64> {
    Some(parse(certificate).ok()?.validity().not_after.timestamp())
}

fn der_from_pem(text: &[u8]) -> Result<CertificateDer<'static>, TlsKeyError> {
    Ok(CertificateDer::from_pem_slice(text)?)
}

fn parse(certificate: &[u8]) -> Result<X509Certificate<'_>, TlsKeyError> {
    Ok(X509Certificate::from_der(certificate)?.1)
}
