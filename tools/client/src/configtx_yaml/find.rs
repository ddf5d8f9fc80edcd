//! Finds configtx.yaml.

use std::path::{Path, PathBuf};

use super::ConfigtxError;

const NAMES: [&str; 2] = ["configtx.yaml", "configtx.yml"];
const SYSTEM_FOLDER: &str = "/etc/hyperledger/fabric";

/// The location in which to search for the file.
#[derive(Clone, Copy, Debug)]
pub enum Source<'a> {
    /// Use the file at this path.
    File(&'a Path),
    /// Search only this folder.
    Folder(&'a Path),
    /// Search the folder named by `FABRIC_CFG_PATH` if it is set, then the working folder, then
    /// `/etc/hyperledger/fabric`.
    Anywhere {
        /// The value of `FABRIC_CFG_PATH`.
        fabric_cfg_path: Option<&'a Path>,
    },
}

/// Returns the path of the file.
pub fn find(source: Source<'_>) -> Result<PathBuf, ConfigtxError> {
    let folders = match source {
        Source::File(file) => return Ok(file.to_owned()),
        Source::Folder(folder) => vec![folder],
        Source::Anywhere { fabric_cfg_path } => {
            let fixed = [Path::new(""), Path::new(SYSTEM_FOLDER)];
            fabric_cfg_path.into_iter().chain(fixed).collect()
        }
    };
    let files = folders
        .iter()
        .flat_map(|folder| NAMES.map(|name| folder.join(name)));
    // A folder with this name also matches, and causes a read error later. Docker creates such a folder when a mounted
    // file is missing.
    let mut present = files.filter(|file| file.exists());
    present.next().ok_or_else(|| ConfigtxError::NotFound {
        searched: folders.iter().map(|folder| folder.to_path_buf()).collect(),
    })
}
