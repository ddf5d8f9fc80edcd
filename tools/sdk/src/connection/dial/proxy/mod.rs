//! Tunnels connections through the proxy in `HTTPS_PROXY`, within `NO_PROXY`.
//!
//! No error contains a part of the variable, because a malformed URL can have its password in any part.

use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::sync::OnceLock;

use http::Uri;
use http::uri::Scheme;
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tower::Service as _;

use crate::HostPort;

static INSTALLED: OnceLock<Proxy> = OnceLock::new();

/// An HTTP proxy, and the hosts that must not be dialled through it.
#[derive(Debug)]
pub struct Proxy {
    server: Intercept,
    no_proxy: String,
}

/// Why `HTTPS_PROXY` is unusable.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ProxyError {
    /// The value is malformed, or names another kind of proxy.
    #[error("it is not of the form http://[USER:PASSWORD@]HOST:PORT")]
    Invalid,
    /// As in Fabric, the connection to the proxy has no TLS, whatever the scheme.
    #[error("its credentials would be sent without TLS; to accept that, change https:// to http://")]
    NeedsTls,
}

/// The route through a proxy to one host.
pub(super) struct Route<'a> {
    server: &'a Intercept,
    destination: Uri,
}

impl Proxy {
    /// Reads `HTTPS_PROXY` and `NO_PROXY`, or their lower-case forms. Returns `None` if no proxy is set.
    pub fn from_variables(variables: &BTreeMap<String, String>) -> Result<Option<Self>, ProxyError> {
        let read = |names: [&str; 2]| {
            let mut values = names.into_iter().filter_map(|name| variables.get(name));
            values.find(|value| !value.is_empty())
        };
        let Some(url) = read(["HTTPS_PROXY", "https_proxy"]) else {
            return Ok(None);
        };
        let matcher = Matcher::builder().https(escape_credentials(url)).build_strict();
        let matcher = matcher.map_err(|_| ProxyError::Invalid)?;
        let server = matcher.intercept(&Uri::from_static("https://any"));
        // A slash in a password would turn the user name into the host.
        let is_whole = |server: &Intercept| !url.contains('@') || server.basic_auth().is_some();
        let server = server.filter(is_whole).ok_or(ProxyError::Invalid)?;
        match server.uri().scheme_str() {
            Some("https") if server.basic_auth().is_some() => return Err(ProxyError::NeedsTls),
            Some("http" | "https") => {}
            _ => return Err(ProxyError::Invalid),
        }
        let no_proxy = read(["NO_PROXY", "no_proxy"]).cloned().unwrap_or_default();
        Ok(Some(Self { server, no_proxy }))
    }

    /// Makes this proxy the second route of all later connections of this process. Only the first call has an effect.
    pub fn install(self) {
        INSTALLED.get_or_init(|| self);
    }

    pub(super) fn installed() -> Option<&'static Self> {
        INSTALLED.get()
    }

    /// Returns `None` for an excluded host, and for loopback, which would be the proxy's own machine.
    pub(super) fn route(&self, host: &str, port: u16) -> Option<Route<'_>> {
        let is_loopback = host
            .parse()
            .is_ok_and(|ip: IpAddr| ip.to_canonical().is_loopback());
        if is_loopback || host.eq_ignore_ascii_case("localhost") {
            return None;
        }
        let destination = format!("https://{}", HostPort(host, port)).parse().ok()?;
        let matcher = Matcher::builder().https(self.server.uri().to_string());
        matcher
            .no(self.exclusions(port))
            .build_lossy()
            .intercept(&destination)?;
        let server = &self.server;
        Some(Route { server, destination })
    }

    /// Rewrites the entries that Fabric accepts and the matcher does not: `HOST:PORT`, `*.DOMAIN`, and `*` for addresses.
    fn exclusions(&self, port: u16) -> String {
        let port = format!(":{port}");
        let entries = self.no_proxy.split(',').map(|entry| match entry.trim() {
            "*" => "*,0.0.0.0/0,::/0",
            entry => entry
                .strip_suffix(&port)
                .unwrap_or(entry)
                .trim_matches(['*', '[', ']']),
        });
        entries.collect::<Vec<_>>().join(",")
    }
}

/// Fabric accepts an unescaped `@` in a password, whereas the matcher would take the rest for the proxy's host.
fn escape_credentials(url: &str) -> String {
    match url.rsplit_once('@') {
        Some((credentials, host)) => format!("{}@{host}", credentials.replace('@', "%40")),
        None => url.to_owned(),
    }
}

impl Route<'_> {
    /// The proxy's host and port.
    pub(super) fn server(&self) -> (&str, u16) {
        let uri = self.server.uri();
        let default_port = if uri.scheme() == Some(&Scheme::HTTPS) {
            443
        } else {
            80
        };
        let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
        (host, uri.port_u16().unwrap_or(default_port))
    }

    /// Turns a connection to the proxy into a connection to the destination.
    pub(super) async fn tunnel(&self, tcp: TcpStream) -> io::Result<TcpStream> {
        let mut tcp = Some(TokioIo::new(tcp));
        let connector = tower::service_fn(move |_: Uri| std::future::ready(tcp.take().ok_or("already used")));
        let mut tunnel = Tunnel::new(self.server.uri().clone(), connector);
        if let Some(credentials) = self.server.basic_auth() {
            tunnel = tunnel.with_auth(credentials.clone());
        }
        let opened = tunnel.call(self.destination.clone()).await;
        opened.map(TokioIo::into_inner).map_err(io::Error::other)
    }
}

#[cfg(test)]
mod tests;
