//! A TLS connection that HTTP/2 reads and writes while other code derives keys from its session (RFC 5705).

use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::TlsStream;

/// A client-side or server-side TLS connection.
#[derive(Debug)]
pub struct SharedStream(Arc<Mutex<TlsStream<TcpStream>>>);

/// The session of a [`SharedStream`]. Does not keep the connection open.
#[derive(Clone, Debug)]
pub struct TlsSession(Weak<Mutex<TlsStream<TcpStream>>>);

impl SharedStream {
    /// Wraps a connection after its handshake.
    pub fn new(stream: impl Into<TlsStream<TcpStream>>) -> Self {
        Self(Arc::new(Mutex::new(stream.into())))
    }

    /// Returns a handle to the session.
    pub fn session(&self) -> TlsSession {
        TlsSession(Arc::downgrade(&self.0))
    }
}

impl TlsSession {
    /// Derives 32 bytes from `label` and `context` that only the two ends of this connection know. Returns `None` after
    /// the connection is closed.
    pub fn keying_material(&self, label: &[u8], context: &[u8]) -> Option<[u8; 32]> {
        let shared = self.0.upgrade()?;
        let exported = match &*lock(&shared) {
            TlsStream::Client(stream) => {
                let (_, session) = stream.get_ref();
                session.export_keying_material([0; 32], label, Some(context))
            }
            TlsStream::Server(stream) => {
                let (_, session) = stream.get_ref();
                session.export_keying_material([0; 32], label, Some(context))
            }
        };
        exported.ok()
    }
}

fn lock(shared: &Mutex<TlsStream<TcpStream>>) -> MutexGuard<'_, TlsStream<TcpStream>> {
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}

impl AsyncRead for SharedStream {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut *lock(&self.0)).poll_read(context, into)
    }
}

impl AsyncWrite for SharedStream {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut *lock(&self.0)).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut *lock(&self.0)).poll_write_vectored(context, parts)
    }

    fn is_write_vectored(&self) -> bool {
        lock(&self.0).is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *lock(&self.0)).poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *lock(&self.0)).poll_shutdown(context)
    }
}
