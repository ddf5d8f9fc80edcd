//! Handling of unusual messages, and status reporting.

use prost::Message as _;
use protos::wire::smartbftprotos::{
    Commit, Message, NewView, PrePrepare, Prepare, Proposal, Signature, SignedViewData, ViewData,
};

use super::world::*;
use crate::bft::core::nonces::Nonces;

#[test]
fn malformed_messages_cause_no_panic() {
    let mut world = World::running(1..=4);
    world.submit(1, request("a"));
    world.run();
    world.crash(1);
    world.ticks(6 * SECOND);
    let sent: Vec<_> = world.nodes.values().flat_map(|node| node.sent.clone()).collect();
    let mut chance = Nonces::new(7);
    for content in sent.into_iter().chain(odd_messages()) {
        let message = Message {
            content: Some(content),
        };
        let payload = message.encode_to_vec();
        for _ in 0..20 {
            let mut payload = payload.clone();
            let [offset, value, cut, ..] = chance.number().to_be_bytes().map(usize::from);
            if !payload.is_empty() {
                let length = payload.len();
                payload[offset * 97 % length] ^= u8::try_from(value).unwrap();
                payload.truncate(length - cut % 3);
            }
            for from in [1, 2, 4, 9] {
                let from = ConsenterId(from);
                let payload = payload.clone().into();
                world.step(3, Event::Received { from, payload });
            }
        }
    }
    world.start(1);
    world.ticks(120 * SECOND);
    let ticket = world.submit(2, request("b"));
    world.ticks(20 * SECOND);
    assert!(world.node(2).outcomes[&ticket].is_ok());
}

/// Messages with missing, empty or extreme field values.
fn odd_messages() -> Vec<Content> {
    let digest = "0".repeat(64);
    let signed = SignedViewData {
        raw_view_data: ViewData {
            next_view: u64::MAX,
            last_decision: Some(Proposal::default()),
            ..ViewData::default()
        }
        .encode_to_vec()
        .into(),
        ..SignedViewData::default()
    };
    vec![
        Content::PrePrepare(PrePrepare::default()),
        Content::PrePrepare(PrePrepare {
            view: u64::MAX,
            seq: u64::MAX,
            proposal: Some(Proposal::default()),
            prev_commit_signatures: vec![Signature::default()],
        }),
        Content::Prepare(Prepare {
            view: u64::MAX,
            seq: u64::MAX,
            digest: digest.clone(),
            assist: false,
        }),
        Content::Commit(Commit {
            view: 0,
            seq: 2,
            digest,
            signature: Some(Signature::default()),
            assist: false,
        }),
        Content::ViewData(SignedViewData::default()),
        Content::ViewData(signed.clone()),
        Content::NewView(NewView::default()),
        Content::NewView(NewView {
            signed_view_data: vec![signed],
        }),
    ]
}

#[test]
fn oversized_messages_are_rejected() {
    let mut world = World::running(1..=4);
    let huge = Proposal {
        payload: vec![0; 1 << 20].into(),
        ..Proposal::default()
    };
    let message = PrePrepare {
        view: 0,
        seq: 1,
        proposal: Some(huge),
        prev_commit_signatures: Vec::new(),
    };
    world.forge(1, 2, Content::PrePrepare(message));
    let refused = |notice: &Notice| matches!(notice, Notice::Refused { reason, .. } if reason.contains("exceeds the limit"));
    assert!(world.node(2).notices.iter().any(refused));
}

#[test]
fn missing_quorum_is_reported_despite_live_leader() {
    let mut world = World::running(1..=4);
    world.ticks(8 * SECOND);
    assert_eq!(world.core(3).status().trouble, None);
    world.crash(2);
    world.crash(4);
    world.ticks(8 * SECOND);
    let status = world.core(3).status();
    assert_eq!(status.leader, Some(ConsenterId(1)));
    let problem = "2 of 4 consenters are responding, 3 are needed";
    assert_eq!(status.trouble.as_deref(), Some(problem));
}

#[test]
fn reported_sequence_depends_on_decision_since_view_start() {
    let mut world = World::running(1..=4);
    assert_eq!(world.core(1).snapshot().reported_sequence, 1);
    world.submit(1, request("a"));
    world.run();
    assert_eq!(world.core(1).snapshot().reported_sequence, 1);
    world.crash(2);
    world.start(2);
    assert_eq!(world.core(2).snapshot().reported_sequence, 2);
}
