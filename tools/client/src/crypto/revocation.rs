//! Certificate revocation lists (RFC 5280 §5).

use std::path::Path;
use std::time::SystemTime;

use configtx::identity::Certificate;
use x509_parser::prelude::{CertificateRevocationList, FromDer as _, X509Certificate};

use super::authority::Authority;
use super::{CryptoError, SubjectSpec, pem_block};

/// A revocation list whose signature has not been verified.
#[derive(Clone, Debug)]
pub struct RevocationList(Vec<u8>);

impl RevocationList {
    /// Parses DER.
    pub fn parse(der: Vec<u8>) -> Option<Self> {
        let is_valid = CertificateRevocationList::from_der(&der).is_ok();
        is_valid.then_some(Self(der))
    }

    /// Parses the first PEM block.
    pub fn from_pem(text: &[u8]) -> Option<Self> {
        Self::parse(pem::parse(text).ok()?.contents().to_vec())
    }

    /// Has the CA in the folder `ca` revoke `certificate`.
    pub fn issue(ca: &Path, certificate: &Certificate, now: SystemTime) -> Result<Self, CryptoError> {
        let authority = Authority::open(ca, &SubjectSpec::default(), now)?;
        match X509Certificate::from_der(certificate.der()) {
            Ok((_, parsed)) if authority.has_issued(&parsed) => Ok(Self(authority.revoke(&parsed, now)?)),
            _ => Err(CryptoError::Authority {
                path: ca.to_owned(),
                reason: "this CA has not issued the certificate",
            }),
        }
    }

    /// Whether the list names the issuer and the serial number of `certificate`.
    pub fn contains(&self, certificate: &Certificate) -> bool {
        let list = CertificateRevocationList::from_der(&self.0);
        let (Ok((_, list)), Ok((_, certificate))) = (list, X509Certificate::from_der(certificate.der()))
        else {
            return false;
        };
        let mut entries = list.iter_revoked_certificates();
        list.issuer().to_string() == certificate.issuer().to_string()
            && entries.any(|entry| *entry.serial() == certificate.serial)
    }

    /// Encodes the list as PEM.
    pub fn to_pem(&self) -> String {
        pem_block("X509 CRL", &self.0)
    }
}
