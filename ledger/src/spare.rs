//! Stores a spare copy of the newest config block in a separate file, because a channel cannot be opened without that
//! block.
//!
//! The file contains one record in the segment format. It is not synced, because readers verify it and normally have
//! the original.

use std::io;
use std::sync::Arc;

use protos::{BlockNumber, Height, SealedBlock};

use crate::disk::{Directory, File, clear};
use crate::segment::record::Head;
use crate::segment::recover::{read_head, read_record};

const NAME: &str = "config.copy";
/// The temporary name while the file is written.
const UNFINISHED: &str = "config.tmp";

/// Reads the copy, if it is intact.
pub(crate) fn read(folder: &dyn Directory) -> Option<SealedBlock> {
    let (file, head) = open(folder)?;
    read_record(&*file, 0, head.record_bytes(), head.number).ok()
}

/// Reads the copy, if it is block `number`.
pub(crate) fn read_block(folder: &dyn Directory, number: BlockNumber) -> Option<SealedBlock> {
    let exists = open(folder).is_some_and(|(_, head)| head.number == number);
    exists.then(|| read(folder))?
}

/// Replaces the previous copy.
pub(crate) fn write(folder: &dyn Directory, block: &SealedBlock) -> io::Result<()> {
    let number = block.number();
    let head = Head::for_block(number, Height(number.0), block.bytes());
    let head = head.ok_or_else(|| io::Error::other("the block is too large"))?;
    clear(folder, UNFINISHED);
    let file = folder.create(UNFINISHED)?;
    file.write_at(0, &[&head.encode(), block.bytes()])?;
    folder.rename(UNFINISHED, NAME).or_else(|_| {
        clear(folder, NAME);
        folder.rename(UNFINISHED, NAME)
    })
}

fn open(folder: &dyn Directory) -> Option<(Arc<dyn File>, Head)> {
    let file = folder.open(NAME).ok()?;
    let head = read_head(&*file, 0).ok()?;
    Some((file, head))
}
