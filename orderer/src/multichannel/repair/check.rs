//! Slowly scans all blocks to detect corruption and invalid signatures before a reader does (`FileLedger.CheckRate`).

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use ledger::BlockReader;
use protos::{BlockNumber, ChannelId, SealedBlock};

use super::signers::SignerCheck;
use crate::multichannel::Manager;
use crate::multichannel::view::View;

/// Approximate number of bytes read per step.
const STEP_BYTES: u64 = 256 << 10;
/// Maximum number of blocks read per step.
const STEP_BLOCKS_MAX: usize = 256;
/// Minimum delay between two steps.
const STEP_DELAY_MIN: Duration = Duration::from_millis(50);
/// Minimum duration of a round over all channels, so that a small ledger is not read continuously.
const ROUND_TIME_MIN: Duration = Duration::from_hours(24);
/// Polling interval while the node has no channels.
const IDLE_POLL_INTERVAL: Duration = Duration::from_mins(1);

/// Scans all channels in turn. The position is not persisted: each round starts at a random block of each chain, so
/// that long chains are covered even if the node restarts often.
pub(super) struct BlockCheck {
    /// Bytes per second; 0 disables the scan.
    rate: u64,
    due: Instant,
    /// Earliest start of the next round.
    next_round: Instant,
    /// Channels that are still to be read in this round.
    channels: VecDeque<ChannelId>,
    current: Option<ScanCursor>,
    signatures: SignatureScan,
}

/// Checks the signatures of the channel that is being read.
#[derive(Default)]
struct SignatureScan {
    signers: SignerCheck,
    /// The segment of the last reported block. Its repair finds the other invalid blocks in the file.
    reported: Option<Range<BlockNumber>>,
}

impl SignatureScan {
    fn check(&mut self, view: &View, block: &SealedBlock) {
        let number = block.number();
        if self
            .reported
            .as_ref()
            .is_some_and(|blocks| blocks.contains(&number))
        {
            return;
        }
        if let Some(error) = self.signers.rejection(view.reader(), block) {
            view.damaged_blocks().add_rejected(number, error.to_string());
            let segments = view.reader().segments().into_iter();
            self.reported = segments
                .map(|segment| segment.first..segment.end)
                .find(|blocks| blocks.contains(&number));
        }
    }
}

/// The remaining blocks to read in a channel.
struct ScanCursor {
    channel: ChannelId,
    next: BlockNumber,
    /// Number of blocks left.
    left: u64,
}

impl BlockCheck {
    pub(super) fn new(rate: u64) -> Self {
        let now = Instant::now();
        Self {
            rate,
            due: now,
            next_round: now,
            channels: VecDeque::new(),
            current: None,
            signatures: SignatureScan::default(),
        }
    }

    /// Returns when the next step is due, or `None` if the scan is disabled.
    pub(super) fn due(&self) -> Option<Instant> {
        (self.rate > 0).then_some(self.due)
    }

    /// Reads some blocks if a step is due. Unreadable blocks are reported to the channel's corruption tracker.
    pub(super) fn step(&mut self, manager: &Weak<Manager>) {
        let now = Instant::now();
        if self.rate == 0 || now < self.due {
            return;
        }
        let Some((mut rest, view)) = manager.upgrade().and_then(|manager| self.next(&manager, now)) else {
            return;
        };
        let bytes = rest.read(view.reader(), |block| self.signatures.check(&view, block));
        let delay = Duration::from_millis(bytes.saturating_mul(1000) / self.rate);
        self.due = now + delay.max(STEP_DELAY_MIN);
        self.current = (rest.left > 0).then_some(rest);
    }

    /// Returns the next blocks to read. Does not keep the channel open, since it may be removed concurrently.
    fn next(&mut self, manager: &Manager, now: Instant) -> Option<(ScanCursor, Arc<View>)> {
        if self.current.is_none() && self.channels.is_empty() {
            if now < self.next_round {
                self.due = self.next_round;
                return None;
            }
            self.channels = manager.channels().keys().cloned().collect();
            let is_idle = self.channels.is_empty();
            self.next_round = now
                + if is_idle {
                    IDLE_POLL_INTERVAL
                } else {
                    ROUND_TIME_MIN
                };
        }
        let view = |channel: &ChannelId| manager.get(channel.as_str())?.view().map(Arc::clone);
        if let Some(rest) = self.current.take() {
            let view = view(&rest.channel)?;
            return Some((rest, view));
        }
        self.signatures = SignatureScan::default();
        let channel = self.channels.pop_front()?;
        let view = view(&channel)?;
        let reader = view.reader();
        let (first, kept) = (reader.first().0, reader.kept().len() as u64);
        let in_segments = reader.height().0.saturating_sub(first);
        let next = BlockNumber(first + rand::random_range(0..in_segments.max(1)));
        let left = in_segments + kept;
        Some((ScanCursor { channel, next, left }, view))
    }
}

impl ScanCursor {
    /// Reads one step's worth of blocks and returns the number of bytes read.
    fn read(&mut self, reader: &BlockReader, mut inspect: impl FnMut(&SealedBlock)) -> u64 {
        let (height, mut bytes) = (reader.height().next_number(), 0);
        let (first, kept) = (reader.first(), reader.kept());
        for _ in 0..STEP_BLOCKS_MAX {
            if self.left == 0 || bytes >= STEP_BYTES {
                break;
            }
            if self.next >= height {
                self.next = BlockNumber::GENESIS;
            }
            if self.next < first {
                let following = kept.partition_point(|number| *number < self.next);
                self.next = kept.get(following).copied().unwrap_or(first);
            }
            if let Ok(block) = reader.stored(self.next) {
                bytes += block.bytes().len() as u64;
                inspect(&block);
            }
            self.left -= 1;
            self.next = self.next.next();
        }
        bytes
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use ledger::{LedgerFactory, LedgerOptions};

    use super::*;

    #[test]
    fn round_reads_each_block_once_in_small_steps() {
        let folder = tempfile::tempdir().unwrap();
        let factory = LedgerFactory::open(LedgerOptions::at(folder.path())).unwrap();
        let channel = ChannelId::parse("ch").unwrap();
        let mut store = factory.open_channel(&channel).unwrap();
        let (mut previous, mut total) = ([0; 32], 0);
        for number in 0..20 {
            let entry = Bytes::from(vec![7; 50_000]);
            let block = protos::block::next(BlockNumber(number), &previous, vec![entry]);
            let block = SealedBlock::seal(&block).unwrap();
            previous = *block.hash();
            total += block.bytes().len() as u64;
            store.append(&block).unwrap();
        }
        store.sync().unwrap();
        for first in [0, 7, 19] {
            let mut rest = ScanCursor {
                channel: channel.clone(),
                next: BlockNumber(first),
                left: 20,
            };
            let mut steps = Vec::new();
            while rest.left > 0 {
                steps.push(rest.read(&store.reader(), |_| {}));
            }
            assert_eq!(steps.iter().sum::<u64>(), total, "from block {first}");
            assert!(steps.iter().all(|bytes| *bytes < 2 * STEP_BYTES), "{steps:?}");
            assert_eq!(rest.next.0 % 20, first);
        }
    }
}
