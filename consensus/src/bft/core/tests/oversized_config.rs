//! A config entry whose encoding is larger than the size that the limits count. Member 2 is Byzantine.

use protos::wire::smartbftprotos::{NewView, SignedViewData};

use super::forging::*;
use super::world::*;
use crate::bft::proposal::ExpectedBlock;

fn sent_view_data(world: &mut World, id: u64) -> SignedViewData {
    let found = world.node(id).sent.iter().find_map(|sent| match sent {
        Content::ViewData(signed) => Some(signed.clone()),
        _ => None,
    });
    found.unwrap()
}

/// Member 2 leads view 1. It shows members 3 and 4 a `NewView` with a valid config request that is preceded by `padding`
/// bytes in an overwritten payload field, and then stays silent. Returns the heights of the correct members after
/// 20 minutes, a restart of all three, and 2 more minutes with a new request. Also returns the reason for member 1's last
/// rejection of a message.
fn heights_after_new_view(padding: usize) -> ([usize; 3], Option<String>) {
    let mut world = World::running(1..=4);
    world.crash(2);
    world.cut_off(1); // only for a few seconds
    world.ticks(5 * SECOND);
    for to in [3, 4] {
        world.forge(2, to, view_change(1));
    }
    world.run();

    let mut entry = Vec::new();
    if padding > 0 {
        prost::encoding::bytes::encode(1, &vec![0; padding], &mut entry);
    }
    entry.extend_from_slice(config_request("c").submission.envelope.entry());
    let expected = ExpectedBlock {
        metadata: world.core(3).ledger.next_metadata(0),
        ..world.core(3).expected()
    };
    let proposal = build(&expected, vec![entry.into()]);
    let signed_view_data = vec![
        view_data(&world, 2, 3, 1, Some(&proposal)),
        sent_view_data(&mut world, 3),
        sent_view_data(&mut world, 4),
    ];
    for to in [3, 4] {
        let signed_view_data = signed_view_data.clone();
        world.forge(2, to, Content::NewView(NewView { signed_view_data }));
    }
    world.run();

    world.cut.clear();
    world.submit(1, request("a"));
    for _ in 0..120 {
        world.ticks(10 * SECOND);
        world.nodes.values_mut().for_each(|node| node.sent.clear());
    }
    for id in [1, 3, 4] {
        world.crash(id);
        world.start(id);
    }
    world.submit(1, request("b"));
    world.ticks(120 * SECOND);
    let refusal = world
        .node(1)
        .notices
        .iter()
        .rev()
        .find_map(|notice| match notice {
            Notice::Refused { reason, .. } => Some(reason.clone()),
            _ => None,
        });
    ([1, 3, 4].map(|id| world.node(id).height()), refusal)
}

#[test]
fn unpadded_config_in_a_new_view_does_not_halt_the_channel() {
    let (heights, _) = heights_after_new_view(0);
    assert!(heights.iter().all(|height| *height > 2), "{heights:?}");
}

#[test]
fn padded_config_in_a_new_view_does_not_halt_the_channel() {
    // The limit for the requests of a block is 10,240 bytes, and the limit for view data is about 218,000 bytes.
    let (heights, refusal) = heights_after_new_view(250_000);
    assert!(
        heights.iter().all(|height| *height > 1),
        "three correct members order nothing: heights {heights:?}, last rejection {refusal:?}"
    );
}
