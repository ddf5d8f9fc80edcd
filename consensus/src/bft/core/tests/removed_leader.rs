//! Proposals that a leader sends ahead, for the blocks after its own removal.

use protos::ConfigSeq;

use super::forging::*;
use super::world::*;
use crate::bft::proposal::ExpectedBlock;

#[test]
fn buffered_proposal_of_a_removed_leader_is_not_ordered() {
    let mut world = World::running(1..=5);
    world.next_config = Some(config(2..=5));
    let removal = proposal(&world, 2, 0, vec![config_request("without 1")]);
    let expected = ExpectedBlock {
        last_config: BlockNumber(1),
        config_seq: ConfigSeq(1),
        ..world.core(2).expected().successor(&removal)
    };
    let entry = request("chosen by 1").submission.envelope.into_entry();
    let later = build(&expected, vec![entry]);
    world.crash(1); // member 1 is Byzantine: the following messages are forged
    for to in 2..=5 {
        world.forge(1, to, Content::PrePrepare(pre_prepare(&removal)));
        world.forge(1, to, Content::PrePrepare(pre_prepare(&later)));
    }
    world.ticks(SECOND);
    assert_eq!(world.core(2).view().leader, ConsenterId(2));
    assert_eq!(
        world.node(3).height(),
        2,
        "the new members have ordered a block that the removed member proposed"
    );
}
