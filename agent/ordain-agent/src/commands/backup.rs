//! `ordain-agent backup` and `ordain-agent restore`

use std::fs;
use std::path::{Path, PathBuf};

use cli::{Failure, output};
use serde_json::json;
use services::fold::Source as _;
use services::member::{OWN, mark_restored};
use services::replica::snapshot::Scope;
use services::store::{Store, StoreError};

use super::AgentArgs;
use super::arguments::OutputPath;
use super::channel_files::{ChannelFiles, MESSAGE_BYTES_MAX};
use crate::api::v1::ChannelRequest;
use crate::config::{ChannelConfig, Config};
use crate::key_file;

/// File name of the account key in a backup.
const KEY: &str = "account.key";
/// File name of a channel's state snapshot in a backup.
const SNAPSHOT: &str = "state.snapshot";
/// Number of records copied per batch.
const BATCH_SIZE: usize = 1000;
/// An upper bound that sorts after every key, because all keys begin with a letter.
const END: &[u8] = &[0xff];

/// Back up the agent to a new directory.
///
/// The backup contains the account key, the agent's local records and a snapshot of the channel's state.
///
/// Run this command on the agent's machine. The agent may keep running: it provides a consistent view of its records,
/// and payments continue. With the snapshot, a restored agent needs only the blocks ordered since the backup. Anyone
/// with the backup can spend the funds.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Example:
  ordain-agent backup /mnt/backup/agent-2026-01-31")]
pub(crate) struct Args {
    #[command(flatten)]
    folder: OutputPath,
}

/// Restore a backup to the agent's data directory.
///
/// The directory is specified in the settings, and must not have been used by an agent before.
///
/// A restored agent has no record of the states it signed after the backup, so it signs nothing further in its existing
/// payment channels. It requests the latest states from its partners and guards, and closes each payment channel with
/// the latest one. New payment channels can be opened immediately.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  ordain-agent restore /mnt/backup/agent-2026-01-31
  ordain-agent restore --reconciled")]
pub(crate) struct RestoreArgs {
    /// Directory that contains the backup.
    #[arg(value_name = "DIR", required_unless_present = "reconciled")]
    folder: Option<PathBuf>,
    /// Tell the running agent that your applications will repeat no operation from between the backup and the restore.
    /// Until then, an operation that may be such a repetition gets an unknown outcome.
    #[arg(long, conflicts_with = "folder")]
    reconciled: bool,
}

impl Args {
    pub(crate) async fn run(self, agent: &AgentArgs) -> Result<(), Failure> {
        let config = agent.settings()?;
        let folder = self.folder.path();
        refuse_existing(&folder)?;
        let made = copy_all(agent, &config, &folder).await;
        if made.is_err() {
            // An incomplete backup could be mistaken for a complete one. Report the original error, not a cleanup
            // error.
            let _ = fs::remove_dir_all(&folder);
        }
        let missing = made?;
        if !missing.is_empty() {
            let missing = missing.join("; ");
            return Err(
                Failure::new(format!("the key and the records are saved, but {missing}"))
                    .hint("keep this backup, run ordain-agent doctor, and back up again"),
            );
        }
        output::result(
            format_args!("copied to {}", folder.display()),
            &json!({"folder": folder.to_string_lossy()}),
        )
    }
}

fn refuse_existing(path: &Path) -> Result<(), Failure> {
    if path.symlink_metadata().is_err() {
        return Ok(());
    }
    let message = format!("{} already exists and will not be overwritten", path.display());
    Err(Failure::new(message).hint("choose another path, or move the existing file or directory"))
}

/// Returns a description of each snapshot that is missing.
async fn copy_all(agent: &AgentArgs, config: &Config, backup: &Path) -> Result<Vec<String>, Failure> {
    let mut missing = Vec::new();
    create(backup)?;
    copy(&config.account_key, &backup.join(KEY))?;
    for channel in &config.channels {
        let name = channel.name()?;
        let own = config.folder.join(&name).join(OWN);
        let folder = backup.join(&name);
        create(&folder)?;
        if !own.exists() {
            continue; // the agent has not run yet
        }
        let copy = Store::create(&folder.join(OWN))?;
        match Store::open(&own) {
            Ok(records) => copy_records(&records, &copy).await?,
            Err(error) if error.is_in_use() => request_records(agent, name, &copy).await?,
            Err(error) => return Err(error.into()),
        }
        // The records control the funds, so they are kept even if the state is corrupt.
        if let Err(error) = save_state(agent, config, channel, &folder.join(SNAPSHOT)).await {
            missing.push(format!("{} has no snapshot: {error}", folder.display()));
        }
    }
    Ok(missing)
}

async fn save_state(
    agent: &AgentArgs,
    config: &Config,
    channel: &ChannelConfig,
    file: &Path,
) -> Result<(), Failure> {
    let key = key_file::read(&config.account_key).map_err(Failure::new)?;
    ChannelFiles::new(config, channel)?
        .export(agent, &key, Scope::WithHistory, file)
        .await?;
    Ok(())
}

async fn restore_state(config: &Config, channel: &ChannelConfig, file: &Path) -> Result<(), Failure> {
    ChannelFiles::new(config, channel)?
        .stage(file, Scope::WithHistory)
        .await?
        .install()?;
    Ok(())
}

fn create(folder: &Path) -> Result<(), Failure> {
    key_file::create_folder(folder).map_err(|error| Failure::file(folder, &error))
}

fn copy(from: &Path, to: &Path) -> Result<(), Failure> {
    fs::copy(from, to).map_err(|error| Failure::file(from, &error))?;
    Ok(())
}

/// Copies the records one by one, which also verifies that they are readable.
async fn copy_records(from: &Store, to: &Store) -> Result<(), StoreError> {
    let view = from.view()?;
    let mut next = Vec::new();
    loop {
        let records = view.scan(&next, END, BATCH_SIZE);
        let records = records.map_err(|error| StoreError {
            path: OWN.into(),
            reason: error.to_string(),
        })?;
        let Some((last, _)) = records.last() else {
            return Ok(());
        };
        next = [&last[..], &[0]].concat();
        let records = records.into_iter().map(|(key, value)| (key, Some(value)));
        to.write(records.collect()).await?;
    }
}

/// Gets the records from the running agent, which has the file open.
async fn request_records(agent: &AgentArgs, channel: String, to: &Store) -> Result<(), Failure> {
    let api = agent.connect().await?;
    let mut api = api.max_decoding_message_size(MESSAGE_BYTES_MAX);
    let mut responses = api.read_records(ChannelRequest { channel }).await?.into_inner();
    while let Some(response) = responses.message().await? {
        let records = response.records.into_iter();
        let records = records.map(|record| (record.key.into(), Some(record.value.into())));
        to.write(records.collect()).await?;
    }
    Ok(())
}

impl RestoreArgs {
    pub(crate) async fn run(self, agent: &AgentArgs) -> Result<(), Failure> {
        let Some(source) = self.folder else {
            let request = ChannelRequest {
                channel: agent.channel(),
            };
            agent.connect().await?.confirm_reconciled(request).await?;
            return output::result(
                "operations with new keys are no longer held back",
                &json!({"reconciled": true}),
            );
        };
        let config = agent.settings()?;
        let key = key_file::read(&source.join(KEY)).map_err(Failure::new)?;
        let has_key = key_file::read(&config.account_key).is_ok_and(|own| own.account() == key.account());
        if !has_key {
            refuse_existing(&config.account_key)?;
        }
        let mut folders = Vec::new();
        for channel in &config.channels {
            let name = channel.name()?;
            let folder = config.folder.join(&name);
            refuse_existing(&folder)?;
            folders.push((channel, source.join(&name), folder));
        }
        for (channel, backup, folder) in folders {
            create(&folder)?;
            restore_records(&backup.join(OWN), &folder.join(OWN)).await?;
            let snapshot = backup.join(SNAPSHOT);
            if snapshot.exists()
                && let Err(error) = restore_state(&config, channel, &snapshot).await
            {
                output::warn(&[format!(
                    "cannot restore the snapshot, so the agent will read the channel from its first block: {error}"
                )]);
            }
        }
        if let Some(folder) = config.account_key.parent() {
            create(folder)?;
        }
        if !has_key {
            copy(&source.join(KEY), &config.account_key)?;
        }
        output::result(
            "backup restored; start the agent to close its existing payment channels, and monitor progress \
             with ordain-agent payment list",
            &json!({"account": key.account().to_string()}),
        )
    }
}

/// Renames the file into place only after marking the records as restored, so no agent mistakes them for current ones.
async fn restore_records(backup: &Path, own: &Path) -> Result<(), Failure> {
    let restored = own.with_extension("restored");
    // A backup has no records if the agent had not followed the channel yet. Numbers must be skipped then too.
    if backup.exists() {
        copy(backup, &restored)?;
    }
    mark_restored(&Store::create(&restored)?).await?;
    sdk::atomic_file::rename(&restored, own).map_err(|error| Failure::file(own, &error))
}

#[cfg(test)]
mod tests {
    use services::fold::Writes;

    use super::*;

    #[tokio::test]
    async fn all_records_are_copied() {
        let folder = tempfile::tempdir().unwrap();
        let [own, copy] = ["own", "copy"].map(|name| Store::create(&folder.path().join(name)).unwrap());
        let key = |number: usize| format!("key {number:05}").into_bytes();
        let records: Writes = (0..2500).map(|number| (key(number), Some(vec![1]))).collect();
        own.write(records).await.unwrap();
        copy_records(&own, &copy).await.unwrap();
        let found = copy.view().unwrap().scan(b"", END, usize::MAX).unwrap();
        assert_eq!(found.len(), 2500);
        assert_eq!(found[2499].0, key(2499));
    }
}
