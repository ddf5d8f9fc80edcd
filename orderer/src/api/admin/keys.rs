//! The route that `ordain config rotate` uses to read a node's new keys and activate them.

use std::sync::Arc;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::{Request, State};
use axum::http::{Method, Response, StatusCode};
use axum::middleware;
use axum::routing::any;
use http_server::http1::with_request_id;
use node_api::participation::keys::{KEYS_PATH, KeyStatus, TlsCertificates};

use super::reply;
use crate::cause::Cause;

/// Maximum request body size, which is far more than two certificates need.
const BODY_BYTES_MAX: usize = 64 * 1024;

/// Access to this node's keys. Both methods read files.
pub trait NodeKeys: Send + Sync + 'static {
    fn status(&self) -> Result<KeyStatus, KeyError>;

    /// Switches to the TLS keys on disk if they match `expected`. On error, the old keys stay in use.
    fn switch_tls(&self, expected: &TlsCertificates) -> Result<(), KeyError>;
}

#[derive(Debug, thiserror::Error)]
pub enum KeyError {
    /// A file cannot be read, or a certificate does not match its key.
    #[error("the node cannot load its key files: {0}")]
    Files(#[source] Cause),
    #[error("the node's TLS key files do not match the keys in the request")]
    OtherKeys,
    #[error("the node is stopping")]
    Stopping,
    /// The keys that this channel lists are not known yet.
    #[error("channel {0} is still starting; try again when the node is ready")]
    Starting(String),
}

pub fn router(keys: Arc<dyn NodeKeys>) -> Router {
    Router::new()
        .route(KEYS_PATH, any(serve))
        .layer(middleware::from_fn(with_request_id))
        .with_state(keys)
}

async fn serve(State(keys): State<Arc<dyn NodeKeys>>, request: Request) -> Response<Body> {
    match request.method().clone() {
        Method::GET => respond(move || keys.status().map(|status| reply::keys(&status))).await,
        Method::PUT => match certificates(request).await {
            Ok(expected) => respond(move || keys.switch_tls(&expected).map(|()| reply::no_content())).await,
            Err(reason) => reply::error(StatusCode::BAD_REQUEST, &format!("invalid body: {reason}")),
        },
        other => reply::wrong_method(&other, "GET, PUT"),
    }
}

/// Reason for rejecting a request body.
#[derive(Debug, thiserror::Error)]
enum BodyError {
    #[error("read failed (at most {BODY_BYTES_MAX} bytes are allowed): {0}")]
    Read(#[from] axum::Error),
    #[error(transparent)]
    Json(#[from] serde_json::Error),
}

async fn certificates(request: Request) -> Result<TlsCertificates, BodyError> {
    let body = to_bytes(request.into_body(), BODY_BYTES_MAX).await?;
    Ok(serde_json::from_slice(&body)?)
}

async fn respond(work: impl FnOnce() -> Result<Response<Body>, KeyError> + Send + 'static) -> Response<Body> {
    match tokio::task::spawn_blocking(work).await {
        Ok(Ok(response)) => response,
        Ok(Err(error @ (KeyError::Stopping | KeyError::Starting(_)))) => {
            reply::error(StatusCode::SERVICE_UNAVAILABLE, &error.to_string())
        }
        Ok(Err(error)) => reply::error(StatusCode::CONFLICT, &error.to_string()),
        Err(error) => reply::error(StatusCode::INTERNAL_SERVER_ERROR, &error.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn oversized_body_is_refused_with_the_limit() {
        for more in [0, 1] {
            let request = Request::new(Body::from(" ".repeat(BODY_BYTES_MAX + more)));
            let reason = certificates(request).await.err().unwrap().to_string();
            assert_eq!(reason.contains("at most 65536 bytes"), more == 1, "{reason}");
        }
    }
}
