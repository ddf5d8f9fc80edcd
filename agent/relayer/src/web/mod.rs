//! HTTP/1.1 clients and servers for the proxy and the gateway.
//!
//! | module | contents |
//! |---|---|
//! | [`body`] | bodies that are hashed while they stream |
//! | [`calls`] | the HTTP client, with persistent connections |
//! | [`reach`] | allowed target addresses |
//! | [`url`] | URL validation |
//! | [`listener`] | the HTTP server, which reports when a response is fully written |

pub(crate) mod body;
pub(crate) mod calls;
mod flush;
pub(crate) mod listener;
pub(crate) mod reach;
pub(crate) mod url;

use http::header::{
    CONNECTION, CONTENT_TYPE, EXPECT, PROXY_AUTHENTICATE, PROXY_AUTHORIZATION, TE, TRAILER,
    TRANSFER_ENCODING, UPGRADE,
};
use http::{HeaderMap, HeaderName, HeaderValue, Method, Response, StatusCode};

pub use body::Body;
pub(crate) use flush::FlushCallback;

/// The host and scheme that the client requested, for servers that build links from them.
pub(crate) const FORWARDED_HOST: HeaderName = HeaderName::from_static("x-forwarded-host");
pub(crate) const FORWARDED_PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");

/// Removes hop-by-hop headers.
pub(crate) fn drop_connection_headers(headers: &mut HeaderMap) {
    let values = headers.get_all(CONNECTION).iter();
    let lists = values.filter_map(|value| value.to_str().ok());
    let names = lists.flat_map(|list| list.split(','));
    let of_connection: Vec<HeaderName> = names.filter_map(|name| name.trim().parse().ok()).collect();
    let known = [
        CONNECTION,
        EXPECT,
        PROXY_AUTHENTICATE,
        PROXY_AUTHORIZATION,
        TE,
        TRAILER,
        TRANSFER_ENCODING,
        UPGRADE,
        HeaderName::from_static("keep-alive"),
        HeaderName::from_static("proxy-connection"),
    ];
    for name in of_connection.iter().chain(&known) {
        headers.remove(name);
    }
}

/// Whether a response can have a body and trailers.
pub(crate) fn has_body(method: &Method, status: StatusCode) -> bool {
    let is_without = matches!(status, StatusCode::NO_CONTENT | StatusCode::NOT_MODIFIED);
    *method != Method::HEAD && !is_without && !status.is_informational()
}

pub(crate) fn text(status: StatusCode, text: &str) -> Response<Body> {
    let mut response = Response::new(body::whole(format!("{text}\n")));
    *response.status_mut() = status;
    let plain = HeaderValue::from_static("text/plain; charset=utf-8");
    response.headers_mut().insert(CONTENT_TYPE, plain);
    response
}

/// Formats an error with its chain of sources.
pub(crate) fn whole_text(error: &dyn std::error::Error) -> String {
    let (mut text, mut behind) = (error.to_string(), error.source());
    while let Some(error) = behind {
        text = format!("{text}: {error}");
        behind = error.source();
    }
    text
}
