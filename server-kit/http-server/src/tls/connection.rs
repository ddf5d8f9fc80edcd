//! An accepted connection, with or without TLS, and its client.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use ordain_tls::{SharedStream, TlsSession};
use rustls::pki_types::CertificateDer;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::sync::OwnedSemaphorePermit;
use tokio_rustls::server::TlsStream;

use super::ClientCertificates;
use crate::access::Caller;
use crate::window::ReceiveWindow;

/// An accepted connection, after the handshake.
#[derive(Debug)]
pub struct Connection {
    stream: Stream,
    peer: Peer,
    /// `None` if the listener has no connection limit.
    slot: Option<ConnectionSlot>,
}

/// A permit that counts a connection against the listener's limit until dropped.
#[derive(Debug)]
pub enum ConnectionSlot {
    Served(OwnedSemaphorePermit),
    /// The connection exceeds the limit, and is kept only to send a rejection.
    Surplus(OwnedSemaphorePermit),
}

#[derive(Debug)]
enum Stream {
    Plain(TcpStream),
    Tls(SharedStream),
}

/// The client of a connection. Handlers find it in the request's extensions.
#[derive(Clone, Debug)]
pub struct Peer {
    pub remote_addr: SocketAddr,
    pub caller: Caller,
    /// The client's certificate chain in DER, empty if it presented none. Only some listeners verify it
    /// ([`ClientCertificates`]).
    pub certificates: Arc<[CertificateDer<'static>]>,
    /// Identifies the client's organisation for quotas. Set only by acceptors that
    /// [identify organisations](super::Acceptor::identifying_organisations), for clients with a certificate.
    pub organisation: Option<[u8; 32]>,
    /// The TLS session, or `None` for a plaintext connection.
    pub session: Option<TlsSession>,
    pub window: ReceiveWindow,
}

impl Peer {
    pub fn certificate(&self) -> Option<&[u8]> {
        self.certificates.first().map(AsRef::as_ref)
    }
}

impl Connection {
    pub(super) fn plain(stream: TcpStream) -> io::Result<Self> {
        let peer = Peer {
            remote_addr: remote_addr(&stream)?,
            caller: Caller::from_socket(&stream),
            certificates: Arc::from([]),
            organisation: None,
            session: None,
            window: ReceiveWindow::default(),
        };
        Ok(Self {
            stream: Stream::Plain(stream),
            peer,
            slot: None,
        })
    }

    pub(super) fn tls(
        stream: TlsStream<TcpStream>,
        clients: ClientCertificates,
        organisation: Option<[u8; 32]>,
    ) -> io::Result<Self> {
        let (tcp, session) = stream.get_ref();
        let remote_addr = remote_addr(tcp)?;
        let certificates = Arc::from(session.peer_certificates().unwrap_or_default());
        let caller = if session.peer_certificates().is_some() && clients != ClientCertificates::Unverified {
            Caller::Certified
        } else {
            Caller::from_socket(tcp)
        };
        let stream = SharedStream::new(stream);
        let peer = Peer {
            remote_addr,
            caller,
            certificates,
            organisation,
            session: Some(stream.session()),
            window: ReceiveWindow::default(),
        };
        Ok(Self {
            stream: Stream::Tls(stream),
            peer,
            slot: None,
        })
    }

    pub(super) fn hold_slot(&mut self, slot: ConnectionSlot) {
        self.slot = Some(slot);
    }

    /// Whether the connection is above the limit and has to be refused.
    pub fn is_surplus(&self) -> bool {
        matches!(self.slot, Some(ConnectionSlot::Surplus(_)))
    }

    pub fn peer(&self) -> &Peer {
        &self.peer
    }
}

/// A dual-stack listener sees IPv4 clients as `::ffff:a.b.c.d`; this returns their IPv4 address.
pub(super) fn remote_addr(stream: &TcpStream) -> io::Result<SocketAddr> {
    let address = stream.peer_addr()?;
    Ok(SocketAddr::new(address.ip().to_canonical(), address.port()))
}

impl tonic::transport::server::Connected for Connection {
    type ConnectInfo = Peer;

    fn connect_info(&self) -> Peer {
        self.peer.clone()
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match &mut self.get_mut().stream {
            Stream::Plain(stream) => Pin::new(stream).poll_read(context, buffer),
            Stream::Tls(stream) => Pin::new(stream).poll_read(context, buffer),
        }
    }
}

impl AsyncWrite for Connection {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        match &mut self.get_mut().stream {
            Stream::Plain(stream) => Pin::new(stream).poll_write(context, bytes),
            Stream::Tls(stream) => Pin::new(stream).poll_write(context, bytes),
        }
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match &mut self.get_mut().stream {
            Stream::Plain(stream) => Pin::new(stream).poll_write_vectored(context, slices),
            Stream::Tls(stream) => Pin::new(stream).poll_write_vectored(context, slices),
        }
    }

    fn is_write_vectored(&self) -> bool {
        match &self.stream {
            Stream::Plain(stream) => stream.is_write_vectored(),
            Stream::Tls(stream) => stream.is_write_vectored(),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.get_mut().stream {
            Stream::Plain(stream) => Pin::new(stream).poll_flush(context),
            Stream::Tls(stream) => Pin::new(stream).poll_flush(context),
        }
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.get_mut().stream {
            Stream::Plain(stream) => Pin::new(stream).poll_shutdown(context),
            Stream::Tls(stream) => Pin::new(stream).poll_shutdown(context),
        }
    }
}
