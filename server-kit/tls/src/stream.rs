//! A TLS connection to a server. Its errors carry user-facing messages, because HTTP/2 propagates only the message.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, Side};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::fault::connection_fault;
use super::session::{SharedStream, TlsSession};

/// A connection to a server after its handshake.
#[derive(Debug)]
pub struct TlsConnection {
    stream: SharedStream,
    certificates: Vec<CertificateDer<'static>>,
}

impl TlsConnection {
    /// Performs the handshake over `tcp` with the server that was dialled as `name`.
    pub async fn open(
        config: Arc<ClientConfig>,
        name: ServerName<'static>,
        tcp: TcpStream,
    ) -> io::Result<Self> {
        let connected = TlsConnector::from(config).connect(name, tcp).await;
        let stream = connected.map_err(|error| in_words(&error))?;
        let certificates = stream.get_ref().1.peer_certificates();
        Ok(Self {
            certificates: certificates.unwrap_or_default().to_vec(),
            stream: SharedStream::new(stream),
        })
    }

    /// The server's certificate.
    pub fn server_certificate(&self) -> Option<&CertificateDer<'static>> {
        self.certificates.first()
    }

    /// The server's certificate, followed by the intermediates that it presented.
    pub fn server_chain(&self) -> &[CertificateDer<'static>] {
        &self.certificates
    }

    /// Returns the session, from which both ends can derive keys.
    pub fn session(&self) -> TlsSession {
        self.stream.session()
    }
}

fn in_words(error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), connection_fault(error, Side::Server))
}

impl AsyncRead for TlsConnection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let polled = Pin::new(&mut self.stream).poll_read(context, into);
        polled.map_err(|error| in_words(&error))
    }
}

impl AsyncWrite for TlsConnection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
