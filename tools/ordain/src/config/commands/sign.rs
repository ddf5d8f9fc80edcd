//! `ordain config sign`

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use client::config_update::UpdateEnvelope;
use configtx::forced_recovery;
use identity::SigningIdentity;
use serde_json::json;

use super::creation;
use crate::config::checks::preflight::{Access, Preflight};
use crate::config::checks::restarts;
use crate::config::file;
use crate::config::plan::{Document, Plan, Signers};
use crate::config::review::show::ShowArgs;
use crate::config::review::{self, Current, Source};
use crate::config::review::{recovery, terminal};
use crate::config::signers::{self, SignAs};
use crate::connect::{ConnectionArgs, Wait};
use crate::lookup::session::Login;
use crate::{Failure, output};

/// Signing works offline, so the command does not wait long for a node.
const CONFIG_TIMEOUT: Duration = Duration::from_secs(20);

/// Review and sign a config update file or a plan.
///
/// The command shows the changes to the channel's verified config. Without such a config, for example when no node is
/// reachable, it shows everything that the file writes, marked as unverified. At a terminal, it then asks for
/// confirmation.
///
/// The update and its existing signatures are preserved byte for byte, as are the file's permissions. Of a plan, only
/// the pending steps are signed, and the folder FILE.steps gets a copy for Fabric's tools.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  ordain config sign update.pb --sign-as Org2MSP=org2/admin/msp
  ordain config sign update.pb -c connection.json --sign-as org2/admin/msp")]
pub(crate) struct Args {
    #[command(flatten)]
    signing: Signing,
    #[command(flatten)]
    connection: ConnectionArgs,
}

#[derive(Debug, clap::Args)]
struct Signing {
    /// The update, creation request, or a plan's file or folder.
    file: PathBuf,
    /// Identity to sign with: MSPID=DIR, a connection file, or an MSP directory. May be repeated [default: the connection
    /// file's identity and, if needed, the administrators of its organisation and of the orderer organisation].
    #[arg(long, value_name = "IDENTITY")]
    sign_as: Vec<SignAs>,
    /// Config block to compare the file with, for a signer that cannot read the channel. Use only a block that you trust.
    #[arg(long, value_name = "FILE")]
    channel_config: Option<PathBuf>,
    /// Config blocks from `orderer ledger force-recovery`. They are verified against the connection file's genesis
    /// block [default: the update's file name with .history appended, if that file exists].
    #[arg(long, value_name = "FILE", conflicts_with = "channel_config")]
    history: Option<PathBuf>,
    /// Do not ask for confirmation.
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    preflight: Preflight,
}

impl Args {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        let Self { signing, connection } = self;
        let content = match Plan::read(&signing.file)? {
            Document::Other(content) => content,
            Document::Plan(_) if signing.history.is_some() => {
                return Err(Failure::usage("--history does not apply to a plan"));
            }
            Document::Plan(plan) => {
                return Box::pin(signing.sign_plan(plan, Login::resolve(connection))).await;
            }
        };
        let update = file::update(&signing.file, &content)?;
        Box::pin(signing.sign_file(update, Login::resolve(connection))).await
    }
}

impl Signing {
    /// Whether the arguments specify the config to compare the file with.
    fn names_config(&self) -> bool {
        self.channel_config.is_some() || self.history.is_some()
    }

    /// Fails without a connection file, unless the arguments name all that signing needs.
    fn optional_login(&self, login: Result<Login, Failure>) -> Result<Result<Login, Failure>, Failure> {
        let needs_config = self.channel_config.is_none() && self.sign_as.iter().any(SignAs::needs_config);
        if self.sign_as.is_empty() || needs_config || self.history.is_some() {
            return login.map(Ok);
        }
        Ok(login)
    }

    fn source<'a>(&'a self, login: &'a Result<Login, Failure>) -> Source<'a> {
        match (&self.channel_config, login) {
            (Some(path), _) => Source::File(path),
            (None, Ok(login)) => Source::Nodes(login),
            (None, Err(failure)) => Source::Offline(format!("{failure}; specify a connection file with -c")),
        }
    }

    async fn sign_plan(&self, plan: Plan, login: Result<Login, Failure>) -> Result<(), Failure> {
        let login = self.optional_login(login)?;
        let signers = match &login {
            Ok(login) => Signers::new(&self.sign_as, login),
            Err(_) => Signers::Named(&self.sign_as),
        };
        let source = self.source(&login);
        plan.sign(&self.file, &source, &signers, self.preflight, self.yes)
            .await
    }

    async fn sign_file(
        &self,
        mut update: UpdateEnvelope,
        login: Result<Login, Failure>,
    ) -> Result<(), Failure> {
        let sender = match creation::Summary::new(&update) {
            Some(summary) if !self.names_config() => {
                let sender = creation::sign(&mut update, &self.sign_as, login).await?;
                terminal::print(&summary.text(&update)?)?;
                sender
            }
            _ => {
                let login = self.optional_login(login)?;
                self.sign_update(&mut update, &login).await?
            }
        };
        review::confirm_signing(&self.file, self.yes)?;
        let sealed = update.try_seal(&sender, rand::random(), SystemTime::now())?;
        file::write(&self.file, &sealed)?;
        let count = match update.signatures() {
            1 => "1 signature".to_owned(),
            count => format!("{count} signatures"),
        };
        output::result(
            format_args!("{}: {count}", self.file.display()),
            &json!({"file": self.file.to_string_lossy(), "signatures": update.signatures()}),
        )
    }

    /// Signs, shows and checks the update, and returns the identity that signs the enclosing envelope.
    async fn sign_update(
        &self,
        update: &mut UpdateEnvelope,
        login: &Result<Login, Failure>,
    ) -> Result<Arc<SigningIdentity>, Failure> {
        let current = match Box::pin(self.current(update, login)).await {
            Err(failure) if self.names_config() || self.sign_as.iter().any(SignAs::needs_config) => {
                return Err(failure);
            }
            current => current,
        };
        let default_login = match login {
            Ok(login) if self.sign_as.is_empty() => Some(login),
            _ => None,
        };
        let mut identities = Vec::new();
        if let Some(login) = default_login {
            identities.push(Arc::new(login.file.signing_identity()?));
        }
        for one in &self.sign_as {
            let config = current.as_ref().ok().map(|current| &current.config);
            identities.push(Arc::new(one.load(config)?));
        }
        signers::sign(update, &identities)?;
        // The update may be meant for a later config.
        match current.and_then(|current| Ok(update.applied_to(&current.config).map(|_| current)?)) {
            Ok(current) => {
                if let Some(origin) = default_login.and_then(|login| login.origin.as_ref()) {
                    signers::add_administrators(update, origin, &current.config)?;
                }
                current.review(update, &ShowArgs::text())?;
                let access = current.session.as_ref().map_or(Access::None, Access::Session);
                self.preflight.check(&current.config, update, access).await?;
                restarts::announce(current.session.as_ref(), &current.config, update).await;
            }
            Err(mut cause) => {
                if default_login.is_some() {
                    cause = cause.append("; pass --sign-as if an administrator must sign");
                }
                terminal::print(&review::unverified(update)?)?;
                self.preflight.check_without_config(update, &cause)?;
            }
        }
        identities
            .pop()
            .ok_or_else(|| Failure::usage("no signing identity specified"))
    }

    async fn current(
        &self,
        update: &UpdateEnvelope,
        login: &Result<Login, Failure>,
    ) -> Result<Current, Failure> {
        if let (Some(history), Ok(login)) = (self.history(update), login) {
            let file = login.file.for_channel(update.channel().as_str());
            return recovery::verify(update, &history, &file).await;
        }
        let source = self.source(login);
        Wait::at_most(Some(CONFIG_TIMEOUT))
            .until("the channel's config", Box::pin(source.config(update.channel())))
            .await?
    }

    fn history(&self, update: &UpdateEnvelope) -> Option<PathBuf> {
        if self.names_config() {
            return self.history.clone();
        }
        let is_recovery = forced_recovery::last_kept(update.config_update()).is_some();
        let beside = self.file.with_added_extension("history");
        (is_recovery && beside.is_file()).then_some(beside)
    }
}
