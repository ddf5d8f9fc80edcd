//! Tests a member that has only a backup of its records.

use super::*;
use crate::wire::payments::Newest;
use state::wire::settlement::Signed;

/// Returns a `Line` in which `who` has been restored from a backup. Both members made payments, including in a
/// sub-channel, after the backup was taken.
fn restored(who: usize) -> Line {
    let mut line = Line::new();
    line.want(0, pay(1), 1);
    line.settle();
    let backup = line.members[who].record().clone();
    line.want(1, subs::open(10, 5), 1);
    line.settle();
    let complete = line.members[0].complete();
    let id = sub_id(&complete.id, &complete.subs[0]);
    line.want_in(0, Some(&id), pay(4), 1);
    line.want(1, pay(7), 1);
    line.settle();
    let record = Record {
        is_over: true,
        is_restored: true,
        ..backup
    };
    line.members[who] = Pair::new(record, Vec::new(), keys()[who].clone());
    line
}

fn deliver_all(line: &mut Line) {
    while !line.wire.is_empty() {
        line.deliver(0, 1);
    }
}

#[test]
fn restored_member_recovers_states_and_stops_signing() {
    for who in [0, 1] {
        let mut line = restored(who);
        assert!(line.members[who].is_unchecked());
        let asked = line.members[who].resume();
        assert!(matches!(&asked.ledger.send[..], [Kind::Recall(_)]));
        let newest = Family::from_pair(&line.members[1 - who]).newest();
        let steps = line.members[who].compare(newest);
        line.take(who, steps, 1);
        let (restored, other) = (&line.members[who], &line.members[1 - who]);
        assert!(!restored.is_unchecked());
        assert_eq!(restored.record().complete, other.record().complete);
        assert_eq!(restored.shown_subs(), other.shown_subs());
        assert_eq!(restored.shown_subs().len(), 1);

        let newest = restored.complete().version;
        assert_eq!(line.want(who, pay(1), 1), None);
        line.want(1 - who, pay(1), 1);
        deliver_all(&mut line);
        let versions = line.members.each_ref().map(|member| member.complete().version);
        assert_eq!(versions, [newest; 2]);
    }
}

#[test]
fn restored_member_keeps_highest_version_received() {
    let mut line = restored(0);
    let [restored, other] = &mut line.members;
    let newest = other.record().complete.clone().unwrap();
    let backup = restored.record().complete.clone();
    let mut show = |ledger: Option<Signed>| {
        let newest = Newest {
            ledger,
            ..Newest::default()
        };
        let steps = restored.compare(newest);
        (
            steps.ledger.is_newer,
            restored.is_unchecked(),
            restored.record().complete.clone(),
        )
    };
    // The other member can produce a duplicate signature on its own.
    let forged = Signed {
        leader: newest.follower.clone(),
        ..newest.clone()
    };
    assert_eq!(show(Some(forged)), (false, true, backup.clone()));
    assert_eq!(show(None), (false, false, backup.clone()));
    assert_eq!(show(Some(newest.clone())), (true, false, Some(newest.clone())));
    assert_eq!(show(backup), (false, false, Some(newest)));
}

/// This happens when the data directory is replaced with an old copy.
#[test]
fn unknown_state_with_own_signature_marks_record_restored() {
    for who in [0, 1] {
        let mut line = restored(who);
        let record = Record {
            is_over: false,
            is_restored: false,
            ..line.members[who].record().clone()
        };
        let mut member = Pair::new(record, Vec::new(), keys()[who].clone());
        let newest = Family::from_pair(&line.members[1 - who]).newest();
        let steps = member.compare(newest);
        assert!(steps.ledger.must_close && steps.ledger.is_changed);
        assert!(member.is_over() && !member.is_unchecked());
        let other = &mut line.members[1 - who];
        assert_eq!(member.record().complete, other.record().complete);
        assert_eq!(member.shown_subs(), other.shown_subs());
    }
}

/// The only newer state that the follower can have is the pending proposal.
#[test]
fn member_with_intact_records_ignores_received_states() {
    let mut line = Line::new();
    line.want(0, pay(1), 1);
    line.settle();
    line.want(0, pay(2), 1);
    line.deliver(0, 1);
    let newest = line
        .members
        .each_ref()
        .map(|member| Family::from_pair(member).newest());
    assert_ne!(newest[0], newest[1], "the signature should be in flight");
    for (member, newest) in line.members.iter_mut().zip(newest.into_iter().rev()) {
        let steps = member.compare(newest);
        assert!(!steps.ledger.is_changed && !steps.ledger.must_close);
        assert!(!member.is_over());
    }
}
