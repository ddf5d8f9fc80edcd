//! Tracks the heights that orderers report and the height that these reports confirm.
//!
//! An orderer *vouches* for the time of a request once the replica has reached the height in the orderer's response. A
//! quorum must vouch, so a reported height that is too low proves nothing on its own, and a reported height that is too
//! high only withholds a single vote.

use std::collections::VecDeque;
use std::time::Duration;

use configtx::bft;

/// Maximum number of unreached heights kept per orderer. Fewer reports than this arrive while the replica counts as
/// current.
const PENDING_MAX: usize = 8;

#[derive(Clone, Debug, Default)]
struct Reports {
    /// Reported heights that the replica has not yet reached, in ascending order, each with the time of its request.
    pending: VecDeque<(u64, Duration)>,
    vouched_at: Option<Duration>,
    last: Option<u64>,
}

/// The reports of the listed orderers.
#[derive(Clone, Debug)]
pub(super) struct Heights(Vec<Reports>);

impl Heights {
    pub(super) fn new(orderers: usize) -> Self {
        Self(vec![Reports::default(); orderers])
    }

    /// Starts again with other orderers, and keeps the time that the previous ones have vouched for.
    pub(super) fn replace(&mut self, orderers: usize, vouched_at: Option<Duration>) {
        self.0 = vec![
            Reports {
                vouched_at,
                ..Reports::default()
            };
            orderers
        ];
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn report(&mut self, orderer: usize, height: u64, asked_at: Duration) {
        let reports = &mut self.0[orderer];
        reports.last = Some(height);
        reports.pending.retain(|(earlier, _)| *earlier < height);
        reports.pending.truncate(PENDING_MAX - 1);
        reports.pending.push_back((height, asked_at));
    }

    /// Records that the replica has `height` blocks.
    pub(super) fn reach(&mut self, height: u64) {
        for reports in &mut self.0 {
            while let Some((_, asked_at)) = reports.pending.pop_front_if(|(reported, _)| *reported <= height)
            {
                reports.vouched_at = Some(asked_at);
            }
        }
    }

    /// Returns the quorum size: a majority of the listed orderers, or two thirds if a quorum signs blocks.
    pub(super) fn quorum(&self, has_signature_quorum: bool) -> usize {
        let two_thirds = if has_signature_quorum {
            (2 * self.len()).div_ceil(3)
        } else {
            0
        };
        two_thirds.max(self.len() / 2 + 1)
    }

    /// Returns the latest time for which `quorum` orderers vouch.
    pub(super) fn vouched_at(&self, quorum: usize) -> Option<Duration> {
        let mut times: Vec<_> = self.0.iter().map(|reports| reports.vouched_at).collect();
        times.sort_unstable();
        times[times.len().checked_sub(quorum)?]
    }

    /// Returns the highest height reported by at least f + 1 orderers, where f orderers may be Byzantine. If fewer
    /// orderers have responded, returns the lowest reported height.
    pub(super) fn height(&self) -> u64 {
        let mut heights: Vec<_> = self.0.iter().filter_map(|reports| reports.last).collect();
        heights.sort_unstable();
        let index = heights.len().saturating_sub(self.witnesses());
        heights.get(index).copied().unwrap_or(0)
    }

    /// Whether at least f + 1 orderers have blocks that the replica lacks, where f orderers may be Byzantine.
    pub(super) fn are_ahead(&self) -> bool {
        (0..self.len()).filter(|orderer| self.is_ahead(*orderer)).count() >= self.witnesses()
    }

    /// Returns the next orderer after `source` that is ahead of the replica. Round-robin order keeps a Byzantine
    /// orderer from being chosen every time.
    pub(super) fn next_ahead(&self, source: usize) -> Option<usize> {
        let mut orderers = (1..=self.len()).map(|step| (source + step) % self.len());
        orderers.find(|orderer| self.is_ahead(*orderer))
    }

    fn is_ahead(&self, orderer: usize) -> bool {
        !self.0[orderer].pending.is_empty()
    }

    fn witnesses(&self) -> usize {
        bft::faulty_max(self.len()) + 1
    }
}
