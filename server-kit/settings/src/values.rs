//! The resolved values for all keys in a table.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::Effective;
use crate::error::Origin;
use crate::kind::{Value, go_duration};
use crate::resolve::default_of;
use crate::table::{Effect, Key, Kind, Table};

/// The values of all keys.
#[derive(Debug)]
pub struct Values {
    pub(crate) table: &'static Table,
    pub(crate) folder: PathBuf,
    pub(crate) by_path: BTreeMap<&'static str, ResolvedSetting>,
    /// Unknown keys in open sections, with their original spelling.
    pub(crate) unknown_accepted: Vec<String>,
    /// Variables that match no key, each with a suggested name.
    pub(crate) idle_variables: Vec<String>,
    /// Variables whose value is in quotes.
    pub(crate) quoted_variables: Vec<String>,
}

#[derive(Debug)]
pub(crate) struct ResolvedSetting {
    pub(crate) key: &'static Key,
    /// `None` if the key is absent and has no default.
    pub(crate) value: Option<Value>,
    pub(crate) origin: Origin,
}

impl Values {
    /// Returns the settings file's directory, against which relative paths are resolved.
    pub fn folder(&self) -> &Path {
        &self.folder
    }

    /// Returns the value of a text, choice or path key, or an empty string if the key is absent.
    pub fn text(&self, path: &str) -> &str {
        match self.value(path) {
            Some(Value::Text(text)) => text,
            _ => "",
        }
    }

    /// Returns the value of a list key, or an empty slice if the key is absent.
    pub fn list(&self, path: &str) -> &[String] {
        match self.value(path) {
            Some(Value::List(elements)) => elements,
            _ => &[],
        }
    }

    /// Returns the maps of a records key, with lower-case names. The slice is empty if the key is absent.
    pub fn records(&self, path: &str) -> &[BTreeMap<String, String>] {
        match self.value(path) {
            Some(Value::Records(records)) => records,
            _ => &[],
        }
    }

    /// Returns the entries of a map key, with lower-case names. Empty if the key is absent.
    pub fn map(&self, path: &str) -> impl Iterator<Item = (&str, &str)> {
        let texts = match self.value(path) {
            Some(Value::Map(texts)) => Some(texts),
            _ => None,
        };
        let texts = texts.into_iter().flatten();
        texts.map(|(name, text)| (name.as_str(), text.as_str()))
    }

    /// Returns the value of a flag, or false if the key is absent.
    pub fn flag(&self, path: &str) -> bool {
        matches!(self.value(path), Some(Value::Flag(true)))
    }

    /// Returns the value of a numeric key, or 0 if the key is absent.
    pub fn number(&self, path: &str) -> u64 {
        match self.value(path) {
            Some(Value::Number(number)) => *number,
            _ => 0,
        }
    }

    /// Returns the value of a duration key, or zero if the key is absent.
    pub fn duration(&self, path: &str) -> Duration {
        match self.value(path) {
            Some(Value::Duration(duration)) => *duration,
            _ => Duration::ZERO,
        }
    }

    /// Returns the value of a duration key, or `None` if the key is absent.
    pub fn duration_if_set(&self, path: &str) -> Option<Duration> {
        match self.value(path) {
            Some(Value::Duration(duration)) => Some(*duration),
            _ => None,
        }
    }

    /// Whether the key has a non-empty string or a non-zero number.
    pub fn is_set(&self, path: &str) -> bool {
        !self.text(path).is_empty() || self.number(path) != 0
    }

    /// Returns the value of a decimal key, or 0 if the key is absent.
    pub fn decimal(&self, path: &str) -> f64 {
        match self.value(path) {
            Some(Value::Decimal(number)) => *number,
            _ => 0.0,
        }
    }

    /// Where the value of `path` came from.
    pub fn origin(&self, path: &str) -> Origin {
        self.by_path
            .get(path)
            .map_or(Origin::Default, |resolved| resolved.origin.clone())
    }

    fn value(&self, path: &str) -> Option<&Value> {
        debug_assert!(
            self.table.find(path).is_some(),
            "{path} is not in the table of keys"
        );
        self.by_path.get(path)?.value.as_ref()
    }

    /// Returns the keys that are set for unsupported features, each with the reason.
    pub(crate) fn unsupported(&self) -> Vec<(&'static str, &'static str)> {
        let set = |resolved: &ResolvedSetting| match resolved.key.effect {
            Effect::Unsupported(why) if resolved.differs() => Some((resolved.key.path, why)),
            _ => None,
        };
        self.in_table_order().filter_map(set).collect()
    }

    /// Returns all keys that have an effect, plus any other keys that are set.
    pub fn effective(&self) -> Vec<Effective> {
        self.in_table_order()
            .filter(|resolved| resolved.key.effect == Effect::Full || resolved.differs())
            .map(ResolvedSetting::effective)
            .collect()
    }

    fn in_table_order(&self) -> impl Iterator<Item = &ResolvedSetting> {
        let keys = self.table.keys.iter();
        keys.filter_map(|key| self.by_path.get(key.path))
    }
}

impl ResolvedSetting {
    fn differs(&self) -> bool {
        self.origin != Origin::Default && self.value != default_of(self.key, Path::new(""))
    }

    fn effective(&self) -> Effective {
        let value = match (&self.value, self.key.kind) {
            (Some(_), Kind::Secret) => "(secret)".to_owned(),
            (Some(Value::Number(bytes)), Kind::DiskSize) => shown_bytes(*bytes),
            (Some(value), _) => shown(value),
            (None, Kind::Paths(_) | Kind::Texts | Kind::Records) => "[]".to_owned(),
            (None, Kind::Map) => "{}".to_owned(),
            (None, _) => "\"\"".to_owned(),
        };
        Effective {
            key: self.key.path,
            value,
            origin: self.origin.clone(),
        }
    }
}

/// Formats a byte size in the largest unit that gives a whole number, such as `100 MB`.
pub fn shown_bytes(bytes: u64) -> String {
    const UNITS: [(&str, u64); 4] = [("TB", 1 << 40), ("GB", 1 << 30), ("MB", 1 << 20), ("KB", 1 << 10)];
    let whole = |(_, unit): &&(&str, u64)| bytes >= *unit && bytes.is_multiple_of(*unit);
    match UNITS.iter().find(whole) {
        Some((name, unit)) => format!("{} {name}", bytes / unit),
        None => bytes.to_string(),
    }
}

fn shown(value: &Value) -> String {
    match value {
        Value::Text(text) => format!("{text:?}"),
        Value::Flag(flag) => flag.to_string(),
        Value::Number(number) => number.to_string(),
        Value::Decimal(number) => number.to_string(),
        Value::Duration(duration) => go_duration(*duration),
        Value::List(elements) => format!("[{}]", elements.join(", ")),
        Value::Records(records) => {
            let records: Vec<_> = records.iter().map(|record| format!("{record:?}")).collect();
            format!("[{}]", records.join(", "))
        }
        // The values may contain secrets.
        Value::Map(texts) => {
            let names: Vec<_> = texts.keys().map(String::as_str).collect();
            format!("{{{}}}", names.join(", "))
        }
    }
}
