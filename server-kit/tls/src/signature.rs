//! Verifies the signatures by which both sides of a TLS handshake prove that they hold the keys of their certificates.

use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::{
    WebPkiSupportedAlgorithms, aws_lc_rs, verify_tls12_signature, verify_tls13_signature_with_raw_key,
};
use rustls::pki_types::{CertificateDer, SubjectPublicKeyInfoDer};
use rustls::{CertificateError, DigitallySignedStruct, Error, SignatureScheme};
use x509_parser::prelude::{FromDer as _, X509Certificate};

/// Verifies handshake signatures against the key in a certificate of any X.509 version.
#[derive(Clone, Copy, Debug)]
pub struct SignatureVerifier(WebPkiSupportedAlgorithms);

impl Default for SignatureVerifier {
    fn default() -> Self {
        Self(aws_lc_rs::default_provider().signature_verification_algorithms)
    }
}

impl SignatureVerifier {
    /// The signature schemes that the other side may use.
    pub fn schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_schemes()
    }

    /// Verifies a TLS 1.2 handshake signature.
    pub fn verify_tls12(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        // A TLS 1.2 scheme does not specify the curve, so several curves may have to be tried. Only
        // `verify_tls12_signature` tries them, but it rejects certificates older than version 3.
        verify_tls12_signature(message, certificate, signature, &self.0).or_else(|refusal| {
            self.verify_tls13(message, certificate, signature)
                .map_err(|_| refusal)
        })
    }

    /// Verifies a TLS 1.3 handshake signature.
    pub fn verify_tls13(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let (_, parsed) =
            X509Certificate::from_der(certificate).map_err(|_| CertificateError::BadEncoding)?;
        let key = SubjectPublicKeyInfoDer::from(parsed.public_key().raw);
        verify_tls13_signature_with_raw_key(message, &key, signature, &self.0)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use rcgen::{CertificateParams, KeyPair, PKCS_ECDSA_P256_SHA256, PKCS_ED25519, PKCS_RSA_SHA256};
    use rustls::pki_types::PrivateKeyDer;
    use rustls::sign::{CertifiedKey, SingleCertAndKey};
    use rustls::version::{TLS12, TLS13};
    use rustls::{ClientConfig, ClientConnection, ServerConfig, ServerConnection, SupportedProtocolVersion};

    use super::*;
    use crate::{Authorities, ServerInspector, server_name};

    /// Accepts every certificate.
    #[derive(Debug)]
    struct Lenient;

    impl ServerInspector for Lenient {
        fn inspect(
            &self,
            _certificate: &CertificateDer<'_>,
            _verdict: Result<(), Error>,
        ) -> Result<(), Error> {
            Ok(())
        }
    }

    /// Performs a handshake with a server that presents `certificate` and signs with `key`.
    fn handshake(
        version: &'static SupportedProtocolVersion,
        certificate: &CertificateDer<'static>,
        key: &KeyPair,
        cas: Authorities,
    ) -> Result<(), Error> {
        let provider = Arc::new(aws_lc_rs::default_provider());
        let key = PrivateKeyDer::try_from(key.serialize_der()).unwrap();
        let key = provider.key_provider.load_private_key(key).unwrap();
        let shown = CertifiedKey::new(vec![certificate.clone()], key);
        let server = ServerConfig::builder_with_provider(Arc::clone(&provider))
            .with_protocol_versions(&[version])?
            .with_no_client_auth()
            .with_cert_resolver(Arc::new(SingleCertAndKey::from(shown)));
        let client = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&[version])?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(cas))
            .with_no_client_auth();
        let mut server = ServerConnection::new(Arc::new(server))?;
        let mut client = ClientConnection::new(Arc::new(client), server_name("localhost").unwrap())?;
        while client.is_handshaking() {
            let mut sent = Vec::new();
            client.write_tls(&mut sent).unwrap();
            server.read_tls(&mut sent.as_slice()).unwrap();
            server.process_new_packets()?;
            sent.clear();
            server.write_tls(&mut sent).unwrap();
            client.read_tls(&mut sent.as_slice()).unwrap();
            client.process_new_packets()?;
        }
        Ok(())
    }

    #[test]
    fn inspector_cannot_bypass_proof_of_key_possession() {
        let bad_signature = Err(Error::InvalidCertificate(CertificateError::BadSignature));
        for algorithm in [&PKCS_ED25519, &PKCS_ECDSA_P256_SHA256, &PKCS_RSA_SHA256] {
            let [own, other] = [(); 2].map(|()| KeyPair::generate_for(algorithm).unwrap());
            let params = CertificateParams::new(["localhost".to_owned()]).unwrap();
            let certificate = params.self_signed(&own).unwrap().der().clone();
            let strict = Authorities::new(std::slice::from_ref(&certificate));
            let lenient = Authorities::new(&[]).inspected_by(Arc::new(Lenient));
            for version in [&TLS12, &TLS13] {
                for cas in [&strict, &lenient] {
                    let connect = |key| handshake(version, &certificate, key, cas.clone());
                    assert_eq!(connect(&own), Ok(()), "{algorithm:?} {version:?}");
                    assert_eq!(connect(&other), bad_signature, "{algorithm:?} {version:?}");
                }
            }
        }
    }
}
