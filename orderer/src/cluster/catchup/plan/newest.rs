//! Ends a search for the newest block.

use std::time::Duration;

use super::{Goal, Plan};

impl Plan {
    /// Gives each block `factor` pull timeouts, because earlier searches have timed out.
    pub(in crate::cluster::catchup) fn with_timeout_factor(mut self, factor: u32) -> Self {
        self.search_factor = factor;
        for source in &mut self.sources {
            source.timeout_factor = factor;
        }
        self
    }

    /// Returns the factor for the search after this finished one. Only complete blocks are observable, so the factor
    /// doubles until a block that arrives slowly has enough time.
    pub(in crate::cluster::catchup) fn next_timeout_factor(&self) -> u32 {
        if self.has_timed_out {
            self.search_factor.saturating_mul(2)
        } else {
            1
        }
    }

    /// Ends the search for the newest block once no source has more blocks, or the claimed blocks fail to arrive.
    pub(super) fn check_newest_found(&mut self, now: Duration) {
        self.progress.get_or_insert(now);
        let is_verifying = !self.verifying.is_empty() || self.received.contains_key(&self.next);
        self.has_timed_out = self.newest_due().is_some_and(|due| due <= now);
        let no_source_has_more = || self.sources.iter().all(|source| source.has_no_more(self.next));
        self.has_newest = !is_verifying && (self.has_timed_out || no_source_has_more());
    }

    /// Returns the deadline for the next block in a search for the newest block.
    pub(super) fn newest_due(&self) -> Option<Duration> {
        let since = self.progress.filter(|_| self.goal == Goal::Newest)?;
        Some(since.saturating_add(self.limits.pull_timeout.saturating_mul(self.search_factor)))
    }
}
