//! The directory `new-ca`, which holds the new certificates until the channels accept them.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

use client::crypto::revocation::RevocationList;
use configtx::Bundle;
use devnet::settings::ADMINISTRATORS;
use identity::Certificate;
use protos::wire::msp::FabricMspConfig;

use super::ca::{self, Ca, OLD_CA};
use super::install::{self, Trust};
use crate::ca_chain::{self, certificate_files};
use crate::organisation::Directory;
use crate::organisation::revoked::is_listed;
use crate::organisation::slots::CaKind;
use crate::{Failure, files, organisation, output};

const STAGING: &str = "new-ca";
/// Certificates in other directories are for TLS. The issuer does not decide this, because one CA can serve both purposes.
const SIGNING_DIRECTORIES: [&str; 5] = ["ca", "cacerts", "intermediatecerts", "signcerts", "admincerts"];

pub(super) struct Staging {
    pub(super) msp_id: String,
    pub(super) signing: Ca,
    pub(super) tls: Ca,
    directory: PathBuf,
    /// The organisation's files with CA certificates.
    trust_files: Vec<PathBuf>,
    /// The organisation's files with valid certificates of an old CA, and their replacements.
    outdated_files: Vec<(PathBuf, Arc<Certificate>)>,
}

/// Creates the CAs that the staging directory below `root` lacks.
pub(super) fn create(root: &Path, msp: FabricMspConfig) -> Result<(), Failure> {
    for (kind, cas) in [
        (CaKind::Signing, [msp.root_certs, msp.intermediate_certs]),
        (CaKind::Tls, [msp.tls_root_certs, msp.tls_intermediate_certs]),
    ] {
        ca::create(&root.join(STAGING).join(kind.folder()), &msp.name, &cas.concat())?;
    }
    Ok(())
}

impl Staging {
    /// Finds the organisation's certificates below `root`, and reissues those that have no replacement yet.
    pub(super) fn open(root: &Path, msp_id: String, configs: &[Bundle]) -> Result<Self, Failure> {
        let directory = root.join(STAGING);
        if !directory.is_dir() {
            return Err(Failure::new(format!(
                "no CA replacement is in progress: {} does not exist",
                directory.display()
            ))
            .hint("start one with ordain config replace-ca, or specify the directory with --dir"));
        }
        let mut staging = Self {
            msp_id,
            signing: Ca::open(directory.join(CaKind::Signing.folder()))?,
            tls: Ca::open(directory.join(CaKind::Tls.folder()))?,
            directory,
            trust_files: Vec::new(),
            outdated_files: Vec::new(),
        };
        let mut lists = Vec::new();
        for own in organisation::all_in(root)
            .iter()
            .filter(|one| one.org.msp_id == staging.msp_id)
        {
            lists.extend(own.revocation_lists()?);
            staging.warn_about_absent_users(own)?;
        }
        for file in certificate_files(vec![root.to_owned()])? {
            // A node admits the reissued certificate of a listed administrator, and its list must not get a CA.
            if !file.ends_with(ADMINISTRATORS) && !file.ancestors().any(|parent| parent.join(OLD_CA).exists())
            {
                staging.add(file, configs, &lists)?;
            }
        }
        Ok(staging)
    }

    fn warn_about_absent_users(&self, directory: &Directory) -> Result<(), Failure> {
        for slot in directory.valid_user_slots()? {
            if slot.is_handed_over()
                && slot
                    .installed()?
                    .is_some_and(|own| own.is_signed_by(&self.signing.old[0]))
            {
                output::warn(&[format!(
                    "{} loses access with --finish, because the user's directory is not here; put it back, with or without \
                     its keys, and repeat ordain config replace-ca before --finish, or create another user",
                    slot.profile.name
                )]);
            }
        }
        Ok(())
    }

    /// `lists` are the saved revocations, which the channels may not have yet.
    fn add(&mut self, file: PathBuf, configs: &[Bundle], lists: &[RevocationList]) -> Result<(), Failure> {
        let text = Certificate::pem_text(&files::read_text_or_binary(&file)?).unwrap_or_default();
        let first = ca_chain::blocks(&text).next().unwrap_or_default();
        let Ok(found) = Certificate::from_pem(first.as_bytes()) else {
            return Ok(());
        };
        let ca = if is_signing(&file) {
            &mut self.signing
        } else {
            &mut self.tls
        };
        if found.is_ca() {
            self.trust_files.push(file);
        } else if found.is_signed_by(&ca.old[0]) {
            let is_rejected = if is_signing(&file) {
                let mut verdicts = configs
                    .iter()
                    .map(|config| ca_chain::validate(config, &self.msp_id, &found));
                is_listed(lists, &found) || verdicts.any(|verdict| verdict.is_err())
            } else {
                is_of_revoked_user(&file, &self.msp_id, configs, lists)?
            };
            if is_rejected || found.expires_at() < SystemTime::now() {
                output::warn(&[format!(
                    "{} is revoked, expired or invalid, and is not replaced",
                    file.display()
                )]);
            } else {
                let new = ca.stage(&file, &found)?;
                self.outdated_files.push((file, new));
            }
        }
        Ok(())
    }

    /// Fails if installing the enrolment certificates would lock their holders out of a channel with `config`.
    pub(super) fn require_accepted(&self, config: &Bundle) -> Result<(), Failure> {
        for (file, new) in self.outdated_files.iter().filter(|(file, _)| is_signing(file)) {
            ca_chain::validate(config, &self.msp_id, new).map_err(|cause| {
                Failure::new(format!(
                    "the replacement for {} would be invalid: {}",
                    file.display(),
                    ca_chain::explain(&cause)
                ))
                .hint("delete it from new-ca/ca/issued, and have it issued again")
            })?;
        }
        Ok(())
    }

    pub(super) fn require_installed(&self) -> Result<(), Failure> {
        self.outdated_files.first().map_or(Ok(()), |(file, _)| {
            Err(
                Failure::new(format!("{} is still from an old CA", file.display()))
                    .hint("first run ordain config replace-ca --apply with the signed plan"),
            )
        })
    }

    /// Replaces the organisation's files. A local MSP validates only its own certificate, so it never needs both CAs.
    pub(super) fn install(&self, tls: Trust) -> Result<(), Failure> {
        for file in &self.trust_files {
            if is_signing(file) {
                install::trusted(&self.signing, file, Trust::New)?;
            } else {
                install::trusted(&self.tls, file, tls)?;
            }
        }
        for (file, new) in &self.outdated_files {
            let new = std::slice::from_ref(new);
            if is_signing(file) {
                install::leaf(&self.signing, file, new)?;
            } else {
                // The other side may trust only the root.
                install::leaf(&self.tls, file, &[new, self.tls.split_new().0].concat())?;
            }
        }
        organisation::refresh(self.directory.parent().unwrap_or(&self.directory));
        Ok(())
    }

    /// Renames the directory, so that the next replacement creates other CAs. It may hold the only copy of the keys.
    pub(super) fn close(&self) -> Result<(), Failure> {
        let archive = self
            .directory
            .with_file_name(format!("ca-{}", ca::id(&self.signing.new[0])));
        fs::rename(&self.directory, &archive).map_err(|error| Failure::file(&archive, &error))?;
        output::step(format_args!(
            "the CAs of {} are replaced; {} has a copy of the new CAs",
            self.msp_id,
            archive.display()
        ))
    }
}

fn is_signing(file: &Path) -> bool {
    file.parent()
        .is_some_and(|parent| SIGNING_DIRECTORIES.iter().any(|name| parent.ends_with(name)))
}

/// An admin listener that trusts the TLS CA ignores revocations, so a revoked user must not get a certificate of the new TLS CA.
fn is_of_revoked_user(
    file: &Path,
    msp_id: &str,
    configs: &[Bundle],
    lists: &[RevocationList],
) -> Result<bool, Failure> {
    let folder = match file.ancestors().nth(2) {
        Some(user) if file.ends_with("tls/client.crt") => user.join("msp/signcerts"),
        _ => return Ok(false),
    };
    if !folder.is_dir() {
        return Ok(false);
    }
    let own = ca_chain::read_all(vec![folder])?;
    let is_revoked = |one: &Arc<Certificate>| {
        is_listed(lists, one)
            || configs
                .iter()
                .any(|config| ca_chain::is_revoked(config, msp_id, one))
    };
    Ok(!own.is_empty() && own.iter().all(is_revoked))
}
