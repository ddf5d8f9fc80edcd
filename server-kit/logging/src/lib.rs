//! Logs to standard error in Fabric's format (`docs/spec/behaviour.md` §10.4).
//!
//! ```text
//! `tracing` event ─► Console: filter by the spec ─► number, time ─► Format ─► standard error
//!
//! 2026-11-21 01:37:22.702 UTC 0001 INFO [orderer.common.server] server -> Beginning to serve requests
//! ```
//!
//! | module | contents |
//! |---|---|
//! | [`spec`] | `FABRIC_LOGGING_SPEC`: the lowest level of each logger |
//! | [`names`] | logger names of a program's modules |
//! | [`format`](mod@format) | `FABRIC_LOGGING_FORMAT`: the format of lines |
//! | `pattern`, `layout` | format strings, and the time layouts in them |
//! | `structured` | JSON and logfmt |
//! | `entry` | a log entry |
//! | [`entries`] | entry counts by level |
//! | [`console`] | filters, numbers and writes entries |
//! | [`excerpt`] | truncates and escapes text from clients |
//! | [`limiter`] | rate limits for messages that repeat |
//!
//! Each line is written atomically, so that lines from different threads do not interleave. Colours are used only on a
//! terminal, and only if `NO_COLOR` is unset. Text from the network cannot forge lines or contain control codes.
//!
//! Out of scope: the application's logger names.

pub mod console;
pub mod entries;
mod entry;
pub mod excerpt;
pub mod format;
mod layout;
pub mod limiter;
pub mod names;
mod pattern;
pub mod spec;
mod structured;

use std::collections::BTreeMap;
use std::io::IsTerminal;
use std::sync::Arc;

use tracing_subscriber::layer::SubscriberExt;

use console::Console;
use entries::Entries;
use format::{Format, FormatError};
use spec::{Spec, SpecError};

pub use excerpt::Excerpt;
pub use names::LoggerNames;

#[derive(Debug, thiserror::Error)]
pub enum LoggingError {
    #[error(transparent)]
    Spec(#[from] SpecError),
    #[error(transparent)]
    Format(#[from] FormatError),
    /// The process has a logger already.
    #[error("logging is already initialized")]
    Twice,
}

/// The process-wide logger.
#[derive(Clone, Debug)]
pub struct Logging {
    console: Arc<Console>,
}

/// Starts logging to standard error, configured by `FABRIC_LOGGING_SPEC` and `FABRIC_LOGGING_FORMAT` in `environment`.
/// `names` are the application's logger names.
pub fn init(environment: &BTreeMap<String, String>, names: LoggerNames) -> Result<Logging, LoggingError> {
    let setting = |name: &str| environment.get(name).map_or("", String::as_str);
    let spec = Spec::parse(setting("FABRIC_LOGGING_SPEC"))?;
    let has_color = std::io::stderr().is_terminal() && setting("NO_COLOR").is_empty();
    let format = Format::parse(setting("FABRIC_LOGGING_FORMAT"), has_color)?;
    let console = Console::new(spec, format, Box::new(std::io::stderr())).with_names(names);
    let console = Arc::new(console);
    let subscriber = tracing_subscriber::registry().with(console::ConsoleLayer(Arc::clone(&console)));
    tracing::subscriber::set_global_default(subscriber).map_err(|_| LoggingError::Twice)?;
    Ok(Logging { console })
}

impl Logging {
    /// Returns the current spec in normalized form.
    pub fn spec(&self) -> String {
        self.console.spec().to_string()
    }

    /// Replaces the spec. On error, the current spec is kept.
    pub fn set_spec(&self, text: &str) -> Result<(), SpecError> {
        self.console.set_spec(Spec::parse(text)?);
        Ok(())
    }

    pub fn entries(&self) -> &Arc<Entries> {
        self.console.entries()
    }
}
