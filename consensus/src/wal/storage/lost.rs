//! Logs that cannot be read. Each is a lost one, and no other is (ADR 017).
//!
//! | damaged | lost |
//! |---|---|
//! | entries or checkpoint of a channel | its log. The records that can be read stay |
//! | what the engine needs to open its files | the logs of all channels. The files stay, under another name |

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use protos::ChannelId;
use raft_engine::{Command, LogBatch};

use super::batch::Batch;
use super::read::read_records;
use super::{EngineLog, io_error};
use crate::wal::{Identity, LogError, LogState, LogWrite, Wal as _};

/// Behind the name of a folder with files that do not open; a number follows.
const UNREADABLE: &str = ".unreadable-";
/// Folders that may be kept so. Where there are as many, the disk needs an operator and not another log.
const KEPT_MAX: u32 = 100;

impl EngineLog {
    /// Puts on record that the log of `channel` is lost, durably, and lets go of its entries: the engine cannot tidy up files
    /// in which it still needs something that it cannot read. Answers what is left.
    pub(super) fn mark_lost(&self, channel: &ChannelId, why: &str) -> Result<LogState, LogError> {
        let mut state = self.state();
        let Some(damaged) = state.channels.remove(channel) else {
            return Ok(LogState::default());
        };
        let left = read_records(&self.engine, damaged).without_entries(why);
        // Under another number, since nothing of the old one may come back.
        let mut batch = Batch::new(&state.channels, state.next, LogBatch::default());
        let added = batch.add(channel, &LogWrite::of_records(&left));
        let (mut items, changes) = batch.finish();
        for group in [damaged.log(), damaged.checkpoint()] {
            items.add_command(group, Command::Clean);
        }
        let added = added.map_err(|error| LogError::failed(&self.folder, error));
        if let Err(error) = added.and_then(|()| state.commit(&self.engine, &self.folder, &mut items)) {
            state.channels.insert(channel.clone(), damaged);
            return Err(error);
        }
        state.apply(changes);
        tracing::error!(%channel, "the raft log of the channel cannot be read, and counts as lost: {why}");
        Ok(left)
    }

    /// Puts on record that the logs of all channels are lost, if this one has taken the place of files that do not open and
    /// nothing was written to it yet: a crash may have come in between.
    pub(super) fn record_loss_of_all(&self, damage: &str) -> Result<(), LogError> {
        if self.state().next > 1 || !kept_name(&self.folder, 1).exists() {
            return Ok(());
        }
        let lost = LogWrite {
            identity: Some(Identity::unreadable(Identity::UNKNOWN_ID, damage)),
            ..LogWrite::default()
        };
        let channels = channels_with_log(&self.wal_dir).map_err(|error| io_error(&self.wal_dir, error))?;
        let writes: Vec<_> = channels
            .into_iter()
            .map(|channel| (channel, lost.clone()))
            .collect();
        self.write(&writes)
    }
}

/// Renames the folder, whose files do not open, to a name that is free.
pub(super) fn move_aside(folder: &Path, damage: &LogError) -> Result<(), LogError> {
    let free = (1..=KEPT_MAX)
        .map(|number| kept_name(folder, number))
        .find(|path| !path.exists());
    let renamed = free
        .ok_or_else(|| io::ErrorKind::AlreadyExists.into())
        .and_then(|aside| fs::rename(folder, &aside).map(|()| aside));
    let aside = renamed.map_err(|error| io_error(folder, error))?;
    tracing::error!(
        "the raft log cannot be read, and those of all channels are lost: {damage}. Its files are now in {}, and no \
         longer needed",
        aside.display()
    );
    Ok(())
}

fn kept_name(folder: &Path, number: u32) -> PathBuf {
    PathBuf::from(format!("{}{UNREADABLE}{number}", folder.display()))
}

/// The channels that have a folder beside the engine's: each log that was ever read has one.
fn channels_with_log(wal_dir: &Path) -> io::Result<Vec<ChannelId>> {
    let mut channels = Vec::new();
    for entry in fs::read_dir(wal_dir)? {
        let name = entry?.file_name();
        channels.extend(name.to_str().and_then(|name| ChannelId::parse(name).ok()));
    }
    Ok(channels)
}
