use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc;

use super::*;

const WAIT_MAX: Duration = Duration::from_secs(10);

/// Returns scripted results and reports each run.
struct Scripted {
    name: &'static str,
    runs: Mutex<VecDeque<NextRun>>,
    ran_tx: mpsc::Sender<&'static str>,
    running: AtomicUsize,
}

impl Work for Scripted {
    fn run(&self) -> NextRun {
        assert_eq!(
            self.running.fetch_add(1, Ordering::SeqCst),
            0,
            "two threads at once"
        );
        let next = self.runs.lock().pop_front().unwrap_or(NextRun::Idle);
        self.running.fetch_sub(1, Ordering::SeqCst);
        let _ = self.ran_tx.send(self.name);
        next
    }
}

fn scripted(name: &'static str, ran_tx: &mpsc::Sender<&'static str>, runs: &[NextRun]) -> Arc<dyn Work> {
    Arc::new(Scripted {
        name,
        runs: Mutex::new(runs.iter().copied().collect()),
        ran_tx: ran_tx.clone(),
        running: AtomicUsize::new(0),
    })
}

/// Blocks until released.
struct Hung(Mutex<mpsc::Receiver<()>>);

impl Work for Hung {
    fn run(&self) -> NextRun {
        let _ = self.0.lock().recv_timeout(WAIT_MAX);
        NextRun::Idle
    }
}

#[test]
fn hung_channel_occupies_only_one_thread() {
    let pool = WriterPool::default();
    let (release, hung) = mpsc::channel();
    pool.schedule(Arc::new(Hung(Mutex::new(hung)))).unwrap();
    let (ran_tx, ran_rx) = mpsc::channel();
    for _ in 0..100 {
        pool.schedule(scripted("other", &ran_tx, &[NextRun::Again, NextRun::Idle]))
            .unwrap();
    }
    for _ in 0..200 {
        ran_rx.recv_timeout(WAIT_MAX).unwrap();
    }
    assert!(pool.threads() <= THREADS_MAX);
    release.send(()).unwrap();
}

#[test]
fn paused_channel_resumes_without_blocking_a_thread() {
    let pool = WriterPool::default();
    let (ran_tx, ran_rx) = mpsc::channel();
    let delay = NextRun::After(Duration::from_millis(30));
    for _ in 0..2 * THREADS_MAX {
        pool.schedule(scripted("waits", &ran_tx, &[delay])).unwrap();
    }
    let first: Vec<_> = (0..2 * THREADS_MAX)
        .map(|_| ran_rx.recv_timeout(WAIT_MAX).unwrap())
        .collect();
    assert_eq!(first, vec!["waits"; 2 * THREADS_MAX]);
    pool.schedule(scripted("goes on", &ran_tx, &[])).unwrap();
    let then: Vec<_> = (0..=2 * THREADS_MAX)
        .map(|_| ran_rx.recv_timeout(WAIT_MAX).unwrap())
        .collect();
    assert!(then.contains(&"goes on"), "{then:?}");
    assert_eq!(
        then.iter().filter(|name| **name == "waits").count(),
        2 * THREADS_MAX
    );
}

#[test]
fn threads_start_on_demand_and_exit_with_pool() {
    let pool = WriterPool::default();
    let (ran_tx, ran_rx) = mpsc::channel();
    for _ in 0..50 {
        pool.schedule(scripted("one", &ran_tx, &[])).unwrap();
        ran_rx.recv_timeout(WAIT_MAX).unwrap();
        let started_at = Instant::now();
        while pool.0.0.queue.lock().idle == 0 {
            assert!(started_at.elapsed() < WAIT_MAX, "no thread became idle");
            std::thread::sleep(Duration::from_millis(1));
        }
    }
    assert!(pool.threads() < THREADS_MAX, "{} threads", pool.threads());
    let shared = Arc::downgrade(&pool.0.0);
    drop(pool);
    let started_at = Instant::now();
    while shared.strong_count() > 0 {
        assert!(started_at.elapsed() < WAIT_MAX, "threads remain");
        std::thread::sleep(Duration::from_millis(1));
    }
}
