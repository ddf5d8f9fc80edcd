//! Sends one request to one supplier.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use http::header::{CONNECTION, CONTENT_LENGTH, HOST, TE};
use http::{HeaderMap, HeaderValue, Request, Response, request};
use http_body_util::BodyExt as _;
use hyper::body::{Body as _, Incoming};
use services::wire::relay::Request as Signing;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::Shared;
use super::pieces::Pieces;
use super::session::{Session, SessionSupplier};
use super::supplier::PendingRequest;
use crate::relay::{self, DOWN, Hash, PIECE, PayloadHash, REFUSED, RELAY, RelayRequest, RelayResponse};
use crate::web::body::{Fault, HashedBody, PartialBody, SMALL_BYTES, begin, begin_until, passed_on, whole};
use crate::web::calls::CallError;
use crate::web::{Body, drop_connection_headers};

/// Timeout for reading the body of a refusal.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(1);
/// A response that completes within this time is verified before the client sees it. Slower responses are streamed.
const HOLD_TIME: Duration = Duration::from_millis(20);

/// Why a supplier's response cannot be used.
pub(super) enum Failure {
    /// Temporarily refused: the supplier has not read the session's block yet, or is overloaded.
    Again(String),
    /// The supplier's share of the session is used up, so another session is needed.
    Over(String),
    /// The supplier or its back end is unreachable.
    Lost(String),
    /// The supplier refused the request, or the request could not be sent.
    Nothing(String),
    /// The request may have been executed.
    Unknown(String),
    /// The back end failed. The response is unsigned.
    Failed(Box<Response<Body>>),
}

impl Failure {
    /// Whether the request can safely be sent to another supplier.
    pub(super) fn has_done_nothing(&self) -> bool {
        !matches!(self, Self::Unknown(_) | Self::Failed(_))
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Again(why)
            | Self::Over(why)
            | Self::Lost(why)
            | Self::Nothing(why)
            | Self::Unknown(why) => f.write_str(why),
            Self::Failed(response) => write!(
                f,
                "the supplier's back end failed with status {}",
                response.status()
            ),
        }
    }
}

/// The context needed to verify a response.
pub(super) struct ResponseCheck {
    shared: Arc<Shared>,
    lane: Arc<SessionSupplier>,
    request_hash: Hash,
    /// Whether the status is a client or server error, in which case the response may be unsigned.
    is_error: bool,
    /// Whether another piece follows. Set once the signature is verified.
    has_more: Arc<AtomicBool>,
}

impl ResponseCheck {
    pub(super) fn new(shared: &Arc<Shared>, lane: &Arc<SessionSupplier>, exchange: &Exchange<'_>) -> Self {
        Self {
            shared: Arc::clone(shared),
            lane: Arc::clone(lane),
            request_hash: exchange.request_hash,
            is_error: exchange.response.status().as_u16() >= 400,
            has_more: Arc::default(),
        }
    }

    pub(super) fn has_more(&self) -> Arc<AtomicBool> {
        Arc::clone(&self.has_more)
    }

    fn is_signed(&self, signatures: &HeaderMap, payload_hash: &Hash) -> bool {
        let has_more = signatures.contains_key(&PIECE);
        if has_more && self.lane.piece.is_none() {
            return false;
        }
        let signed_hash = if has_more {
            relay::hash_before_more(payload_hash)
        } else {
            *payload_hash
        };
        let signature = RelayResponse::read(signatures);
        let (supplier, tag) = (self.lane.supplier.account, self.shared.channel.tag());
        let is_signed = signature
            .is_some_and(|signature| signature.answers(&self.request_hash, &signed_hash, supplier, tag));
        self.has_more.store(is_signed && has_more, Ordering::Relaxed);
        is_signed
    }

    /// Stops using a supplier whose signature is invalid. If the signature is missing, the supplier is only paused,
    /// because a proxy in front of the supplier may have dropped the trailers.
    fn distrust(&self, signatures: &HeaderMap) -> &'static str {
        let supplier = &self.lane.supplier;
        if !signatures.contains_key(&RELAY) {
            tracing::warn!(
                "supplier {} sent a response without a signature; pausing requests to it for one minute; \
                 next: if its agent is behind an HTTP proxy, ask its operator to forward trailers",
                supplier.account
            );
            self.lane
                .decline("the supplier sent a response without a signature");
            return "the response has no signature";
        }
        tracing::warn!(
            "supplier {} sent a response with an invalid signature and will receive no more requests",
            supplier.account
        );
        supplier.distrust();
        self.lane.leave();
        "the response has an invalid signature"
    }

    /// Returns a streaming body that is aborted at the end if the signature is invalid.
    pub(super) fn streamed(self, payload: PayloadHash, (start, rest): (Bytes, Incoming)) -> Body {
        let idle_time = self.shared.caller.idle_time();
        let [started, broken] = [(); 2].map(|()| Arc::clone(&self.lane.supplier));
        let at_end = move |hash: Hash, trailers: HeaderMap| -> Result<HeaderMap, Fault> {
            if self.is_signed(&trailers, &hash) {
                self.lane.supplier.ends();
            } else if self.is_error {
                self.lane.supplier.refused();
            } else {
                return Err(self.distrust(&trailers).into());
            }
            Ok(HeaderMap::new())
        };
        let body = HashedBody::new(payload, (start, passed_on(rest)), idle_time, Box::new(at_end));
        let mut is_first = true;
        let body = body.boxed().map_frame(move |frame| {
            if std::mem::take(&mut is_first) {
                started.begins();
            }
            frame
        });
        let body = body.map_err(move |error| {
            broken.refused();
            error
        });
        body.boxed_unsync()
    }
}

/// A signed request and the start of its response.
pub(super) struct Exchange<'a> {
    pub(super) number: u64,
    request_hash: Hash,
    pub(super) response: Response<Incoming>,
    pub(super) pending: PendingRequest<'a>,
}

impl Shared {
    pub(super) async fn send_request(
        self: &Arc<Self>,
        session: &Session,
        lane: &Arc<SessionSupplier>,
        (head, body): (&request::Parts, &Bytes),
        until: Instant,
    ) -> Result<Response<Body>, Failure> {
        let uri = lane.supplier.base().and_then(|base| base.join(&head.uri));
        let uri =
            uri.ok_or_else(|| Failure::Nothing("the supplier's address is not a valid URL".to_owned()))?;
        let mut payload = PayloadHash::of_request(&head.method, &uri);
        payload.add(body);
        let mut request = Request::new(whole(body.clone()));
        *request.method_mut() = head.method.clone();
        *request.uri_mut() = uri.clone();
        *request.headers_mut() = head.headers.clone();
        let headers = request.headers_mut();
        drop_connection_headers(headers);
        headers.remove(HOST); // replaced by the supplier's host
        headers.remove(&PIECE);
        if lane.piece.is_some() {
            headers.insert(&PIECE, HeaderValue::from_static("first"));
        }
        let (id, begin) = (&session.header.id, Instant::now());
        let exchange = self.exchange(id, lane, (payload.end(), request), until).await?;
        let number = exchange.number;
        if exchange.response.headers().contains_key(&REFUSED) {
            lane.supplier.refused();
            let beat = self.channel.now().beat;
            return Err(refused(exchange.response, (session, lane), number, beat).await);
        }
        lane.accept();
        let expected = ResponseCheck::new(self, lane, &exchange);
        let has_more = expected.has_more();
        let response = self.check(exchange.response, expected, &exchange.pending).await?;
        let Some(piece) = lane.piece.filter(|_| !response.body().is_end_stream()) else {
            return Ok(response);
        };
        let request = (uri, number, begin);
        Ok(Pieces::join(response, has_more, (self, id, lane), request, piece))
    }

    /// Signs a request for a supplier and sends it.
    pub(super) async fn exchange<'a>(
        self: &Arc<Self>,
        session: &Bytes,
        lane: &'a Arc<SessionSupplier>,
        (payload_hash, mut request): (Hash, Request<Body>),
        until: Instant,
    ) -> Result<Exchange<'a>, Failure> {
        if !lane.supplier.may_sign(until).await {
            return Err(Failure::Again(
                "the supplier has served too few recent requests".to_owned(),
            ));
        }
        let number = self.number(lane).await?;
        let signing = Signing {
            session: session.clone(),
            supplier: lane.supplier.account.to_bytes(),
            number,
            payload_hash: Bytes::copy_from_slice(&payload_hash),
        };
        let signed = RelayRequest::sign(&self.key, self.channel.tag(), signing);
        let headers = request.headers_mut();
        headers.insert(TE, HeaderValue::from_static("trailers"));
        headers.insert(CONNECTION, HeaderValue::from_static("te")); // otherwise proxies may ignore `TE`
        headers.insert(&RELAY, signed.header());
        let is_sent = CancellationToken::new();
        is_sent.cancel(); // the body is in memory, so sending it takes negligible time
        let pending = lane.supplier.begin_request();
        let response = self.caller.call(request, &is_sent).await;
        let response = response.map_err(|error| {
            if matches!(error, CallError::Unreachable(_)) {
                lane.numbers.unsent();
                lane.supplier.unsent();
                return Failure::Lost(error.to_string());
            }
            lane.supplier.failed();
            lane.supplier.refused();
            Failure::Unknown(error.to_string())
        })?;
        Ok(Exchange {
            number,
            request_hash: signed.hash(),
            response,
            pending,
        })
    }

    /// Returns the next request number. Ranges are reserved in the background.
    async fn number(&self, lane: &Arc<SessionSupplier>) -> Result<u64, Failure> {
        let taken = lane.numbers.take().await;
        let (number, is_low) = taken.map_err(|error| Failure::Nothing(error.to_string()))?;
        if is_low {
            let lane = Arc::clone(lane);
            self.tasks.spawn(async move {
                if let Err(error) = lane.numbers.renew().await {
                    tracing::warn!(
                        "{error}; requests are delayed until more request numbers can be reserved"
                    );
                }
            });
        }
        Ok(number)
    }

    async fn check(
        &self,
        response: Response<Incoming>,
        expected: ResponseCheck,
        pending: &PendingRequest<'_>,
    ) -> Result<Response<Body>, Failure> {
        let mut payload = PayloadHash::of_response(response.status());
        let (mut head, body) = response.into_parts();
        let idle_time = self.caller.idle_time();
        let until = Instant::now() + HOLD_TIME;
        let started = begin_until(body, SMALL_BYTES, idle_time, Some(until)).await;
        let started = started.map_err(|error| {
            expected.lane.supplier.failed();
            expected.lane.supplier.refused();
            Failure::Unknown(format!("the response was interrupted: {error}"))
        })?;
        let in_head = HeaderMap::from_iter(head.headers.remove(&RELAY).map(|value| (RELAY.clone(), value)));
        drop_connection_headers(&mut head.headers);
        let (bytes, trailers) = match started {
            PartialBody::Whole(bytes, trailers) => (bytes, trailers),
            PartialBody::Part(start, rest) => {
                pending.record_success();
                // With a `Content-Length`, the client could not detect an abort at the end.
                head.headers.remove(CONTENT_LENGTH);
                let body = expected.streamed(payload, (start, rest));
                return Ok(Response::from_parts(head, body));
            }
        };
        payload.add(&bytes);
        let signatures = if trailers.contains_key(&RELAY) {
            trailers
        } else {
            in_head
        };
        let is_signed = expected.is_signed(&signatures, &payload.end());
        let is_failure = head.status.is_server_error();
        let response = Response::from_parts(head, whole(bytes));
        if is_signed {
            pending.record_success();
            expected.lane.supplier.serves();
            return Ok(response);
        }
        expected.lane.supplier.refused();
        if !expected.is_error {
            return Err(Failure::Unknown(expected.distrust(&signatures).to_owned()));
        }
        if is_failure {
            expected.lane.supplier.failed();
        }
        Err(Failure::Failed(Box::new(response)))
    }
}

/// Handles a supplier's refusal.
async fn refused(
    response: Response<Incoming>,
    (session, lane): (&Session, &Arc<SessionSupplier>),
    number: u64,
    beat: u64,
) -> Failure {
    let name = response.headers().get(&REFUSED).cloned();
    let name = name.as_ref().and_then(|name| name.to_str().ok());
    let name = name.unwrap_or_default();
    let body = begin(response.into_body(), SMALL_BYTES, REFUSAL_TIMEOUT).await;
    let text = match body {
        Ok(PartialBody::Whole(bytes, _)) => String::from_utf8_lossy(&bytes).trim().to_owned(),
        _ => String::new(),
    };
    let why = format!("the supplier refused the request ({name}): {text}");
    match name {
        "Session" | "Busy" => Failure::Again(why),
        DOWN => Failure::Lost(why),
        "Repeated" => {
            lane.numbers.skip(number, rand::random());
            Failure::Again(why)
        }
        "OverShare" | "Late" if session.can_be_over(lane, beat) => {
            lane.leave();
            Failure::Over(why)
        }
        _ => {
            lane.decline(&why);
            Failure::Nothing(why)
        }
    }
}
