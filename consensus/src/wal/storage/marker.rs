//! Detects whether the log directory is a copy.
//!
//! ```text
//! create `marker-<n>`, durably ──> record it in the log, durably ──> remove the others
//! ```
//! The log stores attributes of the marker file that copying does not preserve: its creation time and inode change
//! time, or its inode number if the file system has no creation times. These survive restarts, remounts and renames.
//! Restoring an old copy over the directory recreates a removed marker as a different file, so a new marker is created
//! at each start and every minute while the log grows. After a crash, the directory has the marker recorded in the log
//! and at most its predecessor. An older marker means that a copy was restored over a log with more files, whose newest
//! files are still the originals.
//!
//! Source: ADR 017.

use std::fs::{self, File, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::time::SystemTime;

use protos::ChannelId;
use raft_engine::LogBatch;

use super::batch::Batch;
use super::files::Engine;
use super::read::{ReadError, read_identity};
use super::records::{marker_bytes, read_marker};
use super::{EngineLog, State, TABLE, engine_error, io_error, lock};
use crate::wal::{Identity, LogError, LogWrite};

/// Name of the record in the table.
const MARKER: &[u8] = b"marker";
/// File name prefix of markers, followed by a number.
const PREFIX: &str = "marker-";

/// Attributes of a marker file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Marker {
    pub(super) number: u64,
    pub(super) inode: u64,
    /// Nanoseconds since 1970; 0 if the file system does not provide it.
    pub(super) created: u64,
    /// When its inode was last changed (`ctime`), in nanoseconds since 1970.
    pub(super) changed: u64,
}

impl Marker {
    /// Creates the next marker in `folder`, durably.
    fn create(folder: &Path) -> io::Result<Self> {
        let newest = numbers(folder)?.into_iter().max();
        let number = newest.map_or(1, |newest| newest.saturating_add(1));
        let file = File::create_new(path(folder, number))?;
        file.sync_all()?;
        File::open(folder)?.sync_all()?;
        Ok(Self::from_metadata(number, &file.metadata()?))
    }

    fn from_metadata(number: u64, metadata: &Metadata) -> Self {
        let created = metadata.created().ok();
        let created = created.and_then(|time| time.duration_since(SystemTime::UNIX_EPOCH).ok());
        let changed = metadata.ctime().saturating_mul(1_000_000_000);
        let changed = changed.saturating_add(metadata.ctime_nsec());
        Self {
            number,
            inode: metadata.ino(),
            created: created.map_or(0, |time| u64::try_from(time.as_nanos()).unwrap_or(0)),
            changed: u64::try_from(changed).unwrap_or(0),
        }
    }

    /// Whether `folder` has this file, and no older marker.
    fn is_in(self, folder: &Path) -> io::Result<bool> {
        let is_old = |number: &u64| number.saturating_add(1) < self.number;
        if numbers(folder)?.iter().any(is_old) {
            return Ok(false);
        }
        match fs::metadata(path(folder, self.number)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            found => Ok(self.is_same(Self::from_metadata(self.number, &found?))),
        }
    }

    /// Whether two markers are the same file. Users cannot set the inode change time, or the creation time on Linux, so
    /// one matching timestamp is enough. The change time does not survive `chown`, btrfs before Linux 6.17 may lose the
    /// creation time in a power failure, and some file systems assign new inode numbers at each mount.
    fn is_same(self, found: Self) -> bool {
        if self.changed != 0 && self.changed == found.changed {
            return true;
        }
        if cfg!(target_os = "linux") && self.created != 0 && found.created != 0 {
            return self.created == found.created;
        }
        self.inode == found.inode
    }

    fn remove_others(self, folder: &Path) -> io::Result<()> {
        let mut others = numbers(folder)?
            .into_iter()
            .filter(|number| *number != self.number);
        others.try_for_each(|number| {
            let path = path(folder, number);
            match fs::remove_file(&path) {
                // Network file systems may report this for files that were just removed.
                Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
                // After corruption, the path may be a directory.
                Err(error) if error.kind() == io::ErrorKind::IsADirectory => fs::remove_dir_all(&path),
                removed => removed,
            }
        })
    }
}

fn path(folder: &Path, number: u64) -> PathBuf {
    folder.join(format!("{PREFIX}{number}"))
}

/// Returns the numbers of the markers in a directory.
fn numbers(folder: &Path) -> io::Result<Vec<u64>> {
    let mut numbers = Vec::new();
    for entry in fs::read_dir(folder)? {
        let name = entry?.file_name();
        let text = name.to_str().and_then(|name| name.strip_prefix(PREFIX));
        let number = text.and_then(|text| text.parse::<u64>().ok());
        numbers.extend(number.filter(|number| text == Some(number.to_string().as_str())));
    }
    Ok(numbers)
}

/// Returns the marker recorded in the log; `None` if the log was written by a version without markers.
fn read_named(engine: &Engine, folder: &Path) -> Result<Option<Marker>, LogError> {
    let named = engine.get(TABLE, MARKER);
    let named = named.map(|bytes| read_marker(&bytes)).transpose();
    named.map_err(|error| LogError::failed(folder, ReadError::record("marker", error)))
}

/// Creates a new marker for the original folder.
pub(super) fn renew(engine: &Engine, folder: &Path, state: &Mutex<State>) -> Result<(), LogError> {
    if let Some(before) = read_named(engine, folder)? {
        let removed = before.remove_others(folder);
        removed.map_err(|error| io_error(folder, error))?;
    }
    name_new(engine, folder, state, LogBatch::default())
}

/// Creates a marker and stores it in the log, together with `batch`.
fn name_new(
    engine: &Engine,
    folder: &Path,
    state: &Mutex<State>,
    mut batch: LogBatch,
) -> Result<(), LogError> {
    let marker = Marker::create(folder).map_err(|error| io_error(folder, error))?;
    let named = batch.put(TABLE, MARKER.to_vec(), marker_bytes(marker));
    named.map_err(|error| engine_error(folder, error))?;
    let mut state = lock(state);
    if let Err(error) = state.commit(engine, folder, &mut batch) {
        if error.is_shortage() {
            let _ = fs::remove_file(path(folder, marker.number)); // the log does not reference this marker
        }
        return Err(error);
    }
    state.renewed_at = state.syncs;
    drop(state);
    marker
        .remove_others(folder)
        .map_err(|error| io_error(folder, error))
}

impl EngineLog {
    /// Compares the log's marker with those in `markers`. If the marker differs or is missing, the directory is a copy,
    /// and this is recorded for each channel before any other write.
    pub(super) fn recognise(&self, markers: &Path) -> Result<(), LogError> {
        let named = read_named(&self.engine, &self.folder)?;
        let is_original = named.map_or(Ok(true), |marker| marker.is_in(markers));
        let is_original = is_original.map_err(|error| io_error(markers, error))?;
        if !is_original {
            let (copied, _) = self.rewrite_identities(Identity::copied)?;
            return name_new(&self.engine, &self.folder, &self.state, copied);
        }
        match renew(&self.engine, &self.folder, &self.state) {
            // The previous marker stays valid, and the next compaction tries again.
            Err(error) if error.is_shortage() => Ok(()),
            renewed => renewed,
        }
    }

    /// Accepts a copied log as the original, so that this node votes again. Intended for directories that were moved or
    /// restored without later changes to the original. Returns the affected channels.
    pub fn accept_copy(&self) -> Result<Vec<ChannelId>, LogError> {
        let (mut batch, channels) = self.rewrite_identities(Identity::accepted)?;
        self.state().commit(&self.engine, &self.folder, &mut batch)?;
        Ok(channels)
    }

    /// Applies `change` to all stored identities. Returns the changed channels.
    fn rewrite_identities(
        &self,
        change: impl Fn(Identity) -> Option<Identity>,
    ) -> Result<(LogBatch, Vec<ChannelId>), LogError> {
        let state = self.state();
        let mut batch = Batch::new(&state.channels, state.next, LogBatch::default());
        let mut changed = Vec::new();
        for (name, channel) in &state.channels {
            let Some(identity) = read_identity(&self.engine, *channel).and_then(&change) else {
                continue;
            };
            let write = LogWrite {
                identity: Some(identity),
                ..LogWrite::default()
            };
            let added = batch.add(name, &write);
            added.map_err(|error| LogError::failed(&self.folder, error))?;
            changed.push(name.clone());
        }
        Ok((batch.finish().0, changed))
    }
}

#[cfg(test)]
mod tests;
