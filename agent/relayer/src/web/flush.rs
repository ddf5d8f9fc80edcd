//! A connection that reports when a response was fully written.
//!
//! The HTTP library does not report when a response is written. The library buffers the last chunk of a body, and its
//! next successful flush writes all buffered data.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

type Callback = Box<dyn FnOnce() + Send>;

/// The callbacks for a connection's current response. Dropped if the connection breaks.
#[derive(Clone, Default)]
pub(crate) struct FlushCallback(Arc<Mutex<Callbacks>>);

#[derive(Default)]
struct Callbacks {
    after_write: Option<Callback>,
    after_flush: Option<Callback>,
}

impl FlushCallback {
    /// Calls `act` once everything that the library has buffered so far is written. Call this with the last chunk.
    pub(crate) fn then(&self, act: impl FnOnce() + Send + 'static) {
        self.0.lock().after_flush = Some(Box::new(act));
    }

    /// Calls `act` once any buffered data is written. A client that reads slowly can prevent every flush.
    pub(crate) fn after_write(&self, act: impl FnOnce() + Send + 'static) {
        self.0.lock().after_write = Some(Box::new(act));
    }

    fn written(&self) {
        let act = self.0.lock().after_write.take();
        if let Some(act) = act {
            act();
        }
    }

    pub(crate) fn flushed(&self) {
        self.written();
        let act = self.0.lock().after_flush.take();
        if let Some(act) = act {
            act();
        }
    }
}

pub(super) struct FlushObserver<S> {
    stream: S,
    out: FlushCallback,
}

impl<S> FlushObserver<S> {
    pub(super) fn new(stream: S, out: FlushCallback) -> Self {
        Self { stream, out }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for FlushObserver<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for FlushObserver<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let count = ready!(Pin::new(&mut self.stream).poll_write(context, bytes))?;
        self.out.written();
        Poll::Ready(Ok(count))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let count = ready!(Pin::new(&mut self.stream).poll_write_vectored(context, slices))?;
        self.out.written();
        Poll::Ready(Ok(count))
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(Pin::new(&mut self.stream).poll_flush(context))?;
        self.out.flushed();
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use tokio::io::AsyncWriteExt as _;

    use super::*;

    #[tokio::test]
    async fn callback_runs_once_when_the_connection_is_flushed() {
        let (near, far) = tokio::io::duplex(64);
        let (out, count) = (FlushCallback::default(), Arc::new(AtomicUsize::new(0)));
        let mut watched = FlushObserver::new(near, out.clone());
        let counted = Arc::clone(&count);
        out.then(move || {
            counted.fetch_add(1, Ordering::SeqCst);
        });
        watched.write_all(b"response").await.unwrap();
        assert_eq!(count.load(Ordering::SeqCst), 0);
        watched.flush().await.unwrap();
        watched.flush().await.unwrap();
        assert_eq!(count.load(Ordering::SeqCst), 1);
        drop(far);
    }

    #[tokio::test]
    async fn partial_write_is_reported_without_a_flush() {
        let (near, _far) = tokio::io::duplex(4);
        let (out, count) = (FlushCallback::default(), Arc::new(AtomicUsize::new(0)));
        let mut watched = FlushObserver::new(near, out.clone());
        let counted = Arc::clone(&count);
        out.after_write(move || {
            counted.fetch_add(1, Ordering::SeqCst);
        });
        out.then(|| panic!("the response is not written in full"));
        assert_eq!(watched.write(b"response").await.unwrap(), 4);
        assert_eq!(count.load(Ordering::SeqCst), 1);
    }
}
