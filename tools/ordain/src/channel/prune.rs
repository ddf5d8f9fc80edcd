//! `ordain channel prune`

use std::time::Duration;

use client::retention::{PruneClient, PruneReport, PruneRequest, Retention};

use super::arguments::{AdminArgs, ChannelArgs};
use crate::connect::Wait;
use crate::{Failure, output};

const DAY_SECONDS: u64 = 24 * 3600;

/// Delete old blocks of a channel from the disk of one node.
///
/// Only whole files of blocks go, and only once the node's archive (FileLedger.Archive) has them, from which it goes on serving
/// them; without an archive, only while another orderer serves them. The newest file stays, and so do the blocks by which the
/// chain is verified, and what another consenter still lacks. To have the node do this by itself, set FileLedger.Retain.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  ordain channel prune mychannel --older-than 30d --admin localhost:7053 --dry-run
  ordain channel prune mychannel --older-than 30d --admin localhost:7053

Exit status: 0 all is pruned that may go, which may be nothing; 1 the node refuses, or does not answer.")]
pub(super) struct Args {
    #[command(flatten)]
    channel: ChannelArgs,
    /// Prune blocks that the node wrote at least so long ago, such as 30d or 12h [default: as its FileLedger.Retain says].
    #[arg(long, value_name = "TIME", value_parser = age)]
    older_than: Option<Duration>,
    /// Tell what would go, and change nothing.
    #[arg(long)]
    dry_run: bool,
    /// Also prune blocks that neither the archive nor another orderer has. They are lost for good.
    #[arg(long)]
    last_copy: bool,
    #[command(flatten)]
    admin: AdminArgs,
}

fn age(text: &str) -> Result<Duration, String> {
    let days = text.strip_suffix('d').and_then(|days| days.parse::<u64>().ok());
    match days.and_then(|days| days.checked_mul(DAY_SECONDS)) {
        Some(seconds) => Ok(Duration::from_secs(seconds)),
        None => crate::genesis::duration(text)
            .map_err(|_| "a time such as 30d, 12h or 90s is expected".to_owned()),
    }
}

impl Args {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let (channel, json) = (self.channel.id()?, self.admin.json);
        let (address, tls) = self.admin.first_listener().await?;
        let client = PruneClient::new(&address, tls.as_ref())?;
        let request = PruneRequest {
            older_than: self.older_than,
            dry_run: self.dry_run,
            last_copy: self.last_copy,
        };
        let ask = async || {
            let what = format!("an answer from {address}");
            Ok::<_, Failure>(
                Wait::default()
                    .until(what, client.prune(&channel, request))
                    .await??,
            )
        };
        let mut report = ask().await?;
        while report.unfinished {
            eprintln!("the blocks before {} are pruned; going on", report.first_block);
            report = joined(report, ask().await?);
        }
        if json {
            return output::json(&report);
        }
        output::line(format!("{channel} at {address}: {}", summary(&report, request)))?;
        let notes = consequence(&report, request).into_iter().chain(report.held_back);
        notes
            .into_iter()
            .try_for_each(|note| output::line(format!("  {note}")))
    }
}

fn joined(earlier: PruneReport, mut later: PruneReport) -> PruneReport {
    if later.from == later.first_block || earlier.copy.is_none() {
        later.copy = earlier.copy;
    }
    later.from = earlier.from;
    later.bytes += earlier.bytes;
    later
}

fn summary(report: &PruneReport, request: PruneRequest) -> String {
    let (from, first) = (report.from, report.first_block);
    if from >= first {
        return format!("nothing to prune; the disk has the blocks from {first} on");
    }
    let verb = if request.dry_run { "would go" } else { "are pruned" };
    let size = indicatif::HumanBytes(report.bytes);
    format!(
        "blocks {from} to {} {verb} ({size}), but for those by which the chain is verified",
        first - 1
    )
}

fn consequence(report: &PruneReport, request: PruneRequest) -> Option<String> {
    let newcomers = "new peers, Fabric's orderers, agents and backups";
    (report.from < report.first_block).then(|| match &report.copy {
        Some(copy) => format!("they are then served from {copy}: {newcomers} need that, or a complete node"),
        None if request.last_copy => format!("no other copy is known: {newcomers} cannot read the channel from its start without one"),
        None => format!("the node has no archive and no other orderer serves them, so this needs --last-copy; {newcomers} could not read the channel from its start"),
    })
}

/// Where the node has the channel's blocks, and what keeps it from pruning.
pub(super) fn in_words(retention: Retention) -> Vec<String> {
    let disk = format!("on disk from block {}", retention.first_block);
    let archive = match retention.archived_from.zip(retention.archived_height) {
        Some((from, height)) if from < height => format!("archived: blocks {from} to {}", height - 1),
        Some(_) => "nothing archived".to_owned(),
        None => "no archive".to_owned(),
    };
    let retain = retention.retain.as_deref().unwrap_or("everything");
    let lines = [
        Some(format!("{disk}; {archive}; retains {retain}")),
        retention.held_back,
        retention.trouble,
    ];
    lines.into_iter().flatten().collect()
}
