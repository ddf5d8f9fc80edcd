//! A value from the file or the environment, with its position.

use yaml::{Entry, Node, Value};

use super::scalar::Scalar;

/// Looks up an environment variable. An empty variable is treated as unset.
pub type Variables<'a> = &'a dyn Fn(&str) -> Option<String>;

/// The position of a value.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct ValuePosition {
    /// Path of the key, such as `Profiles.Raft.Orderer.BatchTimeout`.
    pub(super) path: String,
    /// Line number, starting at 1.
    pub(super) line: usize,
    /// The environment variable that supplied the value, if any.
    pub(super) variable: Option<String>,
}

/// An error at a position.
#[derive(Debug)]
pub(super) struct Fault {
    pub(super) at: ValuePosition,
    pub(super) what: String,
}

impl ValuePosition {
    pub(super) fn invalid(&self, what: impl Into<String>) -> Fault {
        Fault {
            at: self.clone(),
            what: what.into(),
        }
    }

    /// Returns the position of a key below this one, which may be missing.
    pub(super) fn key(&self, key: &str) -> Self {
        let dot = if self.path.is_empty() { "" } else { "." };
        Self {
            path: format!("{}{dot}{key}", self.path),
            ..self.clone()
        }
    }
}

impl Fault {
    /// Prefixes the message with its subject, such as an organisation.
    pub(super) fn about(self, what: &str) -> Self {
        Self {
            what: format!("{what}: {}", self.what),
            ..self
        }
    }
}

/// A value with its position.
#[derive(Clone)]
pub(super) struct Setting<'a> {
    pub(super) at: ValuePosition,
    given: ValueSource<'a>,
    /// The environment variable that can override this value; `None` inside lists.
    variable_name: Option<String>,
    variables: Variables<'a>,
}

#[derive(Clone)]
enum ValueSource<'a> {
    File(&'a Node),
    Environment(String),
}

impl<'a> Setting<'a> {
    pub(super) fn root(node: &'a Node, variables: Variables<'a>) -> Self {
        Self {
            at: ValuePosition {
                line: node.line,
                ..ValuePosition::default()
            },
            given: ValueSource::File(node),
            variable_name: Some("CONFIGTX".to_owned()),
            variables,
        }
    }

    pub(super) fn is_null(&self) -> bool {
        matches!(self.given, ValueSource::File(node) if node.is_null())
    }

    pub(super) fn scalar(&self) -> Option<Scalar<'_>> {
        match &self.given {
            ValueSource::Environment(text) => Some(Scalar { text, quoted: true }),
            ValueSource::File(node) => match &node.value {
                Value::Scalar(scalar) => Some(Scalar {
                    text: &scalar.text,
                    quoted: scalar.quoted,
                }),
                Value::List(_) | Value::Map(_) => None,
            },
        }
    }

    /// Returns all keys with their values, including nulls.
    pub(super) fn entries(&self) -> Option<Vec<(&'a str, Self)>> {
        match self.given {
            ValueSource::File(Node {
                value: Value::Map(map),
                ..
            }) => {
                let each = map.entries.iter();
                Some(
                    each.map(|entry| (entry.key.as_str(), self.below(entry)))
                        .collect(),
                )
            }
            _ => None,
        }
    }

    pub(super) fn elements(&self) -> Option<Vec<Self>> {
        let ValueSource::File(Node {
            value: Value::List(nodes),
            ..
        }) = self.given
        else {
            return None;
        };
        let element = |(index, node): (usize, &'a Node)| Self {
            at: ValuePosition {
                path: format!("{}[{index}]", self.at.path),
                line: node.line,
                variable: None,
            },
            given: ValueSource::File(node),
            variable_name: None,
            variables: self.variables,
        };
        Some(nodes.iter().enumerate().map(element).collect())
    }

    fn below(&self, entry: &'a Entry) -> Self {
        let name = |parent: &String| format!("{parent}_{}", entry.key.to_uppercase().replace('.', "_"));
        let variable_name = self.variable_name.as_ref().map(name);
        let variable = variable_name
            .as_ref()
            .and_then(|name| (self.variables)(name))
            .filter(|value| !value.is_empty());
        let mut at = self.at.key(&entry.key);
        at.line = entry.value.line;
        at.variable = variable_name.clone().filter(|_| variable.is_some());
        Self {
            at,
            given: variable.map_or(ValueSource::File(&entry.value), ValueSource::Environment),
            variable_name,
            variables: self.variables,
        }
    }

    /// Returns an error that describes the expected value and the value found.
    pub(super) fn expected(&self, expected: &str) -> Fault {
        let found = match &self.given {
            ValueSource::Environment(text) => format!("{text:?}"),
            ValueSource::File(node) if node.is_null() => "nothing".to_owned(),
            ValueSource::File(node) => match &node.value {
                Value::Scalar(scalar) => format!("{:?}", scalar.text),
                Value::List(_) => "a list".to_owned(),
                Value::Map(_) => "a map".to_owned(),
            },
        };
        self.at.invalid(format!("should be {expected}, not {found}"))
    }
}
