//! Builds the request of `ordain channel create`.

use std::path::PathBuf;
use std::time::SystemTime;

use client::config_update::UpdateEnvelope;
use client::genesis::default_application;
use configtx::genesis::application_group;
use configtx::system::{request, template};
use configtx::{Bundle, intake, keys};
use protos::ChannelId;
use protos::envelope::Opened;
use protos::wire::common::{Config, ConfigGroup};
use sdk::ConnectionFile;
use serde_json::json;

use super::sign;
use crate::config::checks::msps;
use crate::config::{SignAs, file};
use crate::lookup::channels::SystemChannel;
use crate::lookup::session::{Login, readable_config};
use crate::{Failure, output};

#[derive(Debug, clap::Args)]
#[command(next_help_heading = "With a system channel")]
pub(crate) struct RequestArgs {
    /// Consortium of the new channel [default: the existing channel's consortium, or the only one].
    #[arg(long, value_name = "NAME")]
    consortium: Option<String>,
    /// Organisation of the new channel, which then gets the default policies. May be repeated [default: the existing
    /// channel's organisations, or the consortium's].
    #[arg(long, value_name = "NAME", conflicts_with = "from")]
    org: Vec<String>,
    /// Identity to sign with: MSPID=DIR, a connection file, or an MSP directory. May be repeated [default: the
    /// administrator of the connection file's organisation].
    #[arg(long, value_name = "IDENTITY")]
    pub(crate) sign_as: Vec<SignAs>,
    /// Write the request to this file for ordain config sign and ordain config submit, and do not submit it.
    #[arg(long, value_name = "FILE", conflicts_with = "output")]
    request: Option<PathBuf>,
}

impl RequestArgs {
    /// Returns the signed request, or `None` if the network has no system channel. `from` is the channel to copy.
    pub(crate) async fn plan(
        &self,
        file: &ConnectionFile,
        from: &ChannelId,
        channel: &ChannelId,
    ) -> Result<Option<UpdateEnvelope>, Failure> {
        let login = Login::new(file.clone(), false);
        let (is_known, system) = match SystemChannel::find(file).await {
            SystemChannel::Absent if self.is_used() => {
                return Err(Failure::usage("the nodes have no system channel")
                    .hint("omit --consortium, --org, --sign-as and --request"));
            }
            SystemChannel::Absent => return Ok(None),
            SystemChannel::Unknown => (self.is_used(), None),
            SystemChannel::Named(name) => (
                true,
                readable_config(&login.clone().into_orderer().file, &name).await,
            ),
        };
        let source = readable_config(file, from).await;
        let inherited = source
            .as_ref()
            .map(|source| &source.channel().consortium)
            .filter(|name| !name.is_empty());
        let consortium = match (self.consortium.as_ref().or(inherited), &system) {
            (Some(name), _) => name.clone(),
            (None, Some(system)) => only_consortium(system.config())?,
            (None, None) if is_known => return Err(Failure::usage("--consortium is missing")),
            (None, None) => return Ok(None),
        };
        // Without this check, a failed read would open the new channel to the whole consortium.
        if source.is_none() && self.org.is_empty() && from != channel {
            return Err(
                Failure::new(format!("cannot read the organisations of channel {from}"))
                    .hint("name the new channel's organisations with --org"),
            );
        }
        let members = system
            .as_ref()
            .and_then(|system| group(system.config(), keys::CONSORTIUMS)?.groups.get(&consortium));
        let update =
            request::for_application(channel, &consortium, self.application(source.as_ref(), members)?);
        let mut request = UpdateEnvelope::new(channel.clone(), &update.map_err(Failure::new)?);
        if let (Some(source), Some(system)) = (&source, &system) {
            self.check_template(source, system, &request)?;
        }
        sign(&mut request, &self.sign_as, Ok(login)).await?;
        Ok(Some(request))
    }

    fn check_template(
        &self,
        source: &Bundle,
        system: &Bundle,
        request: &UpdateEnvelope,
    ) -> Result<(), Failure> {
        // The nodes report why a request is invalid.
        let Ok(new) = template(system, &Opened::open(request.unsigned())?) else {
            return Ok(());
        };
        intake::metadata::check(None, &new, SystemTime::now()).map_err(|error| {
            Failure::new(format!("the nodes would refuse the new channel: {error}"))
                .hint("correct the config of the system channel first")
        })?;
        if self.org.is_empty() {
            msps::require_revocations(source, &new)?;
        }
        msps::warn_about_differences(source, &new);
        Ok(())
    }

    fn is_used(&self) -> bool {
        self.consortium.is_some()
            || self.request.is_some()
            || !self.org.is_empty()
            || !self.sign_as.is_empty()
    }

    fn application(
        &self,
        source: Option<&Bundle>,
        consortium: Option<&ConfigGroup>,
    ) -> Result<ConfigGroup, Failure> {
        let groups = match (
            source.and_then(|source| group(source.config(), keys::APPLICATION)),
            consortium,
        ) {
            _ if !self.org.is_empty() => self
                .org
                .iter()
                .map(|name| (name.clone(), ConfigGroup::default()))
                .collect(),
            (Some(existing), _) => return Ok(existing.clone()),
            (None, Some(consortium)) => consortium.groups.clone(),
            (None, None) => return Err(Failure::usage("--org is missing")),
        };
        Ok(ConfigGroup {
            groups,
            ..application_group(&default_application()).map_err(Failure::new)?
        })
    }

    /// Writes `request` if `--request` is given, and returns whether it did.
    pub(crate) fn write(
        &self,
        request: &UpdateEnvelope,
        connection: &ConnectionFile,
    ) -> Result<bool, Failure> {
        let Some(path) = &self.request else {
            return Ok(false);
        };
        file::write(
            path,
            &request.try_seal(&connection.signing_identity()?, rand::random(), SystemTime::now())?,
        )?;
        let json = json!({"channel": request.channel().as_str(), "written": path.to_string_lossy()});
        output::result(format_args!("written to {}", path.display()), &json)?;
        Ok(true)
    }
}

fn group<'a>(config: &'a Config, name: &str) -> Option<&'a ConfigGroup> {
    config.channel_group.as_ref()?.groups.get(name)
}

pub(crate) fn only_consortium(system: &Config) -> Result<String, Failure> {
    let all = group(system, keys::CONSORTIUMS)
        .into_iter()
        .flat_map(|all| all.groups.keys());
    match &all.cloned().collect::<Vec<_>>()[..] {
        [] => {
            Err(Failure::new("the channel has no consortiums")
                .hint("select the system channel with --channel"))
        }
        [only] => Ok(only.clone()),
        several => {
            Err(Failure::usage("--consortium is missing")
                .hint(format!("choose one of {}", several.join(", "))))
        }
    }
}
