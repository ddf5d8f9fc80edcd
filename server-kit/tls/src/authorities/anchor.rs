//! Verifies a certificate against one trusted certificate.
//!
//! `webpki`, the TLS library's verifier, rejects two kinds of certificates that Go's standard library accepts. Most
//! other software on a network is written in Go, so these are accepted here as well:
//!
//! - a directly trusted certificate, which `openssl req -x509` creates for a node without a CA;
//! - certificates of X.509 version 1, which `openssl x509 -req` creates without an extension file.
//!
//! `webpki` treats every trusted certificate as an issuer, even if the certificate is not a CA. Non-CA certificates are
//! therefore not passed to `webpki`, so that their owners cannot issue further certificates.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use identity::{Certificate, ChainError, TlsAuthorities, TlsCertificateError, Usage};
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{CertificateError, Error, OtherError, RootCertStore};

/// A trusted certificate, parsed for both verifiers.
#[derive(Debug)]
pub(super) struct Anchor {
    /// Empty if the certificate is not a CA.
    store: Arc<RootCertStore>,
    provider: Arc<CryptoProvider>,
    as_in_go: TlsAuthorities,
}

/// The errors of both verifiers.
pub(super) struct Rejection {
    refusal: Error,
    reason: TlsCertificateError,
}

impl Anchor {
    /// Without a certificate, the anchor rejects every peer.
    pub(super) fn new(trusted: Option<&CertificateDer<'_>>) -> Self {
        let mut store = RootCertStore::empty();
        store.add_parsable_certificates(trusted.filter(|certificate| may_issue(certificate)).cloned());
        Self {
            store: Arc::new(store),
            provider: Arc::new(aws_lc_rs::default_provider()),
            as_in_go: TlsAuthorities::from_roots(trusted.map(AsRef::as_ref)),
        }
    }

    /// Verifies the chain, but not the server's name.
    pub(super) fn check(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        usage: Usage,
        now: UnixTime,
    ) -> Result<(), Box<Rejection>> {
        let Err(refusal) = self.check_with_webpki(certificate, intermediates, usage, now) else {
            return Ok(());
        };
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(now.as_secs());
        let intermediates = intermediates.iter().map(AsRef::as_ref);
        let result = self
            .as_in_go
            .check_presented(certificate, intermediates, usage, now);
        result.map_err(|reason| Box::new(Rejection { refusal, reason }))
    }

    fn check_with_webpki(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        usage: Usage,
        now: UnixTime,
    ) -> Result<(), Error> {
        if usage == Usage::ServerAuth {
            let parsed = ParsedCertificate::try_from(certificate)?;
            let algorithms = self.provider.signature_verification_algorithms.all;
            return verify_server_cert_signed_by_trust_anchor(
                &parsed,
                &self.store,
                intermediates,
                now,
                algorithms,
            );
        }
        let builder =
            WebPkiClientVerifier::builder_with_provider(Arc::clone(&self.store), Arc::clone(&self.provider));
        // The builder fails only if the store is empty.
        let verifier = builder.build().map_err(|_| unknown_issuer())?;
        verifier
            .verify_client_cert(certificate, intermediates, now)
            .map(drop)
    }
}

impl Rejection {
    pub(super) fn relevance(&self) -> u8 {
        self.reason.relevance()
    }

    pub(super) fn into_error(self) -> Error {
        most_precise(self.refusal, self.reason)
    }
}

fn unknown_issuer() -> Error {
    CertificateError::UnknownIssuer.into()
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
