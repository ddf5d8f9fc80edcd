//! Bounds the backlog of accepted envelopes in time, so that overload causes backpressure instead of long queues.

use std::time::Duration;

/// The backlog may hold as much as the channel orders in this time.
pub(super) const BACKLOG_TIME: Duration = Duration::from_secs(1);

/// A limit in bytes that follows the channel's throughput. Times are in ticks.
#[derive(Debug, Default)]
pub(super) struct BacklogLimit {
    /// `None` until the backlog has been too slow once, so that a burst on a fast channel is not held back.
    bytes_max: Option<usize>,
    period_start: u64,
    ordered_bytes: usize,
}

impl BacklogLimit {
    pub(super) fn bytes_max(&self) -> usize {
        self.bytes_max.unwrap_or(usize::MAX)
    }

    pub(super) fn record_ordered(&mut self, bytes: usize) {
        self.ordered_bytes = self.ordered_bytes.saturating_add(bytes);
    }

    /// Updates the limit once per `period`. `is_late`: a large backlog has waited for longer than that.
    pub(super) fn tick(&mut self, now: u64, period: u64, is_late: bool) {
        if now - self.period_start < period {
            return;
        }
        self.period_start = now;
        let ordered = std::mem::take(&mut self.ordered_bytes);
        self.bytes_max = if is_late {
            Some(ordered)
        } else {
            self.bytes_max.map(|limit| limit.max(ordered))
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limit_falls_when_late_and_rises_with_throughput() {
        let mut limit = BacklogLimit::default();
        let periods = [(100, false), (30, true), (0, false), (80, false), (50, true)];
        let limits = (1..).zip(periods).map(|(now, (ordered, is_late))| {
            limit.record_ordered(ordered);
            limit.tick(now, 1, is_late);
            limit.bytes_max()
        });
        assert_eq!(limits.collect::<Vec<_>>(), [usize::MAX, 30, 30, 80, 50]);
    }
}
