use super::*;
use crate::testing::copy;

#[test]
fn copy_is_acknowledged_only_with_a_durable_block() {
    let mut core = SoloCore::new(Height(5), ConfigSeq(0), batch_config(3, 1000, 2));
    let mut actions = Vec::new();
    for (ticket, name) in (1..).map(TicketId).zip(["a", "b", "a", "c", "b"]) {
        let submission = copy(name, 5);
        core.step(
            Event::Submitted { ticket, submission },
            &Rules(ConfigSeq(0)),
            &mut actions,
        );
    }
    let indexes = actions.drain(..).filter_map(|action| match action {
        Action::Place(_, Placement::At(position)) => Some((position.block.0, position.index)),
        Action::Resolve { .. } | Action::ResolveOne { .. } => panic!("{action:?} precedes the write"),
        _ => None,
    });
    assert_eq!(
        indexes.collect::<Vec<_>>(),
        [(5, 0), (5, 1), (5, 0), (5, 2), (5, 1)]
    );
    let (number, through) = (BlockNumber(5), TicketId(5));
    core.step(Event::Written { number }, &Rules(ConfigSeq(0)), &mut actions);
    assert_eq!(
        actions,
        [Action::Resolve {
            through,
            outcome: Ok(number)
        }]
    );
}

#[test]
fn copy_above_the_height_is_not_ordered() {
    let mut core = SoloCore::new(Height(5), ConfigSeq(0), batch_config(1, 1000, 2));
    let (ticket, submission, mut actions) = (TicketId(1), copy("a", 6), Vec::new());
    core.step(
        Event::Submitted { ticket, submission },
        &Rules(ConfigSeq(0)),
        &mut actions,
    );
    let behind = Placement::Behind(Height(5));
    let outcome = behind.outcome();
    assert_eq!(
        actions,
        [
            Action::Place(ticket, behind),
            Action::ResolveOne { ticket, outcome }
        ]
    );
}
