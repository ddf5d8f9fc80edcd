//! Coalesces small writes on a connection.
//!
//! ```text
//! stream responses ─> HTTP/2 frames ─> Corked, until all ready tasks have run ─> one TLS record, one write
//! ```
//!
//! When a stream has a response ready, it wakes the connection's task. The runtime runs that task before the other
//! streams, so each response would be written separately. To avoid this, a small write yields once to the ready tasks
//! and includes their output. If no task is ready, the write proceeds immediately. No timer is involved.
//!
//! Further writes in the same poll of the task proceed immediately: HTTP/2 writes each message of a few hundred bytes
//! separately, and on a busy node a yield lasts until dozens of other tasks have run.

use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker, ready};

use futures::task::AtomicWaker;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// Writes of at least this size do not wait. The size corresponds to about ten responses, or part of a block.
const LARGE_BYTES_MIN: usize = 1 << 10;

/// A connection that coalesces small writes.
#[derive(Debug)]
pub struct Corked<S> {
    stream: S,
    yield_waker: Arc<YieldWaker>,
    /// A small write has yielded since the connection's task was woken.
    has_yielded: bool,
    /// Something was written since the last read.
    has_written: bool,
}

/// Records whether the tasks that were ready have run.
#[derive(Debug, Default)]
struct YieldWaker {
    is_woken: AtomicBool,
    /// Wakes the connection's task.
    task: AtomicWaker,
}

impl Wake for YieldWaker {
    fn wake(self: Arc<Self>) {
        self.is_woken.store(true, Ordering::Release);
        self.task.wake();
    }
}

impl<S> Corked<S> {
    pub fn new(stream: S) -> Self {
        Self {
            stream,
            yield_waker: Arc::default(),
            has_yielded: false,
            has_written: false,
        }
    }

    /// Ready when a write of this size may proceed.
    fn poll_yield(&mut self, context: &Context<'_>, bytes: usize) -> Poll<()> {
        if bytes >= LARGE_BYTES_MIN {
            return Poll::Ready(());
        }
        self.yield_waker.task.register(context.waker());
        if !self.has_yielded {
            self.has_yielded = true;
            self.yield_waker.is_woken.store(false, Ordering::Release);
            // The runtime wakes a yielding task when no other task is ready. Other wake-ups of the connection's task,
            // one per response, are ignored.
            let waker = Waker::from(Arc::clone(&self.yield_waker));
            let _ = pin!(tokio::task::yield_now()).poll(&mut Context::from_waker(&waker));
        }
        if self.yield_waker.is_woken.load(Ordering::Acquire) {
            Poll::Ready(())
        } else {
            Poll::Pending
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Corked<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        // The connection's task always starts with a read, so any earlier write belongs to a previous poll.
        if std::mem::take(&mut this.has_written) {
            this.has_yielded = false;
        }
        Pin::new(&mut this.stream).poll_read(context, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Corked<S> {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        ready!(this.poll_yield(context, bytes.len()));
        let written = ready!(Pin::new(&mut this.stream).poll_write(context, bytes));
        this.has_written = true;
        Poll::Ready(written)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        let bytes = slices.iter().map(|slice| slice.len()).sum();
        ready!(this.poll_yield(context, bytes));
        let written = ready!(Pin::new(&mut this.stream).poll_write_vectored(context, slices));
        this.has_written = true;
        Poll::Ready(written)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use futures::FutureExt as _;
    use parking_lot::Mutex;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, duplex};

    use super::*;

    #[tokio::test]
    async fn simultaneous_responses_are_coalesced_into_one_write() {
        let responses = Arc::new(Mutex::new(b"1".to_vec()));
        for _ in 0..9 {
            let responses = Arc::clone(&responses);
            tokio::spawn(async move { responses.lock().push(b'1') });
        }
        let (near, _far) = duplex(1 << 10);
        let mut corked = Corked::new(near);
        // Like HTTP/2, write all available data whenever the task runs.
        let write = poll_fn(|context| Pin::new(&mut corked).poll_write(context, &responses.lock()));
        assert_eq!(write.await.unwrap(), 10);
    }

    #[tokio::test]
    async fn wakeup_by_another_response_does_not_end_yield() {
        let (near, _far) = duplex(1 << 10);
        let mut corked = Corked::new(near);
        for _ in 0..3 {
            assert!(corked.write(b"answer").now_or_never().is_none());
        }
        assert_eq!(corked.write(b"answer").await.unwrap(), 6);
    }

    #[tokio::test]
    async fn consecutive_write_does_not_yield_again() {
        let (near, _far) = duplex(1 << 10);
        let mut corked = Corked::new(near);
        assert_eq!(corked.write(b"answer").await.unwrap(), 6);
        for _ in 0..3 {
            assert!(corked.write(b"answer").now_or_never().is_some());
        }
        // The task is polled for another response.
        assert!(corked.read(&mut [0]).now_or_never().is_none());
        assert!(corked.write(b"answer").now_or_never().is_none());
        assert!(corked.read(&mut [0]).now_or_never().is_none());
        assert!(corked.write(b"answer").now_or_never().is_none(), "it still waits");
    }

    #[tokio::test]
    async fn large_write_completes_without_yielding() {
        let (near, mut far) = duplex(1 << 20);
        let mut corked = Corked::new(near);
        let large = vec![7; LARGE_BYTES_MIN];
        let written = corked
            .write(&large)
            .now_or_never()
            .expect("large writes do not yield");
        assert_eq!(written.unwrap(), large.len());
        for number in 0..100 {
            corked.write_all(&[number; 3]).await.unwrap();
        }
        corked.shutdown().await.unwrap();
        let mut read = Vec::new();
        far.read_to_end(&mut read).await.unwrap();
        let small = (0..100_u8).flat_map(|number| [number; 3]);
        assert_eq!(read, large.into_iter().chain(small).collect::<Vec<_>>());
    }
}
