//! `orderer ledger allow-vote`: the operator's override for a Raft channel that cannot elect a leader (ADR 017).

use cli::Failure;
use configtx::consensus_metadata::ETCDRAFT;
use protos::ChannelId;

use super::folder::FolderArguments;
use super::folder::stopped_node::StoppedNode;

pub(super) const AFTER_HELP: &str = "\
A Raft member without its log does not vote, because it could help to elect a leader that lacks committed blocks. This \
command lets it vote until a leader sends it entries. It cannot be elected itself until it has caught up. Use the command \
if the channel has no leader although all consenters are running, for example after one of two members has lost its log.

If a config block has left this node as the only consenter, and the removed node cannot be started to complete its \
removal, the command lets this node continue alone.

DANGER: committed envelopes are lost if the elected member lacks them. The command is safe on a channel with two members, \
if the other member has its log. With more members, follow docs/operating/recover.md#no-quorum-without-the-member.

Examples:
  orderer ledger allow-vote mychannel
  orderer ledger allow-vote mychannel --config /etc/ordain/orderer.yaml

Exit status: 0 done, or nothing to do; 1 invalid command line, the node is running or is not a Raft consenter of the \
channel, or an I/O error occurred.";

/// Arguments of `orderer ledger allow-vote`.
#[derive(Clone, Debug, clap::Args)]
pub(super) struct Arguments {
    /// The channel that has no leader
    #[arg(value_parser = |text: &str| ChannelId::parse(text), required_unless_present = "channel_flag")]
    channel: Option<ChannelId>,
    /// The channel, as an alternative to the positional argument
    #[arg(long = "channel", value_name = "NAME", value_parser = |text: &str| ChannelId::parse(text), conflicts_with = "channel")]
    channel_flag: Option<ChannelId>,
    #[command(flatten)]
    folder: FolderArguments,
}

pub(super) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let channel = arguments.channel.as_ref().or(arguments.channel_flag.as_ref());
    let channel = channel.ok_or_else(|| Failure::new("no channel specified"))?;
    let folder = arguments.folder.resolve()?;
    let node = StoppedNode::open(&folder, "allow-vote")?;
    let failure = |cause: &str| Failure::new(format!("cannot allow a vote on channel {channel}: {cause}"));
    if !folder.channels()?.contains(channel) {
        return Err(
            failure("this node does not have the channel").hint("check the name, or join the channel first")
        );
    }
    let has_changed = node
        .repair(channel, ETCDRAFT, |log, end| log.allow_vote(end))
        .map_err(|error| failure(&error.to_string()).hint("run `orderer doctor`"))?
        .ok_or_else(|| {
            failure("its newest config does not use Raft")
                .hint("for BFT, see `orderer ledger accept-copy --help`")
        })?;
    let text = if has_changed {
        format!("channel {channel}: this node will vote after its next start")
    } else {
        format!(
            "nothing to do: this node has a complete raft log for channel {channel}, or is its only consenter"
        )
    };
    cli::output::result(
        text,
        &serde_json::json!({"channel": channel.as_str(), "changed": has_changed}),
    )
}
