//! A leader that cannot write requests the next view.

use protos::BlockNumber;

use super::world::*;
use crate::bft::testing::TestKeys;
use crate::support::WriteError;

#[test]
fn only_the_leader_starts_a_view_change_on_request() {
    let mut world = World::running(1..=4);
    for (id, view) in [(3, 0), (1, 1)] {
        world.step(id, Event::TransferLeadership);
        world.run();
        assert_eq!([1, 2, 3, 4].map(|id| world.core(id).view().view), [view; 4]);
    }
}

#[test]
fn leader_with_a_failed_write_is_replaced_without_a_tick() {
    let mut world = World::running(1..=4);
    let error = WriteError {
        number: BlockNumber(1),
        reason: "read-only file system".to_owned(),
    };
    // The test driver would panic at the action that reports the failure.
    let core = world.node(1).core.as_mut().unwrap();
    core.step(Event::WriteFailed(error), &TestKeys(1), &mut Vec::new());
    world.step(1, Event::TransferLeadership);
    world.run();
    for id in 2..=4 {
        let status = world.core(id).view();
        assert_eq!((status.view, status.is_stopped), (1, false));
    }
}
