//! `orderer ledger force-recovery`: continues a Raft channel with new consenters, without a quorum (ADR 017).
//!
//! ```text
//! ledger + backups, peers + Raft log ──> ChainEnd ──> draft ──> (administrators sign) ──> config block ──> new Raft log
//! ```
//!
//! Nothing is written before the confirmation. The config block is the commit point: before it, the node has only
//! gained blocks; after it, the node has a new Raft id and ignores its old log. A repeated run completes either state.

mod chain_end;
mod update;

use std::path::{Path, PathBuf};

use atomic_file::AtomicFile;
use cli::{Failure, output, prompt};
use client::config_update::UpdateEnvelope;
use configtx::consensus_metadata::ETCDRAFT;
use identity::SigningIdentity;
use ledger::BlockStore;
use prost::Message as _;
use protos::{ChannelId, SealedBlock};
use serde_json::json;

use super::folder::FolderArguments;
use super::folder::stopped_node::StoppedNode;
use crate::server::local_msp;
use chain_end::ChainEnd;
use update::NewConsenter;

pub(super) const AFTER_HELP: &str = "\
Run this command twice on one stopped node. With --output, it writes a config update that replaces the consenters. The \
administrators sign it with `ordain config sign`, as the channel's policies require. With --update, it appends the newer \
blocks and the config block, and starts a new Raft log. If it is interrupted, repeat it.

DANGER: blocks that only the lost nodes had are lost, even if they were acknowledged. If the lost majority runs again, \
the channel forks. Follow docs/operating/emergencies.md.

Examples:
  orderer ledger force-recovery mychannel --blocks mychannel.blocks \\
      --output recovery.pb
  orderer ledger force-recovery mychannel --blocks mychannel.blocks \\
      --update recovery.pb

Exit status: 0 done, or nothing to do; 1 invalid command line, the update was refused, or an I/O error occurred; 2 the \
blocks are corrupt or belong to another history.";

/// Bytes appended between syncs, which bounds memory usage.
const SYNC_BYTES: usize = 32 << 20;

/// Arguments of `orderer ledger force-recovery`.
#[derive(Clone, Debug, clap::Args)]
#[command(group(clap::ArgGroup::new("step").required(true)))]
pub(super) struct Arguments {
    /// The channel that has lost its majority
    #[arg(value_parser = |text: &str| ChannelId::parse(text), required_unless_present = "channel_flag")]
    channel: Option<ChannelId>,
    /// The channel, as an alternative to the positional argument
    #[arg(long = "channel", value_name = "NAME", value_parser = |text: &str| ChannelId::parse(text), conflicts_with = "channel")]
    channel_flag: Option<ChannelId>,
    /// Take newer blocks from a backup, an export, or a Fabric peer's directory ledgersData/chains/chains/CHANNEL. May
    /// be repeated
    #[arg(long, value_name = "PATH")]
    blocks: Vec<PathBuf>,
    /// Write the unsigned update to FILE, and the channel's config blocks to FILE.history
    #[arg(long, value_name = "FILE", group = "step")]
    output: Option<PathBuf>,
    /// A new consenter and its TLS certificate. May be repeated; the first must be this node [default: only this node]
    #[arg(long, value_name = "HOST:PORT=FILE", value_parser = update::parse_consenter, conflicts_with = "update")]
    consenter: Vec<NewConsenter>,
    /// Apply this signed update
    #[arg(long, value_name = "FILE", group = "step")]
    update: Option<PathBuf>,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    folder: FolderArguments,
}

pub(super) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let channel = arguments.channel.as_ref().or(arguments.channel_flag.as_ref());
    let channel = channel.ok_or_else(|| Failure::new("no channel specified"))?;
    let folder = arguments.folder.resolve()?;
    let node = StoppedNode::open(&folder, "force-recovery")?;
    folder.chain(channel)?; // opening an unknown channel would create it
    let recovery = Recovery {
        arguments,
        channel,
        node,
        identity: local_msp::load(&folder.settings("force-recovery")?.general)?,
    };
    match (&arguments.output, &arguments.update) {
        (Some(file), _) => recovery.draft(file),
        (_, Some(file)) => recovery.apply(&update::read(file)?),
        _ => Err(Failure::new("pass --output or --update")),
    }
}

struct Recovery<'a> {
    arguments: &'a Arguments,
    channel: &'a ChannelId,
    node: StoppedNode,
    identity: SigningIdentity,
}

impl Recovery<'_> {
    fn draft(&self, file: &Path) -> Result<(), Failure> {
        let store = self.node.ledgers.open_channel(self.channel)?;
        let end = self.survey(&store)?;
        let update = update::draft(&end, &self.arguments.consenter, &self.node.own)?;
        let history = file.with_added_extension("history");
        write(&history, &end.config_history()?.encode_to_vec())?;
        write(file, &update.unsigned())?;
        let (file, history) = (file.display().to_string(), history.display().to_string());
        output::result(
            format_args!(
                "wrote {file} and {history}; each administrator runs:\n  ordain config explain {file} --history \
                 {history}\n  ordain config sign {file} --sign-as MSPID=DIR\nthen repeat this command with \
                 --update {file} instead of --output"
            ),
            &json!({"written": file, "history": history, "height": end.newest.height().0}),
        )
    }

    fn apply(&self, update: &UpdateEnvelope) -> Result<(), Failure> {
        self.append(update)?;
        let channel = self.channel;
        let started = self
            .node
            .repair(channel, ETCDRAFT, |log, end| log.start_under_new_id(end));
        let started = started.map_err(|error| {
            Failure::new(format!("cannot start the new raft log: {error}")).hint("repeat this command")
        })?;
        let has_changed = started == Some(true);
        let text = if has_changed {
            format!("channel {channel} is recovered; start this node")
        } else {
            format!("nothing to do: channel {channel} was already recovered with this update")
        };
        output::result(
            text,
            &json!({"channel": channel.as_str(), "changed": has_changed}),
        )
    }

    /// Durably appends the newer blocks and the config block, unless an earlier run has done so.
    fn append(&self, update: &UpdateEnvelope) -> Result<(), Failure> {
        let mut store = self.node.ledgers.open_channel(self.channel)?;
        let mut stored = ChainEnd::read(store.reader())?;
        if update::is_in(update, &stored.newest) {
            return Ok(());
        }
        let mut end = self.survey(&store)?;
        let before = update::addresses(&end.config);
        update::append_config(&mut end, update, &self.identity, &self.node.own)?;
        self.confirm(&before, &update::addresses(&end.config))?;
        // The blocks are read again, because they may not fit in memory.
        let mut unsynced = 0;
        self.extend(&mut stored, &mut |block| {
            store.append(block)?;
            unsynced += block.bytes().len();
            if unsynced >= SYNC_BYTES {
                unsynced = 0;
                store.sync()?;
            }
            Ok(())
        })?;
        store.append(&end.newest)?;
        store.sync()?;
        Ok(())
    }

    /// Verifies the newer blocks without storing them, and states what may be lost.
    fn survey(&self, store: &BlockStore) -> Result<ChainEnd, Failure> {
        let mut end = ChainEnd::read(store.reader())?;
        let stored = end.newest.number();
        self.extend(&mut end, &mut |_| Ok(()))?;
        let (channel, kind) = (self.channel, &end.config.orderer().consensus_type.kind);
        if kind != ETCDRAFT {
            return Err(Failure::new(format!(
                "cannot force the recovery of channel {channel}: it uses {kind}, not Raft"
            ))
            .hint("restore the nodes' keys and blocks from backups (docs/operating/emergencies.md)"));
        }
        let (newest, hash) = (end.newest.number(), hex::encode(end.newest.hash()));
        cli::note!(
            "channel {channel}: the ledger ends at block {stored}; newer blocks from --blocks and the raft log: {}\n\
             The channel will continue after block {newest}, with hash {hash}.\n\
             All later blocks and pending envelopes will be LOST, even if they were acknowledged.\n\
             Peers and clients that have a later block will stop; add their blocks with --blocks.",
            newest.0 - stored.0
        );
        if end.omits_logged_config {
            cli::note!(
                "The raft log continues with a config update, which may have been acknowledged. It will be LOST with \
                 the blocks after it; submit it again after the recovery."
            );
        }
        Ok(end)
    }

    /// Reads the signed copies first, because they are committed and the log's blocks may not be.
    fn extend(
        &self,
        end: &mut ChainEnd,
        keep: &mut dyn FnMut(&SealedBlock) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        for path in &self.arguments.blocks {
            for block in chain_end::read_blocks(path)? {
                if end.add_copy(&block?, path)? {
                    keep(&end.newest)?;
                }
            }
        }
        let log = self.node.logs.for_type(&end.config.orderer().consensus_type.kind);
        for block in log.map_or(Ok(Vec::new()), |log| log.blocks(self.channel))? {
            if end.add_logged(block, &self.identity)? {
                keep(&end.newest)?;
            }
        }
        Ok(())
    }

    fn confirm(&self, before: &str, after: &str) -> Result<(), Failure> {
        cli::note!(
            "Old consenters: {before}\nNew consenters: {after}\n\
             If a majority of the old consenters is running or is ever started again, the channel FORKS."
        );
        if self.arguments.yes {
            return Ok(());
        }
        // The usual status of this failure means corruption in `orderer ledger`.
        prompt::require_terminal(false, "force the recovery", "pass --yes")
            .map_err(|failure| failure.with_status(1))?;
        prompt::confirm("force the recovery", "nothing was changed")
    }
}

fn write(path: &Path, content: &[u8]) -> Result<(), Failure> {
    client::backup::refuse_overwrite(path)?;
    AtomicFile::create_output(path, ".part", 0o644)
        .and_then(|file| file.write(content))
        .map_err(|error| Failure::file(path, &error))
}
