//! Renews certificates. A renewed certificate has the same names, a later expiry date, and either the same key or a new
//! one.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use identity::Certificate;
use jiff::Timestamp;
use x509_parser::prelude::{FromDer as _, X509Certificate};

use super::authority::{Authority, TLS_KEY, is_issuer};
use super::certificate::to_system_time;
use super::key::PrivateKey;
use super::{CryptoError, SubjectSpec};

/// Last line of a certificate in PEM form.
pub(super) const END: &str = "-----END CERTIFICATE-----";

/// A certificate file with a later expiry date.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RenewedCertificate {
    /// Content of the file.
    pub pem: String,
    /// Expiry date.
    pub expires_at: SystemTime,
}

/// Error renewing a certificate.
#[derive(Debug, thiserror::Error)]
pub enum RenewalError {
    /// The text is not a certificate.
    #[error("the file contains no PEM certificate")]
    NotPem,
    /// The certificate is a CA certificate, which is copied into many files and channels.
    #[error("cannot renew a CA certificate")]
    Authority,
    /// The issuer's key is not available.
    #[error("the certificate was not issued by any CA in {}", root.display())]
    NoAuthority {
        /// The folder that contains all organisations.
        root: PathBuf,
    },
    /// A new certificate would not expire later than the old one.
    #[error("cannot extend the certificate: it is already valid until its CA expires, on {end}")]
    AuthorityExpires {
        /// Expiry date in RFC 3339.
        end: String,
    },
    /// The new certificate cannot be created.
    #[error(transparent)]
    Crypto(#[from] CryptoError),
}

/// Renews the first certificate in `pem` using its issuing CA, which must be in the folder of an organisation below
/// `root`. The certificate's own key is not needed.
pub fn renew(root: &Path, pem: &str, now: SystemTime) -> Result<RenewedCertificate, RenewalError> {
    reissue(root, pem, None, now)
}

/// Like [`renew`], but for a new P-256 key, which is returned as PEM. The certificate need not expire later than the old one.
pub fn renew_with_new_key(
    root: &Path,
    pem: &str,
    now: SystemTime,
) -> Result<(RenewedCertificate, String), RenewalError> {
    let key = PrivateKey::generate(TLS_KEY)?;
    Ok((reissue(root, pem, Some(&key), now)?, key.pem()))
}

fn reissue(
    root: &Path,
    pem: &str,
    new_key: Option<&PrivateKey>,
    now: SystemTime,
) -> Result<RenewedCertificate, RenewalError> {
    let der = pem::parse(pem).map_err(|_| RenewalError::NotPem)?;
    let (_, old) = X509Certificate::from_der(der.contents()).map_err(|_| RenewalError::NotPem)?;
    if old.is_ca() {
        return Err(RenewalError::Authority);
    }
    let Some(issuer) = cas(root, now).find(|ca| ca.has_issued(&old)) else {
        return Err(missing_issuer(root, der.contents(), now));
    };
    let needed_until = match new_key {
        Some(_) => now,
        None => to_system_time(old.validity().not_after),
    };
    if issuer.expires_at <= needed_until {
        let end = Timestamp::try_from(issuer.expires_at).map_err(|_| CryptoError::Clock)?;
        return Err(RenewalError::AuthorityExpires { end: end.to_string() });
    }
    let (mut renewed, expires_at) = issuer.renew(&old, new_key)?;
    // Keep the intermediate certificates that follow in the file.
    if let Some((_, rest)) = pem.split_once(END) {
        renewed.push_str(rest.trim_start());
    }
    Ok(RenewedCertificate {
        pem: renewed,
        expires_at,
    })
}

/// Distinguishes a CA whose key is offline or unusable from an unknown CA.
fn missing_issuer(root: &Path, certificate: &[u8], now: SystemTime) -> RenewalError {
    let certificate = Certificate::from_der(certificate).ok();
    let folder = certificate.and_then(|leaf| ca_folders(root).find(|folder| is_issuer(folder, &leaf)));
    match folder.map(|folder| Authority::open(&folder, &SubjectSpec::default(), now)) {
        Some(Err(cause)) => cause.into(),
        _ => RenewalError::NoAuthority {
            root: root.to_owned(),
        },
    }
}

/// Returns the CAs below `root` whose keys are available.
fn cas(root: &Path, now: SystemTime) -> impl Iterator<Item = Authority> {
    ca_folders(root).filter_map(move |folder| Authority::open(&folder, &SubjectSpec::default(), now).ok())
}

pub(super) fn ca_folders(root: &Path) -> impl Iterator<Item = PathBuf> {
    let families = ["ordererOrganizations", "peerOrganizations"].map(|family| root.join(family));
    let organisations = families.into_iter().flat_map(fs::read_dir).flatten().flatten();
    organisations.flat_map(|organisation| ["ca", "tlsca"].map(|folder| organisation.path().join(folder)))
}
