//! Limits the small messages that all streams of one sender hold, including partial ones.
//!
//! A stream that exceeds the limit ends. It cannot wait for memory instead, because partial messages would deadlock.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use tonic::Status;

pub(crate) struct BufferBudget {
    held: AtomicUsize,
    /// The last result of `find_limit`, which may be expensive.
    limit: AtomicUsize,
    find_limit: Box<dyn Fn() -> usize + Send + Sync>,
}

/// The bytes that one stream holds. They are released on drop.
#[derive(Debug)]
pub(super) struct BufferShare {
    budget: Arc<BufferBudget>,
    bytes: usize,
}

impl BufferBudget {
    /// `find_limit` returns the current limit in bytes. It is called whenever the previous limit is exceeded.
    pub(crate) fn new(find_limit: impl Fn() -> usize + Send + Sync + 'static) -> Arc<Self> {
        Arc::new(Self {
            held: AtomicUsize::new(0),
            limit: AtomicUsize::new(0),
            find_limit: Box::new(find_limit),
        })
    }

    fn check(&self) -> Result<(), Status> {
        let held = self.held.load(Ordering::Relaxed);
        if held <= self.limit.load(Ordering::Relaxed) {
            return Ok(());
        }
        let limit = (self.find_limit)();
        self.limit.store(limit, Ordering::Relaxed);
        if held <= limit {
            return Ok(());
        }
        Err(Status::resource_exhausted(format!(
            "the caller's streams hold {held} bytes of unprocessed messages, but the limit is {limit}"
        )))
    }
}

impl fmt::Debug for BufferBudget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BufferBudget")
            .field("held", &self.held)
            .finish_non_exhaustive()
    }
}

impl BufferShare {
    pub(super) fn new(budget: Arc<BufferBudget>) -> Self {
        Self { budget, bytes: 0 }
    }

    /// Counts received bytes, also if it returns an error.
    pub(super) fn add(&mut self, bytes: usize) -> Result<(), Status> {
        self.bytes += bytes;
        self.budget.held.fetch_add(bytes, Ordering::Relaxed);
        self.budget.check()
    }

    /// Releases all but `bytes` bytes.
    pub(super) fn keep(&mut self, bytes: usize) {
        let released = self.bytes.saturating_sub(bytes);
        self.bytes -= released;
        self.budget.held.fetch_sub(released, Ordering::Relaxed);
    }
}

impl Drop for BufferShare {
    fn drop(&mut self) {
        self.keep(0);
    }
}
