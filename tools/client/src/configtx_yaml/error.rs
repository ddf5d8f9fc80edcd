//! Errors that can occur when reading or using configtx.yaml.

use std::fmt;
use std::path::{Path, PathBuf};

use configtx::genesis::GenesisError;
use yaml::YamlError;

use super::setting::Fault;

/// Error reading or using a configtx.yaml.
#[derive(Debug, thiserror::Error)]
pub enum ConfigtxError {
    /// The file was not found.
    #[error("no configtx.yaml or configtx.yml in {}", list(searched.iter().map(|folder| display_folder(folder))))]
    NotFound {
        /// The folders searched.
        searched: Vec<PathBuf>,
    },
    /// The file cannot be read, or is not YAML.
    #[error(transparent)]
    Yaml(#[from] YamlError),
    /// The file is empty.
    #[error("{} is empty", file.display())]
    Empty {
        /// The file.
        file: PathBuf,
    },
    /// A key or value is invalid, missing, or names an unusable file.
    #[error("{}:{line}: {}{what}{}", file.display(), before(path), origin(variable.as_ref()))]
    Setting {
        /// The file.
        file: PathBuf,
        /// Line number, starting at 1.
        line: usize,
        /// Path of the key, such as `Profiles.Raft.Orderer.BatchTimeout`.
        path: String,
        /// The environment variable that supplied the value, if any.
        variable: Option<String>,
        /// Description of the problem.
        what: String,
    },
    /// There is no profile of this name.
    #[error("{} has no profile {name}; available profiles: {}", file.display(), list(known.iter()))]
    NoProfile {
        /// The file.
        file: PathBuf,
        /// The requested name.
        name: String,
        /// The existing names.
        known: Vec<String>,
    },
    /// There is no organisation of this name.
    #[error("{} has no organisation named {name}; available organisations: {}", file.display(), list(known.iter()))]
    NoOrganization {
        /// The file.
        file: PathBuf,
        /// The requested name.
        name: String,
        /// The existing names.
        known: Vec<String>,
    },
    /// The profile is inconsistent or incomplete.
    #[error("{}: {source}", file.display())]
    Genesis {
        /// The file.
        file: PathBuf,
        /// The error.
        source: GenesisError,
    },
}

impl ConfigtxError {
    pub(super) fn setting(file: &Path, Fault { at, what }: Fault) -> Self {
        Self::Setting {
            file: file.to_owned(),
            line: at.line,
            path: at.path,
            variable: at.variable,
            what,
        }
    }
}

fn list(names: impl ExactSizeIterator<Item: fmt::Display>) -> String {
    if names.len() == 0 {
        return "none".to_owned();
    }
    let names: Vec<_> = names.map(|name| name.to_string()).collect();
    names.join(", ")
}

fn display_folder(folder: &Path) -> String {
    if folder.as_os_str().is_empty() {
        return "the current directory".to_owned();
    }
    folder.display().to_string()
}

fn before(path: &str) -> String {
    if path.is_empty() {
        String::new()
    } else {
        format!("{path}: ")
    }
}

fn origin(variable: Option<&String>) -> String {
    variable.map_or_else(String::new, |name| {
        format!(" (from the environment variable {name})")
    })
}
