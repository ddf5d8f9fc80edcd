//! Rate-limited logging of rejected envelopes, so that retrying clients cannot flood the log.
//!
//! Client errors are logged often enough for tools that wait for these messages. An unavailable channel is logged at
//! most once per second. Both kinds of message include the number of suppressed messages.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use logging::limiter::{ClientErrorLimiter, LogLimiter, suppressed_note};
use protos::wire::common::Status as WireStatus;

use super::LOGGER;
use crate::multichannel::intake::Refusal;

/// Per-channel log rate limiters.
#[derive(Debug)]
pub struct Refusals {
    unavailable: LogLimiter<String>,
    client_errors: ClientErrorLimiter,
}

impl Default for Refusals {
    fn default() -> Self {
        Self {
            unavailable: LogLimiter::new(1, Duration::from_secs(1)),
            client_errors: ClientErrorLimiter::default(),
        }
    }
}

impl Refusals {
    /// Logs a rejection for `client`, subject to the rate limit.
    pub fn log(&self, refusal: &Refusal, client: SocketAddr) {
        let Some(more) = self.admit_log(refusal) else {
            return;
        };
        let Refusal {
            status,
            info,
            channel,
            tx_id,
            ..
        } = refusal;
        let status = status.as_str_name();
        let id = if tx_id.is_empty() {
            String::new()
        } else {
            format!(" (transaction {tx_id})")
        };
        tracing::warn!(
            target: LOGGER,
            "rejected an envelope for channel '{channel}' from {client} with {status}: {info}{id}{more}"
        );
    }

    /// Returns the note about suppressed messages, or `None` if this rejection is suppressed too.
    fn admit_log(&self, refusal: &Refusal) -> Option<String> {
        if refusal.status == WireStatus::ServiceUnavailable {
            let channel = refusal.channel.clone();
            return self
                .unavailable
                .admit(channel, Instant::now())
                .map(suppressed_note);
        }
        self.client_errors.admit(&refusal.channel, &refusal.info)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metrics::MessageType;

    fn refusal(status: WireStatus, channel: &str) -> Refusal {
        Refusal {
            status,
            info: "as asked".to_owned(),
            channel: channel.to_owned(),
            kind: MessageType::default(),
            tx_id: String::new(),
            reason: "as_asked",
        }
    }

    #[test]
    fn unavailable_is_logged_once_and_client_errors_several_times() {
        let refusals = Refusals::default();
        let logged = |status, channel, times| {
            let refusal = refusal(status, channel);
            (0..times)
                .filter(|_| refusals.admit_log(&refusal).is_some())
                .count()
        };
        assert_eq!(logged(WireStatus::ServiceUnavailable, "a", 3), 1);
        assert_eq!(logged(WireStatus::ServiceUnavailable, "b", 3), 1);
        assert_eq!(logged(WireStatus::BadRequest, "a", 1000), 5);
        assert_eq!(logged(WireStatus::BadRequest, "b", 1), 1);
    }
}
