//! Serves HTTP/1.1 connections, each in its own task, with limits and a common shutdown.

use std::error::Error;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use axum::middleware::Next;
use axum::response::Response;
use http::header::{CONNECTION, CONTENT_TYPE};
use http::{HeaderName, HeaderValue, StatusCode};
use hyper::body::Incoming as RequestBody;
use hyper::server::conn::http1;
use hyper::service::{Service, service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tower::ServiceExt;

use crate::ended;
use crate::tls::{Connection, Incoming};

/// Maximum length of a client-supplied request id.
const REQUEST_ID_BYTES_MAX: usize = 128;

static REQUEST_ID: HeaderName = HeaderName::from_static("x-request-id");

/// Grace period for in-flight requests during shutdown.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);

/// Serves `router` until `stop` is cancelled, as [`serve_each`] does.
pub async fn serve(incoming: Incoming, router: Router, stop: CancellationToken) {
    let mut http1 = http1::Builder::new();
    http1
        .timer(TokioTimer::new())
        // Applies to idle connections too.
        .header_read_timeout(incoming.header_time())
        .title_case_headers(true); // Fabric's spelling, which scripts may match
    let connection_stop = stop.clone();
    let serve_router = move |connection: Connection| {
        let (http1, stop) = (http1.clone(), connection_stop.clone());
        let router = if connection.is_surplus() {
            overloaded_router()
        } else {
            router.clone()
        };
        let peer = connection.peer().clone();
        let service = service_fn(move |request: http::Request<RequestBody>| {
            let mut request = request.map(Body::new);
            request.extensions_mut().insert(peer.clone());
            router.clone().oneshot(request)
        });
        async move { serve_connection(&http1, connection, service, &stop).await }
    };
    serve_each(incoming, serve_router, stop).await;
}

/// Calls `serve` for each connection in a separate task until `stop` is cancelled. In-flight requests then get a few
/// seconds to finish.
///
/// The listener and all connections are closed when this function returns.
pub async fn serve_each<F>(mut incoming: Incoming, serve: impl Fn(Connection) -> F, stop: CancellationToken)
where
    F: Future<Output = ()> + Send + 'static,
{
    let (connections, over) = (TaskTracker::new(), CancellationToken::new());
    while let Some(Some(connection)) = stop.run_until_cancelled(incoming.accept()).await {
        connections.spawn(over.clone().run_until_cancelled_owned(serve(connection)));
    }
    drop(incoming);
    if !ended(&connections, DRAIN_TIMEOUT).await {
        tracing::warn!("aborted in-flight HTTP requests after {DRAIN_TIMEOUT:?}");
        over.cancel();
        connections.wait().await;
    }
}

/// Serves one connection until it closes. Accepts no new requests after `stop` is cancelled.
pub async fn serve_connection<S, B>(
    http1: &http1::Builder,
    stream: impl AsyncRead + AsyncWrite + Unpin,
    service: S,
    stop: &CancellationToken,
) where
    S: Service<http::Request<RequestBody>, Response = http::Response<B>>,
    S::Error: Into<Box<dyn Error + Send + Sync>>,
    B: hyper::body::Body + 'static,
    B::Error: Into<Box<dyn Error + Send + Sync>>,
{
    let mut serving = std::pin::pin!(http1.serve_connection(TokioIo::new(stream), service));
    let outcome = tokio::select! {
        outcome = serving.as_mut() => outcome,
        () = stop.cancelled() => {
            serving.as_mut().graceful_shutdown();
            serving.await
        }
    };
    if let Err(error) = outcome {
        tracing::debug!("HTTP connection ended: {error}");
    }
}

/// Adds a request ID to each response. Uses the client's ID, or generates a new one.
pub async fn with_request_id(request: Request, next: Next) -> Response {
    let given = request.headers().get(&REQUEST_ID).cloned();
    let mut reply = next.run(request).await;
    let id = given
        .filter(|id| !id.is_empty() && id.len() <= REQUEST_ID_BYTES_MAX)
        .or_else(|| HeaderValue::from_str(&uuid::Uuid::new_v4().to_string()).ok());
    if let Some(id) = id {
        reply.headers_mut().insert(REQUEST_ID.clone(), id);
    }
    reply
}

/// The reply for an unknown path.
pub fn no_such_path() -> Response {
    let mut reply = Response::new(Body::from("404 page not found\n"));
    *reply.status_mut() = StatusCode::NOT_FOUND;
    let plain = HeaderValue::from_static("text/plain; charset=utf-8");
    reply.headers_mut().insert(CONTENT_TYPE, plain);
    reply
}

/// Returns the router for connections that exceed the connection limit.
fn overloaded_router() -> Router {
    let text =
        r#"{"error":"this listener has reached its limit of connections (General.Limits.Connections)"}"#;
    let headers = [(CONTENT_TYPE, "application/json"), (CONNECTION, "close")];
    Router::new().fallback(move || async move { (StatusCode::SERVICE_UNAVAILABLE, headers, text) })
}
