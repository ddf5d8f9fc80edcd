//! Fabric's format strings: text containing the verbs `%{name}` or `%{name:option}`.
//!
//! | verb | shows | option |
//! |---|---|---|
//! | `color` | the level's colour for the following text | `bold`, or `reset` to end the colour |
//! | `id` | the line's number | a Go number format without the percent sign: `04x` |
//! | `level` | `INFO` | a string format: `.4s`, `-5s` |
//! | `message` | the message | a string format |
//! | `module` | the logger | a string format |
//! | `shortfunc` | the event's `function` field, or the last part of the module path | a string format |
//! | `time` | the time | a Go time layout ([`layout`](mod@super::layout)) |
//!
//! As in Fabric, anything else is text, including an unknown verb. Each field of an entry is appended to the line as ` key=value`.

use std::fmt::Write as _;

use tracing::Level;

use super::entry::{Entry, Value};
use super::format::FormatError;
use super::layout::{self, Layout};

#[derive(Clone, Debug)]
pub(crate) struct Pattern {
    parts: Vec<FormatItem>,
    has_color: bool,
}

#[derive(Clone, Debug)]
enum FormatItem {
    Literal(String),
    Color,
    Bold,
    Reset,
    Id(Number),
    Level(Text),
    Message(Text),
    Module(Text),
    ShortFunc(Text),
    Time(Layout),
}

#[derive(Clone, Copy, Debug, Default)]
struct Width {
    least: usize,
    is_left: bool,
    has_zeros: bool,
}

#[derive(Clone, Copy, Debug)]
struct Number {
    width: Width,
    verb: char,
}

#[derive(Clone, Copy, Debug, Default)]
struct Text {
    width: Width,
    characters_max: Option<usize>,
    is_quoted: bool,
}

/// Maximum width or precision. Bounds the length of lines.
const WIDTH_MAX: usize = 256;

const NUMBERS: &str = "a Go number format, such as 04x";
const TEXTS: &str = "a Go string format, such as .4s or -5s";

impl Pattern {
    /// Parses a format string. Without `has_color`, its colours are left out.
    pub(crate) fn parse(text: &str, has_color: bool) -> Result<Self, FormatError> {
        let mut parts = Vec::new();
        let mut rest = text;
        while let Some((before, after)) = rest.split_once("%{") {
            parts.push(FormatItem::Literal(before.to_owned()));
            if let Some((inside, after)) = after.split_once('}')
                && let Some(item) = FormatItem::parse(text, inside)?
            {
                parts.push(item);
                rest = after;
            } else {
                parts.push(FormatItem::Literal("%{".to_owned()));
                rest = after;
            }
        }
        parts.push(FormatItem::Literal(rest.to_owned()));
        Ok(Self { parts, has_color })
    }

    /// Appends an entry, without a line break.
    pub(crate) fn write(&self, entry: &Entry, line: &mut String) {
        for part in &self.parts {
            self.write_part(part, entry, line);
        }
        for (name, value) in &entry.fields {
            // Writing to a String cannot fail.
            let _ = write!(line, " {name}={}", input::escape::message(&field(value)));
        }
    }

    fn write_part(&self, part: &FormatItem, entry: &Entry, line: &mut String) {
        match part {
            FormatItem::Literal(text) => line.push_str(text),
            FormatItem::Time(layout) => layout.write(entry.time, line),
            FormatItem::Id(number) => number.write(entry.number, line),
            FormatItem::Level(text) => text.write(level(entry.level()), line),
            FormatItem::Message(text) => text.write(&input::escape::message(&entry.message), line),
            FormatItem::Module(text) => text.write(&entry.logger(), line),
            FormatItem::ShortFunc(text) => text.write(entry.function(), line),
            FormatItem::Color | FormatItem::Bold | FormatItem::Reset if !self.has_color => {}
            FormatItem::Color => drop(write!(line, "\u{1b}[{}m", color(entry.level()))),
            FormatItem::Bold => drop(write!(line, "\u{1b}[{};1m", color(entry.level()))),
            FormatItem::Reset => line.push_str("\u{1b}[0m"),
        }
    }
}

impl FormatItem {
    /// Returns `None` for an unknown verb.
    fn parse(format: &str, inside: &str) -> Result<Option<Self>, FormatError> {
        let (verb, option) = match inside.split_once(':') {
            Some((verb, option)) => (verb, option),
            None => (inside, ""),
        };
        let bad = |expected| FormatError::BadOption {
            format: format.to_owned(),
            verb: verb.to_owned(),
            option: option.to_owned(),
            expected,
        };
        let number = || Number::parse(option).ok_or_else(|| bad(NUMBERS));
        let text = || Text::parse(option).ok_or_else(|| bad(TEXTS));
        Ok(Some(match (verb, option) {
            ("color", "") => Self::Color,
            ("color", "bold") => Self::Bold,
            ("color", "reset") => Self::Reset,
            ("color", _) => return Err(bad("bold or reset")),
            ("id", _) => Self::Id(number()?),
            ("level", _) => Self::Level(text()?),
            ("message", _) => Self::Message(text()?),
            ("module", _) => Self::Module(text()?),
            ("shortfunc", _) => Self::ShortFunc(text()?),
            ("time", "") => Self::Time(Layout::parse(layout::DEFAULT)),
            ("time", layout) => Self::Time(Layout::parse(layout)),
            _ => return Ok(None),
        }))
    }
}

impl Width {
    /// Parses flags and width at the start of a format.
    fn parse(format: &str) -> Option<(Self, &str)> {
        let after_flags = format.trim_start_matches(['-', '0']);
        let flags = &format[..format.len() - after_flags.len()];
        let (least, rest) = digits(after_flags)?;
        let width = Self {
            least: least.unwrap_or(0),
            is_left: flags.contains('-'),
            has_zeros: flags.contains('0'),
        };
        Some((width, rest))
    }

    fn write(self, text: &str, line: &mut String) {
        let missing = self.least.saturating_sub(text.chars().count());
        let padding = |with: &str| with.repeat(missing);
        match (self.is_left, self.has_zeros) {
            (true, _) => *line += &(text.to_owned() + &padding(" ")),
            (false, true) => *line += &(padding("0") + text),
            (false, false) => *line += &(padding(" ") + text),
        }
    }
}

/// Parses a number at the start of `text`. Returns `None` if the number is too large.
fn digits(text: &str) -> Option<(Option<usize>, &str)> {
    let rest = text.trim_start_matches(|c: char| c.is_ascii_digit());
    let digits = &text[..text.len() - rest.len()];
    if digits.is_empty() {
        return Some((None, rest));
    }
    let number = digits.parse().ok().filter(|number| *number <= WIDTH_MAX)?;
    Some((Some(number), rest))
}

impl Number {
    fn parse(format: &str) -> Option<Self> {
        if format.is_empty() {
            return Self::parse("d");
        }
        let (width, verb) = Width::parse(format)?;
        let verb = Some(verb).filter(|verb| matches!(*verb, "d" | "v" | "x" | "X" | "o" | "b"))?;
        Some(Self {
            width,
            verb: verb.chars().next()?,
        })
    }

    fn write(self, number: u64, line: &mut String) {
        let text = match self.verb {
            'x' => format!("{number:x}"),
            'X' => format!("{number:X}"),
            'o' => format!("{number:o}"),
            'b' => format!("{number:b}"),
            _ => number.to_string(),
        };
        self.width.write(&text, line);
    }
}

impl Text {
    fn parse(format: &str) -> Option<Self> {
        if format.is_empty() {
            return Some(Self::default());
        }
        let (width, rest) = Width::parse(format)?;
        let (characters_max, verb) = match rest.strip_prefix('.') {
            Some(rest) => {
                let (precision, verb) = digits(rest)?;
                (Some(precision.unwrap_or(0)), verb)
            }
            None => (None, rest),
        };
        matches!(verb, "s" | "v" | "q").then_some(Self {
            width,
            characters_max,
            is_quoted: verb == "q",
        })
    }

    fn write(self, text: &str, line: &mut String) {
        let end = self
            .characters_max
            .and_then(|count| text.char_indices().nth(count));
        let text = end.map_or(text, |(end, _)| &text[..end]);
        if self.is_quoted {
            self.width.write(&format!("{text:?}"), line);
        } else if self.width.least == 0 {
            line.push_str(text);
        } else {
            self.width.write(text, line);
        }
    }
}

/// Returns the upper-case level name. Fabric's payload level is below debug.
fn level(level: Level) -> &'static str {
    match level {
        Level::ERROR => "ERROR",
        Level::WARN => "WARN",
        Level::INFO => "INFO",
        Level::DEBUG => "DEBUG",
        Level::TRACE => "PAYLOAD",
    }
}

/// The ANSI code of the colour.
fn color(level: Level) -> u8 {
    match level {
        Level::ERROR => 31,
        Level::WARN => 33,
        Level::INFO => 34,
        Level::DEBUG => 36,
        Level::TRACE => 35,
    }
}

/// Quotes text that contains spaces.
fn field(value: &Value) -> std::borrow::Cow<'_, str> {
    match value {
        Value::Text(text) if text.is_empty() || text.contains([' ', '"', '=']) => format!("{text:?}").into(),
        other => other.as_str().into(),
    }
}
