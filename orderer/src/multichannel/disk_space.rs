//! Pauses intake while writers wait for disk space. The disk guard makes intake reject envelopes before the disk is
//! full.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwapOption;
use tokio::sync::watch;

/// Tracks whether the data folder has free space. Clones share the state.
#[derive(Clone, Debug)]
pub struct DiskSpace {
    waiting: watch::Sender<usize>,
    /// The reason that intake is rejecting envelopes, if any.
    low: Arc<ArcSwapOption<String>>,
}

/// Counts a writer as waiting for disk space until dropped.
#[derive(Debug)]
pub struct DiskSpaceWaiter(watch::Sender<usize>);

impl Default for DiskSpace {
    fn default() -> Self {
        Self {
            waiting: watch::Sender::new(0),
            low: Arc::default(),
        }
    }
}

impl DiskSpace {
    /// Pauses intake until the result is dropped.
    pub fn wait(&self) -> DiskSpaceWaiter {
        self.waiting.send_modify(|waiting| *waiting += 1);
        DiskSpaceWaiter(self.waiting.clone())
    }

    /// Sets the reason for rejecting envelopes. `None` allows intake again.
    pub fn set_low(&self, reason: Option<String>) {
        self.low.store(reason.map(Arc::new));
    }

    /// Returns the client-facing reason that intake is rejecting envelopes, if any.
    pub fn low(&self) -> Option<Arc<String>> {
        self.low.load_full()
    }

    /// Returns true while a writer is waiting for disk space.
    pub fn is_full(&self) -> bool {
        *self.waiting.borrow() > 0
    }

    /// Completes as soon as no writer is waiting for disk space.
    pub async fn available(&self) {
        if self.is_full() {
            // Cannot fail, because `self` holds the sender.
            let _ = self.waiting.subscribe().wait_for(|waiting| *waiting == 0).await;
        }
    }

    /// Completes once writers have been waiting for disk space continuously for `time`.
    pub async fn full_for(&self, time: Duration) {
        let mut waiting = self.waiting.subscribe();
        loop {
            // Neither wait can fail, because `self` holds the sender.
            let _ = waiting.wait_for(|waiting| *waiting > 0).await;
            let freed = waiting.wait_for(|waiting| *waiting == 0);
            if tokio::time::timeout(time, freed).await.is_err() {
                return;
            }
        }
    }
}

impl Drop for DiskSpaceWaiter {
    fn drop(&mut self) {
        self.0.send_modify(|waiting| *waiting = waiting.saturating_sub(1));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt as _;

    #[tokio::test]
    async fn intake_resumes_when_last_writer_stops_waiting() {
        let space = DiskSpace::default();
        let (first, second) = (space.wait(), space.wait());
        drop(first);
        assert_eq!(space.available().now_or_never(), None);
        drop(second);
        space.available().await;
        assert!(!space.is_full());
    }

    #[test]
    fn low_space_state_is_shared_by_clones() {
        let space = DiskSpace::default();
        let other = space.clone();
        space.set_low(Some("3 MB are left".to_owned()));
        assert_eq!(other.low().as_deref().map(String::as_str), Some("3 MB are left"));
        other.set_low(None);
        assert_eq!(space.low(), None);
        assert!(!space.is_full());
    }

    #[tokio::test]
    async fn only_a_persistently_full_disk_is_reported() {
        let space = DiskSpace::default();
        let time = Duration::from_millis(20);
        let mut reported = Box::pin(space.full_for(time));
        let short = space.wait();
        assert!(reported.as_mut().now_or_never().is_none());
        drop(short);
        assert!(tokio::time::timeout(3 * time, reported.as_mut()).await.is_err());
        let _long = space.wait();
        reported.await;
    }
}
