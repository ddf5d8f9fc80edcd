//! Sends requests to a remote guard and reconnects as needed.
//!
//! ```text
//! ask ──> queue ──> sent ──> waits ──> answered, in order
//!                     ^────────┘ connection lost: resent after reconnecting
//! ```
//!
//! A request may arrive twice; the reply indicates whether it was resent.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::{Sink, SinkExt as _, Stream, StreamExt as _};
use parking_lot::Mutex;
use prost::Message as _;
use sdk::Backoff;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot, watch};
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

use super::{FRAME_BYTES_MAX, framed};
use crate::wire::guard::request::Kind;
use crate::wire::guard::{Answer, Problem, Refusal, Request};

/// Maximum number of pending requests. Further callers wait.
const OPEN_MAX: usize = 1024;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a connection stays idle before it is tested. A guard whose machine is lost does not close its connections.
const PING_INTERVAL: Duration = Duration::from_secs(10);
/// Backoff between connection attempts. Kept short, because payments may be waiting.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(2));

/// A client for a remote guard. Cheap to clone; the connection closes when the last handle is dropped.
#[derive(Clone)]
pub(super) struct GuardClient {
    calls: mpsc::Sender<Call>,
    capacity: Arc<Semaphore>,
    last_error: LastError,
    /// Changes whenever a connection ends.
    pub(super) disconnects: watch::Receiver<()>,
}

/// The reason why the guard is unreachable or refused the last request.
type LastError = Arc<Mutex<Option<String>>>;

#[derive(Default)]
pub(super) struct GuardReply {
    pub(super) response: Answer,
    /// The request was sent more than once.
    pub(super) is_repeated: bool,
}

struct Call {
    request: Bytes,
    reply: oneshot::Sender<GuardReply>,
    tries: u32,
    sent: Instant,
    _permit: Option<OwnedSemaphorePermit>,
}

impl Call {
    /// Creates a read that finds nothing, and that no caller waits for.
    fn ping() -> Self {
        let read = Request {
            kind: Some(Kind::Read(Bytes::new())),
            ..Request::default()
        };
        Self {
            request: read.encode_to_vec().into(),
            reply: oneshot::channel().0,
            tries: 0,
            sent: Instant::now(),
            _permit: None,
        }
    }

    fn is_read(&self) -> bool {
        let request = Request::decode(self.request.clone()).unwrap_or_default();
        matches!(request.kind, Some(Kind::Read(_) | Kind::ReadAfter(_)))
    }

    /// Records a send attempt and returns the encoded request.
    fn send(&mut self) -> Bytes {
        self.tries += 1;
        self.sent = Instant::now();
        self.request.clone()
    }
}

impl GuardClient {
    /// `connect` opens a connection to the guard called `name`. Must be called within a runtime.
    pub(super) fn new<C, F, S>(name: &str, connect: C) -> Self
    where
        C: Fn() -> F + Send + 'static,
        F: Future<Output = io::Result<S>> + Send + 'static,
        S: AsyncRead + AsyncWrite + Send + 'static,
    {
        let (calls, queue) = mpsc::channel(OPEN_MAX);
        let last_error = LastError::default();
        let (disconnected, disconnects) = watch::channel(());
        supervisor::Task::scoped("guard connection").spawn(drive(
            name.to_owned(),
            connect,
            queue,
            Arc::clone(&last_error),
            disconnected,
        ));
        Self {
            last_error,
            disconnects,
            calls,
            capacity: Arc::new(Semaphore::new(OPEN_MAX)),
        }
    }

    pub(super) fn last_error(&self) -> Option<String> {
        self.last_error.lock().clone()
    }

    /// Sends a request and waits for the response. Returns `None` if the caller cancels.
    pub(super) async fn request(&self, ct: &CancellationToken, request: &Request) -> Option<GuardReply> {
        let responded = ct
            .run_until_cancelled(self.call(request.encode_to_vec().into()))
            .await?;
        Some(responded.unwrap_or_else(|| refused("the agent is stopping")))
    }

    /// Returns `None` if the connection task has stopped.
    async fn call(&self, request: Bytes) -> Option<GuardReply> {
        if request.len() > FRAME_BYTES_MAX {
            return Some(refused("cannot send a state larger than 4 MiB to a remote guard"));
        }
        let permit = Arc::clone(&self.capacity).acquire_owned().await.ok()?;
        let (reply, responded) = oneshot::channel();
        let call = Call {
            request,
            reply,
            tries: 0,
            sent: Instant::now(),
            _permit: Some(permit),
        };
        self.calls.send(call).await.ok()?;
        responded.await.ok()
    }
}

fn refused(text: &str) -> GuardReply {
    let mut reply = GuardReply::default();
    reply.response.refusal = Some(Refusal::failed(text));
    reply
}

/// Maintains a connection while there are requests.
async fn drive<C, F, S>(
    name: String,
    connect: C,
    mut calls: mpsc::Receiver<Call>,
    last_error: LastError,
    disconnected: watch::Sender<()>,
) where
    C: Fn() -> F,
    F: Future<Output = io::Result<S>>,
    S: AsyncRead + AsyncWrite,
{
    let mut open = VecDeque::new();
    let mut backoff = BACKOFF;
    loop {
        if open.is_empty() {
            match calls.recv().await {
                Some(call) => open.push_back(call),
                None => return,
            }
        }
        let ended = match timeout(CONNECT_TIMEOUT, connect()).await {
            Ok(Ok(stream)) => {
                let ended = run_connection(stream, &mut calls, &mut open, (&mut backoff, &last_error)).await;
                disconnected.send_replace(());
                ended
            }
            Ok(Err(error)) => Err(error),
            Err(_) => Err(io::ErrorKind::TimedOut.into()),
        };
        let Err(error) = ended else {
            return;
        };
        if backoff.failures() == 0 {
            tracing::warn!("cannot reach guard {name} (retrying): {error}");
        }
        if open.iter().any(|call| !call.reply.is_closed()) {
            *last_error.lock() = Some(format!("the guard cannot be reached: {error}"));
        }
        backoff.wait().await;
        open.retain(|call: &Call| !call.reply.is_closed());
    }
}

/// Sends requests over one connection, starting with those in `open`. Returns `Ok` when all handles are dropped. Each
/// response resets the backoff.
async fn run_connection<S: AsyncRead + AsyncWrite>(
    stream: S,
    calls: &mut mpsc::Receiver<Call>,
    open: &mut VecDeque<Call>,
    health: (&mut Backoff, &LastError),
) -> io::Result<()> {
    let (to, from) = framed(stream).split::<Bytes>();
    let waiting = Mutex::new(std::mem::take(open));
    let ended = tokio::select! {
        ended = send_calls(to, calls, &waiting) => ended,
        ended = listen(from, &waiting, health) => ended,
    };
    *open = waiting.into_inner();
    ended
}

async fn send_calls(
    mut to: impl Sink<Bytes, Error = io::Error> + Unpin,
    calls: &mut mpsc::Receiver<Call>,
    waiting: &Mutex<VecDeque<Call>>,
) -> io::Result<()> {
    let again: Vec<_> = waiting.lock().iter_mut().map(Call::send).collect();
    for request in again {
        to.send(request).await?;
    }
    loop {
        let mut call = match timeout(PING_INTERVAL, calls.recv()).await {
            Ok(Some(call)) => call,
            Ok(None) => return Ok(()),
            Err(_) if waiting.lock().is_empty() => Call::ping(),
            Err(_) => continue,
        };
        let request = call.send();
        waiting.lock().push_back(call);
        to.send(request).await?;
    }
}

async fn listen(
    mut from: impl Stream<Item = io::Result<BytesMut>> + Unpin,
    waiting: &Mutex<VecDeque<Call>>,
    (backoff, last_error): (&mut Backoff, &LastError),
) -> io::Result<()> {
    loop {
        let frame = match timeout(RESPONSE_TIMEOUT, from.next()).await {
            Ok(frame) => frame.ok_or(io::ErrorKind::UnexpectedEof)??.freeze(),
            Err(_) if is_overdue(waiting) => return Err(io::ErrorKind::TimedOut.into()),
            Err(_) => continue,
        };
        let response = Answer::decode(frame.clone()).map_err(io::Error::other)?;
        let call = waiting.lock().pop_front();
        let call = call.ok_or_else(|| io::Error::other("received a response without a pending request"))?;
        let has_reconnected = backoff.failures() > 0;
        backoff.reset();
        let refusal = response
            .refusal
            .as_ref()
            .filter(|refusal| refusal.problem() == Problem::Failed);
        // A guard that refuses to confirm states still responds to reads, so a successful read must not clear the
        // refusal error.
        let has_recovered = frame.is_empty() && last_error.lock().is_some() && !call.is_read();
        if refusal.is_some() || has_reconnected || has_recovered {
            *last_error.lock() = refusal.map(|refusal| refusal.text.clone());
        }
        let reply = GuardReply {
            response,
            is_repeated: call.tries > 1,
        };
        let _ = call.reply.send(reply); // the caller may have cancelled
    }
}

fn is_overdue(waiting: &Mutex<VecDeque<Call>>) -> bool {
    let waiting = waiting.lock();
    waiting
        .front()
        .is_some_and(|call| call.sent.elapsed() > RESPONSE_TIMEOUT)
}
