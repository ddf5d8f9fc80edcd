//! Reads the signing identity of an MSP folder (`docs/spec/tools.md` §2.5).

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use identity::{Certificate, SigningIdentity, SigningIdentityError};

#[cfg(feature = "admin")]
use yaml::YamlError;

/// The file that identifies the token holding the key, used instead of `keystore` (`docs/operating/hsm.md`).
pub const PKCS11_FILE: &str = "pkcs11.yaml";

/// An error reading an MSP folder.
#[derive(Debug, thiserror::Error)]
pub enum MspFolderError {
    /// A file or folder cannot be read, or the token that [`PKCS11_FILE`] names cannot be used.
    #[error("cannot {} {}: {source}", if path.ends_with(PKCS11_FILE) { "use" } else { "read" }, path.display())]
    Read {
        /// The file or folder.
        path: PathBuf,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// There is no certificate authority.
    #[error("{} contains no CA certificate; is {} an MSP directory?", path.display(), path.parent().unwrap_or(path).display())]
    NoAuthority {
        /// The `cacerts` folder.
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
    /// The certificate and key do not form a valid identity.
    #[error("{}: {source}", path.display())]
    Identity {
        /// The MSP folder.
        path: PathBuf,
        /// The cause of the error.
        source: SigningIdentityError,
    },
}

/// Reads the signing identity: the certificate in `signcerts` and its key in `keystore`, or in the token that
/// [`PKCS11_FILE`] names.
pub fn signing_identity(folder: &Path, msp_id: &str) -> Result<SigningIdentity, MspFolderError> {
    let invalid = |source| MspFolderError::Identity {
        path: folder.to_owned(),
        source,
    };
    let certificate = first_certificate(&folder.join("signcerts"))?;
    let path = folder.join(PKCS11_FILE);
    // A broken symlink also counts, so that a key file is never used instead of the token.
    if path.symlink_metadata().is_ok() {
        let certificate =
            Certificate::from_pem(certificate.as_bytes()).map_err(|error| invalid(error.into()))?;
        return in_token(&path, msp_id, certificate).map_err(|source| MspFolderError::Read { path, source });
    }
    with_matching_key(msp_id, &certificate, &folder.join("keystore"))
}

/// Pairs `certificate` with its key in `keystore`. Other files are ignored, since each enrolment leaves the previous key behind.
pub(crate) fn with_matching_key(
    msp_id: &str,
    certificate: &str,
    keystore: &Path,
) -> Result<SigningIdentity, MspFolderError> {
    let (mut unreadable, mut refused) = (None, None);
    for path in files(keystore)? {
        match input::file::read_text_or_binary(&path)
            .map(|key| SigningIdentity::new(msp_id, certificate, &String::from_utf8_lossy(&key)))
        {
            Ok(Ok(identity)) => return Ok(identity),
            // A mismatched key is a more informative error than a file that is not a key.
            Ok(Err(source @ SigningIdentityError::Mismatch { .. })) => refused = Some(source),
            Ok(Err(source)) => refused = refused.or(Some(source)),
            Err(source) => unreadable = Some(MspFolderError::Read { path, source }),
        }
    }
    let path = keystore.parent().unwrap_or(keystore).to_owned();
    let refused = refused.map(|source| MspFolderError::Identity { path, source });
    Err(unreadable.or(refused).unwrap_or_else(|| MspFolderError::Missing {
        path: keystore.to_owned(),
        what: "private key",
    }))
}

#[cfg(feature = "pkcs11")]
fn in_token(file: &Path, msp_id: &str, certificate: Certificate) -> io::Result<SigningIdentity> {
    let config = hsm::read_file(file)?;
    hsm::signing_identity(&config, msp_id, certificate, drop).map_err(io::Error::other)
}

#[cfg(not(feature = "pkcs11"))]
fn in_token(_: &Path, _: &str, _: Certificate) -> io::Result<SigningIdentity> {
    Err(io::Error::other(
        "this binary was built without the pkcs11 feature of the sdk crate",
    ))
}

/// Reads the first certificate in `folder`, ignoring other files.
pub(crate) fn first_certificate(folder: &Path) -> Result<String, MspFolderError> {
    for path in files(folder)? {
        let file = input::file::read_text_or_binary(&path)
            .map_err(|source| MspFolderError::Read { path, source })?;
        if let Some(text) = Certificate::pem_text(&file) {
            return Ok(text);
        }
    }
    Err(MspFolderError::Missing {
        path: folder.to_owned(),
        what: "certificate",
    })
}

/// Returns all files and symlinks to files in `folder`, sorted by name. Returns an empty list if the folder does not
/// exist.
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn matching_key_is_found_among_other_keystore_files() {
        let users = concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/../../tests/vectors/ecdsa/crypto/peerOrganizations/org1.vec.test/users"
        );
        let folder = tempfile::tempdir().unwrap();
        let copy = |user: &str, from: &str, to: &str| {
            let to = folder.path().join(to);
            fs::create_dir_all(to.parent().unwrap()).unwrap();
            fs::copy(format!("{users}/{user}@org1.vec.test/msp/{from}"), to).unwrap();
        };
        copy(
            "User1",
            "signcerts/User1@org1.vec.test-cert.pem",
            "signcerts/cert.pem",
        );
        copy("Admin", "keystore/priv_sk", "keystore/a_sk");
        copy("User1", "config.yaml", "keystore/z.txt");
        fs::write(folder.path().join("keystore/.DS_Store"), [0xff, 0]).unwrap();
        let error = signing_identity(folder.path(), "Org1MSP").unwrap_err();
        assert!(
            error.to_string().contains("does not match certificate"),
            "{error}"
        );

        copy("User1", "keystore/priv_sk", "keystore/b_sk");
        let identity = signing_identity(folder.path(), "Org1MSP").unwrap();
        assert!(identity.certificate().subject().contains("User1"));
    }
}
