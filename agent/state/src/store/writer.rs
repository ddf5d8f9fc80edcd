//! The writer thread of a store, which commits all queued writes together.

use std::io;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use redb::{Database, DatabaseError, Error};
use sdk::Backoff;
use supervisor::Task;
use tokio::sync::{mpsc, oneshot};

use super::{Open, RECORDS, Shared, contain, explain};
use crate::interface::Writes;

/// Maximum size of the writes that share a sync, in bytes.
const SHARED_BYTES_MAX: usize = 16 << 20;
/// Backoff between retries after a disk error.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(10));

/// A queued write and its completion channel.
pub(super) struct Job {
    pub(super) writes: Arc<Writes>,
    pub(super) done: oneshot::Sender<Result<(), String>>,
}

pub(super) struct Writer {
    pub(super) shared: Arc<Shared>,
    pub(super) queue: mpsc::Receiver<Job>,
    /// Reopens the file after a disk error. If `None`, the error is returned to callers.
    pub(super) open: Option<Open>,
}

impl Writer {
    /// Starts a thread that writes until the last handle of the store is dropped.
    pub(super) fn spawn(mut self) -> io::Result<()> {
        #[cfg(feature = "simulation")]
        if sdk::connection::simulation::host().is_some() {
            tokio::spawn(self.run_simulated());
            return Ok(());
        }
        let run = move || {
            while let Some(first) = self.queue.blocking_recv() {
                self.write_waiting(first);
            }
        };
        Task::scoped("store").spawn_thread(run).map(drop)
    }

    /// Runs as a task, since a paused clock would not wait for a thread. Writes take time, so that a crash can lose them.
    #[cfg(feature = "simulation")]
    async fn run_simulated(mut self) {
        while let Some(first) = self.queue.recv().await {
            tokio::time::sleep(Duration::from_millis(2)).await;
            self.write_waiting(first);
        }
    }

    /// Writes `first` and the jobs queued after it in one transaction.
    fn write_waiting(&mut self, first: Job) {
        let mut bytes = size(&first.writes);
        let mut jobs = vec![first];
        while bytes < SHARED_BYTES_MAX
            && let Ok(next) = self.queue.try_recv()
        {
            bytes += size(&next.writes);
            jobs.push(next);
        }
        let written = self.write(&jobs);
        for job in jobs {
            let _ = job.done.send(written.clone()); // the caller may have stopped waiting
        }
    }

    /// Returns once all jobs are durable. Fails if the error cannot be retried or the store has been dropped.
    fn write(&self, jobs: &[Job]) -> Result<(), String> {
        let mut backoff = BACKOFF;
        while let Err(error) = self.try_to_write(jobs) {
            let reason = explain(&error);
            let open = self.open.as_deref().filter(|_| is_disk_error(&error));
            let Some(open) = open.filter(|_| !self.queue.is_closed()) else {
                return Err(reason);
            };
            self.wait_for_disk(&reason, open, backoff.next_pause());
        }
        if self.shared.write_error.lock().take().is_some() {
            tracing::info!("{} is writable again", self.shared.path.display());
        }
        Ok(())
    }

    fn try_to_write(&self, jobs: &[Job]) -> Result<(), Error> {
        let database = self.shared.database.read();
        // `None` if the last attempt to reopen the file failed.
        let database = database.as_ref().ok_or(Error::PreviousIo)?;
        contain(|| write(database, jobs))
    }

    /// Reopens the file, which redb requires after an error, and then sleeps. Readers can use the file in the meantime
    /// if it opens.
    fn wait_for_disk(
        &self,
        reason: &str,
        open: &dyn Fn() -> Result<Database, DatabaseError>,
        delay: Duration,
    ) {
        let shared = &self.shared;
        if shared.write_error.lock().replace(reason.to_owned()).is_none() {
            let path = shared.path.display();
            tracing::error!("cannot write to {path} (pending writes will be retried): {reason}");
        }
        let failed = shared.database.write().take();
        drop(failed); // otherwise the file would still be in use
        match open() {
            Ok(database) => *shared.database.write() = Some(database),
            Err(error) => *shared.write_error.lock() = Some(error.to_string()),
        }
        thread::sleep(delay);
    }
}

/// Whether a retry may succeed.
fn is_disk_error(error: &Error) -> bool {
    matches!(error, Error::Io(_) | Error::Backend(_) | Error::PreviousIo)
}

fn size(writes: &Writes) -> usize {
    let sizes = writes
        .iter()
        .map(|(key, value)| key.len() + value.as_ref().map_or(0, Vec::len));
    sizes.sum()
}

fn write(database: &Database, jobs: &[Job]) -> Result<(), Error> {
    let writing = database.begin_write()?;
    {
        let mut records = writing.open_table(RECORDS)?;
        for (key, value) in jobs.iter().flat_map(|job| job.writes.iter()) {
            match value {
                Some(value) => records.insert(&key[..], &value[..])?,
                None => records.remove(&key[..])?,
            };
        }
    }
    Ok(writing.commit()?)
}
