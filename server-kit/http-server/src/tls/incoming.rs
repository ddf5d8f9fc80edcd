//! Accepts connections: performs handshakes concurrently, and queues the finished connections.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use futures::Stream;
use logging::limiter::{ClientErrorLimiter, LogLimiter, suppressed_note};
use metrics::Counter;
use settings::{Limits, Listen};
use socket2::{Domain, Socket, Type};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::task::AbortHandle;

use super::acceptor::{Acceptor, HandshakeError};
use super::connection::{Connection, ConnectionSlot, remote_addr};
use crate::descriptors::DescriptorShare;

/// Maximum number of excess connections being rejected concurrently. Further ones are closed immediately.
const SURPLUS_MAX: usize = 64;
/// Idle connections are probed after this time, so that half-open connections are closed.
const TCP_IDLE_TIME: Duration = Duration::from_secs(15);

/// Maximum number of accepted connections queued for the server.
const READY_MAX: usize = 64;

/// Maximum number of pending connections that the operating system queues.
const BACKLOG: i32 = 1024;

/// Delay after an accept fails for lack of resources, such as file descriptors.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(50);

/// How long the OS may keep the ports of a process that was killed just before this one started.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(3);
pub(super) const RELEASE_POLL: Duration = Duration::from_millis(50);
/// The minimum interval between logged accept errors. Resource exhaustion persists, and would otherwise be logged
/// twenty times per second.
const ACCEPT_LOG_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Clone, Debug)]
pub struct Bounds {
    pub connections: usize,
    pub descriptors: DescriptorShare,
    /// Maximum number of concurrent handshakes; further connections wait in the OS backlog. Slow clients can delay
    /// others by at most one handshake timeout.
    pub handshakes: usize,
    /// Timeout for receiving request headers.
    pub header_time: Duration,
    /// Counts connections above the limit.
    pub refused: Counter,
}

impl Bounds {
    pub fn from_limits(limits: &Limits, refused: Counter) -> Self {
        Self {
            connections: limits.connections,
            descriptors: DescriptorShare::Listeners,
            handshakes: limits.handshakes,
            header_time: limits.header_time,
            refused,
        }
    }
}

impl Default for Bounds {
    fn default() -> Self {
        Self {
            connections: 10_000,
            descriptors: DescriptorShare::Listeners,
            handshakes: 1024,
            header_time: Duration::from_secs(10),
            refused: Counter::default(),
        }
    }
}

/// The accepted connections of a listener. Dropping it closes the listener.
#[derive(Debug)]
pub struct Incoming {
    ready: mpsc::Receiver<Connection>,
    local_addr: SocketAddr,
    header_time: Duration,
    accepting: AbortHandle,
}

/// Listens on `listen`. A wildcard address covers IPv4 and, if the system has it, IPv6. An address in use is retried for
/// a few seconds.
pub async fn bind(listen: &Listen) -> io::Result<TcpListener> {
    let deadline = Instant::now() + RELEASE_TIMEOUT;
    loop {
        match bind_once(listen).await {
            Err(error) if error.kind() == io::ErrorKind::AddrInUse && Instant::now() < deadline => {
                tokio::time::sleep(RELEASE_POLL).await;
            }
            bound => return bound,
        }
    }
}

async fn bind_once(listen: &Listen) -> io::Result<TcpListener> {
    if !listen.is_wildcard() {
        let mut bound = Err(io::ErrorKind::AddrNotAvailable.into());
        for address in tokio::net::lookup_host(listen.target()).await? {
            bound = bound.or_else(|_| listen_on(address, false));
        }
        return bound;
    }
    match listen_on((Ipv6Addr::UNSPECIFIED, listen.port).into(), true) {
        Err(error) if error.kind() != io::ErrorKind::AddrInUse => {
            listen_on((Ipv4Addr::UNSPECIFIED, listen.port).into(), false)
        }
        bound => bound,
    }
}

/// Replaces `TcpListener::bind`, whose backlog is only 128.
fn listen_on(address: SocketAddr, is_dual_stack: bool) -> io::Result<TcpListener> {
    let socket = Socket::new(Domain::for_address(address), Type::STREAM, None)?;
    if is_dual_stack {
        // The default depends on the system's settings.
        socket.set_only_v6(false)?;
    }
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    socket.listen(BACKLOG)?;
    TcpListener::from_std(socket.into())
}

impl Incoming {
    /// Accepts connections with the default limits. Must be called within a tokio runtime.
    pub fn new(listener: TcpListener, acceptor: Acceptor) -> io::Result<Self> {
        Self::bounded(listener, acceptor, Bounds::default())
    }

    /// Accepts connections within `bounds`. Must be called within a tokio runtime.
    pub fn bounded(listener: TcpListener, acceptor: Acceptor, bounds: Bounds) -> io::Result<Self> {
        let local_addr = listener.local_addr()?;
        let header_time = bounds.header_time;
        let (sender, ready) = mpsc::channel(READY_MAX);
        let accepting = tokio::spawn(accept_all(listener, acceptor, bounds, sender)).abort_handle();
        Ok(Self {
            ready,
            local_addr,
            header_time,
            accepting,
        })
    }

    pub fn local_addr(&self) -> SocketAddr {
        self.local_addr
    }

    pub fn header_time(&self) -> Duration {
        self.header_time
    }

    pub async fn accept(&mut self) -> Option<Connection> {
        self.ready.recv().await
    }
}

impl Stream for Incoming {
    type Item = io::Result<Connection>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.ready.poll_recv(context).map(|ready| ready.map(Ok))
    }
}

impl Drop for Incoming {
    fn drop(&mut self) {
        self.accepting.abort();
    }
}

async fn accept_all(
    listener: TcpListener,
    acceptor: Acceptor,
    bounds: Bounds,
    ready: mpsc::Sender<Connection>,
) {
    let handshakes = Arc::new(Semaphore::new(bounds.handshakes.min(Semaphore::MAX_PERMITS)));
    let slots = ConnectionSlots::new(&bounds);
    let log_limiter = Arc::<ClientErrorLimiter>::default();
    let failures = LogLimiter::new(1, ACCEPT_LOG_INTERVAL);
    loop {
        let Ok(permit) = Arc::clone(&handshakes).acquire_owned().await else {
            return; // the semaphore is never closed
        };
        match listener.accept().await {
            Ok((stream, _)) => {
                if let Some(slot) = slots.take(&stream) {
                    let slot = (slot, permit);
                    tokio::spawn(handshake(
                        stream,
                        acceptor.clone(),
                        ready.clone(),
                        Arc::clone(&log_limiter),
                        slot,
                    ));
                }
            }
            Err(error) if is_about_one_connection(&error) => {}
            Err(error) => {
                if let Some(suppressed) = failures.admit(error.kind(), Instant::now()) {
                    let more = suppressed_note(suppressed);
                    tracing::warn!("cannot accept connections: {error}{more}");
                }
                tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
            }
        }
    }
}

struct ConnectionSlots {
    served: Arc<Semaphore>,
    surplus: Arc<Semaphore>,
    descriptors: DescriptorShare,
    warnings: LogLimiter<()>,
    refused: Counter,
}

impl ConnectionSlots {
    fn new(bounds: &Bounds) -> Self {
        let served = bounds.connections.min(Semaphore::MAX_PERMITS);
        Self {
            served: Arc::new(Semaphore::new(served)),
            surplus: Arc::new(Semaphore::new(SURPLUS_MAX)),
            descriptors: bounds.descriptors,
            warnings: LogLimiter::new(1, ACCEPT_LOG_INTERVAL),
            refused: bounds.refused.clone(),
        }
    }

    /// Returns `None` if the connection must be closed immediately.
    fn take(&self, stream: &TcpStream) -> Option<ConnectionSlot> {
        if !self.descriptors.contains(stream) {
            self.warn_about_descriptors();
        } else if let Ok(permit) = Arc::clone(&self.served).try_acquire_owned() {
            return Some(ConnectionSlot::Served(permit));
        }
        self.refused.inc();
        let permit = Arc::clone(&self.surplus).try_acquire_owned().ok()?;
        DescriptorShare::Surplus
            .contains(stream)
            .then_some(ConnectionSlot::Surplus(permit))
    }

    fn warn_about_descriptors(&self) {
        if let Some(suppressed) = self.warnings.admit((), Instant::now()) {
            let more = suppressed_note(suppressed);
            tracing::warn!(
                "refusing connections because few file descriptors are left; find the client that leaks \
                 connections, or raise the open file limit{more}"
            );
        }
    }
}

/// Whether the client disconnected before its connection was accepted, which is not a listener error.
fn is_about_one_connection(error: &io::Error) -> bool {
    use io::ErrorKind::{ConnectionAborted, ConnectionRefused, ConnectionReset};
    matches!(
        error.kind(),
        ConnectionAborted | ConnectionRefused | ConnectionReset
    )
}

/// Performs the handshake. Repeated failures are rate-limited in the log, because clients with a wrong certificate
/// retry indefinitely. Holds both permits until the connection is handed over, so that queued connections count against
/// the limits.
async fn handshake(
    stream: TcpStream,
    acceptor: Acceptor,
    ready: mpsc::Sender<Connection>,
    log_limiter: Arc<ClientErrorLimiter>,
    (slot, _handshake_permit): (ConnectionSlot, OwnedSemaphorePermit),
) {
    let remote = remote_addr(&stream).ok();
    let (host, remote) = match remote {
        Some(address) => (address.ip().to_string(), address.to_string()),
        None => ("unknown".to_owned(), "unknown".to_owned()),
    };
    // Without `TCP_NODELAY`, a client that waits for each response would see 40 ms of extra latency.
    let _ = stream.set_nodelay(true);
    let keepalive = socket2::TcpKeepalive::new()
        .with_time(TCP_IDLE_TIME)
        .with_interval(TCP_IDLE_TIME);
    let _ = socket2::SockRef::from(&stream).set_tcp_keepalive(&keepalive);
    match acceptor.accept(stream).await {
        Ok(mut connection) => {
            connection.hold_slot(slot);
            let _ = ready.send(connection).await; // fails only when the server has stopped
        }
        Err(HandshakeError::Failed(error)) if is_hang_up(&error) => {
            tracing::debug!("TLS handshake: client hung up remoteaddress={remote}");
        }
        Err(error) => {
            let error = error.to_string();
            if let Some(more) = log_limiter.admit(&host, &error) {
                tracing::warn!("TLS handshake failed with error {error} remoteaddress={remote}{more}");
            }
        }
    }
}

/// Port scanners and load balancers disconnect immediately after connecting.
fn is_hang_up(error: &io::Error) -> bool {
    use io::ErrorKind::{BrokenPipe, ConnectionReset, NotConnected, UnexpectedEof};
    matches!(
        error.kind(),
        UnexpectedEof | ConnectionReset | BrokenPipe | NotConnected
    )
}
