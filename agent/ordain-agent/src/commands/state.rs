//! `ordain-agent state`

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Subcommand;
use cli::{Failure, output};
use sdk::connection_file::ConnectionFile;
use serde_json::json;
use services::modules::Rules;

use super::chain::{self, Availability};
use super::channel_files::FILE;
use super::{AgentArgs, arguments, snapshot};
use crate::api::v1::{ChannelStatus, GetStatusRequest};

/// Show, export, import or rebuild the agent's copy of the state.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  ordain-agent state show
  ordain-agent state export state.snapshot
  ordain-agent state import state.snapshot
  ordain-agent state rebuild")]
pub(crate) struct Args {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Show the height, the beat (logical clock tick) and a digest of each module's state. Digests must match at the same beat.
    #[command(after_long_help = "Examples:
  ordain-agent state show
  ordain-agent state show --json | jq -c '.channels[] | [.channel, .height]'")]
    Show {
        /// Print a JSON object.
        #[arg(long)]
        json: bool,
    },
    /// Write a snapshot of the channel's state, from which another agent can start.
    ///
    /// The snapshot contains only data that every member can read on the channel. Run this command on the agent's
    /// machine; the agent may keep running.
    #[command(after_long_help = "Example:
  ordain-agent state export state.snapshot")]
    Export {
        #[command(flatten)]
        file: arguments::OutputPath,
    },
    /// Replace the local copy of the channel's state with a snapshot. Stop the agent first.
    ///
    /// Another member's snapshot is verified against the state hashes that the tickers publish, which requires rules
    /// version 3. This member's own snapshot needs no verification. Run this command on the agent's machine.
    #[command(after_long_help = "Examples:
  ordain-agent state import state.snapshot
  ordain-agent state import \\
      /mnt/backup/agent-2026-01-31/mychannel/state.snapshot")]
    Import {
        /// Snapshot file.
        file: PathBuf,
        /// Skip verification. The exporter then controls the balances and payment channels that this agent sees.
        #[arg(long)]
        trust: bool,
        /// How long to wait for the tickers to publish state hashes.
        #[arg(long, value_name = "DURATION", default_value = "5m", value_parser = arguments::duration)]
        timeout: Duration,
    },
    /// Delete the local copy of the channel's state. On its next start, the agent replays the channel from the first
    /// block.
    ///
    /// The agent's own records are kept: its account, payment channels and pending messages. The command fails unless
    /// the orderers still have all blocks. Run it on the agent's machine.
    #[command(after_long_help = "Examples:
  ordain-agent state rebuild
  ordain-agent state rebuild --channel trade")]
    Rebuild {
        /// Delete the state without checking that the orderers have all blocks. Asks for confirmation, so a script also needs --yes.
        #[arg(long)]
        force: bool,
        /// Do not ask for confirmation.
        #[arg(short, long)]
        yes: bool,
    },
}

impl Args {
    pub(crate) async fn run(self, agent: &AgentArgs, rules: &Rules) -> Result<(), Failure> {
        match self.action {
            Action::Show { json } => show(agent, json).await,
            Action::Export { file } => snapshot::export(agent, &file.path()).await,
            Action::Import { file, trust, timeout } => {
                snapshot::import(agent, rules, &file, trust, timeout).await
            }
            Action::Rebuild { force, yes } => rebuild(agent, force, yes).await,
        }
    }
}

pub(crate) async fn show(agent: &AgentArgs, json: bool) -> Result<(), Failure> {
    let response = agent.connect().await?.get_status(GetStatusRequest {}).await?;
    let wanted = agent.channel();
    let mut channels = response.into_inner().channels;
    channels.retain(|channel| wanted.is_empty() || channel.channel == wanted);
    if json {
        let channels: Vec<_> = channels.iter().map(to_json).collect();
        return output::json(&json!({"channels": channels}));
    }
    for channel in channels {
        output::line(format_args!(
            "{}: {} of {} blocks, beat {}, {} events",
            channel.channel,
            channel.height,
            channel.orderer_height.max(channel.height),
            channel.beat,
            channel.next_event
        ))?;
        let digests = channel.digests.into_iter();
        let rows: Vec<_> = digests.map(|digest| [digest.module, digest.digest]).collect();
        output::table(["module", "digest"], &rows)?;
        for finding in channel.findings.iter().filter(|finding| !finding.next.is_empty()) {
            output::line(format_args!("{}; next: {}", finding.what, finding.next))?;
        }
    }
    Ok(())
}

fn to_json(channel: &ChannelStatus) -> serde_json::Value {
    let digests = channel.digests.iter();
    let digests = digests.map(|digest| (digest.module.clone(), json!(digest.digest)));
    let digests: serde_json::Map<_, _> = digests.collect();
    json!({
        "channel": channel.channel,
        "organisation": channel.organisation,
        "account": channel.account,
        "height": channel.height,
        "orderer_height": channel.orderer_height,
        "beat": channel.beat,
        "next_event": channel.next_event,
        "open_submissions": channel.open_submissions,
        "digests": digests,
    })
}

/// Deletes the state files. A running agent keeps using a deleted file until the agent exits.
async fn rebuild(agent: &AgentArgs, force: bool, yes: bool) -> Result<(), Failure> {
    let (config, wanted) = (agent.settings()?, agent.channel());
    let mut files = Vec::new();
    // All channels are checked before the first file is deleted.
    for settings in &config.channels {
        let name = settings.name()?;
        if !wanted.is_empty() && name != wanted {
            continue;
        }
        let file = config.folder.join(&name).join(FILE);
        if !force && file.exists() {
            check_chain(&ConnectionFile::read(&settings.connection)?).await?;
        }
        files.push((name, file));
    }
    if files.is_empty() {
        return Err(Failure::new(format!(
            "channel {wanted} is not configured in the agent's settings"
        )));
    }
    for (name, file) in files.iter().filter(|(_, file)| force && file.exists()) {
        let notice = format!(
            "{} contains the entire state of channel {name}; it cannot be rebuilt if the orderers have pruned any block",
            file.display()
        );
        cli::prompt::confirm_loss(yes, &notice, "delete it", "nothing was deleted")?;
    }
    let mut deleted = Vec::new();
    for (name, file) in files {
        if remove(&file)? {
            output::step(format_args!("{name}: deleted"))?;
            deleted.push(name);
        } else {
            output::step(format_args!("{name}: no state to delete"))?;
        }
    }
    cli::note!("restart the agent now");
    output::summary(&json!({"deleted": deleted}))
}

async fn check_chain(connection: &ConnectionFile) -> Result<(), Failure> {
    let (reason, hint) = match chain::check(connection, 0..u64::MAX).await? {
        Availability::Complete => return Ok(()),
        Availability::Missing(number) => (
            format!("the orderers have pruned block {number}"),
            "replace the state with a snapshot using ordain-agent state import, or add an orderer that has \
             all blocks to the connection file",
        ),
        Availability::Unknown(reason) => (
            format!("cannot determine whether the orderers have all blocks: {reason}"),
            "try again when the orderers are reachable, or pass --force to delete the state anyway",
        ),
    };
    let channel = &connection.channel;
    Err(Failure::new(format!(
        "the state of channel {channel} was not deleted: {reason}"
    ))
    .hint(hint))
}

/// Returns false if the file does not exist.
fn remove(file: &Path) -> Result<bool, Failure> {
    match std::fs::remove_file(file) {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(Failure::file(file, &error)),
    }
}
