//! Flattens YAML to settings with paths and line numbers.

use std::collections::BTreeMap;
use std::path::Path;

use yaml::{Entry, Map, Node, Value, YamlError, YamlFault};

use crate::SettingsError;

/// Maximum nesting depth; real files need about five.
const DEPTH_MAX: usize = 16;

pub(crate) const NO_TEXTS: &str = "expected all list elements to be strings";

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Setting {
    pub(crate) path: String,
    /// The 1-based line number of the key.
    pub(crate) line: usize,
    pub(crate) raw: Raw,
    /// Whether the value is missing or `null`, and not only empty.
    pub(crate) is_null: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Raw {
    /// No value, `null`, `~`, `""` or `{}`. Treated as if the key were missing.
    Empty,
    Text(String),
    List(Vec<String>),
    /// A list of string maps, with lower-case keys.
    Records(Vec<BTreeMap<String, String>>),
    /// A map; its entries follow as separate settings.
    Section,
    /// The settings nested under a `Map` key, which is written as a section in the file.
    Parts(Vec<Setting>),
    /// A value that no key accepts, such as a list of lists.
    Odd(&'static str),
}

/// Returns all settings in `text`, with parents before their children.
pub(crate) fn settings(file: &Path, text: &str) -> Result<Vec<Setting>, SettingsError> {
    let broken = |line: usize, what: String| SettingsError::Yaml {
        file: file.to_owned(),
        line,
        what,
    };
    let document =
        yaml::parse(file, text).map_err(|error| broken(error.line.unwrap_or(1), what_is_broken(&error)))?;
    if let Some(line) = document.second_document() {
        return Err(broken(line, "unexpected second YAML document".to_owned()));
    }
    let mut found = Vec::new();
    if let Some(root) = document.root() {
        match &root.node().value {
            value if is_empty(value) => {}
            Value::Map(map) => walk("", map, 0, &mut found),
            _ => {
                let what = "expected a mapping of sections at the top level of the file";
                return Err(broken(root.line(), what.to_owned()));
            }
        }
    }
    Ok(found)
}

fn what_is_broken(error: &YamlError) -> String {
    match &error.fault {
        YamlFault::Syntax(what) => what.clone(),
        fault if error.path.is_empty() => fault.to_string(),
        fault => format!("{}: {fault}", error.path),
    }
}

fn walk(prefix: &str, map: &Map, depth: usize, found: &mut Vec<Setting>) {
    for Entry { key, line, value } in &map.entries {
        let path = if prefix.is_empty() {
            key.clone()
        } else {
            format!("{prefix}.{key}")
        };
        let raw = if depth == DEPTH_MAX {
            Raw::Odd("the settings are nested too deeply")
        } else {
            raw(&value.value)
        };
        let is_section = raw == Raw::Section;
        found.push(Setting {
            path: path.clone(),
            line: *line,
            raw,
            is_null: value.is_null(),
        });
        if let Value::Map(below) = &value.value
            && is_section
        {
            walk(&path, below, depth + 1, found);
        }
    }
}

fn raw(value: &Value) -> Raw {
    match value {
        value if is_empty(value) => Raw::Empty,
        Value::Scalar(scalar) => Raw::Text(scalar.text.trim_ascii().to_owned()),
        Value::Map(_) => Raw::Section,
        Value::List(elements) => {
            let texts: Option<Vec<String>> = elements.iter().map(text).collect();
            let records = || {
                elements
                    .iter()
                    .map(record)
                    .collect::<Option<_>>()
                    .map(Raw::Records)
            };
            texts
                .map(Raw::List)
                .or_else(records)
                .unwrap_or(Raw::Odd(NO_TEXTS))
        }
    }
}

fn record(node: &Node) -> Option<BTreeMap<String, String>> {
    let Value::Map(map) = &node.value else {
        return None;
    };
    let field = |entry: &Entry| Some((entry.key.to_lowercase(), text(&entry.value)?));
    map.entries.iter().map(field).collect()
}

fn text(node: &Node) -> Option<String> {
    match &node.value {
        Value::Scalar(scalar) => Some(scalar.text.clone()),
        Value::List(_) | Value::Map(_) => None,
    }
}

/// Whether the value is missing, null or empty.
fn is_empty(value: &Value) -> bool {
    match value {
        Value::Scalar(scalar) => scalar.text.trim_ascii().is_empty() || scalar.is_null(),
        Value::List(elements) => elements.is_empty(),
        Value::Map(map) => map.entries.is_empty(),
    }
}
