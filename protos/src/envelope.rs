//! Envelopes: their canonical form as block entries, their size as counted by limits, and their headers.
//!
//! Envelopes are parsed field by field rather than with prost, because a block stores an already canonical envelope
//! exactly as received, including unknown fields (`docs/spec/rules.md` §1, §4).

use bytes::{BufMut, Bytes, BytesMut};
use prost::Message;
use prost::encoding::{DecodeContext, WireType, decode_key, encode_varint, skip_field};

use crate::wire::common::{ChannelHeader, Header, HeaderType, Payload, SignatureHeader};
use crate::{ChannelId, Height};

const PAYLOAD_FIELD: u32 = 1;
const SIGNATURE_FIELD: u32 = 2;

/// The bytes around the height in a [`height_prefix`]: a signature field of 16 bytes, and an empty one that resets it.
const BEFORE_HEIGHT: &[u8] = b"\x12\x10x-height";
const AFTER_HEIGHT: &[u8] = b"\x12\x00";

/// Returns the bytes with which a sender states that the envelope after them is in no block below `height`
/// (`docs/spec/bft.md` §1.6). Protobuf keeps the last value of a field, so other receivers decode the same envelope.
pub fn height_prefix(height: Height) -> Bytes {
    [BEFORE_HEIGHT, &height.0.to_be_bytes(), AFTER_HEIGHT]
        .concat()
        .into()
}

/// Removes a [`height_prefix`] from a message, and returns its height.
fn take_height(message: &mut Bytes) -> Option<Height> {
    let (height, rest) = message.strip_prefix(BEFORE_HEIGHT)?.split_first_chunk()?;
    let height = Height(u64::from_be_bytes(*height));
    *message = message.slice_ref(rest.strip_prefix(AFTER_HEIGHT)?);
    Some(height)
}

/// One block entry: the canonical bytes of an envelope and its size.
///
/// Cheap to clone; the bytes are usually a slice of the received message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Envelope {
    entry: Bytes,
    size: usize,
    absent_below: Option<Height>,
    is_idempotent: bool,
}

impl Envelope {
    /// Parses a received `common.Envelope`, and re-encodes it if it is not canonical.
    pub fn from_received(mut received: Bytes) -> Result<Self, prost::DecodeError> {
        let absent_below = take_height(&mut received);
        Ok(Fields::read(&received)?.into_envelope(received, absent_below))
    }

    /// Returns the height below which no block contains the envelope, according to the sender of this copy. The height
    /// is neither signed nor part of the entry.
    pub fn absent_below(&self) -> Option<Height> {
        self.absent_below
    }

    /// Returns a copy that states another height.
    #[must_use]
    pub fn with_absent_below(&self, height: Height) -> Self {
        Self {
            absent_below: Some(height),
            ..self.clone()
        }
    }

    /// Marks this copy as an [idempotent](crate::idempotent) submission that states `height`.
    #[must_use]
    pub fn into_idempotent(self, height: Height) -> Self {
        Self {
            absent_below: Some(height),
            is_idempotent: true,
            ..self
        }
    }

    /// Returns the stated height if this copy is an idempotent submission.
    pub fn idempotent_height(&self) -> Option<Height> {
        self.absent_below.filter(|_| self.is_idempotent)
    }

    /// Returns the bytes that are stored in a block.
    pub fn entry(&self) -> &Bytes {
        &self.entry
    }

    /// Consumes the envelope and returns the bytes that are stored in a block.
    pub fn into_entry(self) -> Bytes {
        self.entry
    }

    /// Returns the size that limits apply to: payload, signature and unknown fields, without the tags of the first two.
    pub fn size(&self) -> usize {
        self.size
    }
}

/// An envelope decoded as far as routing and the filters require.
///
/// The signature header stays encoded. The filters reject an absent or malformed one.
#[derive(Clone, Debug)]
pub struct Opened {
    pub envelope: Envelope,
    /// The signed bytes, exactly as received.
    pub payload: Bytes,
    /// Signature over [`payload`](Self::payload); may be empty.
    pub signature: Bytes,
    pub channel_header: ChannelHeader,
    /// Serialized signature header; empty when absent.
    pub signature_header: Bytes,
    /// Payload content; its meaning depends on the header type.
    pub data: Bytes,
}

/// An error opening an envelope. Every variant means a bad request.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum OpenError {
    /// The message is not a valid envelope.
    #[error("cannot decode envelope: {0}")]
    Envelope(prost::DecodeError),
    #[error("envelope has no payload")]
    NoPayload,
    /// The payload is not a valid `common.Payload`.
    #[error("cannot decode payload: {0}")]
    Payload(prost::DecodeError),
    /// The payload has no header.
    #[error("payload has no header")]
    NoHeader,
    /// The header has no channel header.
    #[error("payload header has no channel header")]
    NoChannelHeader,
    /// The channel header is not a valid `common.ChannelHeader`.
    #[error("cannot decode channel header: {0}")]
    ChannelHeader(prost::DecodeError),
}

impl Opened {
    /// Opens a received `common.Envelope`.
    pub fn open(mut received: Bytes) -> Result<Self, OpenError> {
        let absent_below = take_height(&mut received);
        let fields = Fields::read(&received).map_err(OpenError::Envelope)?;
        let (payload, signature) = (fields.payload.clone(), fields.signature.clone());
        if payload.is_empty() {
            return Err(OpenError::NoPayload);
        }
        let decoded = Payload::decode(payload.clone()).map_err(OpenError::Payload)?;
        let header = decoded.header.ok_or(OpenError::NoHeader)?;
        if header.channel_header.is_empty() {
            return Err(OpenError::NoChannelHeader);
        }
        let channel_header =
            ChannelHeader::decode(header.channel_header).map_err(OpenError::ChannelHeader)?;
        Ok(Self {
            envelope: fields.into_envelope(received, absent_below),
            payload,
            signature,
            channel_header,
            signature_header: header.signature_header,
            data: decoded.data,
        })
    }

    /// Decodes the signature header; an absent one is an empty message.
    pub fn signature_header(&self) -> Result<SignatureHeader, prost::DecodeError> {
        SignatureHeader::decode(self.signature_header.clone())
    }
}

/// Returns the header type of a block entry, or `None` if the entry cannot be decoded.
pub fn header_type(entry: &Bytes) -> Option<i32> {
    let payload = Payload::decode(Fields::read(entry).ok()?.payload).ok()?;
    ChannelHeader::decode(payload.header?.channel_header)
        .ok()
        .map(|header| header.r#type)
}

/// The reason why bytes are not a valid entry of a data block.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum EntryError {
    #[error("not a valid envelope: {0}")]
    Decode(#[from] prost::DecodeError),
    #[error("payload is empty")]
    NoPayload,
    #[error("signature is empty")]
    NoSignature,
    /// Decoding and re-encoding would produce different bytes.
    #[error("encoding is not canonical")]
    NotCanonical,
}

/// Checks that `entry` is a canonical envelope with payload and signature.
pub fn check_entry(entry: &Bytes) -> Result<(), EntryError> {
    let fields = Fields::read(entry)?;
    if fields.payload.is_empty() {
        return Err(EntryError::NoPayload);
    }
    if fields.signature.is_empty() {
        return Err(EntryError::NoSignature);
    }
    if fields.canonical {
        Ok(())
    } else {
        Err(EntryError::NotCanonical)
    }
}

/// The fields of one envelope message.
struct Fields {
    payload: Bytes,
    signature: Bytes,
    /// The total size of the unknown fields. They are not listed, because an envelope may have millions of them.
    unknown_bytes: usize,
    /// Whether the message is already canonical: payload, signature, then unknown fields, with each known field once
    /// and minimally encoded.
    canonical: bool,
}

impl Fields {
    fn read(message: &Bytes) -> Result<Self, prost::DecodeError> {
        let mut fields = Self {
            payload: Bytes::new(),
            signature: Bytes::new(),
            unknown_bytes: 0,
            canonical: true,
        };
        let mut highest = 0;
        let mut rest = message.clone();
        while !rest.is_empty() {
            let before = rest.clone();
            let (number, wire_type) = decode_key(&mut rest)?;
            if wire_type != WireType::LengthDelimited || number > SIGNATURE_FIELD {
                skip_field(wire_type, number, &mut rest, DecodeContext::default())?;
                fields.unknown_bytes += before.len() - rest.len();
                highest = u32::MAX;
                continue;
            }
            let content = length_delimited(&mut rest)?;
            let minimal = 1 + prost::encoding::encoded_len_varint(content.len() as u64) + content.len();
            let used = before.len() - rest.len();
            fields.canonical &= number > highest && used == minimal && !content.is_empty();
            highest = highest.max(number);
            if number == PAYLOAD_FIELD {
                fields.payload = content;
            } else {
                fields.signature = content;
            }
        }
        Ok(fields)
    }

    fn into_envelope(self, received: Bytes, absent_below: Option<Height>) -> Envelope {
        let size = self.payload.len() + self.signature.len() + self.unknown_bytes;
        let entry = if self.canonical {
            received
        } else {
            self.encode(&received)
        };
        Envelope {
            entry,
            size,
            absent_below,
            is_idempotent: false,
        }
    }

    fn encode(&self, received: &[u8]) -> Bytes {
        let mut out = BytesMut::with_capacity(received.len());
        for (number, content) in [(PAYLOAD_FIELD, &self.payload), (SIGNATURE_FIELD, &self.signature)] {
            if !content.is_empty() {
                prost::encoding::encode_key(number, WireType::LengthDelimited, &mut out);
                encode_varint(content.len() as u64, &mut out);
                out.put_slice(content);
            }
        }
        for field in crate::limits::fields(received).flatten() {
            if field.content.is_none() || field.number > SIGNATURE_FIELD {
                out.put_slice(field.encoded);
            }
        }
        // Queues count the entry, so it must not keep the capacity of overwritten fields.
        Vec::from(out).into_boxed_slice().into()
    }
}

/// Takes one length-delimited value off the front of `rest`, sharing its memory.
fn length_delimited(rest: &mut Bytes) -> Result<Bytes, prost::DecodeError> {
    let mut content = Bytes::new();
    prost::encoding::bytes::merge(
        WireType::LengthDelimited,
        &mut content,
        rest,
        DecodeContext::default(),
    )?;
    Ok(content)
}

/// Returns an envelope that cannot be ordered, because its signature header is malformed. Broadcast reports
/// maintenance mode before it notices that.
pub fn maintenance_probe(channel: &ChannelId) -> Bytes {
    let channel_header = ChannelHeader {
        r#type: HeaderType::EndorserTransaction as i32,
        channel_id: channel.to_string(),
        ..ChannelHeader::default()
    };
    let payload = Payload {
        header: Some(Header {
            channel_header: channel_header.encode_to_vec().into(),
            signature_header: Bytes::from_static(&[0xff]),
        }),
        data: Bytes::new(),
    };
    let envelope = crate::wire::common::Envelope {
        payload: payload.encode_to_vec().into(),
        signature: Bytes::new(),
    };
    envelope.encode_to_vec().into()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::common;

    fn bytes(data: &[u8]) -> Bytes {
        Bytes::copy_from_slice(data)
    }

    #[test]
    fn a_canonical_envelope_is_kept_without_copying() {
        let received = bytes(&[0x0a, 2, b'p', b'q', 0x12, 1, b's', 0x1a, 1, b'u']);
        let envelope = Envelope::from_received(received.clone()).unwrap();
        assert_eq!(envelope.entry().as_ptr(), received.as_ptr());
        assert_eq!(envelope.size(), 6, "payload, signature and the unknown field");
        assert_eq!(check_entry(&received), Ok(()));
    }

    #[test]
    fn non_canonical_envelopes_are_re_encoded() {
        let canonical = [0x0a, 1, b'p', 0x12, 1, b's', 0x1a, 1, b'u'];
        let cases: [&[u8]; 4] = [
            &[0x12, 1, b's', 0x0a, 1, b'p', 0x1a, 1, b'u'],
            &[0x1a, 1, b'u', 0x0a, 1, b'p', 0x12, 1, b's'],
            &[0x0a, 1, b'x', 0x0a, 1, b'p', 0x12, 1, b's', 0x1a, 1, b'u'],
            &[0x0a, 0x81, 0x00, b'p', 0x12, 1, b's', 0x1a, 1, b'u'],
        ];
        for received in cases {
            assert_eq!(
                check_entry(&bytes(received)),
                Err(EntryError::NotCanonical),
                "{received:x?}"
            );
            let envelope = Envelope::from_received(bytes(received)).unwrap();
            assert_eq!(envelope.entry()[..], canonical, "{received:x?}");
        }
    }

    #[test]
    fn stated_height_is_not_part_of_the_envelope() {
        let (prefix, entry) = (height_prefix(Height(258)), bytes(&[0x0a, 1, b'p', 0x12, 1, b's']));
        assert_eq!(prefix[..], *b"\x12\x10x-height\0\0\0\0\0\0\x01\x02\x12\0");
        let received = bytes(&[prefix, entry.clone()].concat());
        let envelope = Envelope::from_received(received.clone()).unwrap();
        assert_eq!(
            (envelope.entry(), envelope.absent_below()),
            (&entry, Some(Height(258)))
        );
        assert_eq!(check_entry(&received), Err(EntryError::NotCanonical));
        assert_eq!(common::Envelope::decode(received).unwrap().encode_to_vec(), entry);
    }

    #[test]
    fn many_unknown_fields_use_constant_memory() {
        let (payload, signature, unknown) = ([0x0a, 1, b'p'], [0x12, 1, b's'], [0x78, 1].repeat(1 << 20));
        let received = bytes(&[&unknown, &payload[..], &unknown, &signature[..]].concat());
        assert_eq!(Fields::read(&received).unwrap().unknown_bytes, 2 * unknown.len());
        let canonical = [&payload[..], &signature, &unknown, &unknown].concat();
        assert_eq!(Envelope::from_received(received).unwrap().entry()[..], canonical);
    }

    #[test]
    fn truncated_envelopes_are_errors() {
        for received in [
            &[0x0a_u8, 5, 1][..],
            &[0x0a],
            &[0x08],
            &[0x0a, 0xff, 0xff, 0xff, 0xff, 0xff, 0x01],
        ] {
            assert!(Envelope::from_received(bytes(received)).is_err(), "{received:x?}");
        }
    }

    #[test]
    fn open_error_names_missing_part() {
        let channel_header = ChannelHeader {
            channel_id: "ch".into(),
            ..Default::default()
        }
        .encode_to_vec();
        let with = |header: Option<common::Header>| {
            let payload = Payload {
                header,
                data: Bytes::from_static(b"d"),
            }
            .encode_to_vec();
            let envelope = common::Envelope {
                payload: payload.into(),
                signature: Bytes::new(),
            };
            Opened::open(Bytes::from(envelope.encode_to_vec()))
        };
        assert_eq!(Opened::open(Bytes::new()).unwrap_err(), OpenError::NoPayload);
        assert_eq!(with(None).unwrap_err(), OpenError::NoHeader);
        assert_eq!(
            with(Some(common::Header::default())).unwrap_err(),
            OpenError::NoChannelHeader
        );
        let opened = with(Some(common::Header {
            channel_header: channel_header.into(),
            signature_header: Bytes::new(),
        }))
        .unwrap();
        assert_eq!(opened.channel_header.channel_id, "ch");
        assert_eq!(opened.data, Bytes::from_static(b"d"));
    }
}
