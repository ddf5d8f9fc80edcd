//! Extends root CAs, and the certificates that they issued, without changing keys, serial numbers or start dates.
//!
//! An MSP validates a chain at the start of the certificate's validity. Old and new certificates are therefore valid
//! under both the old and the new CA certificate, so a channel accepts a renewed administrator before it is updated.
//! Revocation lists name serial numbers, so a revoked certificate stays revoked, and a later revocation covers both versions.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::SystemTime;

use identity::Certificate;
use protos::der::INTEGER;
use x509_parser::prelude::{FromDer as _, X509Certificate};

use super::authority::Authority;
use super::certificate::Validity;
use super::renewal::{END, RenewedCertificate, ca_folders};
use super::{CryptoError, SubjectSpec, der};

const BEGIN: &str = "-----BEGIN CERTIFICATE-----";

/// Renews root CAs and their certificates, file by file.
pub struct CaRenewal {
    roots: Vec<(Authority, Certificate)>,
    skipped: Vec<String>,
    expires_at: SystemTime,
    /// The new certificates, by the fields that a renewal preserves. MSPs compare certificates byte for byte, so all
    /// copies must get the same replacement, including those that an interrupted run has already renewed.
    issued: BTreeMap<Vec<Vec<u8>>, String>,
}

impl std::fmt::Debug for CaRenewal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("CaRenewal").finish_non_exhaustive()
    }
}

impl CaRenewal {
    /// Loads the root CAs of the organisations below `root`. Returns `None` if no root CA has its key there.
    pub fn open(root: &Path, now: SystemTime) -> Option<Self> {
        let (mut roots, mut skipped) = (Vec::new(), Vec::new());
        for folder in ca_folders(root).filter(|folder| folder.exists()) {
            match open_root(&folder, now) {
                Ok(ca) => roots.push(ca),
                Err(cause) => skipped.push(format!(
                    "the CA in {} and its certificates were not renewed: {cause}",
                    folder.display()
                )),
            }
        }
        let latest = roots.iter().map(|(ca, _)| ca.expires_at).max()?;
        Some(Self {
            roots,
            skipped,
            expires_at: Validity::starting(now).not_after.max(latest),
            issued: BTreeMap::new(),
        })
    }

    /// Describes each CA that cannot be renewed.
    pub fn skipped(&self) -> &[String] {
        &self.skipped
    }

    /// Renews the certificates of these CAs in a PEM file, and keeps the rest. Returns `None` if there are none.
    pub fn renew_file(&mut self, text: &str) -> Result<Option<RenewedCertificate>, CryptoError> {
        let mut pem = String::new();
        for part in text.split_inclusive(END) {
            let (before, old) = part.split_at(part.rfind(BEGIN).unwrap_or(part.len()));
            pem.push_str(before);
            pem.push_str(self.renew(old)?.as_deref().map_or(old, str::trim_end));
        }
        let expires_at = self.expires_at;
        Ok((pem != text).then_some(RenewedCertificate { pem, expires_at }))
    }

    fn renew(&mut self, pem: &str) -> Result<Option<String>, CryptoError> {
        let Ok(certificate) = Certificate::from_pem(pem.as_bytes()) else {
            return Ok(None);
        };
        // Verify the signature, because a file from another organisation can name any issuer.
        let issuer = self.roots.iter().find(|(_, root)| certificate.is_signed_by(root));
        let (Some((ca, root)), Ok((_, old))) = (issuer, X509Certificate::from_der(certificate.der())) else {
            return Ok(None);
        };
        let validity = Validity {
            not_before: certificate.valid_from().max(root.valid_from()),
            not_after: self.expires_at,
        };
        let (new, _) = ca.reissue(&old, None, der::element(INTEGER, old.raw_serial()), validity)?;
        let names = [
            old.raw_serial(),
            old.issuer().as_raw(),
            old.subject().as_raw(),
            old.public_key().raw,
        ];
        let extensions = old.extensions().iter().map(|extension| extension.value);
        let preserved = names.into_iter().chain(extensions).map(<[u8]>::to_vec).collect();
        Ok(Some(self.issued.entry(preserved).or_insert(new).clone()))
    }
}

fn open_root(folder: &Path, now: SystemTime) -> Result<(Authority, Certificate), Box<dyn std::error::Error>> {
    let ca = Authority::open(folder, &SubjectSpec::default(), now)?;
    let own = Certificate::from_pem(ca.certificate().as_bytes())?;
    if !own.is_signed_by(&own) {
        return Err("it is not a root CA".into());
    }
    Ok((ca, own))
}
