//! The growth of the view-change timeout (`docs/spec/bft.md` §3.8).

use super::*;
use crate::bft::core::view_timeout::ViewTimeout;

fn first_members(count: u64) -> Vec<ConsenterId> {
    (1..=count).map(ConsenterId).collect()
}

/// Fails an attempt in which three of four members respond.
fn fail_after(timeout: &mut ViewTimeout, ticks: u64, config: &BftConfig) {
    for _ in 0..ticks {
        timeout.count_tick(first_members(3), config);
    }
    timeout.leave_view(false, config, 0);
}

#[test]
fn returning_member_caps_only_the_earlier_waits() {
    let (mut timeout, config) = (ViewTimeout::default(), config(1..=4));
    fail_after(&mut timeout, 10 * TIMEOUT, &config);
    assert_eq!(timeout.own_ticks(&config), 11 * TIMEOUT);
    timeout.note_responding(first_members(4), &config);
    assert_eq!(timeout.own_ticks(&config), 2 * TIMEOUT);

    fail_after(&mut timeout, 10 * TIMEOUT, &config);
    assert_eq!(timeout.own_ticks(&config), 11 * TIMEOUT);
    timeout.note_responding(first_members(4), &config);
    assert_eq!(timeout.own_ticks(&config), 3 * TIMEOUT);

    timeout.leave_view(true, &config, 0);
    assert_eq!(timeout.own_ticks(&config), TIMEOUT);
}

/// A faulty member could otherwise reset the timeout of each leader whose `NewView` is still in flight.
#[test]
fn returning_member_does_not_make_an_idle_view_count_as_working_earlier() {
    let (mut timeout, config) = (ViewTimeout::default(), config(1..=4));
    fail_after(&mut timeout, 10 * TIMEOUT, &config);
    timeout.enter_view(false, 0);
    timeout.note_responding(first_members(4), &config);
    timeout.reset_if_working(true, u64::MAX, &config, 22 * TIMEOUT - 1);
    assert_eq!(timeout.ticks(&config), 11 * TIMEOUT);
    assert_eq!(timeout.own_ticks(&config), 2 * TIMEOUT);
    timeout.reset_if_working(true, u64::MAX, &config, 22 * TIMEOUT);
    assert_eq!(timeout.ticks(&config), TIMEOUT);
}

#[test]
fn long_view_with_pending_requests_leaves_the_timeout_unchanged() {
    let (mut timeout, config) = (ViewTimeout::default(), config(1..=4));
    fail_after(&mut timeout, TIMEOUT, &config);
    for _ in 0..2 * TIMEOUT {
        timeout.count_tick(first_members(3), &config);
    }
    timeout.enter_view(false, 0);
    timeout.leave_view(false, &config, 4 * TIMEOUT);
    assert_eq!(timeout.own_ticks(&config), 2 * TIMEOUT);
}
