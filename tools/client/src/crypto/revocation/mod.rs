//! Certificate revocation lists (RFC 5280 §5).

mod entries;
#[cfg(test)]
mod tests;

use std::path::Path;
use std::time::SystemTime;

use identity::Certificate;
use x509_parser::prelude::{
    CertificateRevocationList, FromDer as _, ParsedExtension, X509Certificate, X509Extension,
};

use super::authority::Authority;
use super::{CryptoError, SubjectSpec, pem_block};
pub(crate) use entries::{Entries, Serials, quote};
pub use entries::{merge, omissions};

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
        // A replaced CA may have had the same name, and the same serial numbers.
        let key_ids = authority_key_id(list.extensions()).zip(authority_key_id(certificate.extensions()));
        list.issuer().to_string() == certificate.issuer().to_string()
            && key_ids.is_none_or(|(one, other)| one == other)
            && entries.any(|entry| *entry.serial() == certificate.serial)
    }

    /// Describes why the list would have the opposite of its intended effect.
    pub fn inversion(&self) -> Option<String> {
        Entries::read(&self.0)?.inversion()
    }

    /// Encodes the list as PEM.
    pub fn to_pem(&self) -> String {
        pem_block("X509 CRL", &self.0)
    }
}

pub(super) fn authority_key_id<'a>(extensions: &'a [X509Extension<'_>]) -> Option<&'a [u8]> {
    extensions
        .iter()
        .find_map(|extension| match extension.parsed_extension() {
            ParsedExtension::AuthorityKeyIdentifier(ca) => Some(ca.key_identifier.as_ref()?.0),
            _ => None,
        })
}
