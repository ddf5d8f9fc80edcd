//! Ends a search for the newest block.

use std::time::Duration;

use super::{Goal, Plan};

impl Plan {
    /// Ends the search for the newest block once no source has more blocks, or the claimed blocks fail to arrive.
    pub(super) fn check_newest_found(&mut self, now: Duration) {
        self.progress.get_or_insert(now);
        let is_verifying = !self.verifying.is_empty() || self.received.contains_key(&self.next);
        let is_over = self.newest_due().is_some_and(|due| due <= now);
        let no_source_has_more = || self.sources.iter().all(|source| source.has_no_more(self.next));
        self.has_newest = !is_verifying && (is_over || no_source_has_more());
    }

    /// Returns the deadline for the next block in a search for the newest block.
    pub(super) fn newest_due(&self) -> Option<Duration> {
        let since = self.progress.filter(|_| self.goal == Goal::Newest)?;
        Some(since.saturating_add(self.limits.pull_timeout))
    }
}
