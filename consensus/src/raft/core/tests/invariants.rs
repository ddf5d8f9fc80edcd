//! Tests of the runtime invariant checks.

use super::*;
use crate::raft::core::invariants::{Invariants, ObservedState};
use crate::wal::HardState;

fn observed(term: u64, vote: u64, commit: u64, leader: u64) -> ObservedState {
    ObservedState {
        hard_state: HardState { term, vote, commit },
        leader: Some(ConsenterId(leader)).filter(|id| id.0 != 0),
        last: 9,
        applied: 4,
    }
}

#[test]
fn each_invariant_violation_is_reported() {
    let good = [
        observed(2, 0, 5, 0),
        observed(2, 1, 5, 0),
        observed(2, 1, 6, 3),
        observed(2, 1, 6, 0),
    ];
    let next = observed(3, 2, 6, 1);
    for (bad, text) in [
        (observed(1, 1, 6, 3), "the term decreased from 2 to 1"),
        (observed(2, 2, 6, 3), "voted for both 1 and 2 in term 2"),
        (observed(2, 1, 6, 1), "both 3 and 1 are leaders in term 2"),
        (observed(2, 1, 5, 3), "the commit index decreased from 6 to 5"),
        (
            observed(2, 1, 10, 3),
            "indexes are out of order: applied 4, commit 10, last 9",
        ),
    ] {
        let mut invariants = Invariants::default();
        for now in good {
            assert_eq!(invariants.check(now), Ok(()));
        }
        assert_eq!(invariants.check(bad).unwrap_err().to_string(), text);
        assert_eq!(invariants.check(next), Ok(()));
    }
}

#[test]
fn invariant_violation_stops_member_before_sending() {
    let mut world = World::running(&[1, 2, 3]);
    let leader = world.leader().unwrap();
    let waiting = world.submit(leader, "a");
    let later = observed(1_000, 0, 0, 0);
    let core = world.nodes.get_mut(&leader).unwrap().core.as_mut().unwrap();
    core.invariants = Invariants::default();
    core.invariants
        .check(ObservedState { applied: 0, ..later })
        .unwrap();
    world.wire.clear();
    world.tick(1);
    let Some(Action::Broken { reason }) = &world.nodes[&leader].ended else {
        panic!("the member is still running");
    };
    assert!(reason.starts_with("the term decreased from 1000 to "), "{reason}");
    assert!(matches!(world.ticket_outcome(leader, waiting), Some(Err(_))));
    assert!(!world.wire.iter().any(|(from, ..)| *from == leader));
}
