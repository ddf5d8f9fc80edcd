//! `orderer ledger accept-copy`: lets an operator approve a data folder that was moved or restored, or that has lost
//! BFT logs.

use cli::Failure;
use configtx::consensus_metadata::BFT;
use protos::ChannelId;

use super::folder::FolderArguments;
use super::folder::stopped_node::StoppedNode;

pub(super) const AFTER_HELP: &str = "\
A node votes only when it runs from its original data directory. If the directory is a copy (cp, rsync, tar, a restored backup), \
voting is disabled: an old copy lacks recent votes and blocks, and could undo committed blocks. This command accepts the copy \
as the original, for all channels of the node. It also starts a new log for each BFT channel whose log is lost or \
incomplete.

DANGER: committed envelopes are lost if the copy is old. Use the command only if the node was stopped when the directory was \
copied, and has not run since. If all members are restored, their copies must have been taken while all were stopped. \
On a Raft channel, if in doubt or if other members are running, remove this node from the consenters and add it again instead.

A BFT member needs the command only if there is no quorum without it; otherwise it recovers as new blocks are ordered. \
First run all members until they reach the same height. The member may then contradict a vote that it has forgotten, so it \
counts as faulty until two more blocks are ordered.

Examples:
  orderer ledger accept-copy
  orderer ledger accept-copy --config /etc/ordain/orderer.yaml

Exit status: 0 done, or nothing to do; 1 invalid command line, the node is running, or an I/O error occurred.";

/// Arguments of `orderer ledger accept-copy`.
#[derive(Clone, Debug, clap::Args)]
pub(super) struct Arguments {
    #[command(flatten)]
    folder: FolderArguments,
}

pub(super) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let folder = arguments.folder.resolve()?;
    let node = StoppedNode::open(&folder, "accept-copy")?;
    let mut channels = node.logs.accept_copy().map_err(Failure::new)?;
    for channel in folder.channels()? {
        match node.repair(&channel, BFT, |log, end| log.accept_loss(end)) {
            Ok(Some(true)) if !channels.contains(&channel) => channels.push(channel),
            Ok(_) => {}
            Err(error) => cli::note!("warning: cannot check channel {channel} for a lost BFT log: {error}"),
        }
    }
    let lines = channels
        .iter()
        .map(|channel| format!("channel {channel}: this node will vote again after its next start"));
    let text = if channels.is_empty() {
        "nothing to do: no copied channels or lost BFT logs were found".to_owned()
    } else {
        lines.collect::<Vec<_>>().join("\n")
    };
    let names: Vec<_> = channels.iter().map(ChannelId::as_str).collect();
    cli::output::result(text, &serde_json::json!({"channels": names}))
}
