//! Route handlers and client authentication.

use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::Router;
use axum::extract::{DefaultBodyLimit, Request, State};
use axum::http::{Method, StatusCode};
use axum::middleware::{self, Next};
use axum::response::Response;
use axum::routing::any;
use bytes::Bytes;
use serde_json::Value;

use super::{Shared, reply};
use crate::http1::{no_such_path, with_request_id};
use crate::tls::Peer;

/// Maximum size of a logging spec request body.
const SPEC_BYTES_MAX: usize = 64 * 1024;
/// Timeout for receiving the request body.
const BODY_TIMEOUT: Duration = Duration::from_secs(10);

type SharedState = State<Arc<Shared>>;

pub(super) fn router(shared: Arc<Shared>) -> Router {
    let protected = Router::new()
        .route("/logspec", any(logspec))
        .route("/metrics", any(metrics))
        .layer(middleware::from_fn_with_state(
            Arc::clone(&shared),
            require_certificate,
        ));
    Router::new()
        .route("/healthz", any(healthz))
        .route("/readyz", any(readyz))
        .route("/version", any(version))
        .merge(protected)
        .layer(middleware::from_fn(with_request_id))
        .fallback(async || no_such_path())
        .layer(DefaultBodyLimit::max(SPEC_BYTES_MAX))
        .with_state(shared)
}

/// With TLS, rejects clients that presented no certificate. Presented certificates were verified in the handshake.
async fn require_certificate(State(shared): SharedState, request: Request, next: Next) -> Response {
    if is_known(&shared, &request) {
        next.run(request).await
    } else {
        reply::empty(StatusCode::UNAUTHORIZED)
    }
}

fn is_known(shared: &Shared, request: &Request) -> bool {
    !shared.is_tls || peer(request).is_some_and(|peer| peer.certificate().is_some())
}

fn peer(request: &Request) -> Option<&Peer> {
    request.extensions().get::<Peer>()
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

async fn metrics(State(shared): SharedState) -> Response {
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

async fn logspec(State(shared): SharedState, method: Method, request: Request) -> Response {
    match method {
        Method::GET => reply::spec(&shared.loggers.spec()),
        Method::PUT => set_logspec(&shared, request).await,
        other => reply::bad_request(&reply::wrong_method(&other)),
    }
}

async fn set_logspec(shared: &Shared, request: Request) -> Response {
    let who = peer(&request).map_or_else(|| "unknown".to_owned(), |peer| peer.remote_addr.to_string());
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

async fn readyz(State(shared): SharedState, method: Method, request: Request) -> Response {
    if method != Method::GET {
        return reply::empty(StatusCode::METHOD_NOT_ALLOWED);
    }
    let query = request.uri().query().unwrap_or_default().to_owned();
    let is_known = is_known(&shared, &request);
    Arc::clone(&shared.program).ready(query, is_known).await
}

#[cfg(test)]
mod tests;
