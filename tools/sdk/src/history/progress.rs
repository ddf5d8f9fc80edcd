//! Lets timeouts exclude the time in which a config history is being verified.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use protos::{ChannelId, SealedBlock};
use tokio::time::{Instant, timeout};

use super::search::is_config;

/// How long a search counts as progress without a verified block. A faulty node can invent config blocks indefinitely.
const SEARCH_TIME_MAX: Duration = Duration::from_mins(3);
const REPORT_INTERVAL: Duration = Duration::from_secs(2);

/// Receives the channel, and the numbers of config updates that were found and verified so far.
pub(crate) type Observer = fn(&ChannelId, usize, usize);

#[derive(Debug, Default)]
pub(crate) struct Progress {
    last_step: Mutex<Option<Instant>>,
    observer: Option<Observer>,
}

impl Progress {
    pub(crate) fn observed_by(observer: Observer) -> Self {
        Self {
            last_step: Mutex::default(),
            observer: Some(observer),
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
    channel: &'a ChannelId,
    /// Whether a block was returned, and whether it is a config block.
    returned: Option<bool>,
    configs: usize,
    verified_at: Instant,
    reported_at: Instant,
}

impl<'a> Reporter<'a> {
    pub(super) fn new(progress: Option<&'a Progress>, channel: &'a ChannelId) -> Self {
        Self {
            progress,
            channel,
            returned: None,
            configs: 0,
            verified_at: Instant::now(),
            reported_at: Instant::now(),
        }
    }

    pub(super) fn returned(&mut self, block: &SealedBlock) {
        self.returned = Some(is_config(block));
    }

    /// Records that the caller has verified the block that was returned last.
    pub(super) fn verified(&mut self, found: usize) {
        if self.returned.take() == Some(true) {
            self.configs += 1;
            self.verified_at = Instant::now();
            self.step(found);
        }
    }

    pub(super) fn searched(&mut self, found: usize) {
        if found > self.configs && self.verified_at.elapsed() < SEARCH_TIME_MAX {
            self.step(found);
        }
    }

    fn step(&mut self, found: usize) {
        let Some(progress) = self.progress else { return };
        *progress.last_step() = Some(Instant::now());
        if let Some(observer) = progress.observer
            && self.reported_at.elapsed() >= REPORT_INTERVAL
        {
            self.reported_at = Instant::now();
            observer(self.channel, found, self.configs);
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn endless_search_extends_a_timeout_only_up_to_its_limit() {
        let (progress, channel) = (Progress::default(), ChannelId::parse("test").unwrap());
        let (start, limit) = (Instant::now(), Duration::from_secs(5));
        let endless = async {
            let mut reporter = Reporter::new(Some(&progress), &channel);
            for found in 1.. {
                sleep(Duration::from_secs(1)).await;
                reporter.searched(found);
            }
        };
        assert_eq!(progress.timeout(limit, endless).await, None);
        assert!((SEARCH_TIME_MAX..=SEARCH_TIME_MAX + limit).contains(&start.elapsed()));
    }
}
