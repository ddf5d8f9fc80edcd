//! Protobuf messages as lists of encoded fields, and the types of nested messages.

use std::sync::LazyLock;

use bytes::Bytes;
use prost::Message as _;
use prost::encoding::{WireType, decode_key, decode_varint, encode_key, encode_varint};
use prost_reflect::{DescriptorPool, FieldDescriptor, MessageDescriptor};
use protos::wire::common::{ChannelHeader, HeaderType, Payload};

/// One occurrence of a field.
#[derive(Clone)]
pub(super) struct Field {
    pub(super) number: u32,
    /// The key, the length and the value.
    pub(super) encoded: Bytes,
    /// The value of a varint, or the length of `content`.
    pub(super) varint: u64,
    pub(super) content: Bytes,
}

pub(super) fn descriptor(name: &str) -> MessageDescriptor {
    static POOL: LazyLock<DescriptorPool> =
        LazyLock::new(|| DescriptorPool::decode(protos::wire::DESCRIPTORS).expect("the descriptors"));
    POOL.get_message_by_name(name).expect("a known message type")
}

/// Returns the type of the message in a field of `parent`, including messages that are declared as bytes.
pub(super) fn nested(field: &FieldDescriptor, parent: &Bytes) -> Option<MessageDescriptor> {
    let name = match field.full_name() {
        "common.Envelope.payload" => "common.Payload",
        "common.Payload.data" => data_type(parent)?,
        "common.Header.channel_header" => "common.ChannelHeader",
        "common.Header.signature_header" | "common.ConfigSignature.signature_header" => {
            "common.SignatureHeader"
        }
        "common.SignatureHeader.creator" => "msp.SerializedIdentity",
        "common.ConfigUpdateEnvelope.config_update" => "common.ConfigUpdate",
        "common.BlockMetadata.metadata" => "common.Metadata",
        "common.MetadataSignature.identifier_header" => "common.IdentifierHeader",
        "orderer.NodeConsensusRequest.payload" => "smartbftprotos.Message",
        "smartbftprotos.SignedViewData.raw_view_data" => "smartbftprotos.ViewData",
        "smartbftprotos.Proposal.metadata" => "smartbftprotos.ViewMetadata",
        _ => return field.kind().as_message().cloned(),
    };
    Some(descriptor(name))
}

fn data_type(payload: &Bytes) -> Option<&'static str> {
    let header = Payload::decode(payload.clone()).ok()?.header?;
    match HeaderType::try_from(ChannelHeader::decode(header.channel_header).ok()?.r#type).ok()? {
        HeaderType::Config => Some("common.ConfigEnvelope"),
        HeaderType::ConfigUpdate => Some("common.ConfigUpdateEnvelope"),
        _ => None,
    }
}

/// Returns the fields up to the first malformed one.
pub(super) fn fields(message: &Bytes) -> impl Iterator<Item = Field> + use<> {
    let mut rest = message.clone();
    std::iter::from_fn(move || {
        let start = rest.clone();
        let (number, wire_type) = decode_key(&mut rest).ok()?;
        let varint = decode_varint(&mut rest).ok()?;
        let length = match wire_type {
            WireType::Varint => 0,
            WireType::LengthDelimited => usize::try_from(varint)
                .ok()
                .filter(|length| *length <= rest.len())?,
            _ => return None,
        };
        let content = rest.split_to(length);
        let encoded = start.slice(..start.len() - rest.len());
        Some(Field {
            number,
            encoded,
            varint,
            content,
        })
    })
}

pub(super) fn varint(number: u32, value: u64) -> Bytes {
    let mut out = Vec::new();
    prost::encoding::uint64::encode(number, &value, &mut out);
    out.into()
}

/// Encodes a field whose content is the concatenation of `parts`.
pub(super) fn delimited(number: u32, parts: &[&[u8]]) -> Bytes {
    let head = head(number, parts.iter().map(|part| part.len()).sum());
    [&[&head[..]], parts].concat().concat().into()
}

/// Encodes the key and the length of a field.
pub(super) fn head(number: u32, length: usize) -> Bytes {
    let mut out = Vec::new();
    encode_key(number, WireType::LengthDelimited, &mut out);
    encode_varint(length as u64, &mut out);
    out.into()
}
