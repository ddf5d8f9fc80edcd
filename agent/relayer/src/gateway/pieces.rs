//! A response that is delivered in pieces. Each piece is requested once the client has read the previous one, and is
//! paid for like any other request. If one side disconnects or cheats, the other loses one piece.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use futures::stream::unfold;
use http::header::CONTENT_LENGTH;
use http::{HeaderValue, Request, Response, StatusCode, Uri};
use http_body_util::{BodyExt as _, StreamBody};
use hyper::body::Frame;
use tokio::time::Instant;

use super::Shared;
use super::exchange::{Exchange, ResponseCheck};
use super::session::SessionSupplier;
use crate::piece::Piece;
use crate::relay::{PIECE, PayloadHash, REFUSED};
use crate::web::Body;
use crate::web::body::{Fault, whole};

pub(super) struct Pieces {
    shared: Arc<Shared>,
    session: Bytes,
    lane: Arc<SessionSupplier>,
    uri: Uri,
    status: StatusCode,
    /// The piece size.
    piece: Piece,
    /// Number of additional pieces that the gateway may pay for.
    left: u64,
    /// Number of the request for the current piece.
    number: u64,
    /// When the current piece was requested. The supplier starts timing the piece later than this instant.
    begin: Instant,
    /// Number of bytes received so far for the current piece.
    bytes: u64,
    body: Body,
    /// Whether another piece follows. Known once the current piece ends.
    has_more: Arc<AtomicBool>,
}

impl Pieces {
    /// Joins the pieces into one response. `first` is the response to request `number`, which was sent at `begin`.
    pub(super) fn join(
        first: Response<Body>,
        has_more: Arc<AtomicBool>,
        (shared, session, lane): (&Arc<Shared>, &Bytes, &Arc<SessionSupplier>),
        (uri, number, begin): (Uri, u64, Instant),
        piece: Piece,
    ) -> Response<Body> {
        let (mut head, body) = first.into_parts();
        head.headers.remove(CONTENT_LENGTH); // the header covers only the first piece
        let pieces = Self {
            shared: Arc::clone(shared),
            session: session.clone(),
            lane: Arc::clone(lane),
            uri,
            status: head.status,
            piece,
            left: shared.settings.pieces_max.saturating_sub(1),
            number,
            begin,
            bytes: 0,
            body,
            has_more,
        };
        let frames = unfold(Some(pieces), |pieces| async move {
            let mut pieces = pieces?;
            match pieces.next().await {
                Ok(frame) => Some((Ok(frame?), Some(pieces))),
                Err(fault) => Some((Err(fault), None)),
            }
        });
        Response::from_parts(head, StreamBody::new(frames).boxed_unsync())
    }

    async fn next(&mut self) -> Result<Option<Frame<Bytes>>, Fault> {
        loop {
            if let Some(frame) = self.body.frame().await {
                let frame = frame?;
                self.bytes += frame.data_ref().map_or(0, |data| data.len() as u64);
                return Ok(Some(frame));
            }
            if !self.has_more.load(Ordering::Relaxed) {
                return Ok(None);
            }
            if let Err(fault) = self.request_next().await {
                let supplier = self.lane.supplier.account;
                tracing::warn!("a response from supplier {supplier} was interrupted: {fault}");
                return Err(fault);
            }
        }
    }

    async fn request_next(&mut self) -> Result<(), Fault> {
        if !self.piece.is_full(self.bytes, self.begin.elapsed()) {
            self.lane.leave();
            return Err("a response piece was shorter than the size in the supplier's offer".into());
        }
        let left = self.left.checked_sub(1);
        self.left = left.ok_or(
            "the response exceeds this gateway's limit on paid pieces; next: raise Relay.Gateway.MostPieces \
             if the cost is acceptable",
        )?;
        let mut request = Request::new(whole(Bytes::new()));
        *request.uri_mut() = self.uri.clone();
        let before = HeaderValue::from(self.number);
        request.headers_mut().insert(&PIECE, before);
        let payload_hash = PayloadHash::of_next_piece(self.number).end();
        (self.begin, self.bytes) = (Instant::now(), 0);
        let until = self.begin + self.shared.settings.opening_time;
        let asked = (payload_hash, request);
        let exchange = self.shared.exchange(&self.session, &self.lane, asked, until);
        let exchange = exchange.await.map_err(|failure| failure.to_string())?;
        let status = exchange.response.status();
        if let Some(name) = exchange.response.headers().get(&REFUSED) {
            self.lane.supplier.refused();
            return Err(format!("the request for the next piece was refused ({name:?})").into());
        }
        if status != self.status {
            self.lane.supplier.refused();
            return Err(format!("the next response piece has unexpected status {status}").into());
        }
        let expected = ResponseCheck::new(&self.shared, &self.lane, &exchange);
        let Exchange {
            number,
            response,
            pending,
            ..
        } = exchange;
        pending.record_success();
        self.number = number;
        self.has_more = expected.has_more();
        let start = (Bytes::new(), response.into_body());
        self.body = expected.streamed(PayloadHash::of_response(status), start);
        Ok(())
    }
}
