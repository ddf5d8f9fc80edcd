//! Persisted >= committed >= written: a block is written to a ledger only after it is synced on a quorum of disks.
//!
//! Source: the crash order in `docs/architecture.md`, and the storage part of Raft's leader completeness.

use std::collections::BTreeMap;

use consensus::wal::{LogEntry, LogState, LogWrite};
use protos::block::Hash;
use protos::{BlockNumber, Height, SealedBlock};

use super::Violation;

/// Returns the block that a log entry represents, if any.
pub type BlockOf = fn(&LogEntry) -> Option<(BlockNumber, Hash)>;

/// Tracks the synced contents of each disk.
#[derive(Debug)]
pub struct DurableFirst {
    disks: Vec<Disk>,
    block_of: BlockOf,
    /// All blocks below this height have been seen on a quorum of disks.
    committed: Height,
}

#[derive(Clone, Debug, Default)]
struct Disk {
    /// Blocks in the log, by entry index.
    entries: BTreeMap<u64, (BlockNumber, Hash)>,
    /// Height of the blocks in the ledger or covered by a checkpoint.
    height: Height,
    /// The blocks that the disk held before it was wiped. Acknowledgements of these blocks may still be counted.
    wiped_blocks: Vec<(BlockNumber, Hash)>,
    wiped_height: Height,
    /// The greatest height that the node has ever committed. A wipe does not reset this value.
    committed: Height,
}

impl DurableFirst {
    /// Creates a checker for this many nodes, whose ledgers contain the genesis block and whose log entries are blocks.
    pub fn new(nodes: usize) -> Self {
        Self::with(nodes, |entry| {
            let block = SealedBlock::from_bytes(entry.data.clone()).ok()?;
            Some((block.number(), *block.hash()))
        })
    }

    /// Like [`new`](Self::new), for logs whose entries represent blocks in another form.
    pub fn with(nodes: usize, block_of: BlockOf) -> Self {
        Self {
            disks: vec![Disk::default(); nodes],
            block_of,
            committed: Height(1),
        }
    }

    /// Records that `node` has synced these writes to its log.
    pub fn synced(&mut self, node: usize, writes: &[LogWrite]) {
        let disk = &mut self.disks[node];
        for write in writes {
            if write.resets {
                disk.entries.clear();
            }
            if let Some(checkpoint) = &write.checkpoint {
                disk.height = disk.height.max(Height::of_tip(checkpoint.block_number));
            }
            if let Some(first) = write.entries.first() {
                disk.entries.split_off(&first.index);
            }
            disk.add(&write.entries, self.block_of);
        }
    }

    /// Records the state that `node` found on its disk at startup.
    pub fn reopened(&mut self, node: usize, state: &LogState, ledger: Height) {
        let checkpoint = state
            .checkpoint
            .as_ref()
            .map(|checkpoint| Height::of_tip(checkpoint.block_number));
        let disk = &mut self.disks[node];
        disk.height = checkpoint.unwrap_or_default().max(ledger);
        disk.entries.clear();
        disk.add(&state.entries, self.block_of);
    }

    /// Records that the ledger of `node` is synced up to `height`.
    pub fn ledger_synced(&mut self, node: usize, height: Height) {
        let disk = &mut self.disks[node];
        disk.height = disk.height.max(height);
    }

    /// Records that `node` has lost the contents of its disk.
    pub fn wiped(&mut self, node: usize) {
        let disk = &mut self.disks[node];
        disk.wiped_blocks.extend(disk.entries.values());
        disk.wiped_height = disk.wiped_height.max(disk.height);
    }

    /// Checks that a node that starts to vote has every block that it has ever committed. Otherwise it could help to
    /// elect a leader that lacks such a block.
    pub fn becomes_voter(&self, node: usize) -> Result<(), Violation> {
        let disk = &self.disks[node];
        let logged = disk.entries.values().map(|(number, _)| Height::of_tip(*number));
        let (height, committed) = (logged.fold(disk.height, Height::max), disk.committed);
        if height < committed {
            return Err(format!(
                "durable_first: node {node} becomes a voter at height {height}, but had committed up to height {committed}"
            ));
        }
        Ok(())
    }

    /// Checks that a block that `node` is about to write to its ledger is on a quorum of disks.
    pub fn writes(
        &mut self,
        node: usize,
        number: BlockNumber,
        hash: &Hash,
        quorum: usize,
    ) -> Result<(), Violation> {
        let own = &mut self.disks[node].committed;
        *own = Height::of_tip(number).max(*own);
        if Height(number.0) < self.committed {
            return Ok(());
        }
        let holders = self.disks.iter().filter(|disk| disk.holds(number, hash)).count();
        if holders < quorum {
            return Err(format!(
                "durable_first: node {node} writes block {number}, which is on {holders} disks, but {quorum} are required"
            ));
        }
        self.committed = Height::of_tip(number);
        Ok(())
    }
}

impl Disk {
    fn add(&mut self, entries: &[LogEntry], block_of: BlockOf) {
        let blocks = entries
            .iter()
            .filter_map(|entry| Some((entry.index, block_of(entry)?)));
        self.entries.extend(blocks);
    }

    fn holds(&self, number: BlockNumber, hash: &Hash) -> bool {
        self.wiped_blocks.contains(&(number, *hash))
            || Height(number.0) < self.height.max(self.wiped_height)
            || self.entries.values().any(|held| *held == (number, *hash))
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use consensus::wal::{EntryKind, LogEntry};
    use prost::Message as _;
    use protos::block::next;

    use super::*;

    #[test]
    fn voter_without_its_committed_block_is_reported() {
        let mut durable = DurableFirst::new(1);
        durable.ledger_synced(0, Height(2));
        durable.writes(0, BlockNumber(1), &[0; 32], 1).unwrap();
        durable.wiped(0);
        durable.reopened(0, &LogState::default(), Height(1));
        assert!(durable.becomes_voter(0).unwrap_err().contains("at height 1"));
        durable.ledger_synced(0, Height(2));
        durable.becomes_voter(0).unwrap();
    }

    #[test]
    fn block_on_too_few_disks_is_reported() {
        let block =
            SealedBlock::seal(&next(BlockNumber(1), &[0; 32], vec![Bytes::from_static(b"x")])).unwrap();
        let entry = LogEntry {
            index: 5,
            term: 2,
            kind: EntryKind::Normal,
            data: block.decode().unwrap().encode_to_vec().into(),
        };
        let write = LogWrite {
            entries: vec![entry],
            ..LogWrite::default()
        };
        let mut durable = DurableFirst::new(3);
        durable.synced(0, std::slice::from_ref(&write));
        let writes = |durable: &mut DurableFirst| durable.writes(0, BlockNumber(1), block.hash(), 2);
        assert!(
            writes(&mut durable)
                .unwrap_err()
                .contains("on 1 disks, but 2 are required")
        );
        durable.synced(1, &[write]);
        durable.reopened(1, &LogState::default(), Height(1));
        assert!(writes(&mut durable).is_err());
        durable.ledger_synced(1, Height(2));
        writes(&mut durable).unwrap();
    }
}
