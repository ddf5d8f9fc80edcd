//! Route handlers and client authentication.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::extract::{DefaultBodyLimit, Request, State};
use axum::http::{HeaderMap, Method, StatusCode};
use axum::middleware;
use axum::response::{IntoResponse, Response};
use axum::routing::any;
use axum::{Extension, Router};
use bytes::Bytes;
use serde_json::Value;

use super::{Shared, reply};
use crate::access::Caller;
use crate::http1::{no_such_path, with_request_id};
use crate::tls::Peer;

/// Maximum size of a logging spec request body.
const SPEC_BYTES_MAX: usize = 64 * 1024;
/// Timeout for receiving the request body.
const BODY_TIMEOUT: Duration = Duration::from_secs(10);

type SharedState = State<Arc<Shared>>;
type Client = Extension<Peer>;

pub(super) fn router(shared: Arc<Shared>) -> Router {
    Router::new()
        .route("/healthz", any(healthz))
        .route("/readyz", any(readyz))
        .route("/version", any(version))
        .route("/logspec", any(logspec))
        .route("/metrics", any(metrics))
        .layer(middleware::from_fn(with_request_id))
        .fallback(async || no_such_path())
        .layer(DefaultBodyLimit::max(SPEC_BYTES_MAX))
        .with_state(shared)
}

/// Returns the response for a client that may not read details, or may not use a route that `is_private`. With TLS, both
/// need a certificate, which the handshake has verified.
fn refusal(shared: &Shared, peer: &Peer, headers: &HeaderMap, is_private: bool) -> Option<Response> {
    if shared.is_tls && peer.caller != Caller::Certified {
        return Some(reply::empty(StatusCode::UNAUTHORIZED));
    }
    let refusal = is_private.then(|| shared.access.check(peer, headers).err())?;
    refusal.map(IntoResponse::into_response)
}

async fn healthz(State(shared): SharedState, method: Method) -> Response {
    if method != Method::GET {
        return reply::empty(StatusCode::METHOD_NOT_ALLOWED);
    }
    reply::health(&shared.failed_checks(Instant::now()))
}

async fn version(State(shared): SharedState, method: Method) -> Response {
    if method == Method::GET {
        reply::version(shared.program.version())
    } else {
        reply::version_wrong_method(&method)
    }
}

async fn metrics(State(shared): SharedState, Extension(peer): Client, headers: HeaderMap) -> Response {
    if let Some(refusal) = refusal(&shared, &peer, &headers, shared.program.has_balances()) {
        return refusal;
    }
    let Some(exposition) = shared.exposition.get().map(Arc::clone) else {
        return no_such_path();
    };
    match tokio::task::spawn_blocking(move || exposition()).await {
        Ok((content_type, text)) => reply::metrics(content_type, text),
        Err(error) => {
            tracing::error!("cannot render metrics: {error}");
            reply::empty(StatusCode::INTERNAL_SERVER_ERROR)
        }
    }
}

async fn logspec(
    State(shared): SharedState,
    Extension(peer): Client,
    method: Method,
    request: Request,
) -> Response {
    if let Some(refusal) = refusal(&shared, &peer, request.headers(), method == Method::PUT) {
        return refusal;
    }
    match method {
        Method::GET => reply::spec(&shared.loggers.spec()),
        Method::PUT => set_logspec(&shared, peer.remote_addr, request).await,
        other => reply::bad_request(&reply::wrong_method(&other)),
    }
}

async fn set_logspec(shared: &Shared, who: SocketAddr, request: Request) -> Response {
    let reading = axum::body::to_bytes(request.into_body(), SPEC_BYTES_MAX);
    let body = match tokio::time::timeout(BODY_TIMEOUT, reading).await {
        Ok(Ok(body)) => body,
        Ok(Err(error)) => {
            let reason = format!("cannot read the request body (limit is {SPEC_BYTES_MAX} bytes): {error}");
            return reply::bad_request(&reason);
        }
        Err(_) => {
            return reply::bad_request(&format!(
                "timed out after {BODY_TIMEOUT:?} waiting for the request body"
            ));
        }
    };
    let set = parse_spec(&body).and_then(|spec| shared.loggers.set_spec(&spec));
    match set {
        Ok(()) => {
            let spec = shared.loggers.spec();
            tracing::info!("logging spec is now {spec}, set by {who}");
            reply::empty(StatusCode::NO_CONTENT)
        }
        Err(reason) => reply::bad_request(&reason),
    }
}

/// Parses the spec in a request body as Fabric does: the key is case-insensitive, a missing key means an empty spec,
/// and other keys are ignored.
fn parse_spec(body: &Bytes) -> Result<String, String> {
    if body.is_empty() {
        return Err("EOF".to_owned());
    }
    let value: Value = serde_json::from_slice(body).map_err(|error| error.to_string())?;
    let Value::Object(members) = value else {
        return Err("expected an object such as {\"spec\":\"info\"}".to_owned());
    };
    let spec = members
        .into_iter()
        .find(|(key, _)| key.eq_ignore_ascii_case("spec"));
    match spec.map(|(_, spec)| spec) {
        None | Some(Value::Null) => Ok(String::new()),
        Some(Value::String(spec)) => Ok(spec),
        Some(other) => Err(format!("spec must be a string, got {other}")),
    }
}

async fn readyz(
    State(shared): SharedState,
    Extension(peer): Client,
    method: Method,
    request: Request,
) -> Response {
    if method != Method::GET {
        return reply::empty(StatusCode::METHOD_NOT_ALLOWED);
    }
    let query = request.uri().query().unwrap_or_default().to_owned();
    let is_known = refusal(&shared, &peer, request.headers(), shared.program.has_balances()).is_none();
    Arc::clone(&shared.program).ready(query, is_known).await
}

#[cfg(test)]
mod tests;
