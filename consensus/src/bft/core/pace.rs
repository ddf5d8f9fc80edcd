//! Detects a leader that meets every timeout, but orders far less than is pending (`docs/spec/bft.md` §3.2).
//!
//! A follower counts the time during which the leader has one of its requests. Each block pays for some of that time, and
//! the rest accumulates as the leader's *delay*. The allowance grows with the time that the follower itself needs, so a load
//! or a network that slows all members is not attributed to the leader.
//!
//! One of f+1 consecutive leaders is correct. If all of them fail, the timeouts are too short for the network, and grow.

use std::time::Duration;

use super::TICK;
use super::forwarder::Forwarder;
use super::queue::{RequestQueue, Share};
use super::step::ticks;
use crate::bft::options::BftConfig;

/// Lower bound of the allowance per block: two round trips on a link with 150 ms in each direction.
const ALLOWANCE_MIN: Duration = Duration::from_millis(625);
/// The tolerated delay, in allowances. It equals the complain timeout, unless that timeout is short.
const ALLOWANCES_MAX: u32 = 16;
/// A block may take this multiple of the time for which a follower does not wait for the leader.
const WORK_FACTOR: u32 = 3;
/// Time for the leader to send one byte to all followers, at 2 MB/s each.
const TIME_PER_BYTE: Duration = Duration::from_nanos(500);
/// The allowance doubles with each slow leader, because the network may be the cause. After this many doublings, it
/// reaches the complain timeout.
const DOUBLINGS_MAX: u32 = 4;
/// Time without a slow or failed leader after which the allowance and the timeouts are reset.
const DOUBLING_TIME: Duration = Duration::from_hours(1);

#[derive(Clone, Debug, Default)]
pub(super) struct Pace {
    /// Time since the last block during which a forwarded request was pending.
    elapsed: Duration,
    /// The part of `elapsed` during which this member was not waiting for the leader.
    work: Duration,
    delay: Duration,
    is_slow: bool,
    doublings: u32,
    /// Ticks of the last doubling and of the last block.
    doubled_at: u64,
    block_at: u64,
    /// Consecutive leaders that were replaced while they left requests waiting, and the tick of the last replacement.
    failed_leaders: u32,
    failed_at: u64,
    has_block: bool,
}

impl Pace {
    #[cfg(test)]
    pub(super) fn after_failed_leaders(failed_leaders: u32) -> Self {
        Self {
            failed_leaders,
            ..Self::default()
        }
    }

    pub(super) fn is_slow(&self) -> bool {
        self.is_slow
    }

    /// Extends a timeout by its configured length for every f+1 consecutive failed leaders.
    pub(super) fn extend(&self, timeout: Duration, config: &BftConfig) -> Duration {
        timeout.saturating_mul(1 + self.failed_leaders / saturated(config.faulty_max() + 1))
    }

    /// Starts to measure a new leader. Its predecessor may have been replaced before this member's own timeout expired.
    pub(super) fn restart(
        &mut self,
        forwarder: &Forwarder,
        queue: &RequestQueue,
        config: &BftConfig,
        now: u64,
    ) {
        let waited = forwarder.longest_wait();
        let has_failed = forwarder.has_overdue()
            || waited >= ticks(self.extend(config.complain_timeout, config))
            || !self.has_block && queue.len() > 0;
        let failed_leaders = if has_failed {
            self.failed_leaders + 1
        } else {
            self.failed_leaders.min(failures_to_cover(waited, config))
        };
        *self = Self {
            failed_leaders,
            failed_at: now,
            doublings: (self.doublings + u32::from(self.is_slow)).min(DOUBLINGS_MAX),
            doubled_at: if self.is_slow { now } else { self.doubled_at },
            ..Self::default()
        };
    }

    /// Only forwarded requests count, because a client or a faulty member can withhold any other request from the leader.
    pub(super) fn tick(&mut self, queue: &RequestQueue, awaits_leader: bool, now: u64) {
        if now - self.doubled_at >= ticks(DOUBLING_TIME) {
            self.doublings = 0;
        }
        if queue.forwarded_before(now).any(|one| one.is_past_grace(now)) {
            self.elapsed += TICK;
            self.work += TICK * u32::from(!awaits_leader);
        }
    }

    /// Accounts for a block whose requests have left `queue`. Returns the delay if it has just exceeded the limit.
    pub(super) fn note_block(
        &mut self,
        block: Share,
        queue: &RequestQueue,
        config: &BftConfig,
        now: u64,
    ) -> Option<Duration> {
        self.has_block = true;
        if now - self.failed_at >= ticks(DOUBLING_TIME) {
            self.failed_leaders = 0;
        }
        let base = ALLOWANCE_MIN.max(self.extend(config.complain_timeout, config) / ALLOWANCES_MAX);
        let limit = base * ALLOWANCES_MAX;
        let earned = self.earned(base * (1 << self.doublings), block, queue, config);
        // One or two late blocks, for example after an outage, do not exceed the limit.
        let delay = (self.delay + self.elapsed).saturating_sub(earned);
        self.delay = delay.min(self.delay + limit / 2).min(limit * 2);
        (self.elapsed, self.work, self.block_at) = (Duration::ZERO, Duration::ZERO, now);
        let was_slow = std::mem::replace(&mut self.is_slow, self.delay > limit);
        (self.is_slow && !was_slow).then_some(self.delay)
    }

    /// The time that a block pays for. A block with free capacity that omits old requests earns only its share.
    /// Work never repays earlier delay, because the leader can make each follower in turn wait for the others.
    fn earned(
        &self,
        allowance: Duration,
        block: Share,
        queue: &RequestQueue,
        config: &BftConfig,
    ) -> Duration {
        let transfer = transfer_time(block.bytes);
        let round = allowance + config.batch_interval;
        let work = self.work * WORK_FACTOR;
        if block.is_full_batch(config) || block.count >= config.pool_size {
            return transfer + round + allowance + work.min(self.elapsed);
        }
        let old = queue.forwarded_before(self.block_at.saturating_sub(ticks(allowance * 2)));
        let due = block.count + old.take(config.batch_count_max - block.count).count();
        let share = |time: Duration| time / saturated(due.max(1)) * saturated(block.count);
        transfer + share(round) + share(work).min(self.elapsed)
    }
}

/// The number of failed leaders that extends the complain timeout by `waited` ticks, rounded to whole timeouts. A member
/// keeps that many when others replace the leader first. If it kept none, the members would reset each other's timeouts
/// for as long as an overload lasts.
fn failures_to_cover(waited: u64, config: &BftConfig) -> u32 {
    let timeout = ticks(config.complain_timeout);
    let timeouts = u32::try_from((waited + timeout / 2) / timeout).unwrap_or(u32::MAX);
    timeouts.saturating_mul(saturated(config.faulty_max() + 1))
}

/// The transfer time in whole ticks, rounded down.
pub(super) fn transfer_ticks(bytes: usize) -> u64 {
    u64::try_from(transfer_time(bytes).as_millis() / TICK.as_millis()).unwrap_or(u64::MAX)
}

fn transfer_time(bytes: usize) -> Duration {
    TIME_PER_BYTE * saturated(bytes)
}

fn saturated(value: usize) -> u32 {
    u32::try_from(value).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bft::testing;

    /// The leader sends each proposal early to another one of three followers, which then waits for the other two.
    #[test]
    fn early_proposals_do_not_repay_earlier_delay() {
        let (config, queue) = (testing::config(1..=4), RequestQueue::default());
        let mut pace = Pace::default();
        for number in 0..9_u64 {
            pace.elapsed = Duration::from_secs(9);
            pace.work = pace.elapsed * u32::from(number % 3 == 2);
            pace.note_block(Share { count: 1, bytes: 100 }, &queue, &config, number);
        }
        assert!(pace.is_slow());
    }
}
