//! Encoding of records: the version byte, integers of fixed width, and bytes.

use bytes::Bytes;
use protos::block::Hash;

/// The only format so far.
const VERSION: u8 = 1;

/// The record is corrupt or has a newer version.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid record of {len} bytes: expected format version {VERSION}")]
pub struct InvalidRecord {
    len: usize,
}

/// Reads fields from the front of a record.
pub(super) struct Reader<'a> {
    pub(super) rest: &'a [u8],
    whole: usize,
}

impl<'a> Reader<'a> {
    pub(super) fn new(bytes: &'a [u8]) -> Result<Self, InvalidRecord> {
        let whole = bytes.len();
        match bytes.split_first() {
            Some((&VERSION, rest)) => Ok(Self { rest, whole }),
            _ => Err(InvalidRecord { len: whole }),
        }
    }

    pub(super) fn error(&self) -> InvalidRecord {
        InvalidRecord { len: self.whole }
    }

    pub(super) fn number(&mut self) -> Result<u64, InvalidRecord> {
        let (head, rest) = self.rest.split_first_chunk().ok_or_else(|| self.error())?;
        self.rest = rest;
        Ok(u64::from_le_bytes(*head))
    }

    pub(super) fn hash(&mut self) -> Result<Hash, InvalidRecord> {
        self.array()
    }

    pub(super) fn array<const LEN: usize>(&mut self) -> Result<[u8; LEN], InvalidRecord> {
        let (head, rest) = self.rest.split_first_chunk().ok_or_else(|| self.error())?;
        self.rest = rest;
        Ok(*head)
    }

    /// Returns the next `len` bytes as a slice of `record`, which must be the buffer that this reader was created from.
    pub(super) fn slice(&mut self, record: &Bytes, len: u64) -> Result<Bytes, InvalidRecord> {
        let len = usize::try_from(len).map_err(|_| self.error())?;
        let (head, rest) = self.rest.split_at_checked(len).ok_or_else(|| self.error())?;
        self.rest = rest;
        Ok(record.slice_ref(head))
    }

    /// Reads numbers until the end of the record.
    pub(super) fn numbers(&mut self) -> Result<Vec<u64>, InvalidRecord> {
        let (numbers, rest) = self.rest.as_chunks();
        if !rest.is_empty() {
            return Err(self.error());
        }
        self.rest = rest;
        Ok(numbers.iter().map(|number| u64::from_le_bytes(*number)).collect())
    }

    pub(super) fn end(&self) -> Result<(), InvalidRecord> {
        if self.rest.is_empty() {
            return Ok(());
        }
        Err(self.error())
    }
}

/// Starts a record with these numbers.
pub(super) fn record(numbers: impl IntoIterator<Item = u64>) -> Vec<u8> {
    let mut bytes = vec![VERSION];
    for number in numbers {
        bytes.extend_from_slice(&number.to_le_bytes());
    }
    bytes
}
