//! Uses the index to determine where recovery starts.

use std::io;

use protos::{BlockNumber, ChannelId, Height};

use crate::disk::Directory;
use crate::index::{Index, forget_removed};
use crate::kept;
use crate::segment::recover::{ScanPosition, read_record};
use crate::segment::{Listing, RecordLocation, RecordStart, file_name};

pub(super) struct RecoveryStart {
    /// The position at which the scan starts.
    pub(super) from: ScanPosition,
    /// The newest indexed record. All blocks up to it were durable at some point.
    pub(super) indexed_tip: Option<RecordStart>,
}

impl RecoveryStart {
    pub(super) fn from_index(
        channel: &ChannelId,
        folder: &dyn Directory,
        index: &dyn Index,
        listing: &Listing,
    ) -> io::Result<Self> {
        let newest = index.nearest(channel, BlockNumber(u64::MAX));
        let may_have_entries = !matches!(newest, Ok(None));
        let indexed_tip = newest
            .ok()
            .flatten()
            .map(|(number, location)| RecordStart::at(number, &location));
        let known_durable = indexed_tip.map_or(Height::EMPTY, |tip| Height::of_tip(tip.number));
        let chain_start = |indexed_tip| {
            let before = listing.first.0.checked_sub(1).map(BlockNumber);
            let before = before.and_then(|number| kept::read(folder, number).ok());
            Self {
                from: ScanPosition::chain_start(listing.first, before.map(|block| *block.hash())),
                indexed_tip,
            }
        };
        if listing.segments.is_empty() {
            // The folder is new, or was emptied on purpose.
            if may_have_entries {
                forget_removed(index, channel)?;
            }
            return Ok(chain_start(None));
        }
        if let Some(from) = position_from_index(channel, folder, index, listing, known_durable) {
            return Ok(Self { from, indexed_tip });
        }
        // The index still shows which blocks were durable. The scan overwrites the entries of intact blocks. Those of
        // unreadable blocks remain until a repair, which is safe because readers verify each record.
        Ok(chain_start(indexed_tip))
    }
}

/// Returns the position at which to resume the scan, if the index matches the files: its last block and the end of each
/// earlier file must be present.
fn position_from_index(
    channel: &ChannelId,
    folder: &dyn Directory,
    index: &dyn Index,
    listing: &Listing,
    known_durable: Height,
) -> Option<ScanPosition> {
    let segments = &listing.segments;
    let tip = known_durable.tip().filter(|tip| *tip >= listing.first)?;
    let location = location_of(channel, index, tip)?;
    let file = folder.open(&file_name(location.segment)).ok()?;
    let block = read_record(&*file, location.offset, location.len, tip).ok()?;
    let indexed = segments.iter().filter(|first| **first <= tip);
    let fits = indexed.zip(&segments[1..]).all(|(first, next)| {
        let last = next.0.checked_sub(1).map(BlockNumber);
        next.0 > known_durable.0 || last.is_some_and(|last| ends_with(channel, folder, index, *first, last))
    });
    (fits && segments.first() == Some(&listing.first)).then(|| ScanPosition::after(&block, &location))
}

/// Returns true if the file that begins with block `first` ends with the record of block `last`.
fn ends_with(
    channel: &ChannelId,
    folder: &dyn Directory,
    index: &dyn Index,
    first: BlockNumber,
    last: BlockNumber,
) -> bool {
    let Some(location) = location_of(channel, index, last) else {
        return false;
    };
    let len = folder.open(&file_name(first)).and_then(|file| file.len());
    location.segment == first && len.is_ok_and(|len| len == location.end())
}

/// Returns the index entry of a block that must have one: the newest block, or the last block of a file.
fn location_of(channel: &ChannelId, index: &dyn Index, number: BlockNumber) -> Option<RecordLocation> {
    let (found, location) = index.nearest(channel, number).ok()??;
    (found == number).then_some(location)
}
