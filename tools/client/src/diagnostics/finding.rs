//! Individual findings, and the diagnosis that collects them.

use std::cmp::Reverse;

use cli::table::Color;
use input::escape;
use sdk::connection::Address;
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
    /// The address of the one node whose outage would explain the finding.
    #[serde(skip)]
    pub(crate) failed_node: Option<String>,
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
            failed_node: None,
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

    /// Attributes the finding to the outage of `nodes`, if that is a single node.
    pub(super) fn due_to(mut self, nodes: &[String]) -> Self {
        if let [node] = nodes {
            self.failed_node = Some(node.clone());
        }
        self
    }

    /// Returns the finding in `all` that reports the unreachable node of which this finding is a consequence.
    pub fn cause<'a>(&self, all: &'a [Self]) -> Option<&'a Self> {
        let node = |finding: &Self| finding.failed_node.as_ref()?.parse::<Address>().ok();
        let own = node(self).filter(|_| self.severity != Severity::Ok)?;
        let first = all.iter().find(|other| {
            matches!(other.code, Code::NodeUnreachable | Code::ConsenterUnreachable)
                && node(other).is_some_and(|other| other.is_same(&own))
        });
        first.filter(|first| *first != self)
    }

    fn line(&self, message: &str, colors: bool) -> String {
        let (word, color) = match self.severity {
            Severity::Ok if self.next.is_some() => ("note", Color::Green),
            Severity::Ok => ("ok", Color::Green),
            Severity::Warning => ("warning", Color::Yellow),
            Severity::Problem => ("PROBLEM", Color::Red),
        };
        let (word, blanks) = (color.paint(word, colors), " ".repeat(8 - word.len()));
        format!(
            "{word}{blanks} {}\n",
            escape::lines(message).replace('\n', "\n         ")
        )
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
    pub fn is_healthy(&self) -> bool {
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
        cli::output::counted(self.count(severity), noun)
    }

    /// Formats the findings in check order, without locations or advice.
    pub fn brief(&self) -> String {
        self.findings
            .iter()
            .map(|finding| finding.line(&finding.what, false))
            .collect()
    }

    /// Formats the findings and their advice, with problems first and a summary at the end.
    pub fn text(&self, colors: bool) -> String {
        let (mut causes, mut consequences) = (Self::default(), Vec::new());
        for finding in &self.findings {
            match finding.cause(&self.findings) {
                Some(cause) => consequences.push((cause, finding)),
                None => causes.findings.push(finding.clone()),
            }
        }
        causes.findings.sort_by_key(|finding| Reverse(finding.severity));
        let mut text = String::new();
        for finding in &causes.findings {
            text += &finding.line(&format!("{}: {}", finding.place, finding.what), colors);
            let own = consequences.iter().filter(|(cause, _)| *cause == finding);
            let own = own.map(|(_, one)| format!("         - {}: {}", one.place, one.what));
            let next = finding.next.as_ref().map(|next| format!("   next: {next}"));
            text.extend(own.chain(next).map(|line| escape::line(&line) + "\n"));
        }
        if self.is_healthy() {
            return text + "\nno problems found\n";
        }
        let (problems, warnings) = (
            causes.counted(Severity::Problem),
            causes.counted(Severity::Warning),
        );
        format!("{text}\n{problems}, {warnings}; fix them in the order shown\n")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_in_findings_are_escaped() {
        let text = "a\x1b[8m\nok";
        let findings = vec![Finding::warning(Code::DiskLow, text, text).with_next(text)];
        let diagnosis = Diagnosis { findings };
        for printed in [diagnosis.text(true), diagnosis.brief()] {
            assert!(printed.contains(r"a\u{1b}[8m"), "{printed}");
            assert!(
                !printed.contains("\x1b[8m") && !printed.contains("\nok"),
                "{printed}"
            );
        }
    }

    #[test]
    fn worst_finding_is_first_with_advice() {
        let diagnosis = Diagnosis {
            findings: vec![
                Finding::ok("clocks", "agree"),
                Finding::warning(Code::DiskLow, "n1", "the disk is low").with_next("free some space"),
                Finding::problem(Code::NodeUnreachable, "n2", "does not answer").with_next("start it"),
            ],
        };
        assert!(!diagnosis.is_healthy());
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
    fn dead_node_is_one_problem_with_its_consequences() {
        let [dead, other] = ["n2:1", "n3:1"].map(|node| [node.to_owned()]);
        let findings = vec![
            Finding::warning(Code::Ok, "n1", "misses n2").due_to(&dead),
            Finding::problem(Code::NodeUnreachable, "n2", "refused")
                .with_next("start it")
                .due_to(&dead),
            Finding::problem(Code::ConsenterUnreachable, "consenter n2", "refused").due_to(&dead),
            Finding::warning(Code::Ok, "n1", "misses n3").due_to(&other),
        ];
        assert_eq!(
            Diagnosis { findings }.text(false),
            "\
PROBLEM  n2: refused
         - n1: misses n2
         - consenter n2: refused
   next: start it
warning  n1: misses n3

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
        assert!(diagnosis.is_healthy());
        assert_eq!(
            diagnosis.text(false),
            "ok       clocks: agree\n\nno problems found\n"
        );
    }
}
