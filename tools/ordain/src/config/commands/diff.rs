//! `ordain config diff`

use std::path::{Path, PathBuf};

use client::config_edit::bft_consenter::derive_block_validation;
use configtx::Bundle;
use configtx::keys::BLOCK_VALIDATION_PATH;
use protos::ChannelId;
use protos::wire::common::Config;

use crate::Failure;
use crate::config::checks::preflight::{Access, Preflight};
use crate::config::checks::verdict::Usage;
use crate::config::file;
use crate::config::plan::{Document, Plan};
use crate::config::review::Source;
use crate::config::review::report::Report;
use crate::config::review::show::ShowArgs;
use crate::config::task;
use crate::connect::ConnectionArgs;
use crate::lookup::session::{Login, Session};

/// Compute an update to sign, from an edited config.
///
/// Configs can be JSON (as written by fetch), protobuf, or config blocks. If only one file is specified, it is compared
/// with the current config. On a BFT channel, the `BlockValidation` policy is derived from the consenters.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  ordain config diff edited.json -c connection.json --output update.pb
  ordain config diff old.json new.json --channel mychannel")]
pub(crate) struct Args {
    /// The new config or a plan, or the old config if a second file is specified.
    file: PathBuf,
    /// The new config, if the old one is in a file as well.
    new: Option<PathBuf>,
    /// Write the unsigned update to this file, to be signed with ordain config sign.
    #[arg(long, value_name = "FILE")]
    output: Option<PathBuf>,
    #[command(flatten)]
    preflight: Preflight,
    #[command(flatten)]
    show: ShowArgs,
    #[command(flatten)]
    connection: ConnectionArgs,
}

impl Args {
    pub(crate) async fn run(mut self) -> Result<(), Failure> {
        let (current, edited, session) = if let Some(new) = &self.new {
            let old = old_config(&self.file, &self.connection)?;
            (old, file::config(new)?.config, None)
        } else {
            let content = match Plan::read(&self.file)? {
                Document::Other(content) => content,
                Document::Plan(_) if self.output.is_some() => {
                    return Err(Failure::usage("--output does not apply to a plan")
                        .hint("sign the plan itself with ordain config sign"));
                }
                Document::Plan(plan) => {
                    let login = Login::resolve(self.connection)?;
                    return Box::pin(plan.explain(&Source::Nodes(&login), &self.show)).await;
                }
            };
            let edited = file::parse_config(&self.file, content)?.config;
            let session = Session::open(self.connection).await?;
            (session.config().await?.bundle, edited, Some(session))
        };
        let edited = with_derived_policy(edited);
        let Some(update) = task::compute(&current, &edited)? else {
            cli::note!("the two configs differ only in their versions");
            return self.show.nothing(&current);
        };
        let mut report = Report::new(&current, &update)?;
        self.show.print(&report)?;
        // A comparison that writes no update only reports lockouts and refusals.
        self.preflight.allow_lockout |= self.output.is_none();
        let usage = if self.output.is_some() {
            Usage::Single
        } else {
            Usage::Advisory
        };
        let access = session.as_ref().map_or(Access::None, Access::Session);
        self.preflight.check_as(usage, &current, &update, access).await?;
        crate::config::checks::restarts::announce(session.as_ref(), &current, &update).await;
        if let Some(path) = self.output {
            file::write(&path, &update.unsigned())?;
            report.written = Some(path);
        }
        self.show.finish(&report)
    }
}

/// Derives the `BlockValidation` policy for a BFT config, in which only one such policy is valid. Other configs are
/// returned unchanged.
fn with_derived_policy(edited: Config) -> Config {
    match derive_block_validation(edited.clone()) {
        Ok(derived) if derived != edited => {
            cli::note!("policy {BLOCK_VALIDATION_PATH} is derived from the consenters");
            derived
        }
        _ => edited,
    }
}

/// Reads the old config and treats it as the current one.
fn old_config(path: &Path, connection: &ConnectionArgs) -> Result<Bundle, Failure> {
    let read = file::config(path)?;
    let name = connection.channel_name(read.channel.map(|channel| channel.to_string()))?;
    let name = name.ok_or_else(|| {
        Failure::usage("--channel is missing: specify the channel that these configs belong to")
    })?;
    let channel = ChannelId::parse(&name).map_err(Failure::usage)?;
    Bundle::new(channel, read.config)
        .map_err(|error| Failure::new(format!("{} is not a valid config: {error}", path.display())))
}
