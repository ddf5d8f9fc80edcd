//! Command failures, with a cause, a next step and an exit status.
//!
//! `?` converts any error into a [`Failure`]. The advice for an error depends on the binary, which registers it with
//! [`explain_with`]. An error from a node or a library may also have a next step in its message, which
//! [`Failure::new`] moves to the advice.

use std::error::Error;
use std::fmt::{self, Display};
use std::io;
use std::path::Path;
use std::process::ExitCode;
use std::sync::OnceLock;

use input::advice::{self, NEXT};
use input::escape;

use crate::note;

/// Exit status of a command that was refused or failed.
const FAILED: u8 = 1;
/// Exit status for an invalid command line.
pub const USAGE: u8 = 2;
/// Exit status of a command that has found problems.
const PROBLEMS: u8 = 3;
/// Exit status of a command that may have missed blocks.
const INCOMPLETE: u8 = 4;
/// The exit status that shells report after SIGINT.
const INTERRUPTED: u8 = 130;

/// Converts a known error into a failure with a hint. Returns `None` for errors that need no hint.
pub type Explain = fn(&(dyn Error + 'static)) -> Option<Failure>;

static EXPLAIN: OnceLock<Explain> = OnceLock::new();

/// Sets the function that explains errors. Only the first call has an effect.
pub fn explain_with(explain: Explain) {
    let _ = EXPLAIN.set(explain);
}

/// A command failure. An empty cause means that the error was already printed.
#[derive(Debug)]
pub struct Failure {
    cause: String,
    /// The next step that the original message contained.
    quoted_advice: Option<String>,
    /// The quoted advice, followed by the command's own.
    next: Option<String>,
    status: u8,
}

impl Failure {
    /// Creates a failure with exit status 1, for a command that was refused or failed.
    pub fn new(message: impl Display) -> Self {
        let message = message.to_string();
        // A message about several nodes has one line for each.
        let (causes, steps): (Vec<_>, Vec<_>) = message.split('\n').map(advice::split).unzip();
        let mut steps: Vec<_> = steps.into_iter().flatten().collect();
        steps.dedup();
        let next = (!steps.is_empty()).then(|| steps.join("; "));
        Self {
            cause: causes.join("\n"),
            quoted_advice: next.clone(),
            next,
            status: FAILED,
        }
    }

    /// Creates a failure with exit status 2, for conflicting or missing arguments.
    pub fn usage(message: impl Display) -> Self {
        Self::new(message).with_status(USAGE)
    }

    /// Creates a failure with exit status 4, for a result that may be wrong because blocks were unavailable.
    pub fn incomplete(message: impl Display) -> Self {
        Self::new(message).with_status(INCOMPLETE)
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
            io::ErrorKind::FileTooLarge => failure.hint("check that this is the intended file"),
            _ => failure,
        }
    }

    #[must_use]
    pub fn with_status(self, status: u8) -> Self {
        Self { status, ..self }
    }

    /// Sets the next step, replacing an earlier hint. Advice from the message is more specific, and stays in front.
    #[must_use]
    pub fn hint(self, hint: impl Display) -> Self {
        let next = self.quoted_advice.clone();
        Self { next, ..self }.and_hint(hint)
    }

    /// Adds a next step after the existing ones.
    #[must_use]
    pub fn and_hint(self, hint: impl Display) -> Self {
        let next = Some(match &self.next {
            Some(next) => format!("{next}; {hint}"),
            None => hint.to_string(),
        });
        Self { next, ..self }
    }

    /// Puts the operation or the object that failed before the cause.
    #[must_use]
    pub fn context(self, context: impl Display) -> Self {
        let cause = format!("{context}: {}", self.cause);
        Self { cause, ..self }
    }

    /// Appends `more` to the cause.
    #[must_use]
    pub fn append(mut self, more: &str) -> Self {
        self.cause.push_str(more);
        self
    }

    /// The status that the program exits with.
    pub fn status(&self) -> u8 {
        self.status
    }

    pub fn next(&self) -> Option<&str> {
        self.next.as_deref()
    }

    /// Returns the object that `--json` prints.
    pub fn to_json(&self) -> serde_json::Value {
        serde_json::json!({"error": self.cause, "next": self.next, "status": self.status})
    }

    /// Whether there is no cause to print.
    pub fn is_silent(&self) -> bool {
        self.cause.is_empty()
    }

    /// Prints the cause and the next step to standard error. The output is text that begins with `prefix`, or a
    /// single-line JSON object if `--json` is set.
    pub fn report(&self, prefix: &str) -> ExitCode {
        if crate::output::is_json() {
            if !self.is_silent() || self.next.is_some() {
                note!("{}", escape::json(&self.to_json().to_string()));
            }
            return ExitCode::from(self.status);
        }
        if !self.is_silent() {
            note!("{prefix}: {}", escape::message(&self.cause));
        }
        if let Some(next) = &self.next {
            note!("  next: {}", escape::message(next));
        }
        ExitCode::from(self.status)
    }
}

/// Formats the original message, without hints. `{:#}` includes them, for a warning or a log line.
impl Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.cause)?;
        let next = if f.alternate() {
            &self.next
        } else {
            &self.quoted_advice
        };
        next.iter().try_for_each(|next| write!(f, "{NEXT}{next}"))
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

    #[test]
    fn advice_in_a_message_moves_to_the_field_next() {
        let failure = Failure::new("disk full; next: prune")
            .context("node1")
            .append(" (90 GB)");
        let expected = serde_json::json!({"error": "node1: disk full (90 GB)", "next": "prune", "status": 1});
        assert_eq!(failure.to_json(), expected);
        assert_eq!(Failure::new(&failure).to_json(), expected);
        let failure = Failure::new("a: full; next: prune\nb: full; next: prune\nc: down");
        assert_eq!(
            (failure.cause.as_str(), failure.next()),
            ("a: full\nb: full\nc: down", Some("prune"))
        );
    }

    #[test]
    fn hint_replaces_a_hint_but_not_the_advice_of_the_message() {
        let failure = Failure::new("disk full; next: prune")
            .hint("wait")
            .hint("ask")
            .and_hint("retry");
        assert_eq!(failure.next(), Some("prune; ask; retry"));
        assert_eq!(failure.to_string(), "disk full; next: prune");
        assert_eq!(format!("{failure:#}"), "disk full; next: prune; ask; retry");
    }
}
