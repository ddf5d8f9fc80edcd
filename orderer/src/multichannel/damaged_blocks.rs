//! Tracks the unreadable blocks of one channel, for waiting readers and status reports.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use ledger::UnreadableBlock;
use parking_lot::{Condvar, Mutex};
use protos::BlockNumber;
use tokio::sync::watch;

use super::error::RepairError;

/// Maximum number of blocks tracked. A repair finds the other corrupt blocks in the same file automatically.
const BLOCKS_MAX: usize = 64;
/// How long a reader waits for a block.
const WAIT_MAX: Duration = Duration::from_secs(30);

/// Wakes the thread that repairs blocks.
#[derive(Clone, Debug, Default)]
pub struct RepairSignal(Arc<(Mutex<bool>, Condvar)>);

impl RepairSignal {
    fn wake(&self) {
        *self.0.0.lock() = true;
        self.0.1.notify_one();
    }

    /// Waits for the signal or until `end`. Returns true if the signal was received.
    pub(super) fn wait_until(&self, end: Instant) -> bool {
        let mut is_woken = self.0.0.lock();
        if !*is_woken {
            let _ = self.0.1.wait_until(&mut is_woken, end);
        }
        std::mem::take(&mut *is_woken)
    }
}

/// Blocks of one channel that cannot be read.
#[derive(Debug)]
pub struct DamagedBlocks {
    state: watch::Sender<State>,
    signal: RepairSignal,
}

#[derive(Debug, Default)]
struct State {
    /// The unreadable blocks, each with its error.
    blocks: BTreeMap<BlockNumber, String>,
    /// The entries of `blocks` that are intact, but whose signatures the channel rejects.
    rejected: BTreeSet<BlockNumber>,
    /// Number of failed repairs.
    failures: u64,
    /// The error of the last failed repair.
    last_error: Option<Arc<RepairError>>,
    /// The block whose repair failed most recently.
    failed: Option<BlockNumber>,
}

impl DamagedBlocks {
    pub(super) fn new(signal: RepairSignal) -> Arc<Self> {
        Arc::new(Self {
            state: watch::Sender::default(),
            signal,
        })
    }

    pub(super) fn add(&self, block: UnreadableBlock) {
        let is_new = self.state.send_if_modified(|state| {
            let is_new = state.blocks.len() < BLOCKS_MAX && !state.blocks.contains_key(&block.number);
            if is_new {
                state.blocks.insert(block.number, block.reason);
            }
            is_new
        });
        if is_new {
            self.signal.wake();
        }
    }

    /// Adds an intact block with invalid signatures. There may be no valid copy, so such blocks leave capacity for
    /// corrupt ones.
    pub(super) fn add_rejected(&self, number: BlockNumber, reason: String) {
        self.state.send_modify(|state| {
            if state.blocks.len() < BLOCKS_MAX / 2 {
                state.blocks.insert(number, reason);
                state.rejected.insert(number);
            }
        });
        self.signal.wake();
    }

    /// Records that the blocks in `first..end` have valid signatures. Call [`repaired`](Self::repaired) next.
    pub(super) fn accepted(&self, first: BlockNumber, end: BlockNumber) {
        self.state
            .send_modify(|state| state.rejected.retain(|number| !(first..end).contains(number)));
    }

    pub(super) fn is_rejected(&self, number: BlockNumber) -> bool {
        self.state.borrow().rejected.contains(&number)
    }

    /// Returns the next block to repair that is not in `tried`, with its error: the first block after the last failure,
    /// or else the lowest, since later blocks may need its config. Invalid blocks come last, because no reader waits
    /// for them and there may be no valid copy.
    pub(super) fn next_except(&self, tried: &BTreeSet<BlockNumber>) -> Option<(BlockNumber, String)> {
        let state = self.state.borrow();
        let untried = state.blocks.iter().filter(|(number, _)| !tried.contains(number));
        let rank = |number: BlockNumber| (state.rejected.contains(&number), Some(number) <= state.failed);
        let (number, reason) = untried.min_by_key(|(number, _)| rank(**number))?;
        Some((*number, reason.clone()))
    }

    /// Returns the error of the last failed repair.
    pub(super) fn last_error(&self) -> Option<String> {
        self.state.borrow().last_error.as_ref().map(ToString::to_string)
    }

    /// Marks the blocks in `first..end` as readable again.
    pub(super) fn repaired(&self, first: BlockNumber, end: BlockNumber) {
        self.state.send_modify(|state| {
            state
                .blocks
                .retain(|number, _| !(first..end).contains(number) || state.rejected.contains(number));
            state.failed = None;
            if state.blocks.is_empty() {
                state.last_error = None;
            }
        });
    }

    pub(super) fn failed(&self, number: BlockNumber, error: RepairError) {
        self.state.send_modify(|state| {
            state.failures += 1;
            state.last_error = Some(Arc::new(error));
            state.failed = Some(number);
        });
    }

    /// Waits until block `number` can be read again.
    pub async fn until_repaired(&self, number: BlockNumber) -> Result<(), Arc<RepairError>> {
        let mut changes = self.state.subscribe();
        let failures = changes.borrow().failures;
        self.signal.wake();
        let decided = |state: &State| !state.blocks.contains_key(&number) || state.failures > failures;
        let waited = tokio::time::timeout(WAIT_MAX, changes.wait_for(decided)).await;
        match waited {
            Ok(Ok(state)) if state.blocks.contains_key(&number) => Err(state
                .last_error
                .clone()
                .unwrap_or_else(|| RepairError::Ended.into())),
            Ok(_) => Ok(()),
            Err(_) => Err(RepairError::Timeout(WAIT_MAX).into()),
        }
    }

    /// Returns advice for operators; `None` while the blocks are being fetched.
    pub fn advice(&self) -> Option<&'static str> {
        let state = self.state.borrow();
        let is_stuck = state.last_error.is_some() && !state.blocks.is_empty();
        is_stuck.then_some(
            "start the other nodes of the channel; if none of them has the block, restore it from a backup: \
             docs/operating/recover.md#corrupt-blocks",
        )
    }

    /// Returns the status text for operators; `None` if no unreadable block is known.
    pub fn report(&self) -> Option<String> {
        let state = self.state.borrow();
        let (number, reason) = state.blocks.first_key_value()?;
        let more = match state.blocks.len() {
            1 => String::new(),
            count => format!(" (and {} more)", count - 1),
        };
        let progress = state.last_error.as_ref().map_or_else(
            || "fetching the block from other orderers".to_owned(),
            |error| format!("cannot fetch the block from other nodes: {error}"),
        );
        let problem = if state.rejected.contains(number) {
            "is invalid"
        } else {
            "cannot be read"
        };
        Some(format!(
            "block {number} {problem} on this node{more}: {reason}; {progress}"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn damaged(numbers: &[u64]) -> Arc<DamagedBlocks> {
        let damaged_blocks = DamagedBlocks::new(RepairSignal::default());
        for number in numbers {
            damaged_blocks.add(UnreadableBlock {
                number: BlockNumber(*number),
                reason: format!("checksum of {number}"),
            });
        }
        damaged_blocks
    }

    #[tokio::test]
    async fn waiting_reader_resumes_on_repair_or_gets_error() {
        let damaged_blocks = damaged(&[3, 9]);
        let (waiting, other) = (
            damaged_blocks.until_repaired(BlockNumber(3)),
            damaged_blocks.until_repaired(BlockNumber(9)),
        );
        let repair = async {
            tokio::task::yield_now().await;
            damaged_blocks.repaired(BlockNumber(0), BlockNumber(5));
            damaged_blocks.failed(BlockNumber(9), RepairError::NoOthers);
        };
        let (waited, other, ()) = tokio::join!(waiting, other, repair);
        waited.unwrap();
        assert!(matches!(*other.unwrap_err(), RepairError::NoOthers));
        damaged_blocks.until_repaired(BlockNumber(4)).await.unwrap();
    }

    #[test]
    fn report_shows_block_and_progress_until_repaired() {
        let damaged_blocks = damaged(&[9, 3]);
        let text = "block 3 cannot be read on this node (and 1 more): checksum of 3; fetching the block from other orderers";
        assert_eq!(damaged_blocks.report().unwrap(), text);
        damaged_blocks.failed(BlockNumber(9), RepairError::NoOthers);
        assert!(
            damaged_blocks
                .report()
                .unwrap()
                .ends_with("; cannot fetch the block from other nodes: no other node serves this channel")
        );
        damaged_blocks.repaired(BlockNumber(3), BlockNumber(10));
        assert_eq!(damaged_blocks.report(), None);
    }

    #[test]
    fn corrupt_blocks_are_repaired_before_invalid_ones() {
        let damaged_blocks = damaged(&[9]);
        damaged_blocks.add_rejected(BlockNumber(3), String::new());
        let (first, _) = damaged_blocks.next_except(&BTreeSet::new()).unwrap();
        let (second, _) = damaged_blocks.next_except(&BTreeSet::from([first])).unwrap();
        assert_eq!((first, second), (BlockNumber(9), BlockNumber(3)));
    }

    #[test]
    fn only_new_corruption_wakes_the_repair_thread() {
        let damaged_blocks = damaged(&[3]);
        assert!(damaged_blocks.signal.wait_until(Instant::now()));
        damaged_blocks.add(UnreadableBlock {
            number: BlockNumber(3),
            reason: String::new(),
        });
        assert!(!damaged_blocks.signal.wait_until(Instant::now()));
    }
}
