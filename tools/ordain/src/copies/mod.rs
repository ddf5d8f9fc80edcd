//! Guards the last copy of a block. Every command that can end a copy calls [`CopyArgs::require`] before it acts.

mod backups;
mod search;

use std::ops::Range;
use std::path::PathBuf;

use configtx::validator::consenters::address;
use node_api::participation::ChannelInfo;
use protos::ChannelId;
use sdk::ConnectionFile;
use sdk::participation::AdminClient;

use crate::Failure;
use crate::membership::{NodeChange, Transition};
pub(crate) use search::{Copies, serves_from};

#[derive(Clone, Debug, Default, clap::Args)]
pub(crate) struct CopyArgs {
    /// Count this file from ordain backup or orderer ledger export as a copy of its blocks, after verifying it against
    /// the channel. Repeat the flag for several files.
    #[arg(long, value_name = "FILE")]
    pub(crate) backup: Vec<PathBuf>,
    /// Proceed even if blocks have no other copy. Such blocks are lost permanently.
    #[arg(long)]
    pub(crate) last_copy: bool,
}

/// The blocks that a command takes away.
pub(crate) struct Loss<'a> {
    pub(crate) channel: &'a ChannelId,
    pub(crate) blocks: Range<u64>,
    pub(crate) cause: Cause<'a>,
    pub(crate) file: Option<&'a ConnectionFile>,
}

#[derive(Clone, Copy)]
pub(crate) enum Cause<'a> {
    /// The node, which has sent the report, deletes the channel. One other node must serve the blocks.
    Removal(&'a AdminClient, &'a ChannelInfo),
    /// The node prunes, and relies on a single orderer. Two other nodes must serve the blocks, because the channel
    /// still appears to survive the loss of any one node.
    Pruning(&'a AdminClient, &'a ChannelInfo),
    /// The node prunes, and has found no copy itself.
    SolePruning(&'a AdminClient),
    /// Consenters leave the channel. Unless the blocks are pruned somewhere, every consenter has them.
    Retirement(Transition<'a>),
}

impl CopyArgs {
    /// Fails unless the blocks remain on other nodes or in a backup, or the operator accepts their loss.
    pub(crate) async fn require(&self, mut loss: Loss<'_>) -> Result<(), Failure> {
        if self.last_copy || loss.remains_on_nodes().await? {
            return Ok(());
        }
        let (first, faults) = Box::pin(backups::first_missing(&self.backup, &loss)).await;
        if first > loss.blocks.start {
            loss.blocks.start = first;
            if loss.remains_on_nodes().await? {
                return Ok(());
            }
        }
        Err(loss.refusal(&faults))
    }

    /// Fails if the consenters that `transition` removes may have the last copy of a block.
    pub(crate) async fn require_for_update(
        &self,
        file: &ConnectionFile,
        transition: Transition<'_>,
    ) -> Result<(), Failure> {
        let mut loss = Loss {
            channel: transition.before.channel_id(),
            // The members keep the genesis block in a file.
            blocks: 1..u64::MAX,
            cause: Cause::Retirement(transition),
            file: Some(file),
        };
        if self.last_copy || leaving(transition).is_empty() || loss.remains_on_nodes().await? {
            return Ok(());
        }
        // A node that does not respond may have all blocks.
        let starts = search::first_served(file, transition.before, &leaving(transition)).await;
        loss.blocks.start = starts.into_iter().min().flatten().unwrap_or(1).max(1);
        self.require(loss).await
    }
}

/// Returns the addresses of the consenters that leave.
fn leaving(transition: Transition<'_>) -> Vec<String> {
    let changes = transition.changes();
    changes
        .iter()
        .filter_map(NodeChange::leaving)
        .map(address)
        .collect()
}

impl Loss<'_> {
    async fn remains_on_nodes(&self) -> Result<bool, Failure> {
        let Some(file) = self.file.filter(|_| !self.blocks.is_empty()) else {
            return Ok(self.blocks.is_empty());
        };
        let count = |node| Box::pin(Copies::count_elsewhere(file, self.channel, &self.blocks, node));
        Ok(match self.cause {
            Cause::Removal(node, info) => count((node, info)).await? > 0,
            Cause::Pruning(node, info) => count((node, info)).await? > 1,
            Cause::SolePruning(_) => false,
            Cause::Retirement(transition) => {
                Box::pin(Copies::remain_after(file, transition, self.blocks.start)).await
            }
        })
    }

    /// `faults` explain why backups do not count.
    fn refusal(&self, faults: &[String]) -> Failure {
        let (channel, first, last) = (self.channel, self.blocks.start, self.blocks.end.saturating_sub(1));
        let (what, remedy) = match self.cause {
            Cause::Removal(..) => (
                format!(
                    "remove {channel}: this node may have the last copy of its blocks from block {first}"
                ),
                "start another node that has them",
            ),
            Cause::Pruning(..) => (
                format!("prune {channel}: this may leave only one copy of blocks {first} to {last}"),
                "set FileLedger.Archive",
            ),
            Cause::SolePruning(_) => (
                format!("prune blocks {first} to {last} of {channel}: no other orderer serves them"),
                "set FileLedger.Archive",
            ),
            Cause::Retirement(transition) => (
                format!(
                    "remove {} from {channel}: it may have the last copy of the blocks from block {first}",
                    leaving(transition).join(" and ")
                ),
                "first add or start a consenter that has them",
            ),
        };
        let remedy = match (self.file, self.cause) {
            (None, Cause::Removal(..) | Cause::Pruning(..)) => {
                "pass a connection file with -c, so that the other nodes are found"
            }
            _ => remedy,
        };
        Failure::new([&[format!("cannot {what}")], faults].concat().join("\n  ")).hint(format!(
            "{remedy}; or save the blocks with ordain backup --channel {channel} -o FILE, and pass --backup FILE; \
             or accept the risk of losing them with --last-copy"
        ))
    }
}
