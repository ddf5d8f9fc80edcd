//! `ordain channel accept-archive`

use client::retention::{ArchiveAcceptance, PruneClient};

use super::arguments::{AdminArgs, ChannelArgs};
use crate::connect::Wait;
use crate::{Failure, output, prompt};

/// Accept the current state of a node's archive so that pruning can resume.
///
/// A node stops pruning when its archive (FileLedger.Archive) has been replaced or is missing pruned blocks. Use this
/// command if you intentionally replaced or removed the archive, or if the blocks cannot be restored. The node then no
/// longer reports or restores the blocks that are currently missing. Do not use this command while the archive's disk
/// is unmounted.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  ordain channel accept-archive mychannel --admin localhost:7053 --dry-run
  ordain channel accept-archive mychannel --admin localhost:7053

Exit status: 0 if the archive was accepted; 1 if the node cannot list or write to the archive, or does not respond.")]
pub(super) struct Args {
    #[command(flatten)]
    channel: ChannelArgs,
    /// Show which blocks are missing from the archive, without changing anything.
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation before abandoning missing blocks.
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    admin: AdminArgs,
}

impl Args {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let (channel, json) = (self.channel.id()?, self.admin.json);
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
