//! Builds valid envelopes, proposals and messages for the next block of a channel.

use std::sync::Arc;
use std::time::SystemTime;

use bytes::Bytes;
use client::config_edit::batch::{BatchChange, set_batch};
use client::config_update::UpdateEnvelope;
use configtx::Bundle;
use configtx::compute_update::compute_update;
use configtx::validator::propose_config_update;
use consensus::bft::proposal::{self, Decision, ExpectedBlock};
use consensus::bft::signature;
use identity::SigningIdentity;
use prost::Message as _;
use protos::block::{header_hash, is_config_block, last_config};
use protos::envelope::Opened;
use protos::wire::common::{Block, HeaderType};
use protos::wire::smartbftprotos::message::Content;
use protos::wire::smartbftprotos::{
    Commit, Message, PrePrepare, Prepare, Proposal, SignedViewData, ViewData, ViewMetadata,
};
use protos::{BlockNumber, ConsenterId};
use tests::fixture::cluster::Cluster;

use super::Shared;
use super::schema::delimited;

/// The type of the requests that [`consensus_request`] and [`forward_request`] return.
pub(super) const STEP_REQUEST: &str = "orderer.ClusterNodeServiceStepRequest";

/// A correct client that always has a harmless config update pending at the faulty member.
pub(super) struct Administrator(SigningIdentity);

impl Administrator {
    pub(super) fn new(cluster: &Cluster) -> Self {
        Self(cluster.orderer_admin())
    }
}

pub(super) struct Forge {
    shared: Arc<Shared>,
    pub(super) id: ConsenterId,
    pub(super) bundle: Bundle,
    tip: Block,
    last: Decision,
    /// The administrator's update of the current config, as a config entry.
    pub(super) config_entry: Bytes,
    /// The same entry with the member's signature instead of the administrator's.
    pub(super) unauthorised_entry: Bytes,
}

impl Forge {
    /// `block` is a config block.
    pub(super) fn new(shared: Arc<Shared>, id: ConsenterId, block: Block) -> Self {
        let bundle = Bundle::from_block(&block).expect("a committed config should be valid");
        let updates = [&shared.administrator.0, &shared.identity]
            .map(|signer| update(&bundle, signer, &shared.identity));
        let data = Opened::open(updates[0].clone()).expect("an envelope").data;
        let next = propose_config_update(&bundle, data).expect("a committed config should allow updates");
        let config = delimited(1, &[&next.bundle.config().encode_to_vec()]);
        let [config_entry, unauthorised_entry] = updates.map(|update| {
            let data = [config.clone(), delimited(2, &[&update])].concat().into();
            shared
                .signer(bundle.channel_id())
                .sign(HeaderType::Config, data, rand::random(), SystemTime::now())
                .bytes
        });
        let last = Decision::from_block(&block, bundle.sequence()).expect("a decision");
        Self {
            shared,
            id,
            bundle,
            tip: block,
            last,
            config_entry,
            unauthorised_entry,
        }
    }

    pub(super) fn append(&mut self, block: Block) {
        if is_config_block(&block) {
            *self = Self::new(self.shared.clone(), self.id, block);
        } else {
            self.last = Decision::from_block(&block, self.bundle.sequence()).expect("a decision");
            self.tip = block;
        }
    }

    pub(super) fn sequence(&self) -> u64 {
        self.last.sequence() + 1
    }

    pub(super) fn bytes_max(&self) -> usize {
        self.bundle.orderer().batch_size.absolute_max_bytes as usize
    }

    pub(super) fn transaction(&self) -> Bytes {
        self.shared
            .signer(self.bundle.channel_id())
            .transaction("faulty".into())
            .bytes
    }

    pub(super) fn proposal(&self, view: u64, entries: Vec<Bytes>) -> Proposal {
        let (header, last) = (self.tip.header.as_ref().expect("a header"), self.last.metadata());
        let continues_view = last.view_id == view && header.number > 0;
        let expected = ExpectedBlock {
            number: BlockNumber(header.number).next(),
            previous_hash: header_hash(header),
            last_config: last_config(&self.tip).expect("the index of the last config"),
            config_seq: self.bundle.sequence(),
            metadata: ViewMetadata {
                view_id: view,
                latest_sequence: self.sequence(),
                decisions_in_view: if continues_view {
                    last.decisions_in_view + 1
                } else {
                    0
                },
                ..ViewMetadata::default()
            },
            count_max: entries.len(),
            bytes_max: self.bytes_max(),
        };
        proposal::build(&expected, entries)
    }

    pub(super) fn pre_prepare(&self, view: u64, proposal: Proposal) -> Content {
        Content::PrePrepare(PrePrepare {
            view,
            seq: self.sequence(),
            proposal: Some(proposal),
            ..PrePrepare::default()
        })
    }

    /// Returns the Prepare and the Commit for a proposal. A signature with a random nonce counts in every view.
    pub(super) fn votes(&self, view: u64, proposal: &Proposal) -> [Content; 2] {
        let (metadata, digest) = (proposal::view_metadata(proposal), proposal::digest(proposal));
        let (seq, assist) = (metadata.latest_sequence, false);
        let signature = signature::sign_block(proposal, self.id, rand::random(), &self.shared.keys);
        [
            Content::Prepare(Prepare {
                view,
                seq,
                digest: digest.clone(),
                assist,
            }),
            Content::Commit(Commit {
                view: metadata.view_id,
                seq,
                digest,
                signature,
                assist,
            }),
        ]
    }

    pub(super) fn view_data(&self, next_view: u64, prepared: Option<Proposal>) -> SignedViewData {
        let data = ViewData {
            next_view,
            last_decision: Some(self.last.proposal.clone()),
            last_decision_signatures: self.last.signatures.clone(),
            in_flight_prepared: prepared.is_some(),
            in_flight_proposal: prepared,
        };
        signature::sign_view_data(&data, self.id, &self.shared.keys).expect("a signature")
    }
}

/// Returns an update of the batch size. Config signatures do not cover the envelope, so any sender can rebuild it.
fn update(bundle: &Bundle, signer: &SigningIdentity, sender: &SigningIdentity) -> Bytes {
    let change = BatchChange {
        max_message_count: Some(bundle.orderer().batch_size.max_message_count ^ 1),
        ..BatchChange::default()
    };
    let edited = set_batch(bundle.config().clone(), &change).expect("a batch size");
    let update = compute_update(bundle.channel_id().as_str(), bundle.config(), &edited).expect("an update");
    let mut envelope = UpdateEnvelope::new(bundle.channel_id().clone(), &update);
    envelope.sign(signer, rand::random());
    envelope.seal(sender, rand::random(), SystemTime::now())
}

pub(super) fn consensus_request(content: Content) -> Bytes {
    let message = Message {
        content: Some(content),
    };
    delimited(1, &[&delimited(1, &[&message.encode_to_vec()])])
}

pub(super) fn forward_request(envelope: &Bytes) -> Bytes {
    delimited(2, &[&delimited(2, &[envelope])])
}
