//! Proposals: the unsigned blocks that consenters agree on (`docs/spec/bft.md` §1.2, §1.4, §1.5, §3.4).
//!
//! ```text
//! entries ── build ──> Proposal ── check ──> requests, entries
//!                         │
//!                         └── into_block (with signatures) ──> Block ── Decision::from_block ──> the same proposal
//! ```
//!
//! Members compare proposals and last decisions byte for byte, so a proposal is rejected unless its block yields the
//! same bytes again.

use std::collections::BTreeSet;

use bytes::{BufMut, Bytes, BytesMut};
use prost::Message;
use protos::block::{self, Hash, IllFormed, METADATA_SLOTS, SLOT_LAST_CONFIG, SLOT_SIGNATURES};
use protos::der::{self, OCTET_STRING, Reader, SEQUENCE};
use protos::envelope::{Opened, check_entry};
use protos::hash::Sha256;
use protos::wire::common::{
    Block, BlockData, BlockHeader, BlockMetadata, HeaderType, LastConfig, Metadata, OrdererBlockMetadata,
};
use protos::wire::smartbftprotos::{Proposal, Signature, ViewMetadata};
use protos::{BlockNumber, ConfigSeq};

use crate::bft::fields::canonical;
use crate::bft::request::{CreatorCache, RequestId, RequestInfo};
use crate::bft::signature;

/// Size of a `BlockData` entry with a one-byte payload and a one-byte signature.
const ENTRY_BYTES_MIN: usize = 8;
/// A generous upper bound on the number of block metadata slots.
const SLOTS_MAX: usize = 64;
/// Allowance for block metadata, headers and the other fields of a proposal besides its requests.
const PROPOSAL_OVERHEAD: usize = 64 << 10;
/// Encoding overhead per request in a proposal.
const REQUEST_OVERHEAD: usize = 32;
/// Valid view metadata has three numbers. Its list field takes eight times its size when it is decoded.
pub(super) const METADATA_BYTES_MAX: usize = 1 << 10;

/// Returns the maximum encoded size of a proposal with up to `count_max` requests of `bytes_max` bytes in total.
pub fn encoded_bytes_max(count_max: usize, bytes_max: usize) -> usize {
    let count = count_max.min(bytes_max / ENTRY_BYTES_MIN);
    let requests = bytes_max.saturating_add(count.saturating_mul(REQUEST_OVERHEAD));
    requests.saturating_add(PROPOSAL_OVERHEAD)
}

/// The expected values and limits for a proposal of the next block.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExpectedBlock {
    pub number: BlockNumber,
    /// Hash of the previous block's header.
    pub previous_hash: Hash,
    /// The newest config block before this one.
    pub last_config: BlockNumber,
    pub config_seq: ConfigSeq,
    pub metadata: ViewMetadata,
    /// Maximum number of requests.
    pub count_max: usize,
    /// Maximum total size of the requests.
    pub bytes_max: usize,
}

impl ExpectedBlock {
    /// Returns the expected values for the following block, assuming that `proposal` is decided for this block and that
    /// the view and config stay the same.
    pub(super) fn successor(mut self, proposal: &Proposal) -> Self {
        self.number = self.number.next();
        self.previous_hash = Sha256::digest(&proposal.header);
        self.metadata.latest_sequence = self.metadata.latest_sequence.saturating_add(1);
        self.metadata.decisions_in_view = self.metadata.decisions_in_view.saturating_add(1);
        self
    }
}

/// The hashes that identify a proposal and its requests. They are computed outside the core.
#[derive(Clone, Debug)]
pub struct ProposalSummary {
    /// The request ids, in entry order.
    pub requests: Vec<RequestId>,
    pub(super) digest: String,
}

impl ProposalSummary {
    pub fn new(proposal: &Proposal, requests: Vec<RequestId>) -> Self {
        let digest = digest(proposal);
        Self { requests, digest }
    }
}

/// A proposal that has passed [`check`].
#[derive(Clone, Debug)]
pub struct CheckedProposal {
    /// The request id of each entry, in entry order.
    pub requests: Vec<RequestId>,
    pub entries: Vec<Bytes>,
    /// Whether the proposal's only entry is a config envelope.
    pub is_config: bool,
}

/// The reason why a proposal or a decided block is rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadProposal {
    /// A part is missing or not canonically encoded.
    #[error("cannot decode the proposal's {part}")]
    Unreadable { part: &'static str },
    #[error("proposal is for block {found}, expected {expected}")]
    Number {
        found: BlockNumber,
        expected: BlockNumber,
    },
    #[error("previous hash does not match the hash of the last block")]
    PreviousHash,
    #[error("data hash does not match the block data")]
    DataHash,
    #[error(transparent)]
    Data(#[from] IllFormed),
    #[error("verification sequence is {found}, expected {expected}")]
    ConfigSeq { found: u64, expected: ConfigSeq },
    #[error(
        "proposal is decision {} of view {} with sequence {}, expected decision {} of view {} with sequence {}",
        found.decisions_in_view, found.view_id, found.latest_sequence,
        expected.decisions_in_view, expected.view_id, expected.latest_sequence
    )]
    ViewMetadata {
        found: Box<ViewMetadata>,
        expected: Box<ViewMetadata>,
    },
    /// The last config index or another metadata slot differs from the expected value.
    #[error("block metadata does not match the expected metadata of the next block")]
    BlockMetadata,
    #[error("cannot decode the identity of request {index}")]
    Request {
        /// Zero-based index of the entry.
        index: usize,
    },
    #[error("proposal contains duplicate request {request}")]
    Twice { request: RequestInfo },
    #[error("config request {index} is not the only request in the block")]
    ConfigAmongOthers {
        /// Zero-based index of the entry.
        index: usize,
    },
    #[error("proposal has {found} requests, which exceeds the limit of {max}")]
    Count { found: usize, max: usize },
    #[error("total request size of {found} bytes exceeds the limit of {max}")]
    Bytes { found: usize, max: usize },
}

/// Builds the proposal for a block with these entries. `entries` must not be empty.
pub fn build(expected: &ExpectedBlock, entries: Vec<Bytes>) -> Proposal {
    let data = BlockData { data: entries };
    let header = BlockHeader {
        number: expected.number.0,
        previous_hash: Bytes::copy_from_slice(&expected.previous_hash),
        data_hash: Bytes::copy_from_slice(&block::block_data_hash(&data)),
    };
    let metadata = Bytes::from(expected.metadata.encode_to_vec());
    let slots = next_metadata(expected, block::is_config_data(&data), &metadata);
    Proposal {
        header: block::header_bytes(&header).into(),
        payload: encode_payload(&data, &slots),
        metadata,
        verification_sequence: expected.config_seq.0,
    }
}

/// Runs all proposal checks that need no identities. The caller must still validate each entry against the channel.
pub fn check(proposal: &Proposal, expected: &ExpectedBlock) -> Result<CheckedProposal, BadProposal> {
    let data = check_block(proposal, expected)?;
    // Ordain 0.8.0 cannot finish a proposal with another encoding, so a faulty leader must not get one prepared.
    if proposal.metadata[..] != expected.metadata.encode_to_vec() {
        return Err(BadProposal::Unreadable {
            part: "view metadata",
        });
    }
    let is_config = block::is_config_data(&data);
    if is_config {
        // A committed config entry needs no signature, because a genesis block is unsigned.
        check_entry(&data.data[0]).map_err(|reason| IllFormed::Entry { index: 0, reason })?;
    }
    Ok(CheckedProposal {
        requests: check_requests(&data.data, is_config, expected)?,
        entries: data.data,
        is_config,
    })
}

/// Checks that the proposal is the next block, is canonically encoded and fits into view data, without checking its
/// requests. Returns the block data.
pub(super) fn check_block(proposal: &Proposal, expected: &ExpectedBlock) -> Result<BlockData, BadProposal> {
    let found = proposal.encoded_len();
    let max = encoded_bytes_max(expected.count_max, expected.bytes_max);
    if found > max {
        return Err(BadProposal::Bytes { found, max });
    }
    let Parts {
        header,
        data,
        metadata,
    } = Parts::read(proposal)?;
    check_header(&header, expected)?;
    if proposal.verification_sequence != expected.config_seq.0 {
        return Err(BadProposal::ConfigSeq {
            found: proposal.verification_sequence,
            expected: expected.config_seq,
        });
    }
    // Blocks store these bytes as they were proposed, so a proposal that others have prepared may have unknown fields.
    if read_view_metadata(proposal).as_ref() != Some(&expected.metadata) {
        return Err(BadProposal::ViewMetadata {
            found: Box::new(view_metadata(proposal)),
            expected: Box::new(expected.metadata.clone()),
        });
    }
    if metadata != next_metadata(expected, block::is_config_data(&data), &proposal.metadata) {
        return Err(BadProposal::BlockMetadata);
    }
    block::check_well_formed(&data)?;
    if header.data_hash[..] != block::block_data_hash(&data) {
        return Err(BadProposal::DataHash);
    }
    Ok(data)
}

fn check_header(header: &BlockHeader, expected: &ExpectedBlock) -> Result<(), BadProposal> {
    let found = BlockNumber(header.number);
    if found != expected.number {
        let expected = expected.number;
        return Err(BadProposal::Number { found, expected });
    }
    if header.previous_hash[..] != expected.previous_hash {
        return Err(BadProposal::PreviousHash);
    }
    Ok(())
}

fn check_requests(
    entries: &[Bytes],
    is_config: bool,
    expected: &ExpectedBlock,
) -> Result<Vec<RequestId>, BadProposal> {
    let (found, max) = (entries.len(), expected.count_max);
    if found > max {
        return Err(BadProposal::Count { found, max });
    }
    let mut requests = Vec::with_capacity(entries.len());
    let (mut seen, mut creators) = (BTreeSet::new(), CreatorCache::default());
    let mut bytes = 0;
    for (index, entry) in entries.iter().enumerate() {
        let opened = Opened::open(entry.clone()).map_err(|_| BadProposal::Request { index })?;
        if opened.channel_header.r#type == HeaderType::Config as i32 && !is_config {
            return Err(BadProposal::ConfigAmongOthers { index });
        }
        let request = RequestId::from_opened(&opened, &mut creators).ok_or(BadProposal::Request { index })?;
        if !seen.insert(request) {
            let request = RequestInfo(entry.clone());
            return Err(BadProposal::Twice { request });
        }
        requests.push(request);
        bytes += opened.envelope.size();
    }
    let (found, max) = (bytes, expected.bytes_max);
    if found > max {
        return Err(BadProposal::Bytes { found, max });
    }
    Ok(requests)
}

/// Returns the digest that identifies the proposal in Prepares and Commits: a SHA-256 hash in lowercase hex.
pub fn digest(proposal: &Proposal) -> String {
    // The sequence is unsigned on the wire, but is -1 for the genesis block.
    let sequence = der::encode_signed(proposal.verification_sequence.cast_signed());
    let fields = [&proposal.payload, &proposal.header, &proposal.metadata];
    let heads = fields.map(|field| der::head(OCTET_STRING, field.len()));
    let octets: usize = heads
        .iter()
        .zip(fields)
        .map(|(head, field)| head.len() + field.len())
        .sum();
    let mut hasher = Sha256::default();
    hasher.update(der::head(SEQUENCE, octets + sequence.len()));
    for (head, field) in heads.iter().zip(fields) {
        hasher.update(head);
        hasher.update(field);
    }
    hasher.update(&sequence);
    hex::encode(hasher.finalize())
}

/// Builds the decided block, with the signatures in the given order.
pub fn into_block(proposal: &Proposal, signatures: &[Signature]) -> Result<Block, BadProposal> {
    let Parts {
        header,
        data,
        mut metadata,
    } = Parts::read(proposal)?;
    let signatures = signatures.iter().map(signature::to_stored).collect::<Option<_>>();
    let signed = Metadata {
        value: slot_value(&metadata)?,
        signatures: signatures.ok_or(BadProposal::Unreadable { part: "signature" })?,
    };
    metadata.metadata[SLOT_SIGNATURES] = signed.encode_to_vec().into();
    Ok(Block {
        header: Some(header),
        data: Some(data),
        metadata: Some(metadata),
    })
}

/// Returns the view and sequence of a proposal. Both are 0 for blocks that were not ordered by BFT.
pub fn view_metadata(proposal: &Proposal) -> ViewMetadata {
    read_view_metadata(proposal).unwrap_or_default()
}

fn read_view_metadata(proposal: &Proposal) -> Option<ViewMetadata> {
    if proposal.metadata.len() > METADATA_BYTES_MAX {
        return None;
    }
    ViewMetadata::decode(proposal.metadata.clone()).ok()
}

/// The serialized `OrdererBlockMetadata` of a proposal, which its signatures cover.
pub(super) fn signed_value(proposal: &Proposal) -> Result<Bytes, BadProposal> {
    let (_, metadata) = split_payload(&proposal.payload)?;
    slot_value(&read_metadata(metadata)?)
}

/// A decided proposal, with the signatures that prove it.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Decision {
    pub proposal: Proposal,
    pub signatures: Vec<Signature>,
}

impl Decision {
    /// Rebuilds the decision of a stored block, so that the proposal equals the one that was voted on. `config_seq` is the
    /// sequence of the current config after the block.
    ///
    /// The proposal depends only on signed bytes: a Byzantine member may have served the block, with anything in its other
    /// metadata slots and with extra signatures. Unreadable signatures are skipped, and the others are not verified.
    pub fn from_block(block: &Block, config_seq: ConfigSeq) -> Result<Self, BadProposal> {
        let unreadable = |part| BadProposal::Unreadable { part };
        let header = block.header.as_ref().ok_or(unreadable("header"))?;
        let data = block.data.as_ref().ok_or(unreadable("data"))?;
        let slot = block::metadata(block, SLOT_SIGNATURES).map_err(|_| unreadable("metadata"))?;
        let signed = OrdererBlockMetadata::decode(slot.value.clone()).map_err(|_| unreadable("metadata"))?;
        let last_config = BlockNumber(signed.last_config.map_or(0, |last| last.index));

        let (slots, metadata) = if header.number == BlockNumber::GENESIS.0 {
            let mut slots = block.metadata.clone().unwrap_or_default();
            slots.metadata[SLOT_SIGNATURES] = encode_slot(slot.value.clone());
            (slots, signed.consenter_metadata)
        } else if is_signed_by_single_orderers(&slot) {
            // Any orderer can re-sign the last Raft block with arbitrary view metadata.
            (unsigned_slots(last_config, &Bytes::new()), Bytes::new())
        } else {
            let metadata = signed.consenter_metadata;
            (unsigned_slots(last_config, &metadata), metadata)
        };
        let is_config = u64::from(block::is_config_block(block));
        let proposal = Proposal {
            header: block::header_bytes(header).into(),
            payload: encode_payload(data, &slots),
            metadata,
            // The verification sequence of the genesis block is -1.
            verification_sequence: config_seq.0.wrapping_sub(is_config),
        };
        let stored = slot.signatures.into_iter();
        let signatures = stored
            .filter_map(|stored| signature::from_stored(stored, &proposal.header, &slot.value))
            .collect();
        Ok(Self { proposal, signatures })
    }

    pub fn sequence(&self) -> u64 {
        self.metadata().latest_sequence
    }

    pub fn metadata(&self) -> ViewMetadata {
        view_metadata(&self.proposal)
    }
}

/// Whether all signatures identify their signer by certificate, as in Raft. BFT signatures use consenter ids.
fn is_signed_by_single_orderers(slot: &Metadata) -> bool {
    let mut signatures = slot.signatures.iter();
    !slot.signatures.is_empty() && signatures.all(|signature| !signature.signature_header.is_empty())
}

/// A decoded proposal. Its byte fields share the proposal's buffer.
struct Parts {
    header: BlockHeader,
    data: BlockData,
    /// The block metadata, without signatures.
    metadata: BlockMetadata,
}

impl Parts {
    fn read(proposal: &Proposal) -> Result<Self, BadProposal> {
        let unreadable = |part| BadProposal::Unreadable { part };
        let header = block::read_header_bytes(&proposal.header).ok_or(unreadable("header"))?;
        let (data, metadata) = split_payload(&proposal.payload)?;
        let entries_max = data.len() / ENTRY_BYTES_MIN;
        let data = canonical(data, entries_max).ok_or(unreadable("data"))?;
        let metadata = read_metadata(metadata)?;
        Ok(Self {
            header,
            data,
            metadata,
        })
    }
}

/// Splits a payload into its serialized `BlockData` and `BlockMetadata`.
fn split_payload(payload: &Bytes) -> Result<(Bytes, Bytes), BadProposal> {
    let split = || {
        let mut whole = Reader::new(payload);
        let mut fields = whole.sequence()?;
        let (data, metadata) = (fields.read(OCTET_STRING)?, fields.read(OCTET_STRING)?);
        let is_all = fields.is_empty() && whole.is_empty();
        is_all.then(|| (payload.slice_ref(data), payload.slice_ref(metadata)))
    };
    split().ok_or(BadProposal::Unreadable { part: "payload" })
}

fn read_metadata(bytes: Bytes) -> Result<BlockMetadata, BadProposal> {
    canonical(bytes, SLOTS_MAX).ok_or(BadProposal::Unreadable { part: "metadata" })
}

/// Returns the value of slot 0, which the block signatures cover.
fn slot_value(metadata: &BlockMetadata) -> Result<Bytes, BadProposal> {
    let slot = metadata.metadata.get(SLOT_SIGNATURES);
    let slot = slot.and_then(|slot| protos::limits::decode::<Metadata>(slot.clone()).ok());
    let value = slot.map(|slot| slot.value);
    value.ok_or(BadProposal::Unreadable { part: "metadata" })
}

/// Encodes the payload of a proposal, copying the entries only once.
fn encode_payload(data: &BlockData, metadata: &BlockMetadata) -> Bytes {
    let metadata = metadata.encode_to_vec();
    let data_head = der::head(OCTET_STRING, data.encoded_len());
    let metadata_head = der::head(OCTET_STRING, metadata.len());
    let length = data_head.len() + data.encoded_len() + metadata_head.len() + metadata.len();
    let head = der::head(SEQUENCE, length);
    let mut payload = BytesMut::with_capacity(head.len() + length);
    payload.put_slice(&head);
    payload.put_slice(&data_head);
    prost::encoding::bytes::encode_repeated(ENTRY_FIELD, &data.data, &mut payload);
    payload.put_slice(&metadata_head);
    payload.put_slice(&metadata);
    payload.freeze()
}

/// The only field of `BlockData`.
const ENTRY_FIELD: u32 = 1;

/// The metadata of the next block, without signatures.
fn next_metadata(expected: &ExpectedBlock, is_config: bool, view_metadata: &Bytes) -> BlockMetadata {
    let last_config = if is_config {
        expected.number
    } else {
        expected.last_config
    };
    unsigned_slots(last_config, view_metadata)
}

/// The canonical metadata of a block, without signatures.
fn unsigned_slots(last_config: BlockNumber, view_metadata: &Bytes) -> BlockMetadata {
    let index = LastConfig { index: last_config.0 };
    let mut metadata = vec![Bytes::new(); METADATA_SLOTS];
    metadata[SLOT_SIGNATURES] =
        encode_slot(block::orderer_metadata_value(last_config, view_metadata.clone()));
    metadata[SLOT_LAST_CONFIG] = encode_slot(index.encode_to_vec().into());
    BlockMetadata { metadata }
}

/// Encodes a metadata slot without signatures.
fn encode_slot(value: Bytes) -> Bytes {
    let slot = Metadata {
        value,
        signatures: Vec::new(),
    };
    slot.encode_to_vec().into()
}

#[cfg(test)]
mod tests;
