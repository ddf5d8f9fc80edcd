//! TLS for outgoing cluster connections: the client certificate and server verification.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ordain_tls::{Authorities, ServerInspector, ShiftedClock};
use parking_lot::Mutex;
use rustls::client::Resumption;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{CertificateError, ClientConfig, Error};

use super::tls_key::{TlsKey, describe};

/// How a peer's server certificate is verified, in addition to its name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ServerCheck {
    /// The certificate must have this public key and be issued by a CA that this node trusts.
    Key(TlsKey),
    /// The certificate must be issued by one of these PEM-encoded CAs.
    Authorities(Bytes),
}

/// TLS settings for outgoing connections.
#[derive(Debug)]
pub(super) struct ClientTls {
    /// This node's certificate and key.
    own_certificate: Arc<CertifiedKey>,
    authorities: Authorities,
    time_shift: Duration,
}

impl ClientTls {
    pub(super) fn new(own_certificate: Arc<CertifiedKey>, cas: Authorities, time_shift: Duration) -> Self {
        Self {
            own_certificate,
            authorities: cas,
            time_shift,
        }
    }

    /// This node's own certificate in DER.
    pub(super) fn certificate(&self) -> &[u8] {
        self.own_certificate.cert.first().map_or(&[], AsRef::as_ref)
    }

    /// Returns whether `self` and `other` present the same certificate.
    pub(super) fn has_same_certificate(&self, other: &Self) -> bool {
        self.own_certificate.cert == other.own_certificate.cert
    }

    /// Returns the client config for `server`, and the verifier that records its certificate.
    pub(super) fn expecting(
        &self,
        server: &ServerCheck,
    ) -> Result<(Arc<ClientConfig>, Arc<PinnedKeyVerifier>), Error> {
        let (key, cas) = match server {
            ServerCheck::Key(key) => (Some(key.clone()), self.authorities.clone()),
            ServerCheck::Authorities(pem) => {
                let trusted: Vec<_> = CertificateDer::pem_slice_iter(pem).flatten().collect();
                (None, Authorities::new(&trusted))
            }
        };
        let presented = Arc::new(PinnedKeyVerifier {
            key,
            certificate: Mutex::new(None),
        });
        let cas = cas.inspected_by(Arc::clone(&presented) as _);
        let clock = Arc::new(ShiftedClock(self.time_shift));
        let mut config = ClientConfig::builder_with_details(ordain_tls::provider(), clock)
            .with_safe_default_protocol_versions()?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(cas))
            .with_client_cert_resolver(Arc::new(SingleCertAndKey::from(Arc::clone(
                &self.own_certificate,
            ))));
        config.alpn_protocols = vec![b"h2".to_vec()];
        // A resumed session would skip the key check.
        config.resumption = Resumption::disabled();
        Ok((Arc::new(config), presented))
    }
}

/// Records the server's certificate and requires the expected public key.
#[derive(Debug)]
pub(super) struct PinnedKeyVerifier {
    /// `None` accepts any key certified by the CAs.
    key: Option<TlsKey>,
    certificate: Mutex<Option<CertificateDer<'static>>>,
}

impl PinnedKeyVerifier {
    /// Returns the server's DER certificate, once it has been presented.
    pub(super) fn certificate(&self) -> Option<CertificateDer<'static>> {
        self.certificate.lock().clone()
    }

    /// Returns the expected key if the server presented a different key.
    pub(super) fn missed_key(&self) -> Option<&TlsKey> {
        let certificate = self.certificate.lock();
        let is_other = certificate.as_ref().is_some_and(|shown| !self.is_expected(shown));
        self.key.as_ref().filter(|_| is_other)
    }

    /// Describes the server's certificate for error messages.
    pub(super) fn describe(&self) -> String {
        match &*self.certificate.lock() {
            Some(certificate) => describe(certificate),
            None => "none".to_owned(),
        }
    }

    fn is_expected(&self, certificate: &CertificateDer<'_>) -> bool {
        let has = |key: &TlsKey| TlsKey::from_der(certificate).is_ok_and(|shown| shown == *key);
        self.key.as_ref().is_none_or(has)
    }
}

impl ServerInspector for PinnedKeyVerifier {
    fn inspect(&self, certificate: &CertificateDer<'_>, verdict: Result<(), Error>) -> Result<(), Error> {
        *self.certificate.lock() = Some(certificate.clone().into_owned());
        verdict?;
        if !self.is_expected(certificate) {
            return Err(CertificateError::ApplicationVerificationFailure.into());
        }
        Ok(())
    }
}
