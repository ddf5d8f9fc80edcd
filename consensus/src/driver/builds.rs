//! Runs the jobs that hash and encode blocks outside the driver's task.

use std::future::{pending, ready};

use bytes::Bytes;
use futures::future::{BoxFuture, FutureExt};
use futures::stream::{FuturesUnordered, StreamExt};

/// Blocks up to this size are built inline, because that is faster than waking another thread.
const INLINE_BYTES_MAX: usize = 32 << 10;

/// A pure computation that a core requests from its driver.
pub trait BuildJob: Send + 'static {
    /// The event type of the core.
    type Event;

    /// The entries of the block.
    fn entries(&self) -> &[Bytes];

    /// Returns the event that reports the result.
    fn run(self) -> Self::Event;
}

/// The running jobs. A leader starts one at a time.
pub(crate) struct Builds<E>(FuturesUnordered<BoxFuture<'static, E>>);

impl<E: Send + 'static> Builds<E> {
    pub(crate) fn new() -> Self {
        Self(FuturesUnordered::new())
    }

    pub(crate) fn start(&self, job: impl BuildJob<Event = E>) {
        let bytes: usize = job.entries().iter().map(Bytes::len).sum();
        self.0.push(if bytes <= INLINE_BYTES_MAX {
            ready(job.run()).boxed()
        } else {
            supervisor::run_blocking(|| job.run()).boxed()
        });
    }

    /// Returns the next result, and propagates a job's panic. Cancel safe.
    pub(crate) async fn next(&mut self) -> E {
        match self.0.next().await {
            Some(event) => event,
            None => pending().await,
        }
    }
}
