//! Reads this node's certificate and key from its MSP folder.
//!
//! The node uses the first certificate in `signcerts/`, which may also contain other files. The key is the file in
//! `keystore/` that matches the certificate, regardless of its name (`docs/spec/dropin.md` §1.2), unless
//! `General.BCCSP` specifies a token. An expired certificate is still used for signing; the `expiry` module logs a
//! warning.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use hsm::Pkcs11Error;
use http_server::key_file;
use identity::{Certificate, SigningIdentity, SigningIdentityError};

use crate::config::General;

/// An error loading the signing identity.
#[derive(Debug, thiserror::Error)]
pub enum LocalMspError {
    /// A folder or file cannot be read.
    #[error("cannot read {}: {source}", path.display())]
    Unreadable {
        path: PathBuf,
        /// The underlying I/O error.
        source: io::Error,
    },
    /// A folder is empty.
    #[error("no files found in {}", folder.display())]
    Empty { folder: PathBuf },
    /// None of the files is a certificate.
    #[error("no certificate found in {}", folder.display())]
    NoCertificate { folder: PathBuf },
    /// No key matches the certificate.
    #[error("no private key in {} matches the certificate {}: {source}", keystore.display(), certificate.display())]
    NoKey {
        keystore: PathBuf,
        certificate: PathBuf,
        /// The error from the last key that was tried.
        source: SigningIdentityError,
    },
    /// The HSM cannot sign with the certificate's key.
    #[error(transparent)]
    Token(#[from] Pkcs11Error),
}

impl LocalMspError {
    /// Returns the setting that the operator should check.
    pub fn setting(&self) -> &'static str {
        match self {
            Self::Token(_) => "General.BCCSP.PKCS11",
            _ => "General.LocalMSPDir",
        }
    }
}

/// Loads the identity specified by `General.LocalMSPDir` and `General.LocalMSPID`.
pub fn load(general: &General) -> Result<SigningIdentity, LocalMspError> {
    load_observed(general, drop)
}

/// Like [`load`], but calls `on_signature` with the duration of each HSM signature.
pub fn load_observed(
    general: &General,
    on_signature: impl Fn(Duration) + Send + Sync + 'static,
) -> Result<SigningIdentity, LocalMspError> {
    let Some(token) = &general.bccsp.pkcs11 else {
        return load_from_files(general);
    };
    let certificate = own_certificate(general)?;
    Ok(hsm::signing_identity(
        token,
        &general.local_msp_id,
        certificate,
        on_signature,
    )?)
}

/// Reads only the certificate, which does not require the HSM.
pub fn own_certificate(general: &General) -> Result<Certificate, LocalMspError> {
    let folder = general.local_msp_dir.join("signcerts");
    let (_, pem) = certificate(&folder)?;
    Certificate::from_pem(pem.as_bytes()).map_err(|_| LocalMspError::NoCertificate { folder })
}

fn load_from_files(general: &General) -> Result<SigningIdentity, LocalMspError> {
    let (certificate, pem) = certificate(&general.local_msp_dir.join("signcerts"))?;
    let keystore = match &general.bccsp.key_store {
        Some(folder) => folder.clone(),
        None => general.local_msp_dir.join("keystore"),
    };
    let (mut unreadable, mut refused) = (None, None);
    for file in files(&keystore)? {
        match read(&file)
            .map(|key| SigningIdentity::new(&general.local_msp_id, &pem, &String::from_utf8_lossy(&key)))
        {
            Ok(Ok(identity)) => return Ok(identity),
            Ok(Err(error)) => refused = Some(error),
            Err(error) => unreadable = Some(error),
        }
    }
    // An unreadable file matters only if no other file has the key.
    if let Some(error) = unreadable {
        return Err(error);
    }
    match refused {
        Some(source) => Err(LocalMspError::NoKey {
            keystore,
            certificate,
            source,
        }),
        None => Err(LocalMspError::Empty { folder: keystore }),
    }
}

/// Returns the first certificate in a folder, together with its path.
pub(super) fn certificate(folder: &Path) -> Result<(PathBuf, String), LocalMspError> {
    for file in files(folder)? {
        if let Some(text) = Certificate::pem_text(&read(&file)?) {
            return Ok((file, text));
        }
    }
    Err(LocalMspError::NoCertificate {
        folder: folder.to_owned(),
    })
}

/// Returns the files in a folder, sorted by name. Fails if there are none.
fn files(folder: &Path) -> Result<Vec<PathBuf>, LocalMspError> {
    let unreadable = |source| LocalMspError::Unreadable {
        path: folder.to_owned(),
        source,
    };
    let mut files = Vec::new();
    for entry in fs::read_dir(folder).map_err(unreadable)? {
        let path = entry.map_err(unreadable)?.path();
        if path.is_file() {
            files.push(path);
        }
    }
    files.sort();
    if files.is_empty() {
        return Err(LocalMspError::Empty {
            folder: folder.to_owned(),
        });
    }
    Ok(files)
}

fn read(path: &Path) -> Result<Vec<u8>, LocalMspError> {
    key_file::read(path).map_err(|source| LocalMspError::Unreadable {
        path: path.to_owned(),
        source,
    })
}
