//! `ordain config revoke`

mod run;
mod scope;
mod succession;

use std::path::{Path, PathBuf};
use std::time::SystemTime;

use client::config_change::printable;
use client::crypto::revocation::{RevocationList, omissions};
use configtx::Bundle;
use identity::Certificate;
use protos::ChannelId;
use protos::wire::common::Config;

use crate::config::revocation::{Revocation, open_policies};
use crate::config::task::ChangeArgs;
use crate::connect::ConnectionArgs;
use crate::lookup::session::Login;
use crate::lookup::{administrators, channels};
use crate::organisation::Directory;
use crate::organisation::revoked::{ASK_OWN_CA, cryptogen_ca, encode, read_lists};
use crate::{Failure, ca_chain, organisation, output, warnings};
use run::Run;
use scope::{Flags, Scope};
use succession::Succession;

/// Revoke a user or administrator in all channels.
///
/// Updates the channels of the user's organisation, which ends the user's streams. With a generated CA, run the command
/// with --user in the organisation's directory; it needs the CA's key. With your own CA, pass its revocation list.
/// --channel and --output limit the command to one channel. If a node or channel is unavailable, the command updates
/// the other channels, and names the rest; run it again later.
///
/// To revoke the administrator that commands sign as, follow docs/operating/users.md#replace-an-administrator. With
/// several successors, name one with --sign-as.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  ordain config revoke BankMSP --user alice
  ordain config revoke Org1MSP --crl org1.crl -c connection.json \\
      --sign-as org1/admin/msp")]
pub(crate) struct Args {
    /// The organisation's MSP id, or its name in the config.
    name: String,
    /// Name or certificate file of a user that a generated CA has issued. With cryptogen's folders, the file in the user's msp/signcerts.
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
    /// The organisation's channels [default: the channels of the connection file, of its nodes, and of the genesis blocks
    /// beside it].
    #[arg(long, value_name = "NAME,...", value_delimiter = ',', conflicts_with_all = ["channel", "output"])]
    #[arg(value_parser = |text: &str| ChannelId::parse(text))]
    channels: Vec<ChannelId>,
    #[command(flatten)]
    how: ChangeArgs,
    #[command(flatten)]
    connection: ConnectionArgs,
}

impl Args {
    pub(crate) async fn run(mut self) -> Result<(), Failure> {
        self.how.require_confirmation()?;
        organisation::check_links(Path::new(""))?;
        let revocation = self.revocation()?;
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
        let run = Run {
            revocation,
            succession,
            login,
            how: self.how,
            msp_id: self.name,
            selection: self.channels,
            gaps: Vec::new(),
            accepting: Vec::new(),
            failed: Vec::new(),
        };
        Box::pin(run.revoke(Scope::new(flags))).await
    }

    fn revocation(&self) -> Result<Revocation, Failure> {
        if let Some(file) = &self.crl {
            let lists = read_lists(file)?;
            if let Some(cause) = lists.iter().find_map(RevocationList::inversion) {
                return Err(Failure::new(printable(&cause)));
            }
            return Ok(Revocation { lists, user: None });
        }
        let user = self.user.as_deref().unwrap_or_default();
        let ca = cryptogen_ca(Path::new(user)).filter(|_| !organisation::is_directory(Path::new("")));
        let (list, certificate) = if let Some(ca) = ca {
            let certificate = Certificate::from_der(ca_chain::read(Path::new(user))?[0].der())?;
            let list = RevocationList::issue(&ca, &certificate, SystemTime::now());
            (
                list.map_err(|error| Failure::new(error).hint(ASK_OWN_CA))?,
                certificate,
            )
        } else {
            let directory = Directory::for_organisation(Some(&self.name))?;
            let certificate = directory.user_certificate(user)?;
            (directory.revoke(&certificate)?, certificate)
        };
        Ok(Revocation {
            lists: vec![list],
            user: Some(certificate.into()),
        })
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
                "this revokes the connection file's identity, {}; unless this completes a succession, set identity.msp to another user afterwards",
                own.certificate().common_name()
            )]);
            login.file.identity = admin;
        }
        Ok(())
    }

    /// Returns the list of an earlier run of `--user`, which may have been interrupted before it saved the list. A new
    /// list would be saved although the channel lacks it, and `set-org-msp` would refuse that list after `replace-ca`.
    fn earlier_list(&self, current: &Bundle, msp_id: &str) -> Option<RevocationList> {
        let user = self.user.as_ref()?;
        let directory = Directory::for_organisation(Some(msp_id)).ok()?;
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

    /// Returns the new config, and adds the organisations that still accept a revoked certificate to `accepting`.
    fn edit(&self, current: &Bundle, msp_id: &str, accepting: &mut Vec<String>) -> Result<Config, Failure> {
        let new = self.apply(current, msp_id)?;
        // A generated CA issues one list for each user.
        if self.user.is_none() {
            let existing = channels::msp_settings(current, msp_id)?.revocation_list;
            warnings::warn_once(new.channel_id(), &omissions(&existing, &encode(&self.lists)));
        }
        for policy in open_policies(&new, msp_id) {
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
