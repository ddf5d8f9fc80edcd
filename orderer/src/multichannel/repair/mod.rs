//! Replaces unreadable or invalidly signed blocks with copies from the archive or other orderers, while the channels
//! keep running. Also fetches the new blocks that this node must not sign.
//!
//! ```text
//! readers, start, `check` ── DamagedBlocks ──> RepairTask ── gap ──> ClusterServices::fetch_gap ── verified blocks ──┐
//!                                                  └──> ledger::SegmentRepair <── GapFiller ────────────────────────┘
//! ```
//!
//! A single thread repairs all channels of a node, one file at a time, which keeps the overhead low.
//!
//! | module | contents |
//! |---|---|
//! | `check` | slowly scans all blocks to detect corruption early |
//! | `filler` | the ledger view used to fetch a gap |
//! | `signers` | finds blocks whose signer the channel refused |

mod check;
mod filler;
mod signers;

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use ledger::{Gap, ReadError, SegmentRepair};
use protos::{BlockNumber, ChannelId, SealedBlock};
use rand::seq::SliceRandom as _;
use supervisor::Task;
use tokio::runtime::Handle;

use super::chain_support::ChainSupport;
use super::channel_ledger::ChannelLedger;
use super::cluster_services::ClusterServices;
use super::damaged_blocks::{DamagedBlocks, RepairSignal};
use super::error::RepairError;
use super::view::View;
use super::{LOGGER, Manager};
use crate::cluster::catchup::Tip;
use crate::cluster::catchup::verifier::Anchor;
use check::BlockCheck;
pub(super) use filler::GapFetch;
use signers::SignerCheck;

/// Delay before a failed repair is retried, unless a reader requests the block sooner. The delay doubles each time,
/// since an attempt may copy a whole file.
const INITIAL_RETRY_DELAY: Duration = Duration::from_mins(1);
const RETRY_DELAY_MAX: Duration = Duration::from_hours(1);
/// How long to spend on one channel's failing repairs before moving on to the other channels.
const FAILURE_TIME_BUDGET: Duration = Duration::from_secs(10);
/// Delay after no other orderer has sent the blocks that this node must not sign.
const REFUSED_RETRY_DELAY: Duration = Duration::from_secs(5);
/// How often the thread checks for blocks that this node must not sign, and whether the node has shut down.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Repairs blocks until the channels are dropped, and scans `check_rate` bytes per second for corruption (0 disables
/// the scan). Must be called within a `tokio` runtime. Uses a dedicated thread so that a hung disk blocks nothing else.
pub fn start(manager: &Arc<Manager>, check_rate: u64) {
    let task = RepairTask {
        signal: manager.node().repair_signal.clone(),
        manager: Arc::downgrade(manager),
        runtime: Handle::current(),
    };
    let check = BlockCheck::new(check_rate);
    let work = move || task.run(check);
    if let Err(error) = Task::permanent("repair").spawn_thread(work) {
        tracing::warn!(target: LOGGER, "cannot spawn the repair thread, so corrupt blocks will not be repaired: {error}");
    }
}

struct RepairTask {
    /// Weak, because shutdown waits until the manager is dropped.
    manager: Weak<Manager>,
    signal: RepairSignal,
    runtime: Handle,
}

impl RepairTask {
    fn run(&self, mut check: BlockCheck) {
        let (mut retry_at, mut delay) = (Instant::now(), INITIAL_RETRY_DELAY);
        let mut fetch_at = Instant::now();
        while self.manager.strong_count() > 0 {
            let now = Instant::now();
            let end = (now + POLL_INTERVAL).min(check.due().unwrap_or(now + POLL_INTERVAL));
            if self.signal.wait_until(end) || Instant::now() >= retry_at {
                let is_done = self.repair_all();
                retry_at = Instant::now() + delay;
                delay = if is_done {
                    INITIAL_RETRY_DELAY
                } else {
                    RETRY_DELAY_MAX.min(2 * delay)
                };
            }
            // This visits every channel, so it does not follow each step of the scan.
            if Instant::now() >= fetch_at {
                let interval = if self.fetch_refused() {
                    POLL_INTERVAL
                } else {
                    REFUSED_RETRY_DELAY
                };
                fetch_at = Instant::now() + interval;
            }
            check.step(&self.manager);
        }
    }

    /// Repairs all channels. Returns false if any block could not be repaired.
    fn repair_all(&self) -> bool {
        let is_damaged = |view: &Arc<View>| view.damaged_blocks().next_except(&BTreeSet::new()).is_some();
        let repairs = self.select(|channel| channel.view().is_some_and(is_damaged));
        let failed = repairs.iter().filter(|repair| !repair.run());
        failed.count() == 0
    }

    /// Fetches the blocks that this node must not sign. Returns false at the first failure, which takes seconds.
    fn fetch_refused(&self) -> bool {
        let mut waiting = self.select(|channel| {
            channel
                .ledger()
                .is_some_and(|ledger| ledger.last_refused().is_some())
        });
        waiting.shuffle(&mut rand::rng());
        waiting.iter().all(|repair| {
            let fetched = repair.fetch_refused();
            if let Err(error) = &fetched {
                let channel = repair.view.reader().channel();
                tracing::debug!(target: LOGGER, "channel {channel}: cannot fetch the blocks that this node must not sign: {error}");
            }
            fetched.is_ok()
        })
    }

    fn select(&self, needs_work: impl Fn(&ChainSupport) -> bool) -> Vec<ChannelRepair> {
        let channels = self.manager.upgrade().map(|manager| manager.channels());
        let all = channels.iter().flat_map(|channels| channels.values());
        all.filter(|channel| needs_work(channel))
            .filter_map(|channel| ChannelRepair::for_channel(channel, &self.runtime))
            .collect()
    }
}

/// Selects intact blocks that must be replaced.
type Rejects<'a> = &'a mut dyn FnMut(&SealedBlock) -> bool;

/// The state needed to repair one channel. Does not keep the channel open, since it may be removed concurrently.
struct ChannelRepair {
    view: Arc<View>,
    ledger: Weak<ChannelLedger>,
    /// The other orderers, if they have the channel.
    others: Option<Arc<dyn ClusterServices>>,
    runtime: Handle,
}

impl ChannelRepair {
    fn for_channel(channel: &ChainSupport, runtime: &Handle) -> Option<Self> {
        let view = channel.view()?;
        let node = channel.node();
        let has_others = node.has_others(view.rules().bundle());
        Some(Self {
            view: Arc::clone(view),
            ledger: channel.ledger().map_or_else(Weak::new, Arc::downgrade),
            others: has_others.then(|| Arc::clone(&node.cluster)),
            runtime: runtime.clone(),
        })
    }

    /// Returns false if any block remains unrepaired.
    fn run(&self) -> bool {
        let channel = self.view.reader().channel();
        repair_each(
            channel,
            self.view.damaged_blocks(),
            FAILURE_TIME_BUDGET,
            |number| self.repair(number),
        )
    }

    fn fetch_refused(&self) -> Result<(), RepairError> {
        let Some(anchor) = self.ledger()?.last_refused() else {
            return Ok(());
        };
        let gap = Gap {
            first: self.view.reader().height().next_number(),
            end: anchor.number.next(),
        };
        self.fetch_anchored(gap, Some(anchor), |copy| {
            self.ledger().map(|ledger| ledger.supply(copy))
        })
    }

    /// Repairs the file that contains block `number`. Returns the file's first block and the first block after the file.
    fn repair(&self, number: BlockNumber) -> Result<(BlockNumber, BlockNumber), RepairError> {
        let (reader, damaged) = (self.view.reader(), self.view.damaged_blocks());
        if !damaged.is_rejected(number) {
            // Invalid blocks may have no valid copy, which must not prevent the repair of corrupt ones.
            return self.replace(number, &mut |_| false);
        }
        let mut signers = SignerCheck::default();
        let (first, end) = self.replace(number, &mut |block| signers.rejection(reader, block).is_some())?;
        damaged.accepted(first, end);
        Ok((first, end))
    }

    /// Replaces the unreadable and the rejected blocks in the file that contains block `number`.
    fn replace(
        &self,
        number: BlockNumber,
        rejects: Rejects<'_>,
    ) -> Result<(BlockNumber, BlockNumber), RepairError> {
        let reader = self.view.reader();
        if let Ok(false) | Err(ReadError::Pruned { .. }) = reader.stored(number).map(|block| rejects(&block))
        {
            return Ok((number, number.next()));
        }
        if number < reader.first() {
            return self
                .repair_kept(number, rejects)
                .map(|()| (number, number.next()));
        }
        if self.others.is_none() && self.copy(number, rejects).is_none() {
            return Err(RepairError::NoOthers);
        }
        let mut repair = self.ledger()?.begin_repair(number)?;
        let first = repair.next_number();
        while let Some(gap) = repair.next_gap_rejecting(&mut *rejects)? {
            self.fill(&mut repair, gap, rejects)?;
        }
        let end = repair.next_number();
        self.ledger()?.finish_repair(repair)?;
        Ok((first, end))
    }

    /// Replaces one of the individual blocks that pruning has retained.
    fn repair_kept(&self, number: BlockNumber, rejects: Rejects<'_>) -> Result<(), RepairError> {
        let replace = |block: &SealedBlock| Ok(self.ledger()?.replace_kept(block)?);
        let gap = Gap {
            first: number,
            end: number.next(),
        };
        match self.copy(number, rejects) {
            Some(block) => replace(&block),
            None => self.fetch(gap, replace),
        }
    }

    /// Returns this node's own copy of a block, from memory, the backup copy on disk, or the archive.
    fn copy(&self, number: BlockNumber, rejects: Rejects<'_>) -> Option<SealedBlock> {
        let archived = || self.view.retention().read(number, 1).pop();
        self.view
            .reader()
            .copy(number)
            .or_else(archived)
            .filter(|block| !rejects(block))
    }

    fn ledger(&self) -> Result<Arc<ChannelLedger>, RepairError> {
        self.ledger.upgrade().ok_or(RepairError::ChannelStopped)
    }

    /// Fills a gap from local copies where they exist, and otherwise from other orderers.
    fn fill(&self, repair: &mut SegmentRepair, gap: Gap, rejects: Rejects<'_>) -> Result<(), RepairError> {
        let reader = self.view.reader();
        while repair.next_number() < gap.end {
            let first = repair.next_number();
            if let Some(block) = self.copy(first, rejects) {
                repair.fill(&block)?;
                continue;
            }
            let mut following = (first.0..gap.end.0).map(BlockNumber);
            let end = following
                .find(|number| reader.copy(*number).is_some_and(|block| !rejects(&block)))
                .unwrap_or(gap.end);
            self.fetch(Gap { first, end }, |block| Ok(repair.fill(block)?))?;
        }
        Ok(())
    }

    fn fetch(
        &self,
        gap: Gap,
        fill: impl FnMut(&SealedBlock) -> Result<(), RepairError>,
    ) -> Result<(), RepairError> {
        let reader = self.view.reader();
        let number = BlockNumber(gap.end.0.saturating_sub(1));
        // If neither block is readable, the next block is fetched later and must link to this one.
        let hash = match reader.get(gap.end) {
            Ok(Some(following)) => following.previous_hash().try_into().ok(),
            _ => reader.get(number).ok().flatten().map(|last| *last.hash()),
        };
        self.fetch_anchored(gap, hash.map(|hash| Anchor { number, hash }), fill)
    }

    fn fetch_anchored(
        &self,
        gap: Gap,
        anchor: Option<Anchor>,
        fill: impl FnMut(&SealedBlock) -> Result<(), RepairError>,
    ) -> Result<(), RepairError> {
        let others = self.others.as_ref().ok_or(RepairError::NoOthers)?;
        let reader = self.view.reader();
        let through = BlockNumber(gap.end.0.saturating_sub(1));
        let after = match gap.first.0.checked_sub(1) {
            Some(before) => Tip::from_block(&filler::read(reader, BlockNumber(before))?),
            None => Tip::EMPTY,
        };
        let fetch = GapFetch {
            view: &self.view,
            others: Arc::clone(others),
            runtime: &self.runtime,
            after,
            through,
            anchor,
        };
        fetch.run(fill)
    }
}

/// Calls `repair` for each corrupt block until every block has been tried, or failed attempts have used up `timeout`.
/// Returns false if any block remains corrupt. Clients can trigger repairs at will, so a repeated failure is logged
/// only once.
fn repair_each(
    channel: &ChannelId,
    damaged_blocks: &DamagedBlocks,
    timeout: Duration,
    mut repair: impl FnMut(BlockNumber) -> Result<(BlockNumber, BlockNumber), RepairError>,
) -> bool {
    let (started_at, known) = (Instant::now(), damaged_blocks.last_error());
    let (mut tried, mut failure) = (BTreeSet::new(), None);
    while let Some((number, reason)) = damaged_blocks.next_except(&tried) {
        match repair(number) {
            Ok((first, end)) => {
                damaged_blocks.repaired(first, end);
                tried.clear();
                failure = None;
                tracing::warn!(target: LOGGER, "channel {channel}: repaired: {reason}");
            }
            Err(error) => {
                tried.insert(number);
                if known != Some(error.to_string()) {
                    tracing::error!(target: LOGGER, "channel {channel}: {reason}; the block cannot be replaced: {error}");
                }
                failure = Some((number, error));
                if started_at.elapsed() >= timeout {
                    break;
                }
            }
        }
    }
    let is_done = failure.is_none();
    if let Some((number, error)) = failure {
        damaged_blocks.failed(number, error);
    }
    is_done
}

#[cfg(test)]
mod tests {
    use ledger::UnreadableBlock;

    use super::*;

    #[test]
    fn failing_repairs_time_out_and_rotate_through_blocks() {
        let channel = ChannelId::parse("ch").unwrap();
        let damaged_blocks = DamagedBlocks::new(RepairSignal::default());
        for number in [3, 5, 9] {
            damaged_blocks.add(UnreadableBlock {
                number: BlockNumber(number),
                reason: String::new(),
            });
        }
        let mut tried = Vec::new();
        for _ in 0..4 {
            let is_done = repair_each(&channel, &damaged_blocks, Duration::ZERO, |number| {
                tried.push(number.0);
                Err(RepairError::NoOthers)
            });
            assert!(!is_done);
        }
        assert_eq!(tried, [3, 5, 9, 3]);
        let is_done = repair_each(&channel, &damaged_blocks, Duration::MAX, |number| {
            if number.0 == 5 {
                Err(RepairError::NoOthers)
            } else {
                Ok((number, number.next()))
            }
        });
        assert!(!is_done);
        assert_eq!(
            damaged_blocks.next_except(&BTreeSet::new()).unwrap().0,
            BlockNumber(5)
        );
    }
}
