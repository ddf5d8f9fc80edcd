//! Tracks how long channels have been behind without receiving a block. Being briefly behind is normal; only the
//! duration distinguishes a stall.

use std::collections::HashMap;
use std::time::Instant;

use parking_lot::Mutex;
use protos::{ChannelId, Height};

use super::readiness::ChannelFacts;

/// The channels that lack blocks.
#[derive(Debug, Default)]
pub(super) struct Lags(Mutex<HashMap<ChannelId, Lag>>);

#[derive(Clone, Copy, Debug)]
struct Lag {
    height: Height,
    since: Instant,
}

impl Lags {
    /// Compares the channels with their previous state, and records how long each has been behind without receiving a
    /// block.
    pub(super) fn update(&self, channels: &mut [ChannelFacts], now: Instant) {
        let mut lags = self.0.lock();
        let mut lagging = HashMap::new();
        for channel in channels.iter_mut().filter(|channel| channel.behind > 0) {
            let height = channel.info.height;
            let before = lags.get(&channel.info.name).filter(|lag| lag.height == height);
            let lag = before.copied().unwrap_or(Lag { height, since: now });
            channel.stalled = now.saturating_duration_since(lag.since);
            lagging.insert(channel.info.name.clone(), lag);
        }
        *lags = lagging;
    }
}

#[cfg(test)]
mod tests {
    use super::super::readiness::tests::member;
    use std::time::Duration;

    use super::*;

    #[test]
    fn lag_lasts_until_a_block_arrives() {
        let (lags, begin) = (Lags::default(), Instant::now());
        let stalled = |behind, height, seconds| {
            let mut facts = member(Some(2), &[1, 2, 3], None);
            (facts.behind, facts.info.height) = (behind, Height(height));
            let mut channels = [facts];
            lags.update(&mut channels, begin + Duration::from_secs(seconds));
            channels[0].stalled.as_secs()
        };
        assert_eq!(stalled(0, 7, 0), 0);
        assert_eq!(stalled(1, 7, 1000), 0, "a block is on its way");
        assert_eq!(stalled(3, 7, 1100), 100);
        assert_eq!(stalled(2, 8, 1200), 0);
        assert_eq!(stalled(2, 8, 1250), 50);
        assert_eq!(stalled(0, 10, 1300), 0);
        assert_eq!(stalled(1, 10, 1400), 0);
    }
}
