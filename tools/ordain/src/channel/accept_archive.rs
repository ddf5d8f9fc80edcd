//! `ordain channel accept-archive`

use client::retention::PruneClient;
use node_api::participation::ArchiveAcceptance;
use protos::ChannelId;
use sdk::participation::AdminClient;
use serde_json::json;

use super::arguments::{AdminArgs, ChannelArgs};
use crate::connect::Wait;
use crate::lookup::channels;
use crate::{Failure, output, prompt};

/// Accept a node's archive as it is, so that pruning can resume.
///
/// A node stops pruning when its archive (FileLedger.Archive) has been replaced or is missing pruned blocks. Use this
/// command if you intentionally replaced or removed the archive, or if the blocks cannot be restored. The node then no
/// longer reports or restores the blocks that are currently missing. Do not use this command while the archive's disk
/// is unmounted.
///
/// If the archive was lost and other nodes still serve its blocks, use --rebuild.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  ordain channel accept-archive mychannel --admin localhost:7053 --dry-run
  ordain channel accept-archive mychannel --admin localhost:7053
  ordain channel accept-archive --rebuild --admin localhost:7053

Exit status: 0 if the archive was accepted; 1 if the node cannot list or write to the archive, or does not respond.")]
pub(super) struct Args {
    #[command(flatten)]
    channel: ChannelArgs,
    /// Show which blocks are missing from the archive, without changing anything.
    #[arg(long)]
    dry_run: bool,
    /// Restore the missing blocks from other nodes instead of abandoning them. Without a channel, applies to all channels
    /// of the node.
    #[arg(long, conflicts_with = "dry_run")]
    rebuild: bool,
    /// Do not ask for confirmation before abandoning missing blocks. Required without a terminal.
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    admin: AdminArgs,
}

impl Args {
    pub(super) async fn run(self) -> Result<(), Failure> {
        if self.rebuild {
            return self.run_rebuild().await;
        }
        let channel = self.channel.id()?;
        let json = self.admin.json;
        let (address, tls) = self.admin.first_listener().await?;
        let client = PruneClient::new(&address, tls.as_ref())?;
        let request = async |dry_run| {
            let response = client.accept_archive(&channel, dry_run);
            Ok::<_, Failure>(
                Wait::default()
                    .until(format!("a response from {address}"), response)
                    .await??,
            )
        };
        let mut acceptance = request(true).await?;
        if !self.dry_run {
            if !acceptance.missing.is_empty() {
                let notice = format!("{channel} at {address}: {}", summary(&acceptance));
                prompt::confirm_loss(
                    self.yes,
                    &notice,
                    "abandon these blocks",
                    "the archive was not accepted",
                )?;
            }
            acceptance = request(false).await?;
        }
        if json {
            return output::json(&acceptance);
        }
        let outcome = if self.dry_run {
            "nothing was changed"
        } else {
            "accepted"
        };
        output::line(format!(
            "{channel} at {address}: {}; {outcome}",
            summary(&acceptance)
        ))
    }

    async fn run_rebuild(self) -> Result<(), Failure> {
        let json = self.admin.json;
        let (address, tls) = self.admin.first_listener().await?;
        let channels = match self.channel.given() {
            Some(channel) => vec![channel],
            None => channels::on_node(&AdminClient::new(&address, tls.as_ref())?).await?,
        };
        let client = PruneClient::new(&address, tls.as_ref())?;
        let mut errors = Vec::new();
        for channel in channels {
            let response = client.rebuild_archive(&channel);
            match Wait::default()
                .until(format!("a response from {address}"), response)
                .await?
            {
                Ok(archive) => print_rebuild(&channel, &archive, json)?,
                Err(error) => errors.push(format!("{channel} at {address}: {error}")),
            }
        }
        if errors.is_empty() {
            Ok(())
        } else {
            Err(Failure::new(errors.join("\n")))
        }
    }
}

fn print_rebuild(channel: &ChannelId, archive: &ArchiveAcceptance, json: bool) -> Result<(), Failure> {
    if json {
        return output::json(
            &json!({"channel": channel.as_str(), "location": archive.location, "missing": archive.missing}),
        );
    }
    let outcome = if archive.missing.is_empty() {
        "nothing has to be fetched"
    } else {
        "the node is restoring them, and ordain channel info shows the progress"
    };
    output::line(format!("{channel}: {}; {outcome}", summary(archive)))
}

fn summary(acceptance: &ArchiveAcceptance) -> String {
    let ranges = acceptance
        .missing
        .iter()
        .map(|range| format!("{} to {}", range.from, range.to));
    let ranges = ranges.collect::<Vec<_>>().join(", ");
    match (&acceptance.location, ranges.is_empty()) {
        (Some(location), true) => format!("the archive at {location} has all pruned blocks"),
        (Some(location), false) => format!("the archive at {location} is missing blocks {ranges}"),
        (None, true) => "no archive is configured".to_owned(),
        (None, false) => format!("no archive is configured, so the node does not serve blocks {ranges}"),
    }
}
