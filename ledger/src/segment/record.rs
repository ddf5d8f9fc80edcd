//! The record format, which stores one block in a segment file. This is the only module in the crate that uses bincode.
//!
//! ```text
//! version: u8 = 1 | number: u64 | durable: u64 | len: u32 | body crc32c: u32 | head crc32c: u32 | block bytes
//! ```
//!
//! All integers are little endian, and lengths are in bytes. The head CRC covers the preceding bytes of the head, and
//! the body CRC covers the block. `durable` is the synced height when the record was written. If a later record shows
//! that an unreadable one was durable, the unreadable record is corrupt rather than torn.

use bincode::config::{Configuration, Fixint, LittleEndian};
use protos::{BlockNumber, Height};

/// The record format version, stored in a record's first byte. Segment files of other versions have different names.
const VERSION: u8 = 1;

/// Length of a record's head in bytes.
pub(crate) const HEAD_BYTES: usize = 29;

/// Number of head bytes that the head CRC covers.
const HEAD_BYTES_CHECKED: usize = HEAD_BYTES - 4;

/// Maximum block size: ten times the default gRPC message limit.
pub(crate) const BLOCK_BYTES_MAX: usize = 1 << 30;

/// Maximum record length, including the head.
pub(crate) const RECORD_BYTES_MAX: u64 = (HEAD_BYTES + BLOCK_BYTES_MAX) as u64;

const FORMAT: Configuration<LittleEndian, Fixint> = bincode::config::legacy();

/// The record head, with its fields in on-disk order.
#[derive(bincode::Encode, bincode::Decode)]
struct HeadOnDisk {
    version: u8,
    number: u64,
    durable: u64,
    len: u32,
    body_crc: u32,
    head_crc: u32,
}

/// The head of a record, which describes the block that follows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Head {
    pub(crate) number: BlockNumber,
    /// Height that was durable when the record was written.
    pub(crate) durable: Height,
    /// Length of the block in bytes.
    pub(crate) len: u32,
    /// crc32c of the block bytes.
    pub(crate) body_crc: u32,
}

/// The reason that a record is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecordFault {
    /// The file ends inside the record.
    #[error("the record is truncated")]
    Short,
    /// The record's file does not exist.
    #[error("the file is missing")]
    Missing,
    /// The head's version byte or checksum is wrong.
    #[error("the record header is corrupt")]
    Head,
    /// The checksum of the block bytes is wrong.
    #[error("block checksum mismatch")]
    Body,
    /// The record is intact but holds a different block.
    #[error("the record contains block {found} instead")]
    WrongNumber { found: BlockNumber },
    /// The checksum matches, but the bytes are not a block.
    #[error("the record does not contain a valid block with that number")]
    NotABlock,
    /// The disk returned an I/O error.
    #[error("I/O error while reading the record")]
    Unreadable,
    /// The block does not link to its predecessor.
    #[error("previous hash does not match the hash of the preceding block")]
    BrokenLink,
}

impl Head {
    /// Builds the head for a block. Returns `None` if the block is longer than [`BLOCK_BYTES_MAX`].
    pub(crate) fn for_block(number: BlockNumber, durable: Height, block: &[u8]) -> Option<Self> {
        if block.len() > BLOCK_BYTES_MAX {
            return None;
        }
        Some(Self {
            number,
            durable,
            len: u32::try_from(block.len()).ok()?,
            body_crc: crc32c::crc32c(block),
        })
    }

    /// Length of the whole record in bytes.
    pub(crate) fn record_bytes(&self) -> u64 {
        HEAD_BYTES as u64 + u64::from(self.len)
    }

    /// Encodes the head in its on-disk format.
    pub(crate) fn encode(&self) -> [u8; HEAD_BYTES] {
        let mut out = [0; HEAD_BYTES];
        let mut head = HeadOnDisk {
            version: VERSION,
            number: self.number.0,
            durable: self.durable.0,
            len: self.len,
            body_crc: self.body_crc,
            head_crc: 0,
        };
        fill(&head, &mut out);
        head.head_crc = crc32c::crc32c(&out[..HEAD_BYTES_CHECKED]);
        fill(&head, &mut out);
        out
    }

    /// Decodes a head, and checks its version and checksum.
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, RecordFault> {
        let bytes = bytes.get(..HEAD_BYTES).ok_or(RecordFault::Short)?;
        // Checking the first byte quickly rules out most offsets when a corrupt file is searched.
        if bytes[0] != VERSION {
            return Err(RecordFault::Head);
        }
        let (head, _): (HeadOnDisk, usize) =
            bincode::decode_from_slice(bytes, FORMAT).map_err(|_| RecordFault::Head)?;
        let too_long = head.len as usize > BLOCK_BYTES_MAX;
        if too_long || head.head_crc != crc32c::crc32c(&bytes[..HEAD_BYTES_CHECKED]) {
            return Err(RecordFault::Head);
        }
        Ok(Self {
            number: BlockNumber(head.number),
            durable: Height(head.durable),
            len: head.len,
            body_crc: head.body_crc,
        })
    }

    /// Returns the length field of a head whose checksum is wrong.
    pub(crate) fn unchecked_len(bytes: &[u8; HEAD_BYTES]) -> Option<u32> {
        let (head, _): (HeadOnDisk, usize) = bincode::decode_from_slice(bytes, FORMAT).ok()?;
        Some(head.len)
    }

    /// Checks the block bytes that followed the head.
    pub(crate) fn check_body(&self, block: &[u8]) -> Result<(), RecordFault> {
        if block.len() != self.len as usize {
            return Err(RecordFault::Short);
        }
        if crc32c::crc32c(block) != self.body_crc {
            return Err(RecordFault::Body);
        }
        Ok(())
    }
}

/// Encodes the head. This cannot fail, because the integers have a fixed size and a test pins the total.
fn fill(head: &HeadOnDisk, out: &mut [u8; HEAD_BYTES]) {
    let written = bincode::encode_into_slice(head, out, FORMAT);
    debug_assert_eq!(written.ok(), Some(HEAD_BYTES));
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample() -> Head {
        Head::for_block(BlockNumber(0x0102), Height(0x0100), b"block").unwrap()
    }

    #[test]
    fn head_encoding_is_stable() {
        let golden = [
            1, // version
            0x02, 0x01, 0, 0, 0, 0, 0, 0, // number
            0x00, 0x01, 0, 0, 0, 0, 0, 0, // durable
            5, 0, 0, 0, // len
            0x4a, 0xfb, 0xf8, 0xce, // body crc
            0x94, 0x91, 0xaf, 0x63, // head crc
        ];
        assert_eq!(sample().encode(), golden);
        assert_eq!(Head::decode(&golden), Ok(sample()));
    }

    #[test]
    fn the_checksum_is_crc32c() {
        // The check value that the CRC catalogue lists for CRC-32/ISCSI.
        assert_eq!(crc32c::crc32c(b"123456789"), 0xe306_9283);
    }

    #[test]
    fn every_flipped_head_bit_is_detected() {
        let intact = sample().encode();
        for bit in 0..HEAD_BYTES * 8 {
            let mut bytes = intact;
            bytes[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(Head::decode(&bytes), Err(RecordFault::Head), "bit {bit}");
        }
    }

    #[test]
    fn corrupt_or_short_body_is_detected() {
        assert_eq!(sample().check_body(b"block"), Ok(()));
        assert_eq!(sample().check_body(b"blocj"), Err(RecordFault::Body));
        assert_eq!(sample().check_body(b"bloc"), Err(RecordFault::Short));
        assert_eq!(Head::decode(&[1; HEAD_BYTES - 1]), Err(RecordFault::Short));
    }
}
