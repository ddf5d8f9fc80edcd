//! Reads and writes gRPC messages in HTTP/2 bodies, without copying or decoding them.
//!
//! ```text
//! DATA frames -> Deframer -> MessageStream::next_batch -> handler -> ReplySink -> ReplyBody -> DATA frames, trailers
//! ```
//!
//! Handlers get the bytes exactly as received, since hashes and signatures cover them; a message within one DATA frame
//! is a slice of that frame. The size limit is checked against the five-byte prefix before anything is buffered, and a
//! large message must first reserve memory from the budget.
//!
//! | module | contents |
//! |---|---|
//! | `messages` | [`MessageStream`]: the messages of a request body |
//! | `deframe` | [`Deframer`]: splits chunks of bytes into messages; no I/O |
//! | [`budget`] | [`ReceiveBudget`]: limits the memory for large messages |
//! | `buffers` | limits the small messages in the streams of one sender |
//!
//! Compression is never offered, so a compressed message is a client error.

pub mod budget;
pub(crate) mod buffers;
mod deframe;
mod messages;

use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{BufMut, Bytes, BytesMut};
use futures::future::BoxFuture;
use http::{HeaderMap, HeaderValue, Response};
use hyper::body::{Body, Frame};
use tokio::sync::mpsc;
use tonic::Status;

use crate::metrics::{Call, Counter};

pub use budget::ReceiveBudget;
pub use deframe::{Deframed, Deframer, FrameError, PREFIX_BYTES};
pub use messages::MessageStream;

enum Reply {
    Data(Bytes),
    End(Box<Status>),
}

/// Queues a handler's replies. The queue is bounded, so a slow client applies backpressure to the handler.
#[derive(Clone, Debug)]
pub struct ReplySink {
    replies: mpsc::Sender<Reply>,
    sent: Counter,
}

/// The client has disconnected, or the stream has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the client has disconnected")]
pub struct ClientGone;

impl ReplySink {
    /// Queues framed bytes: whole messages, or a part of one.
    pub async fn send_framed(&self, bytes: Bytes) -> Result<(), ClientGone> {
        self.replies
            .send(Reply::Data(bytes))
            .await
            .map_err(|_| ClientGone)
    }

    /// Queues `count` whole framed messages.
    pub async fn send_messages(&self, bytes: Bytes, count: usize) -> Result<(), ClientGone> {
        self.send_framed(bytes).await?;
        self.count_sent(count);
        Ok(())
    }

    /// Counts messages that were queued in parts.
    pub fn count_sent(&self, count: usize) {
        self.sent.add(u64::try_from(count).unwrap_or(u64::MAX));
    }

    /// Queues one message.
    pub async fn send(&self, message: &[u8]) -> Result<(), ClientGone> {
        self.send_messages(framed(message), 1).await
    }

    /// Ends the stream with `status`. If this method is never called, the stream ends with an internal error once all
    /// sinks are dropped.
    pub async fn end(&self, status: Status) {
        // Fails if the client has disconnected.
        let _ = self.replies.send(Reply::End(Box::new(status))).await;
    }

    /// Completes when the client has disconnected.
    pub async fn closed(&self) {
        self.replies.closed().await;
    }
}

/// Adds the prefix to a message.
pub fn framed(message: &[u8]) -> Bytes {
    let mut out = BytesMut::with_capacity(PREFIX_BYTES + message.len());
    put_prefix(&mut out, message.len());
    out.put_slice(message);
    out.freeze()
}

/// Writes the prefix for a message of `bytes` bytes. The protocol limits messages to 4 GiB.
pub fn put_prefix(out: &mut BytesMut, bytes: usize) {
    out.put_u8(0);
    out.put_u32(u32::try_from(bytes).unwrap_or(u32::MAX));
}

/// The body of a response: replies, then the trailers with the status.
pub struct ReplyBody {
    replies: mpsc::Receiver<Reply>,
    /// Produces the replies when there is no separate task.
    handler: Option<BoxFuture<'static, ()>>,
    ended: bool,
    call: Call,
}

impl ReplyBody {
    /// Polls `handler` along with the body instead of spawning a task. The handler is dropped with the body when the
    /// client disconnects.
    #[must_use]
    pub fn driven_by(mut self, handler: impl Future<Output = ()> + Send + 'static) -> Self {
        self.handler = Some(Box::pin(handler));
        self
    }

    fn poll_reply(&mut self, cx: &mut Context<'_>) -> Poll<Option<Reply>> {
        let handler = self.handler.as_mut();
        if handler.is_some_and(|handler| handler.as_mut().poll(cx).is_ready()) {
            self.handler = None;
        }
        self.replies.poll_recv(cx)
    }
}

impl Body for ReplyBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        if self.ended {
            return Poll::Ready(None);
        }
        let status = match ready!(self.poll_reply(cx)) {
            Some(Reply::Data(bytes)) => return Poll::Ready(Some(Ok(Frame::data(bytes)))),
            Some(Reply::End(status)) => *status,
            None => Status::internal("the stream handler stopped unexpectedly"),
        };
        self.ended = true;
        self.call.end(status.code());
        Poll::Ready(Some(Ok(Frame::trailers(trailers(&status)))))
    }

    /// Lets the headers of a rejection end the stream. If an empty data frame followed, strict clients (grpc-js) would
    /// treat them as ordinary response headers and miss the status.
    fn is_end_stream(&self) -> bool {
        self.ended
    }
}

fn trailers(status: &Status) -> HeaderMap {
    let mut trailers = HeaderMap::new();
    if status.add_header(&mut trailers).is_err() {
        trailers.insert(Status::GRPC_STATUS, HeaderValue::from_static("13"));
    }
    http_server::grpc_message::sanitize(&mut trailers);
    trailers
}

/// Creates a sink for up to `replies_max` queued replies, and the response that carries them. `call` is completed when
/// the response ends.
pub fn reply_channel(replies_max: usize, call: Call) -> (ReplySink, Response<ReplyBody>) {
    let (sender, replies) = mpsc::channel(replies_max);
    let sent = call.method().messages_sent().clone();
    let mut response = Response::new(ReplyBody {
        replies,
        handler: None,
        ended: false,
        call,
    });
    let content_type = HeaderValue::from_static("application/grpc");
    response
        .headers_mut()
        .insert(http::header::CONTENT_TYPE, content_type);
    let sink = ReplySink {
        replies: sender,
        sent,
    };
    (sink, response)
}

/// Builds the response to a rejected call, which carries no messages.
pub fn refusal(status: &Status, mut call: Call) -> Response<ReplyBody> {
    call.end(status.code());
    let (sink, mut response) = reply_channel(1, call);
    drop(sink);
    response.body_mut().ended = true;
    let headers = response.headers_mut();
    headers.extend(trailers(status));
    response
}

/// Reads a whole reply body back.
#[cfg(test)]
pub(crate) async fn collect(response: Response<ReplyBody>) -> (Vec<Bytes>, tonic::Code) {
    use http_body_util::BodyExt as _;

    let mut trailing = response.headers().clone();
    let mut body = response.into_body();
    let mut deframer = Deframer::new(usize::MAX);
    while let Some(Ok(frame)) = body.frame().await {
        match frame.into_data() {
            // Copy the data, since a real connection releases its buffers after writing.
            Ok(data) => deframer.push(Bytes::copy_from_slice(&data)),
            Err(frame) => trailing.extend(frame.into_trailers().unwrap_or_default()),
        }
    }
    let messages = std::iter::from_fn(|| match deframer.pull().unwrap() {
        Deframed::Message(message) => Some(message),
        Deframed::Large(_) | Deframed::Incomplete => None,
    })
    .collect();
    let status = Status::from_header_map(&trailing).expect("a status");
    (messages, status.code())
}

#[cfg(test)]
mod tests {
    use super::*;
    use http_body_util::BodyExt as _;

    #[tokio::test]
    async fn replies_and_status_reach_the_body_in_order() {
        let (sink, response) = reply_channel(4, Call::unseen());
        sink.send(b"x").await.unwrap();
        sink.send(b"y").await.unwrap();
        sink.end(Status::ok("")).await;
        let (messages, code) = collect(response).await;
        assert_eq!(
            (messages, code),
            (vec![Bytes::from("x"), Bytes::from("y")], tonic::Code::Ok)
        );
    }

    #[tokio::test]
    async fn inline_handler_runs_while_the_body_is_polled() {
        let (sink, response) = reply_channel(1, Call::unseen());
        let handler = async move {
            for reply in [b"x", b"y", b"z"] {
                sink.send(reply).await.unwrap();
            }
            sink.end(Status::ok("")).await;
        };
        let (messages, code) = collect(response.map(|body| body.driven_by(handler))).await;
        assert_eq!((messages.concat(), code), (b"xyz".to_vec(), tonic::Code::Ok));
    }

    #[tokio::test]
    async fn the_headers_of_a_refusal_end_the_stream() {
        let response = refusal(&Status::invalid_argument("no"), Call::unseen());
        assert!(response.body().is_end_stream());
        assert_eq!(
            collect(response).await,
            (Vec::new(), tonic::Code::InvalidArgument)
        );
        let (_sink, response) = reply_channel(1, Call::unseen());
        assert!(!response.body().is_end_stream());
    }

    #[tokio::test]
    async fn a_handler_that_stops_without_a_status_is_an_internal_error() {
        let (sink, response) = reply_channel(4, Call::unseen());
        drop(sink);
        assert_eq!(collect(response).await.1, tonic::Code::Internal);
    }

    #[tokio::test]
    async fn a_refusal_has_its_status_in_the_headers() {
        let response = refusal(&Status::unimplemented("no such method"), Call::unseen());
        assert_eq!(response.headers()[Status::GRPC_STATUS], "12");
        let body = response.into_body().collect().await.unwrap();
        assert!(body.to_bytes().is_empty());
    }
}
