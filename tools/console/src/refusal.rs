//! API errors, each with a cause and a next step.

use axum::Json;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use logging::Excerpt;
use serde_json::{Value, json};

/// The response to a rejected or failed request.
#[derive(Clone, Debug)]
pub(crate) struct Refusal {
    pub(crate) status: StatusCode,
    pub(crate) error: String,
    pub(crate) next: String,
}

impl Refusal {
    pub(crate) fn new(status: StatusCode, error: impl Into<String>, next: impl Into<String>) -> Self {
        Self {
            status,
            error: error.into(),
            next: next.into(),
        }
    }

    pub(crate) fn not_found(error: impl Into<String>, next: impl Into<String>) -> Self {
        Self::new(StatusCode::NOT_FOUND, error, next)
    }

    pub(crate) fn future_block(number: u64, height: u64) -> Self {
        let next = format!("the newest block is {}", height.saturating_sub(1));
        Self::not_found(format!("block {number} does not exist yet"), next)
    }

    /// Creates an error for an invalid request.
    pub(crate) fn invalid(error: impl Into<String>, next: impl Into<String>) -> Self {
        Self::new(StatusCode::BAD_REQUEST, error, next)
    }

    /// Creates an error for unreadable data from a node.
    pub(crate) fn unreadable(error: impl std::fmt::Display) -> Self {
        Self::new(
            StatusCode::BAD_GATEWAY,
            error.to_string(),
            "compare the block with another node's copy; `ordain deliver` verifies the whole chain",
        )
    }

    pub(crate) fn to_json(&self) -> Value {
        json!({ "error": Excerpt::message(&self.error).to_string(), "next": self.next })
    }
}

impl IntoResponse for Refusal {
    fn into_response(self) -> Response {
        (self.status, Json(self.to_json())).into_response()
    }
}
