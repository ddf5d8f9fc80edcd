//! Keeps Fabric's block index if it stays valid, because rebuilding it costs Fabric a sync for each block.
//!
//! The index names each channel's last file, and stays valid while only those files grow. Ordain does not read the
//! index. Instead, the takeover records where the files end, and a hand-back compares that record with the files.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::Path;

use cli::Failure;
use ledger::disk::RealDisk;
use ledger::{FabricPosition, FabricTip};
use protos::ChannelId;
use serde::{Deserialize, Serialize};

use super::Takeover;
use super::volume::{INDEX, at, write_file};
use crate::server::ownership::{remove_folder, rename};
use crate::tools::ledger::folder::contents::chain_folder;

/// Fabric cannot open an index without this file.
const ENTRY_POINT: &str = "CURRENT";

/// The end of each of Fabric's channels at the takeover, or `None` for a channel whose last file has no block.
#[derive(Serialize, Deserialize)]
pub(super) struct Positions(BTreeMap<String, Option<FabricPosition>>);

impl Positions {
    /// Fabric must be stopped.
    pub(super) fn from_files(takeover: &Takeover<'_>) -> Result<Self, Failure> {
        let mut positions = BTreeMap::new();
        for name in takeover.fabric_channels()? {
            let tip = FabricTip::read(RealDisk::at(&chain_folder(&takeover.fabric.location, &name)))?;
            positions.insert(name.to_string(), tip.and_then(|tip| tip.position()));
        }
        Ok(Self(positions))
    }

    /// The fence must be installed.
    pub(super) fn record(&self, takeover: &Takeover<'_>) -> Result<(), Failure> {
        write_file(&takeover.fabric.positions_file(), &serde_json::to_vec(self)?)
    }

    /// Returns `None` if the takeover has left no readable record.
    pub(super) fn recorded(takeover: &Takeover<'_>) -> Option<Self> {
        serde_json::from_slice(&input::file::read(takeover.fabric.positions_file()).ok()?).ok()
    }

    pub(super) fn get(&self, channel: &ChannelId) -> Option<FabricPosition> {
        self.0.get(channel.as_str()).copied().flatten()
    }

    pub(super) fn channels(&self) -> impl Iterator<Item = ChannelId> {
        self.0.keys().filter_map(|name| ChannelId::parse(name).ok())
    }
}

impl Takeover<'_> {
    pub(super) fn has_index(&self) -> bool {
        self.fabric.location.join(INDEX).join(ENTRY_POINT).is_file()
    }

    /// Durably clears the record of Fabric's files, which no longer exist.
    pub(super) fn forget_positions(&self) -> Result<(), Failure> {
        write_file(&self.fabric.positions_file(), &[])
    }

    /// Durable. Releases Fabric's `lock`, because NFS cannot delete the folder of an open file.
    pub(super) fn delete_index(&self, lock: Option<File>) -> Result<(), Failure> {
        let index = self.fabric.location.join(INDEX);
        let outdated = self.config.ledger.location.join("fabric-index");
        remove_folder(&outdated).map_err(at(&outdated))?;
        if !index.exists() {
            return Ok(());
        }
        let moved = if index.is_symlink() {
            Err(ErrorKind::CrossesDevices.into())
        } else {
            rename(&index, &outdated)
        };
        drop(lock);
        match moved {
            Ok(()) => remove_folder(&outdated).map_err(at(&outdated)),
            Err(error) if matches!(error.kind(), ErrorKind::CrossesDevices | ErrorKind::ResourceBusy) => {
                empty_in_place(&index).map_err(at(&index))
            }
            Err(error) => Err(at(&index)(error)),
        }
    }
}

/// Deletes an index that is a mount or a link. The entry point goes first, so that no later attempt keeps the rest.
fn empty_in_place(index: &Path) -> io::Result<()> {
    let folder = RealDisk::at(index);
    if folder.contains(ENTRY_POINT)? {
        folder.remove_file(ENTRY_POINT)?;
        folder.sync_dir()?;
    }
    for entry in ledger::foreign::entries(index)? {
        if !entry.is_dir() {
            fs::remove_file(entry)?;
        } else if let Err(error) = fs::remove_dir(&entry) {
            let text = format!(
                "Fabric creates an index only in an empty directory, so move {} away: {error}",
                entry.display()
            );
            return Err(io::Error::new(error.kind(), text));
        }
    }
    folder.sync_dir()
}
