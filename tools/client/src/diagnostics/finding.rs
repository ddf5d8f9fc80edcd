//! Individual findings, and the diagnosis that collects them.

use std::cmp::Reverse;

use serde::Serialize;

use super::Code;

/// Severity of a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Severity {
    /// No problem.
    Ok,
    /// The component works now, but will fail.
    Warning,
    /// The component does not work.
    Problem,
}

impl Severity {
    /// Returns `word` in this severity's terminal colour.
    fn paint(self, word: &str) -> String {
        let color = match self {
            Self::Ok => 32,
            Self::Warning => 33,
            Self::Problem => 31,
        };
        format!("\x1b[{color}m{word}\x1b[0m")
    }
}

/// The result of a check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Finding {
    /// Identifies the condition; unlike the texts, it does not change between releases.
    pub code: Code,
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
    /// Creates a finding with the [advice](Code::advice) for its code. A finding with [`Severity::Ok`] and advice is
    /// shown as a note.
    pub fn new(severity: Severity, code: Code, location: impl Into<String>, what: impl Into<String>) -> Self {
        Self {
            next: code.advice().map(str::to_owned),
            code,
            severity,
            place: location.into(),
            what: what.into(),
        }
    }

    /// Creates a finding for a successful check.
    pub fn ok(location: impl Into<String>, what: impl Into<String>) -> Self {
        Self::new(Severity::Ok, Code::Ok, location, what)
    }

    /// Creates a warning.
    pub fn warning(code: Code, location: impl Into<String>, what: impl Into<String>) -> Self {
        Self::new(Severity::Warning, code, location, what)
    }

    /// Creates a problem.
    pub fn problem(code: Code, location: impl Into<String>, what: impl Into<String>) -> Self {
        Self::new(Severity::Problem, code, location, what)
    }

    /// Sets advice that depends on the case, such as a command with the node's address.
    #[must_use]
    pub fn with_next(mut self, next: impl Into<String>) -> Self {
        self.next = Some(next.into());
        self
    }

    fn line(&self, message: &str, paint: impl Fn(Severity, &str) -> String) -> String {
        let word = match self.severity {
            Severity::Ok if self.next.is_some() => "note",
            Severity::Ok => "ok",
            Severity::Warning => "warning",
            Severity::Problem => "PROBLEM",
        };
        let (word, blanks) = (paint(self.severity, word), " ".repeat(8 - word.len()));
        format!("{word}{blanks} {}\n", message.replace('\n', "\n         "))
    }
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
        self.count(Severity::Ok) == self.findings.len()
    }

    /// The number of findings with this severity.
    pub fn count(&self, severity: Severity) -> usize {
        self.findings
            .iter()
            .filter(|finding| finding.severity == severity)
            .count()
    }

    /// Returns the count with its noun, such as `2 warnings`.
    pub fn counted(&self, severity: Severity) -> String {
        let noun = match severity {
            Severity::Ok => "passed check",
            Severity::Warning => "warning",
            Severity::Problem => "problem",
        };
        let count = self.count(severity);
        format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
    }

    /// Formats the findings in check order, without locations or advice.
    pub fn brief(&self) -> String {
        self.findings
            .iter()
            .map(|finding| finding.line(&finding.what, plain))
            .collect()
    }

    /// Formats the findings and their advice, with problems first and a summary at the end.
    pub fn text(&self, colors: bool) -> String {
        self.painted(if colors { Severity::paint } else { plain })
    }

    pub(crate) fn painted(&self, paint: impl Fn(Severity, &str) -> String) -> String {
        let mut findings: Vec<_> = self.findings.iter().collect();
        findings.sort_by_key(|finding| Reverse(finding.severity));
        let mut text = String::new();
        for finding in findings {
            text += &finding.line(&format!("{}: {}", finding.place, finding.what), &paint);
            text.extend(finding.next.as_ref().map(|next| format!("   next: {next}\n")));
        }
        if self.is_well() {
            return text + "\nno problems found\n";
        }
        let (problems, warnings) = (self.counted(Severity::Problem), self.counted(Severity::Warning));
        format!("{text}\n{problems}, {warnings}; fix them in the order shown\n")
    }
}

fn plain(_: Severity, word: &str) -> String {
    word.to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn worst_finding_is_first_with_advice() {
        let diagnosis = Diagnosis {
            findings: vec![
                Finding::ok("clocks", "agree"),
                Finding::warning(Code::DiskLow, "n1", "the disk is low").with_next("free some space"),
                Finding::problem(Code::NodeUnreachable, "n2", "does not answer").with_next("start it"),
            ],
        };
        assert!(!diagnosis.is_well());
        assert_eq!(
            diagnosis.text(false),
            "\
PROBLEM  n2: does not answer
   next: start it
warning  n1: the disk is low
   next: free some space
ok       clocks: agree

1 problem, 1 warning; fix them in the order shown
"
        );
    }

    #[test]
    fn colours_apply_only_to_first_word() {
        let findings = vec![Finding::ok("clocks", "agree")];
        let text = Diagnosis { findings }.text(true);
        assert!(
            text.starts_with("\x1b[32mok\x1b[0m       clocks: agree\n"),
            "{text}"
        );
    }

    #[test]
    fn json_shows_own_and_reported_codes_as_strings() {
        let code = |code| serde_json::json!(Finding::problem(code, "n1", "fails"))["code"].clone();
        assert_eq!(code(Code::FileUnreadable), "file_unreadable");
        assert_eq!(code(Code::Reported("no_leader".to_owned())), "no_leader");
    }

    #[test]
    fn healthy_diagnosis_reports_nothing_wrong() {
        let diagnosis = Diagnosis {
            findings: vec![Finding::ok("clocks", "agree")],
        };
        assert!(diagnosis.is_well());
        assert_eq!(
            diagnosis.text(false),
            "ok       clocks: agree\n\nno problems found\n"
        );
    }
}
