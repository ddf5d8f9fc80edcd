//! `ordain config explain`

use std::path::PathBuf;

use super::super::connect::ConnectionArgs;
use super::super::{Failure, output};
use super::plan::{Plan, Source};
use super::preflight::{Access, Preflight};
use super::report::Report;
use super::session::{Login, Session};
use super::show::ShowArgs;
use super::{creation, file, recovery};

/// Show the changes in an update file or a plan, the signatures it requires, and the signatures it already has.
#[derive(Debug, clap::Args)]
// In this command, --config specifies a channel config, not a connection file.
#[command(mut_arg("connection", |connection| connection.visible_alias(None)))]
#[command(after_long_help = "Example:
  ordain config explain update.pb -c connection.json")]
pub(super) struct Args {
    /// The update or plan.
    file: PathBuf,
    /// Config to compare the update with (JSON, protobuf or config block) instead of the current one.
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Config blocks from `orderer ledger force-recovery`. They are verified against the connection file's genesis block.
    #[arg(long, value_name = "FILE", conflicts_with = "config")]
    history: Option<PathBuf>,
    #[command(flatten)]
    show: ShowArgs,
    #[command(flatten)]
    connection: ConnectionArgs,
}

impl Args {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let content = file::read(&self.file)?;
        if let Some(history) = &self.history {
            let (update, connection) = (file::update(&self.file, &content)?, self.connection.resolve()?);
            let current = Box::pin(recovery::review(&update, history, &connection)).await?;
            let report = Report::new(&current, &update)?;
            self.show.print(&report)?;
            return self.show.finish(&report);
        }
        if let Some(plan) = Plan::parse(&self.file, &content)? {
            return match &self.config {
                Some(path) => Box::pin(plan.explain(&Source::File(path), &self.show)).await,
                None => {
                    Box::pin(plan.explain(&Source::Nodes(&Login::resolve(self.connection)?), &self.show))
                        .await
                }
            };
        }
        let update = file::update(&self.file, &content)?;
        if let Some(summary) = creation::Summary::new(&update) {
            return output::result(summary.text, &summary.json);
        }
        let (current, session) = if let Some(path) = &self.config {
            (file::bundle(path, update.channel())?, None)
        } else {
            let session = Session::open(self.connection).await?;
            (session.config().await?.bundle, Some(session))
        };
        let report = Report::new(&current, &update)?;
        self.show.print(&report)?;
        let access = session.as_ref().map_or(Access::None, Access::Session);
        if let Err(refusal) = Preflight::default().check(&current, &update, access).await {
            output::warn(&[format!("ordain config submit will reject this update: {refusal}")]);
        }
        self.show.finish(&report)
    }
}
