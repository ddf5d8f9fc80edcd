//! Access control for the console.
//!
//! The printed link contains a token. The token is exchanged for a cookie, which removes it from the URL, and data
//! requests require this cookie. Other sites in the same browser cannot access the data:
//!
//! | attack | defence |
//! |---|---|
//! | cross-site request | the cookie is not sent, or `Sec-Fetch-Site` and `Origin` reveal another site |
//! | DNS rebinding | `Host` must be an IP address or a known name |
//!
//! The static files contain no secrets and need no cookie, so links to the page work from any site.

use std::net::IpAddr;

use axum::http::{HeaderMap, StatusCode};
use sha2::{Digest as _, Sha256};

use crate::refusal::Refusal;

const NEW_LINK: &str = "open the link that `ordain console` printed when it last started";

#[derive(Debug)]
pub(crate) struct Guard {
    /// SHA-256 of the token, so that comparison time reveals nothing about it.
    token: [u8; 32],
    /// The cookie name. It includes the port, because cookies are shared by all ports of a host.
    cookie: String,
    is_tls: bool,
    /// The configured listen host.
    host: String,
    /// The `host` or `host:port` of each reverse proxy.
    proxies: Vec<String>,
}

pub(crate) fn new_token() -> String {
    hex::encode(rand::random::<[u8; 32]>())
}

impl Guard {
    pub(crate) fn new(token: &str, port: u16, is_tls: bool, host: &str, proxies: Vec<String>) -> Self {
        Self {
            token: Sha256::digest(token).into(),
            cookie: format!("console-{port}"),
            is_tls,
            host: host.to_owned(),
            proxies: proxies.into_iter().map(|name| authority_of(&name)).collect(),
        }
    }

    fn knows(&self, token: &str) -> bool {
        Sha256::digest(token)[..] == self.token
    }

    /// Exchanges the link's token for a cookie that is scoped to `path`.
    pub(crate) fn cookie_for(&self, token: &str, path: &str) -> Result<String, Refusal> {
        if !self.knows(token) {
            let error = "this link is no longer valid";
            return Err(Refusal::new(StatusCode::UNAUTHORIZED, error, NEW_LINK));
        }
        let secure = if self.is_tls { "; Secure" } else { "" };
        Ok(format!(
            "{}={token}; Path={path}; HttpOnly; SameSite=Strict{secure}",
            self.cookie
        ))
    }

    /// Checks the `Host` header.
    pub(crate) fn check_host(&self, headers: &HeaderMap) -> Result<(), Refusal> {
        let host = text(headers, "host").unwrap_or_default();
        let name = name_of(host);
        let is_address = name.trim_matches(['[', ']']).parse::<IpAddr>().is_ok();
        let mut known = self.proxies.iter().map(|proxy| name_of(proxy));
        let is_known = ["localhost", &self.host]
            .iter()
            .any(|known| name.eq_ignore_ascii_case(known))
            || known.any(|known| name.eq_ignore_ascii_case(known));
        if is_address || (is_known && !name.is_empty()) {
            return Ok(());
        }
        Err(Refusal::new(
            StatusCode::MISDIRECTED_REQUEST,
            "the console is not served under this host name",
            "start the console with --name set to the host name used in the browser",
        ))
    }

    /// Checks that the request is same-origin and carries the session cookie.
    pub(crate) fn check_data_request(&self, headers: &HeaderMap) -> Result<(), Refusal> {
        let site = text(headers, "sec-fetch-site").unwrap_or("none");
        let is_own = text(headers, "origin").is_none_or(|origin| self.is_own(origin, headers));
        if !is_own || !["same-origin", "none"].contains(&site) {
            return Err(Refusal::new(
                StatusCode::FORBIDDEN,
                "cross-origin requests are not allowed",
                "open the console directly; if it is behind a proxy, start it with --name set to the host \
                 name used in the browser",
            ));
        }
        let cookies = headers
            .get_all("cookie")
            .iter()
            .filter_map(|value| value.to_str().ok());
        let mut pairs = cookies.flat_map(|cookies| cookies.split(';'));
        let has_cookie = pairs.any(|pair| {
            let pair = pair.trim().split_once('=');
            pair.is_some_and(|(name, value)| name == self.cookie && self.knows(value))
        });
        if !has_cookie {
            let error = "this browser is not signed in";
            return Err(Refusal::new(StatusCode::UNAUTHORIZED, error, NEW_LINK));
        }
        Ok(())
    }

    fn is_own(&self, origin: &str, headers: &HeaderMap) -> bool {
        let Some((_, authority)) = origin.split_once("://") else {
            return false;
        };
        let is_same = |known: &str| authority.eq_ignore_ascii_case(known);
        text(headers, "host").is_some_and(is_same) || self.proxies.iter().any(|proxy| is_same(proxy))
    }
}

fn text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}

/// Reduces a name or a pasted URL to the `host` or `host:port` that a browser sends.
fn authority_of(name: &str) -> String {
    let name = name.trim().to_ascii_lowercase();
    let (scheme, rest) = name.split_once("://").unwrap_or(("https", &name));
    let authority = rest.split(['/', '?', '#']).next().unwrap_or(rest);
    let default_port = if scheme == "http" { ":80" } else { ":443" };
    authority
        .strip_suffix(default_port)
        .unwrap_or(authority)
        .to_owned()
}

/// Returns the host without its port; an IPv6 address keeps its brackets.
fn name_of(authority: &str) -> &str {
    match authority.rsplit_once(':') {
        Some((name, port)) if !port.ends_with(']') => name,
        _ => authority,
    }
}

#[cfg(test)]
mod tests {
    use axum::http::HeaderName;

    use super::*;

    fn headers(pairs: &[(&str, &str)]) -> HeaderMap {
        let parse = |(name, value): &(&str, &str)| {
            let name: HeaderName = name.parse().unwrap();
            (name, value.parse().unwrap())
        };
        pairs.iter().map(parse).collect()
    }

    #[test]
    fn name_may_be_a_pasted_url() {
        for name in [
            "a.test",
            "HTTPS://A.test/console/?x",
            "a.test:443",
            " http://a.test:80/",
        ] {
            assert_eq!(authority_of(name), "a.test");
        }
        assert_eq!(authority_of("https://[::1]:8443/"), "[::1]:8443");
    }

    fn guard() -> Guard {
        let proxies = vec!["console.example.com".to_owned()];
        Guard::new("secret", 8420, false, "127.0.0.1", proxies)
    }

    #[test]
    fn unknown_host_names_are_rejected() {
        for (host, is_known) in [
            ("127.0.0.1:8420", true),
            ("[::1]:8420", true),
            ("localhost:8420", true),
            ("console.example.com", true),
            ("evil.example.com:8420", false),
            ("127.0.0.1.example.com", false),
            ("", false),
        ] {
            let checked = guard().check_host(&headers(&[("host", host)]));
            assert_eq!(checked.is_ok(), is_known, "{host}");
        }
        assert!(guard().check_host(&HeaderMap::new()).is_err());
    }

    #[test]
    fn data_requests_require_same_origin_and_cookie() {
        let (host, cookie) = (("host", "127.0.0.1:8420"), ("cookie", "a=b; console-8420=secret"));
        let own = ("origin", "http://127.0.0.1:8420");
        let check = |pairs: &[_]| {
            guard()
                .check_data_request(&headers(pairs))
                .map_err(|refusal| refusal.status)
        };
        assert_eq!(check(&[host, cookie]), Ok(()));
        assert_eq!(check(&[host, cookie, own]), Ok(()));
        assert_eq!(
            check(&[host, cookie, ("origin", "https://console.example.com")]),
            Ok(())
        );
        for other in [
            ("origin", "http://127.0.0.1:3000"),
            ("origin", "https://example.com"),
            ("origin", "null"),
            ("sec-fetch-site", "same-site"),
            ("sec-fetch-site", "cross-site"),
        ] {
            assert_eq!(
                check(&[host, cookie, other]),
                Err(StatusCode::FORBIDDEN),
                "{other:?}"
            );
        }
        for wrong in ["", "console-8420=", "console-8420=other", "console-1=secret"] {
            assert_eq!(
                check(&[host, ("cookie", wrong)]),
                Err(StatusCode::UNAUTHORIZED),
                "{wrong}"
            );
        }
    }

    #[test]
    fn only_current_token_is_exchanged_for_cookie() {
        let cookie = guard().cookie_for("secret", "/").unwrap();
        assert!(cookie.contains("HttpOnly; SameSite=Strict"), "{cookie}");
        assert_eq!(
            guard().cookie_for("Secret", "/").unwrap_err().status,
            StatusCode::UNAUTHORIZED
        );
    }
}
