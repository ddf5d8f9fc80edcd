//! Checkpoints and log compaction: by size while a channel is busy, and by age otherwise.

use protos::{BlockNumber, ConsenterId};

use super::apply::{ApplyState, OpenWrite};
use super::context::Clock;
use super::event::{ActiveConfig, Start};
use crate::raft::Limits;
use crate::raft::node::Node;
use crate::raft::node::window::{Window, block_number};
use crate::wal::{Checkpoint, LogState, LogWrite, MembersAt};

/// Maximum checkpoint interval in bytes. This bounds memory use, because the log since the last checkpoint is held in
/// memory.
const INTERVAL_MAX: usize = 64 << 20;

#[derive(Debug)]
pub(super) struct Checkpoints {
    /// Bytes of blocks that count towards the checkpoint interval.
    bytes: usize,
    retained_bytes: usize,
    /// The index of the last checkpoint that this member has created or loaded.
    covered: u64,
    /// The tick of the last sweep, and the last index of the log at that time.
    swept_at: u64,
    swept_index: u64,
    limits: Limits,
}

impl Checkpoints {
    /// Returns the state for an empty log.
    pub(super) fn new(start: &Start) -> Self {
        Self {
            bytes: 0,
            retained_bytes: start.retained_log_bytes,
            covered: 0,
            swept_at: 0,
            swept_index: 0,
            limits: start.limits,
        }
    }

    /// Counts the entries of earlier runs, so that restarts do not postpone compaction. `log` must remain on disk: a sweep
    /// relies on its checkpoint.
    pub(super) fn resume(&mut self, log: &LogState) {
        self.covered = log.checkpoint.as_ref().map_or(0, |checkpoint| checkpoint.index);
        let uncovered = log.entries.iter().filter(|entry| entry.index > self.covered);
        self.bytes = uncovered.map(|entry| entry.data.len()).sum();
        self.swept_index = log.entries.last().map_or(0, |entry| entry.index);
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
        self.bytes += written.entry.len();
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
        let checkpoint = Checkpoint {
            index: written.index,
            term: written.term,
            voters: node.voters().to_vec(),
            block_number: written.number,
            block: written.entry,
        };
        let base = self.base(node, &checkpoint, self.retained_bytes, active);
        Some(self.compact(node, checkpoint, base))
    }

    pub(super) fn is_sweep_due(&self, clock: &Clock) -> bool {
        clock.now - self.swept_at >= clock.to_ticks(self.limits.sweep_interval)
    }

    /// Drops the entries that the previous sweep saw, if they are worth a write, and returns that write. `newest` is a
    /// checkpoint at the last durable entry.
    pub(super) fn sweep(
        &mut self,
        newest: Checkpoint,
        node: &mut Node,
        active: &[ConsenterId],
        now: u64,
    ) -> Option<LogWrite> {
        self.swept_at = now;
        let old = std::mem::replace(&mut self.swept_index, node.window().last());
        // An idle channel retains nothing for its followers, or one slow member could hold the log indefinitely.
        let active = if old == self.swept_index { &[] } else { active };
        let base = self.base(node, &newest, 0, active).min(old);
        if node.window().bytes_through(base) < self.limits.sweep_bytes {
            return None;
        }
        if base <= self.covered {
            return Some(evict(node, base));
        }
        // Only the blocks after a checkpoint can repair the ledger, and only they are handed back to Fabric.
        let checkpoint = earlier_checkpoint(node.window(), &newest, base).unwrap_or(newest);
        Some(self.compact(node, checkpoint, base))
    }

    /// Returns the write that records `checkpoint` and drops the entries before `base`.
    fn compact(&mut self, node: &mut Node, checkpoint: Checkpoint, base: u64) -> LogWrite {
        self.covered = checkpoint.index;
        let (index, voters) = (checkpoint.index, checkpoint.voters.clone());
        LogWrite {
            members: Some(MembersAt { index, voters }),
            checkpoint: Some(checkpoint),
            ..evict(node, base)
        }
    }

    /// Returns the first index that the log must keep in order to retain `bytes` before the checkpoint. A leader
    /// retains more for an active follower that needs it.
    fn base(&self, node: &Node, checkpoint: &Checkpoint, bytes: usize, active: &[ConsenterId]) -> u64 {
        let base = |bytes| base_that_retains(node.window(), checkpoint, self.limits.kept_blocks, bytes);
        let lowest = base(self.limits.catch_up_factor * self.retained_bytes);
        let highest = base(bytes);
        let slowest = active
            .iter()
            .map(|id| node.matched(*id))
            .min()
            .filter(|_| node.leads());
        slowest.map_or(highest, |matched| matched.clamp(lowest, highest))
    }
}

/// Evicts the entries through `base` from memory, and returns the corresponding write.
fn evict(node: &mut Node, base: u64) -> LogWrite {
    node.window_mut().compact(base);
    LogWrite {
        compact_below: Some(base),
        ..LogWrite::default()
    }
}

/// Returns a checkpoint at `index`, unless the voters have changed since then or the window lacks its block.
fn earlier_checkpoint(window: &Window, newest: &Checkpoint, index: u64) -> Option<Checkpoint> {
    if (index + 1..=newest.index).any(|later| window.change(later).is_some()) {
        return None;
    }
    let mut entries = (0..=index).rev().map_while(|at| window.data(at));
    let (number, block) = entries.find_map(|data| Some((block_number(data)?, data)))?;
    Some(Checkpoint {
        index,
        term: window.position(index)?.term,
        voters: newest.voters.clone(),
        block_number: BlockNumber(number),
        block: block.clone(),
    })
}

fn base_that_retains(window: &Window, checkpoint: &Checkpoint, blocks: u64, retained_bytes: usize) -> u64 {
    let leaves_enough_blocks = |index| {
        let position = window.position(index).filter(|_| index < checkpoint.index);
        position.is_some_and(|at| at.number.saturating_add(blocks) <= checkpoint.block_number.0)
    };
    let mut behind = window.bytes_through(checkpoint.index);
    let mut base = window.base().index;
    while behind > retained_bytes && leaves_enough_blocks(base + 1) {
        base += 1;
        behind -= window.bytes_at(base);
    }
    base
}
