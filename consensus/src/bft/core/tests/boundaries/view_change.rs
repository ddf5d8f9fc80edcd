//! Requests for the next view (the first table of `docs/spec/bft.md` §3.8).

use super::super::forging::view_change;
use super::*;
use crate::bft::core::view_change::{Complaints, ViewChanger};
use crate::bft::core::votes::Position;
use crate::bft::outline::Version;

const NO_COMPLAINT: Complaints = Complaints {
    is_leader_timed_out: false,
    is_leader_lost: false,
    has_overdue_request: false,
    is_handing_over: false,
};
const LEADER_TIMED_OUT: Complaints = Complaints {
    is_leader_timed_out: true,
    ..NO_COMPLAINT
};

fn receive(views: &mut ViewChanger, now: u64, from: u64, view: u64) -> Output<bool> {
    let state = state(views.running(), views.current());
    step(now, |ctx| {
        views.receive_request(state, ConsenterId(from), view, ctx)
    })
}

/// Returns the requested view after the review.
fn review(views: &mut ViewChanger, now: u64, complaints: Complaints) -> Output<u64> {
    let state = state(views.running(), views.current());
    step(now, |ctx| {
        views.review_leader(state, complaints, &members(4), ctx);
        views.requested()
    })
}

fn requesting(running: u64, current: u64, now: u64) -> ViewChanger {
    let mut views = ViewChanger::new(running, current);
    step(now, |ctx| views.request_next_view(&members(4), ctx));
    views
}

#[test]
fn silent_leader_is_reported_once_per_complaint() {
    let mut views = ViewChanger::new(0, 0);
    assert_eq!(review(&mut views, 1, NO_COMPLAINT).notices, []);
    let first = review(&mut views, 2, LEADER_TIMED_OUT);
    assert!(matches!(first.notices[0], Notice::LeaderSilent { .. }));
    assert_eq!(first.sent, vec![view_change(1); 3]);
    let second = review(&mut views, 3, LEADER_TIMED_OUT);
    assert_eq!((second.result, second.notices), (1, vec![]));
}

#[test]
fn leader_requests_next_view_when_overdue_or_handing_over() {
    for (has_overdue_request, is_handing_over, requested) in
        [(true, false, 2), (false, true, 2), (false, false, 1)]
    {
        let complaints = Complaints {
            has_overdue_request,
            is_handing_over,
            ..LEADER_TIMED_OUT
        };
        assert_eq!(
            review(&mut ViewChanger::new(1, 1), 1, complaints).result,
            requested
        );
    }
}

#[test]
fn request_without_cause_is_withdrawn_only_if_alone_in_view() {
    assert_eq!(review(&mut requesting(0, 0, 1), 2, NO_COMPLAINT).result, 0);
    assert_eq!(review(&mut requesting(0, 2, 1), 2, NO_COMPLAINT).result, 3);
    let mut supported = requesting(0, 0, 1);
    receive(&mut supported, 1, 3, 1);
    assert_eq!(review(&mut supported, 1 + TIMEOUT, NO_COMPLAINT).result, 1);
    let expired = review(&mut supported, 2 + TIMEOUT, NO_COMPLAINT);
    assert_eq!(expired.result, 0);
}

#[test]
fn member_between_views_joins_f_plus_one_requests() {
    let mut views = ViewChanger::new(0, 2);
    for (from, view, requested) in [(1, 2, 2), (3, 3, 2), (4, 9, 3)] {
        receive(&mut views, 1, from, view);
        assert_eq!(review(&mut views, 1, LEADER_TIMED_OUT).result, requested);
    }
}

#[test]
fn bad_proposal_is_a_cause_only_at_its_position() {
    for (sequence, requested) in [(1, 1), (0, 0)] {
        let mut views = ViewChanger::new(0, 0);
        views.note_bad_proposal(Position::new(0, sequence));
        assert_eq!(review(&mut views, 1, NO_COMPLAINT).result, requested);
    }
}

#[test]
fn only_running_leader_resigns_by_requesting_next_view() {
    for (current, from, view, resigns) in [
        (0, 1, 1, true),
        (0, 3, 1, false),
        (0, 1, 2, false),
        (1, 1, 2, false),
    ] {
        let mut views = ViewChanger::new(0, current);
        assert_eq!(receive(&mut views, 1, from, view).result, resigns);
    }
}

#[test]
fn resignation_is_a_cause_until_timeout_or_view_start() {
    let resigned = || {
        let mut views = ViewChanger::new(0, 0);
        let output = step(100, |ctx| views.accept_resignation(&members(4), ctx));
        assert_eq!(output.sent, vec![view_change(1); 3]);
        views
    };
    let requested =
        [99 + TIMEOUT, 100 + TIMEOUT].map(|now| review(&mut resigned(), now, NO_COMPLAINT).result);
    assert_eq!(requested, [1, 0]);
    let mut views = resigned();
    views.clear_resignation();
    assert_eq!(review(&mut views, 101, NO_COMPLAINT).result, 0);
}

#[test]
fn request_is_resent_at_each_interval_while_waiting() {
    let members = members(4);
    let resends = |mut views: ViewChanger| -> Vec<u64> {
        let is_due = |now: &u64| step(*now, |ctx| views.resend_if_due(&members, ctx)).result;
        (10..=10 + 2 * RESEND).filter(is_due).collect()
    };
    assert_eq!(resends(requesting(0, 0, 10)), [10 + RESEND, 10 + 2 * RESEND]);
    assert!(resends(ViewChanger::new(0, 0)).is_empty());
}

/// With a timeout of one tick, a leader could otherwise never earn more time.
#[test]
fn leader_that_responds_only_in_the_first_tick_is_not_silent() {
    let mut views = ViewChanger::new(0, 0);
    let mut members = members(4);
    for from in [3, 4] {
        receive(&mut views, 1, from, 2);
        members.note_message(ConsenterId(from), Version::Zero, 1);
    }
    views.leave_if_requested(&members, 1).unwrap();
    views.expect_blocks(1 << 20, members.config());
    let base = crate::bft::core::step::ticks(members.config().view_change_timeout);
    assert!(!step(1 + base, |ctx| views.check_timeout(&members, ctx)).result);
}

/// Lets `count` consecutive attempts time out while `responding` send messages. Returns their lengths in ticks.
fn timeouts(block_bytes: usize, responding: &[u64], count: u64) -> Vec<u64> {
    let (mut views, mut members, mut now) = (ViewChanger::new(0, 0), members(4), 1);
    let attempt = |view| {
        for from in [3, 4] {
            receive(&mut views, now, from, view);
        }
        views.leave_if_requested(&members, now).unwrap();
        views.expect_blocks(block_bytes, members.config());
        let start = now;
        loop {
            now += 1;
            for from in responding {
                members.note_message(ConsenterId(*from), Version::Zero, now);
            }
            if step(now, |ctx| views.check_timeout(&members, ctx)).result {
                return now - start;
            }
        }
    };
    (1..=count).map(attempt).collect()
}

#[test]
fn timeout_grows_without_a_cap_for_responding_leaders() {
    assert_eq!(
        timeouts(0, &[1, 3, 4], 7),
        [1, 2, 3, 4, 5, 6, 7].map(|count| count * TIMEOUT)
    );
    // Member 1 leads view 4.
    assert_eq!(
        timeouts(0, &[3, 4], 5),
        [1, 2, 3, 1, 4].map(|count| count * TIMEOUT)
    );
}

#[test]
fn first_timeout_covers_large_blocks_up_to_three_times_its_length() {
    assert_eq!(timeouts(1_000_000, &[1, 3, 4], 1), [TIMEOUT + 8]);
    assert_eq!(timeouts(100_000_000, &[1, 3, 4], 1), [3 * TIMEOUT]);
}

#[test]
fn timeout_doubles_if_blocks_are_large() {
    let first = TIMEOUT + 8;
    assert_eq!(timeouts(1_000_000, &[1, 3, 4], 3), [first, 3 * first, 7 * first]);
}

#[test]
fn lagging_sender_gets_the_earlier_request_once_per_tick() {
    let mut views = requesting(1, 3, 1);
    // Tick, requested view, and whether the member responds.
    let requests = [
        (1, 1, false),
        (1, 2, true),
        (1, 2, false),
        (2, 2, true),
        (2, 3, true),
        (3, 2, false),
        (3, 4, false),
    ];
    for (now, view, responds) in requests {
        let expected = Vec::from_iter(responds.then(|| view_change(view)));
        assert_eq!(receive(&mut views, now, 4, view).sent, expected, "tick {now}");
    }
    assert_eq!(receive(&mut ViewChanger::new(1, 3), 1, 4, 2).sent, []);
}

#[test]
fn member_leaves_for_highest_view_that_a_quorum_requests() {
    let members = members(4);
    for (mut views, view, has_requested) in [
        (requesting(0, 0, 1), 1, true),
        (requesting(0, 0, 1), 2, false),
        (ViewChanger::new(0, 0), 1, false),
    ] {
        receive(&mut views, 1, 3, 9);
        assert_eq!(views.leave_if_requested(&members, 1), None);
        receive(&mut views, 1, 4, view);
        assert_eq!(views.leave_if_requested(&members, 1), Some(has_requested));
        assert_eq!((views.running(), views.current()), (0, view));
    }
}

#[test]
fn request_of_a_removed_member_does_not_count() {
    let mut views = ViewChanger::new(0, 0);
    receive(&mut views, 1, 3, 1);
    receive(&mut views, 1, 5, 1);
    views.retain_members(&members(4));
    assert_eq!(views.leave_if_requested(&members(4), 1), None);
}

/// The result selects the reported sequence (§3.7).
#[test]
fn decision_counts_until_view_stops_or_restarts() {
    let mut views = ViewChanger::new(1, 1);
    views.note_decision();
    assert!(views.has_decided());
    views.clear_decision();
    assert!(!views.has_decided());
    views.note_decision();
    views.fall_back(0, 1);
    assert!(!views.has_decided());
}
