//! Reads gRPC messages from a request body.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};

use bytes::Bytes;
use hyper::body::{Body, Frame};
use tonic::Status;

use super::budget::{LARGE_BYTES_MIN, MemoryPermit, ReceiveBudget, hold};
use super::buffers::{BufferBudget, BufferShare};
use super::deframe::{Deframed, Deframer, FrameError};
use crate::metrics::Counter;

/// A stream of the gRPC messages in one request body.
#[derive(Debug)]
pub struct MessageStream<B> {
    body: B,
    deframer: Deframer,
    budget: ReceiveBudget,
    /// Whether a large message keeps its memory reservation after it has been received.
    keeps_memory: bool,
    /// The reservation of the last large message.
    reservation: Option<MemoryPermit>,
    /// Counts the buffered bytes and the current batch.
    buffers: Option<BufferShare>,
    ended: bool,
    received: Counter,
}

enum BatchEnd {
    /// The batch is full, or no more messages are ready.
    Batch,
    /// A large message of this length comes next.
    Large(usize),
}

/// A batch under construction, and its limits.
struct Batch<'a> {
    messages: &'a mut Vec<Bytes>,
    bytes: usize,
    count_max: usize,
    bytes_max: usize,
}

impl Batch<'_> {
    fn push(&mut self, message: Bytes) {
        self.bytes += message.len();
        self.messages.push(message);
    }

    fn is_full(&self) -> bool {
        self.messages.len() >= self.count_max || self.bytes >= self.bytes_max
    }
}

impl<B> MessageStream<B>
where
    B: Body<Data = Bytes> + Unpin,
    B::Error: std::fmt::Display,
{
    /// Creates a stream that reads messages of at most `bytes_max` bytes from `body`. Large messages reserve memory
    /// from `budget`.
    pub fn new(body: B, bytes_max: usize, budget: ReceiveBudget) -> Self {
        Self {
            body,
            deframer: Deframer::new(bytes_max),
            budget,
            keeps_memory: true,
            reservation: None,
            buffers: None,
            ended: false,
            received: Counter::default(),
        }
    }

    /// Adds the number of messages to the `received` counter after each batch.
    #[must_use]
    pub fn counting(mut self, received: &Counter) -> Self {
        self.received = received.clone();
        self
    }

    /// Keeps a large message's reservation only until [`release`](Self::release) or the next read, instead of until its
    /// last reference is dropped. Intended for receivers that have their own limits and must not wait for other receivers.
    #[must_use]
    pub fn with_memory_while_receiving(mut self) -> Self {
        self.keeps_memory = false;
        self
    }

    /// Sets the size limit for subsequent messages.
    pub fn set_bytes_max(&mut self, bytes_max: usize) {
        self.deframer.set_bytes_max(bytes_max);
    }

    /// Releases the memory that is counted for the messages returned so far.
    pub fn release(&mut self) {
        self.reservation = None;
        if let Some(buffers) = &mut self.buffers {
            buffers.keep(self.deframer.buffered_bytes());
        }
    }

    /// Returns the reservation of the last batch, if that was a large message.
    pub(crate) fn take_reservation(&mut self) -> Option<MemoryPermit> {
        self.reservation.take()
    }

    /// Counts small messages against `budget`, from their first byte until [`release`](Self::release) or the next read.
    pub(crate) fn limit_buffers(&mut self, budget: Arc<BufferBudget>) {
        self.buffers = Some(BufferShare::new(budget));
    }

    /// After a read has failed on the size limit, lets the next read return that message if it has at most `bytes_max()`
    /// bytes. Returns whether the stream can continue.
    pub(crate) fn admit_oversized(&mut self, bytes_max: impl FnOnce() -> usize) -> bool {
        self.deframer.admit_oversized(bytes_max)
    }

    /// Sets the budget for subsequent large messages.
    pub fn set_budget(&mut self, budget: ReceiveBudget) {
        self.budget = budget;
    }

    /// Returns the next message, or `None` when the client half-closes the stream.
    pub async fn next(&mut self) -> Result<Option<Bytes>, Status> {
        let mut batch = Vec::with_capacity(1);
        self.next_batch(&mut batch, 1, usize::MAX).await?;
        Ok(batch.pop())
    }

    /// Returns the next message if it is fully buffered and not large. Never waits.
    pub fn next_ready(&mut self) -> Result<Option<Bytes>, Status> {
        let mut context = Context::from_waker(Waker::noop());
        loop {
            match self.deframer.pull()? {
                Deframed::Message(message) => {
                    self.received.inc();
                    return Ok(Some(message));
                }
                Deframed::Incomplete if !self.ended => match self.poll_chunk(&mut context) {
                    Poll::Ready(received) => received?,
                    Poll::Pending => return Ok(None),
                },
                Deframed::Large(_) | Deframed::Incomplete => return Ok(None),
            }
        }
    }

    /// Waits for more bytes, even of an incomplete message. Returns false when the client half-closes. Consumes
    /// nothing, so it is cancel-safe.
    pub async fn has_more(&mut self) -> Result<bool, Status> {
        std::future::poll_fn(|cx| self.poll_more(cx)).await
    }

    fn poll_more(&mut self, cx: &mut Context<'_>) -> Poll<Result<bool, Status>> {
        while self.deframer.is_empty() {
            if self.ended {
                return Poll::Ready(Ok(false));
            }
            ready!(self.poll_chunk(cx))?;
        }
        Poll::Ready(Ok(true))
    }

    /// Waits for one message, then adds all ready messages to `batch` until it holds `count_max` messages or
    /// `bytes_max` bytes (the last message may exceed the limit). A large message forms its own batch. Adds nothing
    /// when the client half-closes.
    ///
    /// Not cancel-safe: dropping the future loses a partially received large message, so the stream cannot be used
    /// afterwards.
    ///
    /// # Errors
    /// Returns an error if the stream is broken. Messages received before the error are in `batch` or were returned by
    /// earlier calls.
    pub async fn next_batch(
        &mut self,
        batch: &mut Vec<Bytes>,
        count_max: usize,
        bytes_max: usize,
    ) -> Result<(), Status> {
        self.release();
        let before = batch.len();
        let read = self.read_batch(batch, count_max, bytes_max).await;
        let arrived = batch.len() - before;
        self.received.add(u64::try_from(arrived).unwrap_or(u64::MAX));
        read
    }

    async fn read_batch(
        &mut self,
        batch: &mut Vec<Bytes>,
        count_max: usize,
        bytes_max: usize,
    ) -> Result<(), Status> {
        let mut small = Batch {
            messages: batch,
            bytes: 0,
            count_max,
            bytes_max,
        };
        let cut = std::future::poll_fn(|cx| self.poll_batch(cx, &mut small)).await?;
        match cut {
            // Reserve memory only now, when the handler holds nothing that could block the full reservation.
            BatchEnd::Large(bytes) if batch.is_empty() => batch.push(self.receive_large(bytes).await?),
            BatchEnd::Large(_) | BatchEnd::Batch => {}
        }
        Ok(())
    }

    fn poll_batch(&mut self, cx: &mut Context<'_>, batch: &mut Batch<'_>) -> Poll<Result<BatchEnd, Status>> {
        loop {
            match self.deframer.pull()? {
                Deframed::Message(message) => batch.push(message),
                Deframed::Large(bytes) => return Poll::Ready(Ok(BatchEnd::Large(bytes))),
                Deframed::Incomplete if self.ended => {
                    self.deframer.finish()?;
                    return Poll::Ready(Ok(BatchEnd::Batch));
                }
                Deframed::Incomplete => match self.poll_chunk(cx) {
                    Poll::Ready(received) => received?,
                    Poll::Pending if batch.messages.is_empty() => return Poll::Pending,
                    Poll::Pending => return Poll::Ready(Ok(BatchEnd::Batch)),
                },
            }
            if batch.is_full() {
                return Poll::Ready(Ok(BatchEnd::Batch));
            }
        }
    }

    /// Reads the next chunk of the body, or records that the body has ended.
    fn poll_chunk(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Status>> {
        match Pin::new(&mut self.body).poll_frame(cx) {
            Poll::Ready(Some(Ok(frame))) => self.push(frame)?,
            Poll::Ready(Some(Err(error))) => return Poll::Ready(Err(broken(&error))),
            Poll::Ready(None) => self.ended = true,
            Poll::Pending => return Poll::Pending,
        }
        Poll::Ready(Ok(()))
    }

    fn push(&mut self, frame: Frame<Bytes>) -> Result<(), Status> {
        let chunk = frame.into_data().unwrap_or_default();
        if let Some(buffers) = &mut self.buffers {
            buffers.add(chunk.len())?;
        }
        self.deframer.push(chunk);
        Ok(())
    }

    /// Reserves memory for the next large message, then reads it.
    async fn receive_large(&mut self, bytes: usize) -> Result<Bytes, Status> {
        // A stream that stalls early then costs no more than with a small message, and takes no place in the queue.
        // A consenter has its own queue, and its large messages must not count as buffered.
        let is_client = self.keeps_memory && self.buffers.is_none();
        while is_client && self.deframer.buffered_bytes() < LARGE_BYTES_MIN && !self.ended {
            std::future::poll_fn(|cx| self.poll_chunk(cx)).await?;
        }
        let share = self.budget.take(bytes).await?;
        let mut message = Vec::new();
        message
            .try_reserve_exact(bytes)
            .map_err(|error| Status::resource_exhausted(format!("cannot allocate {bytes} bytes: {error}")))?;
        let mut pace = self.budget.pace(bytes);
        loop {
            let is_complete = self.deframer.pull_large(&mut message);
            self.release();
            if is_complete {
                self.reservation = Some(share.clone());
                return Ok(if self.keeps_memory {
                    hold(message, share)
                } else {
                    Bytes::from(message)
                });
            }
            if self.ended {
                return Err(FrameError::Truncated.into());
            }
            tokio::select! {
                biased;
                received = std::future::poll_fn(|cx| self.poll_chunk(cx)) => received?,
                () = pace.window_end() => pace.next_window(message.len(), bytes, self.budget.is_wanted())?,
            }
        }
    }
}

fn broken(error: &impl std::fmt::Display) -> Status {
    Status::cancelled(format!("cannot read the request stream: {error}"))
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;
    use std::time::Duration;

    use futures::FutureExt as _;
    use futures::stream::{self, StreamExt as _};
    use http_body_util::StreamBody;

    use super::super::framed;
    use super::*;

    fn body_of(chunks: Vec<Bytes>) -> impl Body<Data = Bytes, Error = Infallible> + Unpin {
        StreamBody::new(stream::iter(chunks).map(|chunk| Ok(Frame::data(chunk))))
    }

    fn stream_of(chunks: Vec<Bytes>) -> MessageStream<impl Body<Data = Bytes, Error = Infallible> + Unpin> {
        MessageStream::new(body_of(chunks), usize::MAX, ReceiveBudget::default())
    }

    #[tokio::test]
    async fn batch_contains_ready_messages_up_to_its_limits() {
        let chunks = vec![
            [framed(b"a"), framed(b"b"), framed(b"c")].concat().into(),
            framed(b"d"),
        ];
        let mut stream = stream_of(chunks);
        let mut sizes = Vec::new();
        for (count_max, bytes_max) in [(2, 100), (100, 1), (100, 100), (100, 100)] {
            let mut batch = Vec::new();
            stream.next_batch(&mut batch, count_max, bytes_max).await.unwrap();
            sizes.push(batch.len());
        }
        assert_eq!(sizes, [2, 1, 1, 0]);
    }

    #[tokio::test]
    async fn next_ready_never_waits_and_skips_large_messages() {
        let there = [framed(b"a"), framed(b"b").slice(..5)].map(Ok::<_, Infallible>);
        let body = StreamBody::new(
            stream::iter(there)
                .chain(stream::pending())
                .map(|chunk| chunk.map(Frame::data)),
        );
        let mut open = MessageStream::new(body, usize::MAX, ReceiveBudget::default());
        assert_eq!(open.next_ready().unwrap(), Some(Bytes::from("a")));
        assert!(open.has_more().await.unwrap(), "half a message");
        assert_eq!(open.next_ready().unwrap(), None);

        let large = vec![5; LARGE_BYTES_MIN + 1];
        let mut whole = stream_of(vec![framed(&large)]);
        assert_eq!(whole.next_ready().unwrap(), None);
        assert_eq!(whole.next().await.unwrap(), Some(Bytes::from(large)));
        assert!(!whole.has_more().await.unwrap());
        assert_eq!(whole.next_ready().unwrap(), None);
    }

    #[tokio::test]
    async fn large_message_forms_its_own_batch() {
        let large = vec![5; LARGE_BYTES_MIN + 1];
        let all = Bytes::from([&framed(b"a"), &framed(&large), &framed(b"b")[..]].concat());
        for step in [1000, LARGE_BYTES_MIN, all.len()] {
            let chunks = all.chunks(step).map(Bytes::copy_from_slice).collect();
            let mut stream = stream_of(chunks);
            for expected in [&b"a"[..], &large, b"b"] {
                let mut batch = Vec::new();
                stream.next_batch(&mut batch, 100, 1 << 30).await.unwrap();
                assert_eq!(batch, [expected], "chunks of {step}");
            }
            assert_eq!(stream.next().await.unwrap(), None);
        }
    }

    #[tokio::test]
    async fn a_large_message_that_ends_early_is_truncated() {
        let cut = framed(&vec![5; LARGE_BYTES_MIN + 1]).slice(..LARGE_BYTES_MIN);
        let error = stream_of(vec![cut]).next().await.unwrap_err();
        assert_eq!(error.code(), tonic::Code::Internal);
        assert_eq!(error.message(), "request ended in the middle of a message");
    }

    #[tokio::test]
    async fn memory_is_released_on_receipt_if_requested() {
        let bytes = LARGE_BYTES_MIN + 1;
        let budget = ReceiveBudget::with_bytes(u32::try_from(bytes).unwrap());
        let body = body_of(vec![framed(&vec![6; bytes])]);
        let mut stream = MessageStream::new(body, usize::MAX, budget.clone()).with_memory_while_receiving();
        let held = stream.next().await.unwrap().unwrap();
        assert!(budget.take(bytes).now_or_never().is_none());
        stream.release();
        assert!(budget.take(bytes).now_or_never().is_some());
        assert_eq!(held.len(), bytes);
    }

    #[tokio::test]
    async fn partial_messages_of_all_streams_share_a_limit() {
        let budget = BufferBudget::new(|| 2500);
        let holding = |chunks: Vec<Bytes>| {
            let chunks = stream::iter(chunks).chain(stream::pending());
            let body = StreamBody::new(chunks.map(|chunk| Ok::<_, Infallible>(Frame::data(chunk))));
            let mut stream = MessageStream::new(body, usize::MAX, ReceiveBudget::default());
            stream.limit_buffers(Arc::clone(&budget));
            stream
        };
        let mut streams = [(); 3].map(|()| holding(vec![framed(&[5; 2000]).slice(..1000)]));
        let results = streams.each_mut().map(|stream| stream.next().now_or_never());
        let [None, None, Some(Err(status))] = results else {
            panic!("{results:?}");
        };
        assert_eq!(status.code(), tonic::Code::ResourceExhausted);
        drop(streams);

        // Neither processed messages nor large ones count.
        let all = [
            framed(&[5; 2000]),
            framed(&[5; 2000]),
            framed(&vec![5; LARGE_BYTES_MIN + 1]),
        ]
        .concat();
        let mut stream = holding(all.chunks(100).map(Bytes::copy_from_slice).collect());
        for _ in 0..3 {
            stream.next().await.unwrap().unwrap();
        }
    }

    #[tokio::test]
    async fn message_that_stalls_early_reserves_no_memory() {
        let budget = ReceiveBudget::with_bytes(1);
        let start = stream::iter([framed(&vec![5; 2 * LARGE_BYTES_MIN]).slice(..1000)]);
        let frames = start.chain(stream::pending());
        let body = StreamBody::new(frames.map(|chunk| Ok::<_, Infallible>(Frame::data(chunk))));
        let mut stalled = MessageStream::new(body, usize::MAX, budget.clone());
        let mut reading = Box::pin(stalled.next());
        assert!(reading.as_mut().now_or_never().is_none());
        assert!(budget.take(1).now_or_never().is_some());
    }

    #[tokio::test]
    async fn stalled_large_message_yields_memory_to_a_waiter() {
        let bytes = 2 * LARGE_BYTES_MIN;
        let capacity = u32::try_from(bytes).unwrap();
        let budget = ReceiveBudget::with_bytes(capacity).with_pace_window(Duration::from_millis(50));
        let first_frame = stream::iter([framed(&vec![5; bytes]).slice(..bytes - 1000)]);
        let stalled = first_frame.chain(stream::pending());
        let stalled = StreamBody::new(stalled.map(|chunk| Ok::<_, Infallible>(Frame::data(chunk))));
        let mut stalled = MessageStream::new(stalled, usize::MAX, budget.clone());
        let whole = body_of(vec![framed(&vec![6; bytes])]);
        let mut whole = MessageStream::new(whole, usize::MAX, budget);
        let (given_up, received) = tokio::join!(stalled.next(), async {
            tokio::task::yield_now().await;
            whole.next().await
        });
        let given_up = given_up.unwrap_err();
        assert_eq!(given_up.code(), tonic::Code::ResourceExhausted);
        assert!(given_up.message().contains("too slowly"), "{given_up}");
        assert_eq!(received.unwrap().map(|message| message.len()), Some(bytes));
    }
}
