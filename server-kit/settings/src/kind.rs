//! Parses strings into typed values.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use protos::duration::GoDuration;

use crate::file::{self, Raw, Setting};
use crate::table::Kind;

pub(crate) const NO_MAP: &str = "expected a map of names to settings, such as {name: {setting: value}}";

pub(crate) const NO_RECORDS: &str = "expected a list of maps, such as [{name: value}]";

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Value {
    Text(String),
    Flag(bool),
    Number(u64),
    Decimal(f64),
    Duration(Duration),
    List(Vec<String>),
    /// Names are in lower case.
    Records(Vec<BTreeMap<String, String>>),
    /// Keys are paths in lower case.
    Map(BTreeMap<String, String>),
}

/// Parses `text`. The error describes the expected form, without naming the key.
pub(crate) fn parse(kind: Kind, text: &str) -> Result<Value, String> {
    match kind {
        Kind::Text | Kind::Secret | Kind::Path(_) => Ok(Value::Text(text.to_owned())),
        Kind::Choice(choices) => choice(choices, text),
        Kind::Flag => flag(text).map(Value::Flag),
        Kind::Port => port(text).map(Value::Number),
        Kind::Count => count(text).map(Value::Number),
        Kind::Size => size(text).map(Value::Number),
        Kind::DiskSize => bytes(text).map(Value::Number).ok_or_else(|| {
            format!("'{text}' is not a valid number of bytes; expected a value such as 100 MB or 2 GB")
        }),
        Kind::Decimal => decimal(text).map(Value::Decimal),
        Kind::Duration => duration(text).map(Value::Duration),
        Kind::Paths(_) | Kind::Texts => Ok(Value::List(list(text))),
        Kind::Records => records(text).map(Value::Records),
        Kind::Map => map(text).map(Value::Map),
    }
}

fn records(text: &str) -> Result<Vec<BTreeMap<String, String>>, String> {
    let settings = yaml(&format!("list: {text}"), NO_RECORDS)?;
    match settings.into_iter().next().map(|setting| setting.raw) {
        Some(Raw::Records(records)) => Ok(records),
        Some(Raw::Empty) => Ok(Vec::new()),
        _ => Err(NO_RECORDS.to_owned()),
    }
}

fn map(text: &str) -> Result<BTreeMap<String, String>, String> {
    texts(yaml(text, NO_MAP)?)
}

/// Parses a value that is itself YAML. The error is `expected`, and any lookalike that may have caused it.
fn yaml(text: &str, expected: &str) -> Result<Vec<Setting>, String> {
    file::settings(Path::new(""), text).map_err(|_| {
        match text.split([' ', '[', '{']).find_map(input::lookalike::find) {
            Some(found) => format!("{expected}; the value contains {found}"),
            None => expected.to_owned(),
        }
    })
}

/// Returns the values by lower-case path. List elements are joined with commas.
pub(crate) fn texts(parts: Vec<Setting>) -> Result<BTreeMap<String, String>, String> {
    let mut texts = BTreeMap::new();
    for Setting { path, raw, .. } in parts {
        let text = match raw {
            Raw::Section | Raw::Parts(_) => continue,
            Raw::Empty => String::new(),
            Raw::Text(text) => text,
            Raw::List(elements) => elements.join(", "),
            Raw::Records(_) => return Err(format!("{path}: {}", file::NO_TEXTS)),
            Raw::Odd(what) => return Err(format!("{path}: {what}")),
        };
        let path = path.to_lowercase();
        if texts.contains_key(&path) {
            return Err(format!("{path} is set twice"));
        }
        texts.insert(path, text);
    }
    Ok(texts)
}

fn choice(choices: &'static [&'static str], text: &str) -> Result<Value, String> {
    choices
        .iter()
        .find(|choice| choice.eq_ignore_ascii_case(text))
        .map(|choice| Value::Text((*choice).to_owned()))
        .ok_or_else(|| format!("'{text}' is not one of {}", choices.join(", ")))
}

/// Parses a boolean, accepting the same spellings as Go's `strconv.ParseBool`.
fn flag(text: &str) -> Result<bool, String> {
    match text {
        "1" | "t" | "T" | "true" | "True" | "TRUE" => Ok(true),
        "0" | "f" | "F" | "false" | "False" | "FALSE" => Ok(false),
        _ => Err(format!("'{text}' is not a valid boolean; expected true or false")),
    }
}

fn port(text: &str) -> Result<u64, String> {
    let port: Result<u16, _> = text.parse();
    port.map(u64::from)
        .map_err(|_| format!("'{text}' is not a valid port number (0 to 65535)"))
}

fn count(text: &str) -> Result<u64, String> {
    text.parse()
        .map_err(|_| format!("'{text}' is not a whole number"))
}

fn decimal(text: &str) -> Result<f64, String> {
    let number: Option<f64> = text.parse().ok();
    number
        .filter(|number| number.is_finite() && *number >= 0.0)
        .ok_or_else(|| format!("'{text}' is not a number"))
}

/// Like [`bytes`], but limited to less than 4 GiB.
fn size(text: &str) -> Result<u64, String> {
    bytes(text)
        .filter(|bytes| u32::try_from(*bytes).is_ok())
        .ok_or_else(|| {
            format!("'{text}' is not a valid size; expected a value below 4 GiB, such as 65536, 64k or 1 MB")
        })
}

/// Parses a byte size such as `65536`, `64k`, `1 MB` or `2g`. The units are powers of 1024.
fn bytes(text: &str) -> Option<u64> {
    let digits = text.trim_end_matches(|c: char| !c.is_ascii_digit());
    let unit = text[digits.len()..].trim().to_ascii_lowercase();
    let factor: Option<u64> = match unit.as_str() {
        "" => Some(1),
        "k" | "kb" => Some(1 << 10),
        "m" | "mb" => Some(1 << 20),
        "g" | "gb" => Some(1 << 30),
        "t" | "tb" => Some(1 << 40),
        _ => None,
    };
    let number: Option<u64> = digits.parse().ok();
    let (number, factor) = number.zip(factor)?;
    number.checked_mul(factor)
}

/// Parses a list such as `[a, b]`, or a single element without brackets.
fn list(text: &str) -> Vec<String> {
    let inner = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
    let elements: Vec<&str> = inner.map_or_else(|| vec![text], |inner| inner.split(',').collect());
    elements
        .into_iter()
        .map(|element| element.trim_ascii().trim_matches(['"', '\'']).to_owned())
        .filter(|element| !element.is_empty())
        .collect()
}

/// Parses a Go duration without a sign, such as `5s`, `1m0s`, `2h45m`, `1.5s` or `642ms`. `0` needs no unit.
fn duration(text: &str) -> Result<Duration, String> {
    let parsed = text.parse().ok().filter(|_| !text.starts_with(['+', '-']));
    parsed.and_then(GoDuration::to_std).ok_or_else(|| {
        format!("'{text}' is not a valid duration; expected a value such as 5s, 642ms, 1m30s or 2h")
    })
}

/// Formats `duration` as Go does, for example `0s`, `642ms`, `5s`, `1m0s` or `2h0m0s`.
pub fn go_duration(duration: Duration) -> String {
    GoDuration::from_std(duration).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_read_and_printed_as_go_does() {
        for (text, millis, printed) in [
            ("5s", 5_000, "5s"),
            ("1m0s", 60_000, "1m0s"),
            ("15m0s", 900_000, "15m0s"),
            ("2h0m0s", 7_200_000, "2h0m0s"),
            ("7200s", 7_200_000, "2h0m0s"),
            ("642ms", 642, "642ms"),
            ("1.5s", 1_500, "1.5s"),
            (".5m", 30_000, "30s"),
            ("0", 0, "0s"),
            ("1h1ms", 3_600_001, "1h0m0.001s"),
        ] {
            let parsed = duration(text).expect(text);
            assert_eq!(parsed, Duration::from_millis(millis), "{text}");
            assert_eq!(go_duration(parsed), printed, "{text}");
        }
        assert_eq!(go_duration(Duration::from_nanos(1_500)), "1.5µs");
    }

    #[test]
    fn durations_without_unit_or_with_a_sign_are_refused() {
        for text in [
            "",
            "5",
            "-5s",
            "5 s",
            "s",
            ".s",
            "5x",
            "1s2",
            "99999999999h",
            "1..5s",
        ] {
            assert!(duration(text).is_err(), "{text}");
        }
    }

    #[test]
    fn sizes_are_powers_of_1024_in_any_spelling() {
        for (text, bytes) in [
            ("0", 0),
            ("65536", 65_536),
            ("64k", 65_536),
            ("1 MB", 1 << 20),
            ("1mb", 1 << 20),
            ("2g", 1 << 31),
        ] {
            assert_eq!(size(text), Ok(bytes), "{text}");
        }
        for text in ["", "MB", "1 TB", "-1", "4g", "1.5m", "99999999999999999999"] {
            assert!(size(text).is_err(), "{text}");
        }
    }

    #[test]
    fn disk_size_may_exceed_other_size_limit() {
        for (text, bytes) in [("100 MB", 100 << 20), ("20 GB", 20 << 30), ("1 TB", 1 << 40)] {
            assert_eq!(parse(Kind::DiskSize, text), Ok(Value::Number(bytes)), "{text}");
        }
        for text in ["", "much", "-1", "99999999 TB"] {
            assert!(parse(Kind::DiskSize, text).is_err(), "{text}");
        }
    }

    #[test]
    fn list_is_bracketed_or_single_element() {
        assert_eq!(list("[a, b]"), ["a", "b"]);
        assert_eq!(list("[ \"a b\" ]"), ["a b"]);
        assert_eq!(list("a"), ["a"]);
        assert!(list("[]").is_empty());
    }
}
