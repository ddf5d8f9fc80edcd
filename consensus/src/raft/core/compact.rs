//! Checkpoints and log compaction.

use super::apply::{ApplyState, OpenWrite};
use super::event::ActiveConfig;
use crate::raft::node::Node;
use crate::raft::node::window::Window;
use crate::wal::{Checkpoint, LogWrite, MembersAt};

/// The checkpoint interval in bytes, used if the config does not set one.
const INTERVAL_DEFAULT: usize = 16 << 20;
/// Maximum checkpoint interval in bytes. This bounds memory use, because the log since the last checkpoint is held in
/// memory.
const INTERVAL_MAX: usize = 64 << 20;
/// Maximum size and minimum number of entries retained before a checkpoint, so that slightly slow followers need no
/// snapshot. Fabric's orderer writes a block without consenter metadata if a snapshot is only one block ahead of it.
const KEPT_BYTES: usize = 2 << 20;
const KEPT_ENTRIES: u64 = 4;

/// Bytes of blocks written since the last checkpoint.
#[derive(Debug, Default)]
pub(super) struct Checkpoints {
    bytes: usize,
}

impl Checkpoints {
    /// Counts a durable block, and creates a checkpoint if enough bytes have been written since the last one. Returns
    /// the write that records the checkpoint.
    pub(super) fn count_block(
        &mut self,
        written: OpenWrite,
        node: &mut Node,
        apply: &ApplyState,
        config: &ActiveConfig,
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
            0 => INTERVAL_DEFAULT,
            interval => interval.min(INTERVAL_MAX),
        };
        // A member that is catching up creates only one checkpoint, at the newest block. No checkpoint is due if the
        // log has a newer snapshot from the leader.
        let is_due = self.bytes >= interval && (self.bytes >= INTERVAL_DEFAULT || !apply.has_more_blocks());
        if !is_due || index <= node.window().base().index {
            return None;
        }
        self.bytes = 0;
        let voters = node.logged_voters();
        let checkpoint = Checkpoint {
            index,
            term,
            voters: voters.clone(),
            block_number: number,
            block,
        };
        let base = compact(node.window_mut(), index);
        Some(LogWrite {
            members: Some(MembersAt { index, voters }),
            checkpoint: Some(checkpoint),
            compact_below: Some(base),
            ..LogWrite::default()
        })
    }
}

/// Evicts the entries covered by a checkpoint at `index` from memory, keeping only the most recent ones. Returns the
/// first index that the log must keep.
fn compact(window: &mut Window, index: u64) -> u64 {
    let ahead: usize = (index + 1..=window.last())
        .map(|index| window.bytes_at(index))
        .sum();
    let mut behind = window.bytes() - ahead;
    let mut base = window.base().index;
    while base + KEPT_ENTRIES < index && behind > KEPT_BYTES {
        base += 1;
        behind -= window.bytes_at(base);
    }
    window.compact(base);
    base
}
