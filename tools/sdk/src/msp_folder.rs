//! Reads the signing identity of an MSP folder (`docs/spec/tools.md` §2.5).

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use configtx::identity::{Certificate, SigningIdentity, SigningIdentityError};

#[cfg(feature = "admin")]
use crate::yaml::YamlError;

/// Names the token that has the key, in place of `keystore` (`docs/operating/hsm.md`).
pub const PKCS11_FILE: &str = "pkcs11.yaml";

/// Why an MSP folder is unusable.
#[derive(Debug, thiserror::Error)]
pub enum MspFolderError {
    /// A file or folder cannot be read, or the token that [`PKCS11_FILE`] names cannot be used.
    #[error("cannot {} {}: {source}", if path.ends_with(PKCS11_FILE) { "use" } else { "read" }, path.display())]
    Read {
        /// The file or folder.
        path: PathBuf,
        /// The system's error.
        source: io::Error,
    },
    /// There is no certificate authority.
    #[error("{} holds no CA certificate; is {} an MSP folder?", path.display(), path.parent().unwrap_or(path).display())]
    NoAuthority {
        /// The folder `cacerts`.
        path: PathBuf,
    },
    /// `config.yaml` is invalid.
    #[cfg(feature = "admin")]
    #[error(transparent)]
    Settings(#[from] YamlError),
    /// There is no certificate, or no key.
    #[error("{} holds no {what}", path.display())]
    Missing {
        /// The folder.
        path: PathBuf,
        /// The missing file.
        what: &'static str,
    },
    /// Certificate and key are not a valid identity.
    #[error("{}: {source}", path.display())]
    Identity {
        /// The MSP folder.
        path: PathBuf,
        /// The reason.
        source: SigningIdentityError,
    },
}

/// Reads the signing identity: the certificate in `signcerts` and the key in `keystore`, or in the token that
/// [`PKCS11_FILE`] names.
pub fn signing_identity(folder: &Path, msp_id: &str) -> Result<SigningIdentity, MspFolderError> {
    let invalid = |source| MspFolderError::Identity {
        path: folder.to_owned(),
        source,
    };
    let certificate = read_first(&folder.join("signcerts"), "certificate", Certificate::text_of)?;
    let path = folder.join(PKCS11_FILE);
    // A broken link counts too: a key file is never used in place of the token.
    if path.symlink_metadata().is_ok() {
        let certificate =
            Certificate::from_pem(certificate.as_bytes()).map_err(|error| invalid(error.into()))?;
        return in_token(&path, msp_id, certificate).map_err(|source| MspFolderError::Read { path, source });
    }
    let key = read_first(&folder.join("keystore"), "private key", |file| {
        String::from_utf8(file.to_vec()).ok()
    })?;
    SigningIdentity::new(msp_id, &certificate, &key).map_err(invalid)
}

#[cfg(feature = "pkcs11")]
fn in_token(file: &Path, msp_id: &str, certificate: Certificate) -> io::Result<SigningIdentity> {
    let config = crate::pkcs11::read_file(file)?;
    crate::pkcs11::signing_identity(&config, msp_id, certificate, drop).map_err(io::Error::other)
}

#[cfg(not(feature = "pkcs11"))]
fn in_token(_: &Path, _: &str, _: Certificate) -> io::Result<SigningIdentity> {
    Err(io::Error::other(
        "this program was built without the feature pkcs11 of the crate sdk",
    ))
}

/// The content of the first file that `read` accepts; others are ignored.
fn read_first(
    folder: &Path,
    what: &'static str,
    read: impl Fn(&[u8]) -> Option<String>,
) -> Result<String, MspFolderError> {
    for path in files(folder)? {
        let file = fs::read(&path).map_err(|source| MspFolderError::Read { path, source })?;
        if let Some(text) = read(&file) {
            return Ok(text);
        }
    }
    Err(MspFolderError::Missing {
        path: folder.to_owned(),
        what,
    })
}

/// All files in `folder` by name, also links to files; none if the folder does not exist.
pub fn files(folder: &Path) -> Result<Vec<PathBuf>, MspFolderError> {
    let failed = |source| MspFolderError::Read {
        path: folder.to_owned(),
        source,
    };
    let entries = match fs::read_dir(folder) {
        Ok(entries) => entries,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        Err(error) => return Err(failed(error)),
    };
    let mut paths = Vec::new();
    for entry in entries {
        let path = entry.map_err(failed)?.path();
        if path.is_file() {
            paths.push(path);
        }
    }
    paths.sort();
    Ok(paths)
}
