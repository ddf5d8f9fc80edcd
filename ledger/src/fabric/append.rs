//! Appends blocks to a Fabric channel folder.
//!
//! Fabric's index names the last file of each channel. At startup, Fabric indexes the blocks that were added to that
//! file, but it finds new files only without an index.

use std::io;
use std::sync::Arc;

use protos::{BlockNumber, SealedBlock, block_file};
use serde::{Deserialize, Serialize};

use super::{FabricBlocks, FabricError, is_block_file};
use crate::disk::{Directory, File, replace};
use crate::segment::FOREIGN_PREFIX;

/// The size at which Fabric starts a new file.
const FILE_BYTES: usize = 64 << 20;
/// Fabric ignores files with this name.
const UNFINISHED: &str = "unfinished.tmp";

/// The end of a block in the last file of a Fabric channel folder.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FabricPosition {
    block: u64,
    file: usize,
    end: u64,
}

impl FabricPosition {
    pub fn block(self) -> BlockNumber {
        BlockNumber(self.block)
    }
}

/// The last block to keep in a Fabric channel folder, and the position after it.
#[derive(Debug)]
pub struct FabricTip {
    pub block: SealedBlock,
    file: usize,
    end: u64,
    is_in_last_file: bool,
}

impl FabricTip {
    /// Returns `None` if the folder has no block, if one of its files is missing, or if its last block is corrupt.
    pub fn read(folder: Arc<dyn Directory>) -> Result<Option<Self>, FabricError> {
        Self::at_or_before(folder, BlockNumber(u64::MAX))
    }

    /// Like [`read`](Self::read), but ignores the bytes after `position`. Returns `None` if the block no longer ends
    /// there, or if the folder has a later file.
    pub fn at(folder: Arc<dyn Directory>, position: FabricPosition) -> Result<Option<Self>, FabricError> {
        let tip = Self::at_or_before(folder, position.block())?;
        Ok(tip.filter(|tip| tip.position() == Some(position)))
    }

    /// Like [`read`](Self::read), but ignores the blocks after block `number`.
    pub fn at_or_before(
        folder: Arc<dyn Directory>,
        number: BlockNumber,
    ) -> Result<Option<Self>, FabricError> {
        let mut blocks = FabricBlocks::open(folder)?;
        let count = blocks.remaining_files.len();
        if !(0..count)
            .rev()
            .map(file_name)
            .eq(blocks.remaining_files.iter().cloned())
        {
            return Ok(None);
        }
        let block = match blocks.read_at_or_before(number) {
            Err(FabricError::Record { .. }) => None,
            read => read?,
        };
        Ok(block.zip(blocks.current).map(|(block, current)| Self {
            block,
            file: count - blocks.remaining_files.len() - 1,
            end: current.offset,
            is_in_last_file: blocks.remaining_files.is_empty(),
        }))
    }

    pub fn file_name(&self) -> String {
        file_name(self.file)
    }

    /// Returns `None` if a later file exists. Fabric then stopped while it started that file, and its index can name
    /// either one.
    pub fn position(&self) -> Option<FabricPosition> {
        self.is_in_last_file.then(|| FabricPosition {
            block: self.block.number().0,
            file: self.file,
            end: self.end,
        })
    }
}

/// Writes blocks after a [`FabricTip`].
#[derive(Debug)]
pub struct FabricAppender {
    folder: Arc<dyn Directory>,
    target: Target,
    records: Vec<u8>,
}

#[derive(Debug)]
enum Target {
    NewFiles { next: usize },
    LastFile { file: Arc<dyn File>, end: u64 },
}

impl FabricAppender {
    /// Removes everything after `tip`, and writes new files. After a crash, each file is complete or absent. Without a
    /// tip, the folder must have no block files.
    pub fn in_new_files(folder: Arc<dyn Directory>, tip: Option<&FabricTip>) -> io::Result<Self> {
        tip.map(|tip| truncate(&*folder, tip)).transpose()?;
        let next = tip.map_or(0, |tip| tip.file + 1);
        for entry in folder.list()?.iter().rev() {
            if is_block_file(&entry.name) && entry.name >= file_name(next) {
                folder.remove_file(&entry.name)?;
            }
        }
        Ok(Self {
            folder,
            target: Target::NewFiles { next },
            records: Vec::new(),
        })
    }

    /// Removes everything after `tip`, which must have a [position](FabricTip::position), and extends its file to any
    /// size. After a crash, the bytes after `tip` are arbitrary, so a repetition must start [at](FabricTip::at) `tip`.
    pub fn in_last_file(folder: Arc<dyn Directory>, tip: &FabricTip) -> io::Result<Self> {
        let file = truncate(&*folder, tip)?;
        Ok(Self {
            folder,
            target: Target::LastFile { file, end: tip.end },
            records: Vec::new(),
        })
    }

    pub fn append(&mut self, block: &SealedBlock) -> io::Result<()> {
        let record = block_file::record(&block.decode().map_err(io::Error::other)?);
        if self.records.len() + record.len() > FILE_BYTES {
            self.sync()?;
        }
        self.records.extend(record);
        Ok(())
    }

    /// Makes all appended blocks durable.
    pub fn sync(&mut self) -> io::Result<()> {
        match &mut self.target {
            _ if self.records.is_empty() => {}
            Target::NewFiles { next } => {
                replace(&*self.folder, UNFINISHED, &file_name(*next), &[&self.records])?;
                *next += 1;
            }
            Target::LastFile { file, end } => {
                file.write_at(*end, &[&self.records])?;
                file.sync()?;
                *end += self.records.len() as u64;
            }
        }
        self.records.clear();
        self.folder.sync_dir()
    }
}

fn truncate(folder: &dyn Directory, tip: &FabricTip) -> io::Result<Arc<dyn File>> {
    let file = folder.open(&tip.file_name())?;
    file.truncate(tip.end)?;
    file.sync()?;
    Ok(file)
}

fn file_name(number: usize) -> String {
    format!("{FOREIGN_PREFIX}{number:06}")
}
