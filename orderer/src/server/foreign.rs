//! Refuses to start on the data folders of a Fabric orderer, and leaves them unchanged. Keeps Fabric out of Ordain's.

use std::fs;
use std::io;
use std::io::Read as _;
use std::path::{Path, PathBuf};

use ledger::FactoryError;
use ledger::disk::RealDisk;
use ledger::foreign::entries;

use super::ownership::{Owner, OwnerError};
use crate::LOGGER;
use crate::config::Config;
use crate::config::fabric_volume::{FABRIC_LOCK, OWN_LOG, is_shared};

/// File suffixes of Fabric's Raft log and snapshots.
const LOG_SUFFIX: &str = ".wal";
const SNAPSHOT_SUFFIX: &str = ".snap";
/// First byte of a Fabric snapshot, a protobuf tag. Ordain's snapshots begin with a version.
const SNAPSHOT_BEGIN: u8 = 0x08;

/// Why a folder cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum ForeignError {
    #[error(transparent)]
    Data(#[from] FactoryError),
    #[error(transparent)]
    Owner(#[from] OwnerError),
    #[error("{} has no data; check FileLedger.Location, and that the volume is mounted", .0.display())]
    Empty(PathBuf),
    #[error("a hand-back of {} has begun since the settings were read; try again when it has ended", .0.display())]
    Moved(PathBuf),
    #[error("cannot read Consensus.WALDir or Consensus.SnapDir: {0}; check their owner and permissions")]
    Unreadable(#[source] io::Error),
    /// The Raft log folder or the checkpoint folder contains a Fabric file.
    #[error(
        "{file} is part of a Fabric Raft log; nothing was changed. To take over Fabric's volume, use its \
         FileLedger.Location and set ORDERER_FILELEDGER_FABRICDATA=take-over. Otherwise, set Consensus.WALDir and \
         Consensus.SnapDir to other directories, and run `orderer ledger import --fabric` to copy the channels"
    )]
    Log {
        /// The file that identifies the folder as Fabric's.
        file: PathBuf,
    },
}

/// Fails if the volume is shared with Fabric, and Ordain does not own it.
pub(crate) fn check_owner(config: &Config) -> Result<(), ForeignError> {
    match &config.fabric {
        Some(fabric) if fabric.owner()? == Owner::Fabric => {
            let location = fabric.location.clone();
            let file = ledger::foreign::find(&location).ok().flatten();
            match file.or_else(|| Some(fabric.owner_file()).filter(|file| file.exists())) {
                Some(file) => Err(FactoryError::Foreign { location, file }.into()),
                None => Err(ForeignError::Empty(location)),
            }
        }
        None if is_shared(&config.ledger.location) => {
            Err(ForeignError::Moved(config.ledger.location.clone()))
        }
        _ => Ok(()),
    }
}

/// On a volume that Ordain has created, puts a directory in the place of Fabric's lock file. Fabric then exits, instead
/// of taking Ordain's channels for empty ones and deleting them. The caller must hold the lock of the ledgers.
pub(super) fn lock_out_fabric(config: &Config) {
    let lock = config.ledger.location.join(FABRIC_LOCK);
    // The node can run without it, and must start on a full disk.
    if config.fabric.is_none()
        && let Err(error) = RealDisk::open(&lock)
    {
        tracing::warn!(target: LOGGER, "cannot create {}, which keeps Fabric from deleting this node's channels: {error}", lock.display());
    }
}

pub fn refuse(config: &Config) -> Result<(), ForeignError> {
    check_owner(config)?;
    let location = &config.ledger.location;
    let disk = |source| FactoryError::Disk {
        location: location.clone(),
        source,
    };
    if let Some(file) = ledger::foreign::find(location).map_err(disk)? {
        let location = location.clone();
        return Err(FactoryError::Foreign { location, file }.into());
    }
    let consensus = &config.consensus;
    let log = find_log(&consensus.wal_dir, &consensus.snap_dir).map_err(ForeignError::Unreadable)?;
    log.map_or(Ok(()), |file| Err(ForeignError::Log { file }))
}

/// Finds a file that belongs to a Fabric Raft log. Returns `None` if Ordain's log exists, regardless of other files.
pub(crate) fn find_log(wal_dir: &Path, snap_dir: &Path) -> io::Result<Option<PathBuf>> {
    if wal_dir.join(OWN_LOG).exists() {
        return Ok(None);
    }
    match find_below(wal_dir, LOG_SUFFIX, |_| true)? {
        None => find_below(snap_dir, SNAPSHOT_SUFFIX, |path| {
            let mut first = [0];
            fs::File::open(path)
                .and_then(|mut file| file.read_exact(&mut first))
                .is_ok()
                && first == [SNAPSHOT_BEGIN]
        }),
        found => Ok(found),
    }
}

/// Finds a file with this suffix in the direct subfolders of `root`.
fn find_below(
    root: &Path,
    suffix: &str,
    matches_content: impl Fn(&Path) -> bool,
) -> io::Result<Option<PathBuf>> {
    for channel in entries(root)? {
        let has_suffix = |path: &PathBuf| path.to_string_lossy().ends_with(suffix);
        let found = entries(&channel)?
            .into_iter()
            .find(|path| has_suffix(path) && matches_content(path));
        if found.is_some() {
            return Ok(found);
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fabric_logs_and_snapshots_are_detected() {
        let folder = tempfile::tempdir().unwrap();
        let (wal, snap) = (folder.path().join("wal"), folder.path().join("snap"));
        let find = || find_log(&wal, &snap).unwrap();
        assert_eq!(find(), None);
        let (log, snapshot) = (
            wal.join("ch1/0000000000000000-0000000000000000.wal"),
            snap.join("ch1/0000000000000002-0000000000000005.snap"),
        );
        fs::create_dir_all(wal.join("ch1")).unwrap();
        fs::create_dir_all(snap.join("ch1")).unwrap();
        fs::write(&snapshot, [1, 5, 0]).unwrap();
        assert_eq!(find(), None, "a checkpoint of ours");
        fs::write(&snapshot, [8, 5, 0]).unwrap();
        assert_eq!(find(), Some(snapshot));
        fs::write(&log, b"").unwrap();
        assert_eq!(find(), Some(log));
        fs::create_dir(wal.join(OWN_LOG)).unwrap();
        assert_eq!(find(), None);
    }
}
