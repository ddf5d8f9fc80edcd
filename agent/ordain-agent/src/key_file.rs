//! The account key file, which stores the seed as 64 hexadecimal digits. Anyone who can read the file can spend the
//! funds.

use std::fs::{self, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use services::AccountKey;

/// File mode that allows only the owner to read and write the key file.
const MODE: u32 = 0o600;
const FOLDER_MODE: u32 = 0o700;
/// Mode bits that let others read the file.
const OTHERS_READ: u32 = 0o044;

#[derive(Debug, thiserror::Error)]
pub(crate) enum KeyFileError {
    #[error("{} does not exist; run `ordain-agent account` to create the account key", .0.display())]
    Missing(PathBuf),
    #[error("{} does not contain an account key: expected one line of 64 hexadecimal digits", .0.display())]
    Malformed(PathBuf),
    #[error("{}: {source}", path.display())]
    Io {
        /// The file, or its folder.
        path: PathBuf,
        source: io::Error,
    },
}

fn io_error(path: &Path) -> impl FnOnce(io::Error) -> KeyFileError {
    let path = path.to_owned();
    move |source| KeyFileError::Io { path, source }
}

pub(crate) fn read(path: &Path) -> Result<AccountKey, KeyFileError> {
    let content = match http_server::key_file::read(path) {
        Ok(content) => content,
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            return Err(KeyFileError::Missing(path.to_owned()));
        }
        Err(error) => return Err(io_error(path)(error)),
    };
    let seed = hex::decode(content.trim_ascii()).ok();
    let seed: Option<[u8; 32]> = seed.and_then(|seed| seed.try_into().ok());
    let seed = seed.ok_or_else(|| KeyFileError::Malformed(path.to_owned()))?;
    Ok(AccountKey::from_seed(seed))
}

/// Creates a key in a new file.
pub(crate) fn create(path: &Path) -> Result<AccountKey, KeyFileError> {
    if let Some(folder) = path.parent().filter(|folder| !folder.as_os_str().is_empty()) {
        create_folder(folder).map_err(io_error(folder))?;
    }
    let key = AccountKey::generate();
    let mut options = OpenOptions::new();
    let options = options.write(true).create_new(true).mode(MODE);
    let written = options.open(path).and_then(|mut file| {
        writeln!(file, "{}", hex::encode(key.seed()))?;
        file.sync_all()?;
        // Sync the parent folders too: they may be new, and the account may receive money immediately.
        path.ancestors()
            .take(2)
            .try_for_each(sdk::atomic_file::sync_parent)
            .or_else(|error| match error.kind() {
                // This process did not create an unreadable directory, so it does not need to sync it.
                io::ErrorKind::PermissionDenied => Ok(()),
                _ => Err(error),
            })
    });
    written.map_err(io_error(path))?;
    Ok(key)
}

/// Creates a folder that other users cannot read. An existing folder is left unchanged.
pub(crate) fn create_folder(folder: &Path) -> io::Result<()> {
    fs::DirBuilder::new()
        .recursive(true)
        .mode(FOLDER_MODE)
        .create(folder)
}

/// Returns whether users other than the owner can read the file.
pub(crate) fn is_open(path: &Path) -> bool {
    fs::metadata(path).is_ok_and(|file| file.permissions().mode() & OTHERS_READ != 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_file_is_created_once_with_owner_only_access() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("agent/account.key");
        assert!(matches!(read(&path), Err(KeyFileError::Missing(_))));
        let made = create(&path).unwrap();
        assert_eq!(read(&path).unwrap().account(), made.account());
        let bits = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
        assert_eq!((bits(&path), bits(path.parent().unwrap())), (0o600, 0o700));
        assert!(!is_open(&path));
        create(&path).unwrap_err();
        assert_eq!(read(&path).unwrap().account(), made.account());
    }

    #[test]
    fn malformed_key_file_is_rejected() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("account.key");
        for text in ["", "00", "not a key"] {
            fs::write(&path, text).unwrap();
            assert!(matches!(read(&path), Err(KeyFileError::Malformed(_))), "{text}");
        }
        fs::set_permissions(&path, fs::Permissions::from_mode(0o644)).unwrap();
        assert!(is_open(&path));
    }
}
