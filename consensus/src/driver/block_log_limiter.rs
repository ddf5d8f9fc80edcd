//! Rate limit for per-block log lines. Tools wait for these lines, but hundreds per second would flood the log.

use std::time::Duration;

#[derive(Clone, Debug, Default)]
pub(crate) struct BlockLogLimiter {
    /// Start of the current second.
    since: Duration,
    logged: u32,
    suppressed: u64,
}

/// Maximum number of blocks logged per second.
const BLOCKS_LOGGED_MAX: u32 = 5;

impl BlockLogLimiter {
    /// Returns the number of previously suppressed lines if another block may be logged, or `None` otherwise. `now` is
    /// the time elapsed since a fixed reference point.
    pub(crate) fn admit(&mut self, now: Duration) -> Option<u64> {
        if now.saturating_sub(self.since) >= Duration::from_secs(1) {
            (self.since, self.logged) = (now, 0);
        }
        if self.logged >= BLOCKS_LOGGED_MAX {
            self.suppressed += 1;
            return None;
        }
        self.logged += 1;
        Some(std::mem::take(&mut self.suppressed))
    }
}
