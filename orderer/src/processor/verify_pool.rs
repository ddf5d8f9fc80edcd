//! Thread pool that validates received envelopes, mainly their signatures.
//!
//! ```text
//! stream ──┐                              ┌─> thread ─> its share, verified as a batch
//! stream ──┼─ put ─> FIFO queue ──────────┤
//! stream ──┘                              └─> thread
//! ```
//!
//! HTTP/2 processing must not wait for signature verification. Work starts immediately if a thread is idle. Otherwise
//! it is queued, and the next idle thread takes a share of the queue, because signatures are cheaper to verify in a
//! batch.

use std::any::Any;
use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use parking_lot::{Condvar, Mutex};
use supervisor::Task;

/// The most envelopes that a thread verifies in one batch, unless a single piece of work has more. Batches make both Ed25519
/// and P-256 signatures cheaper. The limit keeps the delay for the first envelope of a batch to a few milliseconds.
const TAKEN_MAX: usize = 32;

/// A piece of work for a pool.
pub trait Work: Send + 'static {
    /// Returns the number of envelopes in this work item.
    fn envelopes(&self) -> usize;
}

/// The pool. Its threads exit once it is dropped and the queue is empty.
pub struct VerifyPool<W>(Arc<Shared<W>>);

struct Shared<W> {
    queue: Mutex<Queue<W>>,
    /// Signalled on new work and on shutdown.
    changed: Condvar,
    threads: usize,
}

struct Queue<W> {
    waiting: VecDeque<W>,
    is_closed: bool,
}

impl<W: Work> VerifyPool<W> {
    /// Starts `threads` threads (at least one) that pass work to `run`.
    ///
    /// # Errors
    /// Returns an error if a thread cannot be spawned.
    pub fn start(threads: usize, run: impl Fn(Vec<W>) + Send + Sync + 'static) -> std::io::Result<Self> {
        let threads = threads.max(1);
        let queue = Queue {
            waiting: VecDeque::new(),
            is_closed: false,
        };
        let pool = Self(Arc::new(Shared {
            queue: Mutex::new(queue),
            changed: Condvar::new(),
            threads,
        }));
        let run = Arc::new(run);
        for number in 0..threads {
            let (shared, run) = (Arc::clone(&pool.0), Arc::clone(&run));
            Task::scoped(format!("verify-{number}")).spawn_thread(move || {
                while let Some(taken) = shared.next() {
                    // The thread survives a panic. Callers notice that their work was dropped.
                    let _ = catch_unwind(AssertUnwindSafe(|| run(taken)));
                }
            })?;
        }
        Ok(pool)
    }

    /// Queues work. Never blocks; callers limit the queue.
    pub fn put(&self, work: W) {
        self.0.queue.lock().waiting.push_back(work);
        self.0.changed.notify_one();
    }
}

impl<W> Drop for VerifyPool<W> {
    fn drop(&mut self) {
        self.0.queue.lock().is_closed = true;
        self.0.changed.notify_all();
    }
}

impl<W: Work> Shared<W> {
    /// Waits for work. Returns `None` once the pool is closed.
    fn next(&self) -> Option<Vec<W>> {
        let mut queue = self.queue.lock();
        loop {
            if !queue.waiting.is_empty() {
                return Some(queue.take(self.threads));
            }
            if queue.is_closed {
                return None;
            }
            self.changed.wait(&mut queue);
        }
    }
}

impl<W: Work> Queue<W> {
    /// Takes one thread's share of the work from the front of the queue, assuming `threads` threads. Takes at least one
    /// item.
    fn take(&mut self, threads: usize) -> Vec<W> {
        let share = self.waiting.len().div_ceil(threads);
        let mut taken = Vec::with_capacity(share.min(TAKEN_MAX));
        let mut envelopes = 0;
        while let Some(next) = self.waiting.front().filter(|_| taken.len() < share) {
            envelopes += next.envelopes();
            if envelopes > TAKEN_MAX && !taken.is_empty() {
                break;
            }
            taken.extend(self.waiting.pop_front());
        }
        taken
    }
}

pub(crate) fn panic_text(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<&str>().map(|text| (*text).to_owned());
    text.or_else(|| panic.downcast_ref::<String>().cloned())
        .unwrap_or_else(|| "panic without a message".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    use crossbeam_channel::{Receiver, Sender, bounded, unbounded};

    /// A work item with this many envelopes.
    struct Piece(usize);

    impl Work for Piece {
        fn envelopes(&self) -> usize {
            self.0
        }
    }

    /// A pool whose threads report the work they took and then wait to be released.
    struct Held {
        pool: VerifyPool<Piece>,
        taken: Receiver<Vec<usize>>,
        release: Sender<()>,
    }

    impl Held {
        fn start(threads: usize) -> Self {
            let ((taken_tx, taken), (release, gate)) = (unbounded(), bounded(0));
            let run = move |pieces: Vec<Piece>| {
                // Both fail at the end of the test.
                let _ = taken_tx.send(pieces.iter().map(|piece| piece.0).collect());
                let _: Result<(), _> = gate.recv();
            };
            Self {
                pool: VerifyPool::start(threads, run).unwrap(),
                taken,
                release,
            }
        }

        fn taken(&self) -> Vec<usize> {
            self.taken.recv_timeout(Duration::from_secs(10)).unwrap()
        }
    }

    #[test]
    fn idle_thread_starts_immediately_and_backlog_is_batched() {
        let held = Held::start(1);
        held.pool.put(Piece(1));
        assert_eq!(held.taken(), [1]);
        for envelopes in [2, 3, 4] {
            held.pool.put(Piece(envelopes));
        }
        held.release.send(()).unwrap();
        assert_eq!(held.taken(), [2, 3, 4]);
    }

    #[test]
    fn each_thread_takes_its_share() {
        let held = Held::start(2);
        for _ in 0..2 {
            held.pool.put(Piece(1));
            assert_eq!(held.taken(), [1]);
        }
        (0..6).for_each(|_| held.pool.put(Piece(1)));
        held.release.send(()).unwrap();
        assert_eq!(held.taken(), [1; 3]);
        held.release.send(()).unwrap();
        assert_eq!(held.taken(), [1; 2]);
    }

    #[test]
    fn batch_size_is_limited_to_bound_latency() {
        let held = Held::start(1);
        held.pool.put(Piece(1));
        assert_eq!(held.taken(), [1]);
        let waiting = [TAKEN_MAX - 1, 1, 1, 4 * TAKEN_MAX, 1];
        for envelopes in waiting {
            held.pool.put(Piece(envelopes));
        }
        for expected in [&[TAKEN_MAX - 1, 1][..], &[1], &[4 * TAKEN_MAX], &[1]] {
            held.release.send(()).unwrap();
            assert_eq!(held.taken(), expected);
        }
    }

    #[test]
    fn thread_survives_panic_and_drains_queue_after_drop() {
        let (taken_tx, done) = unbounded();
        let run = move |pieces: Vec<Piece>| {
            for Piece(envelopes) in pieces {
                assert!(envelopes > 0, "as asked");
                taken_tx.send(envelopes).unwrap();
            }
        };
        let pool = VerifyPool::start(1, run).unwrap();
        pool.put(Piece(0));
        // Too large to be batched with the other item.
        pool.put(Piece(2 * TAKEN_MAX));
        drop(pool);
        // The sender is dropped when the thread exits.
        assert_eq!(done.iter().collect::<Vec<_>>(), [2 * TAKEN_MAX]);
    }
}
