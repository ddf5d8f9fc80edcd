//! Keeps Fabric's channel directories out of `chains` while Ordain owns the volume, so that a job that copies one of them
//! fails instead of omitting the new blocks (`docs/spec/takeover.md` §1).
//!
//! Each directory moves in one rename, and only while Ordain owns the volume. A hand-back finds it in either place.

use std::fs;
use std::path::PathBuf;

use cli::Failure;
use ledger::disk::RealDisk;
use protos::ChannelId;

use super::Takeover;
use super::volume::{at, lock_ledgers};
use crate::config::fabric_volume::{OLD_BLOCKS, fabric_folder};
use crate::server::ownership::{Owner, rename};
use crate::tools::ledger::folder::contents::{CHAINS, chain_folder, channels_in};

impl Takeover<'_> {
    /// Returns the directory of Fabric's block files.
    pub(super) fn fabric_folder(&self, channel: &ChannelId) -> PathBuf {
        fabric_folder(&self.fabric_data(), channel)
    }

    /// The ledgers must be closed.
    pub(super) fn withdraw_old_blocks(&self) -> Result<(), Failure> {
        let location = &self.fabric.location;
        let due = || {
            let is_owned = matches!(self.fabric.owner(), Ok(Owner::Ordain { .. }));
            let mut channels = channels_in(&location.join(CHAINS), "")?;
            channels.retain(|channel| is_owned && chain_folder(location, channel).is_dir());
            Ok::<_, Failure>(channels)
        };
        if due()?.is_empty() {
            return Ok(());
        }
        let (_lock, old) = (
            lock_ledgers(&self.config.ledger.location)?,
            location.join(OLD_BLOCKS),
        );
        for channel in due()? {
            let (from, to) = (chain_folder(location, &channel), old.join(channel.as_str()));
            if to.exists() {
                self.set_aside_folder(&channel, &from)?;
            } else {
                let moved = RealDisk::open(&old).and_then(|_| rename(&from, &to));
                moved.map_err(at(&from))?;
            }
        }
        Ok(())
    }

    /// Durable. Must complete before Fabric owns the volume.
    pub(super) fn return_old_blocks(&self) -> Result<(), Failure> {
        let (location, old) = (&self.fabric.location, self.fabric.location.join(OLD_BLOCKS));
        for channel in channels_in(&old, "")? {
            let (from, to) = (old.join(channel.as_str()), chain_folder(location, &channel));
            self.set_aside_folder(&channel, &to)?;
            rename(&from, &to).map_err(at(&from))?;
        }
        // Fabric ignores any other files that remain there.
        let _ = fs::remove_dir(&old);
        // An interrupted attempt may have moved the last directory without a sync.
        let chains = location.join(CHAINS);
        RealDisk::at(&chains).sync_dir().map_err(at(&chains))
    }

    /// Fails if Fabric owns the volume, but some of its channels may be missing from `chains`.
    pub(super) fn check_no_old_blocks(&self) -> Result<(), Failure> {
        let old = self.fabric.location.join(OLD_BLOCKS);
        if channels_in(&old, "")?.is_empty() {
            return Ok(());
        }
        Err(Failure::new(format!(
            "{} has Fabric's blocks from an earlier takeover",
            old.display()
        ))
        .hint("see docs/operating/migrate.md#if-files-were-deleted"))
    }
}
