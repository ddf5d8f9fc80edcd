//! Imports a chain into a data folder. The chain is verified as it is read, and is staged next to the existing
//! channels.

use std::cell::RefCell;

use cli::Failure;
use configtx::Bundle;
use ledger::{BlockStore, ChainImport, ImportError, LedgerFactory};
use protos::{ChannelId, Height, SealedBlock};
use serde::Serialize;

use super::origin::Origin;
use crate::multichannel::manager::system::markers::Markers;
use crate::tools::ledger::folder::Folder;
use crate::tools::ledger::sequence::pipeline;
use crate::tools::ledger::sequence::{Job, Sequence};
use crate::tools::ledger::{damaged, print_json, print_line};

/// Number of bytes written between syncs. This limit bounds memory usage.
pub(crate) const SYNC_BYTES: usize = 32 << 20;

/// A verified chain that is not in use yet.
pub(crate) struct StagedChain<'a> {
    pub(crate) channel: ChannelId,
    pub(crate) incoming: ChainImport<'a>,
    pub(crate) newest: SealedBlock,
    pub(crate) sequence: Sequence,
    pub(crate) bytes: u64,
}

impl StagedChain<'_> {
    pub(crate) fn height(&self) -> Height {
        self.newest.height()
    }
}

/// Verifies the chain returned by `next` and stages it next to the channels of `factory`. The staged data is removed on
/// error.
pub(crate) fn stage<'a>(
    factory: &'a LedgerFactory,
    target: &Folder,
    origin: &Origin,
    next: &mut dyn FnMut() -> Result<Option<SealedBlock>, Failure>,
) -> Result<StagedChain<'a>, Failure> {
    let sequence = Sequence::for_channel(origin.channel());
    stage_remaining(
        ImportWriter::new(factory, Staging::NotBegun),
        sequence,
        target,
        origin,
        next,
    )
}

/// Like [`stage`], for the blocks after `sequence`, which `writer` has already staged.
pub(crate) fn stage_remaining<'a>(
    mut writer: ImportWriter<'a>,
    sequence: Sequence,
    target: &Folder,
    origin: &Origin,
    next: &mut dyn FnMut() -> Result<Option<SealedBlock>, Failure>,
) -> Result<StagedChain<'a>, Failure> {
    let sequence = RefCell::new(sequence);
    pipeline::run(
        || {
            let Some(block) = next()? else { return Ok(None) };
            let mut sequence = sequence.borrow_mut();
            if sequence.newest().is_none() && block.number().0 != 0 {
                let what = format!(
                    "the input starts at block {}, but a chain must start at block 0",
                    block.number()
                );
                return Err(Failure::new(what).hint("pass the files in order, starting from block 0"));
            }
            Ok(Some(sequence.check_next(block, None)))
        },
        |job| {
            let channel = sequence.borrow().channel().cloned();
            writer.append(&job, channel.as_ref())
        },
    )?;
    writer.sync()?;
    let sequence = sequence.into_inner();
    if let Some(config) = sequence.bundle() {
        origin.check_updatable(config)?;
    }
    if let Some(system) = sequence.bundle().filter(|config| config.has_consortiums()) {
        mark_system_channel(system, target)?;
    }
    match (
        sequence.channel().cloned(),
        sequence.newest().cloned(),
        writer.staging,
    ) {
        (Some(channel), Some(newest), Staging::Begun(incoming)) => Ok(StagedChain {
            channel,
            incoming,
            newest,
            sequence,
            bytes: writer.bytes,
        }),
        _ => Err(damaged("there are no blocks to import")),
    }
}

fn mark_system_channel(config: &Bundle, target: &Folder) -> Result<(), Failure> {
    let refused = |cause: &dyn std::fmt::Display| {
        Failure::new(format!(
            "cannot import the system channel {}: {cause}",
            config.channel_id()
        ))
    };
    if !target.accepts_system_channel() {
        return Err(refused(&"General.BootstrapMethod is not 'file'")
            .hint("change that setting and pass --config FILE, or import only the other channels"));
    }
    if !configtx::system::supports_consensus(config) {
        return Err(refused(&"it must use solo or etcdraft"));
    }
    Markers::below(&target.location)
        .set_system(config.channel_id())
        .map_err(|error| refused(&error))
}

/// The staging folder of an import.
#[expect(clippy::large_enum_variant, reason = "an import has one value")]
pub(crate) enum Staging<'a> {
    /// No folder exists yet, because only the first block names the channel.
    NotBegun,
    /// The folder exists, and receives the next block.
    Begun(ChainImport<'a>),
}

pub(crate) struct ImportWriter<'a> {
    factory: &'a LedgerFactory,
    staging: Staging<'a>,
    unsynced: usize,
    bytes: u64,
}

impl<'a> ImportWriter<'a> {
    pub(crate) fn new(factory: &'a LedgerFactory, staging: Staging<'a>) -> Self {
        Self {
            factory,
            staging,
            unsynced: 0,
            bytes: 0,
        }
    }

    /// Appends a valid block.
    fn append(&mut self, job: &Job, channel: Option<&ChannelId>) -> Result<(), Failure> {
        if let Some(fault) = job.refusal() {
            return Err(damaged(&fault.text).hint(
                "nothing was imported: the backup file is corrupt or belongs to another channel; use \
                 another backup",
            ));
        }
        let channel = channel.ok_or_else(|| damaged("the first block does not specify a channel"))?;
        if let Staging::NotBegun = self.staging {
            self.staging = Staging::Begun(self.factory.begin_import(channel).map_err(refused)?);
        }
        if let Some(store) = self.store() {
            store.append(&job.block).map_err(not_imported)?;
        }
        let bytes = job.block.bytes().len();
        self.bytes += bytes as u64;
        self.unsynced += bytes;
        if self.unsynced >= SYNC_BYTES {
            self.sync()
        } else {
            Ok(())
        }
    }

    fn sync(&mut self) -> Result<(), Failure> {
        self.unsynced = 0;
        if let Some(store) = self.store() {
            store.sync().map_err(not_imported)?;
        }
        Ok(())
    }

    fn store(&mut self) -> Option<&mut BlockStore> {
        match &mut self.staging {
            Staging::NotBegun => None,
            Staging::Begun(incoming) => incoming.store(),
        }
    }
}

fn not_imported(error: impl std::fmt::Display) -> Failure {
    Failure::new(error).hint("nothing was imported")
}

/// Converts an import error into a command failure with advice.
pub(crate) fn refused(error: ImportError) -> Failure {
    let next = match &error {
        ImportError::Exists { .. } => {
            "an import never changes an existing channel: remove it first (`ordain channel remove`), or use another \
             directory"
        }
        ImportError::RemovalPending { .. } => "start the node once, then stop it and import again",
        _ => "nothing was imported",
    };
    Failure::new(error).hint(next)
}

/// The result of an import.
#[derive(Debug, Serialize)]
pub(crate) struct ImportReport {
    pub(crate) channel: String,
    pub(crate) height: u64,
    pub(crate) newest_hash: String,
    /// First index of the new raft log.
    pub(crate) raft_log_begins_at: Option<u64>,
}

pub(crate) fn print_report(imported: &ImportReport, json: bool) {
    if json {
        print_json(imported);
        return;
    }
    let ImportReport {
        channel,
        height,
        newest_hash,
        raft_log_begins_at,
    } = imported;
    print_line(format!(
        "imported channel {channel}: height {height}, newest hash {newest_hash}"
    ));
    if let Some(index) = raft_log_begins_at {
        print_line(format!("  the new consensus log starts at index {index}"));
    }
}
