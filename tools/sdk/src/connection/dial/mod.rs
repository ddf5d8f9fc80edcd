//! Connects to a host despite a slow name server or unusable addresses. Not part of the API.

mod names;
mod proxy;
#[cfg(test)]
mod tests;

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::pin;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::future::{Either, select};
use futures_util::stream::FuturesUnordered;
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use names::Lookup;
use proxy::Route;
pub use proxy::{Proxy, ProxyError};

/// How long a lookup or an address gets before the next alternative is tried beside it.
const HEAD_START: Duration = Duration::from_millis(500);

/// Why no address of a host was usable.
#[derive(Debug)]
pub enum DialError<E> {
    /// The lookup or the TCP connection failed.
    Tcp(io::Error),
    /// A server accepted the connection, but the handshake failed.
    Handshake(E),
    /// The time limit has passed.
    Timeout,
}

impl<E> DialError<E> {
    /// Combines the errors of both routes. The response of a server explains more than an unreachable address.
    fn with_proxy_error(self, proxied: Self) -> Self {
        let unreachable = |error| match error {
            Self::Tcp(error) => Ok(error),
            Self::Timeout => Ok(io::ErrorKind::TimedOut.into()),
            Self::Handshake(error) => Err(error),
        };
        match (unreachable(self), unreachable(proxied)) {
            (Err(error), _) | (_, Err(error)) => Self::Handshake(error),
            (Ok(direct), Ok(proxied)) => {
                let reason = format!("{direct}; through HTTPS_PROXY: {proxied}");
                Self::Tcp(io::Error::new(direct.kind(), reason))
            }
        }
    }
}

impl From<DialError<Self>> for io::Error {
    fn from(error: DialError<Self>) -> Self {
        match error {
            DialError::Tcp(error) | DialError::Handshake(error) => error,
            DialError::Timeout => io::ErrorKind::TimedOut.into(),
        }
    }
}

/// Returns the first connection to an address of `host` on which `handshake` succeeds. `limit` applies to each address,
/// and excludes the lookup. An [installed](Proxy::install) proxy is tried after the direct route, like one more address.
///
/// A lookup continues after its caller has given up, and serves the next call. Callers that retry therefore connect even
/// if their own timeout is shorter than every lookup.
pub async fn dial<T, E, F: Future<Output = Result<T, E>>>(
    (host, port): (&str, u16),
    limit: Duration,
    handshake: impl Fn(TcpStream) -> F,
) -> Result<T, DialError<E>> {
    let direct = directly((host, port), limit, &handshake);
    match Proxy::installed().and_then(|proxy| proxy.route(host, port)) {
        // The box keeps the future small for the usual case.
        Some(route) => Box::pin(first_route(direct, through_proxy(&route, limit, &handshake))).await,
        None => direct.await,
    }
}

/// Starts `proxied` when `direct` has failed or has had its head start.
async fn first_route<T, E>(
    direct: impl Future<Output = Result<T, DialError<E>>>,
    proxied: impl Future<Output = Result<T, DialError<E>>>,
) -> Result<T, DialError<E>> {
    let (mut direct, proxied) = (pin!(direct), pin!(proxied));
    let first = match timeout(HEAD_START, &mut direct).await {
        Ok(result) => Either::Left((result, proxied)),
        Err(_) => select(direct, proxied).await,
    };
    match first {
        Either::Left((Ok(connection), _)) | Either::Right((Ok(connection), _)) => Ok(connection),
        Either::Left((Err(direct), proxied)) => proxied.await.map_err(|error| direct.with_proxy_error(error)),
        Either::Right((Err(proxied), direct)) => {
            direct.await.map_err(|error| error.with_proxy_error(proxied))
        }
    }
}

async fn through_proxy<T, E, F: Future<Output = Result<T, E>>>(
    route: &Route<'_>,
    limit: Duration,
    handshake: &impl Fn(TcpStream) -> F,
) -> Result<T, DialError<E>> {
    let tunnelled = |tcp| async move {
        let tcp = route.tunnel(tcp).await.map_err(DialError::Tcp)?;
        handshake(tcp).await.map_err(DialError::Handshake)
    };
    let dialled = directly(route.server(), limit, &tunnelled).await;
    dialled.map_err(|error| match error {
        DialError::Tcp(error) => DialError::Tcp(error),
        DialError::Handshake(error) => error,
        DialError::Timeout => DialError::Timeout,
    })
}

async fn directly<T, E, F: Future<Output = Result<T, E>>>(
    (host, port): (&str, u16),
    limit: Duration,
    handshake: &impl Fn(TcpStream) -> F,
) -> Result<T, DialError<E>> {
    let attempt = |address| connect(address, port, limit, handshake);
    match host.parse::<IpAddr>() {
        Ok(ip) => attempt(SocketAddr::new(ip, port)).await,
        Err(_) => dial_name(names::look_up(host), attempt).await,
    }
}

async fn dial_name<T, E, F: Future<Output = Result<T, DialError<E>>>>(
    lookup: Lookup,
    attempt: impl Fn(SocketAddr) -> F,
) -> Result<T, DialError<E>> {
    let current = async {
        let addresses = lookup.addresses().await.map_err(DialError::Tcp)?;
        first_usable(&addresses, &attempt).await
    };
    let previous = async {
        sleep(HEAD_START).await;
        first_usable(lookup.previous_while_running(), &attempt).await
    };
    tokio::select! {
        biased;
        result = current => result,
        Ok(connection) = previous => Ok(connection),
    }
}

/// Starts the next attempt when the previous one has failed or has had its head start.
async fn first_usable<T, E, F: Future<Output = Result<T, DialError<E>>>>(
    addresses: &[SocketAddr],
    attempt: &impl Fn(SocketAddr) -> F,
) -> Result<T, DialError<E>> {
    let (mut untried, mut attempts) = (addresses.iter().copied(), FuturesUnordered::new());
    let mut reported = DialError::Tcp(io::Error::other("the name has no address"));
    loop {
        attempts.extend(untried.next().map(attempt));
        match timeout(HEAD_START, attempts.next()).await {
            Ok(Some(Ok(connection))) => return Ok(connection),
            // The response of a server explains more than an unreachable address.
            Ok(Some(Err(error))) if !matches!(reported, DialError::Handshake(_)) => reported = error,
            Ok(None) => return Err(reported),
            Ok(Some(Err(_))) | Err(_) => {}
        }
    }
}

async fn connect<T, E, F: Future<Output = Result<T, E>>>(
    mut address: SocketAddr,
    port: u16,
    limit: Duration,
    handshake: &impl Fn(TcpStream) -> F,
) -> Result<T, DialError<E>> {
    address.set_port(port);
    let connecting = async {
        let tcp = TcpStream::connect(address).await.map_err(DialError::Tcp)?;
        tcp.set_nodelay(true).map_err(DialError::Tcp)?;
        handshake(tcp).await.map_err(DialError::Handshake)
    };
    timeout(limit, connecting)
        .await
        .unwrap_or(Err(DialError::Timeout))
}
