//! Limits the memory that the process uses for large messages.
//!
//! A message is *large* above [`LARGE_BYTES_MIN`]. Memory for its full length is reserved before more than that is
//! buffered, and released when a chain admits the message, or when the last reference to its bytes is dropped. A waiting
//! sender holds no memory, so partially received messages cannot deadlock. It is paused by HTTP/2 flow control.
//!
//! ```text
//! message ─> turn of its connection ─> turn of its IP address ─> queue for memory ─> reception ─> chain
//! ```
//!
//! Each step serves its waiters in order, so a client has one place in the queue. While other messages are waiting, a
//! message loses its memory if it arrives too slowly ([`TransferRate`]), or if no chain admits it
//! ([`ReceiveBudget::reclaim`]).
//!
//! Small messages are bounded for each stream instead. Decision and figures:
//! `docs/adr/015-large-message-budget.md`.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{Mutex as Turn, OwnedSemaphorePermit, Semaphore, watch};
use tokio::time::Instant;
use tonic::Status;

use crate::in_use::InUse;

/// Maximum size in bytes of a message that is exempt from the budget.
pub const LARGE_BYTES_MIN: usize = 256 << 10;

/// The process-wide budget, which is slightly more than two maximum-size messages at the default settings.
const BUDGET_BYTES: u32 = 256 << 20;

/// How often the transfer rate of a large message is checked, and how long the message may then wait for its chain.
const PACE_WINDOW: Duration = Duration::from_secs(5);

/// Minimum number of bytes per window while other messages are waiting.
const PACE_BYTES_MIN: usize = 1 << 20;

/// While other messages are waiting, a message must arrive at a rate that completes it in this many windows. At the
/// minimum rate alone, three messages could occupy the budget for eight minutes.
const PACE_WINDOWS_MAX: usize = 4;

/// The memory budget for all streams. Clones share the same budget.
#[derive(Clone, Debug)]
pub struct ReceiveBudget {
    shared: Arc<Shared>,
    bytes: u32,
    users: Users,
    pace_window: Duration,
    /// The connection that this handle reserves memory for.
    client: SocketAddr,
    /// The waiting messages of this handle and its clones.
    own_waiting: Arc<AtomicUsize>,
}

#[derive(Debug)]
struct Shared {
    capacity: Arc<Semaphore>,
    /// The number of all waiting messages.
    waiting: watch::Sender<usize>,
    connections: InUse<SocketAddr, Turn<()>>,
    addresses: InUse<IpAddr, Turn<()>>,
}

/// The senders that use a budget.
#[derive(Clone, Copy, Debug)]
enum Users {
    /// Any client, so a slow message delays other clients.
    Many,
    /// A single sender, so a slow message delays only that sender's other messages.
    One,
}

/// Memory for one message. It is released by [`release`](Self::release), or when all clones are dropped.
#[derive(Clone, Debug)]
pub struct MemoryPermit(watch::Sender<Option<OwnedSemaphorePermit>>);

impl MemoryPermit {
    /// Returns the memory to the budget, because another limit now covers the message.
    pub(crate) fn release(&self) {
        self.0.send_replace(None);
    }

    /// Completes after [`release`](Self::release).
    pub(crate) async fn released(&self) {
        let _ = self.0.subscribe().wait_for(Option::is_none).await; // cannot fail: `self` is a sender
    }
}

impl Default for ReceiveBudget {
    fn default() -> Self {
        Self::with_bytes(BUDGET_BYTES)
    }
}

impl ReceiveBudget {
    /// Creates a budget of `bytes` bytes.
    pub fn with_bytes(bytes: u32) -> Self {
        let shared = Shared {
            capacity: Arc::new(Semaphore::new(bytes as usize)),
            waiting: watch::Sender::new(0),
            connections: InUse::default(),
            addresses: InUse::default(),
        };
        Self {
            shared: Arc::new(shared),
            bytes,
            users: Users::Many,
            pace_window: PACE_WINDOW,
            client: (Ipv4Addr::UNSPECIFIED, 0).into(),
            own_waiting: Arc::default(),
        }
    }

    /// Creates a budget for a single sender, whose message is aborted only if none of it arrives.
    pub(crate) fn for_one_sender(bytes: u32) -> Self {
        Self {
            users: Users::One,
            ..Self::with_bytes(bytes)
        }
    }

    /// Returns a handle to the same budget for one stream on the connection from `client`.
    pub(crate) fn for_stream(&self, client: SocketAddr) -> Self {
        Self {
            client,
            own_waiting: Arc::default(),
            ..self.clone()
        }
    }

    #[cfg(test)]
    pub(crate) fn with_pace_window(mut self, window: Duration) -> Self {
        self.pace_window = window;
        self
    }

    /// Starts measuring the transfer rate of a message of `bytes` bytes.
    pub fn pace(&self, bytes: usize) -> TransferRate {
        TransferRate {
            window: self.pace_window,
            bytes_min: match self.users {
                Users::Many => PACE_BYTES_MIN.max(bytes / PACE_WINDOWS_MAX),
                Users::One => 1,
            },
            window_ends: Instant::now() + self.pace_window,
            before: 0,
        }
    }

    /// Waits until `bytes` bytes can be reserved for a message. The reservation is capped at the whole budget.
    pub async fn take(&self, bytes: usize) -> Result<MemoryPermit, Status> {
        let bytes = u32::try_from(bytes).unwrap_or(u32::MAX).min(self.bytes);
        // Free memory goes to the waiting messages first, so this cannot overtake them.
        let permit = match Arc::clone(&self.shared.capacity).try_acquire_many_owned(bytes) {
            Ok(permit) => permit,
            Err(_) => self.wait_in_turn(bytes).await?,
        };
        Ok(MemoryPermit(watch::Sender::new(Some(permit))))
    }

    async fn wait_in_turn(&self, bytes: u32) -> Result<OwnedSemaphorePermit, Status> {
        let _waiting = WaitGuard::new(self);
        let _connection = self.shared.connections.get(self.client).lock_owned().await;
        let _address = self.shared.addresses.get(self.client.ip()).lock_owned().await;
        let permit = Arc::clone(&self.shared.capacity).acquire_many_owned(bytes).await;
        // The semaphore is never closed.
        permit.map_err(|_| Status::unavailable("the node is stopping"))
    }

    /// Returns true if any message is waiting for memory.
    pub fn is_wanted(&self) -> bool {
        *self.shared.waiting.borrow() > 0
    }

    /// Completes when a message of this stream that was complete at `received_at` must give up its memory: it has
    /// waited for a whole window, and another stream needs memory.
    pub(crate) async fn reclaim(&self, received_at: Instant) {
        tokio::time::sleep_until(received_at + self.pace_window).await;
        let has_others = |all: &usize| *all > self.own_waiting.load(Ordering::SeqCst);
        let _ = self.shared.waiting.subscribe().wait_for(has_others).await; // cannot fail: `self` has the sender
    }
}

/// Counts a message as waiting until the guard is dropped. The own count changes in the same critical section as the total.
struct WaitGuard<'a>(&'a ReceiveBudget);

impl<'a> WaitGuard<'a> {
    fn new(budget: &'a ReceiveBudget) -> Self {
        budget.shared.waiting.send_modify(|all| {
            *all += 1;
            budget.own_waiting.fetch_add(1, Ordering::SeqCst);
        });
        Self(budget)
    }
}

impl Drop for WaitGuard<'_> {
    fn drop(&mut self) {
        self.0.shared.waiting.send_modify(|all| {
            *all -= 1;
            self.0.own_waiting.fetch_sub(1, Ordering::SeqCst);
        });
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

/// Wraps `bytes` so that the permit is released with the last reference, at the latest.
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
    async fn client_with_many_streams_has_one_place_in_the_queue() {
        let one_connection = ["10.0.0.1:1", "10.0.0.1:1", "10.0.0.1:1", "10.0.0.1:2"];
        let one_address = ["10.0.0.1:1", "10.0.0.1:2", "10.0.0.1:3", "10.0.0.2:1"];
        for clients in [one_connection, one_address] {
            let budget = ReceiveBudget::with_bytes(10);
            let all = budget.take(10).await.unwrap();
            let streams = clients.map(|client| budget.for_stream(client.parse().unwrap()));
            let mut takes = streams.each_ref().map(|stream| Box::pin(stream.take(10)));
            assert!(takes.iter_mut().all(|take| take.now_or_never().is_none()));
            drop(all);
            let [first, second, _, other] = &mut takes;
            let first = first.now_or_never().unwrap();
            assert!(second.now_or_never().is_none() && other.now_or_never().is_none());
            drop(first);
            assert!(other.now_or_never().is_some(), "{clients:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn memory_is_reclaimed_only_for_another_stream() {
        let budget = ReceiveBudget::with_bytes(10);
        let [own, other] = [(); 2].map(|()| budget.for_stream("10.0.0.1:1".parse().unwrap()));
        let _all = own.take(10).await.unwrap();
        let mut reclaim = Box::pin(own.reclaim(Instant::now()));
        tokio::time::timeout(2 * PACE_WINDOW, &mut reclaim)
            .await
            .unwrap_err();
        let (mut next, mut waiting) = (Box::pin(own.take(1)), Box::pin(other.take(1)));
        assert!(next.as_mut().now_or_never().is_none() && reclaim.as_mut().now_or_never().is_none());
        assert!(waiting.as_mut().now_or_never().is_none());
        assert!(reclaim.now_or_never().is_some());
        assert!(
            own.reclaim(Instant::now()).now_or_never().is_none(),
            "just received"
        );
    }

    #[tokio::test]
    async fn huge_message_at_the_minimum_rate_is_aborted() {
        let bytes = 100 << 20;
        let mut pace = ReceiveBudget::default().pace(bytes);
        pace.next_window(bytes / 4, bytes, true).unwrap();
        pace.next_window(bytes / 4 + PACE_BYTES_MIN, bytes, true)
            .unwrap_err();
    }

    #[tokio::test]
    async fn single_sender_may_be_slow_but_not_silent() {
        let mut pace = ReceiveBudget::for_one_sender(100).pace(100);
        pace.next_window(1, 100, true).unwrap();
        pace.next_window(1, 100, true).unwrap_err();
    }

    #[tokio::test]
    async fn slow_message_is_aborted_only_while_others_wait() {
        let mut pace = ReceiveBudget::default().pace(100);
        pace.next_window(1, 100, false).unwrap();
        pace.next_window(1 + PACE_BYTES_MIN, 100, true).unwrap();
        let error = pace.next_window(2 + PACE_BYTES_MIN, 100, true).unwrap_err();
        assert_eq!(error.code(), tonic::Code::ResourceExhausted);
        assert!(error.message().contains("1 bytes within 5s"), "{error}");
    }
}
