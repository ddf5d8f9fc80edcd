//! HTTP client with persistent connections.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use http::uri::{PathAndQuery, Scheme, Uri};
use http::{Request, Response, Version};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use rustls::pki_types::CertificateDer;
use sdk::tls::ClientTls;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::body::Body;
use super::reach::{AllowedTargets, Resolver};
use super::whole_text;

/// How long idle connections are kept. Common servers close them after 5 s, which would lose a request sent at that
/// moment.
const IDLE_TIME: Duration = Duration::from_secs(4);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timeouts {
    pub connect: Duration,
    /// Timeout between sending the request and receiving the response headers.
    pub answer: Duration,
    /// Timeout between two chunks of a body.
    pub idle: Duration,
}

impl Default for Timeouts {
    fn default() -> Self {
        Self {
            connect: Duration::from_secs(2),
            answer: Duration::from_mins(1),
            idle: Duration::from_mins(1),
        }
    }
}

/// An HTTP client. Cheap to clone; clones share connections.
#[derive(Clone)]
pub(crate) struct Caller {
    client: Client<HttpsConnector<HttpConnector<Resolver>>, Body>,
    timeouts: Timeouts,
}

/// Why a call failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum CallError {
    /// The connection failed, so nothing was sent.
    #[error("the server cannot be reached: {0}")]
    Unreachable(String),
    /// The request may have been executed.
    #[error("the server did not respond within {time:?}; next: raise {setting} if it needs more time")]
    Silent { time: Duration, setting: &'static str },
    /// The connection was lost. The request may have been executed.
    #[error("the connection was lost: {0}")]
    Broken(String),
    /// The request body was aborted.
    #[error("the request body is incomplete: {0}")]
    Body(String),
}

impl Caller {
    /// Creates a client that trusts the system's root certificates and those in `trusted`, in DER. Redirects are not
    /// followed. Callers must check IP addresses in URLs with [`Base::is_within`].
    pub(crate) fn new(
        timeouts: Timeouts,
        trusted: &[CertificateDer<'static>],
        reach: AllowedTargets,
    ) -> Result<Self, sdk::tls::TlsError> {
        let of_machine = rustls_native_certs::load_native_certs().certs;
        let authorities = of_machine.iter().chain(trusted).map(AsRef::as_ref);
        let mut tls = ClientTls::for_authorities(authorities, None)?.config_for("http/1.1");
        tls.alpn_protocols.clear(); // the connector sets its own protocols
        let mut tcp = HttpConnector::new_with_resolver(reach.resolver());
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        tcp.set_connect_timeout(Some(timeouts.connect));
        let connector = HttpsConnectorBuilder::new()
            .with_tls_config(tls)
            .https_or_http()
            .enable_http1()
            .wrap_connector(tcp);
        let client = Client::builder(TokioExecutor::new())
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(IDLE_TIME)
            .build(connector);
        Ok(Self { client, timeouts })
    }

    /// Sends a request and returns once the response headers arrive. `is_sent` is cancelled when the whole request has
    /// been sent, which starts the response timeout. Until then, the server must keep reading.
    pub(crate) async fn call(
        &self,
        request: Request<Body>,
        is_sent: &CancellationToken,
    ) -> Result<Response<Incoming>, CallError> {
        let taken = Arc::new(AtomicU64::new(0));
        let request = if is_sent.is_cancelled() {
            request
        } else {
            request.map(|body| counted(body, &taken))
        };
        tokio::select! {
            biased;
            responded = self.client.request(request) => {
                let mut response = responded.map_err(|error| fault(&error))?;
                // Forwarding the response as HTTP/1.0 would prevent this agent from adding trailers.
                *response.version_mut() = Version::HTTP_11;
                Ok(response)
            }
            error = self.timed_out(is_sent, &taken) => Err(error),
        }
    }

    /// Completes when the server has exceeded a timeout.
    async fn timed_out(&self, is_sent: &CancellationToken, taken: &AtomicU64) -> CallError {
        let Timeouts { answer, idle, .. } = self.timeouts;
        // The client's own pauses are limited to `idle`, so a longer stall is caused by the server.
        let (delay, mut before) = (2 * idle, 0);
        while is_sent.run_until_cancelled(sleep(delay)).await.is_some() {
            let now = taken.load(Ordering::Relaxed);
            if now == before {
                return CallError::Silent {
                    time: delay,
                    setting: "Relay.IdleTime",
                };
            }
            before = now;
        }
        sleep(answer).await;
        CallError::Silent {
            time: answer,
            setting: "Relay.AnswerTime",
        }
    }

    /// Returns the timeout between two chunks of a body.
    pub(crate) fn idle_time(&self) -> Duration {
        self.timeouts.idle
    }
}

/// Counts the chunks read from a body.
fn counted(body: Body, taken: &Arc<AtomicU64>) -> Body {
    let taken = Arc::clone(taken);
    let counted = body.map_frame(move |piece| {
        taken.fetch_add(1, Ordering::Relaxed);
        piece
    });
    counted.boxed_unsync()
}

fn fault(error: &hyper_util::client::legacy::Error) -> CallError {
    let text = whole_text(error);
    if error.is_connect() {
        return CallError::Unreachable(text);
    }
    let behind = std::error::Error::source(error);
    let behind = behind.and_then(|behind| behind.downcast_ref::<hyper::Error>());
    if behind.is_some_and(hyper::Error::is_user) {
        return CallError::Body(text);
    }
    CallError::Broken(text)
}

/// Base URL of a server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Base {
    scheme: Scheme,
    authority: http::uri::Authority,
    /// The base path, without a trailing slash.
    path: String,
}

impl Base {
    /// Parses a URL such as `https://shop.example/api`. Returns `None` if it is not an HTTP URL, or has credentials or
    /// a query.
    pub(crate) fn parse(url: &str) -> Option<Self> {
        let uri = super::url::parse(url).ok()?;
        Some(Self {
            scheme: uri.scheme()?.clone(),
            authority: uri.authority()?.clone(),
            path: uri.path().trim_end_matches('/').to_owned(),
        })
    }

    /// Whether the host is allowed, if it is an IP address. Host names are checked when resolved for each connection.
    pub(crate) fn is_within(&self, reach: AllowedTargets) -> bool {
        let host = self.authority.host();
        let address = host.trim_start_matches('[').trim_end_matches(']').parse();
        address.map_or(true, |address| reach.allows(address))
    }

    /// Whether the path of `asked` stays below this URL after dot segments are resolved, including encoded ones.
    pub(crate) fn holds(&self, asked: &Uri) -> bool {
        if self.path.is_empty() {
            return true;
        }
        let path = asked.path().to_ascii_lowercase();
        let path = path.replace("%2e", ".").replace("%2f", "/").replace("%5c", "/");
        let mut parts = path.split(['/', '\\']);
        // Some servers ignore the text after a semicolon.
        parts.all(|part| part.split(';').next() != Some(".."))
    }

    /// Whether `path` has the same last segment as this URL.
    pub(crate) fn ends_like(&self, path: &str) -> bool {
        path.rsplit('/').next() == self.path.rsplit('/').next()
    }

    /// Appends the path and query of `asked` to this URL.
    pub(crate) fn join(&self, asked: &Uri) -> Option<Uri> {
        self.join_with(asked, true)
    }

    /// Like [`join`](Self::join). Unless `root_has_slash`, a request for `/` goes to the base path itself.
    pub(crate) fn join_with(&self, asked: &Uri, root_has_slash: bool) -> Option<Uri> {
        let asked = asked.path_and_query().cloned();
        let asked = asked.unwrap_or_else(|| PathAndQuery::from_static("/"));
        let target = if self.path.is_empty() {
            asked
        } else if asked.path() == "/" && !root_has_slash {
            [&*self.path, asked.as_str().trim_start_matches('/')]
                .concat()
                .parse()
                .ok()?
        } else {
            format!("{}{asked}", self.path).parse().ok()?
        };
        let mut parts = http::uri::Parts::default();
        parts.scheme = Some(self.scheme.clone());
        parts.authority = Some(self.authority.clone());
        parts.path_and_query = Some(target);
        Uri::from_parts(parts).ok()
    }

    /// The inverse of [`join`](Self::join), for a redirect from this server. Returns `None` if the redirect points
    /// elsewhere. The server may use `client_host`, the host that the client requested, as its own name.
    pub(crate) fn path_within(&self, location: &str, client_host: Option<&str>) -> Option<String> {
        let path = if location.starts_with('/') && !location.starts_with("//") {
            location
        } else {
            let url: Uri = location.parse().ok()?;
            let authority = url.authority()?;
            let is_own = url.scheme() == Some(&self.scheme) && *authority == self.authority;
            if !is_own && client_host != Some(authority.as_str()) {
                return None;
            }
            let (_, rest) = location.split_once("://")?;
            rest.strip_prefix(authority.as_str())?
        };
        let path = path.strip_prefix(self.path.as_str())?;
        match path.as_bytes() {
            // Clients would interpret the text after two slashes as a host.
            [b'/', b'/' | b'\\', ..] => Some(format!("/.{path}")),
            [b'/', ..] => Some(path.to_owned()),
            [] | [b'?' | b'#', ..] => Some(format!("/{path}")),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_path_is_appended_to_the_base_path() {
        let join = |base: &str, asked: &str| {
            let joined = Base::parse(base).unwrap().join(&asked.parse().unwrap());
            joined.unwrap().to_string()
        };
        assert_eq!(join("http://a:80", "/x?y=1"), "http://a:80/x?y=1");
        assert_eq!(join("https://a/api/", "/x"), "https://a/api/x");
        assert_eq!(join("http://a/api", "http://gateway/x"), "http://a/api/x");
        for url in ["a", "/a", "ftp://a", "http://a/?b=c", ""] {
            assert_eq!(Base::parse(url), None, "{url}");
        }
    }

    #[test]
    fn server_redirects_map_to_service_paths() {
        let within = |base: &str, location: &str| {
            let base = Base::parse(base).unwrap();
            base.path_within(location, Some("gateway:9055"))
        };
        for (base, location, path) in [
            ("http://a:8080", "http://a:8080/x/?y=1#z", "/x/?y=1#z"),
            ("http://a:8080", "http://A:8080", "/"),
            ("http://a:8080", "/x/", "/x/"),
            ("http://a/v2", "http://a/v2/x", "/x"),
            ("http://a/v2", "/v2?y=1", "/?y=1"),
            ("http://a/v2", "https://gateway:9055/v2/x", "/x"),
            ("http://a", "http://a//b.example/x", "/.//b.example/x"),
        ] {
            assert_eq!(within(base, location).as_deref(), Some(path), "{location}");
        }
        for location in [
            "http://b/v2/x",
            "https://a/v2/x",
            "http://a/v20",
            "/login",
            "//b/v2/x",
            "x/",
            "",
        ] {
            assert_eq!(within("http://a/v2", location), None, "{location}");
        }
    }
}
