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
use tokio::io::{AsyncReadExt as _, AsyncWrite, DuplexStream, WriteHalf};
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;
use tonic::Status;
use tonic::body::Body;

use super::network::{CHANNELS, FIRST_PORT, Network};
use super::orderers::{Orderers, Route};

/// Larger than any connection's traffic in a scenario, so writes never block.
const BUFFER_BYTES: usize = 1 << 20;
/// Maximum number of connections waiting to be accepted.
const BACKLOG: usize = 16;

/// Both ends of a connection first read the same random bytes, which stand for the TLS exporter value.
pub(super) const SESSION_BYTES: usize = 32;

/// The bytes that one end of a connection has written.
type Transcript = Arc<Mutex<Vec<u8>>>;

/// Connects organisations by name.
pub(super) struct Switch {
    network: Arc<Network>,
    listeners: Mutex<BTreeMap<&'static str, mpsc::Sender<Peer>>>,
    has_traffic: Arc<AtomicBool>,
    transcripts: Mutex<Vec<[Transcript; 2]>>,
}

/// The simulated machine on which one agent process runs.
pub(super) struct Host {
    pub(super) org: &'static str,
    pub(super) switch: Arc<Switch>,
    pub(super) ledgers: Vec<Arc<Orderers>>,
    pub(super) is_isolated: watch::Receiver<bool>,
    /// A monotonic instant, and the wall-clock time at that instant.
    pub(super) clock: Mutex<(Instant, SystemTime)>,
}

/// A writer that reports its writes to the switch.
struct Writer {
    half: WriteHalf<DuplexStream>,
    transcript: Transcript,
    has_traffic: Arc<AtomicBool>,
}

impl Switch {
    pub(super) fn new(network: &Arc<Network>) -> Arc<Self> {
        Arc::new(Self {
            network: Arc::clone(network),
            listeners: Mutex::default(),
            has_traffic: Arc::default(),
            transcripts: Mutex::default(),
        })
    }

    /// Whether anything was written since the last call.
    pub(super) fn take_traffic(&self) -> bool {
        self.has_traffic.swap(false, Ordering::Relaxed)
    }

    pub(super) fn listen(&self, org: &'static str) -> mpsc::Receiver<Peer> {
        let (listener, incoming) = mpsc::channel(BACKLOG);
        self.listeners.lock().insert(org, listener);
        incoming
    }

    pub(super) fn dial(&self, from: &str, to: &str) -> io::Result<Peer> {
        let listener = self.listeners.lock().get(to).cloned();
        let listener = listener.ok_or(io::ErrorKind::ConnectionRefused)?;
        let (near, far) = tokio::io::duplex(BUFFER_BYTES);
        let (session, transcripts) = (rand::random(), <[Transcript; 2]>::default());
        let accepted = listener.try_send(self.peer(far, from, session, &transcripts[1]));
        accepted.map_err(|_| io::ErrorKind::ConnectionRefused)?;
        self.transcripts.lock().push(transcripts.clone());
        Ok(self.peer(near, to, session, &transcripts[0]))
    }

    /// Returns the frames of each connection, those of the dialling end first.
    pub(super) fn transcripts(&self) -> Vec<[Vec<Bytes>; 2]> {
        let all = self.transcripts.lock();
        all.iter()
            .map(|ends| ends.each_ref().map(|end| frames(&end.lock())))
            .collect()
    }

    fn peer(
        &self,
        stream: DuplexStream,
        org: &str,
        session: [u8; SESSION_BYTES],
        transcript: &Transcript,
    ) -> Peer {
        let (reader, half) = tokio::io::split(stream);
        let writer = Writer {
            half,
            transcript: Arc::clone(transcript),
            has_traffic: Arc::clone(&self.has_traffic),
        };
        Peer {
            socket: Box::new(tokio::io::join(io::Cursor::new(session).chain(reader), writer)),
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
            orderers: Arc::clone(&self.ledgers[usize::from(address.host().ends_with(CHANNELS[1]))]),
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
            responses.map_ok(|message| Frame::data(grpc_frame(&message))),
        )))
    }

    fn dial(&self, address: &Address) -> io::Result<Peer> {
        self.switch.dial(self.org, address.host())
    }

    fn listen(&self) -> mpsc::Receiver<Peer> {
        self.switch.listen(self.org)
    }

    fn wall_clock(&self) -> SystemTime {
        let (instant, wall) = *self.clock.lock();
        wall + instant.elapsed()
    }
}

/// Returns the complete frames of a connection between agents.
pub(super) fn frames(mut bytes: &[u8]) -> Vec<Bytes> {
    let mut frames = Vec::new();
    while let Some((length, rest)) = bytes.split_first_chunk()
        && let Some((frame, rest)) = rest.split_at_checked(u32::from_be_bytes(*length) as usize)
    {
        frames.push(Bytes::copy_from_slice(frame));
        bytes = rest;
    }
    frames
}

pub(super) fn grpc_frame(message: &[u8]) -> Bytes {
    let length = u32::try_from(message.len()).unwrap().to_be_bytes();
    [&[0], &length[..], message].concat().into()
}

impl AsyncWrite for Writer {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.has_traffic.store(true, Ordering::Relaxed);
        self.transcript.lock().extend_from_slice(bytes);
        Pin::new(&mut self.half).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.half).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.half).poll_shutdown(context)
    }
}
