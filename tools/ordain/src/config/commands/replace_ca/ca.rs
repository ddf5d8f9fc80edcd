//! The replacement of the signing CA or the TLS CA, in its directory below `new-ca`.
//!
//! ```text
//! ca.pem, priv_sk     the new CA with its issuers; an external CA provides no key
//! issued/*.pem        the reissued certificates, which are matched by key
//! replaced.crt        the old CA with its issuers
//! replaced/*.pem      copies of the old certificates
//! ```

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

use bytes::Bytes;
use client::config_change::certificate;
use client::crypto::{reissue_under, successor_ca};
use identity::Certificate;
use protos::block::data_hash;

use crate::{Failure, ca_chain, files, output};

pub(super) const OLD_CA: &str = "replaced.crt";
pub(super) const KEY: &str = "priv_sk";
pub(super) const FILE_MODE: u32 = 0o644;
const NEW_CA: &str = "ca.pem";
const ID_BYTES: usize = 8;

/// An old CA and its successor. Each chain leads from the issuing CA to the root, and the chains may share issuers.
pub(super) struct Ca {
    pub(super) directory: PathBuf,
    pub(super) old: Vec<Arc<Certificate>>,
    pub(super) new: Vec<Arc<Certificate>>,
    issued: Vec<Arc<Certificate>>,
}

/// Records the `current` CAs, and creates their successor unless the operator has provided `directory`.
pub(super) fn create(directory: &Path, msp_id: &str, current: &[Bytes]) -> Result<(), Failure> {
    if directory.join(OLD_CA).exists() {
        return Ok(());
    }
    let current = current.iter().map(|pem| Certificate::from_pem(pem).map(Arc::new));
    let old = ca_chain::single(&current.collect::<Result<Vec<_>, _>>()?, &[]).map_err(|cause| {
        Failure::new(format!("cannot replace the CAs of {msp_id}: {cause}"))
            .hint("finish any other replacement first, or change the CAs with ordain config set-org-msp")
    })?;
    if !directory.exists() {
        // A certificate without its key would be mistaken for an external CA.
        let partial = directory.with_extension("part");
        let _ = fs::remove_dir_all(&partial); // writing reports any file that remains
        successor_ca(&old[0], msp_id, SystemTime::now())?.write(&partial)?;
        [KEY, NEW_CA, "."]
            .iter()
            .try_for_each(|name| File::open(partial.join(name))?.sync_all())
            .and_then(|()| sdk::atomic_file::rename(&partial, directory))
            .map_err(|error| Failure::file(directory, &error))?;
        output::step(format_args!("created a CA in {}", directory.display()))?;
    }
    files::replace(&directory.join(OLD_CA), to_pem(&old).as_bytes(), FILE_MODE)
}

pub(super) fn to_pem(certificates: &[Arc<Certificate>]) -> String {
    certificates.iter().map(|one| one.to_pem()).collect()
}

/// Whether `pem` is a certificate of one of `cas`, possibly a renewed one.
pub(super) fn is_among(cas: &[Arc<Certificate>], pem: &[u8]) -> bool {
    Certificate::from_pem(pem).is_ok_and(|found| cas.iter().any(|ca| ca.public_key() == found.public_key()))
}

/// Identifies a certificate in file names. Serial numbers are unique only within one CA.
pub(super) fn id(certificate: &Certificate) -> String {
    hex::encode(&data_hash([&certificate.der()[..]])[..ID_BYTES])
}

/// Writes `certificate` to its own file in `directory`.
pub(super) fn save(directory: &Path, certificate: &Certificate) -> Result<(), Failure> {
    fs::create_dir_all(directory).map_err(|error| Failure::file(directory, &error))?;
    files::replace(
        &directory.join(format!("{}.pem", id(certificate))),
        certificate.to_pem().as_bytes(),
        FILE_MODE,
    )
}

fn read_chain(file: &Path, known: &[Arc<Certificate>]) -> Result<Vec<Arc<Certificate>>, Failure> {
    ca_chain::single(&ca_chain::read(file)?, known).map_err(|cause| {
        Failure::new(format!("cannot use {}: {cause}", file.display()))
            .hint("the file must contain the issuing CA and all CAs up to its root")
    })
}

impl Ca {
    pub(super) fn open(directory: PathBuf) -> Result<Self, Failure> {
        let old = read_chain(&directory.join(OLD_CA), &[])?;
        let new = read_chain(&directory.join(NEW_CA), &old)?;
        // A CA with a subordinate may not issue identities, so neither issuing CA can be in the other chain.
        if is_among(&old, new[0].to_pem().as_bytes()) || is_among(&new, old[0].to_pem().as_bytes()) {
            return Err(Failure::new(format!(
                "the CA in {} has the key of an old CA, or is signed by the old issuing CA",
                directory.display()
            ))
            .hint("use a CA with a new key; a renewed CA that keeps its key and its start date needs no replacement, see docs/operating/certificates.md#renewal"));
        }
        let folder = directory.join("issued");
        fs::create_dir_all(&folder).map_err(|error| Failure::file(&folder, &error))?;
        let issued = ca_chain::read_all(vec![folder])?;
        Ok(Self {
            directory,
            old,
            new,
            issued,
        })
    }

    /// Returns the new intermediate CAs and the new root.
    pub(super) fn split_new(&self) -> (&[Arc<Certificate>], &[Arc<Certificate>]) {
        self.new.split_at(self.new.len() - 1)
    }

    /// Whether `pem` is a CA that only the old chain has.
    pub(super) fn is_retired(&self, pem: &[u8]) -> bool {
        is_among(&self.old, pem) && !is_among(&self.new, pem)
    }

    /// Whether the old CA has issued `pem`.
    pub(super) fn is_outdated(&self, pem: &[u8]) -> bool {
        Certificate::from_pem(pem).is_ok_and(|found| found.is_signed_by(&self.old[0]))
    }

    /// Returns the new certificate for the key in `pem`, or `None` if the old CA has not issued `pem`.
    pub(super) fn replacement(&self, pem: &[u8]) -> Result<Option<Bytes>, Failure> {
        if !self.is_outdated(pem) {
            return Ok(None);
        }
        Ok(Some(self.find(&Certificate::from_pem(pem)?)?.to_pem().into()))
    }

    fn find(&self, old: &Certificate) -> Result<Arc<Certificate>, Failure> {
        let found = self.issued.iter().find(|new| {
            new.public_key() == old.public_key()
                && new.organizational_units() == old.organizational_units()
                && (new.valid_from()..new.expires_at()).contains(&SystemTime::now())
                && new.is_signed_by(&self.new[0])
        });
        found.cloned().ok_or_else(|| {
            let folder = self.directory.join("issued");
let name = certificate::line(old.to_pem().as_bytes());
            Failure::new(format!("{} has no valid replacement for {name}", folder.display()))
                .hint("copy the certificates of that node or user below --dir or, with an external CA, add one for the same key and OUs")
        })
    }

    /// Returns the replacement for the certificate `old` in `file`, and issues it first if necessary.
    pub(super) fn stage(&mut self, file: &Path, old: &Certificate) -> Result<Arc<Certificate>, Failure> {
        if self.find(old).is_err() && self.directory.join(KEY).exists() {
            let pem = reissue_under(&self.directory, old, SystemTime::now())?;
            let new = Certificate::from_pem(pem.as_bytes())?;
            save(&self.directory.join("issued"), &new)?;
            output::step(format_args!("issued a replacement for {}", file.display()))?;
            self.issued.push(Arc::new(new));
        }
        self.find(old)
    }
}
