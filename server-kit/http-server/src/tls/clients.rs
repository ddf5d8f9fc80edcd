//! Verification of client certificates (`docs/spec/dropin.md` §1.2).

use identity::Certificate;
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
    /// Listed client certificates that also admit their renewals.
    renewable: Vec<Certificate>,
}

impl Verifier {
    pub(super) fn new(clients: ClientCertificates, roots: &Roots) -> Self {
        let verifies = clients != ClientCertificates::Unverified;
        Self {
            clients,
            authorities: verifies.then(|| roots.authorities()),
            sends_hints: roots.from_channels.is_empty(),
            signatures: SignatureVerifier::default(),
            renewable: Vec::new(),
        }
    }

    /// Lets a listed client use a renewed certificate before the listener's files are updated. That grants nothing,
    /// because the holder of the key could present the listed certificate.
    pub(super) fn admitting_renewals(mut self, roots: &Roots) -> Self {
        self.renewable = roots.clients().collect();
        // Go withholds a certificate unless a hint names its issuer.
        self.sends_hints &= self.renewable.is_empty();
        self
    }

    fn is_renewal(&self, presented: &CertificateDer<'_>, now: UnixTime) -> bool {
        let is_valid = |der: &[u8]| {
            let der = [CertificateDer::from(der)];
            Authorities::new(&der).check_client(&der[0], &[], now).is_ok()
        };
        Certificate::from_der(presented).is_ok_and(|new| {
            self.renewable.iter().any(|listed| {
                listed.public_key() == new.public_key()
                    && listed.subject() == new.subject()
                    && is_valid(listed.der())
                    && is_valid(presented)
            })
        })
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
        if let Some(cas) = &self.authorities
            && let Err(refusal) = cas.check_client(end_entity, intermediates, now)
            && (self.renewable.is_empty() || !self.is_renewal(end_entity, now))
        {
            return Err(refusal);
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
