//! CAs for client certificates, from files and from channel configs.

use std::path::PathBuf;

use identity::Certificate;
use ordain_tls::Authorities;
use ordain_tls::authorities::{OrganisationCas, check_authority};
use ordain_tls::expiry::{self, ExpiringCertificate};
use ordain_tls::fault::certificate_fault;
use rustls::pki_types::CertificateDer;

use super::{TlsError, files};

/// The CAs for client certificates.
#[derive(Debug, Default)]
pub struct Roots {
    /// CAs from the files listed in the settings.
    pub from_settings: Vec<CertificateDer<'static>>,
    /// CAs from the channel configs.
    pub from_channels: OrganisationCas,
}

impl Roots {
    pub fn from_files(files: &[PathBuf]) -> Result<Self, TlsError> {
        Ok(Self {
            from_settings: read(files)?,
            from_channels: OrganisationCas::default(),
        })
    }

    /// Lists the CAs that were loaded from `files`.
    pub fn certificates(&self, files: &[PathBuf]) -> Vec<ExpiringCertificate> {
        let names: Vec<_> = files.iter().map(|file| file.display().to_string()).collect();
        expiry::authorities(&names.join(" or "), &self.from_settings)
    }

    /// Returns the certificates in the files that belong to a client instead of a CA.
    pub(super) fn clients(&self) -> impl Iterator<Item = Certificate> {
        let all = self
            .from_settings
            .iter()
            .filter_map(|der| Certificate::from_der(der).ok());
        all.filter(|one| !one.is_ca() && !one.is_signed_by(one))
    }

    pub fn authorities(&self) -> Authorities {
        self.organisations().authorities()
    }

    pub(super) fn organisations(&self) -> OrganisationCas {
        self.from_channels.with_local(&self.from_settings)
    }
}

/// Reads the certificates in these files, and checks that each is usable as a CA.
pub fn read(files: &[PathBuf]) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let mut roots = Vec::new();
    for file in files {
        let found = files::certificates(file)?;
        for root in &found {
            check_authority(root).map_err(|error| TlsError::Broken {
                file: file.clone(),
                what: format!("not usable as a CA certificate: {}", certificate_fault(&error)),
            })?;
        }
        roots.extend(found);
    }
    Ok(roots)
}
