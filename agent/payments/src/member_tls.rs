//! TLS certificates of agents, and the organisations that issue them.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use configtx::Bundle;
use configtx::identity::{Certificate, Msp, TlsAuthorities};
use rustls::pki_types::CertificateDer;
use sdk::tls::{ClientCertificate, ClientTls};
use settings::listener::ServerTls;

/// Certificates for connections between agents.
#[derive(Clone, Debug)]
pub struct MemberTls {
    /// Path to this agent's PEM certificate, issued by one of the channel's organisations.
    pub certificate: PathBuf,
    /// Path to the certificate's PEM private key.
    pub key: PathBuf,
    /// Path to the PEM certificate of a CA that is trusted in addition to the channel's CAs.
    pub ca: PathBuf,
}

impl MemberTls {
    pub(super) fn server(&self) -> ServerTls {
        ServerTls {
            private_key: self.key.clone(),
            certificate: self.certificate.clone(),
            root_cas: Vec::new(),
            client_auth_required: true,
            client_root_cas: vec![self.ca.clone()],
            handshake_time_shift: Duration::ZERO,
        }
    }

    pub(super) fn client(&self, config: &Bundle) -> io::Result<ClientTls> {
        let (certificate, key) = (std::fs::read(&self.certificate)?, std::fs::read(&self.key)?);
        let client = ClientCertificate {
            certificate: &certificate,
            key: &key,
        };
        let mut roots = roots(config);
        let named = http_server::tls::roots::read(std::slice::from_ref(&self.ca));
        roots.extend(named.map_err(io::Error::other)?);
        let roots = roots.iter().map(AsRef::as_ref);
        ClientTls::for_authorities(roots, Some(client)).map_err(io::Error::other)
    }
}

/// Returns the organisation that issued a certificate.
pub(super) fn organisation_of(certificate: &[u8], config: &Bundle) -> Option<String> {
    let pem = Certificate::from_der(certificate).ok()?.to_pem();
    let mut msps = config.msps().msps();
    let is_issuer = |msp: &&Msp| {
        TlsAuthorities::new([*msp])
            .check(pem.as_bytes(), SystemTime::now())
            .is_ok()
    };
    msps.find(is_issuer).map(|msp| msp.name().to_owned())
}

/// Returns the TLS CA certificates of all organisations.
pub(super) fn roots(config: &Bundle) -> Vec<CertificateDer<'static>> {
    let msps = config.msps().msps();
    let certificates = msps.flat_map(|msp| msp.tls_roots().iter().chain(msp.tls_intermediates()));
    certificates
        .map(|certificate: &Arc<Certificate>| CertificateDer::from(certificate.der().to_vec()))
        .collect()
}
