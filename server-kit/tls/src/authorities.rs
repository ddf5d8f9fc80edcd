//! Certificate verification rules for clients and servers in a TLS handshake.
//!
//! `webpki`, the TLS library's verifier, rejects two kinds of certificates that Go's standard library accepts. Most
//! other software on a network is written in Go, so these are accepted here as well:
//!
//! - a directly trusted certificate, which `openssl req -x509` creates for a node without a CA;
//! - certificates of X.509 version 1, which `openssl x509 -req` creates without an extension file.
//!
//! `webpki` treats every trusted certificate as an issuer, even if the certificate is not a CA. Non-CA certificates are
//! therefore not passed to `webpki`, so that their owners cannot issue further certificates.

use std::fmt::Debug;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use configtx::identity::{Certificate, ChainError, TlsAuthorities, TlsCertificateError, Usage};
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, OtherError, RootCertStore,
    SignatureScheme,
};

use super::names::check_name;
use super::signature::SignatureVerifier;

/// A set of trusted certificates for verifying peers. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Authorities {
    /// The verifier for server certificates, or `None` if no trusted certificate is a CA.
    servers: Option<Arc<WebPkiServerVerifier>>,
    /// The verifier for client certificates, or `None` if no trusted certificate is a CA.
    clients: Option<Arc<dyn ClientCertVerifier>>,
    as_in_go: Arc<TlsAuthorities>,
    pub(crate) trusted: Arc<[CertificateDer<'static>]>,
    subjects: Arc<[DistinguishedName]>,
    signatures: SignatureVerifier,
    inspector: Option<Arc<dyn ServerInspector>>,
}

/// A hook that can override the verification of a server's certificate.
pub trait ServerInspector: Debug + Send + Sync {
    /// `verdict` is the verification result for `certificate` and the dialled name; the return value replaces it.
    fn inspect(&self, certificate: &CertificateDer<'_>, verdict: Result<(), Error>) -> Result<(), Error>;
}

impl Authorities {
    /// Trusts these certificates. Invalid certificates are [not used](check_authority) as CAs.
    pub fn new(trusted: &[CertificateDer<'_>]) -> Self {
        let provider = Arc::new(aws_lc_rs::default_provider());
        let subjects = store(trusted.iter()).subjects();
        let roots = Arc::new(store(trusted.iter().filter(|certificate| may_issue(certificate))));
        let servers = WebPkiServerVerifier::builder_with_provider(Arc::clone(&roots), Arc::clone(&provider));
        let clients = WebPkiClientVerifier::builder_with_provider(roots, Arc::clone(&provider));
        Self {
            // Both builders fail only if there are no roots.
            servers: servers.build().ok(),
            clients: clients.build().ok(),
            as_in_go: Arc::new(TlsAuthorities::from_roots(trusted.iter().map(AsRef::as_ref))),
            trusted: trusted.iter().map(|der| der.clone().into_owned()).collect(),
            subjects: subjects.into(),
            signatures: SignatureVerifier::default(),
            inspector: None,
        }
    }

    /// Returns a copy in which `inspector` has the final decision on server certificates.
    #[must_use]
    pub fn inspected_by(&self, inspector: Arc<dyn ServerInspector>) -> Self {
        Self {
            inspector: Some(inspector),
            ..self.clone()
        }
    }

    /// Verifies the certificate of a server that was dialled as `name`.
    pub fn check_server(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        now: UnixTime,
    ) -> Result<(), Error> {
        let verifier = self.servers.as_ref().ok_or_else(unknown_issuer);
        let result = verifier
            .and_then(|verifier| verifier.verify_server_cert(certificate, intermediates, name, &[], now));
        let Err(refusal) = result else {
            return Ok(());
        };
        self.check_as_in_go(certificate, intermediates, Usage::ServerAuth, now, refusal)?;
        check_name(certificate, name)
    }

    /// Verifies the certificate of a client.
    pub fn check_client(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        let verifier = self.clients.as_ref().ok_or_else(unknown_issuer);
        let result =
            verifier.and_then(|verifier| verifier.verify_client_cert(certificate, intermediates, now));
        let Err(refusal) = result else {
            return Ok(());
        };
        self.check_as_in_go(certificate, intermediates, Usage::ClientAuth, now, refusal)
    }

    /// Returns the CA subjects that a server sends to clients, which use them to select a certificate.
    pub fn subjects(&self) -> &[DistinguishedName] {
        &self.subjects
    }

    fn check_as_in_go(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        usage: Usage,
        now: UnixTime,
        refusal: Error,
    ) -> Result<(), Error> {
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(now.as_secs());
        let intermediates = intermediates.iter().map(AsRef::as_ref);
        let result = self
            .as_in_go
            .check_presented(certificate, intermediates, usage, now);
        result.map_err(|reason| most_precise(refusal, reason))
    }
}

/// Checks whether a certificate is usable as a CA.
pub fn check_authority(certificate: &CertificateDer<'_>) -> Result<(), Error> {
    RootCertStore::empty().add(certificate.clone())
}

fn unknown_issuer() -> Error {
    CertificateError::UnknownIssuer.into()
}

/// Builds a root store from the valid certificates.
fn store<'a, 'b: 'a>(certificates: impl Iterator<Item = &'a CertificateDer<'b>>) -> RootCertStore {
    let mut store = RootCertStore::empty();
    for certificate in certificates {
        let _ = store.add(certificate.clone());
    }
    store
}

/// Returns true if a trusted certificate may issue others. If the certificate cannot be parsed, the decision is left to
/// `webpki`.
fn may_issue(certificate: &CertificateDer<'_>) -> bool {
    Certificate::from_der(certificate).map_or(true, |certificate| certificate.may_issue())
}

/// Returns the more precise of the two errors. The library derives the TLS alert from it.
fn most_precise(refusal: Error, reason: TlsCertificateError) -> Error {
    use CertificateError::{ExpiredContext, InvalidPurposeContext, NotValidYetContext};
    let has_details = matches!(
        refusal,
        Error::InvalidCertificate(
            ExpiredContext { .. } | NotValidYetContext { .. } | InvalidPurposeContext { .. }
        )
    );
    match reason {
        TlsCertificateError::Chain(ChainError::UnknownAuthority { fault: None, .. }) => unknown_issuer(),
        TlsCertificateError::Chain(ChainError::OutsideValidity { .. } | ChainError::Usage { .. })
            if has_details =>
        {
            refusal
        }
        TlsCertificateError::Chain(ChainError::OutsideValidity { .. }) => CertificateError::Expired.into(),
        TlsCertificateError::Chain(_) => CertificateError::Other(OtherError(Arc::new(reason))).into(),
        _ => refusal,
    }
}

impl ServerCertVerifier for Authorities {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let verdict = self.check_server(end_entity, intermediates, server_name, now);
        match &self.inspector {
            Some(inspector) => inspector.inspect(end_entity, verdict)?,
            None => verdict?,
        }
        Ok(ServerCertVerified::assertion())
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
