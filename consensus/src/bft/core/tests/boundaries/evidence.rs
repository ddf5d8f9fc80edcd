//! Tests of view data verification and the in-flight rule (`docs/spec/bft.md` §3.8).

use protos::wire::smartbftprotos::NewView;

use super::*;
use crate::bft::core::evidence::{
    EvidenceError, NewViewVerdict, ViewDataVerdict, validate_new_view, validate_view_data,
};
use crate::bft::core::in_flight::{InFlight, in_flight};

/// Builds view data from one letter per member: `-` has no proposal, `a` has accepted proposal A, and `A` has prepared it.
fn reports(letters: &str) -> Vec<ViewData> {
    let report = |letter: char| {
        let proposal = match letter {
            'a' | 'A' => Some(first_proposal("a")),
            'b' | 'B' => Some(first_proposal("b")),
            _ => None,
        };
        ViewData {
            in_flight_prepared: letter.is_uppercase(),
            ..view_data(1, &genesis(), proposal.as_ref())
        }
    };
    letters.chars().map(report).collect()
}

fn member_verdict(data: &[ViewData]) -> NewViewVerdict {
    let signed_view_data = data.iter().zip(1..).map(|(one, id)| signed(one, id)).collect();
    let message = NewView { signed_view_data };
    validate_new_view(&message, 1, &genesis(), &config(1..=4), &TestKeys(OWN))
}

fn leader_verdict(data: &ViewData, own: &Decision) -> ViewDataVerdict {
    validate_view_data(
        &signed(data, 3),
        ConsenterId(3),
        1,
        own,
        &config(1..=4),
        &TestKeys(OWN),
    )
}

#[test]
fn in_flight_rule_applies_both_thresholds() {
    let finish = InFlight::Finish(first_proposal("a"));
    let cases = [
        (4, "Aa-", &finish),
        (4, "AAA", &finish),
        (4, "BAa-", &finish),
        (4, "aa-", &InFlight::Nothing),
        (4, "A---", &InFlight::Nothing),
        (4, "A--", &InFlight::Undecided),
        (4, "Aab", &InFlight::Undecided),
        (7, "Aaa--", &finish),
        (7, "Aa---", &InFlight::Undecided),
        (7, "Aaab-", &InFlight::Undecided),
    ];
    for (members, letters, expected) in cases {
        assert_eq!(&in_flight(&reports(letters), members), expected, "{letters}");
    }
}

#[test]
fn new_view_needs_at_least_a_quorum_of_entries() {
    for letters in ["---", "----"] {
        let verdict = member_verdict(&reports(letters));
        assert_eq!(verdict, NewViewVerdict::Start(InFlight::Nothing));
    }
    assert!(matches!(
        member_verdict(&reports("A-")),
        NewViewVerdict::Refused(EvidenceError::NoQuorum { found: 2, .. })
    ));
}

#[test]
fn undecided_new_view_needs_a_single_prepared_proposal() {
    let unvouched = NewViewVerdict::Unvouched(first_proposal("a"));
    assert_eq!(member_verdict(&reports("AAb")), unvouched);
    let refused = NewViewVerdict::Refused(EvidenceError::SeveralPrepared);
    assert_eq!(member_verdict(&reports("AB-")), refused);
}

#[test]
fn new_view_ahead_of_member_delivers_or_syncs() {
    let next = decide(&genesis(), "a", &[1, 3, 4]);
    let later = decide(&next, "b", &[1, 3, 4]);
    let verdict = |last| member_verdict(&[view_data(1, last, None)]);
    assert_eq!(verdict(&next), NewViewVerdict::NextDecision(next.clone()));
    assert_eq!(verdict(&later), NewViewVerdict::Sync);
}

#[test]
fn leader_refuses_in_flight_proposal_of_another_sequence() {
    let own = decide(&genesis(), "a", &[]);
    let data = view_data(1, &own, Some(&decide(&own, "b", &[]).proposal));
    assert_eq!(leader_verdict(&data, &own), ViewDataVerdict::Counts(data.clone()));
    let stale = view_data(1, &own, Some(&own.proposal));
    let refused = ViewDataVerdict::Refused(EvidenceError::InFlightSequence(1));
    assert_eq!(leader_verdict(&stale, &own), refused);
}

#[test]
fn equal_headers_suffice_only_at_sequence_zero() {
    for (own, counts) in [(genesis(), true), (decide(&genesis(), "a", &[]), false)] {
        let mut last = own.clone();
        last.proposal.payload = first_proposal("b").payload;
        let verdict = leader_verdict(&view_data(1, &last, None), &own);
        assert_eq!(
            matches!(verdict, ViewDataVerdict::Counts(_)),
            counts,
            "{verdict:?}"
        );
    }
}
