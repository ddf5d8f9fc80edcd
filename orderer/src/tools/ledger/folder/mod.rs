//! Finds the data folder for a command, and detects whether a node is using it.

pub(super) mod contents;
pub(super) mod durable_reader;
pub(super) mod stopped_node;

use std::collections::BTreeSet;
use std::fs::{self, File, TryLockError};
use std::path::{Path, PathBuf};
use std::time::Duration;

use cli::Failure;
use ledger::disk::{Directory, RealDisk};
use ledger::factory::{LOCK_FILE, UNFINISHED_PREFIX};
use ledger::{FactoryError, LedgerFactory, LedgerOptions};
use protos::ChannelId;
use std::sync::Arc;

use crate::config::fabric_volume::{FENCE, MOVE_MARKER, OWN_FOLDER};
use crate::config::{self, Config, ConfigError, Environment, environment};
use crate::server::foreign;
use crate::server::ownership::OwnerError;
use contents::CHAINS;

/// Arguments that select the data directory.
#[derive(Clone, Debug, clap::Args)]
pub(super) struct FolderArguments {
    /// Read the data directory, raft log and certificate paths from this orderer.yaml [default: the file that the node
    /// would use]
    #[arg(long, value_name = "FILE", conflicts_with = "location")]
    config: Option<PathBuf>,
    /// Use this data directory without reading orderer.yaml
    #[arg(long, value_name = "DIR")]
    location: Option<PathBuf>,
}

/// A data directory and the settings that specify it.
pub(super) struct Folder {
    pub(super) location: PathBuf,
    /// The node's settings, or `None` if only the directory was specified.
    pub(super) config: Option<Config>,
}

/// Whether a node uses the directory.
#[derive(Debug)]
pub(super) enum FolderLock {
    /// No node is running, and none can start while this lock is held.
    Free { _held: Option<File> },
    /// A node is running on the directory.
    Running,
}

impl FolderLock {
    pub(super) fn is_running(&self) -> bool {
        matches!(self, Self::Running)
    }
}

impl FolderArguments {
    /// Reads the settings as the node does, with `ORDERER_*` variables.
    pub(super) fn resolve(&self) -> Result<Folder, Failure> {
        let folder = self.resolve_unchecked()?;
        folder.config.as_ref().map(foreign::check_owner).transpose()?;
        Ok(folder)
    }

    /// Like [`resolve`](Self::resolve), but also accepts a volume that Ordain does not own.
    pub(super) fn resolve_unchecked(&self) -> Result<Folder, Failure> {
        if let Some(location) = &self.location {
            if location.join(MOVE_MARKER).exists() {
                return Err(OwnerError::Moving(location.clone()).into());
            }
            let is_taken_over = location.join(FENCE).exists();
            return Ok(Folder {
                location: if is_taken_over {
                    location.join(OWN_FOLDER)
                } else {
                    location.clone()
                },
                config: None,
            });
        }
        let config = read_settings(self.config.as_deref(), &environment()).map_err(|error| match error {
            ConfigError::NotFound { .. } => {
                Failure::new(error).hint("specify the file with --config, or the directory with --location")
            }
            error => Failure::new(error),
        })?;
        Ok(Folder::from_config(config))
    }
}

/// Reads `file`, or else the file that the node would use.
pub(super) fn read_settings(file: Option<&Path>, environment: &Environment) -> Result<Config, ConfigError> {
    let file = match file {
        Some(file) => std::path::absolute(file).unwrap_or_else(|_| file.to_owned()),
        None => config::locate(environment)?,
    };
    Config::read(&file, environment)
}

impl Folder {
    pub(super) fn from_config(config: Config) -> Self {
        Self {
            location: config.ledger.location.clone(),
            config: Some(config),
        }
    }

    pub(super) fn accepts_system_channel(&self) -> bool {
        self.config
            .as_ref()
            .is_some_and(|config| config.general.bootstrap_file.is_some())
    }

    /// Returns the settings, or an error stating that `what` requires them.
    pub(super) fn settings(&self, what: &str) -> Result<&Config, Failure> {
        self.config.as_ref().ok_or_else(|| {
            Failure::new(format!(
                "{what} requires the node's orderer.yaml to locate its certificate and raft log"
            ))
            .hint("pass --config FILE instead of --location")
        })
    }

    /// Refuses a directory that does not exist or belongs to another program.
    pub(super) fn check(&self) -> Result<(), Failure> {
        let location = &self.location;
        if !location.is_dir() {
            return Err(Failure::new(format!("{} is not a directory", location.display()))
                .hint("specify the node's data directory (FileLedger.Location) with --location"));
        }
        match ledger::foreign::find(location) {
            Ok(None) if !location.join(CHAINS).is_dir() => {
                let what = format!(
                    "{} is not a data directory: it has no `chains` subdirectory",
                    location.display()
                );
                Err(Failure::new(what)
                    .hint("specify the node's data directory (FileLedger.Location) with --location"))
            }
            Ok(None) => Ok(()),
            Ok(Some(file)) => Err(Failure::new(FactoryError::Foreign {
                location: location.clone(),
                file,
            })),
            Err(error) => Err(Failure::new(format!(
                "cannot read {}: {error}",
                location.display()
            ))),
        }
    }

    /// Checks whether a node is running on the directory, and prevents one from starting while the lock is held. Writes
    /// nothing.
    pub(super) fn try_lock(&self) -> Result<FolderLock, Failure> {
        let path = self.location.join(LOCK_FILE);
        let file = match File::open(&path) {
            Ok(file) => file,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
                return Ok(FolderLock::Free { _held: None });
            }
            Err(error) => return Err(Failure::new(format!("cannot open {}: {error}", path.display()))),
        };
        match file.try_lock_shared() {
            Ok(()) => Ok(FolderLock::Free { _held: Some(file) }),
            Err(TryLockError::WouldBlock) => Ok(FolderLock::Running),
            Err(TryLockError::Error(error)) => {
                Err(Failure::new(format!("cannot lock {}: {error}", path.display())))
            }
        }
    }

    /// Opens the directory for writing. The node must be stopped.
    pub(super) fn open(&self) -> Result<LedgerFactory, Failure> {
        LedgerFactory::open(LedgerOptions::at(&self.location)).map_err(|error| match error {
            FactoryError::Locked { .. } => Failure::new(error)
                .hint("stop the node that is using this directory, then run the command again"),
            other => Failure::new(other),
        })
    }

    /// Returns the directory that holds a channel's blocks.
    pub(super) fn chain(&self, channel: &ChannelId) -> Result<Arc<dyn Directory>, Failure> {
        let path = self.location.join(CHAINS).join(channel.as_str());
        RealDisk::existing(&path).map_err(|error| {
            Failure::new(format!("cannot read {}: {error}", path.display())).hint(format!(
                "channels in the data directory: {}",
                names(&self.channels().unwrap_or_default())
            ))
        })
    }

    /// Returns the sorted names of the channels that have a block directory.
    pub(super) fn channels(&self) -> Result<BTreeSet<ChannelId>, Failure> {
        let names = self.entries(CHAINS)?;
        Ok(names
            .iter()
            .filter_map(|name| ChannelId::parse(name).ok())
            .collect())
    }

    /// Returns the entries of `chains` that are not channels: unfinished imports and foreign files.
    pub(super) fn non_channel_entries(&self) -> Result<(Vec<String>, Vec<String>), Failure> {
        let names = self.entries(CHAINS)?.into_iter();
        let others = names.filter(|name| ChannelId::parse(name).is_err());
        Ok(others.partition(|name| name.starts_with(UNFINISHED_PREFIX)))
    }

    /// Returns the entry names in a subdirectory, or an empty list if the subdirectory does not exist.
    pub(super) fn entries(&self, folder: &str) -> Result<Vec<String>, Failure> {
        entries(&self.location.join(folder))
    }
}

/// Returns the sorted entry names in a directory, or an empty list if the directory does not exist.
pub(super) fn entries(folder: &Path) -> Result<Vec<String>, Failure> {
    let unreadable = |error| Failure::new(format!("cannot read {}: {error}", folder.display()));
    let listed = match fs::read_dir(folder) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(Vec::new()),
        listed => listed.map_err(unreadable)?,
    };
    let names = listed.map(|entry| entry.map(|entry| entry.file_name().to_string_lossy().into_owned()));
    let mut names = names.collect::<Result<Vec<_>, _>>().map_err(unreadable)?;
    names.sort();
    Ok(names)
}

/// Formats the channel names as a list, or returns "no channel" if there are none.
pub(super) fn names(channels: &BTreeSet<ChannelId>) -> String {
    if channels.is_empty() {
        return "no channel".to_owned();
    }
    let names: Vec<_> = channels.iter().map(ChannelId::as_str).collect();
    names.join(", ")
}

/// Formats the throughput in MB/s and blocks/s.
pub(super) fn format_throughput(bytes: u64, blocks: u64, elapsed: Duration) -> String {
    let seconds = elapsed.as_secs_f64().max(0.001);
    #[expect(clippy::cast_precision_loss, reason = "only used for display")]
    let (megabytes, blocks) = (bytes as f64 / 1e6, blocks as f64);
    devnet::program::with_rate_note(format!(
        "{megabytes:.1} MB in {seconds:.1} s, {:.0} MB/s, {:.0} blocks/s",
        megabytes / seconds,
        blocks / seconds
    ))
}
