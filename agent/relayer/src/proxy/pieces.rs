//! Answers that are paid in pieces. What is left after one waits for the request of the next.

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

/// Each holds a connection to a back end.
const RESTS_MAX: usize = 1024;

/// What comes after a piece: bytes that were read already, and the others.
pub(super) type RemainingBody = (Bytes, Body);

/// An answer whose next piece was not asked for yet.
pub(super) struct PausedResponse {
    pub(super) status: StatusCode,
    pub(super) later: RemainingBody,
    pub(super) idle_time: Duration,
}

/// By session, and number of the request for the last piece.
#[derive(Default)]
pub(super) struct PausedResponses(Arc<Mutex<HashMap<(Bytes, u64), PausedResponse>>>);

impl PausedResponses {
    /// Keeps it for as long as an answer may pause.
    pub(super) fn keep(&self, request: &Request, rest: PausedResponse) -> Result<(), Fault> {
        let key = (request.session.clone(), request.number);
        let idle_time = rest.idle_time;
        {
            let mut paused = self.0.lock();
            if paused.len() >= RESTS_MAX {
                return Err("too many answers wait for their applications".into());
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

/// One piece of an answer.
pub(super) struct PieceBody {
    piece: Piece,
    /// None after the end of the piece.
    answer: Option<RemainingBody>,
    /// Bytes of the piece so far.
    sent: u64,
    /// When the first of them came.
    begun: Option<Instant>,
    later: Arc<Mutex<Option<RemainingBody>>>,
}

impl PieceBody {
    /// Leaves in `later` what comes after the piece. Nothing: the answer has ended with it.
    pub(super) fn new(
        piece: Piece,
        answer: RemainingBody,
        later: &Arc<Mutex<Option<RemainingBody>>>,
    ) -> Self {
        Self {
            piece,
            answer: Some(answer),
            sent: 0,
            begun: None,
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
        let Some((start, rest)) = &mut this.answer else {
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
        let age = this.begun.get_or_insert_with(Instant::now).elapsed();
        let room = this.piece.room(this.sent, age, start.len());
        this.sent += room as u64;
        let next = start.split_to(room);
        if !start.is_empty() {
            *this.later.lock() = this.answer.take();
        }
        if next.is_empty() && this.answer.is_none() {
            return Poll::Ready(None);
        }
        Poll::Ready(Some(Ok(Frame::data(next))))
    }
}
