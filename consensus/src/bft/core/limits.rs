//! Limits on messages from other members, checked before a message is decoded or stored.
//!
//! Decoded fields share the buffer of the whole message, and many small fields use far more memory than their encoded
//! size.

use bytes::Bytes;
use prost::Message as _;
use protos::limits::fields;
use protos::wire::smartbftprotos::message::Content;
use protos::wire::smartbftprotos::{Message, Signature};

use crate::bft::fields::has_fields_up_to;
use crate::bft::options::BftConfig;
use crate::bft::outline::Outline;
use crate::bft::proposal::{METADATA_BYTES_MAX, encoded_bytes_max};

/// Maximum size of a vote, including its signature and the signed data.
const VOTE_BYTES_MAX: usize = 16 << 10;
const SMALL_BYTES_MAX: usize = 1 << 10;
/// Maximum fields per message, in addition to one per member. A last decision may carry signatures from more members
/// than the channel currently has.
const FIELDS_MAX: usize = 256;
/// Maximum fields of a proposal, a signature or signed view data. None of them has a list.
const PART_FIELDS_MAX: usize = 16;
/// Length of a hex-encoded digest.
const DIGEST_BYTES: usize = 64;

// Field numbers of `smartbftprotos.Message`.
const PRE_PREPARE: u32 = 1;
const COMMIT: u32 = 3;
const VIEW_DATA: u32 = 5;
const NEW_VIEW: u32 = 6;

// The numbers of the fields that contain messages. An unknown field may contain any bytes, and is never decoded.
const PRE_PREPARE_PARTS: &[u32] = &[3, 4];
const VIEW_DATA_PARTS: &[u32] = &[2, 3, 4];
const NEW_VIEW_PARTS: &[u32] = &[2];

#[derive(Debug, thiserror::Error)]
pub(super) enum MessageError {
    #[error(transparent)]
    Decode(#[from] prost::DecodeError),
    #[error("message size of {bytes} bytes exceeds the limit of {max} bytes")]
    TooLarge { bytes: usize, max: usize },
    #[error("message has too many fields")]
    TooManyFields,
    #[error("unknown message type")]
    UnknownKind,
    #[error("message has a missing or oversized field")]
    Malformed,
}

/// Size limits for messages between the members of a channel.
#[derive(Clone, Copy, Debug)]
pub(super) struct MessageLimits {
    members: usize,
    pub(super) proposal_bytes: usize,
}

impl MessageLimits {
    /// `last_payload` is the size of the last block, which may predate a config change that lowered the limit.
    pub(super) fn new(config: &BftConfig, last_payload: usize) -> Self {
        let next = encoded_bytes_max(config.batch_count_max, config.batch_bytes_max);
        Self {
            members: config.members.len(),
            proposal_bytes: next.max(encoded_bytes_max(0, last_payload)),
        }
    }

    /// Reads a serialized `smartbftprotos.Message` that has this `outline`.
    pub(super) fn read(&self, payload: &Bytes, outline: Outline) -> Result<Content, MessageError> {
        let (tag, content) = outline.content.ok_or(MessageError::UnknownKind)?;
        let (bytes, max) = (payload.len(), self.bytes_max(tag));
        if bytes > max {
            return Err(MessageError::TooLarge { bytes, max });
        }
        let may_decode = match tag {
            PRE_PREPARE => self.may_decode(&content, PRE_PREPARE_PARTS),
            NEW_VIEW => self.may_decode(&content, NEW_VIEW_PARTS),
            _ => has_fields_up_to(FIELDS_MAX, &content),
        };
        if !may_decode {
            return Err(MessageError::TooManyFields);
        }
        let message = Message::decode(payload.clone())?;
        let content = message.content.ok_or(MessageError::UnknownKind)?;
        self.check(&content)?;
        Ok(content)
    }

    /// Returns whether view data stays within the limits if its last decision carries these signatures.
    pub(super) fn admits_signatures(&self, signatures: &[Signature]) -> bool {
        let bytes: usize = signatures.iter().map(Signature::encoded_len).sum();
        signatures.len() <= self.members + FIELDS_MAX / 2
            && bytes <= self.members.saturating_mul(VOTE_BYTES_MAX) / 2
    }

    /// The size of the largest message that [`read`](Self::read) accepts: a `NewView` with view data of all members.
    pub(super) fn message_bytes_max(&self) -> usize {
        self.bytes_max(NEW_VIEW)
    }

    fn bytes_max(&self, tag: u32) -> usize {
        let view_data = self.members.saturating_mul(VOTE_BYTES_MAX);
        let view_data = view_data.saturating_add(self.proposal_bytes.saturating_mul(2));
        match tag {
            PRE_PREPARE => self.proposal_bytes,
            COMMIT => VOTE_BYTES_MAX,
            VIEW_DATA => view_data,
            NEW_VIEW => view_data.saturating_mul(self.members),
            _ => SMALL_BYTES_MAX,
        }
    }

    fn check(&self, content: &Content) -> Result<(), MessageError> {
        let is_good = match content {
            Content::PrePrepare(message) => message
                .proposal
                .as_ref()
                .is_some_and(|proposal| proposal.metadata.len() <= METADATA_BYTES_MAX),
            Content::Prepare(vote) => vote.digest.len() == DIGEST_BYTES,
            Content::Commit(vote) => vote.digest.len() == DIGEST_BYTES && vote.signature.is_some(),
            Content::ViewData(signed) => self.may_decode(&signed.raw_view_data, VIEW_DATA_PARTS),
            Content::NewView(message) => {
                let mut signed = message.signed_view_data.iter();
                signed.all(|signed| self.may_decode(&signed.raw_view_data, VIEW_DATA_PARTS))
            }
            _ => true,
        };
        is_good.then_some(()).ok_or(MessageError::Malformed)
    }

    /// Whether the field counts of the message and of its `parts` are within the limits. The driver's time to decode it
    /// then does not depend on its size.
    fn may_decode(&self, message: &[u8], parts: &[u32]) -> bool {
        let parts = fields(message)
            .flatten()
            .filter(|field| parts.contains(&field.number));
        let mut parts = parts.filter_map(|field| field.content);
        has_fields_up_to(self.members.saturating_add(FIELDS_MAX), message)
            && parts.all(|part| has_fields_up_to(PART_FIELDS_MAX, part))
    }
}
