//! Validates the TLS certificates of consenters against the TLS CAs of organisations.

mod handshake;

use std::sync::Arc;
use std::time::SystemTime;

use super::Dialect;
use super::certificate::{Certificate, CertificateError};
use super::chain::{ChainError, Pool, ValidationTime};
use super::extensions::Usage;
use super::msp::Msp;

const USAGES: &[Usage] = &[Usage::ClientAuth, Usage::ServerAuth];

/// TLS roots and intermediates of several organisations.
#[derive(Debug, Default)]
pub struct TlsAuthorities(Pool);

/// An error from validating a TLS certificate.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TlsCertificateError {
    #[error("TLS certificate: {0}")]
    Certificate(#[from] CertificateError),
    /// The certificate has expired. Its chain was not checked.
    #[error("TLS certificate {subject} has expired")]
    Expired { subject: String },
    /// The certificate is not yet valid. Its chain was not checked.
    #[error("TLS certificate {subject} is not yet valid")]
    NotYetValid { subject: String },
    /// The certificate has no chain to a root that allows TLS client or server use.
    #[error("TLS certificate: {0}")]
    Chain(ChainError),
}

impl TlsCertificateError {
    /// Returns true if only the certificate's own validity period is wrong, which is tolerated for existing consenters
    /// (`docs/spec/rules.md` §8.3).
    pub fn is_validity(&self) -> bool {
        matches!(self, Self::Expired { .. } | Self::NotYetValid { .. })
    }
}

impl TlsAuthorities {
    /// Collects the TLS roots and intermediates of all `msps`.
    pub fn new<'a>(msps: impl IntoIterator<Item = &'a Msp>) -> Self {
        let mut pool = Pool::default();
        for msp in msps {
            for root in msp.tls_roots() {
                pool.add_root(root.clone());
            }
            for intermediate in msp.tls_intermediates() {
                pool.add_intermediate(intermediate.clone());
            }
        }
        Self(pool)
    }

    /// Returns the error if only one dialect finds a chain for `certificate`, at the start or the end of its validity.
    pub(crate) fn dissent(&self, certificate: &Arc<Certificate>) -> Option<(Dialect, ChainError)> {
        let times = <[i64; 2]>::from(certificate.validity()).map(ValidationTime::seconds);
        times
            .into_iter()
            .find_map(|at| Dialect::dissent(|dialect| self.0.chains(certificate, at, USAGES, dialect)))
    }

    /// Checks that a PEM certificate and its chain are valid at `now` for a TLS client or server.
    pub fn check(&self, pem: &[u8], now: SystemTime) -> Result<Arc<Certificate>, TlsCertificateError> {
        let certificate = Arc::new(Certificate::from_pem(pem)?);
        let found = Dialect::either(|dialect| self.0.chains(&certificate, now.into(), USAGES, dialect));
        match found {
            Ok(_) => Ok(certificate),
            Err(ChainError::OutsideValidity { subject }) if now < certificate.valid_from() => {
                Err(TlsCertificateError::NotYetValid { subject })
            }
            Err(ChainError::OutsideValidity { subject }) => Err(TlsCertificateError::Expired { subject }),
            Err(source) => Err(TlsCertificateError::Chain(source)),
        }
    }
}

#[cfg(test)]
mod tests;
