//! `ordain config explain`

use std::path::PathBuf;

use super::creation;
use crate::config::checks::preflight::{Access, Preflight};
use crate::config::checks::restarts;
use crate::config::file;
use crate::config::plan::{Document, Plan};
use crate::config::review::show::ShowArgs;
use crate::config::review::{self, Current, Source};
use crate::config::review::{recovery, report};
use crate::connect::ConnectionArgs;
use crate::lookup::session::Login;
use crate::warnings::warn;
use crate::{Failure, output};

/// Show the changes and signatures of an update or plan.
///
/// Lists the signatures that the file requires and those that it already has.
#[derive(Debug, clap::Args)]
// In this command, --config specifies a channel config, not a connection file.
#[command(mut_arg("connection", |connection| connection.visible_alias(None)))]
#[command(after_long_help = "Example:
  ordain config explain update.pb -c connection.json")]
pub(crate) struct Args {
    /// The update, or a plan's file or folder.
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
    pub(crate) async fn run(self) -> Result<(), Failure> {
        if let Some(history) = &self.history {
            let update = file::update(&self.file, &file::read(&self.file)?)?;
            let connection = self.connection.resolve()?.for_channel(update.channel().as_str());
            let current = Box::pin(recovery::verify(&update, history, &connection)).await?;
            if output::is_json() {
                cli::note!("{}", report::notices(&update).join("\n"));
            }
            return self.show.finish(&current.review(&update, &self.show)?);
        }
        let content = match (Plan::read(&self.file)?, &self.config) {
            (Document::Other(content), _) => content,
            (Document::Plan(plan), Some(path)) => {
                return Box::pin(plan.explain(&Source::File(path), &self.show)).await;
            }
            (Document::Plan(plan), None) => {
                let login = Login::resolve(self.connection)?;
                return Box::pin(plan.explain(&Source::Nodes(&login), &self.show)).await;
            }
        };
        let update = file::update(&self.file, &content)?;
        if let Some(summary) = creation::Summary::new(&update) {
            self.show.print_text(&summary.text(&update)?)?;
            return output::summary(&summary.json);
        }
        let current = if let Some(path) = &self.config {
            Current::trusted(file::bundle(path, update.channel())?)
        } else {
            let read = async {
                Source::Nodes(&Login::resolve(self.connection)?)
                    .config(update.channel())
                    .await
            };
            let current = Box::pin(read).await;
            if current.is_err() {
                self.show.print_text(&review::unverified(&update)?)?;
            }
            current?
        };
        let report = current.review(&update, &self.show)?;
        let access = current.session.as_ref().map_or(Access::None, Access::Session);
        if let Err(refusal) = Preflight::default().check(&current.config, &update, access).await {
            warn(&[format!("ordain config submit will reject this update: {refusal}")]);
        }
        restarts::announce(current.session.as_ref(), &current.config, &update).await;
        self.show.finish(&report)
    }
}
