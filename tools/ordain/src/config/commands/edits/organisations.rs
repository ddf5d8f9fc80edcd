//! Subcommands that edit organisations and their MSPs.

use std::path::PathBuf;

use clap::{Args, ValueEnum};
use client::config_edit::msp;
use client::config_edit::organisation::{self, Part};
use client::crypto::revocation::omissions;
use client::genesis::{self, GenesisOrg};
use client::msp_folder::MspFolder;
use configtx::Bundle;
use identity::Certificate;
use protos::wire::common::{Config, ConfigGroup};
use sdk::connection::Address;

use super::Edit;
use crate::config::file;
use crate::lookup::channels::{group_name, msp_id, msp_settings};
use crate::lookup::member_channels::other_memberships;
use crate::lookup::session::Session;
use crate::{Failure, ca_chain, output};

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum PartArg {
    /// An orderer organisation.
    Orderer,
    /// An application organisation.
    Application,
    /// An organisation that may create channels, on a system channel.
    Consortium,
}

impl PartArg {
    /// Returns the consortium to edit, or `None` for another part.
    fn consortium(self, given: Option<&String>, config: &Config) -> Result<Option<String>, Failure> {
        match (self, given) {
            (Self::Consortium, Some(name)) => Ok(Some(name.clone())),
            (Self::Consortium, None) => super::super::creation::only_consortium(config).map(Some),
            (_, Some(_)) => Err(Failure::usage(
                "--consortium only applies to consortium organisations",
            )),
            (_, None) => Ok(None),
        }
    }
}

impl From<PartArg> for Part {
    fn from(part: PartArg) -> Self {
        match part {
            PartArg::Orderer => Self::Orderer,
            PartArg::Application | PartArg::Consortium => Self::Application,
        }
    }
}

#[derive(Debug, Args)]
pub(crate) struct AddOrg {
    /// The organisation's role in the channel.
    part: PartArg,
    /// The organisation's name in the config, usually its MSP id.
    name: String,
    /// The organisation's MSP directory.
    #[arg(long, value_name = "DIR", required_unless_present = "org_json")]
    org_msp: Option<PathBuf>,
    /// The organisation's MSP id [default: its name].
    #[arg(long, value_name = "ID")]
    org_msp_id: Option<String>,
    /// The organisation's config group as JSON (from configtxgen -printOrg), instead of an MSP directory and the default
    /// policies.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["org_msp", "org_msp_id", "endpoint", "anchor_peer"])]
    org_json: Option<PathBuf>,
    /// Address of one of the organisation's orderers. May be repeated.
    #[arg(long, value_name = "HOST:PORT")]
    endpoint: Vec<Address>,
    /// Anchor peer of an application organisation. May be repeated.
    #[arg(long, value_name = "HOST:PORT")]
    anchor_peer: Vec<Address>,
    /// The consortium [default: the system channel's only consortium].
    #[arg(long, value_name = "NAME")]
    consortium: Option<String>,
}

impl Edit for AddOrg {
    fn apply(&self, config: Config) -> Result<Config, Failure> {
        let part = self.part.into();
        self.refuse_misplaced()?;
        let group = self.group(part, &config)?;
        if let Some(consortium) = self.part.consortium(self.consortium.as_ref(), &config)? {
            return Ok(organisation::add_to_consortium(
                config,
                &consortium,
                &self.name,
                group,
            )?);
        }
        let config = organisation::add_organisation(config, part, &self.name, group)?;
        if self.anchor_peer.is_empty() {
            return Ok(config);
        }
        Ok(organisation::set_anchor_peers(
            config,
            &self.name,
            &self.anchor_peer,
        )?)
    }
}

impl AddOrg {
    fn refuse_misplaced(&self) -> Result<(), Failure> {
        match self.part {
            PartArg::Orderer | PartArg::Consortium if !self.anchor_peer.is_empty() => Err(Failure::usage(
                "--anchor-peer only applies to application organisations",
            )),
            PartArg::Application | PartArg::Consortium if !self.endpoint.is_empty() => {
                Err(Failure::usage("--endpoint only applies to orderer organisations"))
            }
            _ => Ok(()),
        }
    }

    fn group(&self, part: Part, config: &Config) -> Result<ConfigGroup, Failure> {
        if let Some(path) = &self.org_json {
            return file::organisation(path, part);
        }
        let Some(msp_folder) = self.org_msp.clone() else {
            return Err(Failure::usage("--org-msp is missing"));
        };
        let org = GenesisOrg {
            name: self.name.clone(),
            msp_id: self.org_msp_id.clone().unwrap_or_else(|| self.name.clone()),
            msp_folder,
            endpoints: self.endpoint.clone(),
        };
        let mut warnings = Vec::new();
        let group = genesis::organisation_group(part, &org, &mut warnings);
        output::warn(&warnings);
        let mut group = group?;
        if part == Part::Orderer {
            genesis::adapt_orderer_group(&mut group, &org.msp_id, config);
        }
        Ok(group)
    }
}

/// Names the other channels of the organisation whose group is `name`.
async fn other_channels(session: &Session, name: &str) -> Option<String> {
    let config = session.config().await.ok()?.bundle;
    let suffix = format!("/{name}");
    let (_, msp) = config.msps().orgs().find(|(path, _)| path.ends_with(&suffix))?;
    other_memberships(&session.file, msp.name()).await
}

#[derive(Debug, Args)]
pub(crate) struct RemoveOrg {
    /// The part of the channel to remove the organisation from.
    part: PartArg,
    /// The organisation's name in the config.
    name: String,
    /// The consortium [default: the system channel's only consortium].
    #[arg(long, value_name = "NAME")]
    consortium: Option<String>,
}

impl Edit for RemoveOrg {
    async fn warnings(&self, session: &Session) -> Vec<String> {
        other_channels(session, &self.name).await.into_iter().collect()
    }

    fn apply(&self, config: Config) -> Result<Config, Failure> {
        if let Some(consortium) = self.part.consortium(self.consortium.as_ref(), &config)? {
            return Ok(organisation::remove_from_consortium(
                config,
                &consortium,
                &self.name,
            )?);
        }
        Ok(organisation::remove_organisation(
            config,
            self.part.into(),
            &self.name,
        )?)
    }
}

#[derive(Debug, Args)]
pub(crate) struct SetOrgMsp {
    /// The organisation's MSP id, or its name in the config.
    name: String,
    /// The new MSP directory.
    #[arg(long, value_name = "DIR")]
    org_msp: PathBuf,
    /// The MSP id, which cannot change [default: the organisation's current one].
    #[arg(long, value_name = "ID")]
    org_msp_id: Option<String>,
}

impl SetOrgMsp {
    fn folder(&self) -> Result<MspFolder, Failure> {
        let id = self.org_msp_id.as_ref().unwrap_or(&self.name);
        MspFolder::read(&self.org_msp, id).map_err(Failure::new)
    }

    async fn omissions(&self, session: &Session) -> Option<Vec<String>> {
        let given = self.folder().ok()?.settings;
        let existing = msp_settings(&session.config().await.ok()?.bundle, &given.name).ok()?;
        Some(omissions(&existing.revocation_list, &given.revocation_list))
    }

    async fn revoked_admin(&self, session: &Session) -> Option<String> {
        let settings = self.folder().ok()?.settings;
        let config = session.config().await.ok()?.bundle;
        let mut admins = settings
            .admins
            .iter()
            .filter_map(|pem| Certificate::from_pem(pem).ok());
        let admin = admins.find(|admin| ca_chain::is_revoked(&config, &settings.name, admin))?;
        Some(format!(
            "skipping {:?} in admincerts: the channel has revoked it",
            admin.common_name()
        ))
    }
}

impl Edit for SetOrgMsp {
    fn resolve(&mut self, config: &Bundle) {
        let id = msp_id(config, &self.name);
        if let Ok(name) = group_name(config, &id) {
            name.clone_into(&mut self.name);
            self.org_msp_id.get_or_insert(id);
        }
    }

    async fn warnings(&self, session: &Session) -> Vec<String> {
        let others = other_channels(session, &self.name).await;
        others
            .into_iter()
            .chain(self.revoked_admin(session).await)
            .chain(self.omissions(session).await.unwrap_or_default())
            .collect()
    }

    fn apply(&self, config: Config) -> Result<Config, Failure> {
        let folder = self.folder()?;
        output::warn(&folder.warnings);
        Ok(msp::set_msp(config, &self.name, &folder.settings)?)
    }
}

#[derive(Debug, Args)]
pub(crate) struct SetAnchorPeers {
    /// The organisation's name in the config.
    name: String,
    /// The complete list of anchor peers; an empty list removes the existing ones.
    #[arg(value_name = "HOST:PORT")]
    peers: Vec<Address>,
}

impl Edit for SetAnchorPeers {
    fn apply(&self, config: Config) -> Result<Config, Failure> {
        Ok(organisation::set_anchor_peers(config, &self.name, &self.peers)?)
    }
}

#[derive(Debug, Args)]
pub(crate) struct SetEndpoints {
    /// The organisation's MSP id, or its name in the config.
    name: String,
    /// The complete list of endpoints.
    #[arg(value_name = "HOST:PORT", required = true)]
    addresses: Vec<Address>,
}

impl Edit for SetEndpoints {
    fn resolve(&mut self, config: &Bundle) {
        let (id, organisations) = (
            msp_id(config, &self.name),
            config.orderer().organizations.values(),
        );
        // Several groups can have one MSP ID.
        let matching = organisations.filter(|org| org.msp_id == id);
        if let Some(org) = matching.min_by_key(|org| org.name != self.name) {
            self.name.clone_from(&org.name);
        }
    }

    fn apply(&self, config: Config) -> Result<Config, Failure> {
        Ok(organisation::set_endpoints(config, &self.name, &self.addresses)?)
    }

    /// Unreachable endpoints cause only warnings, because clients may use addresses that this host cannot reach.
    async fn warnings(&self, session: &Session) -> Vec<String> {
        /// Each probe can take seconds.
        const PROBES_MAX: usize = 32;

        let mut warnings = Vec::new();
        if self.addresses.len() > PROBES_MAX {
            warnings.push(format!("only the first {PROBES_MAX} endpoints are checked"));
        }
        for address in self.addresses.iter().take(PROBES_MAX) {
            if let Err(failure) = session.probe(address).await {
                warnings.push(format!(
                    "endpoint {address} cannot be reached from this host: {failure}"
                ));
            }
        }
        warnings
    }
}
