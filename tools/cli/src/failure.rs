//! Command failures, with a cause, a next step and an exit status.
//!
//! `?` converts any error into a [`Failure`]. The advice for an error depends on the binary, which registers it with
//! [`explain_with`].

use std::error::Error;
use std::fmt::{self, Display};
use std::io;
use std::path::Path;
use std::process::ExitCode;
use std::sync::OnceLock;

/// Exit status of a command that was refused or failed.
const FAILED: u8 = 1;
/// Exit status for an invalid command line.
pub const USAGE: u8 = 2;
/// Exit status of a command that has found problems.
const PROBLEMS: u8 = 3;
/// The exit status that shells report after SIGINT.
const INTERRUPTED: u8 = 130;

/// Converts a known error into a failure with a hint. Returns `None` for errors that need no hint.
pub type Explain = fn(&(dyn Error + 'static)) -> Option<Failure>;

static EXPLAIN: OnceLock<Explain> = OnceLock::new();

/// Sets the function that explains errors. Only the first call has an effect.
pub fn explain_with(explain: Explain) {
    let _ = EXPLAIN.set(explain);
}

/// A command failure. An empty message means that the error was already printed.
#[derive(Debug)]
pub struct Failure {
    message: String,
    hint: Option<String>,
    status: u8,
}

impl Failure {
    /// Creates a failure with exit status 1, for a command that was refused or failed.
    pub fn new(message: impl Display) -> Self {
        Self {
            message: message.to_string(),
            hint: None,
            status: FAILED,
        }
    }

    /// Creates a failure with exit status 2, for conflicting or missing arguments.
    pub fn usage(message: impl Display) -> Self {
        Self::new(message).with_status(USAGE)
    }

    /// Creates a failure with exit status 130, for a command that a signal interrupted.
    pub fn interrupted(message: impl Display) -> Self {
        Self::new(message).with_status(INTERRUPTED)
    }

    /// Creates a failure with exit status 3, for a command that has found and printed problems.
    pub fn problems_found() -> Self {
        Self::silent().with_status(PROBLEMS)
    }

    /// Creates a failure with exit status 1, for an error that was already printed.
    pub fn silent() -> Self {
        Self::new("")
    }

    /// Creates a failure for a file or folder that cannot be read or written.
    pub fn file(path: &Path, error: &io::Error) -> Self {
        Self::new(format!("{}: {error}", path.display())).hint("check the path and its permissions")
    }

    /// Creates a failure for a file that cannot be read.
    pub fn unreadable(path: &Path, error: &io::Error) -> Self {
        let failure = Self::new(format!("cannot read {}: {error}", path.display()));
        match error.kind() {
            io::ErrorKind::NotFound => {
                failure.hint("check the path; relative paths are resolved from the working directory")
            }
            io::ErrorKind::PermissionDenied => failure.hint("check the file's permissions"),
            _ => failure,
        }
    }

    #[must_use]
    pub fn with_status(self, status: u8) -> Self {
        Self { status, ..self }
    }

    /// Sets the suggested next step.
    #[must_use]
    pub fn hint(self, hint: impl Display) -> Self {
        let hint = Some(hint.to_string());
        Self { hint, ..self }
    }

    /// Appends `more` to the message.
    #[must_use]
    pub fn append(mut self, more: &str) -> Self {
        self.message.push_str(more);
        self
    }

    /// Replaces the message.
    #[must_use]
    pub fn with_message(self, message: String) -> Self {
        Self { message, ..self }
    }

    /// The status that the program exits with.
    pub fn status(&self) -> u8 {
        self.status
    }

    pub fn next(&self) -> Option<&str> {
        self.hint.as_deref()
    }

    /// Whether there is no message.
    pub fn is_silent(&self) -> bool {
        self.message.is_empty()
    }

    /// Prints the message and the hint to standard error. The output is text that begins with `prefix`, or a
    /// single-line JSON object if `--json` is set.
    pub fn report(&self, prefix: &str) -> ExitCode {
        if crate::output::is_json() {
            if !self.is_silent() || self.hint.is_some() {
                let error =
                    serde_json::json!({"error": self.message, "next": self.hint, "status": self.status});
                eprintln!("{error}");
            }
            return ExitCode::from(self.status);
        }
        if !self.is_silent() {
            eprintln!("{prefix}: {}", self.message);
        }
        if let Some(hint) = &self.hint {
            eprintln!("  next: {hint}");
        }
        ExitCode::from(self.status)
    }
}

/// Formats only the message, without the hint.
impl Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl<E: Error + 'static> From<E> for Failure {
    fn from(error: E) -> Self {
        let explained = EXPLAIN.get().and_then(|explain| explain(&error));
        explained.unwrap_or_else(|| Self::new(error))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn explain(error: &(dyn Error + 'static)) -> Option<Failure> {
        let error = error.downcast_ref::<io::Error>()?;
        Some(Failure::usage(error).hint("try again"))
    }

    #[test]
    fn errors_convert_using_registered_explanation() {
        explain_with(explain);
        let failure = Failure::from(io::Error::other("no disk"));
        assert_eq!(
            (failure.to_string().as_str(), failure.next(), failure.status),
            ("no disk", Some("try again"), USAGE)
        );
        let failure = Failure::from(fmt::Error);
        assert_eq!((failure.next(), failure.status), (None, FAILED));
    }
}
