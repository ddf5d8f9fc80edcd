//! Responses that are billed in pieces. After each piece, the remainder is kept until the next piece is requested.

use std::collections::HashMap;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use http::StatusCode;
use hyper::body::{Body as HttpBody, Frame};
use parking_lot::Mutex;
use services::wire::relay::Request;
use tokio::time::{Instant, sleep};

use crate::piece::Piece;
use crate::web::Body;
use crate::web::body::Fault;

/// Maximum number of paused responses. Each holds a connection to a back end.
const PAUSED_RESPONSES_MAX: usize = 1024;

/// The data after a piece: the buffered bytes and the unread body.
pub(super) type RemainingBody = (Bytes, Body);

/// A response whose next piece has not been requested yet.
pub(super) struct PausedResponse {
    pub(super) status: StatusCode,
    pub(super) later: RemainingBody,
    pub(super) idle_time: Duration,
}

/// Paused responses, keyed by session and the request number of the previous piece.
#[derive(Default)]
pub(super) struct PausedResponses(Arc<Mutex<HashMap<(Bytes, u64), PausedResponse>>>);

impl PausedResponses {
    /// Stores the response until its idle timeout expires.
    pub(super) fn insert(&self, request: &Request, rest: PausedResponse) -> Result<(), Fault> {
        let key = (request.session.clone(), request.number);
        let idle_time = rest.idle_time;
        {
            let mut paused = self.0.lock();
            if paused.len() >= PAUSED_RESPONSES_MAX {
                return Err("too many partially delivered responses are pending".into());
            }
            paused.insert(key.clone(), rest);
        }
        let paused = Arc::clone(&self.0);
        tokio::spawn(async move {
            sleep(idle_time).await;
            paused.lock().remove(&key);
        });
        Ok(())
    }

    pub(super) fn take(&self, session: &Bytes, number: u64) -> Option<PausedResponse> {
        self.0.lock().remove(&(session.clone(), number))
    }
}

/// One piece of a response.
pub(super) struct PieceBody {
    piece: Piece,
    /// `None` after the end of the piece.
    remaining: Option<RemainingBody>,
    /// Bytes sent in this piece so far.
    sent: u64,
    /// When the first byte arrived.
    first_byte_at: Option<Instant>,
    later: Arc<Mutex<Option<RemainingBody>>>,
}

impl PieceBody {
    /// The data after the piece is stored in `later`, which stays empty if the response ends with this piece.
    pub(super) fn new(
        piece: Piece,
        response: RemainingBody,
        later: &Arc<Mutex<Option<RemainingBody>>>,
    ) -> Self {
        Self {
            piece,
            remaining: Some(response),
            sent: 0,
            first_byte_at: None,
            later: Arc::clone(later),
        }
    }
}

impl HttpBody for PieceBody {
    type Data = Bytes;
    type Error = Fault;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Fault>>> {
        let this = self.get_mut();
        let Some((start, rest)) = &mut this.remaining else {
            return Poll::Ready(None);
        };
        if start.is_empty() {
            match ready!(Pin::new(rest).poll_frame(context)) {
                None => return Poll::Ready(None),
                Some(Err(error)) => return Poll::Ready(Some(Err(error))),
                Some(Ok(frame)) => match frame.into_data() {
                    Ok(next) => *start = next,
                    Err(trailers) => return Poll::Ready(Some(Ok(trailers))),
                },
            }
        }
        let age = this.first_byte_at.get_or_insert_with(Instant::now).elapsed();
        let fitting = this.piece.fitting_bytes(this.sent, age, start.len());
        this.sent += fitting as u64;
        let next = start.split_to(fitting);
        if !start.is_empty() {
            *this.later.lock() = this.remaining.take();
        }
        if next.is_empty() && this.remaining.is_none() {
            return Poll::Ready(None);
        }
        Poll::Ready(Some(Ok(Frame::data(next))))
    }
}
