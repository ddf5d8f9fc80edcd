//! `FABRIC_LOGGING_FORMAT`: the format of log lines.
//!
//! | value | line |
//! |---|---|
//! | empty | [`CONSOLE`] |
//! | `json` | an object (`structured::json`) |
//! | `logfmt` | `key=value` throughout (`structured::logfmt`) |
//! | anything else | a format string (`pattern`) |

use super::entry::Entry;
use super::pattern::Pattern;
use super::structured;

pub const CONSOLE: &str = "%{color}%{time:2006-01-02 15:04:05.000 MST} %{id:04x} %{level:.4s}%{color:reset} \
                           [%{module}] %{color:bold}%{shortfunc}%{color:reset} -> %{message}";

/// The format of log lines.
#[derive(Clone, Debug)]
pub struct Format(Shape);

#[derive(Clone, Debug)]
enum Shape {
    /// A format string. Fields are appended to the line.
    Pattern(Pattern),
    Json,
    Logfmt,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FormatError {
    #[error("invalid logging format '{format}': invalid option '{option}' for {verb}: expected {expected}")]
    BadOption {
        format: String,
        verb: String,
        option: String,
        expected: &'static str,
    },
}

impl Format {
    /// Parses `text`. An empty string selects [`CONSOLE`]. If `has_color` is false, the colours in a format string are
    /// omitted.
    pub fn parse(text: &str, has_color: bool) -> Result<Self, FormatError> {
        Ok(Self(match text {
            "json" => Shape::Json,
            "logfmt" => Shape::Logfmt,
            "" => Shape::Pattern(Pattern::parse(CONSOLE, has_color)?),
            pattern => Shape::Pattern(Pattern::parse(pattern, has_color)?),
        }))
    }

    pub(crate) fn write(&self, entry: &Entry, line: &mut String) {
        match &self.0 {
            Shape::Pattern(pattern) => pattern.write(entry, line),
            Shape::Json => structured::json(entry, line),
            Shape::Logfmt => structured::logfmt(entry, line),
        }
        line.push('\n');
    }
}
