//! Hands back a volume that Ordain has created, by first giving it the layout of a volume that Ordain has taken over
//! (`docs/spec/takeover.md` §5).
//!
//! ```text
//! check ──> create the marker ──> install the fence ──> rename the files ──> owner: ordain ──> delete the marker
//! ```
//!
//! While the marker exists, nothing opens the ledgers or the log, and a start or a hand-back repeats the steps.

use std::path::{Path, PathBuf};
use std::{fs, io};

use atomic_file::sync_parent;
use cli::Failure;
use consensus::fabric::SNAPSHOT_SUFFIX;
use ledger::disk::RealDisk;
use ledger::factory::{INDEX, LOCK_FILE};
use ledger::foreign::entries;

use super::Takeover;
use super::plan::Options;
use super::volume::{at, lock_ledgers};
use crate::config::fabric_volume::{FENCE, MOVE_MARKER, OWN_FOLDER, OWN_LOG, is_shared};
use crate::server::ownership::{Owner, remove_folder, rename};
use crate::tools::config_check::resources::are_on_different_mounts;
use crate::tools::ledger::folder::contents::CHAINS;

/// The contents of Ordain's data directory, apart from the blocks and the lock.
const DATA_FOLDERS: [&str; 4] = [INDEX, "pendingops", "system-channel", "quarantine"];

impl Takeover<'_> {
    /// Begins the move, unless the hand-back would be refused.
    pub(super) fn begin_move(&self, options: Options) -> Result<(), Failure> {
        self.check_move()?;
        let (ledgers, location) = (self.open_ledgers()?, &self.fabric.location);
        if is_shared(location) {
            return Err(Failure::new("another process is handing back the volume"));
        }
        self.check_write_access(&self.plan(Some(&ledgers), options)?)?;
        RealDisk::open(&location.join(MOVE_MARKER)).map_err(at(location))?;
        Ok(())
    }

    /// Fails unless each file can move by a rename, and finds no older file in its place.
    pub(super) fn check_move(&self) -> Result<(), Failure> {
        let (fabric, [wal_dir, snap_dir]) = (self.fabric, &self.fabric.native_logs);
        // Unlike Ordain, Fabric resolves these from its working directory, which this command does not know.
        if fabric.wal_dir.is_relative() || fabric.snap_dir.is_relative() {
            let what = "Consensus.WALDir and SnapDir must be absolute paths for Fabric";
            let [wal_dir, snap_dir] = [wal_dir, snap_dir].map(|path| path.display());
            return Err(Failure::new(what).hint(format!("set them to the paths of {wal_dir} and {snap_dir}")));
        }
        if !wal_dir.join(OWN_LOG).is_dir() {
            let what = format!("{} has no log of this node", wal_dir.display());
            return Err(Failure::new(what).hint("check Consensus.WALDir, and that its volume is mounted"));
        }
        let own_folders = [&fabric.wal_dir, &fabric.snap_dir].map(|folder| folder.join(OWN_FOLDER));
        if let Some(old) = own_folders.iter().find(|folder| folder.exists()) {
            let what = format!("{} belongs to another data directory", old.display());
            return Err(Failure::new(what).hint("check the settings, or move it away, and try again"));
        }
        let mut moves = self.moves().map_err(at(&fabric.location))?;
        moves.push((fabric.location.join(CHAINS), fabric.location.clone()));
        let is_fixed =
            |(from, to): &&(PathBuf, PathBuf)| from.is_symlink() || are_on_different_mounts(from, to);
        let Some((from, to)) = moves.iter().find(is_fixed) else {
            return Ok(());
        };
        let what = format!(
            "{} is a link, or is on another mount, and cannot be renamed to {}",
            from.display(),
            to.display()
        );
        Err(Failure::new(what).hint("put all contents of FileLedger.Location on one mount"))
    }

    /// Completes a move that has begun.
    pub(super) fn finish_move(&self) -> Result<(), Failure> {
        let location = &self.fabric.location;
        let marker = location.join(MOVE_MARKER);
        if !marker.exists() {
            return Ok(());
        }
        let _lock = lock_ledgers(location)?;
        // The owner record completes the move. Fabric may own the volume by now, and its files must stay where they are.
        if !self.fabric.owner_file().exists() {
            sync_parent(&marker).map_err(at(&marker))?;
            self.fabric.install_fence().map_err(at(location))?;
            for (from, to) in self.moves().map_err(at(location))? {
                move_once(&from, &to).map_err(at(&from))?;
            }
            let logs = self.shared_config().consensus;
            if !logs.wal_dir.join(OWN_LOG).is_dir() {
                let what = format!(
                    "cannot complete the hand-back: {} has no log of this node",
                    self.fabric.wal_dir.display()
                );
                return Err(Failure::new(what).hint("check Consensus.WALDir, and that its volume is mounted"));
            }
            RealDisk::open(&logs.snap_dir).map_err(at(&self.fabric.snap_dir))?;
            let owner = Owner::Ordain { previous: None };
            self.fabric.set_owner(owner).map_err(at(location))?;
        }
        fs::remove_file(location.join(LOCK_FILE)).map_err(at(location))?;
        remove_folder(&marker).map_err(at(&marker))
    }

    /// Returns each folder that is still in its native place, with its destination.
    fn moves(&self) -> io::Result<Vec<(PathBuf, PathBuf)>> {
        let (location, [wal_dir, snap_dir]) = (&self.fabric.location, &self.fabric.native_logs);
        let mut channels = entries(&location.join(CHAINS))?;
        channels.retain(|folder| !folder.ends_with(FENCE));
        // SnapDir may contain other directories of the node.
        let is_checkpoint = |file: &PathBuf| file.to_string_lossy().ends_with(SNAPSHOT_SUFFIX);
        let mut checkpoints = entries(snap_dir)?;
        checkpoints.retain(|folder| entries(folder).is_ok_and(|files| files.iter().any(is_checkpoint)));
        let shared = self.shared_config();
        let groups = [
            (channels, shared.ledger.location.join(CHAINS)),
            (
                DATA_FOLDERS.map(|name| location.join(name)).into(),
                shared.ledger.location,
            ),
            (vec![wal_dir.join(OWN_LOG)], shared.consensus.wal_dir),
            (checkpoints, shared.consensus.snap_dir),
        ];
        let moves = groups.into_iter().flat_map(|(folders, parent)| {
            let existing = folders.into_iter().filter(|folder| folder.exists());
            existing.filter_map(move |from| Some((parent.join(from.file_name()?), from)))
        });
        Ok(moves.map(|(to, from)| (from, to)).collect())
    }
}

/// Keeps an existing destination, because Fabric creates some of the sources again before it reaches the fence.
fn move_once(from: &Path, to: &Path) -> io::Result<()> {
    if to.try_exists()? {
        return Ok(());
    }
    RealDisk::open(to.parent().unwrap_or(to))?;
    rename(from, to)
}
