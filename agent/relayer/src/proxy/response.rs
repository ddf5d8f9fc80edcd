//! Responses that are hashed while they stream, signed at their end, and counted once they are written.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use http::header::{CONTENT_LENGTH, TRAILER};
use http::{HeaderMap, HeaderValue, Response};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;

use super::admission::AdmittedRequest;
use super::pieces::{PausedResponse, PieceBody, RemainingBody};
use crate::error::RelayError;
use crate::relay::{self, Hash, PIECE, PayloadHash, RELAY};
use crate::web::body::{Fault, HashedBody, whole};
use crate::web::{Body, FlushCallback, drop_connection_headers};

/// Context of a request that is being served.
pub(super) struct RequestContext {
    admitted: AdmittedRequest,
    out: FlushCallback,
}

/// Sets `has_started` once writing the first chunk has begun, and clears the flag if the back end then fails. An application
/// that disconnects after the first chunk must pay, because it could otherwise get nearly all of each response for
/// free.
fn charged_from_first_piece(body: Body, has_started: Arc<AtomicBool>, out: FlushCallback) -> Body {
    let failed = Arc::clone(&has_started);
    let after_failure = out.clone();
    let mut is_first = true;
    let body = body.map_frame(move |piece| {
        if piece.is_data() && std::mem::take(&mut is_first) {
            let has_started = Arc::clone(&has_started);
            out.after_write(move || has_started.store(true, Ordering::Relaxed));
        }
        piece
    });
    let body = body.map_err(move |error| {
        after_failure.after_write(|| {});
        failed.store(false, Ordering::Relaxed);
        error
    });
    body.boxed_unsync()
}

impl RequestContext {
    pub(super) fn new(admitted: AdmittedRequest, out: &FlushCallback) -> Self {
        let out = out.clone();
        Self { admitted, out }
    }

    /// Serves the piece that follows the response to request `before`.
    pub(super) fn resume(self, before: u64) -> Result<Response<Body>, RelayError> {
        let rest = self.admitted.take_rest(before)?;
        let mut response = Response::new(rest.later);
        *response.status_mut() = rest.status;
        Ok(self.respond(response, rest.idle_time))
    }

    /// Streams the response, or one piece of it, and signs it at the end.
    pub(super) fn respond(self, response: Response<RemainingBody>, idle_time: Duration) -> Response<Body> {
        let (mut head, reply) = response.into_parts();
        let hash = PayloadHash::of_response(head.status);
        drop_connection_headers(&mut head.headers);
        head.headers.remove(&RELAY);
        head.headers.remove(CONTENT_LENGTH); // only a chunked body can have trailers
        head.headers.insert(
            TRAILER,
            HeaderValue::from_static("ordain-relay, ordain-relay-piece"),
        );
        let later = Arc::default();
        let body = match self.admitted.piece {
            Some(piece) => PieceBody::new(piece, reply, &later).boxed_unsync(),
            None => reply.1,
        };
        let (has_started, out) = (self.admitted.has_started(), self.out.clone());
        let status = head.status;
        let at_end = move |hash: Hash, _: HeaderMap| -> Result<HeaderMap, Fault> {
            let Some(later) = later.lock().take() else {
                return Ok(HeaderMap::from_iter([(RELAY.clone(), self.end(&hash))]));
            };
            let rest = PausedResponse {
                status,
                later,
                idle_time,
            };
            self.admitted.store_remainder(rest)?;
            let signature = self.end(&relay::hash_before_more(&hash));
            let more = HeaderValue::from_static("more");
            Ok(HeaderMap::from_iter([
                (RELAY.clone(), signature),
                (PIECE.clone(), more),
            ]))
        };
        let body = HashedBody::new(hash, (Bytes::new(), body), idle_time, Box::new(at_end));
        Response::from_parts(head, charged_from_first_piece(body.boxed(), has_started, out))
    }

    /// Signs a response that has no body, putting the signature in the headers.
    pub(super) fn respond_immediately(self, response: Response<Incoming>) -> Response<Body> {
        let hash = PayloadHash::of_response(response.status()).end();
        let (mut head, _) = response.into_parts();
        drop_connection_headers(&mut head.headers);
        head.headers.insert(&RELAY, self.end(&hash));
        Response::from_parts(head, whole(Bytes::new()))
    }

    /// Signs the response and counts it once it is fully written.
    fn end(self, payload_hash: &Hash) -> HeaderValue {
        let response = self.admitted.sign(payload_hash);
        let header = response.header();
        let admitted = self.admitted;
        self.out.then(move || admitted.count(&response));
        header
    }
}
