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
        Some(Conclusion::Reached(_)) => "height",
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

fn saved(orderers: usize, consenters: usize) -> Attempt {
    let mut attempt = Attempt::new(orderers, consenters, 0, STATED).with_purpose(Purpose::Saved);
    attempt.restart(consenters);
    attempt
}

fn answer_query(attempt: &mut Attempt) {
    let orderer = attempt.next_recipient().unwrap();
    let response = IdempotentResponse::stale(Height(90), String::new());
    assert_eq!(attempt.receive(orderer, QUERY, response), None);
}

/// Gives each orderer in turn the same response.
fn repeat(attempt: &mut Attempt, orderers: usize, response: &IdempotentResponse) -> Option<Conclusion> {
    recipients(attempt);
    (0..orderers).find_map(|from| {
        let conclusion = attempt.receive(from, attempt.height_for(from), response.clone());
        recipients(attempt);
        conclusion
    })
}

#[test]
fn saved_envelope_keeps_its_height_until_a_search() {
    let mut attempt = saved(3, 1);
    answer_query(&mut attempt);
    let conclusion = respond(&mut attempt, "SNS");
    assert!(matches!(
        conclusion,
        Some(Conclusion::Rejected {
            may_be_ordered: true,
            ..
        })
    ));
    assert!(attempt.is_forgotten());
    assert_eq!(attempt.height(), STATED);
    attempt.searched_to(Height(40));
    assert_eq!(attempt.height(), Height(40));
    attempt.searched_to(Height(95));
    assert!(attempt.is_forgotten() && attempt.ahead_reason().is_none());
}

#[test]
fn attempt_without_readable_blocks_waits_for_a_longer_history() {
    let mut attempt = saved(3, 1);
    answer_query(&mut attempt);
    respond(&mut attempt, "SNS").unwrap();
    assert!(attempt.search_failed());
    attempt.restart(1);
    answer_query(&mut attempt);
    assert_eq!(respond(&mut attempt, "SNS"), None);
    assert!(!attempt.search_failed());
}

#[test]
fn only_a_quorum_and_the_config_rule_out_a_saved_envelope() {
    let too_large = protos::status::ENVELOPE_TOO_LARGE;
    for (orderers, consenters, quorum) in [(3, 1, 2), (4, 4, 3)] {
        for (status, info, is_ruled_out) in [
            (Status::Forbidden, "", true),
            (Status::BadRequest, too_large, true),
            (Status::BadRequest, protos::status::IDENTITY_EXPIRED, false),
            (Status::BadRequest, protos::status::ONLY_TRANSACTIONS, false),
            (
                Status::RequestEntityTooLarge,
                protos::status::MESSAGE_TOO_LARGE,
                false,
            ),
        ] {
            let refusal = IdempotentResponse::new(Disposition::Invalid, status, info.to_owned());
            assert_eq!(
                repeat(&mut saved(orderers, consenters), quorum - 1, &refusal),
                None
            );
            let mut attempt = saved(orderers, consenters);
            let conclusion = repeat(&mut attempt, quorum, &refusal);
            assert!(matches!(
                conclusion,
                Some(Conclusion::Rejected {
                    may_be_ordered: true,
                    ..
                })
            ));
            assert_eq!(attempt.is_ruled_out(), is_ruled_out, "{info}");
        }
    }
}

#[test]
fn bft_members_get_a_saved_envelope_only_after_a_query() {
    let mut attempt = saved(4, 4);
    recipients(&mut attempt);
    assert_eq!(attempt.height_for(0), QUERY);
    let stale = IdempotentResponse::stale(Height(90), String::new());
    assert_eq!(repeat(&mut attempt, 3, &stale), None);
    assert_eq!(attempt.height_for(0), STATED);
    assert_eq!(respond(&mut attempt, "77--"), Some(Conclusion::Ordered(at(7))));
}

#[test]
fn height_query_ends_without_a_copy() {
    let mut attempt = Attempt::new(4, 4, 0, QUERY).with_purpose(Purpose::Height);
    assert_eq!(
        respond(&mut attempt, "SSS-"),
        Some(Conclusion::Reached(Height(90)))
    );
}
