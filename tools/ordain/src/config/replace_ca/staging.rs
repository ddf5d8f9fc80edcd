//! The directory `new-ca`, which holds the new certificates until the channels accept them.
//!
//! ```text
//! new-ca/ca, new-ca/tlsca     the signing CA and the TLS CA, each with:
//!   ca.pem, priv_sk           the new CA; an external CA provides no key
//!   issued/*.pem              the reissued certificates, which are matched by key
//!   replaced.crt              the old CA
//! ```

use std::fs;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use bytes::Bytes;
use client::config_change::certificate;
use client::crypto::{reissue_under, successor_ca};
use configtx::Bundle;
use configtx::identity::Certificate;
use prost::Message as _;
use protos::wire::msp::{FabricMspConfig, SerializedIdentity};

use crate::crypto::certificate_files;
use crate::{Failure, files, output};

const STAGING: &str = "new-ca";
const OLD_CA: &str = "replaced.crt";
const NEW_CA: &str = "ca.pem";
const KEY: &str = "priv_sk";
/// Certificates in other directories are for TLS. The issuer does not decide this, because one CA can serve both purposes.
const SIGNING_DIRECTORIES: [&str; 4] = ["ca", "cacerts", "signcerts", "admincerts"];
const PEM_END: &str = "-----END CERTIFICATE-----";
const FILE_MODE: u32 = 0o644;
const KEY_MODE: u32 = 0o600;

pub(super) struct Staging {
    pub(super) msp_id: String,
    pub(super) signing: Ca,
    pub(super) tls: Ca,
    directory: PathBuf,
}

/// An old CA and its successor.
pub(super) struct Ca {
    directory: PathBuf,
    old: Certificate,
    new: Certificate,
    issued: Vec<Certificate>,
    /// The organisation's files with CA certificates.
    trust_files: Vec<PathBuf>,
    /// The organisation's files with valid certificates of the old CA, and their new content.
    outdated_files: Vec<(PathBuf, Bytes)>,
}

/// The CAs that a file of trusted CAs lists.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Trust {
    Both,
    New,
}

/// Creates the CAs that the staging directory below `root` lacks.
pub(super) fn create(root: &Path, msp: &FabricMspConfig) -> Result<(), Failure> {
    for (name, roots) in [("ca", &msp.root_certs), ("tlsca", &msp.tls_root_certs)] {
        let directory = root.join(STAGING).join(name);
        let old = roots.first().ok_or_else(|| {
            Failure::new(format!("{} has no TLS CA", msp.name))
                .hint("change its CA with ordain config set-org-msp")
        })?;
        if !directory.join(NEW_CA).exists() {
            successor_ca(&Certificate::from_pem(old)?, &msp.name, SystemTime::now())?.write(&directory)?;
            output::step(format_args!("created a CA in {}", directory.display()))?;
        }
        if !directory.join(OLD_CA).exists() {
            files::replace(&directory.join(OLD_CA), old, FILE_MODE)?;
        }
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
        let (mut signing, mut tls) = (
            Ca::open(directory.join("ca"))?,
            Ca::open(directory.join("tlsca"))?,
        );
        for file in certificate_files(vec![root.to_owned()])? {
            if file.ancestors().any(|parent| parent.join(OLD_CA).exists()) {
                continue;
            }
            let Ok(found) = Certificate::from_pem(&files::read(&file)?) else {
                continue;
            };
            let parent = file.parent().unwrap_or(root);
            let is_signing = SIGNING_DIRECTORIES.iter().any(|name| parent.ends_with(name));
            let ca = if is_signing { &mut signing } else { &mut tls };
            if found.is_ca() {
                ca.trust_files.push(file);
            } else if found.is_signed_by(&ca.old) {
                let is_rejected =
                    is_signing && !configs.iter().all(|config| accepts(config, &msp_id, &found));
                if is_rejected || found.expires_at() < SystemTime::now() {
                    output::warn(&[format!(
                        "{} is revoked, expired or invalid, and is not replaced",
                        file.display()
                    )]);
                } else {
                    ca.stage(file, &found)?;
                }
            }
        }
        Ok(Self {
            msp_id,
            signing,
            tls,
            directory,
        })
    }

    pub(super) fn require_installed(&self) -> Result<(), Failure> {
        let mut outdated = self.signing.outdated_files.iter().chain(&self.tls.outdated_files);
        outdated.next().map_or(Ok(()), |(file, _)| {
            Err(
                Failure::new(format!("{} is still from an old CA", file.display()))
                    .hint("first run ordain config replace-ca --apply with the signed plan"),
            )
        })
    }

    /// Replaces the organisation's files. A local MSP validates only its own certificate, so it never needs both CAs.
    pub(super) fn install(&self, tls: Trust) -> Result<(), Failure> {
        self.tls.install(tls)?;
        self.signing.install(Trust::New)
    }

    /// Renames the directory, so that the next replacement creates other CAs. It may hold the only copy of the keys.
    pub(super) fn close(&self) -> Result<(), Failure> {
        let archive = self
            .directory
            .with_file_name(format!("ca-{}", hex::encode(self.signing.new.serial())));
        fs::rename(&self.directory, &archive).map_err(|error| Failure::file(&archive, &error))?;
        output::step(format_args!(
            "the CAs of {} are replaced; {} has a copy of the new CAs",
            self.msp_id,
            archive.display()
        ))
    }
}

fn accepts(config: &Bundle, msp_id: &str, certificate: &Certificate) -> bool {
    let identity = SerializedIdentity {
        mspid: msp_id.to_owned(),
        id_bytes: certificate.to_pem().into(),
    };
    config
        .identify(&identity.encode_to_vec())
        .is_ok_and(|identity| identity.validate().is_ok())
}

fn read(file: &Path) -> Result<Certificate, Failure> {
    Certificate::from_pem(&files::read(file)?)
        .map_err(|error| Failure::new(format!("{} is not a certificate: {error}", file.display())))
}

impl Ca {
    fn open(directory: PathBuf) -> Result<Self, Failure> {
        let (old, new) = (read(&directory.join(OLD_CA))?, read(&directory.join(NEW_CA))?);
        if old.public_key() == new.public_key() {
            return Err(Failure::new(format!(
                "the CA in {} has the key of the old CA",
                directory.display()
            ))
            .hint("install a renewed CA certificate with ordain config set-org-msp"));
        }
        let issued = directory.join("issued");
        fs::create_dir_all(&issued).map_err(|error| Failure::file(&issued, &error))?;
        let issued = certificate_files(vec![issued])?;
        Ok(Self {
            issued: issued.iter().map(|file| read(file)).collect::<Result<_, _>>()?,
            trust_files: Vec::new(),
            outdated_files: Vec::new(),
            directory,
            old,
            new,
        })
    }

    pub(super) fn new_pem(&self) -> Bytes {
        self.new.to_pem().into()
    }

    /// Whether `pem` is a certificate of the old CA itself, possibly a renewed one.
    pub(super) fn is_old(&self, pem: &[u8]) -> bool {
        Certificate::from_pem(pem).is_ok_and(|found| found.public_key() == self.old.public_key())
    }

    /// Whether the old CA has issued `pem`.
    pub(super) fn is_outdated(&self, pem: &[u8]) -> bool {
        Certificate::from_pem(pem).is_ok_and(|found| found.is_signed_by(&self.old))
    }

    /// Returns the new certificate for the key in `pem`, or `None` if the old CA has not issued `pem`.
    pub(super) fn replacement(&self, pem: &[u8]) -> Result<Option<Bytes>, Failure> {
        if !self.is_outdated(pem) {
            return Ok(None);
        }
        let found = self.find(&Certificate::from_pem(pem)?).ok_or_else(|| {
            Failure::new(format!("{} has no replacement for {}", self.directory.join("issued").display(), certificate::line(pem)))
                .hint("copy the certificates of that node or user below --dir or, with an external CA, add one for the same key")
        })?;
        Ok(Some(found.to_pem().into()))
    }

    fn find(&self, old: &Certificate) -> Option<&Certificate> {
        self.issued.iter().find(|new| {
            new.public_key() == old.public_key()
                && new.organizational_units() == old.organizational_units()
                && new.is_signed_by(&self.new)
        })
    }

    fn stage(&mut self, file: PathBuf, old: &Certificate) -> Result<(), Failure> {
        if self.find(old).is_none() && self.directory.join(KEY).exists() {
            let pem = reissue_under(&self.directory, old, SystemTime::now())?;
            let new = Certificate::from_pem(pem.as_bytes())?;
            let staged = self
                .directory
                .join(format!("issued/{}.pem", hex::encode(new.serial())));
            files::replace(&staged, pem.as_bytes(), FILE_MODE)?;
            output::step(format_args!("issued a replacement for {}", file.display()))?;
            self.issued.push(new);
        }
        let new = self.replacement(old.to_pem().as_bytes())?;
        self.outdated_files.extend(new.map(|new| (file, new)));
        Ok(())
    }

    fn install(&self, trust: Trust) -> Result<(), Failure> {
        for file in &self.trust_files {
            if let Some(text) = self.with_trust(files::text(&files::read(file)?)?, trust) {
                self.install_key(file)?;
                files::replace(file, text.as_bytes(), FILE_MODE)?;
            }
        }
        self.outdated_files
            .iter()
            .try_for_each(|(file, new)| files::replace(file, new, FILE_MODE))
    }

    /// Returns `None` unless `bundle` has the old CA. The new CA comes first, since some readers use one certificate.
    fn with_trust(&self, bundle: &str, trust: Trust) -> Option<String> {
        let new = self.new.to_pem();
        let mut blocks: Vec<_> = bundle.split_inclusive(PEM_END).map(str::trim).collect();
        let position = blocks.iter().position(|block| self.is_old(block.as_bytes()))?;
        if !blocks.contains(&new.trim()) {
            blocks.insert(position, new.trim());
        }
        blocks.retain(|block| !block.is_empty() && (trust == Trust::Both || !self.is_old(block.as_bytes())));
        Some(blocks.join("\n") + "\n")
    }

    /// Replaces the key beside a CA's certificate, if there is one, so that the new CA issues from now on.
    fn install_key(&self, certificate: &Path) -> Result<(), Failure> {
        let (staged, key) = (self.directory.join(KEY), certificate.with_file_name(KEY));
        if !staged.exists() || !key.exists() {
            return Ok(());
        }
        let backup = key.with_extension(format!("{}.old", hex::encode(self.old.serial())));
        if !backup.exists() {
            files::replace(&backup, &files::read(&key)?, KEY_MODE)?;
        }
        files::replace(&key, &files::read(&staged)?, KEY_MODE)
    }
}
