//! `ordain channel prune`

use std::io::{self, IsTerminal as _};
use std::time::{Duration, Instant};

use client::retention::{PruneClient, PruneRequest};
use jiff::Timestamp;
use node_api::participation::{PruneReport, Retention};
use protos::ChannelId;
use sdk::ConnectionFile;
use sdk::participation::AdminClient;
use settings::parse_age;

use super::arguments::{AdminArgs, ChannelArgs};
use crate::arguments::duration;
use crate::connect::{Wait, await_response};
use crate::copies::{Cause, CopyArgs, Loss};
use crate::{Failure, output, prompt};

/// Delete old blocks of a channel from the disk of one node.
///
/// Deletes only whole block files, and only once they are in the node's archive (FileLedger.Archive), on two other
/// orderers, or in a --backup. docs/operating/retention.md lists the blocks that stay. To prune automatically, set FileLedger.Retain.
#[derive(Debug, clap::Args)]
#[command(after_long_help = "Examples:
  ordain channel prune mychannel --older-than 30d --admin localhost:7053 \\
      --dry-run
  ordain channel prune mychannel --older-than 30d --admin localhost:7053

Exit status: 0 if all eligible blocks (if any) were pruned; 1 if too few copies would remain, or the node rejects the request \
or does not respond.")]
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
    #[command(flatten)]
    copies: CopyArgs,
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
        let mut request = PruneRequest {
            older_than: self.older_than,
            dry_run: self.dry_run,
            last_copy: self.copies.last_copy,
            before: None,
        };
        let (started_at, cut_off) = (Instant::now(), cut_off(self.older_than, Timestamp::now()));
        let ask = async |mut request: PruneRequest| {
            // Keep the cut-off fixed while waiting for the user or the node.
            request.older_than = request
                .older_than
                .map(|age| age.saturating_add(started_at.elapsed()));
            let (what, response) = (
                format!("a response from {address}"),
                client.prune(&channel, request),
            );
            Ok::<_, Failure>(Wait::default().until(what, response).await??)
        };
        let preview = PruneRequest {
            dry_run: true,
            ..request
        };
        let mut report = ask(preview).await?;
        let node = AdminClient::new(&address, tls.as_ref())?;
        match Box::pin(require_copies(
            &self.copies,
            &report,
            &node,
            &channel,
            file.as_ref(),
        ))
        .await
        {
            Err(refusal) if request.dry_run => output::warn(&[refusal.to_string()]),
            checked => checked?,
        }
        if !request.last_copy && report.copy.is_none() && report.from < report.first_block && !request.dry_run
        {
            // The node cannot see the backup, and must not go beyond the blocks that were found in it.
            (request.last_copy, request.before) = (true, Some(report.first_block));
        }
        if let Some(warning) = &report.warning {
            cli::output::warn(std::slice::from_ref(warning));
        }
        let needs_confirmation = preview.last_copy || report.warning.is_some();
        if needs_confirmation && !request.dry_run && report.from < report.first_block {
            let planned = summary(&report, preview);
            let notice = format!("{channel} at {address}: {planned}\n  {cut_off}");
            let question = if preview.last_copy {
                "delete them even if this is their last copy"
            } else {
                "delete them"
            };
            // In a script, --last-copy accepts the loss that it names, but not the one in the node's warning.
            let yes = self.yes || (report.warning.is_none() && !io::stdin().is_terminal());
            prompt::confirm_loss(yes, &notice, question, "nothing was pruned")?;
            report = ask(request).await?;
        } else if !needs_confirmation && !request.dry_run {
            report = ask(request).await?;
        }
        while report.unfinished {
            cli::note!("pruned the blocks before {}; continuing", report.first_block);
            report = joined(report, ask(request).await?);
        }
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

/// The node itself verifies the copy in its archive, or the copies on several orderers of a BFT channel.
async fn require_copies(
    copies: &CopyArgs,
    planned: &PruneReport,
    node: &AdminClient,
    channel: &ChannelId,
    file: Option<&ConnectionFile>,
) -> Result<(), Failure> {
    let info = await_response(node, node.info(channel)).await?;
    let cause = match &planned.copy {
        // Only a single address has no space.
        Some(copy) if copy.contains(' ') => return Ok(()),
        Some(_) => Cause::Pruning(node, &info),
        None => Cause::SolePruning(node),
    };
    let loss = Loss {
        channel,
        blocks: planned.from..planned.first_block,
        cause,
        file,
    };
    copies.require(loss).await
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
        None if request.before.is_some() => {
            format!(
                "only the backup has them now: {newcomers} cannot read the channel from the genesis block"
            )
        }
        None if request.last_copy => format!(
            "no other copy is known: without one, {newcomers} cannot read the channel from the genesis \
             block"
        ),
        None => format!(
            "the node has no archive and no other orderer serves these blocks, so pruning requires \
             --last-copy or --backup; {newcomers} would be unable to read the channel from the genesis block"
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
