//! Adds the blocks of one of Ordain's channels to Fabric's files.

use std::path::PathBuf;
use std::sync::Arc;

use cli::Failure;
use ledger::disk::RealDisk;
use ledger::{FabricAppender, FabricBlocks, FabricError, FabricPosition, FabricTip};
use protos::wire::common::Block;
use protos::{BlockNumber, Height, SealedBlock};

use super::Takeover;
use super::own_ledger::OwnLedger;
use super::volume::{Sizes, at};
use crate::tools::ledger::sequence::Sequence;

pub(super) struct BlockExport {
    ledger: OwnLedger,
    height: Height,
    /// Fabric's folder of the channel.
    folder: PathBuf,
    start: Start,
}

/// Where the export continues Fabric's files.
enum Start {
    /// In the file that Fabric's index names, at its end as of the takeover. This discards any interrupted attempt.
    InLastFile(FabricTip),
    /// In new files, after a prefix of the chain.
    InNewFiles(FabricTip),
    EmptyFolder,
}

impl BlockExport {
    /// Checks that the blocks that Fabric lacks are available. Changes nothing. `recorded` is the end of Fabric's files
    /// at the takeover.
    pub(super) fn plan(
        takeover: &Takeover<'_>,
        ledger: OwnLedger,
        height: Height,
        recorded: Option<FabricPosition>,
    ) -> Result<Self, Failure> {
        let mut export = Self {
            folder: takeover.fabric_folder(&ledger.name),
            ledger,
            height,
            start: Start::EmptyFolder,
        };
        export.start = export.find_start(recorded)?;
        if !export.is_incremental() {
            export.ledger.block(BlockNumber::GENESIS)?;
        }
        Ok(export)
    }

    fn find_start(&self, recorded: Option<FabricPosition>) -> Result<Start, Failure> {
        let Ok(folder) = RealDisk::existing(&self.folder) else {
            return Ok(Start::EmptyFolder);
        };
        // Ordain may have pruned the blocks that an interrupted attempt has exported, so an error is not final here.
        if let Some(position) = recorded
            && let Some(tip) = FabricTip::at(folder.clone(), position)?
            && self.continues(&tip).unwrap_or(false)
        {
            return Ok(Start::InLastFile(tip));
        }
        let mut tip = FabricTip::read(Arc::clone(&folder))?;
        // Verify the blocks that an attempt has appended after the recorded one, because a power failure can leave
        // holes in them.
        if let Some(recorded) = recorded.map(FabricPosition::block)
            && tip.as_ref().is_some_and(|tip| tip.block.number() > recorded)
        {
            tip = FabricTip::at_or_before(folder, self.last_valid_block()?.max(recorded))?;
        }
        Ok(match tip {
            Some(tip) if self.continues(&tip)? => Start::InNewFiles(tip),
            _ => Start::EmptyFolder,
        })
    }

    /// Verifies Fabric's files as a takeover does. Returns the block before the first invalid one.
    fn last_valid_block(&self) -> Result<BlockNumber, Failure> {
        let mut blocks = FabricBlocks::open(RealDisk::at(&self.folder))?;
        let next = || match blocks.next().transpose() {
            Err(FabricError::Record { .. }) => Ok(None),
            read => Ok(read?),
        };
        let (mut last, mut is_valid) = (BlockNumber::GENESIS, true);
        Sequence::for_channel(Some(self.ledger.name.clone())).verify(next, |job| {
            is_valid &= job.refusal().is_none();
            if is_valid {
                last = job.block.number();
            }
            Ok(())
        })?;
        Ok(last)
    }

    fn continues(&self, FabricTip { block: last, .. }: &FabricTip) -> Result<bool, Failure> {
        if let Some(next) = self.ledger.block(last.number().next())? {
            return Ok(next.previous_hash() == last.hash());
        }
        let own = self.ledger.block(last.number())?;
        Ok(own.is_some_and(|own| own.hash() == last.hash()))
    }

    fn tip(&self) -> Option<&FabricTip> {
        match &self.start {
            Start::InLastFile(tip) | Start::InNewFiles(tip) => Some(tip),
            Start::EmptyFolder => None,
        }
    }

    /// Whether the export extends Fabric's files. Otherwise, it needs an empty folder.
    pub(super) fn is_incremental(&self) -> bool {
        self.tip().is_some()
    }

    pub(super) fn keeps_index(&self) -> bool {
        matches!(self.start, Start::InLastFile(_))
    }

    fn first_missing(&self) -> BlockNumber {
        self.tip()
            .map_or(BlockNumber::GENESIS, |tip| tip.block.number().next())
    }

    /// Returns the number of blocks that Fabric will index at its next start.
    pub(super) fn blocks_to_index(&self, is_index_kept: bool) -> u64 {
        let indexed = if is_index_kept { self.first_missing().0 } else { 0 };
        self.height.0.saturating_sub(indexed)
    }

    pub(super) fn height(&self) -> Height {
        self.height
    }

    /// Returns a block that Fabric will have after the export.
    pub(super) fn block(&self, number: BlockNumber) -> Result<Option<Block>, Failure> {
        let block = if number < self.first_missing() && number < self.ledger.first()? {
            FabricBlocks::open(RealDisk::at(&self.folder))?.read_at_or_before(number)?
        } else {
            self.ledger.block(number)?
        };
        Ok(block.map(|block| block.decode()).transpose()?)
    }

    pub(super) fn close_files(&self) {
        self.ledger.close_files();
    }

    /// Assumes that archived blocks have the average size of those on disk.
    pub(super) fn estimated_bytes(&self, takeover: &Takeover<'_>) -> Result<u64, Failure> {
        let (sizes, first) = (Sizes::read(takeover, &self.ledger.name), self.ledger.first()?.0);
        let average = sizes.own / self.height.0.saturating_sub(first).max(1);
        let archived = average.saturating_mul(first.saturating_sub(self.first_missing().0));
        let exported = if self.is_incremental() { sizes.fabric } else { 0 };
        Ok(sizes.own.saturating_sub(exported).saturating_add(archived))
    }

    /// Returns the existing file that the export changes.
    pub(super) fn last_file(&self) -> Option<PathBuf> {
        self.tip().map(|tip| self.folder.join(tip.file_name()))
    }

    /// Reads the blocks that [`write`](Self::write) would export.
    pub(super) fn check_blocks(&self, takeover: &Takeover<'_>) -> Result<(), Failure> {
        self.for_each_missing(takeover, "checked", |_| Ok(()))
    }

    pub(super) fn write(&self, takeover: &Takeover<'_>) -> Result<(), Failure> {
        let path = &self.folder;
        let appender = RealDisk::open(path).and_then(|folder| match &self.start {
            Start::InLastFile(tip) => FabricAppender::in_last_file(folder, tip),
            Start::InNewFiles(_) | Start::EmptyFolder => FabricAppender::in_new_files(folder, self.tip()),
        });
        let mut appender = appender.map_err(at(path))?;
        self.for_each_missing(takeover, "exported", |block| {
            appender.append(block).map_err(at(path))
        })?;
        appender.sync().map_err(at(path))
    }

    /// `verb` describes `action` in the progress reports.
    fn for_each_missing(
        &self,
        takeover: &Takeover<'_>,
        verb: &str,
        mut action: impl FnMut(&SealedBlock) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let (channel, height) = (&self.ledger.name, self.height);
        for block in self.ledger.blocks(self.first_missing())? {
            let block = block?;
            action(&block)?;
            takeover.report_progress(|| {
                format!("channel {channel}: {verb} {} of {height} blocks", block.height())
            });
        }
        self.close_files();
        Ok(())
    }
}
