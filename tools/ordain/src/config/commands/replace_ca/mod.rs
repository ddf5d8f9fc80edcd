//! `ordain config replace-ca`
//!
//! ```text
//! stage new CAs ─▶ plan: add the CAs, update each consenter ─▶ install files ─▶ restart ─▶ remove the old CAs
//! ```
//!
//! Nodes and users keep their keys, so a consenter stays a member whichever of its certificates the config lists. The
//! removal is not part of the plan: any signer could submit it before the restarts, and lock the organisation out.
//!
//! | file | contents |
//! |---|---|
//! | `staging` | the organisation's certificate files, and their replacements |
//! | `ca` | an old CA, its successor and the reissued certificates |
//! | `install` | the changes to one file |
//! | `steps` | the config updates |

mod ca;
mod install;
mod staging;
mod steps;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use configtx::Bundle;
use protos::ChannelId;
use serde_json::Value;

use crate::config::checks::restarts::{History, Restarts};
use crate::config::plan::{Document, Plan, updates};
use crate::config::task::ChangeArgs;
use crate::connect::{ConnectionArgs, wait_for};
use crate::lookup::channels::{self, listeners};
use crate::lookup::member_channels::MemberChannels;
use crate::lookup::session::{self, Login};
use crate::peers::gateway::Orderers;
use crate::{Failure, organisation, output};
use install::Trust;
use staging::Staging;

/// Replace an organisation's CAs in all its channels.
///
/// Replaces the signing CA and the TLS CA without downtime. Creates the CAs in new-ca, unless that directory already
/// has them, and reissues the organisation's certificates for their existing keys. It then adds the CAs to the
/// channels, updates the consenters, and replaces the certificate files. It stops in between if Fabric's peers must
/// restart first. Restart the nodes one at a time, and remove the old CAs with --finish. If a command is interrupted,
/// run it again.
///
/// To extend the validity of the CAs and keep their keys, use ordain crypto renew --ca instead.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Example:
  ordain config replace-ca --output ca.plan
  ordain config sign ca.plan         # in the other organisations
  ordain config replace-ca --apply ca.plan
  ordain config replace-ca --finish  # after restarting the nodes")]
pub(crate) struct Args {
    /// MSP id of the organisation [default: the MSP id in the connection file].
    #[arg(value_name = "MSPID")]
    organisation: Option<String>,
    /// Submit the signed plan, and replace the certificate files.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["output", "dry_run", "finish"])]
    apply: Option<PathBuf>,
    /// Remove the old CAs from the channels and the files.
    #[arg(long)]
    finish: bool,
    /// Directory that contains the certificates of the organisation's nodes and users, at any depth.
    #[arg(long, value_name = "DIR", default_value = ".")]
    dir: PathBuf,
    /// The organisation's channels. A system channel that its nodes report is always included [default: the channels of
    /// the connection file, of its nodes, and of the genesis blocks beside it].
    #[arg(long, value_name = "NAME,...", value_delimiter = ',', value_parser = |text: &str| ChannelId::parse(text))]
    channels: Vec<ChannelId>,
    #[command(flatten)]
    how: ChangeArgs,
    #[command(flatten)]
    connection: ConnectionArgs,
}

struct Replacement {
    login: Login,
    how: ChangeArgs,
    staging: Staging,
}

impl Args {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        self.how.require_confirmation()?;
        organisation::check_links(&self.dir)?;
        let mut login = Login::resolve(self.connection)?;
        let msp_id = self
            .organisation
            .unwrap_or_else(|| login.file.identity.msp_id.clone());
        if msp_id != login.file.identity.msp_id {
            login = login.into_orderer();
        }
        let configs = MemberChannels::find(&login, &msp_id, &self.channels)
            .await
            .require_all(&msp_id)?;
        if self.apply.is_none() && !self.finish {
            staging::create(&self.dir, channels::msp_settings(&configs[0], &msp_id)?)?;
        }
        let staging = Staging::open(&self.dir, msp_id, &configs)?;
        let replacement = Replacement {
            login,
            how: self.how,
            staging,
        };
        output::summary(&if self.finish {
            Box::pin(replacement.finish(configs)).await?
        } else {
            Box::pin(replacement.begin(configs, self.apply.as_deref())).await?
        })
    }
}

impl Replacement {
    async fn begin(&self, configs: Vec<Bundle>, signed: Option<&Path>) -> Result<Value, Failure> {
        let at_start = |config: &Bundle| (config.channel_id().clone(), self.how.restarts.since(config));
        let channels: Vec<_> = configs.iter().map(at_start).collect();
        let summary = if let Some(path) = signed {
            let Document::Plan(Plan::Updates(sequences)) = Plan::read(path)? else {
                return Err(
                    Failure::new(format!("{} is not a plan of config updates", path.display()))
                        .hint("specify the file that ordain config replace-ca --output wrote"),
                );
            };
            updates::submit(&sequences, &self.login, &self.how).await?
        } else {
            let drafts = configs
                .into_iter()
                .map(|config| steps::add(&self.staging, config));
            updates::propose(drafts.collect::<Result<_, _>>()?, &self.login, &self.how).await?
        };
        if self.how.submits() {
            for (channel, restarts) in &channels {
                self.wait("the new CAs", async || self.check_trust(channel).await)
                    .await?;
                Box::pin(self.check_gateways(channel, *restarts)).await?;
            }
            self.staging.install(Trust::Both)?;
            self.wait("the nodes to reload their TLS files", async || {
                self.check_nodes(false).await
            })
            .await?;
            output::step(
                "next: restart the organisation's nodes one at a time, then run this command with --finish",
            )?;
        }
        Ok(summary.json())
    }

    async fn finish(&self, configs: Vec<Bundle>) -> Result<Value, Failure> {
        self.staging.require_installed()?;
        self.check_nodes(true).await?;
        let drafts = configs
            .into_iter()
            .map(|config| steps::remove(&self.staging, config.into()));
        let summary = updates::propose(drafts.collect::<Result<_, _>>()?, &self.login, &self.how).await?;
        if self.how.submits() {
            self.staging.install(Trust::New)?;
            self.staging.close()?;
            output::step(
                "next: copy the msp and tls directories to their machines again, so that these stop trusting the old CAs",
            )?;
        }
        Ok(summary.json())
    }

    async fn wait(&self, what: &str, check: impl AsyncFn() -> Result<(), Failure>) -> Result<(), Failure> {
        let check = async || check().await.map_err(|failure| failure.to_string());
        Box::pin(wait_for(what, self.how.send.wait_max, check)).await
    }

    /// The nodes stop using the old TLS CA when their files are replaced. A solo channel has no step that shows this.
    async fn check_gateways(&self, channel: &ChannelId, restarts: Restarts) -> Result<(), Failure> {
        let (session, current) = session::open(&self.login, channel).await?;
        let current = Arc::new(current);
        let after = Orderers::new(steps::remove(&self.staging, current.clone())?.latest());
        restarts
            .require(History::Session(&session), &current, after)
            .await
    }

    /// Checks that the channel, and each of the operator's nodes in it, accepts the new certificates.
    async fn check_trust(&self, channel: &ChannelId) -> Result<(), Failure> {
        steps::require_added(&self.staging, &session::open(&self.login, channel).await?.1)?;
        for (_, admin) in listeners(&self.login.file).await? {
            if admin
                .keys()
                .await?
                .channels
                .iter()
                .any(|one| one.name == channel.as_str())
            {
                let config = channels::config_on_node(&admin, channel).await?;
                steps::require_added(&self.staging, &config)?;
            }
        }
        Ok(())
    }

    /// Checks that no node uses a certificate of the old TLS CA or, after the restarts, of the old signing CA.
    async fn check_nodes(&self, after_restart: bool) -> Result<(), Failure> {
        for (address, admin) in listeners(&self.login.file).await? {
            let keys = admin.keys().await?;
            let mut tls = keys
                .server_in_use
                .iter()
                .chain(keys.tls.as_ref().map(|tls| &tls.client));
            if tls.any(|pem| self.staging.tls.is_outdated(pem.as_bytes()))
                || (after_restart && self.staging.signing.is_outdated(keys.enrolment.as_bytes()))
            {
                return Err(Failure::new(format!(
                    "the node at {address} still uses a certificate of an old CA"
                ))
                .hint("restart the node with its new msp and tls directories"));
            }
        }
        Ok(())
    }
}
