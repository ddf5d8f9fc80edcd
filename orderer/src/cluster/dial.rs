//! Establishes an outgoing connection: connects over TCP, verifies the server with TLS, and starts HTTP/2.

use std::fmt;
use std::io;
use std::time::Duration;

use bytes::Bytes;
use h2::client::{Builder, Connection, SendRequest};
use ordain_tls::{TlsConnection, TlsSession, server_name};
use rustls::pki_types::CertificateDer;
use sdk::connection::HostPort;
use sdk::connection::dial as host;
use socket2::{SockRef, TcpKeepalive};
use tokio::net::TcpStream;

use super::client_tls::{ClientTls, PinnedKeyVerifier, ServerCheck};
use super::tls_key::TlsKey;
use crate::cause::{Cause, cause};

/// Maximum number of streams on one connection: the default of `General.Limits.StreamsPerConnection`. It also applies
/// before the peer has sent its settings.
pub(super) const STREAMS_MAX: usize = 1024;
/// Number of bytes per stream that HTTP/2 buffers beyond the peer's window.
const STREAM_SEND_BUFFER_BYTES: usize = 256 << 10;
/// Idle connections are probed after this time, so that dead ones are noticed.
const TCP_IDLE_TIME: Duration = Duration::from_secs(10);

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Target {
    /// Host name or IP address.
    pub(super) host: String,
    pub(super) port: u16,
    pub(super) server: ServerCheck,
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", HostPort(&self.host, self.port))
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Bounds {
    /// Total timeout for the TCP, TLS and HTTP/2 handshakes with one address.
    pub(super) dial: Duration,
    /// How long sent bytes may remain unacknowledged.
    pub(super) unacknowledged: Duration,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum DialError {
    #[error("cannot connect to {target}: {source}")]
    Tcp { target: Target, source: io::Error },
    #[error(
        "{target} presented a public key that does not match the channel config: expected {expected}, \
         presented {presented}"
    )]
    OtherKey {
        target: Target,
        expected: TlsKey,
        presented: String,
    },
    #[error("TLS handshake with {target} failed: {source}; the peer presented {presented}")]
    Tls {
        target: Target,
        presented: String,
        source: io::Error,
    },
    #[error("cannot verify {target}: {source}")]
    Unverifiable { target: Target, source: Cause },
    #[error("HTTP/2 handshake with {target} failed: {source}")]
    Http { target: Target, source: h2::Error },
    #[error("connection to {target} timed out after {within:?}")]
    Timeout { target: Target, within: Duration },
}

/// A new connection. `connection` must be polled for `requests` to make progress.
pub(super) struct NewConnection {
    pub(super) requests: SendRequest<Bytes>,
    pub(super) connection: Connection<TlsConnection, Bytes>,
    pub(super) session: TlsSession,
    pub(super) certificate: Option<CertificateDer<'static>>,
}

pub(super) async fn dial(
    target: &Target,
    tls: &ClientTls,
    bounds: Bounds,
) -> Result<NewConnection, DialError> {
    let handshake = |tcp| handshake(tcp, target, tls, bounds);
    let dialled = host::dial((&target.host, target.port), bounds.dial, handshake).await;
    let (target, within) = (target.clone(), bounds.dial);
    dialled.map_err(|error| match error {
        host::DialError::Tcp(source) => DialError::Tcp { target, source },
        host::DialError::Handshake(error) => error,
        host::DialError::Timeout => DialError::Timeout { target, within },
    })
}

async fn handshake(
    tcp: TcpStream,
    target: &Target,
    tls: &ClientTls,
    bounds: Bounds,
) -> Result<NewConnection, DialError> {
    let unverifiable = |source| DialError::Unverifiable {
        target: target.clone(),
        source,
    };
    let name = server_name(&target.host).map_err(|error| unverifiable(cause(error)))?;
    let (config, presented) = tls
        .expecting(&target.server)
        .map_err(|error| unverifiable(cause(error)))?;
    prepare(&tcp, bounds).map_err(|source| DialError::Tcp {
        target: target.clone(),
        source,
    })?;
    let stream = TlsConnection::open(config, name, tcp)
        .await
        .map_err(|source| tls_error(target, &presented, source))?;
    let session = stream.session();
    let (requests, connection) = http2()
        .handshake(stream)
        .await
        .map_err(|source| DialError::Http {
            target: target.clone(),
            source,
        })?;
    Ok(NewConnection {
        requests,
        connection,
        session,
        certificate: presented.certificate(),
    })
}

fn http2() -> Builder {
    let mut builder = h2::client::Builder::new();
    builder
        .enable_push(false)
        .initial_max_send_streams(STREAMS_MAX)
        .max_send_buffer_size(STREAM_SEND_BUFFER_BYTES);
    builder
}

/// Sets socket options to detect a lost peer quickly. After an outage, TCP backoff alone could delay recovery by the
/// length of the outage, and HTTP/2 pings may be too infrequent (Fabric disconnects callers that ping more than once a
/// minute).
fn prepare(stream: &TcpStream, bounds: Bounds) -> io::Result<()> {
    let socket = SockRef::from(stream);
    #[cfg(target_os = "linux")]
    socket.set_tcp_user_timeout(Some(bounds.unacknowledged))?;
    socket.set_tcp_keepalive(
        &TcpKeepalive::new()
            .with_time(TCP_IDLE_TIME)
            .with_interval(TCP_IDLE_TIME),
    )
}

fn tls_error(target: &Target, shown: &PinnedKeyVerifier, source: io::Error) -> DialError {
    let target = target.clone();
    let presented = shown.describe();
    match shown.missed_key().cloned() {
        // A key mismatch takes precedence over any other error.
        Some(expected) => DialError::OtherKey {
            target,
            expected,
            presented,
        },
        None => DialError::Tls {
            target,
            presented,
            source,
        },
    }
}
