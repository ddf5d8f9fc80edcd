//! The signing threads, each with one session. Callers never enter the library, so a hung library cannot block them
//! indefinitely.
//!
//! After an error or a timeout the token is marked as *failing*: signing requests fail immediately, and an extra thread
//! probes the token every second until it recovers.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, mpsc};
use std::time::{Duration, Instant};
use std::{fmt, io, thread};

use identity::{ExternalKey, SignError};
use parking_lot::{Condvar, Mutex};
use tokio::runtime::{Handle, RuntimeFlavor};

use crate::Pkcs11Error;
use crate::token::Token;

/// Timeout for one signature, including connection and login.
const SIGN_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// The delay increases after this many retries, because a cloud library consumes quota each time it is initialised.
const QUICK_RETRIES: u32 = 30;
const LATE_RETRY_DELAY: Duration = Duration::from_secs(10);
/// How long no thread is added after the token has refused a session.
const GROWTH_DELAY: Duration = Duration::from_secs(10);
/// Timeout for the threads to close their sessions. A library can crash if the process exits during a call.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
/// The message signed to probe the token. Not a valid message in any protocol.
pub(crate) const PROBE: &[u8] = b"does the token sign?";

type Observer = Box<dyn Fn(Duration) + Send + Sync>;

/// Runs a function on a new thread with the given name.
pub type ThreadSpawner = fn(&'static str, Box<dyn FnOnce() + Send>) -> io::Result<thread::JoinHandle<()>>;

static SPAWNER: OnceLock<ThreadSpawner> = OnceLock::new();

/// Starts all further HSM threads of this process with `spawner`, so that a server can detect their panics. Only the first call
/// has an effect.
pub fn spawn_threads_with(spawner: ThreadSpawner) {
    SPAWNER.get_or_init(|| spawner);
}

/// Starts threads on demand, and stops them when dropped.
pub(crate) struct SessionPool(Arc<Shared>);

struct Shared {
    token: Token,
    on_signature: Observer,
    state: Mutex<State>,
    /// Whether `state` has a fault. This flag lets the intake path check for a fault on each envelope without taking
    /// the lock.
    is_failing: AtomicBool,
    /// Notified when a job is queued or the pool is closed.
    work: Condvar,
    /// Notified when a fault clears, a thread exits or the pool closes.
    changed: Condvar,
}

#[derive(Default)]
struct State {
    /// Bounded by the number of callers, because each waits for its own jobs.
    jobs: VecDeque<Job>,
    /// Number of jobs that have left the queue.
    taken: usize,
    workers: usize,
    idle: usize,
    session_refused_at: Option<Instant>,
    is_recovering: bool,
    fault: Option<Pkcs11Error>,
    is_closed: bool,
}

struct Job {
    index: usize,
    input: Vec<u8>,
    reply: mpsc::Sender<(usize, Result<Vec<u8>, Pkcs11Error>)>,
}

impl SessionPool {
    /// Fails unless the token signs with the right key.
    pub(crate) fn start(token: Token, on_signature: Observer) -> Result<Self, Pkcs11Error> {
        let pool = Self(Arc::new(Shared {
            token,
            on_signature,
            state: Mutex::default(),
            is_failing: AtomicBool::new(false),
            work: Condvar::new(),
            changed: Condvar::new(),
        }));
        blocking(|| {
            pool.0
                .sign(&[PROBE])
                .map_err(|error| pool.0.token.explain_label_conflict(error))
        })?;
        Ok(pool)
    }
}

impl ExternalKey for SessionPool {
    fn sign_all(&self, messages: &[&[u8]]) -> Result<Vec<Vec<u8>>, SignError> {
        if let Some(fault) = self.fault() {
            return Err(fault);
        }
        let signed = blocking(|| self.0.sign(messages));
        Ok(signed.inspect_err(|error| self.0.fail(error))?)
    }

    fn fault(&self) -> Option<SignError> {
        if !self.0.is_failing.load(Ordering::Relaxed) {
            return None;
        }
        self.0.state.lock().fault.clone().map(SignError::from)
    }

    fn wait_until_available(&self) {
        blocking(|| {
            let mut state = self.0.state.lock();
            self.0
                .changed
                .wait_while(&mut state, |state| state.fault.is_some());
        });
    }
}

impl Drop for SessionPool {
    fn drop(&mut self) {
        let mut state = self.0.state.lock();
        state.is_closed = true;
        self.0.work.notify_all();
        self.0.changed.notify_all();
        let has_threads = |state: &mut State| state.workers > 0 || state.is_recovering;
        self.0
            .changed
            .wait_while_for(&mut state, has_threads, CLOSE_TIMEOUT);
    }
}

impl fmt::Debug for SessionPool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SessionPool(token {:?})", self.0.token.label())
    }
}

impl Shared {
    fn sign(self: &Arc<Self>, messages: &[&[u8]]) -> Result<Vec<Vec<u8>>, Pkcs11Error> {
        let (response, responses) = mpsc::channel();
        let jobs = messages.iter().enumerate().map(|(index, message)| Job {
            index,
            input: self.token.input(message),
            reply: response.clone(),
        });
        let (mut taken, all_taken) = self.enqueue(jobs.collect())?;
        let mut signatures = vec![Vec::new(); messages.len()];
        let mut missing = messages.len();
        while missing > 0 {
            if let Ok((index, signed)) = responses.recv_timeout(SIGN_TIMEOUT) {
                signatures[index] = self.token.verified(messages[index], signed?)?;
                missing -= 1;
                continue;
            }
            // Waiting in a queue that makes progress does not count as a token timeout.
            let before = std::mem::replace(&mut taken, self.state.lock().taken);
            if before == taken || before >= all_taken {
                return Err(Pkcs11Error::Timeout {
                    label: self.token.label().to_owned(),
                    time: SIGN_TIMEOUT,
                });
            }
        }
        Ok(signatures)
    }

    /// Returns the current number of dequeued jobs, and the number after the last of `jobs` is dequeued.
    fn enqueue(self: &Arc<Self>, jobs: Vec<Job>) -> Result<(usize, usize), Pkcs11Error> {
        let mut state = self.state.lock();
        let missing = (state.jobs.len() + jobs.len()).saturating_sub(state.idle);
        let allowed = match state.session_refused_at {
            Some(at) if at.elapsed() < GROWTH_DELAY => 0,
            _ => self.token.sessions_max() - state.workers,
        };
        for _ in 0..missing.min(allowed) {
            match self.spawn("pkcs11-sign", |shared| shared.serve()) {
                Ok(()) => state.workers += 1,
                Err(error) if state.workers == 0 => return Err(error),
                Err(_) => break,
            }
        }
        for job in jobs {
            state.jobs.push_back(job);
            self.work.notify_one();
        }
        Ok((state.taken, state.taken + state.jobs.len()))
    }

    fn spawn(self: &Arc<Self>, name: &'static str, run: fn(&Arc<Self>)) -> Result<(), Pkcs11Error> {
        let shared = Arc::clone(self);
        let work = move || run(&shared);
        let spawned = match SPAWNER.get() {
            Some(spawn) => spawn(name, Box::new(work)),
            None => thread::Builder::new().name(name.to_owned()).spawn(work),
        };
        spawned.map(drop).map_err(|error| Pkcs11Error::Failed {
            label: self.token.label().to_owned(),
            reason: format!("cannot start a thread: {error}"),
        })
    }

    fn serve(&self) {
        let mut session = None;
        while let Some(job) = self.next_job() {
            let started_at = Instant::now();
            let signed = self.token.sign(&mut session, &job.input);
            if let Err(Pkcs11Error::NoSession { .. }) = signed {
                let mut state = self.state.lock();
                // The token fails only if no thread has a session.
                if state.workers > 1 {
                    return self.retire(&mut state, job);
                }
            }
            if signed.is_ok() {
                (self.on_signature)(started_at.elapsed());
            }
            // Fails if the caller has given up.
            let _ = job.reply.send((job.index, signed));
        }
        if let Some(session) = session {
            self.token.close(session);
        }
        self.state.lock().workers -= 1;
        self.changed.notify_all();
    }

    /// Removes the calling thread from the pool, and leaves its `job` to the other threads.
    fn retire(&self, state: &mut State, job: Job) {
        state.jobs.push_front(job);
        state.taken -= 1;
        state.workers -= 1;
        state.session_refused_at = Some(Instant::now());
        self.work.notify_one();
    }

    fn next_job(&self) -> Option<Job> {
        let mut state = self.state.lock();
        state.idle += 1;
        self.work
            .wait_while(&mut state, |state| state.jobs.is_empty() && !state.is_closed);
        state.idle -= 1;
        let job = state.jobs.pop_front()?;
        state.taken += 1;
        Some(job)
    }

    /// Fails all queued and future jobs.
    fn fail(self: &Arc<Self>, error: &Pkcs11Error) {
        let mut state = self.state.lock();
        state.taken += state.jobs.len();
        for job in state.jobs.drain(..) {
            let _ = job.reply.send((job.index, Err(error.clone())));
        }
        // Only the recovery thread clears a fault. If it cannot start, each caller tries the token itself.
        state.is_recovering = state.is_recovering || self.spawn("pkcs11-recover", Self::recover).is_ok();
        if state.is_recovering && state.fault.as_ref() != Some(error) {
            state.fault = Some(error.clone());
            self.is_failing.store(true, Ordering::Relaxed);
            tracing::error!("signing is suspended until the HSM recovers: {error}");
        }
    }

    fn recover(self: &Arc<Self>) {
        let mut tries = 0_u32;
        while self.sleep(if tries < QUICK_RETRIES {
            RETRY_DELAY
        } else {
            LATE_RETRY_DELAY
        }) {
            tries = tries.saturating_add(1);
            self.token.restart_library();
            let Err(error) = self.sign(&[PROBE]) else {
                tracing::info!(
                    "the HSM has recovered: token {:?} can sign again",
                    self.token.label()
                );
                break;
            };
            self.fail(&error);
        }
        let mut state = self.state.lock();
        state.fault = None;
        state.is_recovering = false;
        self.is_failing.store(false, Ordering::Relaxed);
        self.changed.notify_all();
    }

    /// Waits for `time`. Returns false if the pool is closed.
    fn sleep(&self, time: Duration) -> bool {
        let mut state = self.state.lock();
        self.changed
            .wait_while_for(&mut state, |state| !state.is_closed, time);
        !state.is_closed
    }
}

/// Runs a blocking wait, moving this thread's other tasks elsewhere if the runtime supports it.
fn blocking<T>(wait: impl FnOnce() -> T) -> T {
    match Handle::try_current().map(|runtime| runtime.runtime_flavor()) {
        Ok(RuntimeFlavor::MultiThread) => tokio::task::block_in_place(wait),
        _ => wait(),
    }
}
