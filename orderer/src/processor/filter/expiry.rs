//! Refuses signers whose certificate has expired.

use std::time::{Duration, SystemTime};

/// Returns the time since the certificate expired. Returns `None` if it has not expired or there is no certificate; the
/// policy rejects creators without one.
pub fn expired_for(expires_at: Option<SystemTime>, now: SystemTime) -> Option<Duration> {
    now.duration_since(expires_at?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expiry_starts_at_not_after_and_ignores_unreadable_certificates() {
        let end = SystemTime::UNIX_EPOCH + Duration::from_secs(100);
        let second = Duration::from_secs(1);
        assert_eq!(expired_for(Some(end), end - second), None);
        assert_eq!(expired_for(Some(end), end), Some(Duration::ZERO));
        assert_eq!(expired_for(Some(end), end + second), Some(second));
        assert_eq!(expired_for(None, end), None);
    }
}
