//! Finds `orderer.yaml` (`docs/spec/behaviour.md` §10.1).

use std::path::{Path, PathBuf};

use super::{ConfigError, Environment};

/// The config folder used by packaged installations.
const SYSTEM_FOLDER: &str = "/etc/hyperledger/fabric";

/// The [`Environment`] entry that holds the path passed with `--config`. This path takes precedence over the search.
pub(crate) const FILE_FLAG: &str = "--config";

/// Returns the first `orderer.yaml` or `orderer.yml` found in `$FABRIC_CFG_PATH`, the working directory or
/// `/etc/hyperledger/fabric`, in that order.
///
/// The path is absolute if the working directory is known, so that paths relative to the file stay valid.
pub fn locate(environment: &Environment) -> Result<PathBuf, ConfigError> {
    if let Some(file) = environment.get(FILE_FLAG) {
        return Ok(std::path::absolute(file).unwrap_or_else(|_| file.into()));
    }
    let searched: Vec<PathBuf> = named(environment)
        .into_iter()
        .chain([PathBuf::from("."), PathBuf::from(SYSTEM_FOLDER)])
        .collect();
    let found = searched
        .iter()
        .flat_map(|folder| [folder.join("orderer.yaml"), folder.join("orderer.yml")])
        // A directory also matches, and then fails to read: Docker creates one when a mounted file is missing.
        .find(|file| file.exists());
    match found {
        Some(file) => Ok(std::path::absolute(&file).unwrap_or(file)),
        None => Err(ConfigError::NotFound { searched }),
    }
}

/// Returns a warning if `file` is not in `$FABRIC_CFG_PATH`. Other folders are searched as in Fabric, but operators
/// rarely expect that.
pub(super) fn location_warning(file: &Path, environment: &Environment) -> Option<String> {
    let named = named(environment).filter(|_| !environment.contains_key(FILE_FLAG))?;
    let found = file.parent()?;
    if found == named || found == std::path::absolute(&named).ok()? {
        return None;
    }
    Some(format!(
        "FABRIC_CFG_PATH is {}, which does not contain orderer.yaml: using {} instead",
        named.display(),
        file.display()
    ))
}

fn named(environment: &Environment) -> Option<PathBuf> {
    let path = environment.get("FABRIC_CFG_PATH")?;
    (!path.is_empty()).then(|| PathBuf::from(path))
}
