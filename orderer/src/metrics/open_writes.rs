//! Tracks the disk writes in progress, to detect a disk that hangs or fails.

use std::collections::BTreeMap;
use std::time::Duration;

use arc_swap::ArcSwapOption;
use parking_lot::Mutex;

/// A write that takes this long counts as a disk failure. This is the default election timeout of Raft.
const HANG_TIME: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WriteTarget {
    Ledger,
    Log,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the disk hangs: a write to {} has not finished within {HANG_TIME:?}", .0.setting())]
pub(crate) struct DiskHang(WriteTarget);

impl WriteTarget {
    fn setting(self) -> &'static str {
        match self {
            Self::Ledger => "FileLedger.Location",
            Self::Log => "Consensus.WALDir or SnapDir",
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct OpenWrites {
    state: Mutex<State>,
    /// Intake reads this for each envelope, without a lock.
    hang: ArcSwapOption<DiskHang>,
}

#[derive(Debug, Default)]
struct State {
    started: u64,
    has_failed: bool,
    now: Duration,
    /// The writes in the order of their start times.
    open: BTreeMap<u64, (Duration, WriteTarget)>,
}

/// Ends a write when dropped, also after a panic.
struct OpenWrite<'a>(&'a OpenWrites, u64);

impl OpenWrites {
    pub(crate) fn track<T>(&self, target: WriteTarget, write: impl FnOnce() -> T) -> T {
        let _open = self.begin(target);
        write()
    }

    /// Like [`track`](Self::track), for a write that ordering depends on.
    pub(crate) fn track_result<E>(
        &self,
        target: WriteTarget,
        write: impl FnOnce() -> Result<(), E>,
    ) -> Result<(), E> {
        self.track(target, write)
            .inspect_err(|_| self.state.lock().has_failed = true)
    }

    /// Returns whether a write has failed, for any reason, since the last call.
    pub(crate) fn take_failure(&self) -> bool {
        std::mem::take(&mut self.state.lock().has_failed)
    }

    fn begin(&self, target: WriteTarget) -> OpenWrite<'_> {
        let state = &mut *self.state.lock();
        state.started += 1;
        state.open.insert(state.started, (state.now, target));
        OpenWrite(self, state.started)
    }

    /// Ages the open writes by `time`. No clock is read, so that a paused process does not blame its disk.
    pub(crate) fn advance(&self, time: Duration) {
        let mut state = self.state.lock();
        state.now += time;
        let oldest = state.open.values().next();
        let hung = oldest.filter(|(since, _)| state.now > *since + HANG_TIME);
        self.hang.store(hung.map(|(_, target)| DiskHang(*target).into()));
    }

    pub(crate) fn hang(&self) -> Option<DiskHang> {
        self.hang.load().as_deref().copied()
    }
}

impl Drop for OpenWrite<'_> {
    fn drop(&mut self) {
        self.0.state.lock().open.remove(&self.1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_write_is_reported_once_despite_other_writes() {
        let writes = OpenWrites::default();
        writes.track_result(WriteTarget::Log, || Err(())).unwrap_err();
        writes
            .track_result(WriteTarget::Ledger, || Ok::<_, ()>(()))
            .unwrap();
        assert!(writes.take_failure());
        assert!(!writes.take_failure());
    }

    #[test]
    fn only_a_write_that_stays_open_is_a_hang() {
        let writes = OpenWrites::default();
        let slow_write = || writes.track(WriteTarget::Ledger, || writes.advance(HANG_TIME));
        slow_write();
        writes.track(WriteTarget::Log, || {
            slow_write();
            assert_eq!(writes.hang(), None);
            slow_write();
            assert_eq!(writes.hang(), Some(DiskHang(WriteTarget::Log)));
        });
        slow_write();
        assert_eq!(writes.hang(), None);
    }
}
