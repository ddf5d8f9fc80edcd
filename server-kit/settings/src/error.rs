//! Settings errors, which are collected and reported together.

use std::fmt;
use std::path::{Path, PathBuf};

#[derive(Debug, thiserror::Error)]
pub enum SettingsError {
    #[error("cannot read {}: {source}", .file.display())]
    Unreadable { file: PathBuf, source: std::io::Error },
    #[error("{}:{line}: not valid YAML: {what}", .file.display())]
    Yaml {
        file: PathBuf,
        line: usize,
        what: String,
    },
    #[error("{}", listed(.file, .problems))]
    Invalid { file: PathBuf, problems: Vec<Problem> },
}

/// An error in one setting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    pub origin: Origin,
    /// The error message, including the key name.
    pub what: String,
}

/// The source of a setting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Origin {
    /// A line of the file, counted from 1.
    Line(usize),
    Variable(String),
    /// The default, or a missing key.
    Default,
    /// Derived from this key or location.
    Derived(&'static str),
}

impl Origin {
    /// Describes the origin; `file` is the settings file.
    pub fn describe(&self, file: &Path) -> String {
        match self {
            Self::Line(line) => format!("{}:{line}", file.display()),
            Self::Variable(name) => name.clone(),
            Self::Default => "default".to_owned(),
            Self::Derived(from) => format!("from {from}"),
        }
    }
}

impl SettingsError {
    pub fn invalid(file: &Path, problems: Vec<Problem>) -> Self {
        Self::Invalid {
            file: file.to_owned(),
            problems,
        }
    }
}

fn listed(file: &Path, problems: &[Problem]) -> String {
    let lines: Vec<String> = problems.iter().map(|problem| problem.located(file)).collect();
    lines.join("\n")
}

impl Problem {
    /// Formats the error with its origin; `file` is the settings file.
    pub fn located(&self, file: &Path) -> String {
        match &self.origin {
            Origin::Line(line) => format!("{}:{line}: {}", file.display(), self.what),
            Origin::Variable(name) => format!("environment variable {name}: {}", self.what),
            Origin::Default | Origin::Derived(_) => format!("{}: {}", file.display(), self.what),
        }
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.what)
    }
}
