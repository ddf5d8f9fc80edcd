//! Runs order-independent checks on all CPUs, with ordered results and bounded memory.
//!
//! While one batch is checked, the next one is read. A batch holds up to [`BATCH_BYTES`] of blocks, or a single larger
//! block. Two batches are in memory at a time.

use std::sync::Mutex;
use std::sync::PoisonError;

use super::Job;

/// Maximum total size of the blocks in a batch.
const BATCH_BYTES: usize = 8 << 20;
/// Maximum blocks per batch, since small blocks also have overhead.
const BATCH_BLOCKS: usize = 4096;

/// Runs all jobs returned by `next` and passes each to `done` in order. Stops at the first error from either callback.
pub(crate) fn run<E>(
    mut next: impl FnMut() -> Result<Option<Job>, E>,
    mut done: impl FnMut(Job) -> Result<(), E>,
) -> Result<(), E> {
    let helpers = std::thread::available_parallelism().map_or(1, usize::from);
    let mut batch = gather(&mut next)?;
    while !batch.is_empty() {
        let jobs = Mutex::new(batch.iter_mut());
        let ahead = std::thread::scope(|scope| {
            for _ in 1..helpers {
                // If a thread cannot be spawned, the other threads do its work.
                let _ = std::thread::Builder::new().spawn_scoped(scope, || work(&jobs));
            }
            let ahead = gather(&mut next);
            work(&jobs);
            ahead
        });
        batch.into_iter().try_for_each(&mut done)?;
        batch = ahead?;
    }
    Ok(())
}

fn work<'a>(jobs: &Mutex<impl Iterator<Item = &'a mut Job>>) {
    loop {
        // The lock is released before the job runs.
        let job = jobs.lock().unwrap_or_else(PoisonError::into_inner).next();
        match job {
            Some(job) => job.run(),
            None => return,
        }
    }
}

fn gather<E>(next: &mut impl FnMut() -> Result<Option<Job>, E>) -> Result<Vec<Job>, E> {
    let (mut batch, mut bytes) = (Vec::new(), 0);
    while bytes < BATCH_BYTES && batch.len() < BATCH_BLOCKS {
        let Some(job) = next()? else { break };
        bytes += job.block.bytes().len();
        batch.push(job);
    }
    Ok(batch)
}
