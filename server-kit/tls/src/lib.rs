//! Client-side TLS, and the certificate checks shared by clients and servers.
//!
//! | module | contents |
//! |---|---|
//! | [`authorities`] | verification of certificates, for clients and servers |
//! | [`signature`] | verification of handshake signatures, for clients and servers |
//! | [`names`] | server names in certificates |
//! | [`fault`] | user-facing error messages |
//! | [`stream`] | a TLS connection to a server |
//! | [`session`] | keys derived from the session of a connection, for clients and servers |

pub mod authorities;
pub mod expiry;
pub mod fault;
pub mod names;
pub mod session;
pub mod signature;
pub mod stream;

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use rustls::client::WantsClientCert;
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::pki_types::pem::{self, PemObject as _};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::time_provider::TimeProvider;
use rustls::{CertificateError, ClientConfig, ConfigBuilder, InconsistentKeys};
use sha2::{Digest as _, Sha256};
use x509_parser::prelude::{FromDer as _, X509Certificate};

pub use authorities::{Authorities, ServerInspector};
pub use fault::pair_fault;
pub use names::{holds_for, server_name};
pub use session::{SharedStream, TlsSession};
pub use signature::SignatureVerifier;
pub use stream::TlsConnection;

use fault::certificate_fault;

/// A client's TLS settings: trusted CAs and an optional client certificate. Cheap to clone.
///
/// Keys may be Ed25519, P-256, P-384 or RSA; the versions are TLS 1.2 and 1.3.
#[derive(Clone, Debug)]
pub struct ClientTls {
    config: Arc<ClientConfig>,
    /// The CAs that this value was created with.
    cas: Arc<[CertificateDer<'static>]>,
    certificate: Option<CertificateDer<'static>>,
    certificate_hash: Option<Bytes>,
    server_name: Option<ServerName<'static>>,
}

/// A client certificate with its key, both PEM.
#[derive(Clone, Copy)]
pub struct ClientCertificate<'a> {
    /// The certificate, which may be followed by its chain.
    pub certificate: &'a [u8],
    /// The certificate's private key.
    pub key: &'a [u8],
}

/// An error in the PEM files for a [`ClientTls`].
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// The CA file contains no certificate.
    #[error("certificate authority file contains no certificate: {0}")]
    Authority(pem::Error),
    /// A CA certificate is invalid.
    #[error("invalid CA certificate: {}", certificate_fault(.0))]
    AuthorityUnusable(rustls::Error),
    /// The client certificate file contains no certificate.
    #[error("client certificate file contains no certificate: {0}")]
    Certificate(pem::Error),
    /// The key file holds no private key.
    #[error("client key file contains no private key: {0}")]
    Key(pem::Error),
    /// Certificate and key do not match, or their type is unknown.
    #[error("client certificate and key are unusable: {}", pair_fault(.0))]
    Pair(rustls::Error),
    /// The name is neither a DNS name nor an IP address.
    #[error("{name:?} is not a valid server name")]
    ServerName {
        /// The invalid server name.
        name: String,
    },
}

impl ClientTls {
    /// Trusts only the certificates in `ca_pem`.
    pub fn new(ca_pem: &[u8], client: Option<ClientCertificate<'_>>) -> Result<Self, TlsError> {
        let trusted = certificates(ca_pem).map_err(TlsError::Authority)?;
        for certificate in &trusted {
            authorities::check_authority(certificate).map_err(TlsError::AuthorityUnusable)?;
        }
        Self::trusting(&trusted, client)
    }

    /// Trusts only these DER certificates. Invalid ones are ignored.
    pub fn for_authorities<'a>(
        cas: impl IntoIterator<Item = &'a [u8]>,
        client: Option<ClientCertificate<'_>>,
    ) -> Result<Self, TlsError> {
        let trusted: Vec<_> = cas.into_iter().map(CertificateDer::from).collect();
        Self::trusting(&trusted, client)
    }

    fn trusting(
        trusted: &[CertificateDer<'_>],
        client: Option<ClientCertificate<'_>>,
    ) -> Result<Self, TlsError> {
        let Some(client) = client else {
            let cas = Authorities::new(trusted);
            let config = trusting(cas.clone())?.with_no_client_auth();
            return Ok(Self::from_config(config, cas, None));
        };
        let chain = certificates(client.certificate).map_err(TlsError::Certificate)?;
        let key = PrivateKeyDer::from_pem_slice(client.key).map_err(TlsError::Key)?;
        let shown = certified(chain, key).map_err(TlsError::Pair)?;
        Self::showing(Arc::new(shown), Authorities::new(trusted))
    }

    /// Uses this client certificate.
    pub fn showing(shown: Arc<CertifiedKey>, cas: Authorities) -> Result<Self, TlsError> {
        let certificate = shown.cert.first().cloned();
        let resolver = Arc::new(SingleCertAndKey::from(shown));
        let config = trusting(cas.clone())?.with_client_cert_resolver(resolver);
        Ok(Self::from_config(config, cas, certificate))
    }

    /// Accepts certificates that expired at most `shift` ago.
    #[must_use]
    pub fn looking_back(mut self, shift: Duration) -> Self {
        if !shift.is_zero() {
            let config = Arc::make_mut(&mut self.config);
            config.time_provider = Arc::new(ShiftedClock(shift));
        }
        self
    }

    /// Trusts these DER certificates in addition to the original CAs, and instead of those from an earlier call.
    #[must_use]
    pub fn also_trusting<'a>(self, cas: impl IntoIterator<Item = &'a Bytes>) -> Self {
        let mut trusted: Vec<_> = self.cas.iter().map(|der| Bytes::copy_from_slice(der)).collect();
        trusted.extend(cas.into_iter().cloned());
        self.only_trusting(&trusted)
    }

    /// Trusts these DER certificates instead of the original CAs.
    #[must_use]
    pub fn only_trusting(mut self, cas: &[Bytes]) -> Self {
        let trusted: Vec<_> = cas.iter().map(|der| CertificateDer::from(der.to_vec())).collect();
        let verifier = Arc::new(Authorities::new(&trusted));
        Arc::make_mut(&mut self.config)
            .dangerous()
            .set_certificate_verifier(verifier);
        self
    }

    /// Expects the dialled host in the server's certificate.
    #[must_use]
    pub fn without_server_name(mut self) -> Self {
        self.server_name = None;
        self
    }

    /// Lists the client certificate and the original CAs, which were loaded from these files.
    pub fn certificates(&self, ca_file: &Path, own_file: &Path) -> Vec<expiry::ExpiringCertificate> {
        let mut all = expiry::authorities(&ca_file.display().to_string(), &self.cas);
        if let Some(der) = &self.certificate {
            all.extend(expiry::ExpiringCertificate::from_der(
                expiry::Role::Caller,
                own_file.display().to_string(),
                der,
            ));
        }
        all
    }

    fn from_config(
        config: ClientConfig,
        cas: Authorities,
        certificate: Option<CertificateDer<'static>>,
    ) -> Self {
        Self {
            config: Arc::new(config),
            cas: cas.trusted,
            certificate_hash: certificate
                .as_ref()
                .map(|leaf| Bytes::copy_from_slice(&Sha256::digest(leaf))),
            certificate,
            server_name: None,
        }
    }

    /// Expects `name` in the server's certificate, whatever address is dialled.
    pub fn with_server_name(mut self, name: &str) -> Result<Self, TlsError> {
        self.server_name = Some(server_name(name)?);
        Ok(self)
    }

    /// Returns the SHA-256 hash of the DER client certificate. With mutual TLS, Deliver requests are bound to this
    /// hash.
    pub fn certificate_hash(&self) -> Option<&Bytes> {
        self.certificate_hash.as_ref()
    }

    /// Returns the server name to verify when connecting to `host`.
    pub fn name_for(&self, host: &str) -> Result<ServerName<'static>, TlsError> {
        self.server_name.clone().map_or_else(|| server_name(host), Ok)
    }

    /// The configuration for one application protocol: `h2` or `http/1.1`.
    pub fn config_for(&self, protocol: &str) -> ClientConfig {
        let mut config = ClientConfig::clone(&self.config);
        config.alpn_protocols = vec![protocol.as_bytes().to_vec()];
        config
    }
}

/// Returns the TLS crypto provider. It prefers the hybrid post-quantum key exchange, and falls back to X25519 without
/// an extra round trip.
pub fn provider() -> Arc<CryptoProvider> {
    use aws_lc_rs::kx_group::{SECP256R1, SECP384R1, X25519, X25519MLKEM768};
    Arc::new(CryptoProvider {
        kx_groups: vec![X25519MLKEM768, X25519, SECP256R1, SECP384R1],
        ..aws_lc_rs::default_provider()
    })
}

/// A system clock shifted into the past, so that certificates that expired within the shift are valid.
#[derive(Debug)]
pub struct ShiftedClock(pub Duration);

impl TimeProvider for ShiftedClock {
    fn current_time(&self) -> Option<UnixTime> {
        let since_epoch = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).ok()?;
        Some(UnixTime::since_unix_epoch(since_epoch.saturating_sub(self.0)))
    }
}

/// Returns a TLS configuration that trusts no server. The HTTP library requires a configuration even for plaintext
/// HTTP.
pub fn trusting_nobody() -> Result<ClientConfig, TlsError> {
    Ok(trusting(Authorities::new(&[]))?.with_no_client_auth())
}

fn trusting(cas: Authorities) -> Result<ConfigBuilder<ClientConfig, WantsClientCert>, TlsError> {
    let builder = ClientConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .map_err(TlsError::AuthorityUnusable)?;
    Ok(builder
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(cas)))
}

/// Pairs a chain with the key of its first certificate. Unlike the library's function, this accepts any X.509 version.
fn certified(
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
) -> Result<CertifiedKey, rustls::Error> {
    let key = provider().key_provider.load_private_key(key)?;
    let leaf = chain.first().ok_or(rustls::Error::NoCertificatesPresented)?;
    let (_, leaf) = X509Certificate::from_der(leaf).map_err(|_| CertificateError::BadEncoding)?;
    let certified = leaf.public_key().raw;
    if key.public_key().is_some_and(|own| own.as_ref() != certified) {
        return Err(InconsistentKeys::KeyMismatch.into());
    }
    Ok(CertifiedKey::new(chain, key))
}

/// Repairs PEM files that were concatenated without a newline, or with a byte order mark between them. The parser would
/// silently skip the second certificate.
pub fn separate_certificates(pem: &[u8]) -> Vec<u8> {
    let text = String::from_utf8_lossy(pem).replace('\u{feff}', "");
    text.replace("-----END CERTIFICATE-----", "-----END CERTIFICATE-----\n")
        .into_bytes()
}

/// Parses all certificates in `pem`. Fails if there are none.
fn certificates(pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, pem::Error> {
    let all = CertificateDer::pem_slice_iter(&separate_certificates(pem)).collect::<Result<Vec<_>, _>>()?;
    if all.is_empty() {
        return Err(pem::Error::NoItemsFound);
    }
    Ok(all)
}

#[cfg(test)]
mod tests {
    #[test]
    fn concatenated_certificates_are_all_read() {
        let pem = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----";
        for between in ["\n", "\r\n", "", "\u{feff}", "\n\u{feff}"] {
            let found = crate::certificates([pem, pem].join(between).as_bytes());
            assert_eq!(found.unwrap().len(), 2, "{between:?}");
        }
    }
}
