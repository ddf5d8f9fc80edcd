//! `ordain channel remove`

use std::ops::Range;

use client::genesis::FirstJoins;
use node_api::participation::{ChannelInfo, Relation, Status};
use protos::ChannelId;
use sdk::ConnectionFile;
use sdk::participation::AdminClient;
use serde_json::json;

use super::arguments::{AdminArgs, ChannelArgs};
use super::as_osnadmin;
use crate::connect::await_response;
use crate::copies::Copies;
use crate::lookup::genesis_path;
use crate::{Failure, output, prompt};

/// Delete a channel's blocks and consensus log from one node.
///
/// The other nodes and the channel config are unaffected; use ordain config remove-consenter to change the config.
/// The command asks for confirmation, and refuses to delete blocks that neither the node's archive nor another
/// reachable node has. It finds the other nodes through the connection file. Removing a system channel also removes the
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
    /// Also delete blocks that are not available from the archive or another node. Without a backup, they are lost
    /// permanently.
    #[arg(long)]
    last_copy: bool,
    /// Do not ask for confirmation.
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    admin: AdminArgs,
}

impl Args {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let (channel, file) = (self.channel.id()?, self.admin.file()?);
        let node = self.admin.first().await?;
        prompt::require_terminal(
            self.yes,
            "remove it",
            "pass --yes to remove it without confirmation",
        )?;
        let info = await_response(&node, node.info(&channel)).await?;
        if !self.last_copy {
            for info in removed_with(&node, &info).await? {
                Box::pin(require_copy(&node, &info, file.as_ref())).await?;
            }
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
        await_response(&node, node.remove(&channel)).await?;
        if let Some(file) = file.filter(|_| info.is_ordering() && info.height == 1) {
            FirstJoins::forget(&genesis_path(&file.for_channel(channel.as_str())));
        }
        output::result(
            format_args!("removed {channel} from this node ({})", node.url()),
            &json!({"removed": channel.as_str()}),
        )
    }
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

async fn require_copy(
    node: &AdminClient,
    info: &ChannelInfo,
    file: Option<&ConnectionFile>,
) -> Result<(), Failure> {
    let (channel, blocks) = (ChannelId::parse(&info.name)?, unarchived_blocks(info));
    let first = blocks.start;
    let cause = match file {
        _ if blocks.is_empty() => return Ok(()),
        Some(file) if Copies::exist_elsewhere(file, &channel, blocks, (node, info)).await? => return Ok(()),
        Some(_) => "no other reachable node serves them",
        None => "the other nodes are unknown without a connection file (-c)",
    };
    Err(Failure::new(format!(
        "cannot remove {channel}: this node may have the last copy of its blocks from block {first}, because {cause}"
    ))
    .hint(
        "start a node that has them, or save them with ordain backup or orderer ledger export; to delete them anyway, \
         pass --last-copy",
    ))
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
