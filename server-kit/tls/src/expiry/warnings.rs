//! Decides which expiry warnings are due. Performs no I/O.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use super::certificate::ExpiringCertificate;

/// Minimum interval between warnings for the same certificate.
const REPEAT_INTERVAL: Duration = Duration::from_hours(24);
const DAY_SECONDS: u64 = 86_400;

/// Tracks the time of the last warning for each certificate.
#[derive(Debug)]
pub struct ExpiryWarnings {
    /// Remaining validity at which warnings begin.
    threshold: Duration,
    warned: BTreeMap<ExpiringCertificate, SystemTime>,
}

impl ExpiryWarnings {
    /// Starts warning when the remaining validity reaches `threshold`.
    pub fn new(threshold: Duration) -> Self {
        Self {
            threshold,
            warned: BTreeMap::new(),
        }
    }

    /// Returns the warnings that are due at `now`, and forgets certificates that are not in `all`.
    pub fn due(&mut self, all: &[ExpiringCertificate], now: SystemTime) -> Vec<String> {
        self.warned.retain(|certificate, _| all.contains(certificate));
        let mut warnings = Vec::new();
        for certificate in all {
            let Some(warning) = self.warning(certificate, now) else {
                self.warned.remove(certificate);
                continue;
            };
            if self.is_due(certificate, now) {
                self.warned.insert(certificate.clone(), now);
                warnings.push(warning);
            }
        }
        warnings
    }

    /// Returns whether the certificate has had no warning yet, or the repeat interval has passed since the last
    /// warning.
    fn is_due(&self, certificate: &ExpiringCertificate, now: SystemTime) -> bool {
        let warned = self
            .warned
            .get(certificate)
            .map(|warned| now.duration_since(*warned));
        warned.is_none_or(|since| since.is_ok_and(|since| since >= REPEAT_INTERVAL))
    }

    /// Describes the problem with a certificate, if there is one at `now`.
    pub fn warning(&self, certificate: &ExpiringCertificate, now: SystemTime) -> Option<String> {
        if certificate.is_early(now) {
            return Some(format!("The {certificate} is not valid yet"));
        }
        let Some(left) = certificate.remaining(now) else {
            return Some(format!("The {certificate} expired on {}", certificate.end()));
        };
        (left <= self.threshold).then(|| {
            let days = left.as_secs() / DAY_SECONDS;
            let hours = left.as_secs() % DAY_SECONDS / 3600;
            format!(
                "The {certificate} expires on {}, in {days} days and {hours} hours",
                certificate.end()
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::super::certificate::Role;
    use super::*;

    const HOUR: u64 = 3600;

    fn at(hours: u64) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_secs(hours * HOUR)
    }

    /// Returns a certificate that is valid from hour 100 to hour 1000.
    fn certificate(subject: &str) -> ExpiringCertificate {
        ExpiringCertificate {
            role: Role::Enrollment,
            location: "msp/signcerts/cert.pem".to_owned(),
            subject: subject.to_owned(),
            serial: "01".to_owned(),
            not_before: 100 * 3600,
            not_after: 1000 * 3600,
        }
    }

    #[test]
    fn warning_starts_at_threshold_and_repeats_daily_past_expiry() {
        let (mut watch, all) = (ExpiryWarnings::new(Duration::from_hours(168)), [certificate("a")]);
        let warned: Vec<(u64, String)> = (500..1060)
            .flat_map(|hour| {
                watch
                    .due(&all, at(hour))
                    .into_iter()
                    .map(move |text| (hour, text))
            })
            .collect();
        let hours: Vec<u64> = warned.iter().map(|(hour, _)| *hour).collect();
        let expected: Vec<u64> = (0..10).map(|day| 832 + 24 * day).collect();
        assert_eq!(hours, expected);
        assert!(warned[0].1.ends_with("7 days and 0 hours"), "{}", warned[0].1);
        assert!(warned[6].1.ends_with("1 days and 0 hours"), "{}", warned[6].1);
        assert!(
            warned[7].1.contains("expired on 1970-02-11T16:00:00Z"),
            "{}",
            warned[7].1
        );
    }

    #[test]
    fn renewed_certificate_warns_again_only_if_expiring() {
        let mut watch = ExpiryWarnings::new(Duration::from_hours(168));
        assert_eq!(watch.due(&[certificate("a")], at(900)).len(), 1);
        assert_eq!(
            watch.due(&[certificate("a"), certificate("b")], at(901)).len(),
            1,
            "b alone"
        );
        let renewed = ExpiringCertificate {
            not_after: 5000 * 3600,
            ..certificate("a")
        };
        assert!(watch.due(&[renewed], at(902)).is_empty());
        assert_eq!(watch.due(&[certificate("a")], at(903)).len(), 1);
    }

    #[test]
    fn not_yet_valid_certificate_is_reported() {
        let mut watch = ExpiryWarnings::new(Duration::from_hours(1));
        let warnings = watch.due(&[certificate("a")], at(99));
        assert!(warnings[0].ends_with("is not valid yet"), "{warnings:?}");
    }
}
