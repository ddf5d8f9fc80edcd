//! Detects a leader that meets every timeout, but orders far less than is pending (`docs/spec/bft.md` §3.2).
//!
//! A follower counts the time during which the leader has one of its requests. Each block pays for some of that time, and
//! the rest accumulates as the leader's *delay*. The allowance grows with the time that the follower itself needs, so a load
//! or a network that slows all members is not attributed to the leader.

use std::time::Duration;

use super::TICK;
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
/// Time without a slow leader after which the allowance is reset.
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
}

impl Pace {
    pub(super) fn is_slow(&self) -> bool {
        self.is_slow
    }

    pub(super) fn restart(&mut self, now: u64) {
        *self = Self {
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
        if queue.forwarded_before(now).next().is_some() {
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
        let base = ALLOWANCE_MIN.max(config.complain_timeout / ALLOWANCES_MAX);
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
        let transfer = TIME_PER_BYTE * saturated(block.bytes);
        let (round, work) = (allowance + config.batch_interval, self.work * WORK_FACTOR);
        if block.is_full_batch(config) || block.count >= config.pool_size {
            return transfer + round + allowance + work.min(self.elapsed);
        }
        let old = queue.forwarded_before(self.block_at.saturating_sub(ticks(allowance * 2)));
        let due = block.count + old.take(config.batch_count_max - block.count).count();
        let share = |time: Duration| time / saturated(due.max(1)) * saturated(block.count);
        transfer + share(round) + share(work).min(self.elapsed)
    }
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
