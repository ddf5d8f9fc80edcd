//! Measures the writes to the raft log.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use consensus::wal::{LogError, LogState, LogWrite, RetiredLogOrigin, SavedEnvelopes, Wal};
use protos::ChannelId;

use super::Metrics;
use super::open_writes::{OpenWrites, WriteTarget};
use ::metrics::instrument::{Histogram, to_f64};

/// Wraps a log and measures each durable write, across all channels.
pub struct TimedLog {
    log: Arc<dyn Wal>,
    fsync: Histogram,
    writes: Histogram,
    open_writes: Arc<OpenWrites>,
    shortages: Arc<AtomicU64>,
}

impl TimedLog {
    pub fn new(log: Arc<dyn Wal>, metrics: &Metrics) -> Self {
        let families = metrics.families();
        Self {
            log,
            fsync: families.consensus.fsync.clone(),
            writes: families.ordain.envelopes.log_sync_writes.clone(),
            open_writes: Arc::clone(&metrics.open_writes),
            shortages: Arc::clone(&metrics.log_shortages),
        }
    }
}

impl Wal for TimedLog {
    fn load(&self, channel: &ChannelId) -> Result<LogState, LogError> {
        self.log.load(channel)
    }

    fn saved(&self, channel: &ChannelId) -> Result<SavedEnvelopes, LogError> {
        self.log.saved(channel)
    }

    fn take_corruption(&self, channel: &ChannelId) -> bool {
        self.log.take_corruption(channel)
    }

    fn channels(&self) -> Vec<ChannelId> {
        self.log.channels()
    }

    fn write(&self, writes: &[(ChannelId, LogWrite)]) -> Result<(), LogError> {
        let started_at = Instant::now();
        let written = self
            .open_writes
            .track_result(WriteTarget::Log, || self.log.write(writes));
        if written.as_ref().is_err_and(LogError::is_shortage) {
            self.shortages.fetch_add(1, Ordering::Relaxed);
        }
        written?;
        self.fsync.observe_time(started_at.elapsed());
        self.writes.observe(to_f64(writes.len() as u64));
        Ok(())
    }

    fn retire(&self, channel: &ChannelId, retired: RetiredLogOrigin) -> Result<(), LogError> {
        self.log.retire(channel, retired)
    }

    fn remove(&self, channel: &ChannelId) -> Result<(), LogError> {
        self.log.remove(channel)
    }
}
