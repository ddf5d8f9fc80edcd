//! Summaries of blocks and envelopes, without their content. The input is untrusted, so names are truncated and limited
//! in number.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use prost::Message as _;
use protos::envelope::Opened;
use protos::wire::common::{ChannelHeader, HeaderType};
use protos::wire::msp::SerializedIdentity;
use protos::wire::protos::ChaincodeHeaderExtension;
use protos::{SealedBlock, TxId, block};

/// Maximum number of distinct names of one kind per block. Additional names are not searchable.
const NAMES_MAX: usize = 64;
/// Maximum length of a name in characters. Longer names are truncated.
const NAME_CHARS_MAX: usize = 128;

/// The type of an envelope that cannot be read.
const UNREADABLE: &str = "unreadable";
/// The name under which envelope types are counted once a block has more than [`NAMES_MAX`] types.
const OTHER: &str = "other";

/// A block without its envelopes.
#[derive(Clone, PartialEq, prost::Message)]
pub struct BlockSummary {
    /// Number of the block.
    #[prost(uint64, tag = "1")]
    pub number: u64,
    /// Creation time of the last envelope by the sender's clock, in milliseconds since the Unix epoch.
    #[prost(int64, optional, tag = "2")]
    pub time_ms: Option<i64>,
    /// Size of the serialized block.
    #[prost(uint64, tag = "3")]
    pub bytes: u64,
    /// Number of envelopes in the block.
    #[prost(uint32, tag = "4")]
    pub envelopes: u32,
    /// Hash of the block header.
    #[prost(bytes = "vec", tag = "5")]
    pub hash: Vec<u8>,
    /// Hash of the previous block's header.
    #[prost(bytes = "vec", tag = "6")]
    pub previous_hash: Vec<u8>,
    /// The data hash recorded in the header.
    #[prost(bytes = "vec", tag = "7")]
    pub data_hash: Vec<u8>,
    /// Whether this is a config block.
    #[prost(bool, tag = "8")]
    pub is_config: bool,
    /// Number of envelopes by type.
    #[prost(btree_map = "string, uint32", tag = "9")]
    pub types: BTreeMap<String, u32>,
    /// MSP ids of the senders.
    #[prost(string, repeated, tag = "10")]
    pub organizations: Vec<String>,
    /// The chaincodes that the block's transactions invoke.
    #[prost(string, repeated, tag = "11")]
    pub chaincodes: Vec<String>,
}

/// The headers of an envelope, as far as they can be read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EnvelopeHead {
    /// The envelope type for display, such as `transaction`.
    pub kind: String,
    /// Computed from the nonce and creator, ignoring the id in the header.
    pub tx_id: Option<TxId>,
    /// The sender as a serialized identity.
    pub creator: Bytes,
    /// MSP id of the sender.
    pub msp_id: Option<String>,
    /// Creation time by the sender's clock, in milliseconds since the Unix epoch.
    pub time_ms: Option<i64>,
    /// The invoked chaincode.
    pub chaincode: Option<String>,
}

impl EnvelopeHead {
    /// Reads an entry of a block.
    pub fn read(entry: &Bytes) -> Self {
        Opened::open(entry.clone()).map_or_else(
            |_| Self {
                kind: UNREADABLE.to_owned(),
                ..Self::default()
            },
            |opened| Self::from_opened(&opened),
        )
    }

    /// Reads the headers of an opened envelope.
    pub fn from_opened(opened: &Opened) -> Self {
        let header = &opened.channel_header;
        let signed = opened.signature_header().unwrap_or_default();
        let is_transaction = header.r#type == HeaderType::EndorserTransaction as i32;
        let has_id = (is_transaction || !header.tx_id.is_empty()) && !signed.creator.is_empty();
        let msp_id = SerializedIdentity::decode(signed.creator.clone()).map(|identity| identity.mspid);
        Self {
            kind: kind_name(header.r#type),
            tx_id: has_id.then(|| TxId::compute(&signed.nonce, &signed.creator)),
            msp_id: msp_id.ok().filter(|name| !name.is_empty()).map(|name| cut(&name)),
            creator: signed.creator,
            time_ms: time_ms(header),
            chaincode: if is_transaction { chaincode(header) } else { None },
        }
    }
}

fn kind_name(number: i32) -> String {
    let known = match HeaderType::try_from(number) {
        Ok(HeaderType::Message) => "message",
        Ok(HeaderType::Config) => "config",
        Ok(HeaderType::ConfigUpdate) => "config update",
        Ok(HeaderType::EndorserTransaction) => "transaction",
        Ok(HeaderType::OrdererTransaction) => "orderer transaction",
        Ok(HeaderType::DeliverSeekInfo) => "request for blocks",
        Ok(HeaderType::ChaincodePackage) => "chaincode package",
        Err(_) => return format!("type {number}"),
    };
    known.to_owned()
}

fn time_ms(header: &ChannelHeader) -> Option<i64> {
    let time = header.timestamp.as_ref()?;
    let seconds_ms = time.seconds.checked_mul(1000)?;
    seconds_ms.checked_add(i64::from(time.nanos) / 1_000_000)
}

fn chaincode(header: &ChannelHeader) -> Option<String> {
    let extension = ChaincodeHeaderExtension::decode(header.extension.clone()).ok()?;
    let name = extension.chaincode_id?.name;
    (!name.is_empty()).then(|| cut(&name))
}

fn cut(name: &str) -> String {
    name.chars().take(NAME_CHARS_MAX).collect()
}

impl BlockSummary {
    /// Reads a block. Also returns the ids of its transactions, each with the index of its envelope.
    pub fn read(sealed: &SealedBlock) -> (Self, Vec<(u32, TxId)>) {
        let block = sealed.decode().unwrap_or_default();
        let entries = block.data.as_ref().map_or(&[][..], |data| &data.data);
        let mut summary = Self {
            number: sealed.number().0,
            bytes: sealed.bytes().len() as u64,
            envelopes: u32::try_from(entries.len()).unwrap_or(u32::MAX),
            hash: sealed.hash().to_vec(),
            previous_hash: sealed.previous_hash().to_vec(),
            data_hash: sealed.header().data_hash.to_vec(),
            is_config: block::is_config_block(&block),
            ..Self::default()
        };
        let (mut organizations, mut chaincodes) = (BTreeSet::new(), BTreeSet::new());
        let mut ids = Vec::new();
        for (index, entry) in (0..).zip(entries) {
            let head = EnvelopeHead::read(entry);
            summary.count(head.kind);
            summary.time_ms = head.time_ms.or(summary.time_ms);
            insert(&mut organizations, head.msp_id);
            insert(&mut chaincodes, head.chaincode);
            ids.extend(head.tx_id.map(|id| (index, id)));
        }
        summary.organizations = organizations.into_iter().collect();
        summary.chaincodes = chaincodes.into_iter().collect();
        (summary, ids)
    }

    fn count(&mut self, kind: String) {
        let is_full = self.types.len() >= NAMES_MAX && !self.types.contains_key(&kind);
        let kind = if is_full { OTHER.to_owned() } else { kind };
        *self.types.entry(kind).or_default() += 1;
    }
}

fn insert(names: &mut BTreeSet<String>, name: Option<String>) {
    if names.len() < NAMES_MAX {
        names.extend(name);
    }
}
