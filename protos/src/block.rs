//! Blocks: header bytes and hashes, data hash, metadata slots, and [`SealedBlock`], the form that is stored
//! and sent.
//!
//! All rules in this module come from `docs/spec/rules.md` §1 and §2.

use bytes::{BufMut, Bytes, BytesMut};
use prost::Message;
use prost::encoding::{encode_varint, encoded_len_varint};

use crate::der::Reader;
use crate::hash::Sha256;
use crate::id::{BlockNumber, Height};
use crate::wire::common::{
    Block, BlockData, BlockHeader, BlockMetadata, HeaderType, LastConfig, Metadata, MetadataSignature,
    OrdererBlockMetadata, SignatureHeader,
};
use crate::{der, envelope, limits};

pub use crate::hash::Hash;

/// The number of metadata entries in a block created by an orderer.
pub const METADATA_SLOTS: usize = 5;
/// Metadata slot with the signatures and the [`OrdererBlockMetadata`] they cover.
pub const SLOT_SIGNATURES: usize = 0;
/// Metadata slot that repeats the last config number, unsigned.
pub const SLOT_LAST_CONFIG: usize = 1;

/// The DER encoding of a block header: `SEQUENCE { INTEGER number, OCTET STRING, OCTET STRING }`.
pub fn header_bytes(header: &BlockHeader) -> Vec<u8> {
    let number = der::encode_unsigned(&header.number.to_be_bytes());
    let previous_hash = der::encode(der::OCTET_STRING, &[&header.previous_hash]);
    let data_hash = der::encode(der::OCTET_STRING, &[&header.data_hash]);
    der::encode(der::SEQUENCE, &[&number, &previous_hash, &data_hash])
}

/// Decodes [`header_bytes`]. Returns `None` unless the input is exactly one encoded header.
pub fn read_header_bytes(bytes: &Bytes) -> Option<BlockHeader> {
    let mut whole = Reader::new(bytes);
    let mut fields = whole.sequence()?;
    let number = fields.magnitude()?;
    let previous_hash = fields.read(der::OCTET_STRING)?;
    let data_hash = fields.read(der::OCTET_STRING)?;
    let is_number = number.len() <= size_of::<u64>();
    (is_number && fields.is_empty() && whole.is_empty()).then(|| BlockHeader {
        number: number.iter().fold(0, |sum, byte| sum << 8 | u64::from(*byte)),
        previous_hash: bytes.slice_ref(previous_hash),
        data_hash: bytes.slice_ref(data_hash),
    })
}

/// Returns the SHA-256 of [`header_bytes`], which the next block stores as its previous hash.
pub fn header_hash(header: &BlockHeader) -> Hash {
    Sha256::digest(header_bytes(header))
}

/// Returns the SHA-256 of the concatenated entries.
pub fn data_hash<'a>(entries: impl IntoIterator<Item = &'a [u8]>) -> Hash {
    let mut hasher = Sha256::default();
    entries.into_iter().for_each(|entry| hasher.update(entry));
    hasher.finalize()
}

/// Computes the data hash of a block's current entries.
pub fn block_data_hash(data: &BlockData) -> Hash {
    data_hash(data.data.iter().map(AsRef::as_ref))
}

/// Creates block `number` from `entries`. `previous_hash` is the header hash of the preceding block.
///
/// All five metadata slots are present and empty.
pub fn next(number: BlockNumber, previous_hash: &Hash, entries: Vec<Bytes>) -> Block {
    let header = BlockHeader {
        number: number.0,
        previous_hash: Bytes::copy_from_slice(previous_hash),
        data_hash: Bytes::copy_from_slice(&data_hash(entries.iter().map(AsRef::as_ref))),
    };
    Block {
        header: Some(header),
        data: Some(BlockData { data: entries }),
        metadata: Some(BlockMetadata {
            metadata: vec![Bytes::new(); METADATA_SLOTS],
        }),
    }
}

/// The reason why a block's data is malformed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum IllFormed {
    #[error("block has no data entries")]
    Empty,
    /// An entry is not a canonical envelope, or is unsigned although it is no config.
    #[error("entry {index}: {reason}")]
    Entry {
        /// The index of the entry, from 0.
        index: usize,
        /// The cause of the error.
        reason: envelope::EntryError,
    },
}

/// Checks the well-formedness rule of `docs/spec/rules.md` §1. Block creation does not check it.
pub fn check_well_formed(data: &BlockData) -> Result<(), IllFormed> {
    if data.data.is_empty() {
        return Err(IllFormed::Empty);
    }
    let check = if is_config_data(data) {
        check_config_entry
    } else {
        envelope::check_entry
    };
    for (index, entry) in data.data.iter().enumerate() {
        check(entry).map_err(|reason| IllFormed::Entry { index, reason })?;
    }
    Ok(())
}

/// A config needs no signature, because a genesis block has none. It must be canonical like any entry, because the data
/// hash does not cover the boundaries between entries.
fn check_config_entry(entry: &Bytes) -> Result<(), envelope::EntryError> {
    let canonical = envelope::Envelope::from_received(entry.clone())?;
    if canonical.entry() == entry {
        Ok(())
    } else {
        Err(envelope::EntryError::NotCanonical)
    }
}

/// True for a block of exactly one entry with header type CONFIG.
pub fn is_config_block(block: &Block) -> bool {
    block.data.as_ref().is_some_and(is_config_data)
}

/// Like [`is_config_block`], for a block's data.
pub fn is_config_data(data: &BlockData) -> bool {
    matches!(&data.data[..], [only] if envelope::header_type(only) == Some(HeaderType::Config as i32))
}

/// An error reading a block's metadata.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum MetadataError {
    /// The block has no such slot.
    #[error("block has no metadata slot {slot}")]
    Missing { slot: usize },
    /// The slot's content cannot be decoded.
    #[error("metadata slot {slot} does not decode: {source}")]
    Decode {
        slot: usize,
        source: limits::BoundedDecodeError,
    },
}

pub fn metadata(block: &Block, slot: usize) -> Result<Metadata, MetadataError> {
    let bytes = block
        .metadata
        .as_ref()
        .and_then(|m| m.metadata.get(slot))
        .ok_or(MetadataError::Missing { slot })?;
    limits::decode(bytes.clone()).map_err(|source| MetadataError::Decode { slot, source })
}

/// Returns the last config and consenter metadata from slot 0, or `None` if its value is empty.
pub fn orderer_metadata(block: &Block) -> Result<Option<OrdererBlockMetadata>, MetadataError> {
    let value = metadata(block, SLOT_SIGNATURES)?.value;
    if value.is_empty() {
        return Ok(None);
    }
    OrdererBlockMetadata::decode(value)
        .map(Some)
        .map_err(|source| MetadataError::Decode {
            slot: SLOT_SIGNATURES,
            source: source.into(),
        })
}

/// Returns the number of the newest config block at or before `block`. Reads it from slot 0, or from slot 1 if slot 0
/// has an empty value.
pub fn last_config(block: &Block) -> Result<BlockNumber, MetadataError> {
    if let Some(found) = orderer_metadata(block)? {
        return Ok(BlockNumber(found.last_config.unwrap_or_default().index));
    }
    let value = metadata(block, SLOT_LAST_CONFIG)?.value;
    LastConfig::decode(value)
        .map(|last| BlockNumber(last.index))
        .map_err(|source| MetadataError::Decode {
            slot: SLOT_LAST_CONFIG,
            source: source.into(),
        })
}

/// Returns the serialized content that slot 0's signatures cover. `last_config` is written even when it is 0, because
/// Fabric's readers require it.
pub fn orderer_metadata_value(last_config: BlockNumber, consenter_metadata: Bytes) -> Bytes {
    let value = OrdererBlockMetadata {
        last_config: Some(LastConfig { index: last_config.0 }),
        consenter_metadata,
    };
    Bytes::from(value.encode_to_vec())
}

/// Returns the bytes that a block signature covers: the metadata value, the signature header, and the DER-encoded block
/// header.
pub fn signed_bytes(value: &[u8], signature_header: &[u8], header: &BlockHeader) -> Vec<u8> {
    [value, signature_header, &header_bytes(header)].concat()
}

/// Creates a signature for slot 0 over `header` and `value`, an [`orderer_metadata_value`]. `creator` is the serialized
/// identity whose key `sign` uses, and `nonce` is random.
pub fn signature(
    value: &[u8],
    header: &BlockHeader,
    creator: Bytes,
    nonce: Bytes,
    sign: impl FnOnce(&[u8]) -> Bytes,
) -> MetadataSignature {
    let signature_header = Bytes::from(SignatureHeader { creator, nonce }.encode_to_vec());
    MetadataSignature {
        signature: sign(&signed_bytes(value, &signature_header, header)),
        signature_header,
        identifier_header: Bytes::new(),
    }
}

/// Fills slots 0 and 1 (`docs/spec/rules.md` §2). `signatures` cover `value`, which names `last_config`.
pub fn set_signatures(
    block: &mut Block,
    last_config: BlockNumber,
    value: Bytes,
    signatures: Vec<MetadataSignature>,
) {
    let last = LastConfig { index: last_config.0 };
    let last = Metadata {
        value: last.encode_to_vec().into(),
        signatures: Vec::new(),
    };
    let slots = &mut block.metadata.get_or_insert_default().metadata;
    slots.resize(METADATA_SLOTS.max(slots.len()), Bytes::new());
    slots[SLOT_SIGNATURES] = Metadata { value, signatures }.encode_to_vec().into();
    slots[SLOT_LAST_CONFIG] = last.encode_to_vec().into();
}

/// The reason why bytes are not a valid block.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SealError {
    /// Not a `common.Block`.
    #[error("not a serialized block: {0}")]
    Decode(#[from] limits::BoundedDecodeError),
    /// A block without its header.
    #[error("block has no header")]
    NoHeader,
}

/// An error from [`SealedBlock::last_config`].
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum LastConfigError {
    #[error(transparent)]
    Block(#[from] SealError),
    #[error("invalid last config index: {0}")]
    Metadata(#[from] MetadataError),
}

/// A block with its serialized form, which the ledger stores and deliver streams send, so that nothing is encoded
/// twice. Cheap to clone.
#[derive(Clone, Debug)]
pub struct SealedBlock {
    bytes: Bytes,
    header: BlockHeader,
    hash: Hash,
}

impl PartialEq for SealedBlock {
    fn eq(&self, other: &Self) -> bool {
        self.bytes == other.bytes
    }
}
impl Eq for SealedBlock {}

impl SealedBlock {
    pub fn seal(block: &Block) -> Result<Self, SealError> {
        let mut header = block.header.clone().ok_or(SealError::NoHeader)?;
        // Shared hashes would keep the whole buffer from which `block` was decoded in memory.
        header.previous_hash = Bytes::copy_from_slice(&header.previous_hash);
        header.data_hash = Bytes::copy_from_slice(&header.data_hash);
        let hash = header_hash(&header);
        Ok(Self {
            bytes: Bytes::from(block.encode_to_vec()),
            header,
            hash,
        })
    }

    /// Decodes the header from `bytes`, which are kept unchanged.
    pub fn from_bytes(bytes: Bytes) -> Result<Self, SealError> {
        let header = limits::decode::<Block>(bytes.clone())?
            .header
            .ok_or(SealError::NoHeader)?;
        let hash = header_hash(&header);
        Ok(Self { bytes, header, hash })
    }

    /// The serialized `common.Block`.
    pub fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    pub fn number(&self) -> BlockNumber {
        BlockNumber(self.header.number)
    }

    /// Returns the height of a chain that ends with this block.
    pub fn height(&self) -> Height {
        Height::of_tip(self.number())
    }

    /// Returns the hash of the previous block's header; empty in block 0.
    pub fn previous_hash(&self) -> &[u8] {
        &self.header.previous_hash
    }

    /// Returns the hash of this block's header.
    pub fn hash(&self) -> &Hash {
        &self.hash
    }

    pub fn header(&self) -> &BlockHeader {
        &self.header
    }

    /// The decoded block; its byte fields share the memory of [`bytes`](Self::bytes).
    pub fn decode(&self) -> Result<Block, SealError> {
        Block::decode(self.bytes.clone()).map_err(|error| SealError::Decode(error.into()))
    }

    /// Returns the number of the last config block, as recorded in the metadata. Verifies no signature.
    pub fn last_config(&self) -> Result<BlockNumber, LastConfigError> {
        Ok(last_config(&self.decode()?)?)
    }

    /// Returns the field header that precedes the stored bytes in a deliver response (`orderer.DeliverResponse.block`,
    /// field 2).
    pub fn deliver_frame_head(&self) -> Bytes {
        let len = self.bytes.len() as u64;
        let mut head = BytesMut::with_capacity(1 + encoded_len_varint(len));
        head.put_u8(0x12);
        encode_varint(len, &mut head);
        head.freeze()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn header(number: u64) -> BlockHeader {
        BlockHeader {
            number,
            previous_hash: Bytes::new(),
            data_hash: Bytes::from_static(&[7; 32]),
        }
    }

    #[test]
    fn header_number_is_a_minimal_der_integer() {
        let cases: [(u64, &[u8]); 5] = [
            (0, &[2, 1, 0]),
            (127, &[2, 1, 127]),
            (128, &[2, 2, 0, 128]),
            (256, &[2, 2, 1, 0]),
            (u64::MAX, &[2, 9, 0, 255, 255, 255, 255, 255, 255, 255, 255]),
        ];
        for (number, expected) in cases {
            let bytes = header_bytes(&header(number));
            assert_eq!(&bytes[2..2 + expected.len()], expected, "number {number}");
            assert_eq!(usize::from(bytes[1]), bytes.len() - 2);
            assert_eq!(read_header_bytes(&bytes.clone().into()), Some(header(number)));
            let longer = Bytes::from([&bytes[..], &[0]].concat());
            assert_eq!(read_header_bytes(&longer), None);
        }
        let too_large = [&[0x30, 15, 2, 9, 1][..], &[0; 8], &[4, 0, 4, 0]].concat();
        assert_eq!(read_header_bytes(&too_large.into()), None);
    }

    #[test]
    fn last_config_zero_is_written_out() {
        assert_eq!(
            &orderer_metadata_value(BlockNumber(0), Bytes::new())[..],
            [0x0a, 0x00]
        );
    }

    #[test]
    fn next_links_and_has_five_empty_slots() {
        let first = next(
            BlockNumber(4),
            &[9; 32],
            vec![Bytes::from_static(b"ab"), Bytes::from_static(b"c")],
        );
        let head = first.header.as_ref().unwrap();
        assert_eq!(head.previous_hash, Bytes::from_static(&[9; 32]));
        assert_eq!(head.data_hash[..], Sha256::digest(b"abc")[..]);
        assert_eq!(first.metadata.unwrap().metadata, vec![Bytes::new(); 5]);
    }

    #[test]
    fn a_sealed_block_keeps_its_bytes_and_frames_them() {
        let sealed =
            SealedBlock::seal(&next(BlockNumber(1), &[1; 32], vec![Bytes::from_static(b"x")])).unwrap();
        assert_eq!(SealedBlock::from_bytes(sealed.bytes().clone()).unwrap(), sealed);
        let mut frame = sealed.deliver_frame_head().to_vec();
        frame.extend_from_slice(sealed.bytes());
        let decoded = crate::wire::orderer::DeliverResponse::decode(&frame[..]).unwrap();
        let Some(crate::wire::orderer::deliver_response::Type::Block(block)) = decoded.r#type else {
            panic!("not a block: {decoded:?}");
        };
        assert_eq!(block, sealed.decode().unwrap());
    }

    #[test]
    fn a_sealed_block_releases_its_source_buffer() {
        let source = Bytes::from(next(BlockNumber(1), &[1; 32], Vec::new()).encode_to_vec());
        let sealed = SealedBlock::seal(&Block::decode(source.clone()).unwrap()).unwrap();
        assert!(source.is_unique());
        assert_eq!(sealed.bytes(), &source);
    }

    #[test]
    fn block_without_header_is_refused() {
        assert_eq!(
            SealedBlock::from_bytes(Bytes::new()).unwrap_err(),
            SealError::NoHeader
        );
    }
}
