//! Fields that a later release of Fabric may add (`docs/spec/bft.md` §1.1).

use std::collections::BTreeMap;
use std::sync::LazyLock;

use bytes::Bytes;
use proptest::prelude::*;
use protos::ConfigSeq;
use protos::wire::smartbftprotos::{HeartBeatResponse, SignedViewData, ViewData};
use unknown_fields::unknown_fields;

use super::forging::{locked, pre_prepare, proposal, restart_with};
use super::replica::encode;
use super::world::*;
use crate::bft::core::limits::MessageLimits;
use crate::bft::outline::Outline;
use crate::bft::signature::read_view_data;
use crate::bft::testing::with_metadata;

const MESSAGE: &str = "smartbftprotos.Message";

/// The last message of each kind in a run with a view change that finishes a proposal.
static MESSAGES: LazyLock<Vec<Content>> = LazyLock::new(|| {
    let mut world = World::running(1..=4);
    world.submit(1, request("a"));
    world.ticks(2 * SECOND);
    world.loses = |_, _, content| matches!(content, Content::Commit(_));
    world.submit(1, request("b"));
    world.run();
    world.crash(1);
    world.ticks(6 * SECOND);
    let sent = world.nodes.into_values().flat_map(|node| node.sent);
    let sent = sent.chain([Content::HeartBeatResponse(HeartBeatResponse { view: 1 })]);
    let kinds: BTreeMap<_, _> = sent
        .map(|content| (encode(content.clone())[0], content))
        .collect();
    assert_eq!(kinds.len(), 10);
    kinds.into_values().collect()
});

fn read(payload: &Bytes) -> Content {
    let limits = MessageLimits::new(&config(1..=4), 0);
    limits.read(payload, Outline::read(payload).unwrap()).unwrap()
}

fn view_data(content: Content) -> Vec<ViewData> {
    let signed: Vec<SignedViewData> = match content {
        Content::ViewData(signed) => vec![signed],
        Content::NewView(message) => message.signed_view_data,
        _ => Vec::new(),
    };
    signed
        .iter()
        .map(|signed| read_view_data(signed).unwrap())
        .collect()
}

proptest! {
    #[test]
    fn unknown_fields_are_skipped_in_each_kind_of_message(fields in unknown_fields()) {
        for content in &*MESSAGES {
            assert_eq!(read(&fields.insert(MESSAGE, &encode(content.clone()), &[])), *content);
        }
    }

    #[test]
    fn unknown_fields_are_skipped_in_view_data(fields in unknown_fields()) {
        let embedded = [("smartbftprotos.SignedViewData.raw_view_data", "smartbftprotos.ViewData")];
        for content in &*MESSAGES {
            let extended = fields.insert(MESSAGE, &encode(content.clone()), &embedded);
            assert_eq!(view_data(read(&extended)), view_data(content.clone()));
        }
    }

    #[test]
    fn prepared_proposal_with_unknown_view_metadata_is_finished(fields in unknown_fields()) {
        let mut world = World::running(1..=4);
        world.crash(1);
        let plain = proposal(&world, 2, 0, vec![request("a")]);
        let metadata = fields.insert("smartbftprotos.ViewMetadata", &plain.metadata, &[]);
        let proposal = with_metadata(&plain, metadata);
        for id in [2, 3] {
            restart_with(&mut world, id, locked(&proposal, id, 0), 1);
        }
        restart_with(&mut world, 4, Vec::new(), 1);
        world.ticks(10 * SECOND);
        let decision = Decision::from_block(&world.node(4).blocks[1], ConfigSeq(0)).unwrap();
        assert_eq!(decision.proposal, proposal);
    }
}

#[test]
fn new_proposal_with_unknown_view_metadata_gets_no_vote() {
    let mut world = World::running(1..=4);
    let plain = proposal(&world, 2, 0, vec![request("a")]);
    let proposal = with_metadata(&plain, [&plain.metadata[..], &[0x78, 0]].concat().into());
    world.forge(1, 2, Content::PrePrepare(pre_prepare(&proposal)));
    world.run();
    assert_eq!(world.node(2).votes(1), [].into());
}

#[test]
fn fields_inside_a_group_count_towards_the_limit() {
    let group = [&[0x63][..], &[0x08, 0].repeat(100), &[0x64]].concat();
    assert!(Outline::read(&group.into()).is_err());
}
