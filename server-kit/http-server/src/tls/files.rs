//! Reads certificates and keys from PEM files.

use std::path::Path;

use identity::{KeyError, Signer};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use super::TlsError;
use crate::key_file;

/// Reads all certificates in `file`. Fails if there are none.
pub fn certificates(file: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let text = ordain_tls::separate_certificates(&read(file)?);
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&text).collect();
    let found = found.map_err(|error| broken(file, &error))?;
    if found.is_empty() {
        return Err(TlsError::Missing {
            file: file.to_owned(),
            what: "certificate",
        });
    }
    Ok(found)
}

/// Reads the first private key in `file`, in PKCS#8, SEC1 or PKCS#1 format.
pub fn private_key(file: &Path) -> Result<PrivateKeyDer<'static>, TlsError> {
    let text = read(file)?;
    PrivateKeyDer::from_pem_slice(&text).map_err(|error| match error {
        rustls::pki_types::pem::Error::NoItemsFound if is_encrypted(&text) => TlsError::Broken {
            file: file.to_owned(),
            what: KeyError::Encrypted.to_string(),
        },
        rustls::pki_types::pem::Error::NoItemsFound => TlsError::Missing {
            file: file.to_owned(),
            what: "private key",
        },
        error => broken(file, &error),
    })
}

/// Whether the key has a passphrase, which a server cannot prompt for.
fn is_encrypted(file: &[u8]) -> bool {
    let text = String::from_utf8_lossy(file);
    Signer::from_pem(&text).err() == Some(KeyError::Encrypted)
}

fn read(file: &Path) -> Result<Vec<u8>, TlsError> {
    key_file::read(file).map_err(|source| TlsError::Unreadable {
        file: file.to_owned(),
        source,
    })
}

fn broken(file: &Path, error: &rustls::pki_types::pem::Error) -> TlsError {
    TlsError::Broken {
        file: file.to_owned(),
        what: error.to_string(),
    }
}
