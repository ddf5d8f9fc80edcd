//! Parses YAML into a tree with line numbers, for settings files and the input files of operator tools.
//!
//! ```text
//! read, parse ──> build (aliases, merge keys) ──> Document ──> Cursor: access with key path and line
//! ```
//!
//! | module | contents |
//! |---|---|
//! | [`typo`] | suggestions for unknown names |
//!
//! Types are not inferred. A scalar keeps its text and whether it was quoted, because different file formats interpret
//! the same text differently (`docs/spec/tools.md` §1.1, §2.2). This crate applies the rules common to all formats:
//!
//! * only the first document of a file is read;
//! * duplicate keys are errors, except as [`RootKeys`] allows;
//! * a [lookalike](input::lookalike) in an unquoted key or value is an error;
//! * aliases are expanded, within [`BYTES_MAX`] and [`DEPTH_MAX`] for the whole tree;
//! * merge keys (`<<`): an explicit key wins regardless of its position, even if null; among several merged maps the
//!   first wins; nested maps are not merged recursively.
//!
//! Out of scope: the keys of any particular file.

mod build;
mod cursor;
mod error;
pub mod typo;

use std::path::{Path, PathBuf};

pub use build::parse;
pub use cursor::Cursor;
pub use error::{BYTES_MAX, DEPTH_MAX, YamlError, YamlFault};

/// The size of a node without its text.
const NODE_BYTES: usize = 64;

#[derive(Clone, Debug)]
pub struct Document {
    file: PathBuf,
    root: Option<Node>,
    second: Option<usize>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    /// The 1-based line number. For an alias, this is the anchor's line.
    pub line: usize,
    pub value: Value,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Value {
    /// A string, number, bool or null; the caller decides which.
    Scalar(Scalar),
    List(Vec<Node>),
    Map(Map),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Scalar {
    /// The text, with escapes and folding resolved.
    pub text: String,
    /// Whether the scalar is definitely a string: quoted, a block, or tagged `!!str`.
    pub quoted: bool,
}

impl Scalar {
    /// Whether the scalar is missing or is a spelling of null.
    pub fn is_null(&self) -> bool {
        !self.quoted && matches!(self.text.as_str(), "" | "~" | "null" | "Null" | "NULL")
    }
}

/// A map with its entries in file order. Merged entries come last.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Map {
    /// Keys are unique.
    pub entries: Vec<Entry>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The key as written, without quotes.
    pub key: String,
    /// Line of the key, counted from 1.
    pub line: usize,
    pub value: Node,
}

impl Map {
    pub fn get(&self, key: &str) -> Option<&Entry> {
        self.entries.iter().find(|entry| entry.key == key)
    }
}

impl Node {
    pub fn is_null(&self) -> bool {
        matches!(&self.value, Value::Scalar(scalar) if scalar.is_null())
    }
}

impl Document {
    /// Whether the file has no document: nothing, or only comments. `{}`, `null` and `---` are documents.
    pub fn is_empty(&self) -> bool {
        self.root.is_none()
    }

    /// Returns the root node, or `None` if the file [is empty](Self::is_empty).
    pub fn root(&self) -> Option<Cursor<'_>> {
        self.root.as_ref().map(|root| Cursor::root(&self.file, root))
    }

    /// Returns the line where a second document begins, if any. That document is ignored.
    pub fn second_document(&self) -> Option<usize> {
        self.second
    }

    pub fn file(&self) -> &Path {
        &self.file
    }
}

/// Whether the top-level map may repeat a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RootKeys {
    Unique,
    /// The last value replaces the earlier ones, whose anchors stay defined.
    LastWins,
}

pub fn read(file: &Path) -> Result<Document, YamlError> {
    read_with(file, RootKeys::Unique)
}

pub fn read_with(file: &Path, root_keys: RootKeys) -> Result<Document, YamlError> {
    let text = input::file::read_to_string(file).map_err(|error| YamlError {
        file: file.to_owned(),
        line: None,
        path: String::new(),
        fault: YamlFault::Unreadable(error),
    })?;
    build::parse_with(file, &text, root_keys)
}

#[cfg(test)]
mod tests;
