//! The embedded web page.

use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE};
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::{IntoResponse, Response};

/// Each embedded file's path relative to `web/dist`, and its content.
const FILES: &[(&str, &[u8])] = include!(concat!(env!("OUT_DIR"), "/files.rs"));
const START: &str = "index.html";

/// Serves the file at this path. All views share one file, since the page does its own routing.
pub(crate) fn file(uri: &Uri, request: &HeaderMap) -> Response {
    let path = uri.path().trim_start_matches('/');
    let find = |wanted: &str| FILES.iter().find(|(path, _)| *path == wanted);
    // Channel names may contain dots.
    let is_view = path.starts_with("channels/") || !path.contains('.');
    let Some((path, content)) = find(if is_view { START } else { path }) else {
        return StatusCode::NOT_FOUND.into_response();
    };
    let headers = [(CONTENT_TYPE, content_type(path)), (CACHE_CONTROL, "no-cache")];
    if *path != START {
        return (headers, *content).into_response();
    }
    let page = String::from_utf8_lossy(content).replace("=\"./", &format!("=\"{}", root(uri, request)));
    (headers, page).into_response()
}

/// Returns the URL of the console's root as seen from `uri`, with a trailing slash. The URL is relative unless a proxy
/// specifies a path prefix.
pub(crate) fn root(uri: &Uri, request: &HeaderMap) -> String {
    forwarded_prefix(request).map_or_else(
        || {
            format!(
                "./{}",
                "../".repeat(uri.path().matches('/').count().saturating_sub(1))
            )
        },
        |prefix| format!("{prefix}/"),
    )
}

/// Returns `X-Forwarded-Prefix` without a trailing slash. Accepts only a plain path, because the value is inserted into
/// HTML, a redirect and a cookie.
pub(crate) fn forwarded_prefix(request: &HeaderMap) -> Option<&str> {
    let prefix = request
        .get("x-forwarded-prefix")?
        .to_str()
        .ok()?
        .trim_end_matches('/');
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"/-._~%".contains(&byte);
    (prefix.starts_with('/') && !prefix.starts_with("//") && prefix.bytes().all(is_plain)).then_some(prefix)
}

fn content_type(path: &str) -> &'static str {
    match path.rsplit('.').next() {
        Some("html") => "text/html; charset=utf-8",
        Some("js") => "text/javascript; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("json" | "map" | "webmanifest") => "application/json",
        Some("svg") => "image/svg+xml",
        Some("png") => "image/png",
        Some("ico") => "image/x-icon",
        Some("woff2") => "font/woff2",
        Some("txt") => "text/plain; charset=utf-8",
        _ => "application/octet-stream",
    }
}
