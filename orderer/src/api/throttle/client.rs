//! Identifies clients and their organisations by the key identifiers in their TLS certificates.

use protos::hash::Sha256;
use x509_parser::prelude::{FromDer as _, ParsedExtension, X509Certificate};

use super::shares::Key;

/// A client, identified by its certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Client {
    /// Hash of the subject key identifier, or of the public key if the certificate has no such identifier.
    pub key: Key,
    /// Hash of the authority key identifier, or of the issuer name if there is none.
    pub organisation: Key,
}

impl Client {
    /// Identifies the client from its DER certificate. Returns `None` if parsing fails.
    pub fn from_certificate(der: &[u8]) -> Option<Self> {
        let (_, certificate) = X509Certificate::from_der(der).ok()?;
        let mut subject = certificate.public_key().raw;
        let mut issuer = certificate.issuer().as_raw();
        for extension in certificate.extensions() {
            match extension.parsed_extension() {
                ParsedExtension::SubjectKeyIdentifier(identifier) => subject = identifier.0,
                ParsedExtension::AuthorityKeyIdentifier(ca) => {
                    issuer = ca.key_identifier.as_ref().map_or(issuer, |key| key.0);
                }
                _ => {}
            }
        }
        Some(Self {
            key: Sha256::digest(subject),
            organisation: Sha256::digest(issuer),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tls::testing::Authority;

    #[test]
    fn rekeyed_certificate_is_new_client_in_same_organisation() {
        let (one, other) = (Authority::new("one"), Authority::new("other"));
        let of = |ca: &Authority| Client::from_certificate(&ca.issue("c").der()).expect("a client");
        let (first, second, foreign) = (of(&one), of(&one), of(&other));
        assert_ne!(first.key, second.key);
        assert_eq!(first.organisation, second.organisation);
        assert_ne!(first.organisation, foreign.organisation);
        assert_eq!(Client::from_certificate(b"no certificate"), None);
    }
}
