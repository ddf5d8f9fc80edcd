//! A channel's blocks as rolling files of checksummed records.
//!
//! ```text
//! chains/<channel>/blocks-00000000000000000000.v1   blocks 0..n
//!                  blocks-0000000000000000<n>.v1    blocks n.., the active segment
//! ```
//!
//! A file's name contains its first block number and the record format version. The file contains only a sequence of
//! records (`record.rs`). A block is never split. A full file is synced before the next one is created, so every file
//! but the last is complete.
//!
//! `SegmentWriter` appends and syncs. At startup, `recover.rs` determines how far the files are intact, and `gap.rs`
//! handles blocks that are missing before that point.

pub(crate) mod anchor;
pub(crate) mod gap;
pub(crate) mod record;
pub(crate) mod recover;
pub(crate) mod search;
mod tail;

use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use protos::{BlockNumber, Height};

use crate::disk::{Directory, Entry, EntryKind, File, is_disk_full, is_shortage};
use crate::kept;
use record::Head;

const NAME_PREFIX: &str = "blocks-";
/// The file name suffix for the current record format.
const NAME_SUFFIX: &str = ".v1";
/// The prefix of Fabric's block files.
pub(crate) const FOREIGN_PREFIX: &str = "blockfile_";

/// The location of a block's record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordLocation {
    /// First block of the containing segment file.
    pub segment: BlockNumber,
    /// Byte offset of the record.
    pub offset: u64,
    /// Length of the record, head included, in bytes.
    pub len: u64,
}

impl RecordLocation {
    /// The offset after the record.
    pub(crate) fn end(&self) -> u64 {
        self.offset.saturating_add(self.len)
    }
}

/// The start of a block's record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RecordStart {
    pub(crate) number: BlockNumber,
    /// First block of the containing segment file.
    pub(crate) segment: BlockNumber,
    /// Byte offset in the file.
    pub(crate) offset: u64,
}

impl RecordStart {
    /// The start of the record at `location`.
    pub(crate) fn at(number: BlockNumber, location: &RecordLocation) -> Self {
        Self {
            number,
            segment: location.segment,
            offset: location.offset,
        }
    }

    /// The start of the first record in the segment file that begins with `first`.
    pub(crate) fn segment_start(first: BlockNumber) -> Self {
        Self {
            number: first,
            segment: first,
            offset: 0,
        }
    }

    /// The start of the next record, given this record's length in `bytes`.
    pub(crate) fn next(self, bytes: u64) -> Self {
        Self {
            number: self.number.next(),
            segment: self.segment,
            offset: self.offset.saturating_add(bytes),
        }
    }
}

/// The name of the segment file that begins with `first`.
pub(crate) fn file_name(first: BlockNumber) -> String {
    format!("{NAME_PREFIX}{:020}{NAME_SUFFIX}", first.0)
}

/// The type of a file in a channel's folder.
#[derive(Debug, PartialEq, Eq)]
enum FileKind {
    Segment(BlockNumber),
    /// The chain is pruned up to this block.
    Mark(BlockNumber),
    Kept(BlockNumber),
    OtherVersion,
    Foreign,
    Unknown,
}

fn classify(name: &str) -> FileKind {
    if name.starts_with(FOREIGN_PREFIX) {
        return FileKind::Foreign;
    }
    if let Some(number) = kept::parse_number(name) {
        return FileKind::Kept(number);
    }
    let Some((number, version)) = name
        .strip_prefix(NAME_PREFIX)
        .and_then(|rest| rest.split_once('.'))
    else {
        return FileKind::Unknown;
    };
    match number.parse() {
        Ok(first) if file_name(BlockNumber(first)) == name => FileKind::Segment(BlockNumber(first)),
        Ok(first) if kept::mark_name(BlockNumber(first)) == name => FileKind::Mark(BlockNumber(first)),
        Ok(_) if version.starts_with('v') => FileKind::OtherVersion,
        _ => FileKind::Unknown,
    }
}

/// An error that makes a channel's folder unusable. The folder was not modified.
#[derive(Debug, thiserror::Error)]
pub enum FolderFault {
    /// The folder contains Fabric's block files.
    #[error(
        "{file} is a Fabric block file; nothing was changed. Run `orderer ledger import --fabric` to copy \
         the channels into another directory"
    )]
    Foreign { file: PathBuf },
    /// The folder contains segment files of an unknown version.
    #[error("{file} has a format that this version does not support; nothing was changed")]
    OtherVersion { file: PathBuf },
    /// The folder cannot be read.
    #[error("cannot list {folder}: {source}")]
    Disk { folder: PathBuf, source: io::Error },
}

/// The files in a channel's folder.
#[derive(Debug, Default)]
pub(crate) struct Listing {
    /// The chain is pruned up to this block.
    pub(crate) first: BlockNumber,
    /// The first block of each segment file at or after `first`, in ascending order.
    pub(crate) segments: Vec<BlockNumber>,
    /// Individual blocks kept before `first`.
    pub(crate) kept: BTreeSet<BlockNumber>,
    /// Names of files left behind by an interrupted pruning.
    pub(crate) leftovers: Vec<String>,
}

pub(crate) fn list(folder: &dyn Directory) -> Result<Listing, FolderFault> {
    let entries = folder.list().map_err(|source| FolderFault::Disk {
        folder: folder.path(),
        source,
    })?;
    let files = || entries.iter().filter(|e| e.kind == EntryKind::File);
    let marks = files().filter_map(|entry| match classify(&entry.name) {
        FileKind::Mark(first) => Some(first),
        _ => None,
    });
    let mut listing = Listing {
        first: marks.max().unwrap_or_default(),
        ..Listing::default()
    };
    for entry in files() {
        let file = || folder.path().join(&entry.name);
        match classify(&entry.name) {
            FileKind::Segment(first) if first >= listing.first => listing.segments.push(first),
            FileKind::Kept(number) if number < listing.first => {
                listing.kept.insert(number);
            }
            FileKind::Mark(first) if first == listing.first => {}
            FileKind::Segment(_) | FileKind::Kept(_) | FileKind::Mark(_) => {
                listing.leftovers.push(entry.name.clone());
            }
            FileKind::Foreign => return Err(FolderFault::Foreign { file: file() }),
            FileKind::OtherVersion => return Err(FolderFault::OtherVersion { file: file() }),
            FileKind::Unknown => {}
        }
    }
    listing.segments.sort_unstable();
    Ok(listing)
}

/// Removes empty folders that have the names of segment files, and would prevent creating those files.
pub(crate) fn remove_folders(folder: &dyn Directory) {
    let entries = folder.list().unwrap_or_default();
    let is_conflicting = |entry: &&Entry| {
        entry.kind == EntryKind::Folder && matches!(classify(&entry.name), FileKind::Segment(_))
    };
    for entry in entries.iter().filter(is_conflicting) {
        let _ = folder.remove_folder(&entry.name);
    }
}

/// A failed write.
#[derive(Debug)]
pub(crate) struct WriteFault {
    pub(crate) file: PathBuf,
    pub(crate) source: io::Error,
    /// True if the cause is a shortage and the files are in their last known good state.
    pub(crate) cut_back: bool,
}

/// Appends to the active segment file.
#[derive(Debug)]
pub(crate) struct SegmentWriter {
    folder: Arc<dyn Directory>,
    segment_bytes_max: u64,
    active: Option<ActiveSegment>,
    /// The first block of the file before the active one, if this writer has filled that file.
    previous: Option<BlockNumber>,
    /// The number of the next block to append.
    next: BlockNumber,
    /// Every block below this height is durable.
    durable: Height,
}

#[derive(Debug)]
struct ActiveSegment {
    first: BlockNumber,
    file: Arc<dyn File>,
    end: u64,
    synced_end: u64,
}

impl ActiveSegment {
    fn new(first: BlockNumber, file: Arc<dyn File>, end: u64) -> Self {
        Self {
            first,
            file,
            end,
            synced_end: end,
        }
    }

    fn sync(&mut self) -> io::Result<()> {
        if self.synced_end != self.end {
            self.file.sync()?;
            self.synced_end = self.end;
        }
        Ok(())
    }

    /// Truncates the file to `end`, and verifies the new length.
    fn cut_back(&mut self, end: u64) -> io::Result<()> {
        self.file.truncate(end)?;
        if self.file.len()? != end {
            return Err(io::Error::other("the file was not truncated"));
        }
        self.end = end;
        Ok(())
    }
}

impl SegmentWriter {
    /// Resumes after recovery. `last` is the newest file and its valid length, all of which is durable.
    pub(crate) fn resume(
        folder: Arc<dyn Directory>,
        segment_bytes_max: u64,
        last: Option<(BlockNumber, Arc<dyn File>, u64)>,
        height: Height,
    ) -> Self {
        Self {
            folder,
            segment_bytes_max,
            active: last.map(|(first, file, end)| ActiveSegment::new(first, file, end)),
            previous: None,
            next: height.next_number(),
            durable: height,
        }
    }

    /// Returns the number of the next block to append.
    pub(crate) fn next(&self) -> BlockNumber {
        self.next
    }

    /// The height below which all blocks are durable. It can be ahead of the last [`sync`](Self::sync), because a full
    /// file is synced automatically.
    pub(crate) fn durable(&self) -> Height {
        self.durable
    }

    /// Writes the next block's record without syncing it.
    ///
    /// If the disk is full, the log is truncated and the caller may retry from [`next`](Self::next). That is this
    /// block, or an earlier one if syncing the previous file failed.
    pub(crate) fn append(&mut self, head: &Head, block: &[u8]) -> Result<RecordLocation, WriteFault> {
        if self
            .active
            .as_ref()
            .is_none_or(|a| a.end >= self.segment_bytes_max)
        {
            self.roll()?;
        }
        let Some(active) = self.active.as_mut() else {
            return Err(self.fault(io::Error::other("no segment file"), false));
        };
        let offset = active.end;
        if let Err(source) = active.file.write_at(offset, &[&head.encode(), block]) {
            let cut = is_disk_full(&source) && active.cut_back(offset).is_ok();
            return Err(self.fault(source, cut));
        }
        active.end += head.record_bytes();
        self.next = self.next.next();
        Ok(RecordLocation {
            segment: active.first,
            offset,
            len: head.record_bytes(),
        })
    }

    /// Makes everything appended durable.
    ///
    /// If the disk is full, everything appended since the last sync is truncated, because a failed sync leaves its
    /// state on disk unknown. [`next`](Self::next) then returns the new end of the log.
    pub(crate) fn sync(&mut self) -> Result<(), WriteFault> {
        let Some(active) = self.active.as_mut() else {
            return Ok(());
        };
        if let Err(source) = active.sync() {
            let cut = is_disk_full(&source) && active.cut_back(active.synced_end).is_ok();
            if cut {
                self.next = self.durable.next_number();
            }
            return Err(self.fault(source, cut));
        }
        self.durable = Height(self.next.0);
        Ok(())
    }

    /// Closes the active file, which must be synced. The next record starts a new file.
    pub(crate) fn end_file(&mut self) {
        self.active = None;
    }

    /// Syncs the active file and starts the next one. The new name is durable before any block is written to it.
    fn roll(&mut self) -> Result<(), WriteFault> {
        self.sync()?;
        let name = file_name(self.next);
        let created = self.create(&name).and_then(|file| {
            self.folder.sync_dir()?;
            Ok(file)
        });
        match created {
            Ok(file) => self.activate(file),
            // An empty file may be left, which the next attempt reuses.
            Err(source) => {
                return Err(WriteFault {
                    file: self.folder.path().join(name),
                    cut_back: is_shortage(&source),
                    source,
                });
            }
        }
        Ok(())
    }

    /// Only the two newest files stay cached, for readers that lag. The memory of older files is cheaper for the next
    /// writes than unused memory, which the host of a virtual machine must provide first.
    fn activate(&mut self, file: Arc<dyn File>) {
        let full = self.active.replace(ActiveSegment::new(self.next, file, 0));
        if let Some(older) = std::mem::replace(&mut self.previous, full.map(|full| full.first)) {
            self.folder.evict(&file_name(older));
        }
    }

    /// Creates a file, or reuses an empty one from an earlier attempt.
    fn create(&self, name: &str) -> io::Result<Arc<dyn File>> {
        match self.folder.create(name) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                let file = self.folder.open(name)?;
                if file.is_empty()? { Ok(file) } else { Err(error) }
            }
            other => other,
        }
    }

    /// Builds an error for the active file.
    fn fault(&self, source: io::Error, cut_back: bool) -> WriteFault {
        let first = self.active.as_ref().map_or(self.next, |active| active.first);
        WriteFault {
            file: self.folder.path().join(file_name(first)),
            source,
            cut_back,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_names_sort_numerically_and_are_classified() {
        assert_eq!(file_name(BlockNumber(42)), "blocks-00000000000000000042.v1");
        assert_eq!(
            classify("blocks-00000000000000000042.v1"),
            FileKind::Segment(BlockNumber(42))
        );
        assert_eq!(classify("blocks-00000000000000000042.v2"), FileKind::OtherVersion);
        assert_eq!(
            classify("blocks-00000000000000000042.v1-first"),
            FileKind::Mark(BlockNumber(42))
        );
        assert_eq!(
            classify("kept-00000000000000000042.v1"),
            FileKind::Kept(BlockNumber(42))
        );
        assert_eq!(classify("blockfile_000000"), FileKind::Foreign);
        for other in ["blocks-42.tmp", "notes.txt", "blocks-"] {
            assert_eq!(classify(other), FileKind::Unknown, "{other}");
        }
    }
}
