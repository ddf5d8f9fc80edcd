//! A log entry with all the fields that a line can contain.

use std::borrow::Cow;
use std::fmt;

use jiff::Timestamp;
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Metadata};

use super::excerpt::truncate;
use super::names::LoggerNames;

/// Maximum length of a message or field, in case client text is logged without an [`Excerpt`](crate::Excerpt). Large
/// enough for the report from a node with 500 channels.
const VALUE_BYTES_MAX: usize = 64 << 10;

#[derive(Debug)]
pub(crate) struct Entry {
    pub(crate) time: Timestamp,
    /// Sequence number in this process, from 1.
    pub(crate) number: u64,
    metadata: &'static Metadata<'static>,
    names: LoggerNames,
    pub(crate) message: String,
    /// The field `function`.
    function: Option<String>,
    pub(crate) fields: Vec<(&'static str, Value)>,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Value {
    Text(String),
    /// The `Debug` output of a value.
    Shown(String),
    /// A number or a boolean.
    Literal(String),
}

impl Value {
    pub(crate) fn as_str(&self) -> &str {
        match self {
            Self::Text(text) | Self::Shown(text) | Self::Literal(text) => text,
        }
    }

    fn into_text(self) -> String {
        let (Self::Text(text) | Self::Shown(text) | Self::Literal(text)) = self;
        text
    }
}

impl Entry {
    /// Converts an event to an entry, leaving the time and sequence number unset.
    pub(crate) fn read(event: &Event<'_>, names: LoggerNames) -> Self {
        let mut entry = Self {
            time: Timestamp::UNIX_EPOCH,
            number: 0,
            metadata: event.metadata(),
            names,
            message: String::new(),
            function: None,
            fields: Vec::new(),
        };
        event.record(&mut entry);
        entry
    }

    pub(crate) fn level(&self) -> Level {
        *self.metadata.level()
    }

    pub(crate) fn logger(&self) -> Cow<'_, str> {
        self.names.logger(self.metadata.target())
    }

    /// Returns the event's `function` field, or the last segment of the module path if the field is not set. The field
    /// is set for messages that scripts match together with their function name.
    pub(crate) fn function(&self) -> &str {
        if let Some(function) = &self.function {
            return function;
        }
        let path = self.metadata.module_path();
        path.and_then(|path| path.rsplit("::").next()).unwrap_or("-")
    }

    /// File and line, with the file's folder: `server/mod.rs:208`.
    pub(crate) fn caller(&self) -> String {
        let file = self.metadata.file().unwrap_or("-");
        let short = match file.rmatch_indices('/').nth(1) {
            Some((slash, _)) => &file[slash + 1..],
            None => file,
        };
        format!("{short}:{}", self.metadata.line().unwrap_or(0))
    }

    fn record(&mut self, field: &Field, value: Value) {
        match field.name() {
            "message" => self.message = value.into_text(),
            "function" => self.function = Some(value.into_text()),
            name => self.fields.push((name, value)),
        }
    }
}

impl Visit for Entry {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.record(
            field,
            Value::Shown(truncate(format_args!("{value:?}"), VALUE_BYTES_MAX)),
        );
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.record(field, Value::Text(truncate(value, VALUE_BYTES_MAX)));
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.record(field, Value::Literal(value.to_string()));
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.record(field, Value::Literal(value.to_string()));
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.record(field, Value::Literal(value.to_string()));
    }

    fn record_f64(&mut self, field: &Field, value: f64) {
        let text = value.to_string();
        // JSON has no infinity and no NaN.
        let value = if value.is_finite() {
            Value::Literal(text)
        } else {
            Value::Shown(text)
        };
        self.record(field, value);
    }
}
