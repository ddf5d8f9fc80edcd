//! The memory that a faulty member can occupy with unverified messages (`docs/spec/bft.md` §3.6).

use bytes::Bytes;
use prost::Message as _;
use prost::encoding::bytes::encode as encode_field;
use protos::wire::smartbftprotos::{NewView, PrePrepare, Proposal, Signature, SignedViewData};

use super::forging::{view_change, view_data};
use super::replica::encode;
use super::world::*;

/// Nearly the size limit of a proposal.
const PADDING_BYTES: usize = 70_000;

/// Delivers the messages, and returns handles to their buffers.
fn deliver(world: &mut World, from: u64, to: u64, messages: Vec<Bytes>) -> Vec<Bytes> {
    for payload in messages.clone() {
        let from = ConsenterId(from);
        world.step(to, Event::Received { from, payload });
    }
    messages
}

fn retained(buffers: &[Bytes]) -> usize {
    buffers.iter().filter(|buffer| !buffer.is_unique()).count()
}

fn proposal(view: u64, seq: u64) -> PrePrepare {
    let proposal = Proposal {
        payload: Bytes::from_static(b"x"),
        ..Proposal::default()
    };
    PrePrepare {
        view,
        seq,
        proposal: Some(proposal),
        prev_commit_signatures: Vec::new(),
    }
}

#[test]
fn proposals_count_at_their_received_size() {
    let paddings: [fn(PrePrepare) -> Bytes; 3] = [
        |mut message| {
            message.proposal.as_mut().unwrap().header = vec![0_u8; PADDING_BYTES].into();
            encode(Content::PrePrepare(message))
        },
        |mut message| {
            message.prev_commit_signatures.push(Signature {
                msg: vec![0_u8; PADDING_BYTES].into(),
                ..Signature::default()
            });
            encode(Content::PrePrepare(message))
        },
        |message| {
            let mut with_unknown_field = message.encode_to_vec();
            encode_field(15, &vec![0_u8; PADDING_BYTES], &mut with_unknown_field);
            let mut outer = Vec::new();
            encode_field(1, &with_unknown_field, &mut outer);
            outer.into()
        },
    ];
    for pad in paddings {
        let mut world = World::running(1..=4);
        let messages = (100..116).map(|seq| pad(proposal(0, seq))).collect();
        let buffers = deliver(&mut world, 1, 3, messages);
        assert_eq!(retained(&buffers), 2);
    }
}

#[test]
fn messages_for_the_next_view_are_kept_only_during_a_view_change() {
    for (is_requesting, kept) in [(false, 0), (true, 3)] {
        let mut world = World::running(1..=4);
        let unsigned = SignedViewData {
            signature: vec![0_u8; PADDING_BYTES].into(),
            ..view_data(&world, 4, 4, 1, None)
        };
        let signed_view_data = vec![unsigned.clone()];
        let from_leader = [
            Content::PrePrepare(proposal(1, 1)),
            Content::NewView(NewView { signed_view_data }),
        ];
        let mut buffers = deliver(&mut world, 2, 3, from_leader.map(encode).to_vec());
        buffers.extend(deliver(
            &mut world,
            4,
            2,
            vec![encode(Content::ViewData(unsigned))],
        ));
        world.cut_off_all();
        for to in [2, 3] {
            world.forge(if is_requesting { 1 } else { 4 }, to, view_change(1));
        }
        world.ticks(1);
        assert_eq!(retained(&buffers), kept);
    }
}
