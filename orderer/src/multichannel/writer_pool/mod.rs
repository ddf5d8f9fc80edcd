//! Threads that write the blocks of all channels.
//!
//! ```text
//! BlockWriter ── schedule ──> ready ──> a thread: Work::run ─┬─ Idle
//!                              ^  ^                          ├─ Again: to the end of the queue
//!                              │  └──────────────────────────┘
//!                              └── after the delay ───────── paused <── After(pause)
//! ```
//!
//! A channel is queued at most once and served by one thread at a time, so its blocks stay in order. Threads never
//! sleep: a channel that waits for disk space is paused. A channel whose disk hangs occupies one thread.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};
use supervisor::Task;

/// Maximum number of threads. They are I/O-bound, and on a journaling file system many concurrent syncs cost little
/// more than one. This many hung writes stall all other channels.
pub const THREADS_MAX: usize = 16;

/// The writer of one channel.
pub trait Work: Send + Sync {
    /// Does a bounded piece of work. Never called by two threads at a time. Must not panic.
    fn run(&self) -> NextRun;
}

/// When a channel should run next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NextRun {
    /// Run when the channel is scheduled again.
    Idle,
    /// Run again after the other ready channels.
    Again,
    After(Duration),
}

/// Starts threads on demand. They exit when the last clone is dropped.
#[derive(Clone)]
pub struct WriterPool(Arc<ThreadsOwner>);

/// Stops the threads when dropped.
struct ThreadsOwner(Arc<Shared>);

#[derive(Default)]
struct Shared {
    queue: Mutex<WriteQueue>,
    /// Signalled on each new entry and on shutdown.
    changed: Condvar,
}

#[derive(Default)]
struct WriteQueue {
    ready: VecDeque<Arc<dyn Work>>,
    /// Paused channels with their resume times. All delays are similar, so the list is nearly sorted by time.
    paused: Vec<(Instant, Arc<dyn Work>)>,
    threads: usize,
    idle: usize,
    ended: bool,
}

impl Default for WriterPool {
    fn default() -> Self {
        Self(Arc::new(ThreadsOwner(Arc::default())))
    }
}

impl std::fmt::Debug for WriterPool {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "WriterPool({} threads)", self.threads())
    }
}

impl WriterPool {
    /// Queues a channel. The channel must not already be queued.
    ///
    /// # Errors
    /// Returns an error if the pool has no thread and none can be spawned.
    pub fn schedule(&self, work: Arc<dyn Work>) -> std::io::Result<()> {
        let shared = &self.0.0;
        let mut queue = shared.queue.lock();
        queue.ready.push_back(work);
        if queue.ready.len() > queue.idle && queue.threads < THREADS_MAX {
            let started = start_thread(shared, queue.threads);
            match started {
                Ok(()) => queue.threads += 1,
                // The existing threads will pick up the work later.
                Err(_) if queue.threads > 0 => {}
                Err(error) => {
                    queue.ready.pop_back();
                    return Err(error);
                }
            }
        }
        shared.changed.notify_one();
        Ok(())
    }

    /// Number of threads that were started.
    pub fn threads(&self) -> usize {
        self.0.0.queue.lock().threads
    }
}

impl Drop for ThreadsOwner {
    fn drop(&mut self) {
        self.0.queue.lock().ended = true;
        self.0.changed.notify_all();
    }
}

fn start_thread(shared: &Arc<Shared>, number: usize) -> std::io::Result<()> {
    let shared = Arc::clone(shared);
    Task::scoped(format!("write-{number}"))
        .spawn_thread(move || {
            while let Some(work) = shared.next() {
                let next = work.run();
                shared.requeue(work, next);
            }
        })
        .map(drop)
}

impl Shared {
    /// Waits for a channel that is ready to run. Returns `None` once the pool has shut down and no channel is ready.
    fn next(&self) -> Option<Arc<dyn Work>> {
        let mut queue = self.queue.lock();
        loop {
            let now = Instant::now();
            if let Some(work) = queue.take(now) {
                return Some(work);
            }
            if queue.ended {
                return None;
            }
            queue.idle += 1;
            match queue.next_resume_at() {
                Some(at) => drop(self.changed.wait_until(&mut queue, at)),
                None => self.changed.wait(&mut queue),
            }
            queue.idle -= 1;
        }
    }

    fn requeue(&self, work: Arc<dyn Work>, next: NextRun) {
        let mut queue = self.queue.lock();
        match next {
            // Dropped outside of the lock: this may be the last owner of the channel, and close its ledger.
            NextRun::Idle => {
                drop(queue);
                drop(work);
            }
            NextRun::Again => queue.ready.push_back(work),
            NextRun::After(delay) => {
                queue.paused.push((Instant::now() + delay, work));
                // Wake a thread that waits without a deadline.
                self.changed.notify_one();
            }
        }
    }
}

impl WriteQueue {
    fn take(&mut self, now: Instant) -> Option<Arc<dyn Work>> {
        let due = self.paused.iter().position(|(at, _)| *at <= now);
        match due {
            Some(due) => Some(self.paused.remove(due).1),
            None => self.ready.pop_front(),
        }
    }

    fn next_resume_at(&self) -> Option<Instant> {
        self.paused.iter().map(|(at, _)| *at).min()
    }
}

#[cfg(test)]
mod tests;
