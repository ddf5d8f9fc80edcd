//! Handles unreadable logs. Only logs that cannot be read are marked as lost (ADR 017).
//!
//! | corrupt data | lost logs |
//! |---|---|
//! | entries or checkpoint of a channel | that channel's log; readable records are kept |
//! | saves of a channel | none; the saved envelopes are lost |
//! | data that the engine needs to open its files | all logs; the files are kept under another name |

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use protos::ChannelId;
use raft_engine::{Command, LogBatch};

use super::batch::Batch;
use super::read::read_records;
use super::{EngineLog, io_error};
use crate::wal::{Identity, LogError, LogState, LogWrite, SavedEnvelopes, Wal as _};

/// Suffix for a directory whose files cannot be opened, followed by a number.
const UNREADABLE: &str = ".unreadable-";
/// Maximum number of unreadable directories to keep. At this limit, an operator must check the disk.
const KEPT_MAX: u32 = 100;

impl EngineLog {
    /// Durably marks the log of `channel` as lost and drops its entries, because the engine cannot purge files that
    /// hold live but unreadable data. Returns the remaining state.
    pub(super) fn mark_lost(
        &self,
        channel: &ChannelId,
        saved: SavedEnvelopes,
        why: &str,
    ) -> Result<LogState, LogError> {
        let left = self.replace(channel, |records| LogState {
            saved,
            ..records.without_entries(why)
        })?;
        tracing::error!(%channel, "cannot read the channel's raft log, so it is being marked as lost: {why}");
        Ok(left)
    }

    /// Atomically replaces the log of `channel` by the records that `keep` derives from the readable ones.
    pub(super) fn replace(
        &self,
        channel: &ChannelId,
        keep: impl FnOnce(LogState) -> LogState,
    ) -> Result<LogState, LogError> {
        let mut state = self.state();
        let Some(old) = state.channels.remove(channel) else {
            return Ok(LogState::default());
        };
        let left = keep(read_records(&self.engine, old));
        // Use a new channel number so that no old data can reappear.
        let mut batch = Batch::new(&state.channels, state.next, LogBatch::default());
        let added = batch.add(channel, &LogWrite::from_records(&left));
        let (mut items, changes) = batch.finish();
        for group in old.groups() {
            items.add_command(group, Command::Clean);
        }
        let added = added.map_err(|error| LogError::failed(&self.folder, error));
        if let Err(error) = added.and_then(|()| state.commit(&self.engine, &self.folder, &mut items)) {
            state.channels.insert(channel.clone(), old);
            return Err(error);
        }
        state.apply(changes);
        Ok(left)
    }

    /// Marks the logs of all channels as lost if this log replaced unreadable files and is still empty. This also
    /// covers a crash between the two steps.
    pub(super) fn mark_all_lost(&self, cause: &str) -> Result<(), LogError> {
        if self.state().next > 1 || !kept_name(&self.folder, 1).exists() {
            return Ok(());
        }
        let lost = LogWrite {
            identity: Some(Identity::unreadable(Identity::UNKNOWN_ID, cause)),
            ..LogWrite::default()
        };
        let channels = channels_with_log(&self.wal_dir).map_err(|error| io_error(&self.wal_dir, error))?;
        self.state().corrupt_saves.extend(channels.iter().cloned());
        let writes: Vec<_> = channels
            .into_iter()
            .map(|channel| (channel, lost.clone()))
            .collect();
        self.write(&writes)
    }
}

/// Renames a directory of unreadable files to an unused name.
pub(super) fn move_aside(folder: &Path, cause: &LogError) -> Result<(), LogError> {
    let free = (1..=KEPT_MAX)
        .map(|number| kept_name(folder, number))
        .find(|path| !path.exists());
    let renamed = free
        .ok_or_else(|| io::ErrorKind::AlreadyExists.into())
        .and_then(|aside| fs::rename(folder, &aside).map(|()| aside));
    let aside = renamed.map_err(|error| io_error(folder, error))?;
    tracing::error!(
        "the raft log cannot be read, so the logs of all channels are lost: {cause}. Its files were moved \
         to {} and are no longer needed",
        aside.display()
    );
    Ok(())
}

fn kept_name(folder: &Path, number: u32) -> PathBuf {
    PathBuf::from(format!("{}{UNREADABLE}{number}", folder.display()))
}

/// Lists the channels that have a directory next to the engine's directory. Every log that was ever loaded has such a
/// directory.
fn channels_with_log(wal_dir: &Path) -> io::Result<Vec<ChannelId>> {
    let mut channels = Vec::new();
    for entry in fs::read_dir(wal_dir)? {
        let name = entry?.file_name();
        channels.extend(name.to_str().and_then(|name| ChannelId::parse(name).ok()));
    }
    Ok(channels)
}
