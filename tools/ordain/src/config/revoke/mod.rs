//! `ordain config revoke`

mod effect;
mod scope;
mod succession;

use std::path::PathBuf;

use client::config_change::printable;
use client::crypto::revocation::{RevocationList, omissions};
use configtx::Bundle;
use protos::ChannelId;
use protos::wire::common::Config;
use serde_json::{Value, json};

use super::plan::sequence::Draft;
use super::plan::updates;
use super::preflight::new_config;
use super::report::Report;
use super::task::ChangeArgs;
use crate::connect::ConnectionArgs;
use crate::lookup::session::{Login, Session};
use crate::lookup::{administrators, channels};
use crate::organisation::Directory;
use crate::organisation::revoked::{encode, read_lists};
use crate::{Failure, output, warnings};
use effect::Revocation;
use scope::{Channels, Flags, Scope};
use succession::Succession;

/// Revoke a user or administrator in all channels.
///
/// Updates the channels of the user's organisation, which ends the user's streams. With a generated CA, run the command
/// with --user in the organisation's directory; it needs the CA's key. With your own CA, pass its revocation list.
/// --channel and --output limit the command to one channel. If a node or channel is unavailable, the command updates
/// the other channels; run it again later.
///
/// To replace the administrator that commands sign as, first create a successor with ordain network add-user --admin. The
/// successor (with several, the one in --sign-as) signs the revocation, and takes over the directory's connection files.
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

impl Args {
    pub(super) async fn run(mut self) -> Result<(), Failure> {
        self.how.require_confirmation()?;
        let mut revocation = self.revocation()?;
        let flags = Flags {
            channel: self.connection.names_channel(),
            channels: !self.channels.is_empty(),
            output: self.how.output.is_some(),
            dry_run: self.how.dry_run,
            user: self.user.is_some(),
        };
        let mut login = Login::resolve(self.connection)?;
        let succession = Succession::begin(&self.name, &revocation.lists, &mut login, &mut self.how)?;
        if self.how.submits() {
            revocation.avoid_revoked_identity(&mut login, succession.as_ref())?;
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
        let scope = Scope::new(flags, current.msps().contains(&msp_id));
        let mut gaps = Vec::new();
        let mut accepting = Vec::new();
        // The lists are saved only after a channel's checks have passed.
        let record = || {
            if self.how.dry_run {
                return Vec::new();
            }
            revocation.record(&msp_id, succession.as_ref())
        };
        if scope.channels != Channels::Others {
            // The config may have changed since it was read above.
            let edit = |config| revocation.edit(&new_config(&current, config)?, &msp_id, &mut accepting);
            self.how.change(&session, edit).await?;
            gaps.extend(record());
        }
        if let Some(succession) = succession.as_ref().filter(|_| self.how.submits()) {
            administrators::await_admission(&login.file, &succession.name, self.how.send.wait_max).await;
        }
        match scope.channels {
            Channels::Named => {}
            Channels::First => output::warn(&[format!(
                "the update covers only {}; write one for each other channel with --channel",
                current.channel_id()
            )]),
            Channels::All | Channels::Others => {
                let mut found = channels::reachable_with_member(&login, &msp_id, &self.channels).await;
                gaps.extend(found.gaps);
                found
                    .configs
                    .retain(|config| config.channel_id() != current.channel_id());
                let others = revocation
                    .propose_each(found.configs, &msp_id, &login, &self.how, &mut accepting)
                    .await;
                let reported = match scope.channels {
                    Channels::Others => others.and_then(|steps| {
                        gaps.extend(record());
                        summarize(&steps, &msp_id)
                    }),
                    _ => others.map(drop),
                };
                reported.inspect_err(|_| output::warn(&gaps))?;
            }
        }
        output::warn(&gaps);
        if self.how.submits() && !accepting.is_empty() {
            return Err(shared_ca(&accepting));
        }
        if scope.must_be_complete && !gaps.is_empty() {
            return Err(Failure::new("the revocation is submitted, but may be incomplete").hint(
                "resolve the warnings above and run the command again, or select the channels with --channels",
            ));
        }
        Ok(())
    }

    fn revocation(&self) -> Result<Revocation, Failure> {
        if let Some(file) = &self.crl {
            let lists = read_lists(file)?;
            if let Some(cause) = lists.iter().find_map(RevocationList::inversion) {
                return Err(Failure::new(printable(&cause)));
            }
            return Ok(Revocation { lists, user: None });
        }
        let directory = Directory::for_organisation(Some(&self.name))?;
        let certificate = directory.user_certificate(self.user.as_deref().unwrap_or_default())?;
        Ok(Revocation {
            lists: vec![directory.revoke(&certificate)?],
            user: Some(certificate.into()),
        })
    }
}

/// Any member can copy a CA, so this failure must not come before the update.
fn shared_ca(accepting: &[String]) -> Failure {
    Failure::new(format!(
        "the revocation is submitted, but organisations with the same CA still accept revoked certificates: {}",
        accepting.join(", ")
    ))
    .hint("have each run ordain config revoke --crl with your lists, which are saved in msp/crls, or remove it with ordain config remove-member")
}

fn summarize(steps: &[Vec<Value>], msp_id: &str) -> Result<(), Failure> {
    if steps.is_empty() {
        return Err(
            Failure::new(format!("no channel has a member {msp_id} with this CA")).hint("check the MSP id"),
        );
    }
    output::summary(&json!({"steps": steps.concat()}))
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
    fn avoid_revoked_identity(
        &self,
        login: &mut Login,
        succession: Option<&Succession>,
    ) -> Result<(), Failure> {
        let own = login.file.signing_identity()?;
        let successor = succession.map(|one| one.identity.clone());
        let admin = login
            .origin
            .as_ref()
            .and_then(|file| successor.or_else(|| administrators::of_own_organisation(file)));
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
    fn record(&self, msp_id: &str, succession: Option<&Succession>) -> Vec<String> {
        // The command also runs outside an organisation's directory.
        let Ok(directory) = Directory::for_organisation(Some(msp_id)) else {
            return Vec::new();
        };
        succession
            .map_or(Ok(()), Succession::save)
            .and_then(|()| directory.record(&self.lists))
            .unwrap_or_else(|cause| {
                vec![format!(
                    "the list is not saved for later channels and admin listeners: {cause}"
                )]
            })
    }

    /// Continues after a failure, so that one stalled channel does not keep the user in the others. Returns the steps
    /// of each channel that the revocation concerns.
    async fn propose_each(
        &self,
        configs: Vec<Bundle>,
        msp_id: &str,
        login: &Login,
        how: &ChangeArgs,
        accepting: &mut Vec<String>,
    ) -> Result<Vec<Vec<Value>>, Failure> {
        let mut steps = Vec::new();
        let mut failed = Vec::new();
        for config in configs {
            let Some(part) = self.part_for(&config, msp_id) else {
                continue;
            };
            let channel = config.channel_id().to_string();
            let proposed = async {
                let edited = part.edit(&config, msp_id, accepting)?;
                let mut draft = Draft::new(config);
                draft.step(|_| Ok::<_, Failure>(edited))?;
                Box::pin(updates::propose(vec![draft], login, how)).await
            };
            match proposed.await {
                Ok(summary) => steps.push(summary.reports.iter().map(Report::json).collect()),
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

    /// Returns the new config, and adds the organisations that still accept a revoked certificate to `accepting`.
    fn edit(&self, current: &Bundle, msp_id: &str, accepting: &mut Vec<String>) -> Result<Config, Failure> {
        let new = self.apply(current, msp_id)?;
        // A generated CA issues one list for each user.
        if self.user.is_none() {
            let existing = channels::msp_settings(current, msp_id)?.revocation_list;
            warnings::warn_once(new.channel_id(), &omissions(&existing, &encode(&self.lists)));
        }
        for policy in effect::open_policies(&new, msp_id) {
            warnings::warn(&[format!(
                "{policy} in {} accepts any certificate, even a revoked one; restrict it with ordain config set-policy",
                new.channel_id()
            )]);
        }
        let others = self.remaining_access(&new, msp_id).into_iter();
        accepting.extend(others.map(|id| format!("{id} in {}", new.channel_id())));
        Ok(new.config().clone())
    }
}
