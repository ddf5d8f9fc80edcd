//! `ordain-agent state export` and `ordain-agent state import`

use std::path::Path;
use std::time::Duration;

use cli::{Failure, output};
use serde_json::json;
use services::modules::Rules;
use services::replica::snapshot::{self, Scope};

use super::AgentArgs;
use super::channel_files::ChannelFiles;
use crate::key_file;

pub(super) async fn export(agent: &AgentArgs, file: &Path) -> Result<(), Failure> {
    let config = agent.settings()?;
    let channel = ChannelFiles::chosen(agent, &config)?;
    let key = key_file::read(&config.account_key).map_err(Failure::new)?;
    let height = channel
        .export(agent, &key, Scope::State, file)
        .await?
        .ok_or_else(|| {
            Failure::new(format!(
                "the agent has no state to export for channel {}",
                channel.name
            ))
            .hint("start the agent")
        })?;
    output::result(
        format_args!("{}: exported {height} blocks to {}", channel.name, file.display()),
        &json!({"channel": channel.name, "height": height, "file": file.to_string_lossy()}),
    )
}

pub(super) async fn import(
    agent: &AgentArgs,
    rules: &Rules,
    file: &Path,
    trust: bool,
    limit: Duration,
) -> Result<(), Failure> {
    let config = agent.settings()?;
    let channel = ChannelFiles::chosen(agent, &config)?;
    let exporter = snapshot::exporter(file, channel.tag())?;
    let is_own = key_file::read(&config.account_key).is_ok_and(|key| key.account() == exporter);
    let scope = if is_own || trust {
        Scope::WithHistory
    } else {
        Scope::State
    };
    let import = channel.stage(file, scope).await?;
    // The scope was chosen from the first read, so the second read must have the same signer.
    if !import.is_exported_by(exporter) {
        return Err(
            Failure::new(format!("{} changed during the import", file.display()))
                .hint("run the command again"),
        );
    }
    let basis = match scope {
        Scope::State => channel.verify(&import, rules, limit).await?,
        Scope::WithHistory if is_own => "this member's own snapshot".to_owned(),
        Scope::WithHistory => format!("unverified, exported by account {exporter}"),
    };
    let height = import.height()?;
    if let Some(replaced) = import.install()? {
        cli::note!(
            "the previous state was saved as {}; delete it if you do not need its bookings",
            replaced.display()
        );
    }
    output::result(
        format_args!(
            "{}: imported {height} blocks ({basis}); start the agent",
            channel.name
        ),
        &json!({"channel": channel.name, "height": height, "basis": basis}),
    )
}
