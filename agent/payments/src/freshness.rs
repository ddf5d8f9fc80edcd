//! Whether this agent can rely on its copy of the ordering channel.
//!
//! A partner may close a payment channel where this agent does not see it. What is paid there afterwards is worth nothing. So the
//! agent accepts nothing once its newest block is nearly as old as a dispute window, while it cannot fold the next one, or while
//! the channel's clock, by which windows end, runs faster than its own. Where the channel is idle, it has a block made in time.

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime};

use parking_lot::Mutex;
use tokio::time::{Instant, timeout_at};

use super::Payments;
use crate::watch::guard::delay_time;
use state::modules::{clock, setup};
use state::replica::Position;
use state::wire::clock::{ClockMessage, Wake, clock_message};

/// How often the age of the newest block is checked.
const POLL_INTERVAL: Duration = if cfg!(test) {
    Duration::from_millis(50)
} else {
    Duration::from_secs(5)
};
/// Key of the message whose block is wanted.
const KEY: &[u8] = b"fresh";

/// Why the copy of the ordering channel cannot be relied on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplicaFault {
    /// Most agents have another state.
    Difference,
    /// This program cannot fold the next block.
    Stuck,
    /// The newest block is so old that a payment channel may have been closed and paid out since.
    Outdated,
    /// Beats come faster than the interval of the setup.
    FastClock,
}

impl fmt::Display for ReplicaFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Difference => "its state differs from that of most others",
            Self::Stuck => "it cannot read the next block of the ordering channel",
            Self::Outdated => "it has seen no new block of the ordering channel for too long",
            Self::FastClock => "the ordering channel's clock runs faster than its own",
        })
    }
}

/// A point in time by both clocks of the machine: the steady one stops while it sleeps, and the other one can be set.
#[derive(Clone, Copy, Debug)]
struct DualInstant {
    steady: Instant,
    wall: SystemTime,
}

impl DualInstant {
    fn now() -> Self {
        Self {
            steady: Instant::now(),
            wall: SystemTime::now(),
        }
    }

    /// By the clock that has gone further.
    fn since(&self, earlier: &Self) -> Duration {
        let wall = self.wall.duration_since(earlier.wall).unwrap_or_default();
        wall.max(self.steady.duration_since(earlier.steady))
    }
}

/// What has been seen of the ordering channel, and when.
#[derive(Clone, Copy, Debug)]
struct ChannelProgress {
    height: u64,
    block_at: DualInstant,
    /// None before the first look.
    beat: Option<u64>,
    beat_at: DualInstant,
    /// How far the channel's clock was ahead of this agent's at `beat_at`.
    ahead: Duration,
    /// How far it was behind. Counts for the beats that come soon after `late_at`: what was missed is seen in several steps.
    late: Duration,
    late_at: DualInstant,
    interval: Duration,
}

impl ChannelProgress {
    fn new(now: DualInstant) -> Self {
        Self {
            height: 0,
            block_at: now,
            beat: None,
            beat_at: now,
            ahead: Duration::ZERO,
            late: Duration::ZERO,
            late_at: now,
            interval: Duration::ZERO,
        }
    }

    fn note(&mut self, (height, beat): (u64, u64), is_behind: bool, now: DualInstant) {
        if height > self.height && !is_behind {
            self.height = height;
            self.block_at = now;
        }
        let Some(last) = self.beat.replace(beat) else {
            return; // `beat_at` is from before the agent caught up, so what came meanwhile is not too fast
        };
        if beat > last {
            let beats = u32::try_from(beat - last).unwrap_or(u32::MAX);
            let gone = self.ahead.saturating_add(self.interval.saturating_mul(beats));
            let mut time = now.since(&self.beat_at);
            let catches_up = is_behind || now.since(&self.late_at) <= delay_time(self.interval);
            if catches_up {
                time = time.saturating_add(self.late);
            }
            if is_behind || !catches_up {
                self.late_at = now;
            }
            self.ahead = gone.saturating_sub(time);
            self.late = time.saturating_sub(gone);
            self.beat_at = now;
        }
    }

    /// `window`: the dispute window in beats.
    fn distrust(&self, window: u64, now: DualInstant) -> Option<ReplicaFault> {
        let ahead = self.ahead.saturating_sub(now.since(&self.beat_at));
        if ahead > delay_time(self.interval) {
            return Some(ReplicaFault::FastClock);
        }
        (now.since(&self.block_at) > self.age_max(window)).then_some(ReplicaFault::Outdated)
    }

    /// How old the newest block may be: with four delays left, a guard can still answer. At least one, since none can be had sooner.
    fn age_max(&self, window: u64) -> Duration {
        let window = self
            .interval
            .saturating_mul(u32::try_from(window).unwrap_or(u32::MAX));
        let delay = delay_time(self.interval);
        window.saturating_sub(4 * delay).max(delay)
    }
}

pub(super) struct Freshness {
    seen: Mutex<ChannelProgress>,
    /// Messages of partners were passed over.
    has_ignored: AtomicBool,
}

impl Default for Freshness {
    fn default() -> Self {
        Self {
            seen: Mutex::new(ChannelProgress::new(DualInstant::now())),
            has_ignored: AtomicBool::new(false),
        }
    }
}

impl Freshness {
    /// A message of a partner was passed over. It has to be repeated once the agent can rely on its copy again.
    pub(super) fn ignore(&self) {
        self.has_ignored.store(true, Ordering::Relaxed);
    }
}

impl Payments {
    /// Why nothing is accepted at the moment, if that is so in any payment channel.
    pub fn distrust(&self) -> Option<ReplicaFault> {
        self.distrust_for(self.shortest_window())
    }

    /// The same for a payment channel with this window, in beats.
    pub(super) fn distrust_for(&self, window: u64) -> Option<ReplicaFault> {
        let position = self.0.replica.position();
        let position = position.borrow();
        if position.difference.is_some() {
            return Some(ReplicaFault::Difference);
        }
        if position.is_stuck {
            return Some(ReplicaFault::Stuck);
        }
        self.0.freshness.seen.lock().distrust(window, DualInstant::now())
    }

    fn shortest_window(&self) -> u64 {
        let handles = self.0.handles.lock();
        let windows = handles.values().map(|handle| handle.window);
        let windows = windows.chain(self.0.swaps.shortest_window());
        windows.min().unwrap_or(u64::MAX)
    }

    /// Follows blocks and beats by this agent's own clock.
    pub(super) async fn keep_fresh(self) {
        let mut position = self.0.replica.position();
        let mut look_at = Instant::now();
        let mut last = None;
        loop {
            self.note_position(&position.borrow_and_update().clone());
            match timeout_at(look_at, position.changed()).await {
                Ok(Ok(())) => {}
                Ok(Err(_)) => return, // the agent is stopping
                Err(_) => {
                    look_at = Instant::now() + POLL_INTERVAL;
                    self.look(&mut last);
                }
            }
        }
    }

    fn note_position(&self, position: &Position) {
        let mut seen = self.0.freshness.seen.lock();
        if seen.interval.is_zero() {
            // The first setup sets it for ever.
            let setup = self.0.replica.read(setup::current).unwrap_or_default();
            seen.interval = Duration::from_millis(setup.interval_ms);
        }
        seen.note(
            (position.height, position.beat),
            position.is_behind,
            DualInstant::now(),
        );
    }

    fn look(&self, last: &mut Option<ReplicaFault>) {
        let window = self.shortest_window();
        let now = self.distrust_for(window);
        if std::mem::replace(last, now) != now {
            if let Some(why) = now {
                tracing::warn!("no payments are accepted: {why}");
            } else {
                tracing::info!("payments are accepted again");
            }
        }
        if now.is_none() && self.0.freshness.has_ignored.swap(false, Ordering::Relaxed) {
            // Partners repeat what is open when they connect.
            self.0.links.hang_up();
        }
        let seen = *self.0.freshness.seen.lock();
        let is_old = DualInstant::now().since(&seen.block_at) > seen.age_max(window) / 2;
        let is_asking = self
            .0
            .submitter
            .open_messages()
            .iter()
            .any(|open| open.key == KEY);
        if is_old && window < u64::MAX && !is_asking {
            let submitter = self.0.submitter.clone();
            self.0.life.spawn(async move {
                // Without effect: only its block matters.
                let kind = Some(clock_message::Kind::Wake(Wake::default()));
                let message = ClockMessage { kind };
                let sending = submitter.submit_unrecorded(KEY, clock::NAME, &message);
                if let Err(error) = sending.await {
                    tracing::debug!("no block was made: {error}");
                }
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const INTERVAL: Duration = Duration::from_secs(10);
    const DAY: u64 = 24 * 360;

    fn after(start: DualInstant, time: Duration) -> DualInstant {
        DualInstant {
            steady: start.steady + time,
            wall: start.wall + time,
        }
    }

    /// Begins with beat 100.
    fn seen(start: DualInstant) -> ChannelProgress {
        let mut seen = ChannelProgress::new(start);
        seen.interval = INTERVAL;
        seen.note((7, 100), false, start);
        seen
    }

    #[test]
    fn a_block_is_too_old_when_less_than_four_delays_of_the_window_are_left() {
        let start = DualInstant::now();
        let mut seen = seen(start);
        let at = |minutes| after(start, Duration::from_mins(minutes));
        assert_eq!(seen.distrust(DAY, at(24 * 60 - 4)), None);
        assert_eq!(seen.distrust(DAY, at(24 * 60 - 3)), Some(ReplicaFault::Outdated));
        assert_eq!(
            seen.distrust(360, at(57)),
            Some(ReplicaFault::Outdated),
            "a shorter one"
        );
        seen.note((8, 100), true, at(56));
        assert_eq!(
            seen.distrust(360, at(57)),
            Some(ReplicaFault::Outdated),
            "the fold is behind"
        );
        seen.note((9, 100), false, at(56));
        assert_eq!(seen.distrust(360, at(57)), None);
        // The machine has slept: one of its clocks stood still.
        let woken = DualInstant {
            steady: start.steady,
            ..at(24 * 60)
        };
        assert_eq!(seen.distrust(DAY, woken), None);
        assert_eq!(seen.distrust(360, woken), Some(ReplicaFault::Outdated));
    }

    #[test]
    fn a_clock_that_runs_too_fast_is_noticed_and_one_that_was_not_seen_for_a_while_is_not() {
        let start = DualInstant::now();
        let mut late = seen(start);
        // Nothing came for an hour, and then all of it.
        late.note((8, 460), false, after(start, Duration::from_hours(1)));
        assert_eq!(late.distrust(DAY, after(start, Duration::from_hours(1))), None);

        let mut fast = seen(start);
        let beat = |number: u32| after(start, INTERVAL * number / 2);
        for number in 1..=12 {
            fast.note(
                (7 + u64::from(number), 100 + u64::from(number)),
                false,
                beat(number),
            );
        }
        assert_eq!(
            fast.distrust(DAY, beat(12)),
            None,
            "messages can be late by so much"
        );
        fast.note((20, 113), false, beat(13));
        assert_eq!(fast.distrust(DAY, beat(13)), Some(ReplicaFault::FastClock));
        let caught_up = after(beat(13), INTERVAL);
        assert_eq!(fast.distrust(DAY, caught_up), None, "it has stood still since");
    }

    /// After each night of a machine that sleeps it would accept nothing for as long.
    #[test]
    fn an_agent_that_catches_up_in_many_steps_does_not_take_the_clock_for_a_fast_one() {
        let start = DualInstant::now();
        let mut seen = seen(start);
        let at = |second| after(start, Duration::from_hours(1) + Duration::from_secs(second));
        for step in 1..=36 {
            seen.note((7 + step, 100 + 10 * step), step > 20, at(step));
            assert_eq!(seen.distrust(DAY, at(step)), None, "{step}");
        }
        for beat in 1..=30 {
            seen.note((43 + beat, 460 + beat), false, at(200));
        }
        assert_eq!(seen.distrust(DAY, at(200)), Some(ReplicaFault::FastClock));
    }
}
