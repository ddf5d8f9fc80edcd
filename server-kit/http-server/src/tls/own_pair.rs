//! In-memory copies of this process's certificates and private keys.
//!
//! Other nodes may identify this process by its public key. In that case, a new key in the files takes effect only on
//! restart or with [`OwnPair::switch_to`], so that the new key can be announced first.

use std::sync::Arc;

use arc_swap::ArcSwap;
use ordain_tls::expiry::{ExpiringCertificate, Role};
use parking_lot::Mutex;
use rustls::pki_types::CertificateDer;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use settings::{CertificatePair, ServerTls};
use x509_parser::certificate::X509Certificate;
use x509_parser::prelude::FromDer as _;
use x509_parser::x509::X509Version;

use super::{TlsError, files};

/// Explains why servers cannot use an X.509 version 1 certificate.
const OLDER_VERSION: &str = "the certificate is X.509 version 1, which has no subjectAltName, so clients and other orderers reject it. \
     Reissue it for the same key with the server's host names. To create a version 3 certificate, run openssl \
     x509 -req with -extfile FILE, where FILE contains subjectAltName = DNS:HOST";

/// A certificate with its key.
#[derive(Debug)]
pub struct OwnPair {
    files: CertificatePair,
    /// The reason why a new key requires a restart, or `None` if it does not.
    known_by_key: Option<&'static str>,
    shown: ArcSwap<CertifiedKey>,
    /// The certificate on disk, if it takes effect only after a restart.
    waiting: Mutex<Option<CertificateDer<'static>>>,
}

impl OwnPair {
    /// Loads a pair. If `known_by_key` has a reason, a new key requires a restart.
    pub fn read(files: CertificatePair, known_by_key: Option<&'static str>) -> Result<Self, TlsError> {
        Ok(Self {
            shown: ArcSwap::from_pointee(certified(&files)?),
            files,
            known_by_key,
            waiting: Mutex::default(),
        })
    }

    /// Loads a listener's certificate and key. The key may change on reload.
    pub fn for_listener(tls: &ServerTls) -> Result<Self, TlsError> {
        Self::read(tls.pair(), None)
    }

    /// Loads a pair whose key identifies this node to others. A new key requires a restart, and `reason` is logged.
    pub fn known_by_key(files: CertificatePair, reason: &'static str) -> Result<Self, TlsError> {
        Self::read(files, Some(reason))
    }

    /// Returns the certificate and key currently in use.
    pub fn shown(&self) -> Arc<CertifiedKey> {
        self.shown.load_full()
    }

    /// The certificate in use, in DER.
    pub fn certificate(&self) -> CertificateDer<'static> {
        // A pair always has a certificate.
        let shown = self.shown.load();
        shown.cert.first().cloned().unwrap_or_else(|| Vec::new().into())
    }

    /// Lists the certificate in use, and the CAs that are presented with it.
    pub fn certificates(&self, role: Role) -> Vec<ExpiringCertificate> {
        let (shown, file) = (self.shown(), self.files.certificate.display());
        let roles = std::iter::once(role).chain(std::iter::repeat(Role::Authority));
        roles
            .zip(&shown.cert)
            .filter_map(|(role, der)| ExpiringCertificate::from_der(role, file.to_string(), der))
            .collect()
    }

    pub fn files(&self) -> &CertificatePair {
        &self.files
    }

    /// Returns the pair on disk if it has a new key that [`renew`](Self::renew) would not use.
    pub fn pending(&self) -> Result<Option<Arc<CertifiedKey>>, TlsError> {
        if self.known_by_key.is_none() {
            return Ok(None);
        }
        let found = certified(&self.files)?;
        Ok((!self.has_same_key(&found)).then(|| Arc::new(found)))
    }

    /// Uses a [pending](Self::pending) pair for new connections.
    pub fn switch_to(&self, pending: Arc<CertifiedKey>) {
        let mut waiting = self.waiting.lock();
        self.shown.store(pending);
        *waiting = None;
    }

    fn has_same_key(&self, other: &CertifiedKey) -> bool {
        other.key.public_key() == self.shown.load().key.public_key()
    }

    /// Reads the files again. If a new key needs a restart, keeps the old one and logs a warning once.
    ///
    /// The pair in use is unchanged on error.
    pub fn renew(&self) -> Result<(), TlsError> {
        let found = certified(&self.files)?;
        let mut waiting = self.waiting.lock();
        let Some(reason) = self.known_by_key.filter(|_| !self.has_same_key(&found)) else {
            *waiting = None;
            self.shown.store(Arc::new(found));
            return Ok(());
        };
        let certificate = found.cert.into_iter().next();
        if *waiting != certificate {
            let file = self.files.certificate.display();
            tracing::warn!(
                "{file} has a certificate with a different key, which takes effect on the next start: {reason}"
            );
            *waiting = certificate;
        }
        Ok(())
    }
}

impl ResolvesServerCert for OwnPair {
    fn resolve(&self, _client_hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(self.shown())
    }
}

fn certified(files: &CertificatePair) -> Result<CertifiedKey, TlsError> {
    let chain = files::certificates(&files.certificate)?;
    let key = files::private_key(&files.private_key)?;
    if chain.first().is_some_and(is_older_version) {
        return Err(TlsError::Broken {
            file: files.certificate.clone(),
            what: OLDER_VERSION.to_owned(),
        });
    }
    let provider = rustls::crypto::aws_lc_rs::default_provider();
    CertifiedKey::from_der(chain, key, &provider).map_err(|source| TlsError::Pair {
        certificate: files.certificate.clone(),
        private_key: files.private_key.clone(),
        source,
    })
}

fn is_older_version(certificate: &CertificateDer<'_>) -> bool {
    X509Certificate::from_der(certificate).is_ok_and(|(_, parsed)| parsed.version() != X509Version::V3)
}

#[cfg(test)]
mod tests {
    use testca::{Authority, Files};

    use super::*;

    #[test]
    fn new_key_needs_restart_only_if_it_identifies_node() {
        let ca = Authority::new("ca");
        let (first, second) = (ca.issue("first"), ca.issue("second"));
        let renewed = ca.renew("renewed", &first);
        let files = Files::new(&first);
        let settings = files.settings(false, &[]);
        let known = OwnPair::known_by_key(settings.pair(), "others know it").unwrap();
        let other = OwnPair::for_listener(&settings).unwrap();
        for (found, shown, waits) in [
            (&second, &first, true),
            (&renewed, &renewed, false),
            (&second, &renewed, true),
            (&first, &first, false),
        ] {
            files.replace(found);
            known.renew().unwrap();
            other.renew().unwrap();
            assert_eq!(known.certificate(), shown.der());
            assert_eq!(known.waiting.lock().is_some(), waits);
            assert_eq!(other.certificate(), found.der());
        }
        files.write("server.key", &second.key);
        assert!(known.renew().is_err());
        assert_eq!(known.certificate(), first.der());
    }

    #[test]
    fn version_1_certificate_is_rejected_with_explanation() {
        let files = Files::new(&Authority::new("ca").issue_version_1("server"));
        let refused = OwnPair::for_listener(&files.settings(false, &[])).unwrap_err();
        let message = refused.to_string();
        for part in [
            "server.crt: the certificate is X.509 version 1",
            "no subjectAltName",
            "openssl",
        ] {
            assert!(message.contains(part), "{part} in {message}");
        }
    }
}
