//! Keeps Ordain's blocks below Fabric's `chains` while Ordain owns the volume, so that a job that copies Fabric's
//! directories gets the new blocks (`docs/spec/takeover.md` §1).
//!
//! ```text
//! Fabric owns:  _ordain/chains/
//! Ordain owns:  _ordain/chains ──link──> chains/_ordain/
//! ```
//!
//! Fabric would take `chains/_ordain` for a channel, so it exists only behind the fence. The blocks move in one rename,
//! and a crash can only leave the link missing.

use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use atomic_file::sync_parent;
use cli::Failure;
use ledger::disk::RealDisk;

use super::volume::{at, lock_ledgers};
use super::{Caller, Takeover};
use crate::config::fabric_volume::OWNED_BLOCKS;
use crate::server::ownership::{Owner, rename};
use crate::tools::ledger::folder::contents::CHAINS;

impl Takeover<'_> {
    /// Replaces Fabric's blocks in `chains` with Ordain's, if Ordain owns the volume. The ledgers must be closed.
    pub(super) fn publish_blocks(&self) -> Result<(), Failure> {
        self.move_own_blocks()?;
        match self.withdraw_old_blocks() {
            // A node must also start on a full disk, and tries again at its next start.
            Err(failure) if self.caller == Caller::Node => {
                self.warn(format!(
                    "a copy of a channel's directory in chains lacks the new blocks: {failure}"
                ));
                Ok(())
            }
            result => result,
        }
    }

    fn move_own_blocks(&self) -> Result<(), Failure> {
        let (own, published) = self.block_folders();
        let is_due = || matches!(self.fabric.owner(), Ok(Owner::Ordain { .. })) && !own.is_symlink();
        if !is_due() {
            return Ok(());
        }
        let _lock = lock_ledgers(&self.config.ledger.location)?;
        if is_due() && !published.exists() {
            RealDisk::open(&own)
                .and_then(|_| rename(&own, &published))
                .map_err(at(&own))?;
        }
        self.link_blocks()
    }

    /// Creates the link if the blocks have moved. Call it before the ledgers are opened, which would start empty.
    pub(super) fn link_blocks(&self) -> Result<(), Failure> {
        let (own, published) = self.block_folders();
        if own.is_symlink() && !published.exists() {
            // Fabric deletes the blocks as an empty channel if it finds them in `chains`. They are only a copy by then.
            return match self.fabric.owner()? {
                Owner::Fabric => fs::remove_file(&own).map_err(at(&own)),
                Owner::Ordain { .. } => Err(Failure::new(format!("{} was deleted", published.display()))
                    .hint("see docs/operating/migrate.md#if-files-were-deleted")),
            };
        }
        if !published.exists() || own.is_symlink() {
            return Ok(());
        }
        // A command that has run without the link leaves an empty directory.
        if let Err(error) = fs::remove_dir(&own)
            && error.kind() != ErrorKind::NotFound
        {
            let (own, published) = (own.display(), published.display());
            return Err(
                Failure::new(format!("{own} must be a link to {published}: {error}")).hint(
                    "keep the newer blocks in the second directory, and move the first one out of the volume",
                ),
            );
        }
        let linked = symlink(Path::new("..").join(OWNED_BLOCKS), &own);
        linked.and_then(|()| sync_parent(&own)).map_err(at(&own))
    }

    /// Moves the blocks out of Fabric's `chains`, and then removes the fence. The ledgers must be open.
    pub(super) fn release_chains(&self) -> Result<(), Failure> {
        let (own, published) = self.block_folders();
        if published.exists() {
            let moved = fs::remove_file(&own).and_then(|()| rename(&published, &own));
            moved.map_err(at(&own))?;
        }
        self.fabric.remove_fence().map_err(at(&self.fabric.location))
    }

    fn block_folders(&self) -> (PathBuf, PathBuf) {
        (
            self.config.ledger.location.join(CHAINS),
            self.fabric.location.join(OWNED_BLOCKS),
        )
    }
}
