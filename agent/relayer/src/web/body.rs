//! Bodies that are hashed while they are streamed. At most [`SMALL_BYTES`] plus one chunk is held in memory.

use std::error::Error;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use http::HeaderMap;
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt as _, Full};
use hyper::body::{Body as HttpBody, Frame, Incoming};
use tokio::time::{Instant, Sleep, sleep, timeout, timeout_at};

use crate::relay::{Hash, PayloadHash};

/// Bodies up to this size are read in full first.
pub(crate) const SMALL_BYTES: usize = 64 << 10;

/// The error that aborts a body.
pub(crate) type Fault = Box<dyn Error + Send + Sync>;

pub type Body = UnsyncBoxBody<Bytes, Fault>;

/// Creates an in-memory body.
pub(crate) fn whole(bytes: impl Into<Bytes>) -> Body {
    Full::new(bytes.into())
        .map_err(|never| match never {})
        .boxed_unsync()
}

pub(crate) fn passed_on(body: Incoming) -> Body {
    body.map_err(Into::into).boxed_unsync()
}

/// A body that has been read in part or in full.
pub(crate) enum PartialBody {
    /// The complete body and its trailers.
    Whole(Bytes, HeaderMap),
    /// The start of a longer body, and its unread remainder.
    Part(Bytes, Incoming),
}

/// Reads a body until it ends or exceeds `bytes_max`.
pub(crate) async fn begin(
    body: Incoming,
    bytes_max: usize,
    idle_time: Duration,
) -> Result<PartialBody, Fault> {
    begin_until(body, bytes_max, idle_time, None).await
}

/// Like [`begin`], but also returns a partial body when the deadline `until` passes.
pub(crate) async fn begin_until(
    mut body: Incoming,
    bytes_max: usize,
    idle_time: Duration,
    until: Option<Instant>,
) -> Result<PartialBody, Fault> {
    let (mut read, mut trailers) = (BodyBuffer::default(), HeaderMap::new());
    while !body.is_end_stream() {
        let next = timeout(idle_time, body.frame());
        let next = match until {
            Some(until) => timeout_at(until, next).await.ok(),
            None => Some(next.await),
        };
        let Some(next) = next else {
            return Ok(PartialBody::Part(read.end(), body));
        };
        let Some(frame) = next.map_err(|_| too_slow(idle_time))? else {
            break;
        };
        match frame?.into_data() {
            Ok(piece) => read.add(piece),
            Err(other) => {
                trailers = other.into_trailers().unwrap_or_default();
                break; // trailers end the body
            }
        }
        if read.length() > bytes_max {
            return Ok(PartialBody::Part(read.end(), body));
        }
    }
    Ok(PartialBody::Whole(read.end(), trailers))
}

/// Concatenates chunks. A single chunk is not copied.
#[derive(Default)]
struct BodyBuffer {
    first: Bytes,
    all: BytesMut,
}

impl BodyBuffer {
    fn add(&mut self, piece: Bytes) {
        if self.length() == 0 {
            self.first = piece;
            return;
        }
        if self.all.is_empty() {
            self.all.extend_from_slice(&self.first);
        }
        self.all.extend_from_slice(&piece);
    }

    fn length(&self) -> usize {
        self.first.len().max(self.all.len())
    }

    fn end(self) -> Bytes {
        if self.all.is_empty() {
            self.first
        } else {
            self.all.freeze()
        }
    }
}

/// Called at the end of a body with its hash and trailers. Returns the trailers to forward, or an error that aborts the
/// body.
pub(crate) type AtEnd = Box<dyn FnOnce(Hash, HeaderMap) -> Result<HeaderMap, Fault> + Send>;

/// A body that is hashed while it is forwarded.
pub(crate) struct HashedBody {
    /// The part that has already been read.
    start: Bytes,
    rest: Body,
    hash: PayloadHash,
    trailers: HeaderMap,
    /// `None` after the end of the body.
    at_end: Option<AtEnd>,
    /// Whether the last chunk is withheld until `at_end` has succeeded.
    holds_back: bool,
    held: Option<Bytes>,
    idle_time: Duration,
    /// Timeout for the next chunk.
    idle: Option<Pin<Box<Sleep>>>,
}

impl HashedBody {
    /// Forwards `start` and then `rest`.
    pub(crate) fn new(
        hash: PayloadHash,
        (start, rest): (Bytes, Body),
        idle_time: Duration,
        at_end: AtEnd,
    ) -> Self {
        Self {
            start,
            rest,
            hash,
            trailers: HeaderMap::new(),
            at_end: Some(at_end),
            holds_back: false,
            held: None,
            idle_time,
            idle: None,
        }
    }

    /// Withholds the last chunk until the body is verified, so that a receiver that knows the body's length never gets
    /// a complete unverified body.
    pub(crate) fn holding_back(mut self) -> Self {
        self.holds_back = true;
        self
    }

    pub(crate) fn boxed(self) -> Body {
        UnsyncBoxBody::new(self)
    }

    fn poll_piece(&mut self, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Fault>>> {
        if !self.start.is_empty() {
            return Poll::Ready(Some(Ok(Frame::data(std::mem::take(&mut self.start)))));
        }
        if let Poll::Ready(piece) = Pin::new(&mut self.rest).poll_frame(context) {
            self.idle = None;
            return Poll::Ready(piece);
        }
        let idle_time = self.idle_time;
        let idle = self.idle.get_or_insert_with(|| Box::pin(sleep(idle_time)));
        ready!(idle.as_mut().poll(context));
        Poll::Ready(Some(Err(too_slow(idle_time))))
    }
}

impl HttpBody for HashedBody {
    type Data = Bytes;
    type Error = Fault;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Fault>>> {
        let this = self.get_mut();
        while this.at_end.is_some() {
            let Some(piece) = ready!(this.poll_piece(context)) else {
                if let Some(at_end) = this.at_end.take() {
                    this.trailers = at_end(this.hash.clone().end(), std::mem::take(&mut this.trailers))?;
                }
                break;
            };
            match piece?.into_data() {
                Ok(piece) if piece.is_empty() => {}
                Ok(piece) => {
                    this.hash.add(&piece);
                    let next = if this.holds_back {
                        this.held.replace(piece)
                    } else {
                        Some(piece)
                    };
                    if let Some(next) = next {
                        return Poll::Ready(Some(Ok(Frame::data(next))));
                    }
                }
                Err(other) => this.trailers = other.into_trailers().unwrap_or_default(),
            }
        }
        if let Some(held) = this.held.take() {
            return Poll::Ready(Some(Ok(Frame::data(held))));
        }
        let trailers = std::mem::take(&mut this.trailers);
        Poll::Ready((!trailers.is_empty()).then(|| Ok(Frame::trailers(trailers))))
    }
}

fn too_slow(idle_time: Duration) -> Fault {
    format!(
        "no body data was received for {idle_time:?}; next: raise Relay.IdleTime if longer pauses are expected"
    )
    .into()
}
