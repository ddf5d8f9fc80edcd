//! Loads settings from a YAML file and environment variables, driven by a table of keys.
//!
//! ```text
//! file (YAML, line numbers) ──────┐
//!                                 ├─► Values (typed by the Table) ─► Assembly: relations ─► the program's own type
//! environment (PREFIX_*, *_FILE) ─┘
//! ```
//!
//! | module | contents |
//! |---|---|
//! | [`table`] | [`Table`]: the keys of a program with type, default and effect |
//! | `file` | flattens a YAML file to paths, lines and raw values |
//! | `resolve` | merges file and environment, and types the values |
//! | [`values`] | [`Values`]: the values of all keys |
//! | [`suggest`] | suggestions for unknown keys |
//! | [`kind`] | parses Go durations, sizes and lists |
//! | `age` | [`parse_age`]: ages in days, hours or seconds |
//! | [`assembly`] | [`Assembly`]: converts values to the program's own types, and collects problems |
//! | [`listener`] | settings of listeners: address, TLS, keepalive, limits |
//! | `error` | problems and their sources |
//!
//! Names are case-insensitive. Variables take precedence over the file, whether or not the file has their section.
//! Errors for unknown keys include the line and a suggested key.
//!
//! This crate does not open files that settings refer to, except in the `{File: path}` and `_FILE` forms, where the
//! file's content *is* the value.
//!
//! Out of scope: the application's keys, and the location of its file.

mod age;
pub mod assembly;
mod error;
mod file;
pub mod kind;
pub mod listener;
mod resolve;
pub mod suggest;
pub mod table;
pub mod values;

use std::collections::BTreeMap;
use std::fmt;

pub use age::parse_age;
pub use assembly::Assembly;
pub use error::{Origin, Problem, SettingsError};
pub use listener::{CertificatePair, Keepalive, Limits, Listen, ServerTls};
pub use table::Table;
pub use values::Values;

pub type Environment = BTreeMap<String, String>;

/// Returns the environment variables of this process that are valid Unicode.
pub fn environment() -> Environment {
    std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
        .collect()
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Effective {
    pub key: &'static str,
    /// The value in settings file syntax, or `(secret)` for secrets.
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
