//! Reads a channel or an organisation from configtx.yaml.

use std::path::{Path, PathBuf};

use client::config_update::UpdateEnvelope;
use client::configtx_yaml::{ConfigtxFile, Source, find};
use client::genesis::ReadProfile;
use configtx::genesis::channel_group;
use configtx::system::request;
use protos::ChannelId;

use super::flags;
use crate::{Failure, decode, files, output};

#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Options for configtx.yaml")]
pub(super) struct FileArgs {
    /// The profile that describes the channel.
    #[arg(long, value_name = "NAME", conflicts_with_all = flags::IDS)]
    profile: Option<String>,
    /// Write a request that creates the channel through a system channel, instead of a block. Sign and send it with
    /// ordain config sign and ordain config submit, or with peer channel create.
    #[arg(
        long,
        value_name = "FILE",
        alias = "outputCreateChannelTx",
        requires = "profile",
        conflicts_with = "output"
    )]
    pub(super) create_tx: Option<PathBuf>,
    /// The system channel's profile. The request then includes all differences from it, such as fewer consenters.
    #[arg(
        long,
        value_name = "NAME",
        alias = "channelCreateTxBaseProfile",
        requires = "create_tx"
    )]
    base_profile: Option<String>,
    /// Path of configtx.yaml.
    #[arg(long, value_name = "FILE", conflicts_with = "config_path")]
    config: Option<PathBuf>,
    /// Directory that contains configtx.yaml or configtx.yml; overrides the default search path.
    #[arg(long, value_name = "DIR", alias = "configPath")]
    config_path: Option<PathBuf>,
    /// Print an organisation from configtx.yaml as JSON instead of creating a block.
    #[arg(long, value_name = "NAME", alias = "printOrg", conflicts_with_all = ["channel", "output", "profile"], conflicts_with_all = flags::IDS)]
    pub(super) print_org: Option<String>,
}

impl FileArgs {
    /// Reads the requested profile. Also returns the prefix of its error messages.
    pub(super) fn profile(&self) -> Result<Option<(ReadProfile, String)>, Failure> {
        let Some(name) = &self.profile else {
            return match (&self.config, &self.config_path) {
                (None, None) => Ok(None),
                _ => Err(Failure::usage(
                    "--profile is missing: specify the name of a profile in the file",
                )),
            };
        };
        let file = self.read()?;
        let about = format!("{}: profile {name}: ", file.file().display());
        Ok(Some((file.profile(name)?, about)))
    }

    /// Writes an unsigned creation request.
    pub(super) fn write_request(&self, channel: &ChannelId, path: &Path) -> Result<(), Failure> {
        let (file, name) = (self.read()?, self.profile.as_deref().unwrap_or_default());
        let (consortium, application) = file.creation(name)?;
        let root = |name| channel_group(&file.profile(name)?.profile).map_err(Failure::new);
        let update = match &self.base_profile {
            Some(base) => request::for_config(channel, &consortium, root(name)?, root(base)?),
            None => request::for_application(channel, &consortium, application),
        };
        let envelope = UpdateEnvelope::new(channel.clone(), &update.map_err(Failure::new)?);
        if let Some(folder) = path.parent() {
            std::fs::create_dir_all(folder)
                .map_err(|error| Failure::new(format!("cannot create {}: {error}", folder.display())))?;
        }
        files::replace(path, &envelope.unsigned(), 0o640)?;
        output::result(
            path.display(),
            &serde_json::json!({"channel": channel.as_str(), "written": path.to_string_lossy()}),
        )
    }

    pub(super) fn print(&self, organization: &str) -> Result<(), Failure> {
        let described = self.read()?.organization(organization)?;
        output::warn(&described.warnings);
        let text = protojson::group(&described.group, described.kind);
        let text = text.map_err(|error| Failure::new(format!("organisation {organization}: {error}")))?;
        output::json_text(&text)
    }

    fn read(&self) -> Result<ConfigtxFile, Failure> {
        let fabric_cfg_path = std::env::var_os("FABRIC_CFG_PATH").filter(|value| !value.is_empty());
        let source = match (&self.config, &self.config_path) {
            (Some(file), _) => Source::File(file),
            (None, Some(folder)) => Source::Folder(folder),
            (None, None) => Source::Anywhere {
                fabric_cfg_path: fabric_cfg_path.as_deref().map(Path::new),
            },
        };
        Ok(ConfigtxFile::read(&find(source)?, &|name| {
            std::env::var(name).ok()
        })?)
    }
}

/// Prints a block file as JSON, as `ordain block` does.
pub(super) fn inspect(block: &Path) -> Result<(), Failure> {
    let text = decode::decoded("common.Block", &files::read(block)?, false)?;
    output::json_text(&text)
}
