//! Settings of a program out of a YAML file and environment variables, by a table of its keys.
//!
//! ```text
//! file (YAML, line numbers) ──────┐
//!                                 ├─► Values (typed by the Table) ─► Assembly: relations ─► the program's own type
//! environment (PREFIX_*, *_FILE) ─┘
//! ```
//!
//! | module | holds |
//! |---|---|
//! | [`table`] | [`Table`]: the keys of a program with type, default and effect |
//! | `file` | flattens a YAML file to paths, lines and raw values |
//! | `resolve` | merges file and environment, and types the values |
//! | [`values`] | [`Values`]: the values of all keys |
//! | [`likely`] | suggestions for unknown keys |
//! | [`kind`] | parses texts: Go durations, sizes, lists |
//! | [`assembly`] | [`Assembly`]: converts values to the program's own types, and collects problems |
//! | [`listener`] | settings of listeners: address, TLS, keepalive, limits |
//! | `error` | problems and their sources |
//!
//! Names are matched in any case. Variables take precedence over the file, whether or not it has their section. Errors for
//! unknown keys have the line, and suggest the key that was probably meant.
//!
//! Nothing here opens the files that keys name, except the `{File: path}` and `_FILE` forms, whose content *is* the value.
//!
//! Not here: the keys of a program, and the location of its file.

pub mod assembly;
mod error;
mod file;
pub mod kind;
pub mod likely;
pub mod listener;
mod resolve;
pub mod table;
pub mod values;

use std::collections::BTreeMap;
use std::fmt;

pub use assembly::Assembly;
pub use error::{Origin, Problem, SettingsError};
pub use listener::{CertificatePair, Keepalive, Limits, Listen, ServerTls};
pub use table::Table;
pub use values::Values;
pub use yaml::pasted;

pub type Environment = BTreeMap<String, String>;

/// The variables of this process that are valid text.
pub fn environment() -> Environment {
    std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
        .collect()
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Effective {
    pub key: &'static str,
    /// In the notation of the file; `(secret)` for secrets.
    pub value: String,
    pub origin: Origin,
}

impl fmt::Display for Effective {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} = {}", self.key, self.value)
    }
}

#[cfg(test)]
mod tests;
