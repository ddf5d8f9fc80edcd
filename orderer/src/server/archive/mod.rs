//! Opens the archive in `FileLedger.Archive`: a folder, or a bucket accessed through the `object_store` crate.
//!
//! | module | contents |
//! |---|---|
//! | `variables` | validates the environment variables, and builds the clients |
//! | `bucket` | bucket requests, and the mapping of their errors to settings |

mod bucket;
#[cfg(test)]
mod tests;
mod variables;

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use ledger::archive::{Archive, FolderStore};
use ledger::disk::RealDisk;

use crate::config::{ArchiveLocation, Environment};
pub use bucket::Bucket;
pub use variables::{has_credentials, has_endpoint};

/// Invalid archive settings. Never contains a credential.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    #[error("{variable} {fault}")]
    Variable {
        variable: String,
        fault: variables::Fault,
    },
    #[error("AWS_CA_BUNDLE: cannot read certificates from {}: {source}", file.display())]
    CaBundle { file: PathBuf, source: io::Error },
    #[error("invalid prefix: {0}")]
    Prefix(#[from] object_store::path::Error),
    #[error("{source}; check the {prefix}* environment variables")]
    Client {
        prefix: &'static str,
        source: object_store::Error,
    },
    #[error("cannot start a thread: {0}")]
    Runtime(#[from] io::Error),
}

/// Validates the settings, but contacts no server.
pub fn open(location: &ArchiveLocation, environment: &Environment) -> Result<Arc<Archive>, OpenError> {
    Ok(match location {
        ArchiveLocation::Folder(folder) => Archive::new(FolderStore(RealDisk::at(folder))),
        ArchiveLocation::Bucket { cloud, name, prefix } => {
            Archive::new(Bucket::open(*cloud, name, prefix, environment)?)
        }
    })
}
