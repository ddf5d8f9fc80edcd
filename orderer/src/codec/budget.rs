//! Limits the memory that the process uses for large messages.
//!
//! A message is *large* above [`LARGE_BYTES_MIN`]. Memory for its full length is reserved before more than its first
//! frame is buffered, and released when the last reference to its bytes is dropped, after it is rejected or written to
//! a block. A waiting sender holds no memory, so partially received messages cannot deadlock. Waiting senders are
//! paused by HTTP/2 flow control and served in order.
//!
//! While other messages are waiting, a message that arrives too slowly is aborted ([`TransferRate`]).
//!
//! Small messages are bounded for each stream instead. Decision and figures:
//! `docs/adr/015-large-message-budget.md`.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;
use tonic::Status;

/// Maximum size in bytes of a message that is exempt from the budget.
pub const LARGE_BYTES_MIN: usize = 256 << 10;

/// The process-wide budget, which is slightly more than two maximum-size messages at the default settings.
const BUDGET_BYTES: u32 = 256 << 20;

/// How often the transfer rate of a large message is checked.
const PACE_WINDOW: Duration = Duration::from_secs(5);

/// Minimum number of bytes per window while other messages are waiting.
const PACE_BYTES_MIN: usize = 1 << 20;

/// The memory budget for all streams. Clones share the same budget.
#[derive(Clone, Debug)]
pub struct ReceiveBudget {
    capacity: Arc<Semaphore>,
    bytes: u32,
    waiting: Arc<AtomicUsize>,
    pace_window: Duration,
    pace_bytes_min: usize,
}

/// Memory for one message, released when dropped.
#[derive(Debug)]
pub struct MemoryPermit(
    #[expect(dead_code, reason = "held only to be released on drop")] OwnedSemaphorePermit,
);

impl Default for ReceiveBudget {
    fn default() -> Self {
        Self::with_bytes(BUDGET_BYTES)
    }
}

impl ReceiveBudget {
    /// Creates a budget of `bytes` bytes.
    pub fn with_bytes(bytes: u32) -> Self {
        Self {
            capacity: Arc::new(Semaphore::new(bytes as usize)),
            bytes,
            waiting: Arc::default(),
            pace_window: PACE_WINDOW,
            pace_bytes_min: PACE_BYTES_MIN,
        }
    }

    /// Creates a budget for a single sender. A slow message then delays only the sender's other messages, so it is
    /// aborted only if none of it arrives.
    pub(crate) fn for_one_sender(bytes: u32) -> Self {
        Self {
            pace_bytes_min: 1,
            ..Self::with_bytes(bytes)
        }
    }

    #[cfg(test)]
    pub(super) fn with_pace_window(mut self, window: Duration) -> Self {
        self.pace_window = window;
        self
    }

    /// Starts measuring a message's transfer rate.
    pub fn pace(&self) -> TransferRate {
        TransferRate {
            window: self.pace_window,
            bytes_min: self.pace_bytes_min,
            window_ends: Instant::now() + self.pace_window,
            before: 0,
        }
    }

    /// Waits until `bytes` bytes can be reserved for a message. The reservation is capped at the whole budget.
    pub async fn take(&self, bytes: usize) -> Result<MemoryPermit, Status> {
        let _waiting = WaitGuard::new(&self.waiting);
        let bytes = u32::try_from(bytes).unwrap_or(u32::MAX).min(self.bytes);
        let permit = Arc::clone(&self.capacity).acquire_many_owned(bytes).await;
        // The semaphore is never closed.
        permit
            .map(MemoryPermit)
            .map_err(|_| Status::unavailable("the node is stopping"))
    }

    /// Returns true if any message is waiting for memory.
    pub fn is_wanted(&self) -> bool {
        self.waiting.load(Ordering::Relaxed) > 0
    }
}

/// Counts a message as waiting until the guard is dropped.
struct WaitGuard<'a>(&'a AtomicUsize);

impl<'a> WaitGuard<'a> {
    fn new(waiting: &'a AtomicUsize) -> Self {
        waiting.fetch_add(1, Ordering::Relaxed);
        Self(waiting)
    }
}

impl Drop for WaitGuard<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

/// A message's bytes together with their memory permit.
struct OwnedMessage {
    bytes: Vec<u8>,
    _permit: MemoryPermit,
}

impl AsRef<[u8]> for OwnedMessage {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// Wraps `bytes` so that the permit is released with the last reference.
pub fn hold(bytes: Vec<u8>, permit: MemoryPermit) -> Bytes {
    Bytes::from_owner(OwnedMessage {
        bytes,
        _permit: permit,
    })
}

/// Tracks the transfer rate of a large message in fixed windows.
#[derive(Debug)]
pub struct TransferRate {
    window: Duration,
    bytes_min: usize,
    window_ends: Instant,
    /// Bytes received when the window began.
    before: usize,
}

impl TransferRate {
    /// Waits for the end of the window.
    pub async fn window_end(&self) {
        tokio::time::sleep_until(self.window_ends).await;
    }

    /// Starts the next window, with `received` of `bytes` bytes received. Returns an error if the message must be
    /// aborted.
    pub fn next_window(&mut self, received: usize, bytes: usize, wanted: bool) -> Result<(), Status> {
        let arrived = received.saturating_sub(self.before);
        if wanted && arrived < self.bytes_min {
            return Err(Status::resource_exhausted(format!(
                "message of {bytes} bytes is arriving too slowly while other requests are waiting for \
                 memory: received {arrived} bytes within {:?}, but at least {} are required",
                self.window, self.bytes_min
            )));
        }
        self.before = received;
        self.window_ends += self.window;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn memory_is_released_with_the_last_reference() {
        let budget = ReceiveBudget::with_bytes(10);
        let permit = budget.take(8).await.unwrap();
        let message = hold(vec![7; 8], permit);
        let slice = message.slice(2..4);
        drop(message);
        assert!(budget.take(3).now_or_never().is_none());
        drop(slice);
        assert!(budget.take(3).now_or_never().is_some());
    }

    #[tokio::test]
    async fn message_above_the_budget_takes_the_whole_budget() {
        let budget = ReceiveBudget::with_bytes(10);
        let all = budget.take(11).await.unwrap();
        assert!(budget.take(1).now_or_never().is_none());
        drop(all);
        assert!(!budget.is_wanted());
    }

    #[tokio::test]
    async fn waiters_are_served_in_fifo_order() {
        let budget = ReceiveBudget::with_bytes(10);
        let small = budget.take(4).await.unwrap();
        let mut large = Box::pin(budget.take(8));
        assert!(large.as_mut().now_or_never().is_none());
        assert!(budget.is_wanted());
        assert!(budget.take(1).now_or_never().is_none(), "a later one went ahead");
        drop(small);
        assert!(large.now_or_never().is_some());
    }

    #[tokio::test]
    async fn single_sender_may_be_slow_but_not_silent() {
        let mut pace = ReceiveBudget::for_one_sender(100).pace();
        pace.next_window(1, 100, true).unwrap();
        pace.next_window(1, 100, true).unwrap_err();
    }

    #[tokio::test]
    async fn slow_message_is_aborted_only_while_others_wait() {
        let mut pace = ReceiveBudget::default().pace();
        pace.next_window(1, 100, false).unwrap();
        pace.next_window(1 + PACE_BYTES_MIN, 100, true).unwrap();
        let error = pace.next_window(2 + PACE_BYTES_MIN, 100, true).unwrap_err();
        assert_eq!(error.code(), tonic::Code::ResourceExhausted);
        assert!(error.message().contains("1 bytes within 5s"), "{error}");
    }
}
