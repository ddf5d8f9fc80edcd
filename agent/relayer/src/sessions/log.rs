//! An append-only file of records.
//!
//! ```text
//! mark 4 | length 4 | CRC-32C of length and content 4 | content
//! ```
//!
//! An incomplete last record, left by a crash, is truncated when the file is opened. A corrupt record is skipped by
//! scanning for the next mark. A buyer chooses parts of the content, so a record that would contain the mark is stored
//! with escaped content and the highest bit of the length set. The scan then cannot find a record inside another.

use std::borrow::Cow;
use std::fs::{File, OpenOptions};
use std::io::{self, Read as _};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

const MARK: [u8; 4] = [0xb7, 0x1e, 0x5a, 0xd3];
const HEAD_BYTES: usize = 12;
/// Maximum content size. A leaf is at most 2 KiB (`docs/spec/services.md` §1.5).
pub(super) const CONTENT_BYTES_MAX: usize = 4 << 10;
/// Flag in the length field of a record with escaped content.
const ESCAPED: u32 = 1 << 31;
/// Starts escaped content, and follows each occurrence of the mark's first three bytes in it. As the first byte, it
/// prevents a checksum that equals the mark from starting a valid header.
const ESCAPE: u8 = 0xff;
/// Maximum size of the content as it is stored.
const STORED_BYTES_MAX: usize = 2 * CONTENT_BYTES_MAX;
const READ_BYTES: usize = 1 << 20;

/// An open file of records.
pub(super) struct Log {
    file: File,
    path: PathBuf,
    /// Offset of the next record.
    end: u64,
    /// Buffered records that are not written yet.
    waiting: Vec<u8>,
}

impl Log {
    /// Opens or creates the file and makes its directory entry durable. Calls `each` with the position and content of
    /// every record.
    pub(super) fn open(path: &Path, each: impl FnMut(u64, &[u8])) -> io::Result<Self> {
        let mut log = Self::open_unread(path)?;
        log.end = read(&mut log.file, path, each)?;
        let length = log.file.metadata()?.len();
        if length > log.end {
            let cut = length - log.end;
            tracing::warn!(
                "{}: truncating an incomplete trailing record ({cut} bytes) left by a crash",
                path.display()
            );
            log.file.set_len(log.end)?;
        }
        Ok(log)
    }

    /// Opens a file that is no longer written to, without reading it.
    pub(super) fn open_unread(path: &Path) -> io::Result<Self> {
        let is_new = !path.try_exists()?;
        let mut options = OpenOptions::new();
        let file = options
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .open(path)?;
        if is_new {
            sdk::atomic_file::sync_parent(path)?;
        }
        Ok(Self {
            end: file.metadata()?.len(),
            file,
            path: path.to_owned(),
            waiting: Vec::new(),
        })
    }

    /// Adds a record, which is written and durable after the next [`sync`](Self::sync).
    pub(super) fn append(&mut self, parts: &[&[u8]]) -> io::Result<()> {
        let length: usize = parts.iter().map(|part| part.len()).sum();
        if length > CONTENT_BYTES_MAX {
            return Err(io::Error::other(format!(
                "a record of {length} bytes exceeds the limit of {CONTENT_BYTES_MAX} bytes"
            )));
        }
        let start = self.waiting.len();
        self.push(parts, 0);
        let mut after_start = self.waiting[start + 1..].windows(MARK.len());
        if after_start.any(|bytes| bytes == MARK) {
            self.waiting.truncate(start);
            self.push(&[&escape(&parts.concat())], ESCAPED);
        }
        Ok(())
    }

    fn push(&mut self, parts: &[&[u8]], flags: u32) {
        let length: usize = parts.iter().map(|part| part.len()).sum();
        let length = (u32::try_from(length).unwrap_or(u32::MAX) | flags).to_be_bytes();
        let checksum = parts.iter().fold(crc32c::crc32c(&length), |checksum, part| {
            crc32c::crc32c_append(checksum, part)
        });
        for part in [&MARK[..], &length, &checksum.to_be_bytes()].iter().chain(parts) {
            self.waiting.extend_from_slice(part);
        }
    }

    /// Writes and syncs the buffered records. Safe to retry after an error.
    pub(super) fn sync(&mut self) -> io::Result<()> {
        if self.waiting.is_empty() {
            return Ok(());
        }
        self.file.write_all_at(&self.waiting, self.end)?;
        self.file.sync_data()?;
        self.end += self.waiting.len() as u64;
        self.waiting.clear();
        Ok(())
    }

    /// Passes the position and the content of all written records to `each`.
    pub(super) fn read(&self, each: impl FnMut(u64, &[u8])) -> io::Result<()> {
        let mut file = File::open(&self.path)?;
        read(&mut file, &self.path, each)?;
        Ok(())
    }

    /// Returns the content of the record at a position.
    pub(super) fn read_at(&self, file_offset: u64) -> io::Result<Vec<u8>> {
        let mut record = vec![0; HEAD_BYTES];
        self.file.read_exact_at(&mut record, file_offset)?;
        let (length, _) = parse_length(&record).ok_or_else(corrupt)?;
        record.resize(HEAD_BYTES + length, 0);
        let (_, content) = record.split_at_mut(HEAD_BYTES);
        self.file
            .read_exact_at(content, file_offset + HEAD_BYTES as u64)?;
        let (content, _) = parse_record(&record).ok_or_else(corrupt)?;
        Ok(content.into_owned())
    }
}

fn corrupt() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "a record is corrupt")
}

/// Returns the stored length of the content and whether it is escaped, if the header is valid.
fn parse_length(head: &[u8]) -> Option<(usize, bool)> {
    let field = u32::from_be_bytes(*head.strip_prefix(&MARK)?.first_chunk()?);
    let length = usize::try_from(field & !ESCAPED).ok()?;
    (length <= STORED_BYTES_MAX).then_some((length, field & ESCAPED != 0))
}

/// Returns the content and total size of the record at the start of `bytes`, if it is complete and valid.
fn parse_record(bytes: &[u8]) -> Option<(Cow<'_, [u8]>, usize)> {
    let (length, is_escaped) = parse_length(bytes)?;
    let checksum = bytes.get(8..HEAD_BYTES)?;
    let stored = bytes.get(HEAD_BYTES..HEAD_BYTES + length)?;
    if crc32c::crc32c_append(crc32c::crc32c(&bytes[4..8]), stored).to_be_bytes() != checksum {
        return None;
    }
    let content = if is_escaped {
        Cow::Owned(unescape(stored))
    } else {
        Cow::Borrowed(stored)
    };
    Some((content, HEAD_BYTES + length))
}

fn escape(content: &[u8]) -> Vec<u8> {
    let mut stored = vec![ESCAPE];
    for byte in content {
        stored.push(*byte);
        if stored.ends_with(&MARK[..3]) {
            stored.push(ESCAPE);
        }
    }
    stored
}

fn unescape(stored: &[u8]) -> Vec<u8> {
    let kept = (1..stored.len()).filter(|at| !stored[..*at].ends_with(&MARK[..3]));
    kept.map(|at| stored[at]).collect()
}

/// Reads a file from the start. Returns the end of its last valid record.
fn read(file: &mut File, path: &Path, mut each: impl FnMut(u64, &[u8])) -> io::Result<u64> {
    // `buffer[at..]` starts at file offset `file_offset`.
    let mut buffer = Vec::new();
    let mut at = 0;
    let mut file_offset = 0u64;
    let mut end = 0u64;
    loop {
        fill(file, &mut buffer, &mut at)?;
        let rest = &buffer[at..];
        if rest.is_empty() {
            return Ok(end);
        }
        let step = if let Some((content, size)) = parse_record(rest) {
            if file_offset > end {
                let lost = file_offset - end;
                tracing::error!(
                    "{}: skipping {lost} corrupt bytes at offset {end}; check the disk",
                    path.display()
                );
            }
            each(file_offset, &content);
            end = file_offset + size as u64;
            size
        } else {
            let next = rest[1..].iter().position(|byte| *byte == MARK[0]);
            next.map_or(rest.len(), |next| next + 1)
        };
        at += step;
        file_offset += step as u64;
    }
}

/// Fills the buffer until it holds a maximum-size record after `at`, or the rest of the file.
fn fill(file: &mut File, buffer: &mut Vec<u8>, at: &mut usize) -> io::Result<()> {
    while buffer.len() - *at < HEAD_BYTES + STORED_BYTES_MAX {
        buffer.drain(..*at);
        *at = 0;
        let before = buffer.len();
        file.by_ref().take(READ_BYTES as u64).read_to_end(buffer)?;
        if buffer.len() == before {
            break;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn contents(path: &Path) -> Vec<Vec<u8>> {
        let mut contents = Vec::new();
        let log = Log::open(path, |_, content| contents.push(content.to_vec())).unwrap();
        let mut again = Vec::new();
        log.read(|_, content| again.push(content.to_vec())).unwrap();
        assert_eq!(contents, again);
        contents
    }

    /// Writes records of 0 to `count - 1` bytes.
    fn written(path: &Path, count: u8) -> Vec<u8> {
        let mut log = Log::open(path, |_, _| panic!("a new log has no records")).unwrap();
        for number in 0..count {
            let content = vec![number; usize::from(number)];
            log.append(&[
                &content[..usize::from(number / 2)],
                &content[usize::from(number / 2)..],
            ])
            .unwrap();
            log.sync().unwrap();
        }
        fs::read(path).unwrap()
    }

    #[test]
    fn truncation_loses_only_the_incomplete_record() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("log");
        let bytes = written(&path, 6);
        let ends: Vec<usize> = (0..6)
            .scan(0, |end, length| {
                *end += HEAD_BYTES + length;
                Some(*end)
            })
            .collect();
        for cut in 0..=bytes.len() {
            // A crash may also leave a file of the right length with a zeroed tail.
            for filled in [cut, bytes.len()] {
                let mut left = bytes[..cut].to_vec();
                left.resize(filled, 0);
                fs::write(&path, left).unwrap();
                let whole = ends.iter().filter(|end| **end <= cut).count();
                assert_eq!(contents(&path).len(), whole, "{cut} of {filled}");
                let mut log = Log::open(&path, |_, _| {}).unwrap();
                log.append(&[b"next"]).unwrap();
                log.sync().unwrap();
                drop(log);
                assert_eq!(contents(&path).last().unwrap(), b"next", "{cut} of {filled}");
            }
        }
    }

    #[test]
    fn content_that_imitates_records_is_stored_and_never_mistaken_for_them() {
        let folder = tempfile::tempdir().unwrap();
        let inner = written(&folder.path().join("inner"), 3);
        let path = folder.path().join("log");
        let mut log = Log::open(&path, |_, _| {}).unwrap();
        log.append(&[b"before", &inner, b"after"]).unwrap();
        log.sync().unwrap();
        let content = [b"before", &inner[..], b"after"].concat();
        assert_eq!(log.read_at(0).unwrap(), content);
        assert_eq!(contents(&path), [content]);
        let bytes = fs::read(&path).unwrap();
        assert_eq!(hex::encode(&bytes[..8]), "b71e5ad380000036");
        assert!(bytes[HEAD_BYTES..].starts_with(b"\xffbefore\xb7\x1e\x5a\xff\xd3"));
        for cut in 0..bytes.len() {
            fs::write(&path, &bytes[..cut]).unwrap();
            assert_eq!(contents(&path).len(), 0, "{cut}");
        }
    }

    #[test]
    fn largest_content_can_consist_of_marks() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("log");
        let mut log = Log::open(&path, |_, _| {}).unwrap();
        let content = MARK.repeat(CONTENT_BYTES_MAX / MARK.len());
        for _ in 0..300 {
            log.append(&[&content]).unwrap();
        }
        log.sync().unwrap();
        assert_eq!(contents(&path), vec![content; 300]);
    }

    #[test]
    fn corrupt_byte_loses_one_record() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("log");
        let bytes = written(&path, 5);
        for file_offset in 0..bytes.len() {
            let mut damaged = bytes.clone();
            damaged[file_offset] ^= 0x55;
            fs::write(&path, damaged).unwrap();
            assert_eq!(contents(&path).len(), 4, "{file_offset}");
        }
    }

    #[test]
    fn records_are_readable_by_position_across_read_buffers() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("log");
        let mut log = Log::open(&path, |_, _| {}).unwrap();
        let content = |number: u32| [&number.to_be_bytes()[..], &[7; 3000]].concat();
        for number in 0..1000 {
            log.append(&[&content(number)]).unwrap();
        }
        assert!(log.append(&[&[0; CONTENT_BYTES_MAX + 1]]).is_err());
        log.sync().unwrap();
        let mut positions = Vec::new();
        log.read(|file_offset, _| positions.push(file_offset)).unwrap();
        assert_eq!(positions.len(), 1000);
        for (number, file_offset) in (0..).zip(positions) {
            assert_eq!(log.read_at(file_offset).unwrap(), content(number));
            assert!(log.read_at(file_offset + 1).is_err());
        }
    }
}
