//! Checkpoints and log compaction.

use bytes::Bytes;
use protos::BlockNumber;

use super::{Notice, RaftCore, StepContext};
use crate::wal::{Checkpoint, LogWrite, MembersAt};

/// Used if the config has no interval.
const INTERVAL_DEFAULT: usize = 16 << 20;
/// Bounds memory: the log since the last checkpoint is held in memory.
const INTERVAL_MAX: usize = 64 << 20;
/// Entries kept before a checkpoint, in bytes and at least in number, so that slightly slow followers need no snapshot.
/// Fabric's orderer writes a block without consenter metadata if a snapshot is only one block ahead of it.
const KEPT_BYTES: usize = 2 << 20;
const KEPT_ENTRIES: u64 = 4;

impl RaftCore {
    /// Counts a durable block, and makes a checkpoint when enough bytes have been written since the last.
    pub(super) fn count_block(
        &mut self,
        (index, term): (u64, u64),
        (number, block): (BlockNumber, Bytes),
        ctx: &mut StepContext<'_>,
    ) {
        self.log.bytes_since_checkpoint += block.len();
        if !self.is_checkpoint_due(index) {
            return;
        }
        self.log.bytes_since_checkpoint = 0;
        let voters = self.node.logged_voters();
        let checkpoint = Checkpoint {
            index,
            term,
            voters: voters.clone(),
            block_number: number,
            block,
        };
        let base = self.compact(index);
        let write = LogWrite {
            members: Some(MembersAt { index, voters }),
            checkpoint: Some(checkpoint),
            compact_below: Some(base),
            ..LogWrite::default()
        };
        self.persist(write, ctx);
        ctx.notice(Notice::CheckpointMade { block: number });
    }

    /// A member that catches up makes one checkpoint, of the newest block. None is due if the log has a newer snapshot
    /// from the leader.
    fn is_checkpoint_due(&self, index: u64) -> bool {
        let bytes = self.log.bytes_since_checkpoint;
        bytes >= self.checkpoint_interval()
            && (bytes >= INTERVAL_DEFAULT || !self.apply.has_more_blocks())
            && index > self.node.window().base().index
    }

    fn checkpoint_interval(&self) -> usize {
        match self.config.options.snapshot_interval_bytes as usize {
            0 => INTERVAL_DEFAULT,
            interval => interval.min(INTERVAL_MAX),
        }
    }

    /// Drops entries that a checkpoint at `index` covers from memory, except the newest. Returns the first index that
    /// the log must keep.
    fn compact(&mut self, index: u64) -> u64 {
        let window = self.node.window_mut();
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
}
