//! Backpressure. Without the driver's backlog limit, clients could submit more than the disks can write before the
//! envelopes expire.

use std::sync::LazyLock;
use std::time::{Duration, Instant};

use consensus::raft::core::Intake;

use super::Raft;
use crate::kernel::{Member, Micros};

/// The backlog limit does not apply below this many pending envelopes, so that the core's own limits are reached too.
const UNLIMITED_BACKLOG: u64 = 100;

/// The backlog limit uses only differences between instants, so this value does not affect a run.
static EPOCH: LazyLock<Instant> = LazyLock::new(Instant::now);

impl Member<Raft> {
    pub(super) fn accepts(&self) -> bool {
        let backlog = self.core.backlog();
        let is_admitted = backlog.pending < UNLIMITED_BACKLOG || self.state.backlog_limit.admits(backlog);
        is_admitted && self.core.accepts() && self.core.intake() == Intake::Open
    }

    pub(super) fn measure_backlog(&mut self, now: Micros) {
        let now = *EPOCH + Duration::from_micros(now.0);
        self.state.backlog_limit.update(self.core.backlog(), now.into());
    }
}
