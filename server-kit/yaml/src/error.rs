//! Errors in YAML files.

use std::fmt;
use std::path::PathBuf;

/// Maximum size of a tree with aliases expanded: its strings plus a fixed overhead per node. Real files are far below a
/// mebibyte.
pub const BYTES_MAX: usize = 16 << 20;
/// Deepest nesting of maps and lists. Real files need about eight.
pub const DEPTH_MAX: usize = 64;

#[derive(Debug)]
pub struct YamlError {
    pub file: PathBuf,
    /// The 1-based line, or `None` if the error concerns the whole file.
    pub line: Option<usize>,
    /// The path to the error, such as `PeerOrgs[0].Template.Count`; empty for the root.
    pub path: String,
    pub fault: YamlFault,
}

#[derive(Debug, thiserror::Error)]
pub enum YamlFault {
    #[error("cannot be read: {0}")]
    Unreadable(std::io::Error),
    #[error("not valid YAML: {0}")]
    Syntax(String),
    #[error("duplicate key, first used on line {first_line}")]
    Duplicate { first_line: usize },
    /// A case-insensitive key occurs twice with different capitalization.
    #[error("duplicate key, first used as {other} on line {first_line}")]
    OtherSpelling { other: String, first_line: usize },
    #[error("keys must be strings")]
    Key,
    #[error("unknown alias *{name}: anchor &{name} must be defined first")]
    UnknownAlias { name: String },
    /// An alias inside of its own anchor.
    #[error("alias refers to itself")]
    AliasOfItself,
    #[error("the merge key << requires a map, an alias to a map, or a list of maps")]
    Merge,
    #[error(
        "the file is too large or has too many items: the limit is {BYTES_MAX} bytes after expanding its aliases, \
         and each key, value and list item counts as {} bytes plus its text, so at most {} of them fit",
        crate::NODE_BYTES,
        BYTES_MAX / crate::NODE_BYTES
    )]
    TooLarge,
    #[error("nested more than {DEPTH_MAX} levels deep")]
    TooDeep,
    /// An invalid value, reported by the caller.
    #[error("{0}")]
    Value(String),
}

impl fmt::Display for YamlError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.file.display())?;
        if let Some(line) = self.line {
            write!(f, ":{line}")?;
        }
        if !self.path.is_empty() {
            write!(f, ": {}", self.path)?;
        }
        write!(f, ": {}", self.fault)
    }
}

impl std::error::Error for YamlError {}
