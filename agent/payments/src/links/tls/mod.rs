//! TLS between agents: certificates, the organisations that issue them, and sessions.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use configtx::Bundle;
use http_server::tls::Connection;
use rustls::pki_types::{CertificateDer, UnixTime};
use sdk::connection::dial::dial;
use sdk::tls::authorities::OrganisationCas;
use sdk::tls::{ClientCertificate, ClientTls, TlsConnection, TlsSession};
use settings::listener::ServerTls;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

use crate::links::connection::Session;

/// The label under which both ends export keying material (RFC 5705).
const EXPORTER_LABEL: &[u8] = b"EXPORTER-ordain-agent-handshake";
/// Joins MSP IDs in the organisation of a peer that may belong to any of them.
const OR: &str = " or ";

pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

/// A connection before the account handshake. Without TLS, it has no certificate and no session.
pub(crate) struct Transport {
    pub(crate) stream: Box<dyn Stream>,
    pub(crate) certificates: Vec<CertificateDer<'static>>,
    pub(crate) session: Option<Session>,
}

impl Transport {
    pub(crate) async fn dial(
        address: &sdk::Address,
        tls: Option<ClientTls>,
        limit: Duration,
    ) -> io::Result<Self> {
        #[cfg(feature = "simulation")]
        if let Some(host) = sdk::connection::simulation::host() {
            return tokio::time::timeout(limit, Self::simulated(host.dial(address)?)).await?;
        }
        let handshake = |tcp| Self::handshake(tcp, address, tls.as_ref());
        Ok(dial((address.host(), address.port()), limit, handshake).await?)
    }

    async fn handshake(tcp: TcpStream, address: &sdk::Address, tls: Option<&ClientTls>) -> io::Result<Self> {
        let Some(tls) = tls else {
            return Ok(Self {
                stream: Box::new(tcp),
                certificates: Vec::new(),
                session: None,
            });
        };
        let name = tls.name_for(address.host()).map_err(io::Error::other)?;
        let stream = TlsConnection::open(Arc::new(tls.config_for("h2")), name, tcp).await?;
        Ok(Self {
            certificates: stream.server_chain().to_vec(),
            session: Some(export(&stream.session())?),
            stream: Box::new(stream),
        })
    }

    pub(crate) fn accepted(connection: Connection) -> io::Result<Self> {
        Ok(Self {
            certificates: connection.peer().certificates.to_vec(),
            session: connection.peer().session.as_ref().map(export).transpose()?,
            stream: Box::new(connection),
        })
    }

    /// A simulated host sends the session to both ends before any data.
    #[cfg(feature = "simulation")]
    pub(crate) async fn simulated(mut peer: sdk::connection::simulation::Peer) -> io::Result<Self> {
        let mut session = Session::default();
        tokio::io::AsyncReadExt::read_exact(&mut peer.socket, &mut session).await?;
        Ok(Self {
            stream: Box::new(peer.socket),
            certificates: vec![peer.certificate.to_vec().into()],
            session: Some(session),
        })
    }
}

fn export(session: &TlsSession) -> io::Result<Session> {
    let exported = session.keying_material(EXPORTER_LABEL, &[]);
    exported.ok_or_else(|| io::Error::other("the TLS session has ended"))
}

/// Certificates for connections between agents.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberTls {
    /// Path to this agent's PEM certificate, issued by one of the channel's organisations.
    pub certificate: PathBuf,
    /// Path to the certificate's PEM private key.
    pub key: PathBuf,
    /// Path to the PEM certificate of a CA that is trusted in addition to the channel's CAs.
    pub ca: PathBuf,
}

impl MemberTls {
    pub(crate) fn server(&self) -> ServerTls {
        ServerTls {
            private_key: self.key.clone(),
            certificate: self.certificate.clone(),
            root_cas: Vec::new(),
            client_auth_required: true,
            client_root_cas: vec![self.ca.clone()],
            handshake_time_shift: Duration::ZERO,
        }
    }

    /// Loads the files for dialling another agent of the channel with this config.
    pub fn client(&self, config: &Bundle) -> io::Result<ClientTls> {
        let (certificate, key) = (
            input::file::read_text_or_binary(&self.certificate)?,
            input::file::read_text_or_binary(&self.key)?,
        );
        let client = ClientCertificate {
            certificate: &certificate,
            key: &key,
        };
        let named =
            http_server::tls::roots::read(std::slice::from_ref(&self.ca)).map_err(io::Error::other)?;
        let listed = config.msps().tls_authorities().map(AsRef::as_ref);
        let roots = named.iter().map(AsRef::as_ref).chain(listed);
        ClientTls::for_authorities(roots, Some(client)).map_err(io::Error::other)
    }
}

/// Returns the organisation of the peer that presented `certificates` and stated the MSP ID `stated`.
///
/// Any organisation can list a copy of the peer's CA, so the peer chooses among those that verify it. If it does not,
/// the result names them all, and so differs from the organisation of the copier's own agents.
pub(crate) fn organisation_of(
    certificates: &[CertificateDer<'_>],
    stated: &str,
    cas: &OrganisationCas,
) -> Option<String> {
    let verifying = cas.verifying(certificates, UnixTime::now());
    if verifying.contains(stated) {
        return Some(stated.to_owned());
    }
    any_of(&Vec::from_iter(verifying))
}

/// Returns the organisation under which a guard serves a peer of `organisation`, or `None` if it does not.
pub fn guarded_as(organisation: &str, guard_for: &[String]) -> Option<String> {
    let is_served = |msp_id: &&str| guard_for.iter().any(|served| served == msp_id);
    if is_served(&organisation) {
        return Some(organisation.to_owned());
    }
    any_of(&organisation.split(OR).filter(is_served).collect::<Vec<_>>())
}

fn any_of(msp_ids: &[&str]) -> Option<String> {
    (!msp_ids.is_empty()).then(|| msp_ids.join(OR))
}

#[cfg(test)]
mod tests;
