//! The result of a check, as text and JSON.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use client::diagnostics::{Code, Diagnosis, Finding, Severity};

use crate::config::{Config, Effective, Origin};

/// The location of all findings. Their messages name the key, file and line.
const LOCATION: &str = "settings";

pub(super) fn ok(text: impl Into<String>) -> Finding {
    Finding::ok(LOCATION, text)
}

/// A fault that does not prevent a start.
pub(super) fn warning(code: Code, text: impl Into<String>) -> Finding {
    Finding::warning(code, LOCATION, text)
}

/// A fault that prevents a start.
pub(super) fn problem(code: Code, text: impl Into<String>) -> Finding {
    Finding::problem(code, LOCATION, text)
}

#[derive(Clone, Debug)]
pub struct Report {
    file: Option<PathBuf>,
    settings: Vec<Effective>,
    diagnosis: Diagnosis,
}

impl Report {
    /// The report for a missing or invalid file.
    pub(super) fn from_file(file: Option<PathBuf>, findings: Vec<Finding>) -> Self {
        Self {
            file,
            settings: Vec::new(),
            diagnosis: Diagnosis { findings },
        }
    }

    pub(super) fn from_config(config: &Config, findings: Vec<Finding>) -> Self {
        Self {
            file: Some(config.file.clone()),
            settings: config.effective.clone(),
            diagnosis: Diagnosis { findings },
        }
    }

    /// Returns the findings in the order of the checks.
    pub fn findings(&self) -> &[Finding] {
        &self.diagnosis.findings
    }

    /// Returns true if no finding prevents the node from starting.
    pub fn would_start(&self) -> bool {
        self.diagnosis.count(Severity::Problem) == 0
    }

    /// Formats the report for humans: settings in columns, findings, and the result.
    pub fn text(&self) -> String {
        let mut out = String::new();
        if let Some(file) = &self.file {
            let _ = writeln!(out, "settings of {}", file.display());
            self.write_settings(&mut out, file);
        }
        out += &self.diagnosis.brief();
        let outcome = if self.would_start() {
            "the node would start"
        } else {
            "the node would not start"
        };
        let counts: Vec<_> = [Severity::Problem, Severity::Warning]
            .into_iter()
            .filter(|severity| self.diagnosis.count(*severity) > 0)
            .map(|severity| self.diagnosis.counted(severity))
            .collect();
        let colon = if counts.is_empty() { "" } else { ": " };
        let _ = writeln!(out, "\n{outcome}{colon}{}", counts.join(", "));
        out
    }

    fn write_settings(&self, out: &mut String, file: &Path) {
        let lines: Vec<(String, String)> = self
            .settings
            .iter()
            .map(|setting| (setting.to_string(), setting.origin.describe(file)))
            .collect();
        // A long value shifts only its own origin column to the right. Other lines stay aligned.
        let width = lines
            .iter()
            .map(|(line, _)| line.len())
            .max()
            .unwrap_or(0)
            .min(70);
        for (line, origin) in lines {
            let _ = writeln!(out, "  {line:<width$}  {origin}");
        }
        out.push('\n');
    }

    /// Formats the report as JSON: `file`, `would_start`, `settings` (`key`, `value`, `origin` and its location),
    /// `findings`, in which `level` and `text` are the older names of `severity` and `what`.
    pub fn json(&self) -> String {
        let settings: Vec<_> = self
            .settings
            .iter()
            .map(|setting| self.setting_json(setting))
            .collect();
        let to_json = |finding: &Finding| {
            let mut json = serde_json::json!(finding);
            json["level"] = json["severity"].clone();
            json["text"] = json["what"].clone();
            json
        };
        let findings = self.findings().iter().map(to_json);
        let object = serde_json::json!({
            "file": self.file,
            "would_start": self.would_start(),
            "settings": settings,
            "findings": findings.collect::<Vec<_>>(),
        });
        format!("{object:#}\n")
    }

    fn setting_json(&self, setting: &Effective) -> serde_json::Value {
        let Effective { key, value, origin } = setting;
        match origin {
            Origin::Line(line) => {
                serde_json::json!({"key": key, "value": value, "origin": "file", "file": self.file, "line": line})
            }
            Origin::Variable(name) => {
                serde_json::json!({"key": key, "value": value, "origin": "environment", "variable": name})
            }
            Origin::Default => serde_json::json!({"key": key, "value": value, "origin": "default"}),
            Origin::Derived(from) => {
                serde_json::json!({"key": key, "value": value, "origin": "derived", "from": from})
            }
        }
    }
}
