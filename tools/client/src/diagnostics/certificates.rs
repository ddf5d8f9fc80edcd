//! Reports the certificates in a program's list that have expired or expire soon.

use std::time::SystemTime;

use node_api::readiness::Certificate;
use sdk::tls::expiry::{ExpiringCertificate, ExpiryWarnings, WARNING_TIME};

use super::{Code, Finding, Severity};

/// Returns one finding for each affected certificate, except those that a node has `reported`.
pub fn findings(all: &[ExpiringCertificate], reported: &[&Certificate], now: SystemTime) -> Vec<Finding> {
    let (warnings, mut findings) = (ExpiryWarnings::new(WARNING_TIME), Vec::new());
    for (index, one) in all.iter().enumerate() {
        let is_repeat = || {
            all[..index].iter().any(|other| other.is_same(one))
                || reported
                    .iter()
                    .any(|other| other.subject == one.subject && other.not_after == one.end())
        };
        let Some(what) = warnings.warning(one, now).filter(|_| !is_repeat()) else {
            continue;
        };
        let severity = if one.role.is_own() && one.remaining(now).is_none() {
            Severity::Problem
        } else {
            Severity::Warning
        };
        findings.push(
            Finding::new(severity, Code::CertificateValidity, "certificates", what)
                .with_next(one.role.advice()),
        );
    }
    findings
}
