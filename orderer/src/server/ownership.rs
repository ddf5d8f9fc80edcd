//! Decides whether Fabric or Ordain may vote from a shared volume (`docs/spec/takeover.md` §1).
//!
//! ```text
//! takeover:   copy and convert ──> install the fence ──> owner: ordain
//! hand-back:  copy and convert ──> owner: fabric ──> remove the fence
//! ```
//!
//! The owner's files are authoritative, and the other program's files are only a copy. Ordain runs only as the owner,
//! and the fence stops Fabric.

use std::path::{Path, PathBuf};
use std::{fs, io};

use atomic_file::{AtomicFile, sync_parent};
use input::advice::NEXT;
use ledger::disk::RealDisk;

use crate::config::fabric_volume::{
    FENCE, FabricVersion, FabricVolume, MOVE_MARKER, OWN_FOLDER, OWNED_BLOCKS, is_shared,
};

/// Fabric expects a file with this name.
const FENCE_CONTENT: &str = "blockfile_000000";
const FENCE_README: &str = "\
Ordain has taken over this volume, so Fabric's blocks and logs are outdated. This directory stops Fabric from voting
with them. Do not delete it. To return to Fabric, start Ordain with ORDERER_FILELEDGER_FABRICDATA=hand-back.
";
const RECOVERY: &str = "see docs/operating/migrate.md#if-files-were-deleted";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Owner {
    Fabric,
    Ordain {
        /// The version that wrote the volume, if its channels showed it.
        previous: Option<FabricVersion>,
    },
}

/// Why neither program's files are known to be authoritative.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OwnerError {
    #[error("cannot read {}: {source}{NEXT}run as the node's user", .path.display())]
    Unreadable { path: PathBuf, source: io::Error },
    #[error(
        "{} is missing or corrupt, although Ordain has written {}{NEXT}check that all volumes are mounted, and {RECOVERY}",
        .record.display(), .evidence.display()
    )]
    Unknown { record: PathBuf, evidence: PathBuf },
    #[error("{} was deleted, so Fabric may have voted from this volume since the takeover{NEXT}{RECOVERY}", .0.display())]
    Unfenced(PathBuf),
    #[error(
        "{} shows a takeover that FileLedger.Location does not record, so one of them was restored from an old \
         copy{NEXT}mount the current volumes, or see docs/operating/recover.md#a-lost-disk", .0.display()
    )]
    Restored(PathBuf),
    #[error("a hand-back of {} was interrupted{NEXT}repeat it, or start the node", .0.display())]
    Moving(PathBuf),
}

impl FabricVolume {
    pub(crate) fn owner_file(&self) -> PathBuf {
        self.location.join(OWN_FOLDER).join("owner")
    }

    pub(crate) fn owner(&self) -> Result<Owner, OwnerError> {
        if self.is_native && !is_shared(&self.location) {
            return Ok(Owner::Ordain { previous: None });
        }
        if self.location.join(MOVE_MARKER).exists() {
            return Err(OwnerError::Moving(self.location.clone()));
        }
        let (path, fence) = (self.owner_file(), self.location.join(FENCE));
        let text = match input::file::read_to_string(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
            read => read.map_err(|source| OwnerError::Unreadable { path, source })?,
        };
        let mut words = text.split_whitespace();
        match words.next() {
            Some("fabric") if !fence.exists() && self.log_marker().exists() => {
                Err(OwnerError::Restored(self.log_marker()))
            }
            Some("fabric") => Ok(Owner::Fabric),
            Some("ordain") if fence.join(FENCE_CONTENT).is_dir() => Ok(Owner::Ordain {
                previous: words.next().and_then(|version| version.parse().ok()),
            }),
            Some("ordain") => Err(OwnerError::Unfenced(fence)),
            _ => self.check_untouched().map(|()| Owner::Fabric),
        }
    }

    /// Fails if Ordain has written a block, a log or the fence. It records the owner before any of these, so the record
    /// must then have been lost.
    fn check_untouched(&self) -> Result<(), OwnerError> {
        let folders = [
            self.location.join(FENCE),
            self.location.join(OWNED_BLOCKS),
            self.location.join(OWN_FOLDER).join("chains"),
            self.wal_dir.join(OWN_FOLDER).join("wal"),
        ];
        let is_used =
            |folder: &PathBuf| !ledger::foreign::entries(folder).is_ok_and(|entries| entries.is_empty());
        let record = self.owner_file();
        let evidence = folders.into_iter().find(is_used);
        evidence.map_or(Ok(()), |evidence| Err(OwnerError::Unknown { record, evidence }))
    }

    /// Atomic and durable. The caller must hold the lock of Ordain's ledgers.
    pub(crate) fn set_owner(&self, owner: Owner) -> io::Result<()> {
        let text = match owner {
            Owner::Fabric => "fabric\n".to_owned(),
            Owner::Ordain { previous: None } => "ordain\n".to_owned(),
            Owner::Ordain {
                previous: Some(version),
            } => format!("ordain {version}\n"),
        };
        AtomicFile::create(&self.owner_file(), "~", 0o600)?.write(text.as_bytes())
    }

    /// Atomic and durable. Succeeds if the fence exists.
    pub(crate) fn install_fence(&self) -> io::Result<()> {
        let fence = self.location.join(FENCE);
        if fence.join(FENCE_CONTENT).is_dir() {
            sync_parent(&fence)?;
        } else {
            let content = self.spare_fence().join(FENCE_CONTENT);
            RealDisk::open(&content)?;
            fs::write(content.join("README"), FENCE_README)?;
            RealDisk::open(&self.location.join("chains"))?;
            rename(&self.spare_fence(), &fence)?;
        }
        RealDisk::open(&self.log_marker()).map(drop)
    }

    /// Atomic and durable. Succeeds if there is no fence.
    pub(crate) fn remove_fence(&self) -> io::Result<()> {
        remove_folder(&self.log_marker())?;
        let fence = self.location.join(FENCE);
        if fence.try_exists()? {
            remove_folder(&self.spare_fence())?;
            rename(&fence, &self.spare_fence())?;
        }
        Ok(())
    }

    /// Records where Fabric's block files ended at the takeover. Every version deletes it with the fence, so it never
    /// describes files that Fabric has changed since.
    pub(crate) fn positions_file(&self) -> PathBuf {
        self.log_marker().join("positions.json")
    }

    fn spare_fence(&self) -> PathBuf {
        self.location.join(OWN_FOLDER).join("fence")
    }
}

/// Durably moves a folder to another parent.
pub(crate) fn rename(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to)?;
    sync_parent(to)?;
    sync_parent(from)
}

/// Durably removes a folder with its contents, if it exists.
pub(crate) fn remove_folder(folder: &Path) -> io::Result<()> {
    match fs::remove_dir_all(folder) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed.and_then(|()| sync_parent(folder)),
    }
}
