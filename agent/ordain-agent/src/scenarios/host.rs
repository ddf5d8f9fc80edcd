//! The simulated machines of agents, and the connections between them.

use std::collections::BTreeMap;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use futures::TryStreamExt as _;
use http_body_util::StreamBody;
use hyper::body::Frame;
use parking_lot::Mutex;
use sdk::Address;
use sdk::connection::simulation::{self, Peer, Requests};
use tokio::io::{AsyncWrite, DuplexStream, WriteHalf};
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;
use tonic::Status;
use tonic::body::Body;

use super::network::{FIRST_PORT, Network};
use super::orderers::{Orderers, Route};

/// Larger than any connection's traffic in a scenario, so writes never block.
const BUFFER_BYTES: usize = 1 << 20;
/// Maximum number of connections waiting to be accepted.
const BACKLOG: usize = 16;

/// Connects organisations by name.
pub(super) struct Switch {
    network: Arc<Network>,
    listeners: Mutex<BTreeMap<&'static str, mpsc::Sender<Peer>>>,
    has_traffic: Arc<AtomicBool>,
}

/// The simulated machine on which one agent process runs.
pub(super) struct Host {
    pub(super) org: &'static str,
    pub(super) switch: Arc<Switch>,
    pub(super) orderers: Arc<Orderers>,
    pub(super) is_isolated: watch::Receiver<bool>,
    /// A monotonic instant, and the wall-clock time at that instant.
    pub(super) clock: Mutex<(Instant, SystemTime)>,
}

/// A writer that reports its writes to the switch.
struct Writer {
    half: WriteHalf<DuplexStream>,
    has_traffic: Arc<AtomicBool>,
}

impl Switch {
    pub(super) fn new(network: &Arc<Network>) -> Arc<Self> {
        Arc::new(Self {
            network: Arc::clone(network),
            listeners: Mutex::default(),
            has_traffic: Arc::default(),
        })
    }

    /// Whether anything was written since the last call.
    pub(super) fn take_traffic(&self) -> bool {
        self.has_traffic.swap(false, Ordering::Relaxed)
    }

    pub(super) fn dial(&self, from: &str, to: &str) -> io::Result<Peer> {
        let listener = self.listeners.lock().get(to).cloned();
        let listener = listener.ok_or(io::ErrorKind::ConnectionRefused)?;
        let (near, far) = tokio::io::duplex(BUFFER_BYTES);
        let accepted = listener.try_send(self.peer(far, from));
        accepted.map_err(|_| io::ErrorKind::ConnectionRefused)?;
        Ok(self.peer(near, to))
    }

    fn peer(&self, stream: DuplexStream, org: &str) -> Peer {
        let (reader, half) = tokio::io::split(stream);
        let has_traffic = Arc::clone(&self.has_traffic);
        Peer {
            socket: Box::new(tokio::io::join(reader, Writer { half, has_traffic })),
            certificate: self.network.certificates[org].clone(),
        }
    }
}

impl Host {
    /// Advances only the wall clock, as suspending a machine does.
    pub(super) fn skip(&self, time: Duration) {
        self.clock.lock().1 += time;
    }

    fn route(&self, address: &Address) -> Route {
        Route {
            orderers: Arc::clone(&self.orderers),
            node: (address.port() - FIRST_PORT).into(),
            is_isolated: self.is_isolated.clone(),
        }
    }
}

impl simulation::Host for Host {
    fn connect(&self, address: &Address) -> io::Result<()> {
        self.route(address).connect()
    }

    fn call(&self, address: &Address, path: &str, requests: Requests) -> Result<Body, Status> {
        let responses = self.route(address).call(path, requests);
        Ok(Body::new(StreamBody::new(
            responses.map_ok(|message| grpc_frame(&message)),
        )))
    }

    fn dial(&self, address: &Address) -> io::Result<Peer> {
        self.switch.dial(self.org, address.host())
    }

    fn listen(&self) -> mpsc::Receiver<Peer> {
        let (listener, incoming) = mpsc::channel(BACKLOG);
        self.switch.listeners.lock().insert(self.org, listener);
        incoming
    }

    fn wall_clock(&self) -> SystemTime {
        let (instant, wall) = *self.clock.lock();
        wall + instant.elapsed()
    }
}

fn grpc_frame(message: &[u8]) -> Frame<Bytes> {
    let length = u32::try_from(message.len()).unwrap().to_be_bytes();
    Frame::data([&[0], &length[..], message].concat().into())
}

impl AsyncWrite for Writer {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.has_traffic.store(true, Ordering::Relaxed);
        Pin::new(&mut self.half).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.half).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.half).poll_shutdown(context)
    }
}
