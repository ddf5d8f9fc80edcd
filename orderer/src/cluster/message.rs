//! Converts [`ClusterMessage`] to and from `orderer.StepRequest` and `orderer.ClusterNodeServiceStepRequest`
//! (`docs/spec/wire.md` §9), without copying large payloads.

use bytes::{BufMut as _, Bytes, BytesMut};
use consensus::transport::{
    ClusterMessage, CopySource, ForwardKey, ForwardMark, ForwardedCopy, VectoredMessage,
};
use prost::Message as _;
use prost::encoding::{WireType, encode_key, encode_varint, encoded_len_varint, key_len};
use protos::envelope::height_prefix;
use protos::limits::LimitError;
use protos::wire::orderer::cluster_node_service_step_request::Payload as NodePayload;
use protos::wire::orderer::forwarded_copy::Source;
use protos::wire::orderer::step_request::Payload;
use protos::wire::orderer::{
    self, ClusterNodeServiceStepRequest, ConsensusRequest, NodeConsensusRequest, NodeTransactionOrderRequest,
    StepRequest, SubmitRequest,
};
use protos::{BlockNumber, ConfigSeq, ConsenterId, Envelope, Height};

use crate::codec;

/// Field number in `StepRequest` and `ClusterNodeServiceStepRequest`.
const CONSENSUS_REQUEST: u32 = 1;
/// Field number in `StepRequest` and `ClusterNodeServiceStepRequest`.
const SUBMIT_REQUEST: u32 = 2;
/// Field number in `ConsensusRequest`.
const CONSENSUS_PAYLOAD: u32 = 2;
/// Field number in `SubmitRequest`.
const SUBMIT_PAYLOAD: u32 = 3;
/// Field number in `NodeConsensusRequest`.
const NODE_CONSENSUS_PAYLOAD: u32 = 1;
/// Field number in `NodeTransactionOrderRequest`.
const NODE_SUBMIT_PAYLOAD: u32 = 2;
/// Payloads below this size are copied into a contiguous buffer.
const COPIED_BYTES_MAX: usize = 4 << 10;

/// A `ClusterNodeServiceStepRequest` that carries an [`OrderRequest`].
#[derive(Clone, PartialEq, prost::Message)]
struct OrderStep {
    #[prost(message, optional, tag = "2")]
    request: Option<OrderRequest>,
}

/// A `NodeTransactionOrderRequest` whose envelope is kept as raw bytes, so that its unknown fields are preserved in
/// blocks.
#[derive(Clone, PartialEq, prost::Message)]
struct OrderRequest {
    #[prost(uint64, tag = "1")]
    last_validation_seq: u64,
    #[prost(bytes = "bytes", tag = "2")]
    payload: Bytes,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MessageError {
    #[error("cannot decode the message: {0}")]
    Decode(#[from] prost::DecodeError),
    #[error("message {0}")]
    Limit(#[from] LimitError),
    #[error("message is neither a Submit nor a Consensus request")]
    NeitherKind,
}

/// The metadata of a Raft message lists consenter IDs, each of which can take eight times its size when it is decoded.
const METADATA_BYTES_MAX: usize = 1 << 20;

fn consensus_message(payload: Bytes, metadata: &[u8], received: usize) -> Result<ClusterMessage, LimitError> {
    LimitError::check(metadata.len(), METADATA_BYTES_MAX, "bytes of metadata")?;
    Ok(ClusterMessage::Consensus {
        payload: unpadded(payload, received),
        metadata: Bytes::copy_from_slice(metadata),
    })
}

/// Copies `part` of a message of `received` bytes, unless it is nearly all of a buffer of its own. Queues count only the
/// part, so it must not keep padding or other messages in memory.
fn unpadded(part: Bytes, received: usize) -> Bytes {
    if part.len() > codec::budget::LARGE_BYTES_MIN && received - part.len() < COPIED_BYTES_MAX {
        return part;
    }
    Bytes::copy_from_slice(&part)
}

/// Decodes a `StepRequest` into its channel and message.
pub fn decode(bytes: Bytes) -> Result<(String, ClusterMessage), MessageError> {
    let received = bytes.len();
    match StepRequest::decode(bytes)?.payload {
        Some(Payload::ConsensusRequest(request)) => Ok((
            request.channel,
            consensus_message(request.payload, &request.metadata, received)?,
        )),
        Some(Payload::SubmitRequest(request)) => {
            let mut envelope = Envelope::from_received(unpadded(request.payload, received))?;
            if let Some(height) = envelope.absent_below().filter(|_| request.mark.is_some()) {
                envelope = envelope.into_idempotent(height);
            }
            let message = ClusterMessage::Submit {
                envelope,
                config_seq: ConfigSeq(request.last_validation_seq),
                mark: request.mark.map(mark_from_wire),
            };
            Ok((request.channel, message))
        }
        None => Err(MessageError::NeitherKind),
    }
}

/// Decodes a `ClusterNodeServiceStepRequest` that follows the authentication message.
pub fn decode_node(bytes: Bytes) -> Result<ClusterMessage, MessageError> {
    match ClusterNodeServiceStepRequest::decode(bytes.clone())?.payload {
        Some(NodePayload::NodeConrequest(request)) => Ok(consensus_message(
            request.payload,
            &request.metadata,
            bytes.len(),
        )?),
        Some(NodePayload::NodeTranrequest(_)) => {
            let request = OrderStep::decode(bytes)?.request.unwrap_or_default();
            // Copy the envelope: it may be queued for a long time and must not retain padding added by a Byzantine
            // sender.
            let envelope = Bytes::copy_from_slice(&request.payload);
            Ok(ClusterMessage::Submit {
                envelope: Envelope::from_received(envelope)?,
                config_seq: ConfigSeq(request.last_validation_seq),
                mark: None,
            })
        }
        Some(NodePayload::NodeAuthrequest(_)) | None => Err(MessageError::NeitherKind),
    }
}

/// A message in a send queue.
#[derive(Debug)]
pub enum QueuedMessage {
    Consensus(VectoredMessage),
    Submit {
        envelope: Envelope,
        config_seq: ConfigSeq,
        mark: Option<ForwardMark>,
    },
}

impl From<ClusterMessage> for QueuedMessage {
    fn from(message: ClusterMessage) -> Self {
        match message {
            ClusterMessage::Consensus { payload, metadata } => {
                let payload = vec![payload];
                Self::Consensus(VectoredMessage { payload, metadata })
            }
            ClusterMessage::Submit {
                envelope,
                config_seq,
                mark,
            } => Self::Submit {
                envelope,
                config_seq,
                mark,
            },
        }
    }
}

/// Framed messages to send, in pieces.
#[derive(Debug, Default)]
pub struct Outgoing {
    pieces: Vec<Bytes>,
    /// Bytes appended since the last complete piece.
    open: BytesMut,
    bytes: usize,
    count: u64,
}

impl Outgoing {
    /// Adds a `StepRequest` with its gRPC prefix.
    pub fn push(&mut self, channel: &str, message: impl Into<QueuedMessage>) {
        let channel = channel.to_owned();
        self.count += 1;
        match message.into() {
            QueuedMessage::Consensus(VectoredMessage { payload, metadata }) => {
                let rest = ConsensusRequest {
                    channel,
                    payload: Bytes::new(),
                    metadata,
                };
                self.push_request(CONSENSUS_REQUEST, &rest, CONSENSUS_PAYLOAD, &payload);
            }
            QueuedMessage::Submit {
                envelope,
                config_seq,
                mark,
            } => {
                let rest = SubmitRequest {
                    channel,
                    last_validation_seq: config_seq.0,
                    payload: Bytes::new(),
                    mark: mark.map(mark_to_wire),
                };
                let prefix = envelope.idempotent_height().map_or_default(height_prefix);
                self.push_request(
                    SUBMIT_REQUEST,
                    &rest,
                    SUBMIT_PAYLOAD,
                    &[prefix, envelope.into_entry()],
                );
            }
        }
    }

    /// Adds a `ClusterNodeServiceStepRequest` with its gRPC prefix.
    pub(super) fn push_node(&mut self, message: impl Into<QueuedMessage>) {
        self.count += 1;
        match message.into() {
            QueuedMessage::Consensus(VectoredMessage { payload, metadata }) => {
                let rest = NodeConsensusRequest {
                    payload: Bytes::new(),
                    metadata,
                };
                self.push_request(CONSENSUS_REQUEST, &rest, NODE_CONSENSUS_PAYLOAD, &payload);
            }
            // Other implementations send no config sequence either, and their receivers verify every envelope.
            QueuedMessage::Submit { envelope, .. } => {
                let rest = NodeTransactionOrderRequest::default();
                let prefix = envelope.absent_below().map_or_default(height_prefix);
                self.push_request(
                    SUBMIT_REQUEST,
                    &rest,
                    NODE_SUBMIT_PAYLOAD,
                    &[prefix, envelope.into_entry()],
                );
            }
        }
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn count(&self) -> u64 {
        self.count
    }

    pub fn take(&mut self) -> Vec<Bytes> {
        self.close_piece();
        (self.bytes, self.count) = (0, 0);
        std::mem::take(&mut self.pieces)
    }

    /// `rest` is the request without its payload. The payload is encoded last, since protobuf allows any field order.
    fn push_request(&mut self, request: u32, rest: &impl prost::Message, field: u32, payload: &[Bytes]) {
        let payload_bytes = total_len(payload);
        let payload_len = match payload_bytes {
            0 => 0,
            bytes => key_len(field) + encoded_len_varint(bytes as u64) + bytes,
        };
        let request_len = rest.encoded_len() + payload_len;
        let message_len = key_len(request) + encoded_len_varint(request_len as u64) + request_len;
        self.bytes += codec::PREFIX_BYTES + message_len;
        let out = &mut self.open;
        codec::put_prefix(out, message_len);
        encode_key(request, WireType::LengthDelimited, out);
        encode_varint(request_len as u64, out);
        rest.encode_raw(out);
        if payload_bytes == 0 {
            return;
        }
        encode_key(field, WireType::LengthDelimited, out);
        encode_varint(payload_bytes as u64, out);
        for buffer in payload {
            if buffer.len() < COPIED_BYTES_MAX {
                self.open.put_slice(buffer);
            } else {
                self.close_piece();
                self.pieces.push(buffer.clone());
            }
        }
    }

    fn close_piece(&mut self) {
        if !self.open.is_empty() {
            self.pieces.push(self.open.split().freeze());
        }
    }
}

/// Size of a message in a bounded queue, in bytes.
pub(super) fn size(message: &QueuedMessage) -> usize {
    match message {
        QueuedMessage::Consensus(VectoredMessage { payload, metadata }) => {
            total_len(payload) + metadata.len()
        }
        QueuedMessage::Submit { envelope, .. } => envelope.entry().len(),
    }
}

fn total_len(buffers: &[Bytes]) -> usize {
    buffers.iter().map(Bytes::len).sum()
}

fn mark_from_wire(mark: orderer::ForwardMark) -> ForwardMark {
    ForwardMark {
        term: mark.term,
        key: ForwardKey {
            incarnation: mark.incarnation,
            number: mark.number,
        },
        sender: Some(ConsenterId(mark.sender)).filter(|id| id.0 != 0),
        is_saved: mark.is_saved,
        copy: mark.copy.map(copy_from_wire),
    }
}

fn copy_from_wire(copy: orderer::ForwardedCopy) -> ForwardedCopy {
    ForwardedCopy {
        absent_below: Height(copy.absent_below),
        previous: (copy.previous_number != 0).then_some(ForwardKey {
            incarnation: copy.previous_incarnation,
            number: copy.previous_number,
        }),
        source: match copy.source() {
            Source::Accepted => CopySource::Accepted,
            Source::Restored => CopySource::Restored,
            Source::Held => CopySource::Held,
        },
        block: (copy.block != 0).then_some(BlockNumber(copy.block)),
    }
}

fn mark_to_wire(mark: ForwardMark) -> orderer::ForwardMark {
    orderer::ForwardMark {
        term: mark.term,
        incarnation: mark.key.incarnation,
        number: mark.key.number,
        sender: mark.sender.map_or(0, |id| id.0),
        is_saved: mark.is_saved,
        copy: mark.copy.map(copy_to_wire),
    }
}

fn copy_to_wire(copy: ForwardedCopy) -> orderer::ForwardedCopy {
    let source = match copy.source {
        CopySource::Accepted => Source::Accepted,
        CopySource::Restored => Source::Restored,
        CopySource::Held => Source::Held,
    };
    orderer::ForwardedCopy {
        absent_below: copy.absent_below.0,
        previous_incarnation: copy.previous.map_or(0, |key| key.incarnation),
        previous_number: copy.previous.map_or(0, |key| key.number),
        source: source.into(),
        block: copy.block.map_or(0, |number| number.0),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn consensus(payload: usize, metadata: usize) -> ClusterMessage {
        ClusterMessage::Consensus {
            payload: vec![7; payload].into(),
            metadata: vec![8; metadata].into(),
        }
    }

    fn submit(payload: usize, mark: Option<ForwardMark>) -> ClusterMessage {
        let wire = protos::wire::common::Envelope {
            payload: vec![9; payload].into(),
            signature: Bytes::from_static(b"s"),
        };
        ClusterMessage::Submit {
            envelope: Envelope::from_received(wire.encode_to_vec().into()).unwrap(),
            config_seq: ConfigSeq(3),
            mark,
        }
    }

    proptest::proptest! {
        #[test]
        fn unknown_fields_are_skipped_in_both_cluster_services(fields in unknown_fields::unknown_fields()) {
            let extend = |name, mut sent: Outgoing| fields.insert(name, &sent.take().concat()[codec::PREFIX_BYTES..], &[]);
            let (mut raft, mut bft) = (Outgoing::default(), Outgoing::default());
            raft.push("ch", consensus(9, 2));
            bft.push_node(consensus(9, 2));
            assert_eq!(decode(extend("orderer.StepRequest", raft)), Ok(("ch".to_owned(), consensus(9, 2))));
            assert_eq!(decode_node(extend("orderer.ClusterNodeServiceStepRequest", bft)), Ok(consensus(9, 2)));

            let (mut raft, mut bft) = (Outgoing::default(), Outgoing::default());
            raft.push("ch", submit(9, None));
            bft.push_node(submit(9, None));
            assert_eq!(decode(extend("orderer.StepRequest", raft)), Ok(("ch".to_owned(), submit(9, None))));
            // The envelope keeps its own unknown fields.
            let Ok(ClusterMessage::Submit { envelope, .. }) = decode_node(extend("orderer.ClusterNodeServiceStepRequest", bft)) else {
                panic!("the envelope was not read");
            };
            assert_eq!(protos::limits::contents(envelope.entry(), 1).next(), Some(&[9; 9][..]));
        }
    }

    #[test]
    fn messages_of_any_length_round_trip() {
        let key = |number| ForwardKey {
            incarnation: u64::MAX,
            number,
        };
        let mark = ForwardMark {
            term: 4,
            key: key(3),
            sender: Some(ConsenterId(4)),
            is_saved: true,
            copy: Some(ForwardedCopy {
                absent_below: Height(7),
                previous: Some(key(1)),
                source: CopySource::Held,
                block: Some(BlockNumber(9)),
            }),
        };
        let mut messages = vec![
            submit(0, None),
            submit(10, Some(mark)),
            submit(
                100_000,
                Some(ForwardMark {
                    sender: None,
                    copy: None,
                    ..mark
                }),
            ),
        ];
        for payload in [0, 1, COPIED_BYTES_MAX - 1, COPIED_BYTES_MAX, 300_000] {
            messages.extend([consensus(payload, 0), consensus(payload, 5)]);
        }
        let mut outgoing = Outgoing::default();
        for message in &messages {
            outgoing.push("ch1", message.clone());
        }
        let counted = outgoing.bytes();
        let bytes = Bytes::from(outgoing.take().concat());
        assert_eq!(bytes.len(), counted);
        let mut rest = bytes;
        for message in messages {
            let prefix = rest.split_to(codec::PREFIX_BYTES);
            let len = u32::from_be_bytes(prefix[1..].try_into().unwrap()) as usize;
            let (channel, found) = decode(rest.split_to(len)).unwrap();
            assert_eq!((channel.as_str(), found), ("ch1", message));
        }
        assert!(rest.is_empty());
        assert!(outgoing.take().is_empty());
    }

    #[test]
    fn messages_on_bft_channels_carry_neither_channel_nor_config_sequence() {
        let sent = [
            consensus(0, 0),
            consensus(300_000, 5),
            submit(10, None),
            submit(100_000, None),
        ];
        let mut outgoing = Outgoing::default();
        for message in &sent {
            outgoing.push_node(message.clone());
        }
        let mut rest = Bytes::from(outgoing.take().concat());
        for message in sent {
            let prefix = rest.split_to(codec::PREFIX_BYTES);
            let len = u32::from_be_bytes(prefix[1..].try_into().unwrap()) as usize;
            let expected = match message {
                ClusterMessage::Submit { envelope, mark, .. } => ClusterMessage::Submit {
                    envelope,
                    config_seq: ConfigSeq(0),
                    mark,
                },
                message @ ClusterMessage::Consensus { .. } => message,
            };
            assert_eq!(decode_node(rest.split_to(len)), Ok(expected));
        }
        assert!(rest.is_empty());
    }

    #[test]
    fn forwarded_envelope_keeps_unknown_fields() {
        let received = Bytes::from_static(&[0x0a, 1, b'p', 0x12, 1, b's', 0x1a, 1, b'u']);
        let message = ClusterMessage::Submit {
            envelope: Envelope::from_received(received)
                .unwrap()
                .with_absent_below(protos::Height(7)),
            config_seq: ConfigSeq(0),
            mark: None,
        };
        let mut outgoing = Outgoing::default();
        outgoing.push_node(message.clone());
        let sent = Bytes::from(outgoing.take().concat());
        assert_eq!(decode_node(sent.slice(codec::PREFIX_BYTES..)), Ok(message));
    }

    #[test]
    fn large_payload_is_not_copied() {
        let payload = Bytes::from(vec![7; COPIED_BYTES_MAX]);
        let mut outgoing = Outgoing::default();
        let message = ClusterMessage::Consensus {
            payload: payload.clone(),
            metadata: Bytes::new(),
        };
        outgoing.push("ch1", message);
        assert_eq!(outgoing.take()[1].as_ptr(), payload.as_ptr());
    }

    #[test]
    fn invalid_message_returns_an_error() {
        assert_eq!(decode(Bytes::new()), Err(MessageError::NeitherKind));
        assert_eq!(decode_node(Bytes::new()), Err(MessageError::NeitherKind));
        assert!(matches!(
            decode(Bytes::from_static(&[0xff])),
            Err(MessageError::Decode(_))
        ));
    }

    #[test]
    fn metadata_is_refused_only_above_its_limit() {
        for more in [0, 1] {
            let request = protos::wire::orderer::ConsensusRequest {
                metadata: vec![8; METADATA_BYTES_MAX + more].into(),
                ..Default::default()
            };
            let payload = Some(Payload::ConsensusRequest(request));
            assert_eq!(
                decode(StepRequest { payload }.encode_to_vec().into()).is_err(),
                more == 1
            );
        }
    }
}
