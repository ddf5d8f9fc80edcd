//! Identifies clients by values that no other client can copy.

use protos::hash::Sha256;
use x509_parser::prelude::{FromDer as _, X509Certificate};

use super::shares::Key;

/// A client, identified by its certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Client {
    /// Hash of the public key, whose private key the client has used in the handshake.
    pub key: Key,
    /// Identifies the organisations whose CAs verify the certificate.
    pub organisation: Key,
}

impl Client {
    /// Takes the DER certificate. If it cannot be parsed, the whole certificate stands for its key.
    pub fn new(certificate: &[u8], organisation: Key) -> Self {
        let parsed = X509Certificate::from_der(certificate);
        let key = parsed.map_or(certificate, |(_, parsed)| parsed.tbs_certificate.subject_pki.raw);
        Self {
            key: Sha256::digest(key),
            organisation,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tls::testing::{Authority, Pair};

    #[test]
    fn only_a_new_key_makes_a_new_client() {
        let ca = Authority::new("one");
        let client = |pair: &Pair| Client::new(&pair.der(), [1; 32]);
        let first = ca.issue("c");
        assert_eq!(client(&first), client(&ca.renew("renamed", &first)));
        assert_ne!(client(&first), client(&ca.issue("c")));
    }
}
