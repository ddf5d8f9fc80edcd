//! The ways in which bytes from clients and members reach a node.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use configtx::chain_verify::ChainVerifier;
use consensus::bft::core::evidence::validate_new_view;
use consensus::bft::opening::{current_config, tip};
use consensus::bft::proposal::into_block;
use consensus::bft::signature::sign_view_data;
use consensus::{ClusterMessage, ReceiveError};
use http_body_util::{BodyExt as _, Full};
use orderer::api::deliver::{Client, Deliver};
use orderer::cluster::{Receivers as _, message};
use orderer::codec::framed;
use orderer::multichannel::intake::Checker as _;
use prost::Message as _;
use protos::wire::orderer::SeekInfo;
use protos::wire::raftpb;
use protos::wire::smartbftprotos::{NewView, PrePrepare, ViewData};
use protos::{BlockNumber, ChannelId, ConsenterId, SealedBlock};

use crate::fields::{element, varint};
use crate::node::{BFT, ENTRY_LEVELS, FAULTY, Node, RAFT, Voter, config_entry, transaction, update};
use crate::testing::{self, bft_block};

const SENDER: ConsenterId = ConsenterId(1);
/// The default of `General.MaxRecvMsgSize`.
const MESSAGE_BYTES_MAX: usize = 100 << 20;

#[derive(Clone, Copy, Debug)]
pub(crate) enum EntryPoint {
    Broadcast,
    Deliver,
    AdminUpdate,
    AdminJoin,
    BftForward,
    BftMessage,
    /// The entry of a proposal.
    BftProposal,
    /// The entry of a last decision in a `NewView`.
    BftDecision,
    RaftForward,
    RaftMessage,
    FetchedBlock,
}

impl EntryPoint {
    pub(crate) const ALL: [Self; 11] = [
        Self::BftForward,
        Self::BftMessage,
        Self::BftProposal,
        Self::BftDecision,
        Self::RaftForward,
        Self::RaftMessage,
        Self::FetchedBlock,
        Self::Broadcast,
        Self::Deliver,
        Self::AdminUpdate,
        Self::AdminJoin,
    ];

    /// Returns the size limit for inputs that are processed, and the limit for inputs that are received.
    pub(crate) fn limits(self, voter: &Voter) -> (usize, usize) {
        let envelope = voter.expected.bytes_max;
        match self {
            Self::Deliver => (256 << 10, 256 << 10),
            Self::AdminUpdate | Self::AdminJoin => (1 << 20, 1 << 20),
            Self::BftProposal | Self::BftDecision => (envelope, envelope),
            _ => (envelope, MESSAGE_BYTES_MAX),
        }
    }

    /// Returns well-formed inputs, each with the number of its levels to inflate.
    pub(crate) fn samples(self, voter: &Voter) -> Vec<(Vec<u8>, usize)> {
        let envelopes = match self {
            Self::Broadcast => vec![transaction(), update()],
            Self::AdminUpdate => vec![update()],
            Self::BftForward | Self::BftProposal | Self::RaftForward => vec![transaction(), config_entry()],
            Self::BftDecision => vec![transaction()],
            Self::Deliver => vec![testing::seek(
                &FAULTY,
                BFT,
                &SeekInfo {
                    behavior: 1,
                    ..SeekInfo::default()
                },
            )],
            Self::AdminJoin => return vec![(bft_block(1, 0).encode_to_vec(), 8)],
            Self::FetchedBlock => return vec![(block(voter, config_entry()), 7)],
            Self::BftMessage => return bft_requests(voter).map(|request| (request, 8)).into(),
            Self::RaftMessage => return raft_requests(voter).map(|request| (request, 7)).into(),
        };
        envelopes
            .iter()
            .map(|envelope| (envelope.to_vec(), ENTRY_LEVELS))
            .collect()
    }

    /// Passes `input` to the node, which may accept or reject it.
    pub(crate) async fn send(self, node: &Node, input: Bytes) -> Option<()> {
        let Node { manager, voter, .. } = node;
        match self {
            Self::Broadcast => drop(manager.check(vec![input], SystemTime::now())),
            Self::Deliver => deliver(node, &input).await,
            Self::AdminUpdate => drop(manager.update(input).await),
            Self::AdminJoin => drop(manager.join(protos::limits::decode(input).ok()?).await),
            Self::BftForward => {
                let request = element(2, &element(2, &input));
                receive(node, BFT, message::decode_node(request.into()).ok()?).await;
            }
            Self::BftMessage => receive(node, BFT, message::decode_node(input).ok()?).await,
            Self::BftProposal => drop(voter.votes_for(&voter.propose(input)).await),
            Self::BftDecision => verify_new_view(voter, input),
            Self::RaftForward => {
                let request = element(2, &element(3, &input));
                receive(node, RAFT, message::decode(request.into()).ok()?.1).await;
            }
            Self::RaftMessage => receive(node, RAFT, message::decode(input).ok()?.1).await,
            Self::FetchedBlock => {
                let (genesis, hash) = (BlockNumber::GENESIS, voter.expected.previous_hash);
                let mut verifier = ChainVerifier::after((genesis, hash), genesis, voter.support().config());
                verifier
                    .check_for_storage(&SealedBlock::from_bytes(input).ok()?)
                    .ok()?;
            }
        }
        Some(())
    }
}

async fn receive(node: &Node, channel: &str, message: ClusterMessage) {
    let rules = node.manager.rules(&ChannelId::parse(channel).unwrap()).unwrap();
    if matches!(&message, ClusterMessage::Submit { envelope, .. } if rules.check_limits(envelope).is_err()) {
        return;
    }
    let received = node.chain(channel).receive(SENDER, message);
    assert!(
        matches!(received, Ok(()) | Err(ReceiveError::Bad { .. })),
        "{received:?}"
    );
    // The paused clock advances only when the chain and its blocking tasks are idle.
    tokio::time::sleep(Duration::from_millis(1)).await;
}

#[expect(
    clippy::default_trait_access,
    reason = "the test depends on none of these types"
)]
async fn deliver(node: &Node, request: &[u8]) {
    let (_running, stopping) = tokio::sync::watch::channel(false);
    let service = Deliver {
        channels: Arc::clone(&node.manager) as _,
        time_window: Duration::from_hours(1),
        no_expiration_checks: false,
        binds_to_tls: false,
        recv_bytes_max: MESSAGE_BYTES_MAX,
        budget: Default::default(),
        memory: Default::default(),
        stopping,
        refusals: Arc::default(),
        tasks: Default::default(),
        trace: None,
        telemetry: None,
        metrics: Arc::clone(&node.manager.node().metrics),
    };
    let client = Client::new(([127, 0, 0, 1], 1).into(), None);
    let response = service.call(http::Request::new(Full::new(framed(request))), client);
    response.into_body().collect().await.unwrap();
}

fn block(voter: &Voter, entry: Bytes) -> Vec<u8> {
    let proposal = voter.propose(entry);
    into_block(&proposal, &[voter.sign(&proposal)])
        .unwrap()
        .encode_to_vec()
}

fn view_data(voter: &Voter, entry: Bytes) -> ViewData {
    let proposal = voter.propose(entry);
    ViewData {
        next_view: 1,
        last_decision_signatures: vec![voter.sign(&proposal)],
        last_decision: Some(proposal),
        ..ViewData::default()
    }
}

fn verify_new_view(voter: &Voter, entry: Bytes) {
    let (support, data) = (voter.support(), view_data(voter, entry));
    let signed_view_data = Vec::from_iter(sign_view_data(&data, SENDER, support));
    let config = current_config(support).unwrap();
    let own = tip(support, &config).unwrap().decision;
    validate_new_view(&NewView { signed_view_data }, 1, &own, &config, support);
}

/// A `PrePrepare`, a `ViewData`, a `NewView` and a heartbeat, with an element in each list.
fn bft_requests(voter: &Voter) -> [Vec<u8>; 4] {
    let mut data = view_data(voter, transaction());
    let last = data.last_decision.as_mut().unwrap();
    last.metadata = [&last.metadata[..], &element(4, &[1])].concat().into();
    let signed = sign_view_data(&data, SENDER, voter.support())
        .unwrap()
        .encode_to_vec();
    let pre_prepare = PrePrepare {
        view: 0,
        seq: 1,
        proposal: data.last_decision,
        prev_commit_signatures: data.last_decision_signatures,
    };
    let messages = [
        (1, pre_prepare.encode_to_vec()),
        (6, element(2, &signed)),
        (5, signed),
        (7, varint(2, 1)),
    ];
    messages.map(|(kind, message)| element(1, &element(1, &element(kind, &message))))
}

/// An append and a snapshot. Their index is already committed, so the chain does not apply their foreign block.
fn raft_requests(voter: &Voter) -> [Vec<u8>; 2] {
    let block = block(voter, transaction());
    let entry = [varint(2, 1), varint(3, 1), element(4, &block)].concat();
    let metadata = [element(1, &element(1, &[1, 2, 3])), varint(2, 1), varint(3, 1)].concat();
    let snapshot = [element(1, &block), element(2, &metadata)].concat();
    [
        (raftpb::MessageType::App, element(7, &entry)),
        (raftpb::MessageType::Snap, element(9, &snapshot)),
    ]
    .map(|(kind, body)| {
        let message = [
            varint(1, kind as u64),
            varint(2, 2),
            varint(3, SENDER.0),
            varint(4, 1),
            body,
        ]
        .concat();
        element(
            1,
            &[
                element(1, RAFT.as_bytes()),
                element(2, &message),
                element(3, &element(1, &[1])),
            ]
            .concat(),
        )
    })
}
