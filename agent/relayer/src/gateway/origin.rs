//! Prevents web pages from spending the account's funds. Any page open in a browser on the same machine can reach the
//! gateway.

use std::net::IpAddr;

use http::header::{HOST, ORIGIN};
use http::uri::Authority;
use http::{HeaderMap, HeaderName, Uri};

/// Header with which browsers mark cross-site requests, even those without an `Origin`.
const FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");

/// Returns the reason for refusing a request, if any. `names` are the gateway's host names in addition to `localhost`.
pub(super) fn refusal(headers: &HeaderMap, names: &[String]) -> Option<String> {
    let text = |name: HeaderName| headers.get(name).map(|value| value.to_str().unwrap_or_default());
    let host = text(HOST);
    if let Some(host) = host
        && !is_known(host, names)
    {
        // The owner of a domain can point it at this machine (DNS rebinding).
        return Some(format!(
            "'{host}' is not a host name of this gateway; next: use its listen address, or add the name to \
             Relay.Gateway.Hosts"
        ));
    }
    let is_own = |origin: &str| {
        let authority = origin
            .parse::<Uri>()
            .ok()
            .and_then(|origin| origin.authority().cloned());
        authority.is_some_and(|origin| {
            Some(origin.as_str()) == host || names.iter().any(|name| name == origin.host())
        })
    };
    let is_foreign = match text(ORIGIN) {
        Some(origin) => !is_own(origin),
        None => matches!(text(FETCH_SITE), Some("cross-site" | "same-site")),
    };
    is_foreign.then(|| {
        "cross-site requests are not allowed to spend this account's funds; next: use a non-browser client, \
         or add the page's host to Relay.Gateway.Hosts"
            .to_owned()
    })
}

/// Returns whether `host` refers to this gateway. IP addresses are always accepted, because a request from a web page
/// to an IP address is detected as cross-site.
fn is_known(host: &str, names: &[String]) -> bool {
    let Ok(authority) = host.parse::<Authority>() else {
        return false;
    };
    let name = authority.host().trim_start_matches('[').trim_end_matches(']');
    name.eq_ignore_ascii_case("localhost")
        || name.parse::<IpAddr>().is_ok()
        || names.iter().any(|known| known.eq_ignore_ascii_case(name))
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;

    fn is_refused(headers: &[(&'static str, &'static str)]) -> bool {
        let headers = headers.iter().map(|(name, value)| {
            let (name, value) = (HeaderName::from_static(name), HeaderValue::from_static(value));
            (name, value)
        });
        refusal(&headers.collect(), &["prices.inside".to_owned()]).is_some()
    }

    #[test]
    fn non_browser_and_same_origin_requests_are_served() {
        for headers in [
            &[][..],
            &[("host", "127.0.0.1:9055")],
            &[("host", "[::1]:9055")],
            &[("host", "localhost:9055"), ("sec-fetch-site", "none")],
            &[("host", "127.0.0.1:9055"), ("origin", "http://127.0.0.1:9055")],
            &[("host", "prices.inside"), ("origin", "https://prices.inside")],
            // The gateway is behind an authenticating proxy.
            &[("host", "127.0.0.1:9055"), ("origin", "https://prices.inside")],
        ] {
            assert!(!is_refused(headers), "{headers:?}");
        }
    }

    #[test]
    fn cross_site_requests_are_refused() {
        for headers in [
            &[("host", "127.0.0.1:9055"), ("origin", "https://site.example")][..],
            &[("host", "127.0.0.1:9055"), ("origin", "http://127.0.0.1:8080")],
            &[("host", "127.0.0.1:9055"), ("origin", "null")],
            &[("host", "127.0.0.1:9055"), ("sec-fetch-site", "cross-site")],
            // DNS rebinding: the domain points at this machine.
            &[
                ("host", "site.example:9055"),
                ("origin", "http://site.example:9055"),
            ],
            &[("host", "site.example:9055")],
        ] {
            assert!(is_refused(headers), "{headers:?}");
        }
    }
}
