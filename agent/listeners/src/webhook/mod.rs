//! The `webhook` listener, through which the member's other applications report events over HTTP.
//!
//! ```text
//! POST /events ─► rate, capacity ─► signature ─► duplicate check ─► durable broadcast ─► key stored ─► 200
//! ```
//!
//! | module | contents |
//! |---|---|
//! | `request` | parses and authenticates a request; pure |
//! | `body` | converts an event's text to a resolution body; pure |
//! | `keys` | idempotency keys of earlier requests |
//! | `rate` | the rate limit; pure |
//! | `settings` | the listener's settings |
//!
//! See `docs/services/webhook.md` for the user guide.

mod body;
mod keys;
mod rate;
mod request;
mod settings;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use aws_lc_rs::hmac;
use axum::Router;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::header::{CONTENT_TYPE, RETRY_AFTER};
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use http_server::http1;
use http_server::tls::{Acceptor, Bounds, Incoming, bind};
use parking_lot::Mutex;
use serde_json::json;
use services::listeners::{EventError, EventStore, ListenError, Service, Settings};
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use keys::Keys;
use rate::Rate;
use request::{Event, Refusal};
use settings::WebhookSettings;

pub use body::text_to_bytes;
pub(crate) use settings::FILES;

/// Name of the listener.
pub const NAME: &str = "webhook";

/// Maximum request size, enough for a resolution body in base64.
const BODY_BYTES_MAX: usize = 24 << 10;
/// Maximum number of concurrent requests. Additional requests are rejected.
const IN_FLIGHT_MAX: usize = 256;
const CONNECTIONS_MAX: usize = 256;
/// Timeouts for receiving a body and for storing an event.
const BODY_TIMEOUT: Duration = Duration::from_secs(10);
const HANDLER_TIMEOUT: Duration = Duration::from_secs(30);
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// Shared state of the request handlers.
struct WebhookServer {
    secret: hmac::Key,
    types: Vec<String>,
    store: Arc<dyn EventStore>,
    keys: Keys,
    rate: Mutex<Rate>,
    capacity: Semaphore,
}

pub(crate) fn check(settings: &Settings) -> Result<(), ListenError> {
    WebhookSettings::read(settings).map(drop).map_err(failed)
}

/// Runs the listener until it is cancelled.
pub(crate) async fn listen(
    ct: CancellationToken,
    service: Service,
    store: Arc<dyn EventStore>,
) -> Result<(), ListenError> {
    let settings = WebhookSettings::read(&service.settings).map_err(failed)?;
    let acceptor = Acceptor::for_http(settings.tls.as_ref(), HANDSHAKE_TIMEOUT).map_err(failed)?;
    acceptor.register("webhook");
    let listen = &settings.listen;
    let busy = |error| {
        ListenError::Failed(format!(
            "cannot listen on {listen}: {error}; next: check which process uses the address, or set Listen \
             to another one"
        ))
    };
    let bounds = Bounds {
        connections: CONNECTIONS_MAX,
        ..Bounds::default()
    };
    let listener = bind(listen).await.map_err(busy)?;
    let incoming = Incoming::bounded(listener, acceptor, bounds).map_err(busy)?;
    let server = WebhookServer::open(&settings, store).await?;
    tracing::info!("accepting events at {}", incoming.local_addr());
    http1::serve(incoming, router(Arc::new(server)), ct).await;
    Err(ListenError::Cancelled)
}

fn failed(error: impl std::fmt::Display) -> ListenError {
    ListenError::Failed(error.to_string())
}

fn router(server: Arc<WebhookServer>) -> Router {
    Router::new()
        .route("/events", post(take))
        .fallback(async || http1::no_such_path())
        .with_state(server)
}

fn json_response(status: StatusCode, body: &serde_json::Value) -> Response {
    let json = [(CONTENT_TYPE, "application/json")];
    (status, json, Body::from(format!("{body}\n"))).into_response()
}

async fn take(State(server): State<Arc<WebhookServer>>, request: Request) -> Response {
    match timeout(HANDLER_TIMEOUT, server.take(request)).await {
        Ok(Ok(())) => json_response(StatusCode::OK, &json!({"status": "kept"})),
        Ok(Err(Refusal(status, why))) => {
            let mut response = json_response(status, &json!({"error": why}));
            if matches!(
                status,
                StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE
            ) {
                response
                    .headers_mut()
                    .insert(RETRY_AFTER, HeaderValue::from_static("1"));
            }
            response
        }
        Err(_) => {
            let why = "the event has not been persisted yet; next: send the same request again with a fresh signature";
            json_response(StatusCode::SERVICE_UNAVAILABLE, &json!({"error": why}))
        }
    }
}

impl WebhookServer {
    async fn open(settings: &WebhookSettings, store: Arc<dyn EventStore>) -> Result<Self, EventError> {
        Ok(Self {
            secret: hmac::Key::new(hmac::HMAC_SHA256, &settings.secret),
            types: settings.types.clone(),
            keys: Keys::open(Arc::clone(&store)).await?,
            store,
            rate: Mutex::new(Rate::new(settings.rate, Instant::now())),
            capacity: Semaphore::new(IN_FLIGHT_MAX),
        })
    }

    /// Handles a request. Returns when the event is durable.
    async fn take(&self, request: Request) -> Result<(), Refusal> {
        let Ok(_permit) = self.capacity.try_acquire() else {
            let why =
                format!("{IN_FLIGHT_MAX} requests are already in flight; next: send the request again later");
            return Err(Refusal(StatusCode::SERVICE_UNAVAILABLE, why));
        };
        let (head, body) = request.into_parts();
        let body = read_body(body).await?;
        let header = |name: &str| header_text(&head.headers, name);
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let signature = (header("ordain-time"), header("ordain-signature"));
        request::verify(&self.secret, signature, &body, now.as_secs())?;
        // Verify the signature before checking the rate limit, so that only authenticated senders count against the
        // limit.
        if !self.rate.lock().take(Instant::now()) {
            let why =
                "the request rate exceeds the Rate setting; next: send the request again later".to_owned();
            return Err(Refusal(StatusCode::TOO_MANY_REQUESTS, why));
        }
        let event = request::read(&body)?;
        if !self.types.contains(&event.kind) {
            let why = format!(
                "events of type {} are not accepted; next: add the type to Types, or use one of {}",
                event.kind,
                self.types.join(", ")
            );
            return Err(Refusal(StatusCode::FORBIDDEN, why));
        }
        self.store_event(&event).await
    }

    async fn store_event(&self, event: &Event) -> Result<(), Refusal> {
        let Some(claim) = self.keys.claim(event.key) else {
            let why = "a request with this key is in flight; next: wait for its response, or send the request again later";
            return Err(Refusal(StatusCode::CONFLICT, why.to_owned()));
        };
        let digest = event.digest();
        match claim.known().await.map_err(refusal)? {
            Some(known) if known == digest => return Ok(()),
            Some(_) => {
                let why =
                    "this key was already used for another event; next: use a unique key for each event";
                return Err(Refusal(StatusCode::CONFLICT, why.to_owned()));
            }
            None => {}
        }
        let result = if event.is_retracted {
            self.store.retract(&event.kind, &event.body).await
        } else {
            self.store.broadcast(&event.kind, &event.body).await
        };
        result.map_err(refusal)?;
        claim.remember(&digest).await.map_err(refusal)
    }
}

async fn read_body(body: Body) -> Result<bytes::Bytes, Refusal> {
    let too_large = || {
        let why = format!("the request body is unreadable or exceeds {BODY_BYTES_MAX} bytes");
        Refusal(StatusCode::PAYLOAD_TOO_LARGE, why)
    };
    let too_slow = |_| {
        let why = format!("timed out after {BODY_TIMEOUT:?} waiting for the request body");
        Refusal(StatusCode::REQUEST_TIMEOUT, why)
    };
    let read = timeout(BODY_TIMEOUT, axum::body::to_bytes(body, BODY_BYTES_MAX)).await;
    read.map_err(too_slow)?.map_err(|_| too_large())
}

fn header_text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}

/// Maps an error to a response.
fn refusal(error: EventError) -> Refusal {
    let status = match &error {
        EventError::UnknownType(_) | EventError::TooLarge(..) | EventError::BadBody(_) => {
            StatusCode::UNPROCESSABLE_ENTITY
        }
        EventError::Cancelled | EventError::Store(_) => StatusCode::SERVICE_UNAVAILABLE,
    };
    let why = match error {
        EventError::Cancelled => {
            "the listener is shutting down; next: send the request again later".to_owned()
        }
        EventError::Store(error) => {
            tracing::error!("cannot store an event: {error}");
            "the agent cannot write to its disk; next: check its log, and send the request again later"
                .to_owned()
        }
        EventError::BadBody(ref kind) => format!("{error}; next: {}", body::advice(kind)),
        error => error.to_string(),
    };
    Refusal(status, why)
}
