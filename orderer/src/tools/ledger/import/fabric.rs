//! `orderer ledger import --fabric`: imports channels from the data folder of a Fabric orderer without modifying it.
//!
//! ```text
//! chains/<channel>/blockfile_* ──> FabricBlocks ──> verified ──> a channel here
//!                                                          └─ this node is a consenter, all members stopped ──> a raft log
//! pendingops/join/<channel>.join ─ no blocks yet ──> reported; must be joined again
//! chains/<system channel>/ ─ imported last under `BootstrapMethod: file`; otherwise skipped and reported
//! ```

use std::collections::BTreeSet;
use std::mem;
use std::path::{Path, PathBuf};

use cli::Failure;
use configtx::config_block::ConfigBlock;
use configtx::keys::CONSORTIUMS;
use indicatif::ProgressBar;
use ledger::disk::RealDisk;
use ledger::{ChainImport, FabricBlocks, FabricTip, LedgerFactory};
use protos::{ChannelId, SealedBlock};

use super::members::{Logs, MemberArguments, OwnKey, describe};
use super::origin::Origin;
use super::staging::{ImportReport, ImportWriter, Staging, print_report, refused, stage_remaining};
use crate::config::fabric_volume::FENCE;
use crate::tools::ledger::folder::Folder;
use crate::tools::ledger::folder::contents::{Contents, chain_folder, join_file, resume};
use crate::tools::ledger::sequence::Sequence;
use crate::tools::ledger::{damaged, print_line, progress};

/// Arguments of `orderer ledger import` that concern Fabric orderers.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct FabricArguments {
    /// Copy the channels from this Fabric orderer data directory, without modifying it
    #[arg(long, value_name = "DIR")]
    fabric: Option<PathBuf>,
    /// With --fabric: import only this channel; may be repeated
    #[arg(long, value_name = "NAME", value_parser = |text: &str| ChannelId::parse(text))]
    channel: Vec<ChannelId>,
}

impl FabricArguments {
    pub(crate) fn is_wanted(&self) -> bool {
        self.fabric.is_some()
    }

    pub(crate) fn names_channels(&self) -> bool {
        !self.channel.is_empty()
    }
}

pub(crate) fn run(
    arguments: &FabricArguments,
    members: &MemberArguments,
    target: &Folder,
    json: bool,
) -> Result<(), Failure> {
    let mut source = Source::open(arguments)?;
    if target.accepts_system_channel() {
        source.channels.append(&mut source.system);
    }
    let config = target.config.as_ref().ok_or_else(|| {
        Failure::new("--fabric requires the node's orderer.yaml; the data directory alone is not sufficient")
            .hint("pass --config FILE instead of --location")
    })?;
    refuse_same(&source.location, target)?;
    if members.dry_run {
        let own = OwnKey::read(&config.general)?;
        let mut channels = source.channels.iter();
        channels.try_for_each(|channel| source.describe(channel, &own))?;
        source.print_skipped(json);
        return Ok(());
    }
    let factory = target.open()?;
    let logs = Logs::open(members, config, true)?;
    for channel in &source.channels {
        print_report(&source.move_channel(channel, &factory, target, &logs)?, json);
    }
    source.print_skipped(json);
    Ok(())
}

/// A Fabric orderer's data directory, and the channels to import.
struct Source {
    location: PathBuf,
    channels: Vec<ChannelId>,
    joins: Vec<ChannelId>,
    /// The system channels. There is at most one.
    system: Vec<ChannelId>,
}

impl Source {
    fn open(arguments: &FabricArguments) -> Result<Self, Failure> {
        let location = arguments.fabric.clone().unwrap_or_default();
        if location.join(FENCE).exists() {
            let what = format!(
                "Ordain has taken over {}, so Fabric's blocks are outdated",
                location.display()
            );
            return Err(Failure::new(what).hint("use orderer ledger export, or hand the volume back first"));
        }
        let contents = Contents::read(&location)?;
        let mut found = Self {
            channels: contents.ledgers.into_iter().collect(),
            joins: Vec::new(),
            system: Vec::new(),
            location,
        };
        found.skip_unfinished_joins(contents.joins)?;
        let location = found.location.display();
        let is_reference = ledger::foreign::find(&found.location).is_ok_and(|file| file.is_some());
        if !is_reference || (found.channels.is_empty() && found.joins.is_empty()) {
            let what = format!("{location} is not a Fabric orderer data directory, or contains no channels");
            return Err(Failure::new(what).hint(
                "specify the Fabric orderer's FileLedger.Location, which contains the directories \
                 `chains` and `index`",
            ));
        }
        let wanted = &arguments.channel;
        let exists = |channel: &&ChannelId| found.channels.contains(channel) || found.joins.contains(channel);
        if let Some(unknown) = wanted.iter().find(|channel| !exists(channel)) {
            return Err(Failure::new(format!("{location} has no channel {unknown}")));
        }
        if !wanted.is_empty() {
            found.channels.retain(|channel| wanted.contains(channel));
            found.joins.retain(|channel| wanted.contains(channel));
        }
        found.skip_system_channel()?;
        Ok(found)
    }

    /// Leaves out channels that were being joined and have no block.
    fn skip_unfinished_joins(&mut self, joins: BTreeSet<ChannelId>) -> Result<(), Failure> {
        for channel in joins {
            if !self.channels.contains(&channel) || self.open_blocks(&channel)?.next().is_none() {
                self.channels.retain(|found| *found != channel);
                self.joins.push(channel);
            }
        }
        Ok(())
    }

    /// Separates the system channel from the other channels.
    fn skip_system_channel(&mut self) -> Result<(), Failure> {
        for channel in mem::take(&mut self.channels) {
            let first = self.open_blocks(&channel)?.next();
            let is_system = matches!(first, Some(Ok(block)) if is_system_channel_genesis(&block));
            let kind = if is_system {
                &mut self.system
            } else {
                &mut self.channels
            };
            kind.push(channel);
        }
        Ok(())
    }

    /// Prints the skipped channels with next steps; to standard error in JSON mode.
    fn print_skipped(&self, json: bool) {
        let print: fn(String) = if json { cli::output::note } else { print_line };
        for channel in &self.system {
            let text = format!(
                "skipping channel {channel}: it is the system channel, and General.BootstrapMethod is not 'file'\n  \
                 next: if other nodes keep the system channel, change that setting and import it with --channel {channel}"
            );
            print(text);
        }
        for channel in &self.joins {
            let file = join_file(&self.location, channel);
            let text = format!(
                "channel {channel} has a pending join and no blocks yet: there is nothing to import\n  next: \
                 after starting this node, run ordain channel join --block {}",
                file.display()
            );
            print(text);
        }
    }

    fn open_blocks(&self, channel: &ChannelId) -> Result<FabricBlocks, Failure> {
        let folder =
            RealDisk::existing(&self.chain(channel)).map_err(|error| self.unreadable(channel, &error))?;
        FabricBlocks::open(folder).map_err(Failure::new)
    }

    fn progress(&self, channel: &ChannelId, blocks: &FabricBlocks) -> Result<ProgressBar, Failure> {
        let bytes = blocks.bytes().map_err(|error| self.unreadable(channel, &error))?;
        Ok(progress(bytes, channel.as_str()))
    }

    fn chain(&self, channel: &ChannelId) -> PathBuf {
        chain_folder(&self.location, channel)
    }

    fn unreadable(&self, channel: &ChannelId, error: &std::io::Error) -> Failure {
        Failure::new(format!("cannot read {}: {error}", self.chain(channel).display()))
    }

    fn describe(&self, channel: &ChannelId, own: &OwnKey) -> Result<(), Failure> {
        let mut blocks = self.open_blocks(channel)?;
        let bar = self.progress(channel, &blocks)?;
        describe(&Origin::Fabric(channel.clone()), Some(own), &mut || {
            next(&mut blocks, &bar)
        })?;
        bar.finish_and_clear();
        if blocks.torn_bytes() > 0 {
            let bytes = blocks.torn_bytes();
            print_line(format!("  skipped an incomplete block of {bytes} bytes"));
        }
        Ok(())
    }

    /// Returns the result of an earlier run that imported exactly these blocks.
    fn find_imported(
        &self,
        channel: &ChannelId,
        factory: &LedgerFactory,
        logs: &Logs<'_>,
    ) -> Result<Option<ImportReport>, Failure> {
        if !factory.channels().contains(channel) {
            return Ok(None);
        }
        let Ok(store) = factory.open_channel(channel) else {
            return Ok(None);
        };
        let sequence = Sequence::after(&store.reader())?;
        let newest = FabricTip::read(RealDisk::at(&self.chain(channel)))?.map(|tip| tip.block);
        let Some(newest) =
            newest.filter(|newest| sequence.newest().map(SealedBlock::hash) == Some(newest.hash()))
        else {
            return Ok(None);
        };
        logs.check_existing(channel, &newest, &sequence)?;
        Ok(Some(ImportReport {
            channel: channel.to_string(),
            height: newest.height().0,
            newest_hash: hex::encode(newest.hash()),
            raft_log_begins_at: None,
        }))
    }

    /// Continues an interrupted import, or replaces one that is corrupt or has other blocks.
    fn resume_import<'a>(
        &self,
        channel: &ChannelId,
        factory: &'a LedgerFactory,
    ) -> Result<(ChainImport<'a>, Sequence, FabricBlocks), Failure> {
        if let Ok(mut incoming) = factory.resume_import(channel)
            && let Some(store) = incoming
                .store()
                .filter(|store| store.recovery().damaged.is_empty())
            && let Some((sequence, blocks)) = resume(&self.chain(channel), &store.reader())?
        {
            return Ok((incoming, sequence, blocks));
        }
        drop(factory.begin_import(channel).map_err(refused)?);
        let incoming = factory.resume_import(channel).map_err(refused)?;
        Ok((
            incoming,
            Sequence::for_channel(Some(channel.clone())),
            self.open_blocks(channel)?,
        ))
    }

    fn move_channel(
        &self,
        channel: &ChannelId,
        factory: &LedgerFactory,
        target: &Folder,
        logs: &Logs<'_>,
    ) -> Result<ImportReport, Failure> {
        if let Some(imported) = self.find_imported(channel, factory, logs)? {
            return Ok(imported);
        }
        let (incoming, sequence, mut blocks) = self.resume_import(channel, factory)?;
        let (writer, origin) = (
            ImportWriter::new(factory, Staging::Begun(incoming)),
            Origin::Fabric(channel.clone()),
        );
        let bar = self.progress(channel, &blocks)?;
        let staged = stage_remaining(writer, sequence, target, &origin, &mut || next(&mut blocks, &bar))?;
        bar.finish_and_clear();
        let imported = ImportReport {
            channel: channel.to_string(),
            height: staged.height().0,
            newest_hash: hex::encode(staged.newest.hash()),
            raft_log_begins_at: logs.begin(&staged)?,
        };
        // Finish last, so that an existing channel always has its log.
        staged.incoming.finish().map_err(refused)?;
        Ok(imported)
    }
}

/// Returns whether a genesis block belongs to a system channel.
fn is_system_channel_genesis(block: &SealedBlock) -> bool {
    let config = block
        .decode()
        .ok()
        .and_then(|block| ConfigBlock::read(&block).ok());
    let root = config.and_then(|block| block.config.channel_group);
    root.is_some_and(|root| root.groups.contains_key(CONSORTIUMS))
}

fn next(blocks: &mut FabricBlocks, bar: &ProgressBar) -> Result<Option<SealedBlock>, Failure> {
    let block = blocks.next().transpose().map_err(damaged)?;
    bar.inc(block.as_ref().map_or(0, |block| block.bytes().len() as u64));
    Ok(block)
}

/// Rejects an import whose source and target are the same directory.
fn refuse_same(source: &Path, target: &Folder) -> Result<(), Failure> {
    let same = match (source.canonicalize(), target.location.canonicalize()) {
        (Ok(source), Ok(target)) => source == target,
        _ => false,
    };
    if same {
        let what = format!(
            "this node's FileLedger.Location is the same as the Fabric orderer's data directory, {}",
            source.display()
        );
        return Err(Failure::new(what).hint(
            "the import never modifies the source directory: set a different FileLedger.Location for \
             this node, or use orderer ledger take-over",
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use protos::block_file;

    use super::*;
    use crate::testing::Genesis;
    use crate::tools::ledger::folder::contents::CHAINS;

    #[test]
    fn a_system_channel_is_left_out() {
        let folder = tempfile::tempdir().unwrap();
        for (channel, block) in [
            ("trade", Genesis::solo("trade").block()),
            ("system", Genesis::solo("system").system_block()),
        ] {
            let chain = folder.path().join(CHAINS).join(channel);
            fs::create_dir_all(&chain).unwrap();
            fs::write(chain.join("blockfile_000000"), block_file::record(&block)).unwrap();
        }
        let found = Source::open(&FabricArguments {
            fabric: Some(folder.path().to_owned()),
            channel: Vec::new(),
        });
        let found = found.unwrap();
        let names = |list: &[ChannelId]| list.iter().map(ToString::to_string).collect::<Vec<_>>();
        assert_eq!(names(&found.channels), ["trade"]);
        assert_eq!(names(&found.system), ["system"]);
    }
}
