//! Imports a chain into a data folder. The chain is verified as it is read, and is staged next to the existing
//! channels.

use std::cell::RefCell;

use cli::Failure;
use configtx::Bundle;
use ledger::{ChainImport, ImportError, LedgerFactory};
use protos::{ChannelId, Height, SealedBlock};
use serde::Serialize;

use super::folder::Folder;
use super::origin::Origin;
use super::sequence::{Job, Sequence};
use super::{damaged, pipeline, print_json, print_line};
use crate::multichannel::manager::system::markers::Markers;

/// Number of bytes written between syncs. This limit bounds memory usage.
pub(super) const SYNC_BYTES: usize = 32 << 20;

/// A verified chain that is not in use yet.
pub(super) struct StagedChain<'a> {
    pub(super) channel: ChannelId,
    pub(super) incoming: ChainImport<'a>,
    pub(super) newest: SealedBlock,
    pub(super) sequence: Sequence,
    pub(super) bytes: u64,
}

impl StagedChain<'_> {
    pub(super) fn height(&self) -> Height {
        self.newest.height()
    }
}

/// Verifies the chain returned by `next` and stages it next to the channels of `factory`. The staged data is removed on
/// error.
pub(super) fn take<'a>(
    factory: &'a LedgerFactory,
    target: &Folder,
    origin: &Origin,
    next: &mut dyn FnMut() -> Result<Option<SealedBlock>, Failure>,
) -> Result<StagedChain<'a>, Failure> {
    let sequence = Sequence::for_channel(origin.channel());
    take_after(ImportWriter::new(factory, None), sequence, target, origin, next)
}

/// Like [`take`], for the blocks after `sequence`, which `writing` has already staged.
pub(super) fn take_after<'a>(
    mut writing: ImportWriter<'a>,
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
            Ok(Some(sequence.take(block, None)))
        },
        |job| {
            let channel = sequence.borrow().channel().cloned();
            writing.put(&job, channel.as_ref())
        },
    )?;
    writing.sync()?;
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
        writing.incoming,
    ) {
        (Some(channel), Some(newest), Some(incoming)) => Ok(StagedChain {
            channel,
            incoming,
            newest,
            sequence,
            bytes: writing.bytes,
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

pub(super) struct ImportWriter<'a> {
    factory: &'a LedgerFactory,
    incoming: Option<ChainImport<'a>>,
    unsynced: usize,
    bytes: u64,
}

impl<'a> ImportWriter<'a> {
    pub(super) fn new(factory: &'a LedgerFactory, incoming: Option<ChainImport<'a>>) -> Self {
        Self {
            factory,
            incoming,
            unsynced: 0,
            bytes: 0,
        }
    }

    /// Appends a valid block.
    fn put(&mut self, job: &Job, channel: Option<&ChannelId>) -> Result<(), Failure> {
        if let Some(fault) = job.refusal() {
            return Err(damaged(&fault.text).hint(
                "nothing was imported: the backup file is corrupt or belongs to another channel; use \
                 another backup",
            ));
        }
        let channel = channel.ok_or_else(|| damaged("the first block does not specify a channel"))?;
        let mut incoming = match self.incoming.take() {
            Some(incoming) => incoming,
            None => self.factory.begin_import(channel).map_err(refused)?,
        };
        let bytes = job.block.bytes().len();
        let written = incoming.store().map(|store| store.append(&job.block));
        self.incoming = Some(incoming);
        if let Some(Err(error)) = written {
            return Err(Failure::new(error).hint("nothing was imported"));
        }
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
        let store = self.incoming.as_mut().and_then(ChainImport::store);
        match store.map(ledger::BlockStore::sync) {
            Some(Err(error)) => Err(Failure::new(error).hint("nothing was imported")),
            _ => Ok(()),
        }
    }
}

/// Converts an import error into a command failure with advice.
pub(super) fn refused(error: ImportError) -> Failure {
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
pub(super) struct ImportReport {
    pub(super) channel: String,
    pub(super) height: u64,
    pub(super) newest_hash: String,
    /// First index of the new raft log.
    pub(super) raft_log_begins_at: Option<u64>,
}

pub(super) fn print_report(imported: &ImportReport, json: bool) {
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
