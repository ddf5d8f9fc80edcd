//! `ordain config sign`

use std::path::PathBuf;
use std::sync::Arc;
use std::time::SystemTime;

use client::config_update::UpdateEnvelope;
use client::{ConnectionFile, administrators};
use configtx::identity::SigningIdentity;
use serde_json::json;

use super::super::connect::ConnectionArgs;
use super::super::{Failure, output};
use super::file;
use super::session::{Login, Session};
use super::signers::{self, SignAs};

/// Sign a config update file.
///
/// The update and its existing signatures are preserved byte for byte, as are the file's permissions. A node is needed
/// only to look up the MSP id of an MSP folder, or to determine which administrators in the connection file must sign.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  ordain config sign update.pb --sign-as Org2MSP=org2/admin/msp
  ordain config sign update.pb -c connection.json --sign-as org2/admin/msp")]
pub(super) struct Args {
    /// The update file, as written by commands such as set-batch with --output.
    file: PathBuf,
    /// Identity to sign with: MSPID=DIR, a connection file, or an MSP folder. May be repeated [default: the connection
    /// file's identity and, if needed, the administrators of its organisation and of the orderer organisation].
    #[arg(long, value_name = "IDENTITY")]
    sign_as: Vec<SignAs>,
    #[command(flatten)]
    connection: ConnectionArgs,
}

impl Args {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let mut update = file::update(&self.file)?;
        let sender = Box::pin(sign(&mut update, &self.sign_as, self.connection)).await?;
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
}

/// Signs the update, and returns the identity that signs the enclosing envelope.
async fn sign(
    update: &mut UpdateEnvelope,
    named: &[SignAs],
    connection: ConnectionArgs,
) -> Result<Arc<SigningIdentity>, Failure> {
    if named.is_empty() {
        return sign_by_default(update, Login::resolve(connection)?).await;
    }
    let identities = load(named, connection).await?;
    signers::sign(update, &identities)?;
    let last = identities.last().cloned();
    last.ok_or_else(|| Failure::usage("no signing identity specified"))
}

/// Signs with the default identities. If no node is reachable, signs only with the identity in the connection file.
async fn sign_by_default(
    update: &mut UpdateEnvelope,
    mut login: Login,
) -> Result<Arc<SigningIdentity>, Failure> {
    let own = Arc::new(login.file.signing_identity()?);
    signers::sign(update, std::slice::from_ref(&own))?;
    let Some(origin) = login.origin.clone().filter(has_administrator) else {
        return Ok(own);
    };
    login.file.channel = update.channel().to_string();
    match async { Session::log_in(login).await?.config().await }.await {
        Ok(current) => signers::add_administrators(update, &origin, &current.bundle)?,
        Err(failure) => output::warn(&[format!(
            "cannot check whether an administrator must sign: {failure}; pass --sign-as if a signature is needed"
        )]),
    }
    Ok(own)
}

fn has_administrator(file: &ConnectionFile) -> bool {
    administrators::of_own_organisation(file).is_some() || administrators::of_nodes(file, None).is_some()
}

async fn load(named: &[SignAs], connection: ConnectionArgs) -> Result<Vec<Arc<SigningIdentity>>, Failure> {
    let asks = |named: &SignAs| matches!(named, SignAs::Path(path) if path.is_dir());
    let bundle = if named.iter().any(asks) {
        let session = Session::open(connection).await?;
        Some(session.config().await?.bundle)
    } else {
        None
    };
    named
        .iter()
        .map(|one| one.load(bundle.as_ref()).map(Arc::new))
        .collect()
}
