//! Machine-readable log lines: JSON and logfmt, with Fabric's field names.
//!
//! ```text
//! {"level":"info","ts":1795226516.2479694,"name":"orderer.common.server","caller":"server/mod.rs:208","msg":"..."}
//! ts=1795226516.2479694 level=info name=orderer.common.server caller=server/mod.rs:208 msg="..."
//! ```
//!
//! The fields of an entry follow under their own names: `"channel":"ch1","node":1`.

use std::fmt::Write as _;

use tracing::Level;

use super::entry::{Entry, Value};

/// Appends the entry as JSON.
pub(crate) fn json(entry: &Entry, line: &mut String) {
    let (level, seconds) = (level(entry.level()), seconds(entry));
    // Writing to a String cannot fail.
    let _ = write!(line, "{{\"level\":\"{level}\",\"ts\":{seconds}");
    let text = |value: &str| serde_json::Value::from(value).to_string();
    for (name, value) in [
        ("name", entry.logger().as_ref()),
        ("caller", &entry.caller()),
        ("msg", &entry.message),
    ] {
        let _ = write!(line, ",\"{name}\":{}", text(value));
    }
    for (name, value) in &entry.fields {
        let shown = match value {
            Value::Literal(literal) => literal.clone(),
            Value::Text(value) | Value::Shown(value) => text(value),
        };
        let _ = write!(line, ",{}:{shown}", text(name));
    }
    line.push('}');
}

/// Appends the entry as logfmt.
pub(crate) fn logfmt(entry: &Entry, line: &mut String) {
    let (level, seconds) = (level(entry.level()), seconds(entry));
    // Writing to a String cannot fail.
    let _ = write!(line, "ts={seconds} level={level}");
    let (logger, caller) = (entry.logger(), entry.caller());
    let fixed = [
        ("name", logger.as_ref()),
        ("caller", &caller),
        ("msg", &entry.message),
    ];
    let fields = entry.fields.iter().map(|(name, value)| (*name, value.as_str()));
    for (name, value) in fixed.into_iter().chain(fields) {
        let _ = write!(line, " {name}={}", quoted(value));
    }
}

/// Seconds since 1970.
#[expect(
    clippy::cast_precision_loss,
    reason = "an f64 timestamp still has a resolution of about 100 ns"
)]
fn seconds(entry: &Entry) -> f64 {
    entry.time.as_nanosecond() as f64 / 1e9
}

/// The name of a level in logging specs.
fn level(level: Level) -> &'static str {
    match level {
        Level::ERROR => "error",
        Level::WARN => "warn",
        Level::INFO => "info",
        Level::DEBUG => "debug",
        Level::TRACE => "payload",
    }
}

/// Quotes values that contain spaces or special characters.
fn quoted(value: &str) -> String {
    let is_plain = |c: char| !c.is_whitespace() && !c.is_control() && !matches!(c, '"' | '=' | '\\');
    if !value.is_empty() && value.chars().all(is_plain) {
        value.to_owned()
    } else {
        serde_json::Value::from(value).to_string()
    }
}
