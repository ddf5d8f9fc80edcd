//! Periodically verifies that all balances on a channel add up.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use services::modules::sums::WrongSum;
use services::replica::Replica;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

/// Interval between checks. It is long because a check reads every account, which takes seconds if there are millions
/// of accounts.
const CHECK_INTERVAL: Duration = Duration::from_hours(1);

/// The sums that did not match in the last check.
#[derive(Debug, Default)]
pub(crate) struct SumsCheck(Mutex<Vec<WrongSum>>);

impl SumsCheck {
    pub(crate) fn wrong(&self) -> Vec<WrongSum> {
        self.0.lock().clone()
    }

    /// Follows the channel until the replica stops.
    pub(super) async fn follow(self: Arc<Self>, replica: Replica, channel: String) {
        let mut position = replica.position();
        loop {
            let read = replica.clone();
            match spawn_blocking(move || read.wrong_sums()).await {
                Ok(Ok(wrong)) => self.note(wrong, &channel),
                Ok(Err(error)) => tracing::warn!("channel {channel}: cannot audit the balances: {error}"),
                Err(error) => tracing::error!("channel {channel}: cannot audit the balances: {error}"),
            }
            let stopped = async { while position.changed().await.is_ok() {} };
            if timeout(CHECK_INTERVAL, stopped).await.is_ok() {
                return;
            }
        }
    }

    fn note(&self, wrong: Vec<WrongSum>, channel: &str) {
        for sum in &wrong {
            tracing::error!("channel {channel}: the balances do not add up: {sum}");
        }
        *self.0.lock() = wrong;
    }
}
