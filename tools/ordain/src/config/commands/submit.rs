//! `ordain config submit`

use std::path::PathBuf;

use client::config_update::UpdateEnvelope;

use super::creation;
use crate::config::checks::preflight::{Access, Preflight};
use crate::config::checks::restarts::Restarts;
use crate::config::plan::{Document, Plan, Signers};
use crate::config::review::Source;
use crate::config::review::show::ShowArgs;
use crate::config::review::terminal;
use crate::config::task::ChangeArgs;
use crate::config::{file, review};
use crate::config_block::is_in_maintenance;
use crate::connect::ConnectionArgs;
use crate::copies::CopyArgs;
use crate::lookup::session::{Login, Session};
use crate::send::SendArgs;
use crate::{Failure, consenters, output};

/// Submit a signed update or plan, and wait for the commit.
///
/// Shows the update and asks for confirmation. The connection's identity submits the update but does not sign it. If
/// another update was ordered first, the command reports the conflict.
///
/// The steps of a plan are submitted one at a time, and repeating the command resumes the plan. The command joins your
/// own nodes to the channels that add them, and updates your connection files if your nodes change. It also uses the
/// signatures that Fabric's tools have added in the folder FILE.steps. It stops before a step for which Fabric's peers
/// must restart.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Example:
  ordain config submit update.pb -c connection.json --yes")]
pub(crate) struct Args {
    /// The update, or a plan's file or folder.
    file: PathBuf,
    /// Review and sign the plan first, as ordain config sign does.
    #[arg(long)]
    sign: bool,
    /// Do not ask for confirmation.
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    preflight: Preflight,
    #[command(flatten, next_help_heading = "Approval")]
    copies: CopyArgs,
    #[command(flatten)]
    show: ShowArgs,
    #[command(flatten)]
    send: SendArgs,
    #[command(flatten)]
    restarts: Restarts,
    #[command(flatten)]
    connection: ConnectionArgs,
}

impl Args {
    pub(crate) async fn run(self) -> Result<(), Failure> {
        terminal::require_confirmation(self.yes)?;
        let how = ChangeArgs {
            yes: self.yes,
            preflight: self.preflight,
            copies: self.copies.clone(),
            show: self.show.clone(),
            restarts: self.restarts,
            ..ChangeArgs::new(self.send.clone())
        };
        let content = match Plan::read(&self.file)? {
            Document::Other(content) => content,
            Document::Plan(mut plan) => {
                let path = self.connection.path().ok();
                let login = Login::resolve(self.connection)?;
                if self.sign {
                    let (source, signers) = (Source::Nodes(&login), Signers::Default(&login));
                    Box::pin(plan.add_signatures(&self.file, &source, &signers, self.preflight, self.yes))
                        .await?;
                }
                return Box::pin(plan.submit(&login, path.as_deref(), &how)).await;
            }
        };
        if self.sign {
            return Err(
                Failure::usage("--sign applies only to a plan").hint("sign the file with ordain config sign")
            );
        }
        let update = file::update(&self.file, &content)?;
        if let Some(summary) = creation::Summary::new(&update) {
            return Box::pin(self.create(&update, summary)).await;
        }
        let login = Login::resolve(self.connection.or_channel(update.channel().as_str()))?;
        let session = Box::pin(open_session(login, &update)).await?;
        if session.signer.channel() != update.channel() {
            return Err(Failure::usage(format!(
                "the update is for channel {}, but the connection is for {}",
                update.channel(),
                session.signer.channel()
            )));
        }
        let current = session.config().await?.bundle;
        let show = self.show.before_prompt(self.yes);
        let report = review::update(&current, session.is_verified(), &update, &show)?;
        self.preflight
            .check(&current, &update, Access::Session(&session))
            .await?;
        report.require_signatures("ordain config sign, and submit the update again")?;
        Box::pin(how.submit(&how.executor(&session), &current, &update, report)).await
    }

    async fn create(self, request: &UpdateEnvelope, summary: creation::Summary) -> Result<(), Failure> {
        let channel = request.channel();
        terminal::print(&summary.text(request)?)?;
        if !self.yes {
            terminal::confirm(&format!("create channel {channel}"))?;
        }
        let file = self.connection.resolve()?;
        creation::submit(&file, request, &file.channel_id()?, self.send.wait_max).await?;
        output::result(format_args!("created channel {channel}"), &summary.json)
    }
}

/// Switches to the nodes' administrator if the channel is unreadable before or after `update`, as in maintenance mode.
async fn open_session(login: Login, update: &UpdateEnvelope) -> Result<Session, Failure> {
    let session = Session::log_in(login.clone()).await?;
    let orderer = login.into_orderer();
    if orderer.file.identity == session.file.identity {
        return Ok(session);
    }
    if let Ok(current) = session.config().await {
        let new = consenters::applied(&current.bundle, update);
        if !new.is_some_and(|new| is_in_maintenance(&new)) {
            return Ok(session);
        }
    }
    Session::log_in(orderer).await
}
