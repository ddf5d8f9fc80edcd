//! A TCP connection, with or without TLS, that reports the server's first response.
//!
//! The first byte identifies the server's protocol: HTTP/2 begins with a frame, a TLS server with an alert, and HTTP/1
//! with a status line. A TLS 1.3 server rejects a client certificate only after the client has completed its side of
//! the handshake, so the rejection arrives instead of this byte.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::sync::oneshot;

use crate::tls::TlsConnection;

/// First byte of a TLS alert.
const TLS_ALERT: u8 = 0x15;
/// First byte of `HTTP/1.1`.
const STATUS_LINE: u8 = b'H';

pub(super) const REQUIRES_TLS: &str = "the server requires TLS";
pub(super) const USES_HTTP_1: &str = "the server uses HTTP/1";

/// Returns the reason if this first byte shows that the server does not use HTTP/2.
pub(super) fn fault(first_byte: u8) -> Option<&'static str> {
    match first_byte {
        TLS_ALERT => Some(REQUIRES_TLS),
        STATUS_LINE => Some(USES_HTTP_1),
        _ => None,
    }
}

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

/// A stream of bytes to a server.
pub(super) struct Transport {
    stream: Box<dyn Stream>,
    server_certificate: Option<Bytes>,
    first: Option<oneshot::Sender<io::Result<u8>>>,
}

impl From<TcpStream> for Transport {
    fn from(tcp: TcpStream) -> Self {
        Self {
            stream: Box::new(tcp),
            server_certificate: None,
            first: None,
        }
    }
}

impl From<TlsConnection> for Transport {
    fn from(tls: TlsConnection) -> Self {
        let shown = tls.server_certificate();
        Self {
            server_certificate: shown.map(|leaf| Bytes::copy_from_slice(leaf)),
            stream: Box::new(tls),
            first: None,
        }
    }
}

#[cfg(feature = "simulation")]
impl From<super::simulation::Peer> for Transport {
    fn from(peer: super::simulation::Peer) -> Self {
        Self {
            stream: Box::new(peer.socket),
            server_certificate: Some(peer.certificate),
            first: None,
        }
    }
}

impl Transport {
    /// Returns the server's DER certificate, or `None` without TLS.
    pub(super) fn server_certificate(&self) -> Option<Bytes> {
        self.server_certificate.clone()
    }

    /// Returns a receiver for the server's first byte, or for the read error.
    pub(super) fn first_byte(&mut self) -> oneshot::Receiver<io::Result<u8>> {
        let (sender, receiver) = oneshot::channel();
        self.first = Some(sender);
        receiver
    }

    /// Forwards the result of a write. A server that rejects this client sends the reason and closes the connection,
    /// but a concurrent write only sees a broken connection. The first response is therefore read before the error is
    /// returned.
    fn after_write<T>(
        &mut self,
        context: &mut Context<'_>,
        written: Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        if self.first.is_some() && matches!(written, Poll::Ready(Err(_))) {
            let mut byte = [0];
            // The read reports its own result. A broken connection always becomes readable, at least with EOF.
            let _ = ready!(Pin::new(self).poll_read(context, &mut ReadBuf::new(&mut byte)));
        }
        written
    }
}

impl AsyncRead for Transport {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = into.filled().len();
        let polled = Pin::new(&mut self.stream).poll_read(context, into);
        let response = match &polled {
            Poll::Ready(Err(error)) => Some(Err(io::Error::new(error.kind(), error.to_string()))),
            _ => into.filled().get(before).map(|byte| Ok(*byte)),
        };
        if let Some(response) = response
            && let Some(first) = self.first.take()
        {
            let _ = first.send(response); // the receiver may have been dropped
        }
        polled
    }
}

impl AsyncWrite for Transport {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(context, bytes);
        self.after_write(context, written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write_vectored(context, parts);
        self.after_write(context, written)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let written = Pin::new(&mut self.stream).poll_flush(context);
        self.after_write(context, written)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use super::*;

    /// Fails every write, and returns a read error on the second attempt.
    struct Refused {
        is_readable: bool,
    }

    impl AsyncRead for Refused {
        fn poll_read(
            mut self: Pin<&mut Self>,
            context: &mut Context<'_>,
            _: &mut ReadBuf<'_>,
        ) -> Poll<io::Result<()>> {
            if self.is_readable {
                return Poll::Ready(Err(io::Error::new(io::ErrorKind::InvalidData, "the reason")));
            }
            self.is_readable = true;
            context.waker().wake_by_ref();
            Poll::Pending
        }
    }

    impl AsyncWrite for Refused {
        fn poll_write(self: Pin<&mut Self>, _: &mut Context<'_>, _: &[u8]) -> Poll<io::Result<usize>> {
            Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()))
        }

        fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }

        fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }
    }

    #[tokio::test]
    async fn rejection_reason_is_read_after_write_failure() {
        let mut transport = Transport {
            stream: Box::new(Refused { is_readable: false }),
            server_certificate: None,
            first: None,
        };
        let response = transport.first_byte();
        let written = poll_fn(|context| Pin::new(&mut transport).poll_write(context, b"PRI")).await;
        assert_eq!(written.unwrap_err().kind(), io::ErrorKind::BrokenPipe);
        assert_eq!(response.await.unwrap().unwrap_err().to_string(), "the reason");
    }
}
