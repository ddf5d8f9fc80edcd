//! Waits for responses and prints a notice if they are slow.

use std::fmt::Display;
use std::time::Duration;

use tokio::time::{sleep, timeout};

use crate::Failure;

/// Longer waits are reported to the user.
pub(crate) const NOTICE_DELAY: Duration = Duration::from_secs(3);

#[derive(Debug, Default)]
pub(crate) struct Wait {
    /// Timeout for each response; `None` for no limit.
    timeout: Option<Duration>,
    /// Whether the notice has been printed.
    is_reported: bool,
}

impl Wait {
    pub(crate) fn at_most(timeout: Option<Duration>) -> Self {
        Self {
            timeout,
            is_reported: false,
        }
    }

    /// Awaits `response`. If it is slow, prints "waiting for `what`" once.
    pub(crate) async fn until<T>(
        &mut self,
        what: impl Display,
        response: impl Future<Output = T>,
    ) -> Result<T, Failure> {
        let time_limit = self.timeout.unwrap_or(Duration::MAX);
        let mut response = std::pin::pin!(timeout(time_limit, response));
        let responded = tokio::select! {
            biased;
            responded = &mut response => responded,
            () = sleep(NOTICE_DELAY), if !self.is_reported => {
                eprintln!("waiting for {what}");
                self.is_reported = true;
                response.await
            }
        };
        responded.map_err(|_| {
            Failure::new(format!("timed out after {time_limit:?} waiting for {what}"))
                .hint("run ordain status to check the health of the nodes, or increase --timeout")
        })
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn slow_wait_is_reported_once_and_times_out() {
        let mut wait = Wait::at_most(Some(NOTICE_DELAY * 2));
        assert_eq!(wait.until("an answer", ready(7)).await.unwrap(), 7);
        assert!(!wait.is_reported);
        assert_eq!(wait.until("an answer", late(8)).await.unwrap(), 8);
        assert!(wait.is_reported);
        assert_eq!(wait.until("an answer", late(9)).await.unwrap(), 9);
        wait.until("an answer", pending::<()>()).await.unwrap_err();
    }

    async fn late(response: u8) -> u8 {
        sleep(NOTICE_DELAY + Duration::from_secs(1)).await;
        response
    }
}
