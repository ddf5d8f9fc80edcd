//! `ordain config sign`

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use client::config_update::UpdateEnvelope;
use configtx::Bundle;
use configtx::identity::SigningIdentity;
use serde_json::json;

use super::super::connect::{ConnectionArgs, Wait};
use super::super::{Failure, output};
use super::plan::{Plan, Signers, Source};
use super::preflight::{Access, Preflight};
use super::session::{Login, Session};
use super::signers::{self, SignAs};
use super::{creation, file};

/// Signing works offline, so the command does not wait long for a node.
const CONFIG_TIMEOUT: Duration = Duration::from_secs(20);

/// Sign a config update file or a plan.
///
/// The update and its existing signatures are preserved byte for byte, as are the file's permissions. The command
/// checks the update against the channel's config, and prints a warning if no node is reachable. A node is required only
/// to look up the MSP id of an MSP directory, or to determine which administrators in the connection file must sign.
///
/// For a plan, the command shows the pending steps and signs only those. This requires the channel's config.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  ordain config sign update.pb --sign-as Org2MSP=org2/admin/msp
  ordain config sign update.pb -c connection.json --sign-as org2/admin/msp")]
pub(super) struct Args {
    /// The update file, as written by commands such as set-batch with --output.
    file: PathBuf,
    /// Identity to sign with: MSPID=DIR, a connection file, or an MSP directory. May be repeated [default: the connection
    /// file's identity and, if needed, the administrators of its organisation and of the orderer organisation].
    #[arg(long, value_name = "IDENTITY")]
    sign_as: Vec<SignAs>,
    /// Config block to check a plan against, for a signer that cannot read the channel. Use only a block that you trust.
    #[arg(long, value_name = "FILE")]
    channel_config: Option<PathBuf>,
    #[command(flatten)]
    preflight: Preflight,
    #[command(flatten)]
    connection: ConnectionArgs,
}

impl Args {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let content = file::read(&self.file)?;
        if let Some(plan) = Plan::parse(&self.file, &content)? {
            return Box::pin(self.sign_plan(plan)).await;
        }
        if self.channel_config.is_some() {
            return Err(Failure::usage("--channel-config applies only to a plan").hint("omit it"));
        }
        let mut update = file::update(&self.file, &content)?;
        let sender = Box::pin(sign(&mut update, &self.sign_as, self.connection, self.preflight)).await?;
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

    async fn sign_plan(self, plan: Plan) -> Result<(), Failure> {
        let offline = self.channel_config.as_deref().map(Source::File);
        if let Some(source) = offline.as_ref().filter(|_| !self.sign_as.is_empty()) {
            return plan
                .sign(&self.file, source, &Signers::Named(&self.sign_as), self.preflight)
                .await;
        }
        let login = Login::resolve(self.connection)?;
        let source = offline.unwrap_or(Source::Nodes(&login));
        plan.sign(
            &self.file,
            &source,
            &Signers::new(&self.sign_as, &login),
            self.preflight,
        )
        .await
    }
}

/// Signs and checks the update, and returns the identity that signs the enclosing envelope.
async fn sign(
    update: &mut UpdateEnvelope,
    named: &[SignAs],
    connection: ConnectionArgs,
    preflight: Preflight,
) -> Result<Arc<SigningIdentity>, Failure> {
    if creation::Summary::new(update).is_some() {
        return creation::sign(update, named, Login::resolve(connection)).await;
    }
    let needs_config = named.iter().any(SignAs::needs_config);
    let mut identities = Vec::new();
    let channel = match Login::resolve(connection) {
        Ok(login) => {
            if named.is_empty() {
                identities.push(Arc::new(login.file.signing_identity()?));
            }
            fetch_config(login, update).await
        }
        Err(failure) if named.is_empty() || needs_config => return Err(failure),
        Err(failure) => Err(failure.append("; specify a connection file with -c")),
    };
    let channel = if needs_config { Ok(channel?) } else { channel };
    for one in named {
        identities.push(Arc::new(
            one.load(channel.as_ref().ok().map(|(_, current)| current))?,
        ));
    }
    signers::sign(update, &identities)?;
    // The update may be meant for a later config.
    match channel.and_then(|channel| Ok(update.applied_to(&channel.1).map(|_| channel)?)) {
        Ok((session, current)) => {
            if let Some(origin) = session.origin.as_ref().filter(|_| named.is_empty()) {
                signers::add_administrators(update, origin, &current)?;
            }
            preflight
                .check(&current, update, Access::Session(&session))
                .await?;
        }
        Err(cause) if named.is_empty() => {
            let cause = cause.append("; pass --sign-as if an administrator must sign");
            preflight.check_without_config(update, &cause)?;
        }
        Err(cause) => preflight.check_without_config(update, &cause)?,
    }
    identities
        .pop()
        .ok_or_else(|| Failure::usage("no signing identity specified"))
}

/// Fetches the config of the update's channel, as the nodes' administrator if the connection's identity cannot read it.
async fn fetch_config(mut login: Login, update: &UpdateEnvelope) -> Result<(Session, Bundle), Failure> {
    login.file = login.file.for_channel(update.channel().as_str());
    let fetch = async |login| {
        let session = Session::log_in(login).await?;
        let current = session.config().await?.bundle;
        Ok::<_, Failure>((session, current))
    };
    let either = async {
        match fetch(login.clone()).await {
            Err(failure) => fetch(login.into_orderer()).await.or(Err(failure)),
            fetched => fetched,
        }
    };
    Wait::at_most(Some(CONFIG_TIMEOUT))
        .until("the channel's config", Box::pin(either))
        .await?
}
