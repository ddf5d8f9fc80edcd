//! The findings of [`diagnostics`] without their codes. [`Finding`] can be built from its fields, so adding a code
//! field would be a breaking change.

use serde::Serialize;

use crate::diagnostics::{self, Code};
pub use crate::diagnostics::{Severity, dial};

/// A [`diagnostics::Finding`] without its code.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Finding {
    /// Severity of the finding.
    pub severity: Severity,
    /// The node, channel, file or setting that the finding concerns.
    pub place: String,
    /// Description of the finding.
    pub what: String,
    /// The suggested next step.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}

impl Finding {
    /// Creates a finding for a successful check.
    pub fn ok(location: impl Into<String>, what: impl Into<String>) -> Self {
        diagnostics::Finding::ok(location, what).into()
    }

    /// Creates a warning with advice.
    pub fn warning(location: impl Into<String>, what: impl Into<String>, next: impl Into<String>) -> Self {
        Self {
            severity: Severity::Warning,
            next: Some(next.into()),
            ..Self::ok(location, what)
        }
    }

    /// Creates a problem with advice.
    pub fn problem(location: impl Into<String>, what: impl Into<String>, next: impl Into<String>) -> Self {
        Self {
            severity: Severity::Problem,
            ..Self::warning(location, what, next)
        }
    }
}

impl From<diagnostics::Finding> for Finding {
    fn from(finding: diagnostics::Finding) -> Self {
        let diagnostics::Finding {
            severity,
            place,
            what,
            next,
            ..
        } = finding;
        Self {
            severity,
            place,
            what,
            next,
        }
    }
}

fn without_codes(findings: Vec<diagnostics::Finding>) -> Vec<Finding> {
    findings.into_iter().map(Finding::from).collect()
}

/// All findings.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Diagnosis {
    /// The findings, in the order in which the checks ran.
    pub findings: Vec<Finding>,
}

impl Diagnosis {
    /// Whether there are neither problems nor warnings.
    pub fn is_well(&self) -> bool {
        self.findings
            .iter()
            .all(|finding| finding.severity == Severity::Ok)
    }

    /// Formats the findings and their advice, with problems first and a summary at the end.
    pub fn text(&self) -> String {
        self.painted(|_, word| word.to_owned())
    }

    /// Like [`text`](Self::text), for terminals: `paint` colours the first word of each finding.
    pub fn painted(&self, paint: impl Fn(Severity, &str) -> String) -> String {
        // The text does not show codes.
        let findings = self.findings.iter().map(|finding| diagnostics::Finding {
            next: finding.next.clone(),
            ..diagnostics::Finding::new(finding.severity, Code::Ok, &finding.place, &finding.what)
        });
        let findings = findings.collect();
        diagnostics::Diagnosis { findings }.painted(paint)
    }
}

/// Findings, and their text.
pub mod finding {
    pub use super::{Diagnosis, Finding, Severity};
}

/// See [`diagnostics::channel`].
pub mod channel {
    use std::time::SystemTime;

    use configtx::Bundle;

    use super::{Finding, without_codes};
    use crate::consenters::RunningNodes;
    use crate::diagnostics::channel;
    pub use crate::diagnostics::channel::{authorities, key};
    use crate::operations::Certificate;
    use crate::tls::ClientTls;

    /// Connects to all consenters of `config` with the certificate of `tls`, and returns all findings.
    pub async fn findings(config: &Bundle, tls: &ClientTls, now: SystemTime) -> Vec<Finding> {
        findings_beyond(config, tls, now, &[]).await
    }

    /// Like [`findings`], without expiry warnings for the certificates in `reported`.
    pub async fn findings_beyond(
        config: &Bundle,
        tls: &ClientTls,
        now: SystemTime,
        reported: &[&Certificate],
    ) -> Vec<Finding> {
        without_codes(channel::findings(config, tls, now, reported, &RunningNodes::default()).await)
    }
}

/// See [`diagnostics::nodes`].
pub mod nodes {
    use super::{Finding, without_codes};
    use crate::diagnostics::nodes;
    pub use crate::diagnostics::nodes::{expiring, explain};
    use crate::operations::Reason;
    use crate::status::{ChannelStatus, ClusterStatus};

    /// Returns all findings about the nodes.
    pub fn findings(status: &ClusterStatus) -> Vec<Finding> {
        without_codes(nodes::findings(status))
    }

    /// Returns the findings about clocks and versions.
    pub fn differences(status: &ClusterStatus) -> Vec<Finding> {
        without_codes(nodes::differences(status))
    }

    /// Returns the problems that a channel has on one node.
    pub fn of_channel(location: &str, channel: &ChannelStatus) -> Vec<Finding> {
        without_codes(nodes::of_channel(location, channel))
    }

    /// Converts a reason to a finding: a problem if the reason is blocking, and a warning otherwise.
    pub fn of_reason(location: &str, reason: &Reason) -> Finding {
        nodes::of_reason(location, reason).into()
    }
}

/// See [`diagnostics::policies`].
pub mod policies {
    use crate::diagnostics::policies;
    pub use crate::diagnostics::policies::absolute_bytes_min;

    /// Returns the findings about the policies and the size limit of `config`.
    pub fn findings(config: &configtx::Bundle) -> Vec<super::Finding> {
        super::without_codes(policies::findings(config))
    }
}
