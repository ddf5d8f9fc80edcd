//! Reads all records in a channel's folder, for verification and export. Continues past corrupt records, and changes
//! nothing.
//!
//! Each record is either returned intact, as far as its own bytes can prove, or reported as damaged, in which case
//! reading resumes at the next head that a node would trust. The caller checks links, data hashes and signatures.

use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use protos::{BlockNumber, Height, SealedBlock};

use crate::disk::{Directory, File};
use crate::kept;
use crate::reader::ReadError;
use crate::segment::record::{Head, RecordFault};
use crate::segment::recover::{CorruptRecord, ReadFault, read_head, read_record};
use crate::segment::search::{RecordSearch, head_at, reaches_end};
use crate::segment::{self, FolderFault, RecordLocation, RecordStart, anchor, file_name};

/// An item found in a channel's folder.
#[derive(Debug)]
pub enum InspectedRecord {
    Block {
        block: SealedBlock,
        location: RecordLocation,
    },
    /// Bytes that are not a valid record.
    Damaged(DamagedPart),
    /// Blocks are missing before a segment file.
    Missing {
        /// The file after the gap.
        file: PathBuf,
        /// The first block that is missing.
        from: BlockNumber,
        /// The first block after the gap.
        to: BlockNumber,
    },
}

/// A part of a segment file that holds no readable record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DamagedPart {
    /// The expected block and the fault.
    pub corruption: CorruptRecord,
    /// Length of the corrupt part in bytes.
    pub bytes: u64,
    /// The block at which reading resumes. `None` at the end of the newest file.
    pub resumes_at: Option<BlockNumber>,
    /// Whether the part is in the newest file, where it may be an incomplete write: see [`Inspection::known_durable`].
    pub is_in_newest_file: bool,
}

/// The records in the segment files of one channel, in order.
#[derive(Debug)]
pub struct Inspection {
    folder: Arc<dyn Directory>,
    /// The first block of each segment file.
    segments: Vec<BlockNumber>,
    first: BlockNumber,
    kept: BTreeSet<BlockNumber>,
    entered: usize,
    current: Option<OpenSegment>,
    expected: BlockNumber,
    known_durable: Height,
}

#[derive(Clone, Debug)]
struct OpenSegment {
    segment: BlockNumber,
    file: Arc<dyn File>,
    offset: u64,
    len: u64,
}

impl Inspection {
    /// Opens the records in `folder`. Bytes appended to a file after it is opened are not read.
    pub fn open(folder: Arc<dyn Directory>) -> Result<Self, FolderFault> {
        let listing = segment::list(&*folder)?;
        Ok(Self {
            folder,
            segments: listing.segments,
            first: listing.first,
            kept: listing.kept,
            entered: 0,
            current: None,
            expected: listing.first,
            known_durable: Height::EMPTY,
        })
    }

    /// Returns the number of the first record's block, which is 0 unless the chain is pruned.
    pub fn first(&self) -> BlockNumber {
        self.first
    }

    /// Continues at the start of the file that contains block `number`, or of the nearest file. Returns the number of
    /// that file's first block.
    pub fn seek_file(&mut self, number: BlockNumber) -> BlockNumber {
        let later = self.segments.partition_point(|first| *first <= number);
        (self.entered, self.current) = (later.saturating_sub(1), None);
        self.expected = self.segments.get(self.entered).copied().unwrap_or(self.first);
        self.expected
    }

    pub(crate) fn folder(&self) -> &dyn Directory {
        &*self.folder
    }

    /// The individual blocks kept before the first record.
    pub fn kept(&self) -> &BTreeSet<BlockNumber> {
        &self.kept
    }

    /// Reads one of the [`kept`](Self::kept) blocks.
    pub fn read_kept(&self, number: BlockNumber) -> Result<SealedBlock, ReadError> {
        kept::read(&*self.folder, number)
    }

    /// Returns the total size of all segment files in bytes.
    pub fn bytes(&self) -> io::Result<u64> {
        let len = |first: &BlockNumber| self.folder.open(&file_name(*first))?.len();
        self.segments.iter().map(len).sum()
    }

    /// The height below which all blocks were durable, according to the records read so far. In the newest file, damage
    /// at or above this height may be an incomplete write. Damage below it is certainly corruption.
    pub fn known_durable(&self) -> Height {
        self.known_durable
    }

    /// Makes the blocks that were read durable, for use alongside a running node. Older files were synced before the
    /// newest one was started.
    pub fn sync(&self) -> io::Result<()> {
        match self.segments.last() {
            Some(newest) => self.folder.open(&file_name(*newest))?.sync(),
            None => Ok(()),
        }
    }

    /// The path of a segment file.
    pub fn file(&self, location: &RecordLocation) -> PathBuf {
        self.folder.path().join(file_name(location.segment))
    }

    fn step(&mut self) -> Result<Option<InspectedRecord>, ReadError> {
        loop {
            match self.current.take() {
                Some(current) if current.offset < current.len => return self.record(current).map(Some),
                _ => match self.segments.get(self.entered).copied() {
                    None => return Ok(None),
                    Some(first) => {
                        if let Some(found) = self.enter(first)? {
                            return Ok(Some(found));
                        }
                    }
                },
            }
        }
    }

    /// Opens the next file, and reports a gap or overlap at its start.
    fn enter(&mut self, first: BlockNumber) -> Result<Option<InspectedRecord>, ReadError> {
        let file = self.folder.path().join(file_name(first));
        if first > self.expected {
            let from = std::mem::replace(&mut self.expected, first);
            return Ok(Some(InspectedRecord::Missing {
                file,
                from,
                to: first,
            }));
        }
        self.entered += 1;
        let opened = self.folder.open(&file_name(first));
        let opened = opened.and_then(|file| Ok((file.len()?, file)));
        let (len, opened) = opened.map_err(|source| ReadError::Disk {
            block: first,
            file: file.clone(),
            source,
        })?;
        if first < self.expected {
            let corruption = CorruptRecord {
                file,
                offset: 0,
                block: self.expected,
                fault: RecordFault::WrongNumber { found: first },
            };
            return Ok(Some(self.damaged(corruption, len, None)));
        }
        self.current = Some(OpenSegment {
            segment: first,
            file: opened,
            offset: 0,
            len,
        });
        Ok(None)
    }

    fn record(&mut self, mut current: OpenSegment) -> Result<InspectedRecord, ReadError> {
        let fault = match current.read(self.expected) {
            Ok((block, location, durable)) => {
                self.known_durable = self.known_durable.max(durable);
                self.expected = self.expected.next();
                current.offset = location.end();
                self.current = Some(current);
                return Ok(InspectedRecord::Block { block, location });
            }
            Err(ReadFault::Disk(source)) => return Err(self.disk(&current, source)),
            Err(ReadFault::Record(fault)) => fault,
        };
        let corruption = CorruptRecord {
            file: self.folder.path().join(file_name(current.segment)),
            offset: current.offset,
            block: self.expected,
            fault,
        };
        if self.expected.0 >= self.known_durable.0 && fault != RecordFault::Short {
            // A short record may be a running node's write, which has finished by now.
            let proven = self.search(&current).durable_height(current.start(self.expected));
            self.known_durable = self.known_durable.max(proven);
        }
        let next = self.next_head(&current);
        let end = next.map_or(current.len, |(offset, _)| offset);
        let bytes = end - current.offset;
        if let Some((offset, head)) = next {
            self.known_durable = self.known_durable.max(head.durable);
            self.expected = head.number;
            current.offset = offset;
            self.current = Some(current);
        } else if self.may_hide_durable_blocks(&current) {
            self.known_durable = self.known_durable.max(Height::of_tip(self.expected));
        }
        let in_file = next.map(|(_, head)| head.number);
        let resumes_at = in_file.or_else(|| self.skip_to_next_file());
        Ok(self.damaged(corruption, bytes, resumes_at))
    }

    /// Without an anchor, a destroyed sector looks like a torn write. An export must not end there as if it were complete.
    fn may_hide_durable_blocks(&self, current: &OpenSegment) -> bool {
        !anchor::exists(&*self.folder)
            && !reaches_end(&*current.file, current.start(self.expected), current.len)
    }

    fn search<'a>(&'a self, current: &'a OpenSegment) -> RecordSearch<'a> {
        RecordSearch {
            folder: &*self.folder,
            file: &*current.file,
        }
    }

    /// Finds the next intact head after an unreadable record.
    fn next_head(&self, current: &OpenSegment) -> Option<(u64, Head)> {
        let file = &*current.file;
        let next_file = self
            .segments
            .get(self.entered)
            .copied()
            .map(RecordStart::segment_start);
        let next = self
            .search(current)
            .resume_after(current.start(self.expected), next_file)?;
        let head = head_at(file, next).ok()?;
        (next.offset < current.len).then_some((next.offset, head))
    }

    /// An unreadable region at the end of a file extends to the first block of the next file.
    fn skip_to_next_file(&mut self) -> Option<BlockNumber> {
        let first = self.segments.get(self.entered).copied();
        let first = first.filter(|first| *first > self.expected)?;
        self.expected = first;
        Some(first)
    }

    fn damaged(
        &self,
        corruption: CorruptRecord,
        bytes: u64,
        resumes_at: Option<BlockNumber>,
    ) -> InspectedRecord {
        InspectedRecord::Damaged(DamagedPart {
            corruption,
            bytes,
            resumes_at,
            is_in_newest_file: self.entered == self.segments.len(),
        })
    }

    fn disk(&self, current: &OpenSegment, source: io::Error) -> ReadError {
        ReadError::Disk {
            block: self.expected,
            file: self.folder.path().join(file_name(current.segment)),
            source,
        }
    }
}

impl Iterator for Inspection {
    type Item = Result<InspectedRecord, ReadError>;

    /// Iteration ends after an error.
    fn next(&mut self) -> Option<Self::Item> {
        let found = self.step();
        if found.is_err() {
            self.entered = self.segments.len();
            self.current = None;
        }
        found.transpose()
    }
}

impl OpenSegment {
    fn start(&self, number: BlockNumber) -> RecordStart {
        RecordStart {
            number,
            segment: self.segment,
            offset: self.offset,
        }
    }

    fn read(&self, due: BlockNumber) -> Result<(SealedBlock, RecordLocation, Height), ReadFault> {
        let head = read_head(&*self.file, self.offset)?;
        let location = RecordLocation {
            segment: self.segment,
            offset: self.offset,
            len: head.record_bytes(),
        };
        if location.end() > self.len {
            return Err(RecordFault::Short.into());
        }
        let block = read_record(&*self.file, location.offset, location.len, due)?;
        Ok((block, location, head.durable))
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::disk::SimDisk;
    use crate::segment::SegmentWriter;
    use crate::store::tests::chain;

    const FILE: &str = "blocks-00000000000000000000.v1";

    /// Writes ten blocks into files of two records each, syncing after every block.
    fn disk(segment_bytes_max: u64) -> SimDisk {
        let disk = SimDisk::new(1);
        let mut writer = SegmentWriter::resume(disk.root(), segment_bytes_max, None, Height::EMPTY);
        for block in chain(10) {
            let head = Head::for_block(block.number(), writer.durable(), block.bytes()).unwrap();
            writer.append(&head, block.bytes()).unwrap();
            writer.sync().unwrap();
        }
        disk
    }

    /// Returns the blocks that were read, and descriptions of all other findings.
    fn inspect(disk: &SimDisk) -> (Vec<u64>, Vec<String>) {
        let (mut blocks, mut others) = (Vec::new(), Vec::new());
        for found in Inspection::open(disk.root()).unwrap() {
            match found.unwrap() {
                InspectedRecord::Block { block, .. } => blocks.push(block.number().0),
                InspectedRecord::Damaged(part) => others.push(format!(
                    "{} continues with {:?}",
                    part.corruption,
                    part.resumes_at.map(|number| number.0)
                )),
                InspectedRecord::Missing { from, to, .. } => others.push(format!("missing {from} to {to}")),
            }
        }
        (blocks, others)
    }

    #[test]
    fn an_intact_folder_is_read_to_its_end() {
        for segment_bytes_max in [1, 600, 1 << 20] {
            let (blocks, others) = inspect(&disk(segment_bytes_max));
            assert_eq!(blocks, (0..10).collect::<Vec<_>>());
            assert!(others.is_empty(), "{others:?}");
        }
    }

    #[test]
    fn flipped_bit_damages_exactly_one_block() {
        let len = disk(1 << 20).root().open(FILE).unwrap().len().unwrap();
        for offset in 0..len {
            let disk = disk(1 << 20);
            disk.flip_bit(&Path::new("/sim").join(FILE), offset, 3).unwrap();
            let (blocks, others) = inspect(&disk);
            assert_eq!(blocks.len(), 9, "byte {offset}");
            assert_eq!(others.len(), 1, "byte {offset}");
        }
    }

    #[test]
    fn a_missing_file_is_named_with_its_blocks() {
        let disk = disk(1);
        disk.root().remove_file(&file_name(BlockNumber(4))).unwrap();
        disk.root().remove_file(&file_name(BlockNumber(5))).unwrap();
        let (blocks, others) = inspect(&disk);
        assert_eq!(blocks, [0, 1, 2, 3, 6, 7, 8, 9]);
        assert_eq!(others, ["missing 4 to 6"]);
    }

    #[test]
    fn truncated_file_is_damage_unless_tail_was_not_durable() {
        let disk = disk(1 << 20);
        let file = disk.root().open(FILE).unwrap();
        file.truncate(file.len().unwrap() - 1).unwrap();
        let mut inspection = Inspection::open(disk.root()).unwrap();
        let parts: Vec<_> = inspection
            .by_ref()
            .filter_map(|found| match found.unwrap() {
                InspectedRecord::Damaged(part) => Some(part),
                _ => None,
            })
            .collect();
        assert_eq!(parts.len(), 1);
        assert!(parts[0].is_in_newest_file && parts[0].resumes_at.is_none());
        assert_eq!(
            (parts[0].corruption.block.0, inspection.known_durable().0),
            (9, 8)
        );
    }

    #[test]
    fn destroyed_sector_in_a_ledger_without_anchor_is_corruption() {
        let disk = disk(1 << 20);
        let file = disk.root().open(FILE).unwrap();
        file.write_at(512, &[&[0; 512]]).unwrap();
        let mut inspection = Inspection::open(disk.root()).unwrap();
        let Some(Ok(InspectedRecord::Damaged(part))) = inspection.by_ref().last() else {
            panic!("the records after the sector are unreachable");
        };
        assert!(part.corruption.block.0 < inspection.known_durable().0);
    }

    #[test]
    fn file_that_begins_too_early_is_corrupt() {
        let disk = disk(1);
        let folder = disk.root();
        let bytes = {
            let file = folder.open(&file_name(BlockNumber(3))).unwrap();
            let mut bytes = vec![0; usize::try_from(file.len().unwrap()).unwrap()];
            file.read_at(0, &mut bytes).unwrap();
            bytes
        };
        // The first file has two records, and the second record also has a separate file.
        let file = folder.open(&file_name(BlockNumber(2))).unwrap();
        file.write_at(file.len().unwrap(), &[&bytes]).unwrap();
        let (blocks, others) = inspect(&disk);
        assert_eq!(blocks, (0..10).collect::<Vec<_>>());
        assert_eq!(others.len(), 1);
        assert!(
            others[0].contains("the record contains block 3 instead"),
            "{others:?}"
        );
    }
}
