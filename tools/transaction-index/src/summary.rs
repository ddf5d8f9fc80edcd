//! What is read of blocks and envelopes without their content. Nothing is trusted: names are cut, and their number is limited.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use prost::Message as _;
use protos::envelope::Opened;
use protos::wire::common::{ChannelHeader, HeaderType};
use protos::wire::msp::SerializedIdentity;
use protos::wire::protos::ChaincodeHeaderExtension;
use protos::{SealedBlock, TxId, block};

/// Different names of one kind that are kept of a block. Blocks cannot be found by further ones.
const NAMES_MAX: usize = 64;
/// Limit for names; longer ones are truncated.
const NAME_CHARS_MAX: usize = 128;

/// The type of an envelope that cannot be read.
const UNREADABLE: &str = "unreadable";
/// Counts the types above [`NAMES_MAX`].
const OTHER: &str = "other";

/// A block without its envelopes.
#[derive(Clone, PartialEq, prost::Message)]
pub struct BlockSummary {
    /// Number of the block.
    #[prost(uint64, tag = "1")]
    pub number: u64,
    /// When its last envelope was made, by the clock of the sender: milliseconds since 1970.
    #[prost(int64, optional, tag = "2")]
    pub time_ms: Option<i64>,
    /// Size of the serialized block.
    #[prost(uint64, tag = "3")]
    pub bytes: u64,
    /// Number of its envelopes.
    #[prost(uint32, tag = "4")]
    pub envelopes: u32,
    /// Hash of its header.
    #[prost(bytes = "vec", tag = "5")]
    pub hash: Vec<u8>,
    /// Hash of the header before it.
    #[prost(bytes = "vec", tag = "6")]
    pub previous_hash: Vec<u8>,
    /// Hash of its data, by its header.
    #[prost(bytes = "vec", tag = "7")]
    pub data_hash: Vec<u8>,
    /// Config block.
    #[prost(bool, tag = "8")]
    pub is_config: bool,
    /// Number of envelopes by type.
    #[prost(btree_map = "string, uint32", tag = "9")]
    pub types: BTreeMap<String, u32>,
    /// MSP ids of the senders.
    #[prost(string, repeated, tag = "10")]
    pub organizations: Vec<String>,
    /// The chaincodes that its transactions call.
    #[prost(string, repeated, tag = "11")]
    pub chaincodes: Vec<String>,
}

/// The headers of an envelope, as far as they can be read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EnvelopeHead {
    /// Its type in words, such as `transaction`.
    pub kind: String,
    /// Computed from nonce and creator, whatever the header says.
    pub tx_id: Option<TxId>,
    /// The sender as a serialized identity.
    pub creator: Bytes,
    /// MSP id of the sender.
    pub msp_id: Option<String>,
    /// When it was made, by the sender's clock: milliseconds since 1970.
    pub time_ms: Option<i64>,
    /// The chaincode that it calls.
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
            |opened| Self::of(&opened),
        )
    }

    /// The same of an envelope that was opened.
    pub fn of(opened: &Opened) -> Self {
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
