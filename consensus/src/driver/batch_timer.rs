//! The batch timer and the halt signal of a chain.

use std::pin::Pin;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Sleep, sleep};

use crate::ticket::TimerToken;

/// The batch timer, which is either armed or stopped.
pub(crate) struct BatchTimer(Option<(TimerToken, Pin<Box<Sleep>>)>);

impl BatchTimer {
    pub(crate) fn stopped() -> Self {
        Self(None)
    }

    pub(crate) fn armed(token: TimerToken, after: Duration) -> Self {
        Self(Some((token, Box::pin(sleep(after)))))
    }

    /// Completes when the timer fires. Never completes while the timer is stopped.
    pub(crate) async fn fired(&mut self) -> TimerToken {
        match &mut self.0 {
            Some((token, sleep)) => {
                sleep.await;
                let token = *token;
                self.0 = None; // an expired timer would fire repeatedly
                token
            }
            None => std::future::pending().await,
        }
    }
}

/// Completes when the chain is asked to halt or is dropped.
pub(crate) async fn halt_requested(halt: &mut watch::Receiver<bool>) {
    let _ = halt.wait_for(|halt| *halt).await;
}
