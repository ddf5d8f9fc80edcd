//! Status codes and JSON bodies of responses. `/healthz`, `/version` and `/logspec` match Fabric.

use axum::body::Body;
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderValue, Method, StatusCode};
use axum::response::Response;
use bytes::Bytes;
use logging::Excerpt;
use serde::Serialize;

use super::Version;
use super::health::FailedCheck;

const JSON: &str = "application/json";

#[derive(Serialize)]
struct HealthJson<'a> {
    status: &'static str,
    time: String,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    failed_checks: &'a [FailedCheck],
}

#[derive(Serialize)]
struct VersionJson {
    #[serde(rename = "CommitSHA")]
    commit: &'static str,
    #[serde(rename = "Version")]
    version: &'static str,
}

#[derive(Serialize)]
struct SpecJson<'a> {
    spec: &'a str,
}

#[derive(Serialize)]
struct ErrorJson<'a> {
    error: &'a str,
}

#[derive(Serialize)]
struct CapitalErrorJson<'a> {
    #[serde(rename = "Error")]
    error: &'a str,
}

/// Returns status 200, or status 503 with the failed checks.
pub(super) fn health(failed_checks: &[FailedCheck]) -> Response {
    let (code, status) = if failed_checks.is_empty() {
        (StatusCode::OK, "OK")
    } else {
        (StatusCode::SERVICE_UNAVAILABLE, "Service Unavailable")
    };
    let body = HealthJson {
        status,
        time: now(),
        failed_checks,
    };
    json(code, &body, "")
}

pub(super) fn version(Version { version, commit }: Version) -> Response {
    let body = VersionJson { commit, version };
    json(StatusCode::OK, &body, "")
}

/// Returns 400 for an unsupported method, with the key capitalised as in Fabric.
pub(super) fn version_wrong_method(method: &Method) -> Response {
    let error = &wrong_method(method);
    json(StatusCode::BAD_REQUEST, &CapitalErrorJson { error }, "")
}

pub(super) fn spec(spec: &str) -> Response {
    json(StatusCode::OK, &SpecJson { spec }, "\n")
}

pub fn bad_request(error: &str) -> Response {
    let error = &Excerpt::message(error).to_string();
    json(StatusCode::BAD_REQUEST, &ErrorJson { error }, "\n")
}

pub(super) fn wrong_method(method: &Method) -> String {
    format!("invalid request method: {}", Excerpt::name(method))
}

/// A reply without a body.
pub fn empty(status: StatusCode) -> Response {
    let mut reply = Response::new(Body::empty());
    *reply.status_mut() = status;
    reply
}

pub(super) fn metrics(content_type: &'static str, text: Bytes) -> Response {
    let mut reply = Response::new(Body::from(text));
    let content_type = HeaderValue::from_static(content_type);
    reply.headers_mut().insert(CONTENT_TYPE, content_type);
    reply
}

/// The current time in RFC 3339.
pub fn now() -> String {
    jiff::Timestamp::now().to_string()
}

/// Builds a JSON reply. `end` is empty, or the newline that Fabric appends to some replies.
pub fn json(status: StatusCode, body: &impl Serialize, end: &str) -> Response {
    // Maps with string keys always serialize.
    let text = serde_json::to_string(body).unwrap_or_default();
    let mut reply = Response::new(Body::from(text + end));
    *reply.status_mut() = status;
    let kind = HeaderValue::from_static(JSON);
    reply.headers_mut().insert(CONTENT_TYPE, kind);
    reply
}
