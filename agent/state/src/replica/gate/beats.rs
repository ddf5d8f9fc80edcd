//! Compares the channel's clock, which governs dispute windows, with the agent's own clock.

use std::time::Duration;

use super::delay;

/// The last beat, and how far the channel's clock has drifted.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Beats {
    beat: u64,
    beat_at: Duration,
    /// How far the channel's clock was ahead of the agent's at `beat_at`.
    ahead: Duration,
    /// How far the channel's clock was behind the agent's. This lag offsets the beats that arrive soon after `late_at`,
    /// since a backlog arrives in several steps.
    late: Duration,
    late_at: Duration,
}

impl Beats {
    pub(super) fn starting_at(beat: u64, now: Duration) -> Self {
        Self {
            beat,
            beat_at: now,
            late_at: now,
            ..Self::default()
        }
    }

    /// Records a beat. `is_behind` is set while the replica is reading a backlog.
    pub(super) fn note(&mut self, beat: u64, interval: Duration, is_behind: bool, now: Duration) {
        if beat <= self.beat {
            return;
        }
        let beats = u32::try_from(beat - self.beat).unwrap_or(u32::MAX);
        let by_channel = self.ahead.saturating_add(interval.saturating_mul(beats));
        let mut by_agent = now.saturating_sub(self.beat_at);
        let is_catching_up = is_behind || now.saturating_sub(self.late_at) <= delay(interval);
        if is_catching_up {
            by_agent = by_agent.saturating_add(self.late);
        }
        if is_behind || !is_catching_up {
            self.late_at = now;
        }
        self.ahead = by_channel.saturating_sub(by_agent);
        self.late = by_agent.saturating_sub(by_channel);
        (self.beat, self.beat_at) = (beat, now);
    }

    /// Whether the channel's clock is further ahead than delayed messages can explain.
    pub(super) fn are_fast(&self, interval: Duration, now: Duration) -> bool {
        self.ahead.saturating_sub(now.saturating_sub(self.beat_at)) > delay(interval)
    }
}
