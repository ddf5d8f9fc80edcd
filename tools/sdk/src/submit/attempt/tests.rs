use protos::BlockNumber;

use super::*;

const STATED: Height = Height(5);

fn recipients(attempt: &mut Attempt) -> Vec<usize> {
    std::iter::from_fn(|| attempt.next_recipient()).collect()
}

fn at(block: u64) -> Position {
    Position::new(BlockNumber(block), 0)
}

/// Delivers one response per orderer: a block number, Lost, Stale, Old software, Invalid, No channel, or silence.
fn respond(attempt: &mut Attempt, responses: &str) -> Option<Conclusion> {
    let stated = attempt.height();
    responses.chars().enumerate().find_map(|(from, kind)| {
        recipients(attempt);
        let rejected = |disposition| IdempotentResponse::new(disposition, Status::BadRequest, String::new());
        let response = match kind {
            'L' => IdempotentResponse::unavailable(Disposition::Unknown, String::new()),
            'S' => IdempotentResponse::stale(Height(90), String::new()),
            'O' => rejected(Disposition::Unrecognized),
            'I' => rejected(Disposition::Invalid),
            'N' => rejected(Disposition::Retry),
            block => IdempotentResponse::ordered(at(block.to_digit(10)?.into())),
        };
        attempt.receive(from, stated, response)
    })
}

fn conclusion(consenters: usize, responses: &str) -> &'static str {
    match respond(
        &mut Attempt::new(responses.len(), consenters, 0, STATED),
        responses,
    ) {
        None => "open",
        Some(Conclusion::Ordered(position)) if position == at(7) => "ordered",
        Some(Conclusion::Ordered(_)) => "wrong",
        Some(Conclusion::Rejected {
            may_be_ordered: true, ..
        }) => "unknown",
        Some(Conclusion::Rejected { .. }) => "refused",
        Some(Conclusion::Unsupported) => "plain",
    }
}

#[test]
fn lost_copy_rules_out_refusal_and_plain_submission() {
    for (responses, expected) in [
        ("LN7", "ordered"),
        ("O7-", "ordered"),
        ("I--", "refused"),
        ("NNN", "refused"),
        ("LI-", "unknown"),
        ("OOO", "plain"),
        ("LOO", "open"),
    ] {
        assert_eq!(conclusion(1, responses), expected, "{responses}");
    }
}

#[test]
fn one_bft_member_decides_nothing() {
    for (responses, expected) in [
        ("87--", "open"),
        ("877-", "ordered"),
        ("I77-", "ordered"),
        ("O77-", "ordered"),
        ("III-", "refused"),
        ("7III", "unknown"),
        ("SSS-", "unknown"),
    ] {
        assert_eq!(conclusion(4, responses), expected, "{responses}");
    }
}

#[test]
fn height_changes_only_while_no_copy_can_be_ordered() {
    for (responses, height) in [("NS", Height(90)), ("LSS", STATED)] {
        let mut attempt = Attempt::new(3, 1, 0, STATED);
        assert_eq!(respond(&mut attempt, responses), None);
        assert_eq!(attempt.height(), height);
    }
}

#[test]
fn faulty_member_neither_raises_nor_lowers_the_height() {
    for heights in [[u64::MAX, 90, 90, 90], [0, 2, 90, 90]] {
        let mut attempt = Attempt::new(4, 4, 0, QUERY);
        for (from, height) in recipients(&mut attempt).into_iter().zip(heights) {
            attempt.receive(
                from,
                QUERY,
                IdempotentResponse::stale(Height(height), String::new()),
            );
        }
        assert_eq!(attempt.height(), Height(90));
    }
}

#[test]
fn orderer_that_ignores_the_query_gets_no_copy() {
    let mut attempt = Attempt::new(3, 1, 0, QUERY);
    assert_eq!(recipients(&mut attempt), [0]);
    attempt.tick();
    assert_eq!(respond(&mut attempt, "-S"), None);
    assert!(!attempt.may_be_ordered());
    assert_eq!(recipients(&mut attempt), [1]);
}

#[test]
fn lost_bft_copy_is_only_queried_beside_old_members() {
    for (responses, expected) in [("LN--", STATED), ("LO--", QUERY)] {
        let mut attempt = Attempt::new(4, 4, 0, STATED);
        respond(&mut attempt, responses);
        attempt.tick();
        assert_eq!(recipients(&mut attempt), [0, 1]);
        assert_eq!(attempt.height_for(0), expected);
    }
}

#[test]
fn only_more_than_f_members_cause_the_fallback() {
    for (responses, expected) in [("ONNN", None), ("OSSO", Some(Conclusion::Unsupported))] {
        assert_eq!(respond(&mut Attempt::new(4, 4, 0, QUERY), responses), expected);
    }
}
