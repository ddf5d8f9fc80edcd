//! Limits the memory used by blocks being sent to readers, however slow the readers are.
//!
//! ```text
//! block read ──> hold: within the reader's share? ─┬─ yes ─> the whole block, in flight until the connection takes it
//!                                                  └─ no ──> part: a copied prefix; the rest is read again later
//! ```
//!
//! A reader may have an eighth of the free memory in flight, and always at least [`PART_BYTES_MIN`]. Readers therefore
//! never wait for each other: each share shrinks as their number grows. Bytes shared by several readers are counted
//! once.
//!
//! Decision and figures: `docs/adr/026-deliver-memory-budget.md`.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};

use crate::metrics::Gauge;

/// The process-wide budget, enough for more than a hundred 2 MiB blocks.
const BUDGET_BYTES: usize = 256 << 20;
/// A reader's share is the free memory divided by this value.
const SHARE: usize = 8;
/// Minimum share of a reader.
pub const PART_BYTES_MIN: usize = 32 << 10;
/// Read-ahead limit per reader: two 2 MiB blocks, so that one is sent while the next is fetched.
const AHEAD_BYTES_MAX: usize = 4 << 20;
/// If a reader's share is below this read batch size, blocks are read one at a time.
const SHORT_BYTES: usize = 1 << 20;
/// Maximum number of concurrent disk reads. Their bytes are not yet counted in the budget.
pub(super) const READS_MAX: usize = 16;
/// Maximum number of statements in preparation. Each holds one block, and competes with blocks for the signing key.
const STATEMENTS_MAX: usize = 2;

/// The memory budget for in-flight blocks. Clones share the same budget.
#[derive(Clone, Debug)]
pub struct MemoryBudget(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    bytes_max: usize,
    held: Mutex<BytesInUse>,
    reads: Arc<Semaphore>,
    statements: Arc<Semaphore>,
    gauge: Gauge,
}

#[derive(Debug, Default)]
struct BytesInUse {
    /// Number of readers of each in-flight buffer, keyed by the buffer's start address.
    readers: HashMap<usize, usize>,
    bytes: usize,
}

/// One reader's part of the budget.
#[derive(Debug)]
pub struct Reader {
    budget: MemoryBudget,
    in_flight: Arc<InFlight>,
}

#[derive(Debug, Default)]
struct InFlight {
    bytes: AtomicUsize,
    /// Notified when in-flight bytes have been sent.
    sent: Notify,
}

/// A permit for one disk read.
pub type ReadPermit = OwnedSemaphorePermit;

impl Default for MemoryBudget {
    fn default() -> Self {
        Self::with_gauge(Gauge::default())
    }
}

impl MemoryBudget {
    /// Creates the process-wide budget. `gauge` reports the bytes in use.
    pub fn with_gauge(gauge: Gauge) -> Self {
        Self::new(BUDGET_BYTES, gauge)
    }

    /// Creates a budget of `bytes_max` bytes.
    pub fn new(bytes_max: usize, gauge: Gauge) -> Self {
        Self(Arc::new(Shared {
            bytes_max,
            held: Mutex::default(),
            reads: Arc::new(Semaphore::new(READS_MAX)),
            statements: Arc::new(Semaphore::new(STATEMENTS_MAX)),
            gauge,
        }))
    }

    /// Creates a reader with no bytes in flight.
    pub fn reader(&self) -> Reader {
        Reader {
            budget: self.clone(),
            in_flight: Arc::default(),
        }
    }
}

impl Shared {
    /// Returns the current in-flight limit per reader.
    fn share(&self, held: &BytesInUse) -> usize {
        let free = self.bytes_max.saturating_sub(held.bytes);
        (free / SHARE).max(PART_BYTES_MIN)
    }

    fn add(&self, held: &mut BytesInUse, bytes: &Bytes) {
        let readers = held.readers.entry(address(bytes)).or_default();
        *readers += 1;
        if *readers == 1 {
            held.bytes += bytes.len();
            self.gauge.set_count(held.bytes);
        }
    }

    fn remove(&self, bytes: &Bytes) {
        let mut held = self.held.lock();
        let Some(readers) = held.readers.get_mut(&address(bytes)) else {
            return;
        };
        *readers -= 1;
        if *readers == 0 {
            held.readers.remove(&address(bytes));
            held.bytes -= bytes.len();
            self.gauge.set_count(held.bytes);
        }
    }
}

/// Identifies a buffer: no two tracked buffers start at the same address.
fn address(bytes: &Bytes) -> usize {
    bytes.as_ptr().addr()
}

impl Reader {
    fn share(&self) -> usize {
        self.budget.0.share(&self.budget.0.held.lock())
    }

    /// Returns true if memory is too low for read-ahead.
    pub fn is_short(&self) -> bool {
        self.share() < SHORT_BYTES
    }

    /// Counts `bytes` against the budget until the last clone of the result is dropped. Returns `None` if the reader
    /// would exceed its share.
    pub fn hold(&self, bytes: &Bytes) -> Option<Bytes> {
        let mut held = self.budget.0.held.lock();
        let in_flight = self.in_flight.bytes.load(Ordering::Relaxed);
        if in_flight + bytes.len() > self.budget.0.share(&held) {
            return None;
        }
        self.budget.0.add(&mut held, bytes);
        drop(held);
        Some(self.track(bytes.clone()))
    }

    /// Copies a prefix of `bytes` that fits the reader's share, and counts it until it is dropped.
    pub fn part(&self, bytes: &[u8]) -> Bytes {
        let part = Bytes::copy_from_slice(&bytes[..bytes.len().min(self.share())]);
        self.budget.0.add(&mut self.budget.0.held.lock(), &part);
        self.track(part)
    }

    fn track(&self, bytes: Bytes) -> Bytes {
        self.in_flight.bytes.fetch_add(bytes.len(), Ordering::Relaxed);
        Bytes::from_owner(TrackedBytes {
            bytes,
            budget: self.budget.clone(),
            in_flight: Arc::clone(&self.in_flight),
        })
    }

    /// Waits until enough bytes have been sent to read more. Only one task may wait at a time.
    pub async fn ready(&self) {
        while self.in_flight.bytes.load(Ordering::Relaxed) >= self.share().min(AHEAD_BYTES_MAX) {
            self.in_flight.sent.notified().await;
        }
    }

    /// Waits for a disk read permit. The wait is short because no permit is held while waiting for a client.
    pub async fn read_permit(&self) -> Option<ReadPermit> {
        // The semaphore is never closed.
        Arc::clone(&self.budget.0.reads).acquire_owned().await.ok()
    }

    /// Waits for the turn to prepare a statement.
    pub(super) async fn statement_permit(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.budget.0.statements).acquire_owned().await.ok()
    }
}

/// Bytes that have not been sent yet.
struct TrackedBytes {
    bytes: Bytes,
    budget: MemoryBudget,
    in_flight: Arc<InFlight>,
}

impl AsRef<[u8]> for TrackedBytes {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for TrackedBytes {
    /// The buffer is freed only after this call, so its address cannot be reused while it is tracked.
    fn drop(&mut self) {
        self.budget.0.remove(&self.bytes);
        self.in_flight
            .bytes
            .fetch_sub(self.bytes.len(), Ordering::Relaxed);
        self.in_flight.sent.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    const BLOCK_BYTES: usize = 256 << 10;

    fn block() -> Bytes {
        vec![7; BLOCK_BYTES].into()
    }

    fn budget_of(bytes: usize) -> (MemoryBudget, Gauge) {
        let gauge = Gauge::default();
        (MemoryBudget::new(bytes, gauge.clone()), gauge)
    }

    fn shows(gauge: &Gauge, bytes: usize) -> bool {
        let expected = Gauge::default();
        expected.set_count(bytes);
        gauge.get().total_cmp(&expected.get()).is_eq()
    }

    #[test]
    fn block_shared_by_readers_is_counted_once() {
        let (budget, gauge) = budget_of(64 * BLOCK_BYTES);
        let (one, other) = (budget.reader(), budget.reader());
        let block = block();
        let held = [&one, &other, &one].map(|reader| reader.hold(&block).unwrap());
        assert!(shows(&gauge, BLOCK_BYTES));
        let slice = held[0].slice(5..7);
        drop(held);
        assert!(shows(&gauge, BLOCK_BYTES), "a part of it is still in flight");
        drop(slice);
        assert!(shows(&gauge, 0));
    }

    #[test]
    fn stalled_readers_stay_within_the_documented_memory_bound() {
        const BUDGET: usize = 64 * BLOCK_BYTES;
        let (budget, _) = budget_of(BUDGET);
        let mut stalled = Vec::new();
        for _ in 0..3000 {
            let (reader, block) = (budget.reader(), block());
            let sent = reader.hold(&block).unwrap_or_else(|| reader.part(&block));
            assert!(sent.len() >= PART_BYTES_MIN, "everybody gets something");
            stalled.push(sent);
        }
        let held: usize = stalled.iter().map(Bytes::len).sum();
        assert!(held <= BUDGET + stalled.len() * PART_BYTES_MIN, "{held} bytes");
        assert!(stalled[0].len() == BLOCK_BYTES && stalled[2999].len() == PART_BYTES_MIN);
        stalled.truncate(1);
        assert!(budget.reader().hold(&block()).is_some(), "there is room again");
    }

    #[test]
    fn read_ahead_stops_at_the_in_flight_limit() {
        let (budget, _) = budget_of(1024 * BLOCK_BYTES);
        let (reader, other) = (budget.reader(), budget.reader());
        let mut sent = Vec::new();
        while reader.ready().now_or_never().is_some() {
            sent.push(reader.hold(&block()).unwrap());
        }
        assert_eq!(sent.len() * BLOCK_BYTES, AHEAD_BYTES_MAX);
        assert!(other.ready().now_or_never().is_some());
        let mut waiting = Box::pin(reader.ready());
        assert!(waiting.as_mut().now_or_never().is_none());
        drop(sent.pop());
        assert!(waiting.now_or_never().is_some());
    }
}
