//! Measures how long a channel's next beat is overdue. A long delay means that the tickers are down.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use services::modules::clock;
use services::replica::Replica;

/// Holds `None` if no beat is due.
#[derive(Debug, Default)]
pub(crate) struct BeatDelay(Mutex<Option<Instant>>);

impl BeatDelay {
    /// Returns how long the next beat has been due.
    pub(crate) fn time(&self) -> Duration {
        self.0.lock().map_or(Duration::ZERO, |since| since.elapsed())
    }

    /// Follows the channel until the replica stops.
    pub(super) async fn follow(self: Arc<Self>, replica: Replica) {
        let mut position = replica.position();
        let mut last = None;
        loop {
            let beat = position.borrow_and_update().beat;
            let is_needed = replica.read(clock::is_needed).unwrap_or(false);
            let now = is_needed.then_some(beat);
            if now != last {
                *self.0.lock() = now.map(|_| Instant::now());
                last = now;
            }
            if position.changed().await.is_err() {
                return;
            }
        }
    }
}
