//! Validates the TLS certificates of consenters against the TLS CAs of organisations.

mod handshake;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::SystemTime;

use super::Dialect;
use super::certificate::{Certificate, CertificateError};
use super::chain::{Chain, ChainError, LinkFault, Pool, ValidationTime};
use super::extensions::Usage;
use super::msp::Msp;

const USAGES: &[Usage] = &[Usage::ClientAuth, Usage::ServerAuth];

/// Maximum total size of the CAs that handshakes use from one organisation. This is about 700 CAs with RSA-4096 keys.
const CA_BYTES_MAX: usize = 1 << 20;
/// Maximum number of CAs with one subject that handshakes use from one organisation. A handshake may have to try them
/// all. An organisation needs two while it replaces a CA.
const CAS_PER_SUBJECT_MAX: usize = 16;

/// TLS roots and intermediates of several organisations. Each organisation is searched separately, so its CAs cannot
/// use up the search limit for another organisation's certificate.
#[derive(Debug, Default)]
pub struct TlsAuthorities(Vec<Pool>);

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

    /// Ranks the errors from different CAs for one certificate. The highest rank best explains the rejection.
    pub fn relevance(&self) -> u8 {
        match self {
            Self::Chain(error) => relevance(error),
            _ => u8::MAX,
        }
    }
}

/// An expired issuer ranks first, because intake tolerates it and another organisation must not be able to hide it.
fn relevance(error: &ChainError) -> u8 {
    let ChainError::UnknownAuthority { fault, .. } = error else {
        return 2;
    };
    match fault {
        None => 0,
        Some(LinkFault::NotSigned | LinkFault::Search) => 1,
        Some(LinkFault::OutsideValidity) => 3,
        Some(_) => 2,
    }
}

/// Selects the CAs that handshakes use from one organisation's list.
pub(super) fn within_limits<'a>(
    cas: impl Iterator<Item = &'a Arc<Certificate>>,
) -> impl Iterator<Item = &'a Arc<Certificate>> {
    let mut bytes = 0;
    let mut counts = BTreeMap::new();
    let fitting = cas.take_while(move |ca| {
        bytes += ca.der().len();
        bytes <= CA_BYTES_MAX
    });
    fitting.filter(move |&ca| {
        let count = counts.entry(ca.raw_subject()).or_insert(0);
        *count += 1;
        *count <= CAS_PER_SUBJECT_MAX
    })
}

impl TlsAuthorities {
    /// Collects the TLS roots and intermediates of all `msps`.
    pub fn new<'a>(msps: impl IntoIterator<Item = &'a Msp>) -> Self {
        let pool = |msp: &Msp| Pool::new(msp.tls_roots(), msp.tls_intermediates());
        Self(msps.into_iter().map(pool).collect())
    }

    /// Succeeds if `chains` succeeds with the CAs of any organisation.
    fn search(&self, chains: impl Fn(&Pool) -> Result<Vec<Chain>, ChainError>) -> Result<(), ChainError> {
        let mut errors = Vec::new();
        for pool in &self.0 {
            match chains(pool) {
                Ok(_) => return Ok(()),
                Err(error) => errors.push(error),
            }
        }
        match errors.into_iter().max_by_key(relevance) {
            Some(error) => Err(error),
            None => chains(&Pool::default()).map(drop),
        }
    }

    /// Returns the error if only one dialect finds a chain for `certificate`, at the start or the end of its validity.
    pub fn dissent(&self, certificate: &Arc<Certificate>) -> Option<(Dialect, ChainError)> {
        let times = <[i64; 2]>::from(certificate.validity()).map(ValidationTime::seconds);
        times.into_iter().find_map(|at| {
            Dialect::dissent(|dialect| self.search(|pool| pool.chains(certificate, at, USAGES, dialect)))
        })
    }

    /// Checks that a PEM certificate and its chain are valid at `now` for a TLS client or server.
    pub fn check(&self, pem: &[u8], now: SystemTime) -> Result<Arc<Certificate>, TlsCertificateError> {
        let certificate = Arc::new(Certificate::from_pem(pem)?);
        let found = Dialect::either(|dialect| {
            self.search(|pool| pool.chains(&certificate, now.into(), USAGES, dialect))
        });
        match found {
            Ok(()) => Ok(certificate),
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
