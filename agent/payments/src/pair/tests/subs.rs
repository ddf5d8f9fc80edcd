//! Tests sub-channels, which hold part of a payment channel's funds in their own states until they are settled.

use super::*;
use crate::wire::payments::{OpenSub, SettleSub};

pub(super) fn open(leader: u64, follower: u64) -> Change {
    Change::OpenSub(Box::new(OpenSub {
        first: Some(each(leader, follower)),
    }))
}

pub(super) fn settle(sub: &Sub) -> Change {
    Change::SettleSub(Box::new(SettleSub {
        nonce: sub.nonce.clone(),
        last: None,
    }))
}

/// Returns a `Line` with a sub-channel in which the leader has 10 and the follower has 5.
fn with_sub() -> (Line, Sub, Id) {
    let mut line = Line::new();
    line.want(1, open(10, 5), 1);
    line.settle();
    let complete = line.members[0].complete();
    let (sub, state) = (complete.subs[0].clone(), complete.id.clone());
    assert_eq!(complete.balances, Some(each(40, 45)));
    let id = sub_id(&state, &sub);
    (line, sub, id)
}

#[test]
fn settling_sub_channel_returns_its_latest_balances() {
    let (mut line, sub, id) = with_sub();
    line.want_in(0, Some(&id), pay(4), 1);
    line.want_in(1, Some(&id), pay(1), 1);
    line.want(0, pay(7), 1);
    line.settle();
    assert_eq!(line.members[0].complete().balances, Some(each(33, 52)));
    line.want(0, settle(&sub), 1);
    line.settle();
    assert_eq!(line.members[1].complete().balances, Some(each(40, 60)));
    assert_eq!(
        line.members[1].request(Some(&id), pay(1)),
        Err(RequestError::NoSub),
        "the settlement should be complete"
    );
    // Reopening creates a different sub-channel.
    line.want(1, open(10, 5), 1);
    line.settle();
    assert_ne!(line.members[0].complete().subs, [sub]);
}

/// The half-signed state is enforceable, so its payments would be made twice or not at all.
#[test]
fn sub_channel_settles_only_without_half_signed_state() {
    let (mut line, sub, id) = with_sub();
    line.want_in(0, Some(&id), pay(4), 0);
    line.want(0, settle(&sub), 1);
    assert!(
        line.wire.is_empty(),
        "the sub-channel's last state is awaiting a signature"
    );
    line.want_in(0, Some(&id), pay(1), 1);
    line.settle();
    assert_eq!(line.members[0].complete().balances, Some(each(46, 54)));
    let is_reported =
        |reported: &BTreeMap<(Option<Id>, i32, u64), Request>| reported.keys().any(|(sub, ..)| sub.is_some());
    assert!(line.reported.iter().all(is_reported));
}

#[test]
fn settling_sub_channel_signs_no_new_states() {
    let (mut line, sub, id) = with_sub();
    line.want(0, settle(&sub), 0);
    assert_eq!(
        line.members[0].request(Some(&id), pay(1)),
        Err(RequestError::NoSub)
    );
    let requests = vec![request(Part::Follower, 1, pay(1))];
    let steps = line.members[0].received(Some(&id), Kind::Ask(Ask { requests }), &PairContext::default());
    assert!(steps.subs.values().all(|step| step.send.is_empty()));
}

/// A void would revive a sub-channel that the refused, still enforceable state has settled.
#[test]
fn state_settling_sub_channel_is_never_voided() {
    let (mut line, sub, _) = with_sub();
    line.want(0, settle(&sub), 0);
    let version = line.members[0].half().unwrap().version;
    let steps = line.members[0].received(None, refuse(version, Vec::new()), &PairContext::default());
    assert!(steps.ledger.must_close && steps.ledger.send.is_empty());
}

#[test]
fn follower_refuses_settlement_with_outdated_balances() {
    let (mut line, sub, id) = with_sub();
    line.want_in(0, Some(&id), pay(4), 1);
    line.settle();
    for (last, is_signed) in [(each(10, 5), false), (each(6, 9), true)] {
        let settle = SettleSub {
            nonce: sub.nonce.clone(),
            last: Some(last),
        };
        let done = line.members[0].complete().leader_done;
        let changes = vec![request(
            Part::Leader,
            done + 1,
            Change::SettleSub(Box::new(settle)),
        )];
        let state = next_state(line.members[0].complete(), &changes).unwrap();
        let mut follower = line.members[1].clone();
        let steps = follower.received(None, proposal(&state, changes), &PairContext::default());
        assert!(matches!(&steps.ledger.send[..], [Kind::Sign(_)]) == is_signed);
        assert!(matches!(&steps.ledger.send[..], [Kind::Refuse(_)]) != is_signed);
    }
}

#[test]
fn channel_with_sub_channel_cannot_finish() {
    let (mut line, ..) = with_sub();
    line.want(0, Change::Finish(Finish {}), 1);
    line.settle();
    let verdicts: Vec<_> = line.reported[1].values().map(Request::verdict).collect();
    assert_eq!(verdicts, [Verdict::Locked, Verdict::Good]);
    assert!(!line.members[0].complete().r#final);
    assert!(
        line.want(0, pay(1), 1).is_some(),
        "the payment channel should stay usable"
    );
}

/// The members would disagree, and one of them would have to close the payment channel.
#[test]
fn settlement_with_half_signed_state_is_refused() {
    for (is_forgotten, is_signed) in [(false, true), (true, false)] {
        let (mut line, sub, id) = with_sub();
        line.want_in(0, Some(&id), pay(4), 1);
        line.deliver(0, 1);
        // The follower has signed, but the leader has not received the signature.
        let signature = line.wire.pop().expect("a signature should be in flight");
        let series = line.members[0]
            .subs
            .get_mut(&id)
            .expect("the sub-channel should have a record");
        series.half = series.half.take().filter(|_| !is_forgotten);
        line.want(0, settle(&sub), 1);
        if line.wire.is_empty() {
            line.wire.push(signature);
            line.deliver(0, 1);
        }
        let (_, _, proposed) = line.wire.pop().expect("a proposal should be in flight");
        let steps = line.members[1].received(None, proposed, &PairContext::default());
        assert_eq!(matches!(&steps.ledger.send[..], [Kind::Sign(_)]), is_signed);
    }
}

#[test]
fn request_with_an_oversized_nonce_is_not_stored() {
    let sub = Sub {
        nonce: vec![0; 1000].into(),
        first: None,
    };
    let requests = vec![request(Part::Follower, 1, settle(&sub))];
    let mut leader = pair(Part::Leader);
    leader.received(None, Kind::Ask(Ask { requests }), &PairContext::default());
    assert_eq!(leader.record().half, None);
}
