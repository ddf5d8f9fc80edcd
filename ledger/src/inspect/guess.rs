//! Searches for bytes that look like a record head.
//!
//! The result may be part of an envelope. It only serves to report the extent of a corruption to an operator, through
//! tools that verify each block's signatures. A node never uses it.

use std::io;

use protos::BlockNumber;

use crate::disk::File;
use crate::segment::record::{HEAD_BYTES, Head};

/// The initial window size for searching a corrupt file. It is small because a file can have many short corrupt
/// regions.
const SEARCH_BYTES_MIN: usize = 4 << 10;
/// The window doubles up to this size.
const SEARCH_BYTES_MAX: usize = 1 << 20;

/// Searches a file of `len` bytes for the next intact head of a block after `due`. The unreadable record of block `due`
/// is at offset `at`.
pub(super) fn guess_next_head(
    file: &dyn File,
    at: u64,
    len: u64,
    due: BlockNumber,
) -> io::Result<Option<(u64, Head)>> {
    let mut from = at.saturating_add(1);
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
            let found = guess_next_head(&file, 0, file.len().unwrap(), BlockNumber(0)).unwrap();
            assert_eq!(found, Some((corrupt as u64, head)));
            let read = file.1.into_inner();
            assert!(read <= 2 * corrupt + 5_000, "read {read} bytes to skip {corrupt}");
        }
    }
}
