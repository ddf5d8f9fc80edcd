//! Requests to a remote guard, with reconnects.
//!
//! ```text
//! ask ──> queue ──> sent ──> waits ──> answered, in order
//!                     ^────────┘ the connection breaks: sent again on the next one
//! ```
//!
//! A request may arrive twice; its answer says so.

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
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tokio::time::{Instant, timeout};

use super::{FRAME_BYTES_MAX, framed};
use crate::watch::Ct;
use crate::wire::guard::{Answer, Problem, Refusal, Request};

/// Most pending requests. Further callers wait.
const OPEN_MAX: usize = 1024;
const CONNECT_TIME_MAX: Duration = Duration::from_secs(5);
const ANSWER_TIMEOUT: Duration = Duration::from_secs(30);
/// Pauses between connections. Short, since payments may be waiting.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(2));

/// Client of a remote guard. Cheap to clone; the connection closes with the last handle.
#[derive(Clone)]
pub(super) struct GuardClient {
    calls: mpsc::Sender<Call>,
    room: Arc<Semaphore>,
    trouble: LastError,
}

/// Why the guard cannot be reached, or has refused the last request.
type LastError = Arc<Mutex<Option<String>>>;

/// An answer, and whether its request was sent more than once.
pub(super) type GuardReply = (Answer, bool);

struct Call {
    request: Bytes,
    answer: oneshot::Sender<GuardReply>,
    tries: u32,
    sent: Instant,
    _room: OwnedSemaphorePermit,
}

impl Call {
    /// Counts that it is sent, and returns its bytes.
    fn send(&mut self) -> Bytes {
        self.tries += 1;
        self.sent = Instant::now();
        self.request.clone()
    }
}

impl GuardClient {
    /// `connect` opens a connection to the guard called `name`. To be called on a runtime.
    pub(super) fn new<C, F, S>(name: &str, connect: C) -> Self
    where
        C: Fn() -> F + Send + 'static,
        F: Future<Output = io::Result<S>> + Send + 'static,
        S: AsyncRead + AsyncWrite + Send + 'static,
    {
        let (calls, queue) = mpsc::channel(OPEN_MAX);
        let trouble = LastError::default();
        supervisor::Task::scoped("guard connection").spawn(drive(
            name.to_owned(),
            connect,
            queue,
            Arc::clone(&trouble),
        ));
        Self {
            trouble,
            calls,
            room: Arc::new(Semaphore::new(OPEN_MAX)),
        }
    }

    pub(super) fn trouble(&self) -> Option<String> {
        self.trouble.lock().clone()
    }

    /// Waits for the answer. None if the caller has cancelled.
    pub(super) async fn ask(&self, ct: &Ct, request: &Request) -> Option<GuardReply> {
        let request = Bytes::from(request.encode_to_vec());
        let answered = ct.run_until_cancelled(self.call(request)).await?;
        let stopping = || (refused("the agent is stopping"), false);
        Some(answered.unwrap_or_else(stopping))
    }

    /// None if the task has ended.
    async fn call(&self, request: Bytes) -> Option<GuardReply> {
        if request.len() > FRAME_BYTES_MAX {
            return Some((
                refused("a state of more than 4 MiB cannot be given to a guard elsewhere"),
                false,
            ));
        }
        let room = Arc::clone(&self.room).acquire_owned().await.ok()?;
        let (answer, answered) = oneshot::channel();
        let call = Call {
            request,
            answer,
            tries: 0,
            sent: Instant::now(),
            _room: room,
        };
        self.calls.send(call).await.ok()?;
        answered.await.ok()
    }
}

fn refused(text: &str) -> Answer {
    Answer {
        refusal: Some(Refusal::failed(text)),
        watched: None,
    }
}

/// Keeps a connection while there are requests.
async fn drive<C, F, S>(name: String, connect: C, mut calls: mpsc::Receiver<Call>, trouble: LastError)
where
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
        let ended = match timeout(CONNECT_TIME_MAX, connect()).await {
            Ok(Ok(stream)) => talk(stream, &mut calls, &mut open, (&mut backoff, &trouble)).await,
            Ok(Err(error)) => Err(error),
            Err(_) => Err(io::ErrorKind::TimedOut.into()),
        };
        let Err(error) = ended else {
            return;
        };
        if backoff.failures() == 0 {
            tracing::warn!("guard {name} cannot be reached, and is tried again: {error}");
        }
        if !open.is_empty() {
            *trouble.lock() = Some(format!("it cannot be reached: {error}"));
        }
        backoff.wait().await;
        open.retain(|call: &Call| !call.answer.is_closed());
    }
}

/// Serves requests over one connection, first those that are `open`. Returns Ok when all handles are dropped. Each
/// answer resets the backoff.
async fn talk<S: AsyncRead + AsyncWrite>(
    stream: S,
    calls: &mut mpsc::Receiver<Call>,
    open: &mut VecDeque<Call>,
    health: (&mut Backoff, &LastError),
) -> io::Result<()> {
    let (to, from) = framed(stream).split::<Bytes>();
    let waiting = Mutex::new(std::mem::take(open));
    let ended = tokio::select! {
        ended = speak(to, calls, &waiting) => ended,
        ended = listen(from, &waiting, health) => ended,
    };
    *open = waiting.into_inner();
    ended
}

async fn speak(
    mut to: impl Sink<Bytes, Error = io::Error> + Unpin,
    calls: &mut mpsc::Receiver<Call>,
    waiting: &Mutex<VecDeque<Call>>,
) -> io::Result<()> {
    let again: Vec<_> = waiting.lock().iter_mut().map(Call::send).collect();
    for request in again {
        to.send(request).await?;
    }
    while let Some(mut call) = calls.recv().await {
        let request = call.send();
        waiting.lock().push_back(call);
        to.send(request).await?;
    }
    Ok(())
}

async fn listen(
    mut from: impl Stream<Item = io::Result<BytesMut>> + Unpin,
    waiting: &Mutex<VecDeque<Call>>,
    (backoff, trouble): (&mut Backoff, &LastError),
) -> io::Result<()> {
    loop {
        let frame = match timeout(ANSWER_TIMEOUT, from.next()).await {
            Ok(frame) => frame.ok_or(io::ErrorKind::UnexpectedEof)??,
            Err(_) if is_overdue(waiting) => return Err(io::ErrorKind::TimedOut.into()),
            Err(_) => continue,
        };
        let answer = Answer::decode(frame).map_err(io::Error::other)?;
        let call = waiting.lock().pop_front();
        let call = call.ok_or_else(|| io::Error::other("it answers what nobody has asked"))?;
        let has_reconnected = backoff.failures() > 0;
        backoff.reset();
        let refusal = answer
            .refusal
            .as_ref()
            .filter(|refusal| refusal.problem() == Problem::Failed);
        // A guard that refuses to confirm still responds to reads, so only a confirmation ends that error.
        if refusal.is_some() || has_reconnected || answer == Answer::default() {
            *trouble.lock() = refusal.map(|refusal| refusal.text.clone());
        }
        let _ = call.answer.send((answer, call.tries > 1)); // the caller may have ended the call
    }
}

fn is_overdue(waiting: &Mutex<VecDeque<Call>>) -> bool {
    let waiting = waiting.lock();
    waiting
        .front()
        .is_some_and(|call| call.sent.elapsed() > ANSWER_TIMEOUT)
}
