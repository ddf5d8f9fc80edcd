//! Requests: envelopes on their way into a block, and what tells them apart (`docs/spec/bft.md` §1.6).

use std::collections::BTreeMap;
use std::fmt;

use bytes::Bytes;
use prost::Message;
use protos::TxId;
use protos::block::Hash;
use protos::envelope::Opened;
use protos::hash::Sha256;
use protos::wire::common::{ConfigEnvelope, HeaderType};

use crate::chain::{Submission, SubmissionKind};

/// Identifies a request on all members: whose it is, and which one of theirs.
///
/// Each member wraps and signs the same config update anew, so a config request is identified by the update.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct RequestId {
    /// SHA-256 of the creator.
    pub client: Hash,
    /// Transaction id, or SHA-256 of the config update.
    pub id: Hash,
}

/// An envelope that this node has checked.
#[derive(Clone, Debug)]
pub struct Request {
    pub id: RequestId,
    pub submission: Submission,
    /// The config has changed since its signature was verified.
    pub is_renewed: bool,
}

/// An envelope without readable headers, or a config envelope without a readable update.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("headers of the envelope do not decode")]
pub struct UnreadableRequest;

/// Hashes each creator once, for the requests of one block.
#[derive(Default)]
pub(super) struct ClientHashes(BTreeMap<Bytes, Hash>);

impl ClientHashes {
    fn of(&mut self, creator: Bytes) -> Hash {
        *self
            .0
            .entry(creator)
            .or_insert_with_key(|creator| Sha256::digest(creator))
    }
}

impl Request {
    pub fn new(submission: Submission) -> Result<Self, UnreadableRequest> {
        let id = RequestId::of(submission.envelope.entry()).ok_or(UnreadableRequest)?;
        Ok(Self {
            id,
            submission,
            is_renewed: false,
        })
    }

    /// Whether a leader may propose it as it is. A config may be a bad one by now: dates of certificates count.
    pub(super) fn is_checked(&self) -> bool {
        self.submission.kind == SubmissionKind::Normal && !self.is_renewed
    }
}

impl RequestId {
    /// That of a block entry; none if its headers cannot be read.
    pub fn of(entry: &Bytes) -> Option<Self> {
        Self::of_opened(&Opened::open(entry.clone()).ok()?, &mut ClientHashes::default())
    }

    pub(super) fn of_opened(request: &Opened, clients: &mut ClientHashes) -> Option<Self> {
        if request.channel_header.r#type == HeaderType::Config as i32 {
            return Self::of_config(request.data.clone());
        }
        let signer = request.signature_header().ok()?;
        Some(Self {
            id: *TxId::compute(&signer.nonce, &signer.creator).as_bytes(),
            client: clients.of(signer.creator),
        })
    }

    /// That of an envelope as a client sends it: its config update becomes a config request on the way.
    pub(super) fn of_submitted(entry: &Bytes) -> Option<Self> {
        let opened = Opened::open(entry.clone()).ok()?;
        if opened.channel_header.r#type == HeaderType::ConfigUpdate as i32 {
            return Self::of_update(entry);
        }
        Self::of_opened(&opened, &mut ClientHashes::default())
    }

    fn of_config(envelope: Bytes) -> Option<Self> {
        let update = ConfigEnvelope::decode(envelope).ok()?.last_update?;
        Self::of_update(&update.encode_to_vec().into())
    }

    fn of_update(update: &Bytes) -> Option<Self> {
        let signer = Opened::open(update.clone()).ok()?.signature_header().ok()?;
        Some(Self {
            client: Sha256::digest(&signer.creator),
            id: Sha256::digest(update),
        })
    }
}

impl fmt::Display for RequestId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", hex::encode(self.client), hex::encode(self.id))
    }
}
