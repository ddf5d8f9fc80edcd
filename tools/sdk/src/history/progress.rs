//! Lets timeouts exclude the time in which a config history is being verified.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use protos::{ChannelId, SealedBlock};
use tokio::time::{Instant, timeout};

use super::search::{Wanted, is_config};

/// How long a search counts as progress without a verified block. A faulty node can invent config blocks indefinitely.
const SEARCH_TIME_MAX: Duration = Duration::from_mins(3);
const REPORT_INTERVAL: Duration = Duration::from_secs(2);

/// Receives the channel, and the numbers of config updates that were found and verified so far.
pub(crate) type Observer = fn(&ChannelId, usize, usize);

/// The channel, the kind and the first block of a search.
type SearchId = (ChannelId, Wanted, u64);

/// The most config blocks that any attempt at a search has found and verified.
#[derive(Debug)]
struct Furthest {
    found: usize,
    configs: usize,
    verified_at: Instant,
}

#[derive(Debug, Default)]
pub(crate) struct Progress {
    searches: Mutex<HashMap<SearchId, Furthest>>,
    last_step: Mutex<Option<Instant>>,
    observer: Option<Observer>,
}

impl Progress {
    pub(crate) fn observed_by(observer: Observer) -> Self {
        Self {
            observer: Some(observer),
            ..Self::default()
        }
    }

    fn last_step(&self) -> MutexGuard<'_, Option<Instant>> {
        self.last_step.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the time since the last step.
    pub(crate) fn idle_time(&self) -> Duration {
        self.last_step().map_or(Duration::MAX, |step| step.elapsed())
    }

    /// Awaits `work`. Returns `None` once `limit` has passed without a step.
    pub(crate) async fn timeout<T>(&self, limit: Duration, work: impl Future<Output = T>) -> Option<T> {
        let mut work = std::pin::pin!(work);
        let mut left = limit;
        loop {
            if let Ok(result) = timeout(left, &mut work).await {
                return Some(result);
            }
            left = limit
                .checked_sub(self.idle_time())
                .filter(|left| !left.is_zero())?;
        }
    }
}

/// Reports the steps of one search.
pub(super) struct Reporter<'a> {
    progress: Option<&'a Progress>,
    id: SearchId,
    /// Whether a config block was returned, and is not yet counted.
    has_returned_config: bool,
    configs: usize,
    reported_at: Instant,
}

impl<'a> Reporter<'a> {
    pub(super) fn new(progress: Option<&'a Progress>, id: SearchId) -> Self {
        Self {
            progress,
            id,
            has_returned_config: false,
            configs: 0,
            reported_at: Instant::now(),
        }
    }

    pub(super) fn returned(&mut self, block: &SealedBlock) {
        self.has_returned_config = is_config(block);
    }

    /// Records that the caller has verified the block that was returned last.
    pub(super) fn verified(&mut self, found: usize) {
        if std::mem::take(&mut self.has_returned_config) {
            self.configs += 1;
            self.step(found);
        }
    }

    /// Counts as progress only if no earlier attempt got as far. Otherwise, retries would never time out.
    pub(super) fn step(&mut self, found: usize) {
        let Some(progress) = self.progress.filter(|_| found > 0) else {
            return;
        };
        let mut searches = progress.searches.lock().unwrap_or_else(PoisonError::into_inner);
        let furthest = searches.entry(self.id.clone()).or_insert_with(|| Furthest {
            found: 0,
            configs: 0,
            verified_at: Instant::now(),
        });
        if self.configs > furthest.configs {
            (furthest.configs, furthest.verified_at) = (self.configs, Instant::now());
        } else if found > furthest.found && furthest.verified_at.elapsed() < SEARCH_TIME_MAX {
            furthest.found = found;
        } else {
            return;
        }
        drop(searches);
        *progress.last_step() = Some(Instant::now());
        if let Some(observer) = progress.observer
            && self.reported_at.elapsed() >= REPORT_INTERVAL
        {
            self.reported_at = Instant::now();
            observer(&self.id.0, found, self.configs);
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    const LIMIT: Duration = Duration::from_secs(5);

    /// Starts an attempt at the same search each second, and returns the time until the timeout.
    async fn time_of_retries(attempt: impl Fn(&mut Reporter<'_>, usize)) -> Duration {
        let (progress, start) = (Progress::default(), Instant::now());
        let id = (ChannelId::parse("test").unwrap(), Wanted::Chain, 1);
        let retries = async {
            for count in 1..1000 {
                attempt(&mut Reporter::new(Some(&progress), id.clone()), count);
                sleep(Duration::from_secs(1)).await;
            }
        };
        assert_eq!(progress.timeout(LIMIT, retries).await, None);
        start.elapsed()
    }

    #[tokio::test(start_paused = true)]
    async fn endless_search_extends_a_timeout_only_up_to_its_limit() {
        let time = time_of_retries(|reporter, count| reporter.step(2 * count)).await;
        assert!((SEARCH_TIME_MAX..=SEARCH_TIME_MAX + LIMIT).contains(&time));
    }

    #[tokio::test(start_paused = true)]
    async fn repeated_verification_does_not_extend_a_timeout() {
        let time = time_of_retries(|reporter, _| {
            reporter.step(1);
            reporter.has_returned_config = true;
            reporter.verified(1);
        });
        assert_eq!(time.await, LIMIT);
    }
}
