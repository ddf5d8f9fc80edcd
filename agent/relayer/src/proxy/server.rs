//! A single HTTP listener within a proxy.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Request, Response, StatusCode};
use http_server::tls::Peer;
use hyper::body::Incoming;
use parking_lot::Mutex;
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::admission::{Admission, AdmittedRequest, OTHER_PAYLOAD};
use super::back_end::{BackEnd, Body as Asked};
use super::response::RequestContext;
use crate::contracts::{RelayServer, StartStop};
use crate::error::RelayError;
use crate::relay::{DOWN, Hash, PIECE, PayloadHash, REFUSED, RELAY, RelayRequest};
use crate::web::body::{Fault, HashedBody, PartialBody, SMALL_BYTES, begin, passed_on};
use crate::web::calls::CallError;
use crate::web::listener::{Handler, Listener, ListenerSettings};
use crate::web::{Body, FlushCallback, drop_connection_headers, has_body, text};

/// How long a back end may take to read the rest of a request after responding.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);

/// Back ends by service name.
pub(super) type BackEnds = BTreeMap<String, BackEnd>;

/// A listener that serves all services of its proxy.
pub(super) struct HttpServer {
    relaying: RelayHandler,
    settings: ListenerSettings,
    stop: CancellationToken,
    address: OnceLock<SocketAddr>,
    serving: Mutex<Option<JoinHandle<()>>>,
}

impl HttpServer {
    pub(super) fn new(
        admission: Arc<Admission>,
        back_ends: Arc<BackEnds>,
        settings: ListenerSettings,
    ) -> Self {
        Self {
            relaying: RelayHandler { admission, back_ends },
            settings,
            stop: CancellationToken::new(),
            address: OnceLock::new(),
            serving: Mutex::default(),
        }
    }

    /// Returns the bound address, once the server has started.
    pub(super) fn address(&self) -> Option<SocketAddr> {
        self.address.get().copied()
    }
}

#[async_trait]
impl StartStop for HttpServer {
    async fn start(&self, ct: CancellationToken) -> Result<(), RelayError> {
        let opening = Listener::open(&self.settings);
        let listener = ct.run_until_cancelled(opening).await;
        let listener = listener.ok_or(RelayError::Cancelled)??;
        let _ = self.address.set(listener.address()); // the server starts only once
        let serving = supervisor::Task::scoped("relay listener")
            .spawn(listener.serve(self.relaying.clone(), self.stop.clone()));
        *self.serving.lock() = Some(serving);
        Ok(())
    }

    async fn stop(&self, ct: CancellationToken) -> Result<(), RelayError> {
        self.stop.cancel();
        let serving = self.serving.lock().take();
        let Some(serving) = serving else {
            return Ok(()); // not running
        };
        let ended = ct.run_until_cancelled(serving).await;
        ended.map(drop).ok_or(RelayError::Cancelled)
    }
}

impl RelayServer for HttpServer {}

#[derive(Clone)]
struct RelayHandler {
    admission: Arc<Admission>,
    back_ends: Arc<BackEnds>,
}

impl Handler for RelayHandler {
    async fn handle(&self, request: Request<Incoming>, _peer: &Peer, out: &FlushCallback) -> Response<Body> {
        let responded = self.relay(request, out).await;
        responded.unwrap_or_else(|refusal| self.refuse(&refusal))
    }
}

impl RelayHandler {
    async fn relay(
        &self,
        request: Request<Incoming>,
        out: &FlushCallback,
    ) -> Result<Response<Body>, RelayError> {
        let admitted = self.admission.admit(RelayRequest::read(request.headers())?)?;
        let (mut head, body) = request.into_parts();
        let piece = head.headers.remove(&PIECE);
        if admitted.piece.is_some() {
            let piece = piece.ok_or(NO_PIECES)?;
            if let Some(before) = piece.to_str().ok().and_then(|number| number.parse().ok()) {
                return RequestContext::new(admitted, out).resume(before);
            }
        }
        let back_end = self.back_end(&admitted)?;
        if !back_end.has(&head.uri) {
            let why = "the path points outside the service; next: remove the '..' segments";
            return Ok(text(StatusCode::BAD_REQUEST, why));
        }
        let (method, is_sent) = (head.method.clone(), CancellationToken::new());
        let hash = PayloadHash::of_request(&head.method, &head.uri);
        let body = check_body(back_end, hash, body, &admitted.request, &is_sent).await?;
        let response = match back_end.forward(head, body, &is_sent).await {
            Ok(response) => response,
            Err(CallError::Body(reason)) => {
                tracing::debug!("cannot forward a request: {reason}");
                return Err(OTHER_PAYLOAD);
            }
            Err(error) => return Ok(error_response(&error)),
        };
        // Back-end failures and requests that the back end did not read are not billed.
        if response.status().is_server_error() || !is_read(response.status(), &is_sent).await {
            return Ok(not_counted(response));
        }
        let serving = RequestContext::new(admitted, out);
        Ok(if has_body(&method, response.status()) {
            let response = response.map(|body| (Bytes::new(), passed_on(body)));
            serving.respond(response, back_end.idle_time())
        } else {
            serving.respond_immediately(response)
        })
    }

    fn back_end(&self, admitted: &AdmittedRequest) -> Result<&BackEnd, RelayError> {
        let session = admitted.session();
        let back_end = self.back_ends.get(&session.service);
        back_end.ok_or_else(|| RelayError::Service {
            service: session.service.clone(),
            price: session.price,
        })
    }

    fn refuse(&self, error: &RelayError) -> Response<Body> {
        let Some((name, status)) = error.refusal() else {
            tracing::warn!("cannot serve a request: {error}");
            // The error message contains local file names, so it is logged instead of returned.
            return text(
                StatusCode::INTERNAL_SERVER_ERROR,
                "this supplier is temporarily unable to serve requests; next: try another supplier, or retry later",
            );
        };
        if let Some(refused) = self.admission.counts.refused.get(name) {
            refused.inc();
        }
        let mut response = text(status, &error.to_string());
        let name = HeaderValue::from_static(name);
        response.headers_mut().insert(&REFUSED, name);
        response
    }
}

fn error_response(error: &CallError) -> Response<Body> {
    tracing::warn!("the request to a service's back end failed: {error}");
    let status = match error {
        CallError::Silent { .. } => StatusCode::GATEWAY_TIMEOUT,
        _ => StatusCode::BAD_GATEWAY,
    };
    let mut response = text(
        status,
        "the supplier's server did not respond, and the request was not charged; next: retry, or try another supplier",
    );
    // Signals that the request was not executed, so the application can try another supplier.
    if matches!(error, CallError::Unreachable(_)) {
        let name = HeaderValue::from_static(DOWN);
        response.headers_mut().insert(&REFUSED, name);
    }
    response
}

const NO_PIECES: RelayError = RelayError::Piece(
    "this service bills per response piece, which this gateway does not support; next: upgrade the gateway, \
     or use another supplier",
);

/// Verifies the hash of a small body. A large body is verified while it is streamed, and aborted on a mismatch.
async fn check_body(
    back_end: &BackEnd,
    mut hash: PayloadHash,
    body: Incoming,
    signed: &RelayRequest,
    is_sent: &CancellationToken,
) -> Result<Asked, RelayError> {
    let idle_time = back_end.idle_time();
    let expected = signed.request.payload_hash.clone();
    let started = begin(body, SMALL_BYTES, idle_time).await;
    match started.map_err(|_| OTHER_PAYLOAD)? {
        PartialBody::Whole(bytes, _) => {
            hash.add(&bytes);
            if expected != hash.end()[..] {
                return Err(OTHER_PAYLOAD);
            }
            is_sent.cancel();
            Ok(Asked::Whole(bytes))
        }
        PartialBody::Part(start, rest) => {
            let is_sent = is_sent.clone();
            let at_end = move |hash: Hash, _: HeaderMap| -> Result<HeaderMap, Fault> {
                if expected != hash[..] {
                    return Err(Fault::from(OTHER_PAYLOAD));
                }
                is_sent.cancel();
                Ok(HeaderMap::new())
            };
            let hashed = HashedBody::new(hash, (start, passed_on(rest)), idle_time, Box::new(at_end));
            Ok(Asked::Part(Box::new(hashed.holding_back())))
        }
    }
}

/// Returns whether the back end has read the whole request. The back end may finish reading after it responds.
async fn is_read(status: StatusCode, is_sent: &CancellationToken) -> bool {
    if is_sent.is_cancelled() {
        return true;
    }
    !status.is_client_error() && timeout(DRAIN_TIMEOUT, is_sent.cancelled()).await.is_ok()
}

/// Forwards a back-end error without a signature, which signals to the application that the request is not counted.
fn not_counted(response: Response<Incoming>) -> Response<Body> {
    if response.status().as_u16() < 400 {
        return text(
            StatusCode::BAD_GATEWAY,
            "the supplier's server responded without reading the whole request, and the request was not \
             charged; next: send a smaller request, or try another supplier",
        );
    }
    let (mut head, body) = response.into_parts();
    drop_connection_headers(&mut head.headers);
    head.headers.remove(&RELAY);
    Response::from_parts(head, passed_on(body))
}
