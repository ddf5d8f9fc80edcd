//! Stated heights on their way through a chain (`docs/spec/bft.md` §3.2).

use protos::{ConfigSeq, ConsenterId, Height};

use super::submit;
use super::world::{World, normal};
use crate::bft::ordered::TOO_OLD;
use crate::testing::chains::assert_exactly_once;
use crate::transport::ClusterMessage;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn copy_from_a_pruned_block_is_not_ordered_after_restart() {
    let world = World::started(4);
    for name in ["a", "b", "c"] {
        submit(&world, 1, vec![name.to_owned()]).await;
    }
    world.converge(&[1, 2, 3, 4], 4).await;
    for id in [4, 3, 2, 1] {
        world.stop(id).await;
        world.prune(id, 2);
    }
    world.ids().for_each(|id| world.start(id));
    let leader = world.chain(1);
    for (name, height, refusal) in [("a", 1, Some(TOO_OLD.as_str())), ("d", 3, None)] {
        let envelope = normal(name).envelope.with_absent_below(Height(height));
        assert_eq!(leader.refusal(&envelope), refusal);
        let message = ClusterMessage::Submit {
            envelope,
            config_seq: ConfigSeq(0),
            mark: None,
        };
        leader.receive(ConsenterId(2), message).unwrap();
    }
    world.converge(&[1], 5).await;
    assert_exactly_once(&world.blocks(1), 4);
}
