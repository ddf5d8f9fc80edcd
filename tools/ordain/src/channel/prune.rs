//! `ordain channel prune`

use std::io::{self, IsTerminal as _};
use std::time::{Duration, Instant};

use client::retention::{PruneClient, PruneRequest};
use jiff::Timestamp;
use node_api::participation::{PruneReport, Retention};
use protos::ChannelId;
use sdk::ConnectionFile;
use sdk::connection::Address;
use sdk::participation::AdminClient;
use settings::parse_age;

use super::arguments::{AdminArgs, ChannelArgs};
use crate::arguments::duration;
use crate::connect::Wait;
use crate::copies::Copies;
use crate::{Failure, output, prompt};

/// Delete old blocks of a channel from the disk of one node.
///
/// Deletes only whole block files, and only once they are in the node's archive (FileLedger.Archive) or on another
/// orderer. docs/operating/retention.md lists the blocks that stay. To prune automatically, set FileLedger.Retain.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  ordain channel prune mychannel --older-than 30d --admin localhost:7053 \\
      --dry-run
  ordain channel prune mychannel --older-than 30d --admin localhost:7053

Exit status: 0 if all eligible blocks (if any) were pruned; 1 if the node rejects the request or does not respond.")]
pub(super) struct Args {
    #[command(flatten)]
    channel: ChannelArgs,
    /// Prune blocks older than this, such as 30d, 12h or 90s; the unit m is rejected as ambiguous [default: the node's
    /// FileLedger.Retain].
    #[arg(long, value_name = "TIME", value_parser = age)]
    older_than: Option<Duration>,
    /// Show which blocks would be pruned, without changing anything.
    #[arg(long)]
    dry_run: bool,
    /// Also prune blocks that are not available from the archive or another orderer. These blocks are lost permanently,
    /// so the command asks for confirmation when run in a terminal.
    #[arg(long)]
    last_copy: bool,
    /// Do not ask for confirmation. A script needs this if the pruning prevents a hand-back to Fabric.
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    admin: AdminArgs,
}

fn age(text: &str) -> Result<Duration, &'static str> {
    if text.contains(['m', 'M']) {
        return Err("the unit m could mean minutes or months; use d, h or s, as in 180d or 360s");
    }
    let age = parse_age(text).or_else(|| duration(text).ok());
    age.ok_or("expected a duration such as 30d, 12h or 90s")
}

impl Args {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let (channel, json) = (self.channel.id()?, self.admin.json);
        let file = self.admin.file()?;
        let (address, tls) = self.admin.first_listener().await?;
        let client = PruneClient::new(&address, tls.as_ref())?;
        let request = PruneRequest {
            older_than: self.older_than,
            dry_run: self.dry_run,
            last_copy: self.last_copy,
        };
        let (started_at, cut_off) = (Instant::now(), cut_off(self.older_than, Timestamp::now()));
        let ask = async |dry_run| {
            // Keep the cut-off fixed while waiting for the user or the node.
            let older_than = request
                .older_than
                .map(|age| age.saturating_add(started_at.elapsed()));
            let response = client.prune(
                &channel,
                PruneRequest {
                    older_than,
                    dry_run,
                    ..request
                },
            );
            Ok::<_, Failure>(
                Wait::default()
                    .until(format!("a response from {address}"), response)
                    .await??,
            )
        };
        let mut report = ask(true).await?;
        if let Some(warning) = &report.warning {
            cli::output::warn(std::slice::from_ref(warning));
        }
        let needs_confirmation = request.last_copy || report.warning.is_some();
        if needs_confirmation && !request.dry_run && report.from < report.first_block {
            let planned = summary(
                &report,
                PruneRequest {
                    dry_run: true,
                    ..request
                },
            );
            let notice = format!("{channel} at {address}: {planned}\n  {cut_off}");
            let question = if request.last_copy {
                "delete them even if this is their last copy"
            } else {
                "delete them"
            };
            // In a script, --last-copy accepts the loss that it names, but not the one in the node's warning.
            let yes = self.yes || (report.warning.is_none() && !io::stdin().is_terminal());
            prompt::confirm_loss(yes, &notice, question, "nothing was pruned")?;
            report = ask(false).await?;
        } else if !needs_confirmation && !request.dry_run {
            report = ask(false).await?;
        }
        while report.unfinished {
            cli::note!("pruned the blocks before {}; continuing", report.first_block);
            report = joined(report, ask(false).await?);
        }
        let node = AdminClient::new(&address, tls.as_ref())?;
        output::warn(
            Box::pin(single_copy_warning(&report, &node, &channel, file.as_ref()))
                .await
                .as_slice(),
        );
        if json {
            // Only a single response can be unfinished.
            let mut fields = serde_json::to_value(&report)?;
            fields.as_object_mut().map(|fields| fields.remove("unfinished"));
            return output::json(&fields);
        }
        output::line(format!("{channel} at {address}: {}", summary(&report, request)))?;
        let notes = [Some(cut_off), consequence(&report, request), report.held_back];
        notes
            .into_iter()
            .flatten()
            .try_for_each(|note| output::line(format!("  {note}")))
    }
}

async fn single_copy_warning(
    report: &PruneReport,
    node: &AdminClient,
    channel: &ChannelId,
    file: Option<&ConnectionFile>,
) -> Option<String> {
    let blocks = report.from..report.first_block;
    // Only a single orderer can be the holder. An archive keeps its own copy, and on BFT the node names several
    // orderers.
    let holder: Address = report
        .copy
        .as_ref()
        .filter(|copy| !blocks.is_empty() && !copy.contains(' '))?
        .parse()
        .ok()?;
    if let Some(file) = file
        && Copies::find(file, channel, blocks.clone(), Some(node))
            .await
            .holders
            .len()
            > 1
    {
        return None;
    }
    Some(format!(
        "this leaves only one copy of blocks {} to {} that is known here, on {holder}; run ordain backup, because they \
         are lost if that node fails or is replaced",
        blocks.start,
        blocks.end - 1
    ))
}

fn cut_off(older_than: Option<Duration>, now: Timestamp) -> String {
    let Some(age) = older_than else {
        return "cut-off: the node's FileLedger.Retain".to_owned();
    };
    let time = now.checked_sub(age).unwrap_or(Timestamp::MIN);
    format!("cut-off: blocks written before {time:.0}")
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
        return format!("nothing to prune; the first block on disk is {first}");
    }
    let verb = if request.dry_run {
        "would be pruned"
    } else {
        "are pruned"
    };
    let size = indicatif::HumanBytes(report.bytes);
    format!(
        "blocks {from} to {} {verb} ({size}), except those needed for verification",
        first - 1
    )
}

fn consequence(report: &PruneReport, request: PruneRequest) -> Option<String> {
    let newcomers = "new peers, Fabric's orderers, agents and backups";
    (report.from < report.first_block).then(|| match &report.copy {
        Some(copy) => format!(
            "the pruned blocks will then be served from {copy}: {newcomers} need that copy or a node \
             with the full chain"
        ),
        None if request.last_copy => format!(
            "no other copy is known: without one, {newcomers} cannot read the channel from the genesis \
             block"
        ),
        None => format!(
            "the node has no archive and no other orderer serves these blocks, so pruning requires \
             --last-copy; {newcomers} would be unable to read the channel from the genesis block"
        ),
    })
}

/// Describes where the node stores the channel's blocks and what prevents pruning.
pub(super) fn describe(retention: Retention) -> Vec<String> {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn age_parses_like_retain_and_refuses_the_unit_m() {
        for (text, seconds) in [
            ("30d", 2_592_000),
            ("30 D", 2_592_000),
            ("12h", 43_200),
            ("1.5h", 5400),
            ("0s", 0),
        ] {
            assert_eq!(age(text), Ok(Duration::from_secs(seconds)), "{text}");
        }
        for text in [
            "6m",
            "6M",
            "6 months",
            "1h30m",
            "30",
            "-1h",
            "500 GB",
            "99999999999999999d",
        ] {
            assert!(age(text).is_err(), "{text}");
        }
    }

    #[test]
    fn cut_off_is_shown_as_a_time() {
        let now = "2030-01-31T12:00:00.5Z".parse().unwrap();
        assert_eq!(
            cut_off(age("30d").ok(), now),
            "cut-off: blocks written before 2030-01-01T12:00:00Z"
        );
    }
}
