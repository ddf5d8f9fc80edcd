//! The directories of a node that shares its volume with Fabric's orderer (`docs/spec/takeover.md` §1).

use std::fmt;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use ::settings::{SettingsError, Values};
use protos::ChannelId;

use super::keys::NOT_IN_FABRIC;
use super::{Config, ConfigError, Environment};

// These variables have no keys, because Fabric refuses an `orderer.yaml` with an unknown key.
pub(crate) const TAKEOVER_VARIABLE: &str = "ORDERER_FILELEDGER_FABRICDATA";
pub(crate) const VERSION_VARIABLE: &str = "ORDERER_FILELEDGER_FABRICVERSION";

/// Holds Ordain's files below each of Fabric's directories. No channel can have this name.
pub(crate) const OWN_FOLDER: &str = "_ordain";
/// Holds Ordain's blocks while it owns the volume.
pub(crate) const OWNED_BLOCKS: &str = "chains/_ordain";
/// Holds Fabric's channel directories while Ordain owns the volume.
pub(crate) const OLD_BLOCKS: &str = "_fabric";
/// A false channel that Fabric fails to open. It sorts first, and Fabric prints its name.
pub(crate) const FENCE: &str = "chains/!Ordain-owns-this-directory--hand-it-back-first";
/// The file that a running Fabric has locked.
pub(crate) const FABRIC_LOCK: &str = "index/LOCK";
/// Exists while a hand-back moves the files of a native volume below Fabric's directories.
pub(crate) const MOVE_MARKER: &str = "_ordain.moving";

/// The first entry created in Ordain's Raft log folder.
pub(crate) const OWN_LOG: &str = ".raft-engine";

/// Fabric's directories. The node's own directories are below them.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FabricVolume {
    pub(crate) location: PathBuf,
    pub(crate) wal_dir: PathBuf,
    pub(crate) snap_dir: PathBuf,
    /// The takeover or hand-back to perform at startup.
    pub(crate) direction: Option<Direction>,
    /// The version that will run after a hand-back.
    pub(crate) version: Option<FabricVersion>,
    /// Whether Ordain had created the volume, and its files were directly in these directories, when the settings were
    /// read.
    pub(crate) is_native: bool,
    /// The directories of the log and the checkpoints on a native volume.
    pub(crate) native_logs: [PathBuf; 2],
}

impl FabricVolume {
    /// Exists only while the fence does. It protects Ordain's log on a separate volume from an outdated owner record.
    pub(crate) fn log_marker(&self) -> PathBuf {
        self.wal_dir.join(OWN_FOLDER).join("fenced")
    }

    /// Moves the directories in `config` below Fabric's.
    pub(crate) fn share(&self, config: &mut Config) {
        config.ledger.location = self.location.join(OWN_FOLDER);
        config.consensus.wal_dir = self.wal_dir.join(OWN_FOLDER).join("wal");
        config.consensus.snap_dir = self.snap_dir.join(OWN_FOLDER).join("snapshot");
    }
}

/// Whether Ordain keeps its files below Fabric's directories in this volume.
pub(crate) fn is_shared(location: &Path) -> bool {
    let names = [OWN_FOLDER, FENCE, MOVE_MARKER];
    names.iter().any(|name| location.join(name).exists())
}

/// Returns the directory of Fabric's block files of `channel`, or the place for a new one.
pub(crate) fn fabric_folder(location: &Path, channel: &ChannelId) -> PathBuf {
    let [old, current] = [OLD_BLOCKS, "chains"].map(|name| location.join(name).join(channel.as_str()));
    if old.is_dir() { old } else { current }
}

/// The direction in which a volume changes its owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Direction {
    /// From Fabric to Ordain.
    TakeOver,
    /// From Ordain to Fabric.
    HandBack,
}

impl FromStr for Direction {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "take-over" => Ok(Self::TakeOver),
            "hand-back" => Ok(Self::HandBack),
            _ => Err("expected take-over or hand-back"),
        }
    }
}

/// A line of Fabric, such as `3`, or one of its releases, such as `3.1.5`. The omitted numbers are unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FabricVersion([Option<u32>; 3]);

impl FabricVersion {
    pub(crate) const V2_5: Self = Self([Some(2), Some(5), None]);
    pub(crate) const V3: Self = Self([Some(3), None, None]);
    pub(crate) const V3_1_6: Self = Self([Some(3), Some(1), Some(6)]);

    /// Whether each release of this version has the features that `first` introduced in its line.
    pub(crate) fn has(self, first: Self) -> bool {
        self.0[0] == first.0[0] && self.completed(0) >= first.completed(0)
    }

    /// Whether no release of this version has the features that `first` introduced in its line.
    pub(crate) fn lacks(self, first: Self) -> bool {
        self.0[0] != first.0[0] || self.completed(u32::MAX) < first.completed(0)
    }

    fn completed(self, unknown: u32) -> [u32; 3] {
        self.0.map(|number| number.unwrap_or(unknown))
    }
}

impl FromStr for FabricVersion {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parts = text.trim_start_matches('v').split('.');
        let mut numbers = parts.map_while(|part| part.parse().ok()).fuse();
        let version = Self(std::array::from_fn(|_| numbers.next()));
        match version.0 {
            [Some(2), Some(5), _] | [Some(3), ..] => Ok(version),
            _ => Err("expected 2.5, 3, or a release such as 3.1.6"),
        }
    }
}

impl fmt::Display for FabricVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let numbers: Vec<_> = self.0.iter().flatten().map(u32::to_string).collect();
        f.write_str(&numbers.join("."))
    }
}

/// Returns the entries of [`NOT_IN_FABRIC`] that `file` sets.
pub(crate) fn keys_unknown_to_fabric(
    file: &Path,
) -> Result<Vec<(&'static str, Option<FabricVersion>)>, SettingsError> {
    let text = input::file::read_to_string(file).map_err(|source| SettingsError::Unreadable {
        file: file.to_owned(),
        source,
    })?;
    // Fabric ignores any key without a value.
    let written = ::settings::table::written_with_values(file, &text)?;
    let is_written = |(key, _): &(&str, _)| written.iter().any(|path| path.eq_ignore_ascii_case(key));
    Ok(NOT_IN_FABRIC.iter().copied().filter(is_written).collect())
}

/// Moves the directories in `config` below Fabric's if the volume is shared, or is about to be.
pub(super) fn select_layout(
    config: &mut Config,
    values: &Values,
    environment: &Environment,
) -> Result<(), ConfigError> {
    // Fabric's default is the working directory.
    let folder = |key| Path::new(".").join(values.text(key));
    let location = &config.ledger.location;
    let is_shared = is_shared(location);
    let volume = FabricVolume {
        location: location.clone(),
        wal_dir: folder("Consensus.WALDir"),
        snap_dir: folder("Consensus.SnapDir"),
        direction: variable(environment, TAKEOVER_VARIABLE)?,
        version: variable(environment, VERSION_VARIABLE)?,
        is_native: !is_shared && has_own_data(location, &config.consensus.wal_dir),
        native_logs: [&config.consensus.wal_dir, &config.consensus.snap_dir].map(PathBuf::clone),
    };
    match volume.direction {
        None if !is_shared => return Ok(()),
        Some(Direction::TakeOver) if volume.is_native && volume.log_marker().exists() => {
            return Err(ConfigError::MixedLayout(volume.wal_dir));
        }
        Some(Direction::TakeOver) if volume.is_native => return Ok(()),
        _ if volume.is_native => {}
        _ => volume.share(config),
    }
    config.fabric = Some(volume);
    if config.ledger.retain.is_some() && config.ledger.archive.is_none() {
        config.warnings.push(
            "FileLedger.Retain is set without FileLedger.Archive: once the node prunes a block that Fabric's files \
             lack, this volume cannot be handed back to Fabric"
                .to_owned(),
        );
    }
    Ok(())
}

/// Whether Ordain has created the ledgers directly in `location`, or a log that has outlived them directly in `wal_dir`.
fn has_own_data(location: &Path, wal_dir: &Path) -> bool {
    let is_empty = |channel: &PathBuf| ledger::foreign::entries(channel).is_ok_and(|files| files.is_empty());
    let channels = ledger::foreign::entries(&location.join("chains")).unwrap_or_default();
    let is_used = location.join(ledger::factory::LOCK_FILE).exists() || !channels.iter().all(is_empty);
    (is_used || wal_dir.join(OWN_LOG).exists())
        && ledger::foreign::find(location).is_ok_and(|file| file.is_none())
}

fn variable<T: FromStr<Err = &'static str>>(
    environment: &Environment,
    name: &'static str,
) -> Result<Option<T>, ConfigError> {
    let Some(value) = environment.get(name).filter(|value| !value.is_empty()) else {
        return Ok(None);
    };
    value
        .trim()
        .parse()
        .map(Some)
        .map_err(|expected| ConfigError::Variable {
            name,
            value: value.clone(),
            expected,
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn version_is_certain_only_if_precise_enough() {
        for (text, has, lacks) in [
            ("2.5", false, true),
            ("v2.5.17", false, true),
            ("3", false, false),
            ("3.0", false, true),
            ("3.1", false, false),
            ("3.x.9", false, false),
            ("v3.1.5", false, true),
            ("3.1.6", true, false),
            ("3.1.10", true, false),
            ("3.2", true, false),
        ] {
            let version: FabricVersion = text.parse().unwrap();
            let first = FabricVersion::V3_1_6;
            assert_eq!((version.has(first), version.lacks(first)), (has, lacks), "{text}");
            assert_ne!(version.has(FabricVersion::V3), version.has(FabricVersion::V2_5));
            assert_eq!(version.to_string().parse(), Ok(version));
        }
    }

    #[test]
    fn version_of_another_line_is_refused() {
        for text in ["", "2", "2.4.9", "4", "latest"] {
            assert!(text.parse::<FabricVersion>().is_err(), "{text}");
        }
    }
}
