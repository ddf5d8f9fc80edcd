//! Verification of client certificates (`docs/spec/dropin.md` §1.2).

use ordain_tls::{Authorities, SignatureVerifier};
use rustls::client::danger::HandshakeSignatureValid;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};

use super::roots::Roots;

/// A listener's policy for client certificates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientCertificates {
    /// A certificate is optional and is not verified. The handshake still proves that the client holds the
    /// certificate's private key.
    Unverified,
    /// A certificate is optional, but verified if presented.
    VerifiedIfShown,
    Required,
}

#[derive(Debug)]
pub(super) struct Verifier {
    clients: ClientCertificates,
    /// `None` if certificates are not verified.
    authorities: Option<Authorities>,
    /// False if any CA comes from a channel. An organisation could otherwise make every handshake fail, with
    /// subjects that are too large or that a client cannot parse.
    sends_hints: bool,
    signatures: SignatureVerifier,
}

impl Verifier {
    pub(super) fn new(clients: ClientCertificates, roots: &Roots) -> Self {
        let verifies = clients != ClientCertificates::Unverified;
        Self {
            clients,
            authorities: verifies.then(|| roots.authorities()),
            sends_hints: roots.from_channels.is_empty(),
            signatures: SignatureVerifier::default(),
        }
    }
}

impl ClientCertVerifier for Verifier {
    fn client_auth_mandatory(&self) -> bool {
        self.clients == ClientCertificates::Required
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        match &self.authorities {
            Some(authorities) if self.sends_hints => authorities.subjects(),
            _ => &[],
        }
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        if let Some(cas) = &self.authorities {
            cas.check_client(end_entity, intermediates, now)?;
        }
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.signatures.verify_tls12(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.signatures.verify_tls13(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.signatures.schemes()
    }
}
