//! Replaces the machine's network and wall clock on one thread, so that simulations can run unchanged clients on a paused runtime.
//! Only for tests of this workspace.

use std::cell::RefCell;
use std::io;
use std::pin::Pin;
use std::sync::{Arc, LazyLock};
use std::time::SystemTime;

use bytes::Bytes;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite, DuplexStream};
use tokio::sync::mpsc;
use tokio_stream::Stream;
use tonic::body::Body;
use tonic::transport::{Channel, Endpoint};
use tonic::{Status, Streaming};

use super::{Address, ConnectError, Connection, MESSAGE_BYTES_MAX};
use crate::codec::RawCodec;

/// The messages of a gRPC request.
pub type Requests = Pin<Box<dyn Stream<Item = Bytes> + Send>>;

/// A byte stream in memory.
pub trait Socket: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Socket for S {}

/// One end of a connection.
pub struct Peer {
    /// The byte stream that connects to the other end.
    pub socket: Box<dyn Socket>,
    /// The TLS certificate of the other end, in DER.
    pub certificate: Bytes,
}

/// A simulated machine.
pub trait Host: Send + Sync {
    /// Fails if the gRPC server at `address` is unreachable.
    fn connect(&self, address: &Address) -> io::Result<()>;

    /// Calls a streaming gRPC method without HTTP/2, which would take most of a simulation's CPU time. Returns the framed responses.
    fn call(&self, address: &Address, path: &str, requests: Requests) -> Result<Body, Status>;

    /// Opens a byte stream.
    fn dial(&self, address: &Address) -> io::Result<Peer>;

    /// Accepts the byte streams that other hosts open to this one.
    fn listen(&self) -> mpsc::Receiver<Peer>;

    /// Returns the simulated wall-clock time.
    fn wall_clock(&self) -> SystemTime;
}

thread_local! {
    static HOST: RefCell<Option<Arc<dyn Host>>> = const { RefCell::new(None) };
}

/// Runs the current thread on the simulated `host`, or on the real machine if `host` is `None`.
pub fn set_host(host: Option<Arc<dyn Host>>) {
    HOST.set(host);
}

/// The simulated machine of the current thread.
pub fn host() -> Option<Arc<dyn Host>> {
    HOST.with_borrow(Clone::clone)
}

/// A placeholder for [`Connection::channel`] on simulated connections. Every call on it fails.
static NO_CHANNEL: LazyLock<Channel> = LazyLock::new(|| {
    let refuse = |_| async { Err::<TokioIo<DuplexStream>, _>(io::Error::from(io::ErrorKind::Unsupported)) };
    Endpoint::from_static("http://simulation.invalid").connect_with_connector_lazy(tower::service_fn(refuse))
});

pub(super) fn connect(host: &dyn Host, address: &Address) -> Result<Connection, ConnectError> {
    host.connect(address)
        .map_err(|source| unreachable(address, source))?;
    Ok(Connection {
        message_bytes_max: MESSAGE_BYTES_MAX,
        channel: NO_CHANNEL.clone(),
        certificate_hash: None,
        server_certificate: None,
        simulated: Some(address.clone()),
    })
}

pub(super) fn stream(address: &Address, path: &str, requests: Requests) -> Result<Streaming<Bytes>, Status> {
    let host = host().ok_or_else(|| Status::unavailable("the simulation has ended"))?;
    let body = host.call(address, path, requests)?;
    Ok(Streaming::new_request(
        RawCodec,
        body,
        None,
        Some(MESSAGE_BYTES_MAX),
    ))
}

pub(super) fn unreachable(address: &Address, source: io::Error) -> ConnectError {
    ConnectError::Tcp {
        address: address.clone(),
        source,
    }
}
