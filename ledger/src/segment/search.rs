//! Finds a record by scanning from an earlier one in the same file, skipping unreadable records.

use std::io;

use protos::BlockNumber;

use super::RecordStart;
use super::record::{HEAD_BYTES, Head, RecordFault};
use super::recover::{ReadFault, read_head};
use crate::disk::File;

/// The initial window size for searching a corrupt file. It is small because a file can have many short corrupt
/// regions.
const SEARCH_BYTES_MIN: usize = 4 << 10;
/// The window doubles up to this size.
const SEARCH_BYTES_MAX: usize = 1 << 20;

/// Where reading stopped, and why.
pub(crate) type SearchFault = (RecordStart, ReadFault);

/// Scans record heads from `start` to block `number`.
pub(crate) fn find_record(
    file: &dyn File,
    mut start: RecordStart,
    number: BlockNumber,
) -> Result<(RecordStart, Head), SearchFault> {
    loop {
        let fault = match read_head(file, start.offset) {
            Ok(head) if head.number != start.number => RecordFault::WrongNumber { found: head.number }.into(),
            Ok(head) if start.number == number => return Ok((start, head)),
            Ok(head) => {
                start = start.next(head.record_bytes());
                continue;
            }
            Err(fault) => fault,
        };
        start = next_intact(file, start, number).ok_or((start, fault))?;
    }
}

/// Returns the next intact record, unless it is after block `number`.
fn next_intact(file: &dyn File, start: RecordStart, number: BlockNumber) -> Option<RecordStart> {
    if start.number == number {
        return None;
    }
    let (offset, head) = next_head(file, start.offset, file.len().ok()?, start.number).ok()??;
    (head.number <= number).then_some(RecordStart {
        number: head.number,
        offset,
        ..start
    })
}

/// Returns the offset at which to search for the next record when block `due` at offset `at` is unreadable. If the head
/// is intact, its whole record is skipped, because clients control a block's content and could embed bytes that look
/// like records.
pub(crate) fn search_start(file: &dyn File, at: u64, due: BlockNumber) -> u64 {
    match read_head(file, at) {
        Ok(head) if head.number == due => at.saturating_add(head.record_bytes()),
        _ => at.saturating_add(1),
    }
}

/// Searches a file of `len` bytes for the next intact head of a block after `due`. The unreadable record of block `due`
/// is at offset `at`.
pub(crate) fn next_head(
    file: &dyn File,
    at: u64,
    len: u64,
    due: BlockNumber,
) -> io::Result<Option<(u64, Head)>> {
    let mut from = search_start(file, at, due);
    let mut window = vec![0; SEARCH_BYTES_MIN];
    while from.saturating_add(HEAD_BYTES as u64) <= len {
        let count = file.read_at(from, &mut window)?;
        let heads = window[..count].windows(HEAD_BYTES).enumerate();
        let mut heads =
            heads.filter_map(|(skipped, bytes)| Some((from + skipped as u64, Head::decode(bytes).ok()?)));
        let is_plausible = |offset: u64, head: &Head| {
            let records_max = (offset - at) / HEAD_BYTES as u64 + 1;
            head.number > due
                && head.number.0 <= due.0.saturating_add(records_max)
                && head.durable.0 <= head.number.0
                && offset.saturating_add(head.record_bytes()) <= len
        };
        if let Some(found) = heads.find(|(offset, head)| is_plausible(*offset, head)) {
            return Ok(Some(found));
        }
        // Overlap the windows, since a head may span their boundary.
        from += (count.max(HEAD_BYTES) - HEAD_BYTES + 1) as u64;
        window.resize((2 * window.len()).min(SEARCH_BYTES_MAX), 0);
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use protos::Height;

    use super::*;
    use crate::disk::SimDisk;

    /// A file that counts the bytes that are read from it.
    #[derive(Debug)]
    struct CountingFile(Arc<dyn File>, AtomicUsize);

    impl File for CountingFile {
        fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
            let count = self.0.read_at(offset, buffer)?;
            self.1.fetch_add(count, Ordering::Relaxed);
            Ok(count)
        }

        fn write_at(&self, offset: u64, parts: &[&[u8]]) -> io::Result<()> {
            self.0.write_at(offset, parts)
        }

        fn sync(&self) -> io::Result<()> {
            self.0.sync()
        }

        fn truncate(&self, len: u64) -> io::Result<()> {
            self.0.truncate(len)
        }

        fn len(&self) -> io::Result<u64> {
            self.0.len()
        }
    }

    #[test]
    fn search_reads_in_proportion_to_the_corrupt_region() {
        let head = Head::for_block(BlockNumber(1), Height(1), &[]).unwrap();
        // Includes every position at which the head spans the end of the first window.
        for corrupt in (4_060..4_100).chain([30, 50_000]) {
            let file = SimDisk::new(1).root().create("segment").unwrap();
            file.write_at(0, &[&vec![0; corrupt], &head.encode(), &vec![0; 200_000]])
                .unwrap();
            let file = CountingFile(file, AtomicUsize::new(0));
            let found = next_head(&file, 0, file.len().unwrap(), BlockNumber(0)).unwrap();
            assert_eq!(found, Some((corrupt as u64, head)));
            let read = file.1.into_inner();
            assert!(read <= 2 * corrupt + 5_000, "read {read} bytes to skip {corrupt}");
        }
    }
}
