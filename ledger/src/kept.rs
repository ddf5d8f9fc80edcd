//! The files of a pruned chain below its first segment: a marker and individual blocks.
//!
//! ```text
//! blocks-<first>.v1-first   empty; all blocks from <first> on are in segment files
//! kept-<n>.v1               one record, of a block below <first>
//! ```
//!
//! The marker is named like a segment file of another format version. A version without pruning therefore rejects the
//! folder instead of treating it as corrupt.

use std::collections::BTreeSet;
use std::io;

use protos::{BlockNumber, Height, SealedBlock};

use crate::disk::{Directory, clear, replace};
use crate::reader::ReadError;
use crate::segment::record::Head;
use crate::segment::recover::{CorruptRecord, ReadFault, read_head, read_record};
use crate::segment::{self, Listing};

/// The temporary file name that a kept block has until it is durable.
const UNFINISHED: &str = "kept.tmp";

pub(crate) fn file_name(number: BlockNumber) -> String {
    format!("kept-{:020}.v1", number.0)
}

/// Parses the block number from a kept block's file name.
pub(crate) fn parse_number(name: &str) -> Option<BlockNumber> {
    let number = BlockNumber(name.strip_prefix("kept-")?.strip_suffix(".v1")?.parse().ok()?);
    (file_name(number) == name).then_some(number)
}

pub(crate) fn mark_name(first: BlockNumber) -> String {
    format!("{}-first", segment::file_name(first))
}

pub(crate) fn read(folder: &dyn Directory, block: BlockNumber) -> Result<SealedBlock, ReadError> {
    read_file(folder, block).map_err(|fault| {
        let file = folder.path().join(file_name(block));
        match fault {
            ReadFault::Disk(source) => ReadError::Disk { block, file, source },
            ReadFault::Record(fault) => ReadError::Damaged(CorruptRecord {
                file,
                offset: 0,
                block,
                fault,
            }),
        }
    })
}

/// Like [`read`], but the error does not name the file.
pub(crate) fn read_file(folder: &dyn Directory, block: BlockNumber) -> Result<SealedBlock, ReadFault> {
    let file = folder.open(&file_name(block))?;
    let head = read_head(&*file, 0)?;
    read_record(&*file, 0, head.record_bytes(), block)
}

/// Writes a kept block. Its name becomes durable with the next sync of the folder.
pub(crate) fn write(folder: &dyn Directory, block: &SealedBlock) -> io::Result<()> {
    let number = block.number();
    let head = Head::for_block(number, Height(number.0), block.bytes());
    let head = head.ok_or_else(|| io::Error::other("the block is too large"))?;
    replace(
        folder,
        UNFINISHED,
        &file_name(number),
        &[&head.encode(), block.bytes()],
    )
}

/// Durably moves the pruning marker from `old` to `new`, after syncing the kept blocks.
pub(crate) fn mark(folder: &dyn Directory, old: BlockNumber, new: BlockNumber) -> io::Result<()> {
    folder.sync_dir()?;
    match folder.create(&mark_name(new)) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
        _ => folder.sync_dir()?,
    }
    clear(folder, &mark_name(old));
    Ok(())
}

/// Deletes the leftovers of a pruning that a crash interrupted. Files that cannot be deleted are never read.
pub(crate) fn finish_pruning(folder: &dyn Directory, listing: &Listing) -> io::Result<()> {
    if listing.first > BlockNumber::GENESIS {
        // The process that wrote the marker may have been killed before syncing it.
        folder.sync_dir()?;
    }
    listing.leftovers.iter().for_each(|name| clear(folder, name));
    Ok(())
}

/// Selects the blocks from `first - 1` to `end - 1` to keep when pruning up to `end`: each config block and its
/// predecessor, which verify the chain; blocks 0 and 1, which identify it; and the block that `end` links to.
pub(crate) fn to_keep<E>(
    first: BlockNumber,
    end: BlockNumber,
    mut last_config: impl FnMut(BlockNumber) -> Result<BlockNumber, E>,
) -> Result<BTreeSet<BlockNumber>, E> {
    let mut at = end.0.saturating_sub(1);
    let mut keep = BTreeSet::from([0, 1, at]);
    loop {
        let config = last_config(BlockNumber(at))?.0.min(at);
        at = config.saturating_sub(1);
        keep.extend([config, at]);
        if config <= first.0 {
            break;
        }
    }
    let range = first.0.saturating_sub(1)..end.0;
    Ok(keep.range(range).copied().map(BlockNumber).collect())
}
