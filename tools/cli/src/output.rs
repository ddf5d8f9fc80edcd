//! Prints results to standard output. If the reader closes the pipe, as `head` does, the command exits with status 0.
//!
//! Any text may quote another member, so every function except [`bytes`] escapes control characters.

use std::fmt::Display;
use std::io::{self, Write as _};
use std::sync::atomic::{AtomicBool, Ordering};

use input::escape;
use serde::Serialize;

use crate::{Failure, table};

static IS_JSON: AtomicBool = AtomicBool::new(false);

pub(crate) fn set_json(is_json: bool) {
    IS_JSON.store(is_json, Ordering::Relaxed);
}

/// Whether the command line has `--json`.
pub fn is_json() -> bool {
    IS_JSON.load(Ordering::Relaxed)
}

/// Prints a result: `value` with `--json`, and otherwise `text`.
pub fn result(text: impl Display, value: &impl Serialize) -> Result<(), Failure> {
    if is_json() { json(value) } else { lines(text) }
}

/// Prints one line of a command that reports in several steps. With `--json`, the line goes to standard error, and the
/// command ends with a [`summary`].
pub fn step(text: impl Display) -> Result<(), Failure> {
    if is_json() {
        note(text);
        return Ok(());
    }
    lines(text)
}

/// Prints `value` only with `--json`.
pub fn summary(value: &impl Serialize) -> Result<(), Failure> {
    if is_json() { json(value) } else { Ok(()) }
}

/// Prints the result of the command `version`, with the same JSON key as `orderer version`.
pub fn version(program: &str, version: &str) -> Result<(), Failure> {
    result(
        format_args!("{program} {version}"),
        &serde_json::json!({"Version": version}),
    )
}

/// Prints `text` as exactly one line.
pub fn line(text: impl Display) -> Result<(), Failure> {
    lines(escape::line(&text.to_string()))
}

/// Prints `text`, which may have several lines, and ends the last line.
pub fn lines(text: impl Display) -> Result<(), Failure> {
    self::text(format_args!("{text}\n"))
}

/// Like [`lines`], for text that ends with a line feed.
pub fn text(text: impl Display) -> Result<(), Failure> {
    bytes(escape::lines(&text.to_string()).as_bytes())
}

/// Prints one JSON value on one line.
pub fn json(value: &impl Serialize) -> Result<(), Failure> {
    lines(escape::json(&serde_json::to_string(value)?))
}

/// Prints JSON that is already formatted.
pub fn json_text(json: &str) -> Result<(), Failure> {
    bytes(escape::json(json).as_bytes())
}

/// Prints rows below their heading, in columns.
pub fn table<const N: usize>(heading: [&str; N], rows: &[[String; N]]) -> Result<(), Failure> {
    text(table::plain(heading, rows))
}

/// Writes `content` unchanged: data, or text that was escaped before it was coloured.
pub fn bytes(content: &[u8]) -> Result<(), Failure> {
    let mut stdout = io::stdout().lock();
    let written = stdout.write_all(content).and_then(|()| stdout.flush());
    written.map_err(|error| match error.kind() {
        io::ErrorKind::BrokenPipe => Failure::silent().with_status(0),
        _ => Failure::new(format!("cannot write to standard output: {error}")),
    })
}

/// Prints warnings to standard error.
pub fn warn(warnings: &[String]) {
    for warning in warnings {
        note(format_args!("warning: {}", escape::message(warning)));
    }
}

/// Prints `text` to standard error, and ends the last line.
pub fn note(text: impl Display) {
    eprintln!("{}", escape::lines(&text.to_string()));
}

/// Like `eprintln!`, but escapes control characters.
#[macro_export]
macro_rules! note {
    ($($argument:tt)+) => {
        $crate::output::note(format_args!($($argument)+))
    };
}

/// Returns the count with its noun, such as `1 node` or `2 nodes`.
pub fn counted(count: impl std::fmt::Display, noun: &str) -> String {
    let count = count.to_string();
    format!("{count} {noun}{}", if count == "1" { "" } else { "s" })
}
