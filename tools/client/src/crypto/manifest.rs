//! `organisations.json`: the organisations in a folder of identities with their MSP ids, which the folders themselves
//! lack. Written by `ordain crypto`, read by `ordain genesis`.

use std::path::{Path, PathBuf};

use super::{OrgKind, OrgPaths};

/// Name of the manifest file in the root folder.
const FILE: &str = "organisations.json";

/// The organisations in a folder of identities.
#[derive(Clone, Debug, Default, serde::Serialize, serde::Deserialize)]
pub struct Manifest {
    /// The organisations in creation order.
    pub organisations: Vec<ManifestOrg>,
}

/// One organisation.
#[derive(Clone, Debug, serde::Serialize, serde::Deserialize)]
pub struct ManifestOrg {
    /// Whether this is an orderer organisation or a peer organisation.
    pub kind: OrgKind,
    /// The MSP id, which is also the organisation's name in a channel's config.
    pub msp_id: String,
    /// The organisation's domain.
    pub domain: String,
    /// Common names of the organisation's nodes.
    pub nodes: Vec<String>,
}

/// Error reading or writing the manifest.
#[derive(Debug, thiserror::Error)]
pub enum ManifestError {
    /// The file cannot be read or written.
    #[error("cannot access {}: {source}", path.display())]
    Io {
        /// The file.
        path: PathBuf,
        /// The underlying I/O error.
        source: std::io::Error,
    },
    /// The file is not valid.
    #[error("cannot parse {}: {source}", path.display())]
    Parse {
        /// The file.
        path: PathBuf,
        /// The JSON error.
        source: serde_json::Error,
    },
}

impl Manifest {
    /// Whether the folder `root` has a manifest.
    pub fn exists(root: &Path) -> bool {
        root.join(FILE).exists()
    }

    /// Reads the manifest in the folder `root`.
    pub fn read(root: &Path) -> Result<Self, ManifestError> {
        let path = root.join(FILE);
        let text = input::file::read_to_string(&path).map_err(|source| ManifestError::Io {
            path: path.clone(),
            source,
        })?;
        input::json::parse(&text).map_err(|source| ManifestError::Parse { path, source })
    }

    /// Writes the manifest to the folder `root`, replacing an existing one.
    pub fn write(&self, root: &Path) -> Result<(), ManifestError> {
        let path = root.join(FILE);
        let text = serde_json::to_string_pretty(self).map_err(|source| ManifestError::Parse {
            path: path.clone(),
            source,
        })?;
        std::fs::write(&path, text + "\n").map_err(|source| ManifestError::Io { path, source })
    }
}

impl ManifestOrg {
    /// The organisation's folder below `root`.
    pub fn paths(&self, root: &Path) -> OrgPaths {
        OrgPaths::below(root, self.kind, &self.domain)
    }
}
