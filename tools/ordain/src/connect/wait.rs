//! Waits for responses and prints a notice if they are slow.

use std::fmt::Display;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use sdk::participation::{AdminClient, AdminError};
use tokio::time::{Instant, sleep};

use super::unless_stalled;
use crate::Failure;

/// Longer waits are reported to the user.
pub(crate) const NOTICE_DELAY: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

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
        let mut response = std::pin::pin!(unless_stalled(time_limit, response));
        let responded = tokio::select! {
            biased;
            responded = &mut response => responded,
            () = sleep(NOTICE_DELAY), if !self.is_reported => {
                cli::note!("waiting for {what}");
                self.is_reported = true;
                response.await
            }
        };
        responded.ok_or_else(|| {
            Failure::new(format!("timed out after {time_limit:?} waiting for {what}"))
                .hint("run ordain status to check the health of the nodes, or increase --timeout")
        })
    }
}

/// Repeats `check` until it succeeds, and prints the reason for any long delay.
pub(crate) async fn wait_for<T>(
    what: &str,
    time_limit: Duration,
    check: impl AsyncFn() -> Result<T, String>,
) -> Result<T, Failure> {
    let mut reason = "no response".to_owned();
    let polling = async {
        let (mut quiet_since, mut reported) = (Instant::now(), String::new());
        loop {
            reason = match check().await {
                Ok(value) => return value,
                Err(found) => found,
            };
            // A reason that includes a height changes with every check.
            if quiet_since.elapsed() > NOTICE_DELAY && reason != reported {
                cli::note!("waiting for {what}: {reason}");
                (quiet_since, reported) = (Instant::now(), reason.clone());
            }
            sleep(POLL_INTERVAL).await;
        }
    };
    let ended = unless_stalled(time_limit, polling).await;
    ended.ok_or_else(|| {
        Failure::new(format!("waited {time_limit:?} for {what}: {reason}"))
            .hint("run ordain doctor to diagnose the nodes")
    })
}

/// Awaits a response from `client`, and prints a notice if it is slow.
pub(crate) async fn await_response<T>(
    client: &AdminClient,
    response: impl Future<Output = Result<T, AdminError>>,
) -> Result<T, Failure> {
    let what = format!("a response from {}", client.url());
    Ok(Wait::default().until(what, response).await??)
}

pub(crate) async fn first_response<T>(
    time_max: Duration,
    requests: impl Iterator<Item = impl Future<Output = Option<T>>>,
) -> Option<T> {
    let mut responses = requests
        .collect::<FuturesUnordered<_>>()
        .filter_map(std::future::ready);
    unless_stalled(time_max, responses.next()).await?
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
