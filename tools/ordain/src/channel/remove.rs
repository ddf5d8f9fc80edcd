//! `ordain channel remove`

use std::ops::Range;
use std::time::Duration;

use client::retention::PruneClient;
use futures::FutureExt as _;
use node_api::participation::{ChannelInfo, Relation, Status};
use protos::ChannelId;
use sdk::ConnectionFile;
use sdk::participation::{AdminClient, AdminError};
use serde_json::json;

use super::arguments::{AdminArgs, ChannelArgs};
use super::as_osnadmin;
use crate::connect::{await_response, wait_for};
use crate::copies::{Cause, CopyArgs, Loss};
use crate::joining::record::{self, Change};
use crate::{Failure, output, prompt};

/// How long a node may take to order the envelopes that it has accepted.
const ENVELOPES_TIMEOUT: Duration = Duration::from_secs(5);

/// Delete a channel's blocks and consensus log from one node.
///
/// The other nodes and the channel config are unaffected; use ordain config remove-consenter to change the config.
/// The command asks for confirmation, and refuses to delete blocks that are not in the node's archive, on another
/// reachable node or in a --backup. It finds the other nodes through the connection file. Removing a system channel also removes the
/// channels that the node does not serve.
#[derive(Debug, clap::Args)]
#[command(
    mut_arg("admin", as_osnadmin),
    after_long_help = "Examples:
  ordain channel remove mychannel --admin localhost:7053
  ordain channel remove mychannel --admin localhost:7053 --yes  # in a script"
)]
pub(super) struct Args {
    #[command(flatten)]
    channel: ChannelArgs,
    #[command(flatten)]
    copies: CopyArgs,
    /// Discard the envelopes that the node has accepted, but that are in no block yet.
    #[arg(long)]
    discard_envelopes: bool,
    /// Do not ask for confirmation.
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    admin: AdminArgs,
}

impl Args {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let (channel, file) = (self.channel.id()?, self.admin.file()?);
        let (address, tls) = self.admin.first_listener().await?;
        let node = AdminClient::new(&address, tls.as_ref())?;
        prompt::require_terminal(
            self.yes,
            "remove it",
            "pass --yes to remove it without confirmation",
        )?;
        if !self.discard_envelopes {
            require_no_envelopes(&node, &channel).await?;
        }
        let is_expected = |file: &ConnectionFile| record::is_expected(file, channel.as_str(), node.url());
        let info = match await_response(&node, node.info(&channel).map(Ok)).await? {
            // The node has lost the channel, or osnadmin has removed it.
            Err(AdminError::Refused { status: 404, .. }) if file.as_ref().is_some_and(is_expected) => {
                record_removal(file.as_ref(), &channel, &node);
                return report_removal(&channel, &node);
            }
            response => response?,
        };
        let removed = removed_with(&node, &info).await?;
        for info in &removed {
            let loss = Loss {
                channel: &ChannelId::parse(&info.name)?,
                blocks: unarchived_blocks(info),
                cause: Cause::Removal(&node, info),
                file: file.as_ref(),
            };
            Box::pin(self.copies.require(loss)).await?;
        }
        if !self.yes {
            let newest = info.height.checked_sub(1);
            let range = newest.map_or_else(String::new, |newest| format!(", up to block {newest},"));
            let question = format!(
                "remove {channel} with all its blocks{range} from the node {}",
                node.url()
            );
            prompt::confirm(&question, "not removed")?;
        }
        if self.discard_envelopes {
            let client = PruneClient::new(&address, tls.as_ref())?;
            await_response(&node, client.remove_with_envelopes(&channel)).await?;
        } else {
            await_response(&node, node.remove(&channel)).await?;
        }
        if let Some(file) = file.as_ref().filter(|_| info.is_ordering() && info.height == 1) {
            record::forget_run(file, channel.as_str());
        }
        for info in &removed {
            record_removal(file.as_ref(), &ChannelId::parse(&info.name)?, &node);
        }
        report_removal(&channel, &node)
    }
}

/// A plain removal keeps saved envelopes, but only a rejoin would order them. That is the repair of an inactive consenter.
async fn require_no_envelopes(node: &AdminClient, channel: &ChannelId) -> Result<(), Failure> {
    let saved = async || {
        let info = await_response(node, node.info(channel)).await.ok()?;
        Some((info.saved_envelopes?.count, info.status))
    };
    let describe = |count| format!("{count} accepted envelopes are not ordered yet");
    match saved().await {
        None => return Ok(()),
        Some((count, Status::Inactive | Status::Failed)) => {
            output::warn(&[format!(
                "{}; the node keeps them until it joins again",
                describe(count)
            )]);
            return Ok(());
        }
        Some(_) => {}
    }
    let is_done = async || saved().await.map_or(Ok(()), |(count, _)| Err(describe(count)));
    wait_for("the node", ENVELOPES_TIMEOUT, is_done)
        .await
        .map_err(|failure| {
            failure.context(format!("cannot remove {channel}")).hint(
            "keep the node running until it has had them ordered, and try again; or pass --discard-envelopes",
        )
        })
}

fn record_removal(file: Option<&ConnectionFile>, channel: &ChannelId, node: &AdminClient) {
    if let Some(file) = file.filter(|file| record::is_expected(file, channel.as_str(), node.url())) {
        Change::Removed.record(file, channel, node);
    }
}

fn report_removal(channel: &ChannelId, node: &AdminClient) -> Result<(), Failure> {
    output::result(
        format_args!("removed {channel} from this node ({})", node.url()),
        &json!({"removed": channel.as_str()}),
    )
}

/// Returns the channels that the node deletes together with `channel`, including that one.
async fn removed_with(node: &AdminClient, channel: &ChannelInfo) -> Result<Vec<ChannelInfo>, Failure> {
    let list = await_response(node, node.list()).await?;
    let mut removed = Vec::new();
    if list
        .system_channel
        .is_some_and(|system| system.name == channel.name)
    {
        for other in list.channels {
            removed.push(await_response(node, node.info(&ChannelId::parse(&other.name)?)).await?);
        }
    }
    removed.retain(|other| other.consensus_relation == Relation::ConfigTracker);
    removed.push(channel.clone());
    Ok(removed)
}

/// Returns the blocks that a removal takes from the node, without the genesis block, which the members keep in a file.
/// The archive stays.
fn unarchived_blocks(info: &ChannelInfo) -> Range<u64> {
    let first = info.retention.as_ref().map_or(0, |retention| {
        let is_intact = retention.trouble.is_none() && retention.serves_from() <= retention.first_block;
        let archived = retention.archived_height.filter(|_| is_intact);
        retention.first_block.max(archived.unwrap_or(0))
    });
    let first = first.max(1);
    match (&info.status, &info.consensus_relation) {
        // An earlier removal is irrevocable, and this one only completes it.
        (Status::Failed, _) => first..first,
        // A quarantined ledger can have more blocks than the node reports.
        (Status::Inactive, Relation::Consenter) => first..info.height.max(first.saturating_add(1)),
        _ => first..info.height,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_intact_archive_counts_as_a_copy() {
        let archive = json!({"firstBlock": 4, "archivedFrom": 0, "archivedHeight": 8});
        let mut broken = archive.clone();
        broken["trouble"] = "the archive is not mounted".into();
        for (status, height, retention, expected) in [
            ("active", 1, json!(null), 1..1),
            ("active", 10, json!(null), 1..10),
            ("active", 10, json!({"firstBlock": 4}), 4..10),
            ("active", 10, archive, 8..10),
            ("active", 10, broken, 4..10),
            ("inactive", 0, json!(null), 1..2),
            ("failed", 10, json!(null), 1..1),
        ] {
            let info = json!({
                "name": "ch", "url": "", "consensusRelation": "consenter",
                "status": status, "height": height, "retention": retention,
            });
            let blocks = unarchived_blocks(&serde_json::from_value(info.clone()).unwrap());
            assert_eq!(blocks, expected, "{info}");
        }
    }
}
