//! Warns when other orderers' certificates are about to expire (`docs/spec/behaviour.md` §6.3).

use std::time::{Duration, Instant, SystemTime};

use logging::limiter::LogLimiter;

use super::LOGGER;
use super::tls_key::{describe, valid_until};

/// Interval between warnings about the same certificate.
const WARNING_INTERVAL: Duration = Duration::from_mins(5);

/// Checks the certificates of open connections.
#[derive(Debug)]
pub(super) struct Expiry {
    /// How long before expiry the warnings start.
    warning_time: Duration,
    warnings: LogLimiter<String>,
}

impl Expiry {
    pub(super) fn new(warning_time: Duration) -> Self {
        Self {
            warning_time,
            warnings: LogLimiter::new(1, WARNING_INTERVAL),
        }
    }

    /// Warns if `certificate` (DER) expires soon; `whose` names its owner.
    pub(super) fn check(&self, certificate: &[u8], whose: &str) {
        let Some(end) = valid_until(certificate) else {
            return;
        };
        let Some(remaining) = remaining(end, SystemTime::now()).filter(|left| *left <= self.warning_time)
        else {
            return;
        };
        let text = format!("{whose}: {}", describe(certificate));
        if self.warnings.admit(text.clone(), Instant::now()).is_some() {
            let hours = remaining.as_secs() / 3600;
            tracing::warn!(target: LOGGER, "Certificate expires within {hours} h: {text}");
        }
    }
}

/// Returns the time until `end`, which is in Unix seconds, or zero if `end` has passed. Returns `None` if a time is out
/// of range.
fn remaining(end: i64, now: SystemTime) -> Option<Duration> {
    let now = now.duration_since(SystemTime::UNIX_EPOCH).ok()?;
    let end = Duration::from_secs(u64::try_from(end).ok()?);
    Some(end.saturating_sub(now))
}
