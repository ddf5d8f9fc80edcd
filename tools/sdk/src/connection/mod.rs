//! Connects to orderers over TCP, TLS and HTTP/2, with flow control windows sized for large blocks.

#[doc(hidden)]
pub mod dial;
#[cfg(feature = "simulation")]
#[doc(hidden)]
pub mod simulation;
#[cfg(test)]
mod tls_tests;
mod transport;

use std::fmt;
use std::io;
use std::str::FromStr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::uri::PathAndQuery;
use hyper_util::rt::TokioIo;
use protos::address::host_port;
use rustls::Side;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::oneshot;
use tokio_stream::Stream;
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Response, Status, Streaming};

use crate::codec::RawCodec;
use crate::tls::fault::connection_fault;
use crate::tls::{ClientTls, TlsConnection, TlsError};
use dial::DialError;
use transport::Transport;

/// Timeout for the TCP and TLS handshakes with one address.
pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for the first byte from a plaintext server.
const FIRST_BYTE_TIMEOUT: Duration = Duration::from_secs(1);
/// Per-stream flow control window. It holds a few large blocks, so that fetching does not wait for acknowledgements.
const STREAM_WINDOW_BYTES: u32 = 8 << 20;
/// Per-connection flow control window.
const CONNECTION_WINDOW_BYTES: u32 = 32 << 20;
/// Ping interval for a connection with open streams. Orderers disconnect clients that ping more than once in 60 s
/// (`docs/spec/behaviour.md` §10.2, `ServerMinInterval`).
const PING_INTERVAL: Duration = Duration::from_secs(75);
/// Timeout for a ping response. Without pings, receive-only streams would not detect a dead connection.
const PING_TIMEOUT: Duration = Duration::from_secs(20);
/// Maximum message size; orderers have the same limit by default (`docs/spec/behaviour.md` §1.2).
const MESSAGE_BYTES_MAX: usize = 100 << 20;

/// A `host:port` address. A leading scheme (`grpcs://`, `https://`) is ignored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Address(pub(crate) configtx::address::Address);

/// The string is not a valid [`Address`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text:?} is not a valid address{}; expected HOST:PORT, such as orderer.example.com:7050", cause(*.character))]
pub struct AddressError {
    text: String,
    /// A character that is not allowed in host names.
    character: Option<char>,
}

fn cause(character: Option<char>) -> String {
    match character {
        None => String::new(),
        Some('@') => ", because it contains login credentials".to_owned(),
        Some(other) => format!(
            ", because a host name cannot contain {other:?} (U+{:04X})",
            u32::from(other)
        ),
    }
}

impl Address {
    /// Returns the host name or IP address. IPv6 addresses are returned without brackets.
    pub fn host(&self) -> &str {
        self.0.host()
    }

    /// Returns this address with a different host.
    pub(crate) fn with_host(&self, host: &str) -> Self {
        Self(self.0.with_host(host))
    }

    /// Compares addresses, ignoring the case of the host and treating `localhost` as 127.0.0.1.
    pub fn is_same(&self, other: &Self) -> bool {
        self.0.is_same(&other.0)
    }

    /// The TCP port.
    pub fn port(&self) -> u16 {
        self.0.port()
    }
}

impl From<configtx::address::Address> for Address {
    fn from(address: configtx::address::Address) -> Self {
        Self(address)
    }
}

impl FromStr for Address {
    type Err = AddressError;

    fn from_str(text: &str) -> Result<Self, AddressError> {
        text.parse().map(Self).map_err(|invalid| AddressError {
            text: text.to_owned(),
            character: invalid.character,
        })
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

/// Prints a host and a port, with brackets around an IPv6 address.
#[derive(Clone, Copy, Debug)]
pub struct HostPort<'a>(pub &'a str, pub u16);

impl fmt::Display for HostPort<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&host_port(self.0, self.1.into()))
    }
}

/// An error connecting to a server.
#[derive(Debug, thiserror::Error)]
pub enum ConnectError {
    /// The TCP connection failed.
    #[error("cannot connect to {address}: {source}")]
    Tcp {
        /// The address that was dialled.
        address: Address,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// The TLS handshake failed.
    #[error("TLS handshake with {address} failed: {source}")]
    Tls {
        /// The address that was dialled.
        address: Address,
        /// A human-readable description of the cause.
        source: io::Error,
    },
    /// The host is not a valid server name.
    #[error(transparent)]
    Name(#[from] TlsError),
    /// The connection attempt timed out.
    #[error("no response from {address} within {} s", CONNECT_TIMEOUT.as_secs())]
    Timeout {
        /// The address that was dialled.
        address: Address,
    },
    /// The server does not speak HTTP/2.
    #[error("cannot establish an HTTP/2 connection to {address}: {reason}")]
    Http {
        /// The address that was dialled.
        address: Address,
        /// The cause of the error.
        reason: String,
    },
}

impl ConnectError {
    /// Whether the certificates or protocols do not match, as opposed to an outage. Not part of the API.
    #[doc(hidden)]
    pub fn is_misconfiguration(&self) -> bool {
        match self {
            Self::Tcp { .. } | Self::Timeout { .. } => false,
            // A load balancer closes the connection during the handshake if its node is down.
            Self::Tls { source, .. } => source.kind() == io::ErrorKind::InvalidData,
            Self::Http { reason, .. } => {
                [transport::REQUIRES_TLS, transport::USES_HTTP_1].contains(&reason.as_str())
            }
            Self::Name(_) => true,
        }
    }
}

/// A server and how to connect to it. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Target {
    /// The server's address.
    pub address: Address,
    /// TLS settings, or `None` for plaintext.
    pub tls: Option<ClientTls>,
}

/// Connects to the first reachable target and returns its index.
///
/// # Errors
/// Returns the error of each target, or an empty list if there are no targets.
pub async fn connect_first(targets: &[Target]) -> Result<(usize, Connection), Vec<ConnectError>> {
    let mut errors = Vec::new();
    for (index, target) in targets.iter().enumerate() {
        match target.connect().await {
            Ok(connection) => return Ok((index, connection)),
            Err(error) => errors.push(error),
        }
    }
    Err(errors)
}

/// An HTTP/2 connection, shared between clones. If it breaks, the next stream reconnects.
#[derive(Clone, Debug)]
pub struct Connection {
    channel: Channel,
    message_bytes_max: usize,
    certificate_hash: Option<Bytes>,
    server_certificate: Option<Bytes>,
    #[cfg(feature = "simulation")]
    simulated: Option<Address>,
}

impl Target {
    /// Connects, and returns once HTTP/2 can be used.
    pub async fn connect(&self) -> Result<Connection, ConnectError> {
        self.connect_boxed().await
    }

    /// Without the box, every crate that connects would compile its own copy of the HTTP/2 client.
    fn connect_boxed(&self) -> BoxFuture<'_, Result<Connection, ConnectError>> {
        Box::pin(self.establish())
    }

    async fn establish(&self) -> Result<Connection, ConnectError> {
        #[cfg(feature = "simulation")]
        if let Some(host) = simulation::host() {
            return simulation::connect(&*host, &self.address);
        }
        let mut first = self.dial().await?;
        let server_certificate = first.inner().server_certificate();
        let response = first.inner_mut().first_byte();
        let channel = self.channel(first).await;
        // Check the server's first byte before the HTTP/2 result, because this check gives a more specific error.
        self.check(response).await?;
        Ok(Connection {
            channel: channel?,
            message_bytes_max: MESSAGE_BYTES_MAX,
            server_certificate,
            #[cfg(feature = "simulation")]
            simulated: None,
            certificate_hash: self.tls.as_ref().and_then(|tls| tls.certificate_hash().cloned()),
        })
    }

    /// Detects servers that use another protocol or reject this client's certificate, whose connections would fail
    /// repeatedly. A server that does not respond in time is accepted.
    async fn check(&self, first_response: oneshot::Receiver<io::Result<u8>>) -> Result<(), ConnectError> {
        let response = tokio::time::timeout(FIRST_BYTE_TIMEOUT, first_response).await;
        let address = self.address.clone();
        match response {
            Ok(Ok(Ok(byte))) => transport::fault(byte).map_or(Ok(()), |fault| {
                Err(ConnectError::Http {
                    address,
                    reason: fault.to_owned(),
                })
            }),
            // All TLS protocol errors have this kind. Other errors may only mean a dropped connection.
            Ok(Ok(Err(source))) if source.kind() == io::ErrorKind::InvalidData => {
                Err(ConnectError::Tls { address, source })
            }
            _ => Ok(()),
        }
    }

    /// Creates an HTTP/2 channel over the connection `first`. The channel reconnects if that connection breaks.
    async fn channel(&self, first: TokioIo<Transport>) -> Result<Channel, ConnectError> {
        let first = Arc::new(Mutex::new(Some(first)));
        let target = self.clone();
        let connector = tower::service_fn(move |_| {
            let (first, target) = (first.clone(), target.clone());
            async move {
                let ready = first.lock().unwrap_or_else(PoisonError::into_inner).take();
                match ready {
                    Some(stream) => Ok(stream),
                    None => target.dial().await,
                }
            }
        });
        let http = |error: &(dyn std::error::Error + 'static)| ConnectError::Http {
            address: self.address.clone(),
            reason: innermost(error),
        };
        Endpoint::from_shared(format!("http://{}", self.address))
            .map_err(|error| http(&error))?
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .http2_adaptive_window(false)
            .http2_keep_alive_interval(PING_INTERVAL)
            .keep_alive_timeout(PING_TIMEOUT)
            .connect_with_connector(connector)
            .await
            .map_err(|error| http(&error))
    }

    /// Connects, and returns the stream to callers that speak HTTP/2 themselves.
    pub async fn open(&self) -> Result<impl AsyncRead + AsyncWrite + Send + Unpin + use<>, ConnectError> {
        self.dial().await.map(TokioIo::into_inner)
    }

    async fn dial(&self) -> Result<TokioIo<Transport>, ConnectError> {
        #[cfg(feature = "simulation")]
        if let Some(host) = simulation::host() {
            let peer = host.dial(&self.address).map(|peer| TokioIo::new(peer.into()));
            return peer.map_err(|source| simulation::unreachable(&self.address, source));
        }
        let address = self.address.clone();
        let handshake = |tcp| self.handshake(tcp);
        let dialled = dial::dial((address.host(), address.port()), CONNECT_TIMEOUT, handshake).await;
        dialled.map(TokioIo::new).map_err(|error| match error {
            DialError::Tcp(source) => ConnectError::Tcp { address, source },
            DialError::Handshake(error) => error,
            DialError::Timeout => ConnectError::Timeout { address },
        })
    }

    async fn handshake(&self, tcp: TcpStream) -> Result<Transport, ConnectError> {
        let Some(tls) = &self.tls else {
            return Ok(tcp.into());
        };
        let name = tls.name_for(self.address.host())?;
        let opened = TlsConnection::open(Arc::new(tls.config_for("h2")), name, tcp).await;
        let stream = opened.map_err(|source| ConnectError::Tls {
            address: self.address.clone(),
            source,
        })?;
        Ok(stream.into())
    }
}

impl Connection {
    /// Sets the size limit for received messages, such as blocks, on this clone. The default is 100 MiB.
    #[must_use]
    pub fn with_message_bytes_max(mut self, bytes: usize) -> Self {
        self.message_bytes_max = bytes;
        self
    }

    /// SHA-256 of the client certificate for this connection.
    pub fn certificate_hash(&self) -> Option<&Bytes> {
        self.certificate_hash.as_ref()
    }

    /// Returns the DER certificate that the server presented on the first connection, or `None` without TLS.
    pub fn server_certificate(&self) -> Option<&Bytes> {
        self.server_certificate.as_ref()
    }

    /// Returns the channel for clients of other gRPC services.
    pub fn channel(&self) -> Channel {
        self.channel.clone()
    }

    /// Starts a bidirectional stream of raw messages. Returns when the server's headers arrive, which may be as late as
    /// its first response.
    #[doc(hidden)]
    pub async fn stream(
        &self,
        path: &'static str,
        request: Request<impl Stream<Item = Bytes> + Send + 'static>,
    ) -> Result<Streaming<Bytes>, Status> {
        #[cfg(feature = "simulation")]
        if let Some(address) = &self.simulated {
            return simulation::stream(address, path, Box::pin(request.into_inner()));
        }
        let mut grpc =
            tonic::client::Grpc::new(self.channel.clone()).max_decoding_message_size(self.message_bytes_max);
        grpc.ready()
            .await
            .map_err(|error| Status::unavailable(innermost(&error)))?;
        let path = PathAndQuery::from_static(path);
        grpc.streaming(request, path, RawCodec)
            .await
            .map(Response::into_inner)
    }
}

/// Describes a gRPC error in one clause.
pub(crate) fn describe(status: &Status) -> String {
    match std::error::Error::source(status) {
        Some(cause) => innermost(cause),
        None => format!("{} ({})", status.message(), status.code()),
    }
}

/// Returns the innermost cause, which is the most precise one.
pub(crate) fn innermost(error: &(dyn std::error::Error + 'static)) -> String {
    let mut cause = error;
    while let Some(source) = cause.source() {
        cause = source;
    }
    match cause.downcast_ref() {
        Some(error) => connection_fault(error, Side::Server),
        None => cause.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;

    #[test]
    fn addresses_parse_as_host_and_port() {
        for (text, host, port) in [
            ("localhost:7050", "localhost", 7050),
            ("grpcs://o1.example.com:443", "o1.example.com", 443),
            ("[::1]:7050", "::1", 7050),
        ] {
            let address: Address = text.parse().unwrap();
            assert_eq!((address.host(), address.port()), (host, port));
            assert_eq!(address.to_string().parse::<Address>().unwrap(), address);
        }
        for bad in ["", "localhost", ":7050", "a:b", "a:70000", "::1:7050", "a/b:1"] {
            assert!(bad.parse::<Address>().is_err(), "{bad} was taken");
        }
    }

    #[test]
    fn pasted_address_is_read_or_rejected_with_the_cause() {
        for pasted in [" o1.test:7050\r", "grpcs://o1.test:7050/"] {
            assert_eq!(pasted.parse::<Address>().unwrap().to_string(), "o1.test:7050");
        }
        for (pasted, cause) in [
            ("https://admin@o1.test:7050", "login"),
            ("o1\u{200b}.test:7050", "U+200B"),
            ("o1.test:7050,o2.test", "','"),
            ("<b>x<b>:7051", "'<'"),
        ] {
            let error = pasted.parse::<Address>().unwrap_err().to_string();
            assert!(error.contains(cause), "{error}");
        }
    }

    #[tokio::test]
    async fn closed_port_error_names_address() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address: Address = listener.local_addr().unwrap().to_string().parse().unwrap();
        drop(listener);
        let target = Target {
            address: address.clone(),
            tls: None,
        };
        let error = target.connect().await.unwrap_err();
        assert!(error.to_string().contains(&address.to_string()), "{error}");
    }

    /// Connects to a server that responds to any input with `response` and keeps the connection open.
    async fn connect_to(response: &[u8]) -> Result<Connection, ConnectError> {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address: Address = listener.local_addr().unwrap().to_string().parse().unwrap();
        let response = response.to_vec();
        tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut preface = [0; 24];
            stream.read_exact(&mut preface).await.unwrap();
            stream.write_all(&response).await.unwrap();
            std::future::pending::<()>().await;
        });
        Target { address, tls: None }.connect().await
    }

    #[tokio::test]
    async fn tls_and_http1_servers_are_detected_immediately() {
        let (alert, line): (&[u8], &[u8]) = (&[0x15, 3, 3, 0, 2, 2, 70], b"HTTP/1.1 400 Bad Request\r\n\r\n");
        for (response, expected) in [
            (alert, "the server requires TLS"),
            (line, "the server uses HTTP/1"),
        ] {
            let error = connect_to(response).await.unwrap_err().to_string();
            assert!(
                error.starts_with("cannot establish an HTTP/2 connection to 127.0.0.1:")
                    && error.ends_with(expected),
                "{error}"
            );
        }
        let settings = &[0, 0, 0, 4, 0, 0, 0, 0, 0];
        connect_to(settings).await.unwrap();
    }
}
