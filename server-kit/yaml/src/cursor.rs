//! Access to the nodes of a document, with errors that include the line and path.

use std::fmt::Display;
use std::path::Path;

use crate::{Entry, Map, Node, Scalar, Value, YamlError, YamlFault};

static NO_ENTRIES: Map = Map { entries: Vec::new() };

/// A node with file, line and path, for error messages.
///
/// A null counts as an empty map and as an empty list.
#[derive(Clone, Debug)]
pub struct Cursor<'a> {
    file: &'a Path,
    path: String,
    node: &'a Node,
}

impl<'a> Cursor<'a> {
    pub(super) fn root(file: &'a Path, node: &'a Node) -> Self {
        Self {
            file,
            path: String::new(),
            node,
        }
    }

    pub fn node(&self) -> &'a Node {
        self.node
    }

    /// Returns the path to this node, such as `PeerOrgs[0].Template.Count`. The root's path is empty.
    pub fn path(&self) -> &str {
        &self.path
    }

    /// Returns the 1-based line number.
    pub fn line(&self) -> usize {
        self.node.line
    }

    pub fn is_null(&self) -> bool {
        self.node.is_null()
    }

    /// Creates an error located at this node.
    pub fn wrong(&self, what: impl Display) -> YamlError {
        self.fault(YamlFault::Value(what.to_string()))
    }

    fn fault(&self, fault: YamlFault) -> YamlError {
        YamlError {
            file: self.file.to_owned(),
            line: Some(self.node.line),
            path: self.path.clone(),
            fault,
        }
    }

    pub fn map(&self) -> Result<&'a Map, YamlError> {
        match &self.node.value {
            Value::Map(map) => Ok(map),
            _ if self.is_null() => Ok(&NO_ENTRIES),
            other => Err(self.wrong(format!("should be a map, not {}", form(other)))),
        }
    }

    /// Returns the value of this key, matched case-sensitively, or `None` if the value is missing or null.
    pub fn get(&self, key: &str) -> Result<Option<Self>, YamlError> {
        let entry = self.map()?.get(key);
        Ok(entry
            .map(|entry| self.below(entry))
            .filter(|cursor| !cursor.is_null()))
    }

    /// Returns the value of this key, matched case-insensitively, or `None` if the value is missing or null.
    ///
    /// # Errors
    /// Also fails if the map contains the key twice with different capitalization.
    pub fn get_any_case(&self, key: &str) -> Result<Option<Self>, YamlError> {
        let is_it = |entry: &&Entry| entry.key.eq_ignore_ascii_case(key);
        let mut found = self.map()?.entries.iter().filter(is_it);
        let first = found.next();
        if let (Some(first), Some(second)) = (first, found.next()) {
            let mut error = self.below(second).fault(YamlFault::OtherSpelling {
                other: first.key.clone(),
                first_line: first.line,
            });
            error.line = Some(second.line);
            return Err(error);
        }
        Ok(first
            .map(|entry| self.below(entry))
            .filter(|cursor| !cursor.is_null()))
    }

    /// All keys with their values, including nulls, in file order.
    pub fn entries(&self) -> Result<Vec<(&'a str, Self)>, YamlError> {
        let entries = &self.map()?.entries;
        Ok(entries
            .iter()
            .map(|entry| (entry.key.as_str(), self.below(entry)))
            .collect())
    }

    /// All elements of a list, including nulls.
    pub fn elements(&self) -> Result<Vec<Self>, YamlError> {
        match &self.node.value {
            Value::List(elements) => Ok(elements
                .iter()
                .enumerate()
                .map(|(index, node)| self.step(format!("{}[{index}]", self.path), node))
                .collect()),
            _ if self.is_null() => Ok(Vec::new()),
            Value::Map(_) => Err(self.wrong("should be a list, not a map: add a dash before the first key")),
            other @ Value::Scalar(_) => Err(self.wrong(format!("should be a list, not {}", form(other)))),
        }
    }

    pub fn scalar(&self) -> Result<&'a Scalar, YamlError> {
        match &self.node.value {
            Value::Scalar(scalar) => Ok(scalar),
            other => Err(self.wrong(format!("should be a single value, not {}", form(other)))),
        }
    }

    fn below(&self, entry: &'a Entry) -> Self {
        let dot = if self.path.is_empty() { "" } else { "." };
        self.step(format!("{}{dot}{}", self.path, entry.key), &entry.value)
    }

    fn step(&self, path: String, node: &'a Node) -> Self {
        Self {
            file: self.file,
            path,
            node,
        }
    }
}

fn form(value: &Value) -> String {
    match value {
        Value::Scalar(scalar) => format!("{:?}", scalar.text),
        Value::List(_) => "a list".to_owned(),
        Value::Map(_) => "a map".to_owned(),
    }
}
