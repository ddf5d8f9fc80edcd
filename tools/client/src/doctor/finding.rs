//! Findings, and all findings together.

use std::fmt::Write as _;

use serde::Serialize;

/// Severity of a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Severity {
    /// No problem.
    Ok,
    /// It works now, but will fail.
    Warning,
    /// It does not work.
    Problem,
}

/// The result of a check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Finding {
    /// Its severity.
    pub severity: Severity,
    /// The node, channel, file or setting.
    pub place: String,
    /// What was found.
    pub what: String,
    /// Advice.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
}

impl Finding {
    /// A successful check.
    pub fn ok(place: impl Into<String>, what: impl Into<String>) -> Self {
        Self {
            severity: Severity::Ok,
            place: place.into(),
            what: what.into(),
            next: None,
        }
    }

    /// Advice that may not apply to this cluster, and so does not count as a warning.
    pub fn note(place: impl Into<String>, what: impl Into<String>, next: impl Into<String>) -> Self {
        Self {
            next: Some(next.into()),
            ..Self::ok(place, what)
        }
    }

    /// A warning with advice.
    pub fn warning(place: impl Into<String>, what: impl Into<String>, next: impl Into<String>) -> Self {
        Self {
            severity: Severity::Warning,
            next: Some(next.into()),
            ..Self::ok(place, what)
        }
    }

    /// A problem with advice.
    pub fn problem(place: impl Into<String>, what: impl Into<String>, next: impl Into<String>) -> Self {
        Self {
            severity: Severity::Problem,
            ..Self::warning(place, what, next)
        }
    }
}

/// All findings.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Diagnosis {
    /// In the order of the checks.
    pub findings: Vec<Finding>,
}

impl Diagnosis {
    /// Whether there are neither problems nor warnings.
    pub fn is_well(&self) -> bool {
        self.findings
            .iter()
            .all(|finding| finding.severity == Severity::Ok)
    }

    /// Text for people: problems first, successful checks last.
    pub fn text(&self) -> String {
        self.painted(|_, word| word.to_owned())
    }

    /// The same for terminals: `paint` colours the first word of each finding.
    pub fn painted(&self, paint: impl Fn(Severity, &str) -> String) -> String {
        let mut text = String::new();
        for severity in [Severity::Problem, Severity::Warning, Severity::Ok] {
            for finding in self.of(severity) {
                write(&mut text, finding, &paint);
            }
        }
        let (problems, warnings) = (
            self.of(Severity::Problem).count(),
            self.of(Severity::Warning).count(),
        );
        // Writing to a `String` cannot fail.
        let _ = match (problems, warnings) {
            (0, 0) => writeln!(text, "\nnothing wrong was found"),
            _ => writeln!(
                text,
                "\n{}, {}; begin with the first",
                count(problems, "problem"),
                count(warnings, "warning")
            ),
        };
        text
    }

    fn of(&self, severity: Severity) -> impl Iterator<Item = &Finding> {
        self.findings
            .iter()
            .filter(move |finding| finding.severity == severity)
    }
}

fn count(number: usize, what: &str) -> String {
    format!("{number} {what}{}", if number == 1 { "" } else { "s" })
}

fn write(text: &mut String, finding: &Finding, paint: impl Fn(Severity, &str) -> String) {
    let Finding {
        severity,
        place,
        what,
        next,
    } = finding;
    let word = match severity {
        Severity::Ok if next.is_some() => "note",
        Severity::Ok => "ok",
        Severity::Warning => "warning",
        Severity::Problem => "PROBLEM",
    };
    let (word, blanks) = (paint(*severity, word), " ".repeat(8 - word.len()));
    let what = what.replace('\n', "\n         ");
    let _ = writeln!(text, "{word}{blanks} {place}: {what}");
    if let Some(next) = next {
        let _ = writeln!(text, "   next: {next}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_worst_comes_first_with_what_to_do() {
        let diagnosis = Diagnosis {
            findings: vec![
                Finding::ok("clocks", "agree"),
                Finding::warning("n1", "the disk is low", "free some space"),
                Finding::problem("n2", "does not answer", "start it"),
            ],
        };
        assert!(!diagnosis.is_well());
        assert_eq!(
            diagnosis.text(),
            "\
PROBLEM  n2: does not answer
   next: start it
warning  n1: the disk is low
   next: free some space
ok       clocks: agree

1 problem, 1 warning; begin with the first
"
        );
    }

    #[test]
    fn colours_change_the_first_word_alone() {
        let findings = vec![Finding::ok("clocks", "agree")];
        let text = Diagnosis { findings }.painted(|severity, word| format!("<{word} {severity:?}>"));
        assert!(text.starts_with("<ok Ok>       clocks: agree\n"), "{text}");
    }

    #[test]
    fn where_all_is_well_it_says_so() {
        let diagnosis = Diagnosis {
            findings: vec![Finding::ok("clocks", "agree")],
        };
        assert!(diagnosis.is_well());
        assert_eq!(
            diagnosis.text(),
            "ok       clocks: agree\n\nnothing wrong was found\n"
        );
    }
}
