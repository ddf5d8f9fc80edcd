//! How far this node's clock is from the time of a channel (`docs/spec/time.md` §6).

use std::fmt;

use protos::BlockTime;

/// Smaller differences are not reported. The alert `ClockSkew` has the same threshold.
const SKEW_MILLIS_MAX: u64 = 2_000;

/// A difference in milliseconds, which is positive if this node's clock is ahead.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClockSkew {
    /// From the clocks of most other consenters.
    Members(i64),
    /// The clock agrees with the other consenters, but the newest block has a later time.
    NewestBlock(i64),
}

impl ClockSkew {
    pub(super) fn new(members: Option<i64>, newest_block: Option<BlockTime>, now_millis: u64) -> Self {
        let members = Self::Members(members.unwrap_or(0));
        let block = newest_block.and_then(|time| now_millis.checked_signed_diff(time.millis()));
        let block = Self::NewestBlock(block.unwrap_or(0).min(0));
        if block.is_excessive() && !members.is_excessive() {
            block
        } else {
            members
        }
    }

    fn millis(self) -> i64 {
        let (Self::Members(millis) | Self::NewestBlock(millis)) = self;
        millis
    }

    pub(crate) fn seconds(self) -> f64 {
        jiff::SignedDuration::from_millis(self.millis()).as_secs_f64()
    }

    pub(crate) fn is_excessive(self) -> bool {
        self.millis().unsigned_abs() > SKEW_MILLIS_MAX
    }
}

impl fmt::Display for ClockSkew {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let side = if self.millis() > 0 { "ahead of" } else { "behind" };
        write!(f, "this node's clock is {:.1} s {side} ", self.seconds().abs())?;
        f.write_str(match self {
            Self::Members(_) => {
                "the clocks of the channel's other members; next: check time synchronisation on this host: \
                 timedatectl, chronyc tracking"
            }
            Self::NewestBlock(_) => {
                "the time of the newest block, which new blocks repeat; next: correct the clocks, and then see \
                 docs/operating/clocks.md#a-clock-was-far-ahead"
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn future_block_is_reported_unless_the_clock_is_wrong() {
        let skew = |members, block| ClockSkew::new(members, BlockTime::from_millis(block), 10_000);
        assert!(!skew(Some(2_000), 1).is_excessive() && !skew(None, 12_000).is_excessive());
        assert_eq!(skew(Some(5), 13_000), ClockSkew::NewestBlock(-3_000));
        assert_eq!(skew(Some(-4_000), 13_000), ClockSkew::Members(-4_000));
    }
}
