//! Checkpoints and log compaction.

use protos::ConsenterId;

use super::apply::{ApplyState, OpenWrite};
use super::event::ActiveConfig;
use crate::raft::Limits;
use crate::raft::node::Node;
use crate::raft::node::window::Window;
use crate::wal::{Checkpoint, LogWrite, MembersAt};

/// Maximum checkpoint interval in bytes. This bounds memory use, because the log since the last checkpoint is held in
/// memory.
const INTERVAL_MAX: usize = 64 << 20;

#[derive(Debug)]
pub(super) struct Checkpoints {
    /// Bytes of blocks written since the last checkpoint.
    bytes: usize,
    retained_bytes: usize,
    limits: Limits,
}

impl Checkpoints {
    pub(super) fn new(retained_bytes: usize, limits: Limits) -> Self {
        Self {
            bytes: 0,
            retained_bytes,
            limits,
        }
    }

    /// Counts a durable block, and creates a checkpoint if enough bytes have been written since the last one. Returns
    /// the write that records the checkpoint.
    pub(super) fn count_block(
        &mut self,
        written: OpenWrite,
        node: &mut Node,
        apply: &ApplyState,
        config: &ActiveConfig,
        active: &[ConsenterId],
    ) -> Option<LogWrite> {
        let OpenWrite {
            number,
            index,
            term,
            entry: block,
            ..
        } = written;
        self.bytes += block.len();
        let interval = match config.options.snapshot_interval_bytes as usize {
            0 => self.limits.checkpoint_bytes,
            interval => interval.min(INTERVAL_MAX),
        };
        // A member that is catching up creates only one checkpoint, at the newest block.
        let is_due = self.bytes >= interval
            && (self.bytes >= self.limits.checkpoint_bytes || !apply.has_more_blocks());
        if !is_due {
            return None;
        }
        self.bytes = 0;
        let voters = node.voters().to_vec();
        let checkpoint = Checkpoint {
            index,
            term,
            voters: voters.clone(),
            block_number: number,
            block,
        };
        let base = self.compact(node, index, active);
        Some(LogWrite {
            members: Some(MembersAt { index, voters }),
            checkpoint: Some(checkpoint),
            compact_below: Some(base),
            ..LogWrite::default()
        })
    }

    /// Evicts all but the most recent entries before a checkpoint at `index` from memory. Returns the first index that
    /// the log must keep.
    fn compact(&self, node: &mut Node, index: u64, active: &[ConsenterId]) -> u64 {
        let base = |bytes| base_that_retains(node.window(), index, self.limits.kept_entries, bytes);
        let lowest = base(self.limits.catch_up_factor * self.retained_bytes);
        let highest = base(self.retained_bytes);
        let slowest = active
            .iter()
            .map(|id| node.matched(*id))
            .min()
            .filter(|_| node.leads());
        let base = slowest.map_or(highest, |matched| matched.clamp(lowest, highest));
        node.window_mut().compact(base);
        base
    }
}

fn base_that_retains(window: &Window, index: u64, entries: u64, retained_bytes: usize) -> u64 {
    let ahead: usize = (index + 1..=window.last())
        .map(|index| window.bytes_at(index))
        .sum();
    let mut behind = window.bytes() - ahead;
    let mut base = window.base().index;
    while base + entries < index && behind > retained_bytes {
        base += 1;
        behind -= window.bytes_at(base);
    }
    base
}
