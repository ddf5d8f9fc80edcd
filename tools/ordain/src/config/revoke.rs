//! `ordain config revoke`

use std::path::PathBuf;

use client::administrators;
use client::config_edit::msp;
use client::crypto::revocation::RevocationList;
use configtx::Bundle;
use configtx::identity::Certificate;
use protos::ChannelId;
use protos::wire::common::Config;
use serde_json::{Value, json};

use super::plan::sequence::Draft;
use super::plan::updates;
use super::report::Report;
use super::task::ChangeArgs;
use crate::connect::ConnectionArgs;
use crate::lookup::channels;
use crate::lookup::session::{Login, Session};
use crate::organisation::Directory;
use crate::organisation::revoked::read_lists;
use crate::{Failure, ca_chain, output};

/// Revoke a user or administrator in all channels.
///
/// Updates the channels of the user's organisation, which ends the user's streams. With a generated CA, run the command
/// with --user in the organisation's directory; it needs the CA's key. With your own CA, pass its revocation list.
/// --channel and --output limit the command to one channel. If a node or channel is unavailable, the command updates
/// the other channels; run it again later.
///
/// To remove a whole organisation, use ordain config remove-member.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  ordain config revoke BankMSP --user alice
  ordain config revoke Org1MSP --crl org1.crl -c connection.json --sign-as org1/admin/msp")]
pub(super) struct Args {
    /// The organisation's MSP id, or its name in the config.
    name: String,
    /// Name or certificate file of a user that a generated CA has issued.
    #[arg(
        long,
        value_name = "NAME",
        required_unless_present = "crl",
        conflicts_with = "crl"
    )]
    user: Option<String>,
    /// Certificate revocation list from one of the organisation's CAs (PEM or DER).
    #[arg(long, value_name = "FILE")]
    crl: Option<PathBuf>,
    /// The organisation's channels [default: the connection file's channel, and its nodes' channels].
    #[arg(long, value_name = "NAME,...", value_delimiter = ',', conflicts_with_all = ["channel", "output"])]
    #[arg(value_parser = |text: &str| ChannelId::parse(text))]
    channels: Vec<ChannelId>,
    #[command(flatten)]
    how: ChangeArgs,
    #[command(flatten)]
    connection: ConnectionArgs,
}

struct Revocation {
    lists: Vec<RevocationList>,
    /// The certificate that `--user` names.
    user: Option<Certificate>,
}

impl Args {
    pub(super) async fn run(self) -> Result<(), Failure> {
        self.how.require_confirmation()?;
        let mut revocation = self.revocation()?;
        let names_channel = self.connection.names_channel();
        let is_limited = names_channel || self.how.output.is_some();
        let mut login = Login::resolve(self.connection)?;
        if self.how.submits() {
            revocation.avoid_revoked_identity(&mut login)?;
        }
        let mut first = login.clone();
        if let Some(channel) = self.channels.first() {
            first.file = login.file.for_channel(channel.as_str());
        }
        let session = Session::log_in(first).await?;
        let current = session.config_to_edit().await?;
        let msp_id = msp_id(&current, &self.name);
        if let Some(list) = revocation.earlier_list(&self.name, &current, &msp_id) {
            revocation.lists = vec![list];
        }
        let covers_first = is_limited || current.msps().contains(&msp_id);
        if covers_first {
            let edit = |config| revocation.apply(config, &current, &msp_id);
            self.how.change(&session, edit).await?;
        }
        let mut gaps = Vec::new();
        if !self.how.dry_run {
            gaps = revocation.record(&msp_id);
        }
        if !is_limited {
            let mut found = channels::reachable_with_member(&login, &msp_id, &self.channels).await;
            gaps.extend(found.gaps);
            found.configs.retain(|config| {
                config.channel_id() != current.channel_id() && revocation.concerns(config, &msp_id)
            });
            if !covers_first && found.configs.is_empty() {
                output::warn(&gaps);
                return Err(
                    Failure::new(format!("no channel has a member {msp_id} with this CA"))
                        .hint("check the MSP id"),
                );
            }
            let others = revocation.propose_each(found.configs, &msp_id, &login, &self.how);
            let steps = others.await.inspect_err(|_| output::warn(&gaps))?;
            if !covers_first {
                output::summary(&json!({"steps": steps}))?;
            }
        } else if !names_channel {
            output::warn(&[format!(
                "the update covers only {}; write one for each other channel with --channel",
                current.channel_id()
            )]);
        }
        output::warn(&gaps);
        // Scripts rely on a plain --crl to succeed while a node is down.
        let promises_all = revocation.user.is_some() || !self.channels.is_empty();
        if promises_all && self.how.submits() && !gaps.is_empty() {
            return Err(Failure::new("the revocation is submitted, but may be incomplete").hint(
                "resolve the warnings above and run the command again, or select the channels with --channels",
            ));
        }
        Ok(())
    }

    fn revocation(&self) -> Result<Revocation, Failure> {
        if let Some(file) = &self.crl {
            return Ok(Revocation {
                lists: read_lists(file)?,
                user: None,
            });
        }
        let directory = Directory::for_organisation(Some(&self.name))?;
        let certificate = directory.user_certificate(self.user.as_deref().unwrap_or_default())?;
        Ok(Revocation {
            lists: vec![directory.revoke(&certificate)?],
            user: Some(certificate),
        })
    }
}

/// An organisation's name in a config may differ from its MSP id.
fn msp_id(config: &Bundle, name: &str) -> String {
    let mut organisations = config.msps().orgs();
    let named = organisations.find(|(path, _)| path.rsplit('/').next() == Some(name));
    match named {
        // Another organisation must not be able to capture an MSP id with the name of its group.
        Some((_, msp)) if !config.msps().contains(name) => msp.name().to_owned(),
        _ => name.to_owned(),
    }
}

impl Revocation {
    /// A revoked identity could not read the block that confirms the update.
    fn avoid_revoked_identity(&self, login: &mut Login) -> Result<(), Failure> {
        let own = login.file.signing_identity()?;
        let admin = login
            .origin
            .as_ref()
            .and_then(administrators::of_own_organisation);
        if let Some(admin) = admin
            && self.lists.iter().any(|list| list.contains(own.certificate()))
        {
            output::warn(&[format!(
                "this revokes the connection file's identity, {}; afterwards, set identity.msp to another user",
                own.certificate().common_name()
            )]);
            login.file.identity = admin;
        }
        Ok(())
    }

    /// Returns the list of an earlier run of `--user`, which may have been interrupted before it saved the list. A new
    /// list would be saved although the channel lacks it, and `set-org-msp` would refuse that list after `replace-ca`.
    fn earlier_list(&self, name: &str, current: &Bundle, msp_id: &str) -> Option<RevocationList> {
        let user = self.user.as_ref()?;
        let directory = Directory::for_organisation(Some(name)).ok()?;
        let settings = channels::msp_settings(current, msp_id).unwrap_or_default();
        let lists = settings.revocation_list.iter();
        directory.earlier_list(user, lists.filter_map(|list| RevocationList::from_pem(list)))
    }

    /// Returns the reasons why a revoked user may keep access.
    fn record(&self, msp_id: &str) -> Vec<String> {
        // The command also runs outside an organisation's directory.
        let Ok(directory) = Directory::for_organisation(Some(msp_id)) else {
            return Vec::new();
        };
        directory
            .record(&self.lists)
            .unwrap_or_else(|cause| vec![format!("the list is not saved for later channels: {cause}")])
    }

    /// In another channel, the MSP id may stand for other CAs.
    fn concerns(&self, config: &Bundle, msp_id: &str) -> bool {
        let mut own = config.msps().msps().filter(|msp| msp.name() == msp_id);
        own.any(|msp| {
            let mut lists = self.lists.iter();
            lists.any(|list| msp.has_signed_revocation_list(list.to_pem().as_bytes()))
        })
    }

    /// Continues after a failure, so that one stalled channel does not keep the user in the others.
    async fn propose_each(
        &self,
        configs: Vec<Bundle>,
        msp_id: &str,
        login: &Login,
        how: &ChangeArgs,
    ) -> Result<Vec<Value>, Failure> {
        let mut steps = Vec::new();
        let mut failed = Vec::new();
        for config in configs {
            let channel = config.channel_id().to_string();
            let proposed = async {
                let edited = self.apply(config.config().clone(), &config, msp_id)?;
                let mut draft = Draft::new(config);
                draft.step(|_| Ok::<_, Failure>(edited))?;
                Box::pin(updates::propose(vec![draft], login, how)).await
            };
            match proposed.await {
                Ok(summary) => steps.extend(summary.reports.iter().map(Report::json)),
                Err(cause) => {
                    output::warn(&[format!("channel {channel}: {cause}")]);
                    failed.push(channel);
                }
            }
        }
        if failed.is_empty() {
            return Ok(steps);
        }
        Err(
            Failure::new(format!("the revocation failed in {}", failed.join(", "))).hint(
                "run the command again, or write an update for others to sign with --channel and --output",
            ),
        )
    }

    fn apply(&self, mut config: Config, current: &Bundle, msp_id: &str) -> Result<Config, Failure> {
        // The channel may have another list that revokes the user.
        if let Some(user) = &self.user
            && ca_chain::is_revoked(current, msp_id, user)
        {
            return Ok(config);
        }
        let name = channels::group_name(current, msp_id)?;
        for list in &self.lists {
            config = msp::revoke(config, name, &list.to_pem().into())?;
        }
        Ok(config)
    }
}
