//! The proof file (`docs/spec/proofs.md` §2). It has no byte that verification ignores.

use bytes::Bytes;
use prost::Message;
use protos::hash::{Hash, Sha256};
use protos::wire::common::{Block, BlockData, BlockHeader};
use protos::{BlockTime, der};

use super::ProofError;

/// Version 1 starts at the genesis block, and version 2 at a later config. Version 3 has timed statements.
const MAGIC_1: &[u8] = b"ordain proof 1\n";
const MAGIC_2: &[u8] = b"ordain proof 2\n";
const MAGIC_3: &[u8] = b"ordain proof 3\n";
/// Enough for thousands of configs, or for the headers of eight million blocks.
pub(super) const PROOF_BYTES_MAX: usize = 256 << 20;

#[derive(Clone, PartialEq, Message)]
pub(super) struct ProofFile {
    /// The trusted block and the following config blocks.
    #[prost(message, repeated, tag = "1")]
    pub(super) configs: Vec<ConfigRecord>,
    #[prost(uint64, tag = "2")]
    pub(super) block: u64,
    #[prost(uint64, tag = "3")]
    pub(super) index: u64,
    #[prost(bytes = "bytes", tag = "4")]
    pub(super) entry: Bytes,
    #[prost(message, repeated, tag = "5")]
    pub(super) statements: Vec<Signature>,
    /// Present instead of the statements.
    #[prost(message, optional, tag = "6")]
    pub(super) whole_block: Option<WholeBlock>,
    /// Present only if the statements need it, because the first config is not the genesis block.
    #[prost(bytes = "bytes", tag = "7")]
    pub(super) genesis_hash: Bytes,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct ConfigRecord {
    /// The value of metadata slot 0, which the signatures cover.
    #[prost(bytes = "bytes", tag = "1")]
    pub(super) value: Bytes,
    #[prost(message, repeated, tag = "2")]
    pub(super) signatures: Vec<Signature>,
    #[prost(uint64, tag = "3")]
    pub(super) number: u64,
    #[prost(bytes = "bytes", tag = "4")]
    pub(super) previous_hash: Bytes,
    #[prost(bytes = "bytes", tag = "5")]
    pub(super) entry: Bytes,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct WholeBlock {
    /// Metadata slot 0 of the last header. Both fields are empty if that header belongs to the last config.
    #[prost(bytes = "bytes", tag = "1")]
    pub(super) value: Bytes,
    #[prost(message, repeated, tag = "2")]
    pub(super) signatures: Vec<Signature>,
    /// The concatenated data hashes of the blocks from [`ProofFile::first_header`] on, which determine their headers.
    #[prost(bytes = "bytes", tag = "3")]
    pub(super) data_hashes: Bytes,
    /// The entries of the block, without the proven one.
    #[prost(bytes = "bytes", repeated, tag = "4")]
    pub(super) other_entries: Vec<Bytes>,
    /// The link of the first header. Empty if that header follows the first config.
    #[prost(bytes = "bytes", tag = "5")]
    pub(super) previous_hash: Bytes,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Signature {
    /// For a statement, the serialized identity. For a block, the identifier header under BFT, and otherwise the
    /// signature header.
    #[prost(bytes = "bytes", tag = "1")]
    pub(super) signer: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    pub(super) value: Bytes,
    /// The time in a statement of version 2, and otherwise 0.
    #[prost(uint64, tag = "3")]
    pub(super) time: u64,
}

impl ProofFile {
    /// Accepts only the canonical encoding.
    pub(super) fn read(bytes: &[u8]) -> Result<Self, ProofError> {
        let (magic, body) = bytes
            .split_at_checked(MAGIC_1.len())
            .filter(|(magic, _)| {
                [MAGIC_1, MAGIC_2, MAGIC_3].contains(magic) && bytes.len() <= PROOF_BYTES_MAX
            })
            .ok_or(ProofError::Malformed)?;
        let file = protos::limits::decode::<Self>(Bytes::copy_from_slice(body)).ok();
        file.filter(|file| file.magic() == magic && file.is_well_formed() && file.encode_to_vec() == body)
            .ok_or(ProofError::Malformed)
    }

    /// Whether each optional field is present exactly if verification uses it.
    fn is_well_formed(&self) -> bool {
        let is_hash_if =
            |field: &Bytes, is_needed| field.len() == if is_needed { size_of::<Hash>() } else { 0 };
        let has_ending = match &self.whole_block {
            None => is_hash_if(&self.genesis_hash, self.start() > 0),
            Some(whole) => {
                self.statements.is_empty()
                    && self.genesis_hash.is_empty()
                    && is_hash_if(&whole.previous_hash, self.block <= self.start())
            }
        };
        let first = self.configs.first();
        has_ending
            && self.has_well_formed_times()
            && self.block > 0
            && first.is_some_and(|first| first.value.is_empty() && first.signatures.is_empty())
    }

    /// Either all statements have a time or none has. Block signatures have none.
    fn has_well_formed_times(&self) -> bool {
        let is_untimed = |signature: &Signature| signature.time == 0;
        let of_configs = self.configs.iter().flat_map(|config| &config.signatures);
        let of_block = self.whole_block.iter().flat_map(|whole| &whole.signatures);
        of_configs.chain(of_block).all(is_untimed)
            && (self.is_timed() || self.statements.iter().all(is_untimed))
    }

    fn is_timed(&self) -> bool {
        !self.statements.is_empty() && self.statements.iter().all(|one| one.time().is_some())
    }

    /// Returns the number of the first config block.
    pub(super) fn start(&self) -> u64 {
        self.configs.first().map_or(0, |first| first.number)
    }

    /// Returns the number of the first header that links the whole block to the first config.
    pub(super) fn first_header(&self) -> u64 {
        self.block.min(self.start().saturating_add(1))
    }

    pub(super) fn magic(&self) -> &'static [u8] {
        match self.start() {
            _ if self.is_timed() => MAGIC_3,
            0 => MAGIC_1,
            _ => MAGIC_2,
        }
    }

    pub(super) fn to_bytes(&self) -> Bytes {
        [self.magic(), &self.encode_to_vec()].concat().into()
    }
}

impl Signature {
    pub(super) fn time(&self) -> Option<BlockTime> {
        BlockTime::from_millis(self.time)
    }

    /// Returns an ECDSA signature without the bytes after its two numbers, which Fabric's verification ignores.
    pub(super) fn unpadded(&self) -> Option<Self> {
        let mut numbers = der::Reader::new(&self.value).sequence()?;
        let [r, s] = [numbers.magnitude()?, numbers.magnitude()?].map(der::encode_unsigned);
        Some(Self {
            signer: self.signer.clone(),
            value: der::encode(der::SEQUENCE, &[&r, &s]).into(),
            time: self.time,
        })
    }
}

impl ConfigRecord {
    pub(super) fn header(&self) -> BlockHeader {
        BlockHeader {
            number: self.number,
            previous_hash: self.previous_hash.clone(),
            data_hash: Bytes::copy_from_slice(&Sha256::digest(&self.entry)),
        }
    }

    pub(super) fn hash(&self) -> Hash {
        protos::block::header_hash(&self.header())
    }

    /// Returns the block without its metadata.
    pub(super) fn block(&self) -> Block {
        let data = vec![self.entry.clone()];
        Block {
            header: Some(self.header()),
            data: Some(BlockData { data }),
            metadata: None,
        }
    }
}
