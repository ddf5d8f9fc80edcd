//! Members that have lost their log, their disk or old blocks.

use std::sync::Arc;

use protos::block::orderer_metadata;
use protos::{ChannelId, ConsenterId};

use super::submit;
use super::world::{World, normal};
use crate::bft::{StoppedBft, testing};
use crate::consenter::ConsenterMetadata;
use crate::stopped::{LedgerEnd, StoppedLog as _};
use crate::testing::chains::{open_log, until};
use crate::wal::Wal as _;

fn channel() -> ChannelId {
    ChannelId::parse("testchannel").unwrap()
}

async fn order(world: &World, id: u64, name: &str) {
    let outcomes = submit(world, id, vec![name.to_owned()]).await;
    assert!(outcomes[0].is_ok(), "{outcomes:?}");
}

/// Runs the BFT part of `orderer ledger accept-copy` on a stopped member. Returns whether it started a new log.
fn accept_copy_on(world: &World, id: u64) -> bool {
    let newest = world.ledger(id).pop().unwrap();
    let metadata = orderer_metadata(&newest).unwrap().unwrap().consenter_metadata;
    let members = testing::config(1..=4).members;
    let log = StoppedBft(Arc::new(Some(Ok(open_log(&world.folder(id))))));
    let end = LedgerEnd {
        channel: &channel(),
        newest: &newest,
        metadata: &ConsenterMetadata(metadata),
        members: &members,
        own: members.iter().find(|member| member.id == ConsenterId(id)),
    };
    log.accept_loss(&end).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn wiped_member_is_silent_across_restarts_until_vouched_for() {
    let world = World::new(4);
    // With member 3 stopped, every block is signed by member 4.
    for id in [1, 2, 4] {
        world.start(id);
    }
    for name in ["a", "b"] {
        order(&world, 1, name).await;
    }
    world.converge(&[1, 2, 4], 3).await;
    world.stop(4).await;
    world.wipe(4);
    for _ in 0..2 {
        world.start(4);
        let is_silent = || {
            let problem = world
                .chain(4)
                .status()
                .cluster?
                .trouble
                .expect("it is never ready");
            problem.contains("accept-copy").then_some(())
        };
        until("its silence", is_silent).await;
        world.stop(4).await;
    }
    assert!(accept_copy_on(&world, 4));
    assert!(!accept_copy_on(&world, 4), "its new log is complete");
    world.start(4);
    order(&world, 1, "c").await;
}

/// The member cannot know whether the pruned block had the envelope, and a second copy is better than a loss.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn saved_envelope_is_kept_if_a_block_was_pruned() {
    let world = World::started(4);
    for name in ["a", "b"] {
        order(&world, 1, name).await;
    }
    world.converge(&[1, 2, 3, 4], 3).await;
    for id in world.ids() {
        world.stop(id).await;
        world.prune(id, 1);
    }
    let write = crate::testing::saving(&normal("saved"));
    open_log(&world.folder(4)).write(&[(channel(), write)]).unwrap();
    world.start(4);
    assert_eq!(world.chain(4).load().pending, 1);
    for id in [1, 2, 3] {
        world.start(id);
    }
    world.converge(&[1, 2, 3, 4], 4).await;
    assert_eq!(world.blocks(4).concat(), ["a", "b", "saved"]);
}
