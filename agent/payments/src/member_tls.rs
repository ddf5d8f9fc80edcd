//! TLS between agents: certificates, the organisations that issue them, and sessions.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use configtx::Bundle;
use configtx::identity::{Certificate, Msp, TlsAuthorities};
use http_server::tls::Connection;
use rustls::pki_types::CertificateDer;
use sdk::tls::{ClientCertificate, ClientTls, TlsConnection, TlsSession};
use settings::listener::ServerTls;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

use crate::link::Session;

/// The label under which both ends export keying material (RFC 5705).
const EXPORTER_LABEL: &[u8] = b"EXPORTER-ordain-agent-handshake";

pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

/// A connection before the account handshake. Without TLS, it has no certificate and no session.
pub(super) struct Transport {
    pub(super) stream: Box<dyn Stream>,
    pub(super) certificate: Option<Bytes>,
    pub(super) session: Option<Session>,
}

impl Transport {
    pub(super) async fn dial(address: &sdk::Address, tls: Option<ClientTls>) -> io::Result<Self> {
        #[cfg(feature = "simulation")]
        if let Some(host) = sdk::connection::simulation::host() {
            return Self::simulated(host.dial(address)?).await;
        }
        let tcp = TcpStream::connect((address.host(), address.port())).await?;
        tcp.set_nodelay(true)?;
        let Some(tls) = tls else {
            return Ok(Self {
                stream: Box::new(tcp),
                certificate: None,
                session: None,
            });
        };
        let name = tls.name_for(address.host()).map_err(io::Error::other)?;
        let stream = TlsConnection::open(Arc::new(tls.config_for("h2")), name, tcp).await?;
        Ok(Self {
            certificate: stream
                .server_certificate()
                .map(|leaf| Bytes::copy_from_slice(leaf)),
            session: Some(export(&stream.session())?),
            stream: Box::new(stream),
        })
    }

    pub(super) fn accepted(connection: Connection) -> io::Result<Self> {
        Ok(Self {
            certificate: connection.peer().certificate().map(Bytes::copy_from_slice),
            session: connection.peer().session.as_ref().map(export).transpose()?,
            stream: Box::new(connection),
        })
    }

    /// A simulated host sends the session to both ends before any data.
    #[cfg(feature = "simulation")]
    pub(super) async fn simulated(mut peer: sdk::connection::simulation::Peer) -> io::Result<Self> {
        let mut session = Session::default();
        tokio::io::AsyncReadExt::read_exact(&mut peer.socket, &mut session).await?;
        Ok(Self {
            stream: Box::new(peer.socket),
            certificate: Some(peer.certificate),
            session: Some(session),
        })
    }
}

fn export(session: &TlsSession) -> io::Result<Session> {
    let exported = session.keying_material(EXPORTER_LABEL, &[]);
    exported.ok_or_else(|| io::Error::other("the TLS session has ended"))
}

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
