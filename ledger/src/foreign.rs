//! Detects Fabric's data folders, which must not be used.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use crate::segment::FOREIGN_PREFIX;

/// A file that Fabric's index folder always has, and Ordain's never does.
const INDEX_FILE: &str = "index/CURRENT";
const CHAINS: &str = "chains";

/// Returns a file that identifies `location` as a Fabric data folder, or `None` if it is not one or does not exist.
/// Changes nothing.
///
/// A folder that Ordain has used is never considered foreign, even if foreign files were copied into a channel.
pub fn find(location: &Path) -> io::Result<Option<PathBuf>> {
    let index = location.join(INDEX_FILE);
    if index.is_file() {
        return Ok(Some(index));
    }
    if location.join(super::factory::LOCK_FILE).exists() {
        return Ok(None);
    }
    for channel in entries(&location.join(CHAINS))? {
        let is_block_file = |path: &PathBuf| {
            let name = path.file_name().unwrap_or_default();
            name.to_string_lossy().starts_with(FOREIGN_PREFIX)
        };
        if let Some(file) = entries(&channel)?.into_iter().find(is_block_file) {
            return Ok(Some(file));
        }
    }
    Ok(None)
}

/// Returns the sorted entries of a folder, or none if it does not exist.
pub fn entries(folder: &Path) -> io::Result<Vec<PathBuf>> {
    if !folder.is_dir() {
        return Ok(Vec::new());
    }
    let entries = fs::read_dir(folder)?.map(|entry| entry.map(|entry| entry.path()));
    let mut entries = entries.collect::<io::Result<Vec<_>>>()?;
    entries.sort();
    Ok(entries)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_fabric_folders_are_detected_as_foreign() {
        let folder = tempfile::tempdir().unwrap();
        let at = |name: &str| folder.path().join(name);
        assert_eq!(find(&at("none")).unwrap(), None);
        fs::create_dir_all(at("chains/ch1")).unwrap();
        assert_eq!(find(folder.path()).unwrap(), None);
        fs::write(at("chains/ch1/blockfile_000000"), b"").unwrap();
        assert_eq!(
            find(folder.path()).unwrap(),
            Some(at("chains/ch1/blockfile_000000"))
        );
        fs::write(at("ordain.lock"), b"").unwrap();
        assert_eq!(find(folder.path()).unwrap(), None);
        fs::create_dir(at("index")).unwrap();
        fs::write(at("index/CURRENT"), b"").unwrap();
        assert_eq!(find(folder.path()).unwrap(), Some(at("index/CURRENT")));
    }
}
