//! Table-driven tests of the states that the watcher registers after each event.

use bytes::Bytes;

use super::*;
use crate::watch::AdjudicatorEventKind;
use crate::watch::testing::concluded;
use state::modules::settlement::states::LEDGER_STATE;
use state::modules::settlement::testing::lock;
use state::wire::settlement::{LedgerState, Part};

/// The payment channel, or its sub-channel.
#[derive(Clone, Copy)]
enum Who {
    Ledger,
    Sub,
}

use Who::{Ledger, Sub as SubChannel};

enum Arrival {
    /// The client publishes a state.
    Published(Who, u64),
    Registered(Who, u64),
    Progressed(u64),
    Concluded,
}

use Arrival::{Concluded, Progressed, Published, Registered};

/// The ledger and sub-channel versions that the watcher registers, if any.
type Shown = Option<(u64, u64)>;

fn check(name: &str, with_sub: bool, table: &[(Arrival, Shown)]) {
    let case = States::new();
    let mut family = Family::new(&TAG, case.first(Some(case.ledger(5)))).unwrap();
    if with_sub {
        let first = case.first_sub(Some(case.sub_state(5)));
        family.add_sub(first).unwrap();
    }
    for (step, (arrival, expected)) in table.iter().enumerate() {
        let id = |who: Who| match who {
            Ledger => case.id(),
            SubChannel => case.sub_id(),
        };
        let (who, version, kind) = match *arrival {
            Published(who, version) => {
                let state = match who {
                    Ledger => case.ledger(version),
                    SubChannel => case.sub_state(version),
                };
                assert_eq!(family.publish(&id(who), state), Ok(true), "{name}: step {step}");
                continue;
            }
            Registered(who, version) => (who, version, registered()),
            Progressed(version) => {
                let (state, mover) = (LedgerState::default(), Part::Leader);
                (Ledger, version, AdjudicatorEventKind::Progressed { state, mover })
            }
            Concluded => (Ledger, 0, concluded()),
        };
        let event = AdjudicatorEvent {
            number: step as u64,
            id: id(who),
            family: case.id(),
            version,
            until: 0,
            kind,
        };
        let expected = expected.map(|(ledger, sub)| {
            let sub = with_sub.then(|| Some(case.sub_state(sub)));
            let states = std::iter::once(Some(case.ledger(ledger))).chain(sub);
            states.collect::<Vec<_>>()
        });
        let shown = family.refutation(&event);
        let shown = shown.map(|family| family.into_iter().map(|shown| shown.state).collect::<Vec<_>>());
        assert_eq!(shown, expected, "{name}: step {step}");
    }
}

#[test]
fn older_state_is_refuted_once_without_sub_channels() {
    check("newest", false, &[(Registered(Ledger, 5), None)]);
    check("newer", false, &[(Registered(Ledger, 6), None)]);
    check("older", false, &[(Registered(Ledger, 4), Some((5, 0)))]);
    let two = [
        (Registered(Ledger, 3), Some((5, 0))),
        (Registered(Ledger, 4), None),
    ];
    check("two older ones in a row", false, &two);
    check("progressed", false, &[(Progressed(4), None)]);
    check("concluded", false, &[(Concluded, None)]);
}

#[test]
fn sub_channel_states_are_registered_with_their_parent() {
    let newest = [(Registered(Ledger, 5), None), (Registered(SubChannel, 5), None)];
    check("newest for both", true, &newest);
    let newer = [(Registered(Ledger, 6), None), (Registered(SubChannel, 7), None)];
    check("newer for both", true, &newer);
    let older = [
        (Registered(Ledger, 4), Some((5, 5))),
        (Registered(SubChannel, 4), None),
    ];
    check("older for both", true, &older);
    let with_newer = [
        (Registered(Ledger, 4), Some((5, 5))),
        (Published(SubChannel, 6), None),
        (Registered(SubChannel, 4), Some((5, 6))),
        (Published(Ledger, 7), None),
        (Registered(Ledger, 5), Some((7, 6))),
        (Registered(Ledger, 6), None),
    ];
    check("older, and newer ones published", true, &with_newer);
    let only_sub = [
        (Registered(Ledger, 5), None),
        (Registered(SubChannel, 0), Some((5, 5))),
    ];
    check("only the sub-channel's state is older", true, &only_sub);
    check("progressed", true, &[(Progressed(4), None)]);
    check("concluded", true, &[(Concluded, None)]);
}

#[test]
fn published_state_replaces_only_older_states() {
    let case = States::new();
    let mut family = Family::new(&TAG, case.first(None)).unwrap();
    let mut publish = |state| family.publish(&case.id(), state);
    assert_eq!(publish(case.ledger(3)), Ok(true));
    assert_eq!(publish(case.ledger(3)), Ok(false), "the same again");
    assert_eq!(publish(case.settled(3)), Err(PublishError::Conflict));
    assert_eq!(publish(case.ledger(2)), Err(PublishError::Stale));
    let unsigned = Signed {
        follower: Bytes::new(),
        ..case.ledger(4)
    };
    assert_eq!(publish(unsigned), Err(PublishError::NotComplete));
    assert_eq!(publish(case.sub_state(4)), Err(PublishError::NotComplete));
    assert_eq!(
        family.publish(&case.sub_id(), case.sub_state(4)),
        Err(PublishError::Closed)
    );
}

/// The newest preimages are retained, along with every preimage that a lock needs.
#[test]
fn preimages_are_bounded_and_removed_with_their_locks() {
    let case = States::new();
    let mut family = Family::new(&TAG, case.first(None)).unwrap();
    let with_lock = |version| {
        let mut state = case.pair.state(version, 6, 10);
        state.locks.push(lock(Part::Leader, 4, [1; 32], 40));
        case.pair.sign(LEDGER_STATE, &state)
    };
    assert!(family.add_preimage([1; 32]));
    assert!(!family.add_preimage([1; 32]));
    family.publish(&case.id(), with_lock(1)).unwrap();
    for number in 0u32..1000 {
        let mut preimage = [0; 32];
        preimage[..4].copy_from_slice(&number.to_be_bytes());
        family.add_preimage(preimage);
    }
    let kept = &family.record().preimages;
    assert_eq!(kept.len(), 512);
    assert_eq!(
        kept[0][..],
        [1; 32],
        "a preimage with an open lock should be kept"
    );
    family.publish(&case.id(), case.settled(2)).unwrap();
    assert_eq!(
        family.record().preimages.len(),
        511,
        "the settlement should be complete"
    );
}
