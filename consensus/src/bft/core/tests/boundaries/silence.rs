//! Tests of how a member recovers when it may have lost the record of its votes (`docs/spec/bft.md` §3.11).

use protos::BlockNumber;

use super::*;
use crate::bft::core::silence::Silence;
use crate::bft::core::sync::Synchronizer;
use crate::bft::core::view_change::ViewChanger;
use crate::bft::core::votes::Position;
use crate::bft::proposal::into_block;

/// The tick of the first sync.
const START: u64 = 10;

struct SilentMember {
    silence: Silence,
    sync: Synchronizer,
    views: ViewChanger,
    members: Membership,
}

impl SilentMember {
    fn new(count: u64) -> Self {
        Self {
            silence: Silence::default(),
            sync: Synchronizer::default(),
            views: ViewChanger::new(0, 0),
            members: members(count),
        }
    }

    /// Creates a member whose target is sequence 5 in `view`.
    fn with_target(view: u64) -> Self {
        let mut member = Self::new(4);
        member.receive(1, view, 4);
        member.receive(3, view, 4);
        member.finish_sync();
        assert_eq!(member.new_target(), Some(5));
        member
    }

    fn receive(&mut self, from: u64, view: u64, sequence: u64) {
        let (from, reported) = (ConsenterId(from), Position::new(view, sequence));
        self.silence
            .receive_state(state(0, 0), from, reported, &self.sync);
    }

    fn finish_sync(&mut self) {
        step(0, |ctx| self.sync.finish(BlockNumber(0), BlockNumber(0), ctx));
    }

    fn tick(&mut self, now: u64, state: Snapshot) -> Output<bool> {
        step(now, |ctx| {
            self.silence
                .tick(state, &self.members, &self.views, &mut self.sync, ctx)
        })
    }

    /// Returns the target sequence if a tick sets or changes it.
    fn new_target(&mut self) -> Option<u64> {
        match self.tick(START, state(0, 0)).notices[..] {
            [Notice::Silent { until }] => Some(until),
            _ => None,
        }
    }

    fn votes_again(&mut self, running: u64, current: u64, decided: u64) -> bool {
        let state = Snapshot {
            decided,
            ..state(running, current)
        };
        self.tick(START + 2 * RESEND, state).result
    }
}

#[test]
fn target_needs_states_of_quorum_minus_one_members() {
    let mut member = SilentMember::new(7);
    for (from, target) in [(1, None), (3, None), (4, None), (5, Some(4))] {
        member.receive(from, 0, from);
        member.finish_sync();
        assert_eq!(member.new_target(), target, "after the state of {from}");
    }
    assert_eq!(member.new_target(), None, "a target is reported once");
}

#[test]
fn target_waits_for_a_sync_that_starts_after_the_states() {
    let mut member = SilentMember::new(4);
    member.finish_sync();
    member.sync.schedule();
    assert!(step(START, |ctx| member.sync.start_if_due(ctx)).result);
    member.receive(1, 0, 1);
    member.receive(3, 0, 1);
    for target in [None, None, Some(2)] {
        assert_eq!(member.new_target(), target);
        member.finish_sync();
    }
}

#[test]
fn only_missing_sync_is_scheduled() {
    for (mut member, syncs) in [
        (SilentMember::new(4), true),
        (SilentMember::with_target(0), false),
    ] {
        member.new_target();
        assert_eq!(step(START, |ctx| member.sync.start_if_due(ctx)).result, syncs);
    }
}

#[test]
fn states_behind_the_ledger_need_no_further_sync() {
    let mut member = SilentMember::new(4);
    member.finish_sync();
    member.receive(1, 0, 0);
    member.receive(3, 0, 0);
    assert_eq!(member.new_target(), Some(1));
}

#[test]
fn only_own_signature_from_the_target_on_is_a_lost_vote() {
    let reach = SilentMember::with_target(0).silence.reach().unwrap();
    let (own, mut last) = (&config([OWN]).members[0], genesis());
    for sequence in 1..=5 {
        last = decide(&last, "a", &[OWN]);
        let block = into_block(&last.proposal, &last.signatures).unwrap();
        assert_eq!(
            reach.is_missing_vote_for(&block, own, |_, _, _| true),
            sequence == 5
        );
    }
}

#[test]
fn late_first_state_raises_the_target() {
    let mut member = SilentMember::new(4);
    member.receive(1, 0, 4);
    member.receive(3, 0, 8);
    member.finish_sync();
    assert_eq!(member.new_target(), Some(5));
    member.receive(1, 0, 9);
    assert_eq!(member.new_target(), None);
    member.receive(4, 0, 7);
    assert_eq!(member.new_target(), Some(8));
}

#[test]
fn voting_resumes_after_target_sequence_or_in_later_view() {
    // Each case lists the target view, the running view, the current view and the last decided sequence.
    let cases = [
        (2, (2, 2, 4), false),
        (2, (2, 2, 5), true),
        (2, (2, 3, 5), false),
        (2, (0, 0, 5), false),
        (2, (3, 3, 0), true),
        (2, (3, 4, 0), false),
        (1, (1, 1, 5), false), // the member leads view 1
    ];
    for (target, (running, current, decided), votes) in cases {
        let mut member = SilentMember::with_target(target);
        let found = member.votes_again(running, current, decided);
        assert_eq!(found, votes, "views {running} and {current}, sequence {decided}");
    }
}

#[test]
fn view_requested_within_one_resend_interval_ends_no_silence() {
    for (now, votes) in [(START + RESEND, false), (START + RESEND + 1, true)] {
        let mut member = SilentMember::with_target(2);
        step(now, |ctx| {
            member.views.receive_request(state(0, 0), ConsenterId(4), 3, ctx)
        });
        member.tick(now, state(0, 0));
        assert_eq!(member.votes_again(3, 3, 0), votes);
    }
}
