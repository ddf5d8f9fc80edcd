//! Checks that "ready" and "active" are promises.
//!
//! One follower of a healed cluster gets a lasting fault that leaves it running. Once the documented time has passed, the
//! members' reports must be true: if all members are ready, or the leader reports all as active, any tolerated number of
//! followers can stop and the channel still orders. A member whose envelopes cannot reach the leader must refuse them.

use std::ops::Range;

use consensus::ClusterStatus;

use super::{Material, Micros, Protocol, RESERVED_ENVELOPES, SimResult, World};

const POLL_INTERVAL: Micros = Micros::millis(100);
/// Submissions are repeated, because they may expire or be lost with a leader.
pub(super) const POLLS_PER_SUBMISSION: u64 = 30;
/// The envelopes that are ordered while the faulty member is away.
const MISSED_ENVELOPES: Range<usize> = RESERVED_ENVELOPES.start + 10..RESERVED_ENVELOPES.start + 17;
const LAST_ENVELOPE: usize = MISSED_ENVELOPES.end;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Handicap {
    None,
    CannotSend,
    CannotSendToLeader,
    CannotReceiveFromLeader,
    /// The member misses some blocks, and cannot fetch them afterwards.
    CannotFetch,
}

const HANDICAPS: [Handicap; 6] = [
    Handicap::None,
    Handicap::CannotSend,
    Handicap::CannotSendToLeader,
    Handicap::CannotReceiveFromLeader,
    Handicap::CannotFetch,
    Handicap::CannotFetch,
];

impl<P: Protocol> World<P> {
    /// `members` are the channel's nodes, which must all be correct. `detection` is the documented time.
    pub fn check_participation(&mut self, members: &[usize], detection: Micros) -> SimResult {
        let leader = self.await_leader(members, members)?;
        let quorum = self
            .status_of(leader)
            .map_or(members.len(), |status| status.quorum);
        if members.len() == quorum {
            return Ok(()); // no member may stop
        }
        let mut others = members.to_vec();
        others.retain(|node| *node != leader);
        let faulty = others.swap_remove(self.rng.index(others.len()));
        others.push(leader);
        let handicap = self.rng.pick(&HANDICAPS);
        self.log(faulty, || format!("has a lasting fault: {handicap:?}"));
        let partition = self.begin_partition(|from, to| match handicap {
            Handicap::None | Handicap::CannotFetch => false,
            Handicap::CannotSend => from == faulty,
            Handicap::CannotSendToLeader => (from, to) == (faulty, leader),
            Handicap::CannotReceiveFromLeader => (from, to) == (leader, faulty),
        });
        if handicap == Handicap::CannotFetch {
            self.miss_blocks(faulty, &others)?;
        }
        if self.rng.chance(500) {
            self.hold_down(faulty);
            self.release(faulty);
        }
        self.run_until(self.now + detection)?;

        // After a change of leader, a single cut link is between two followers, which is outside the promise.
        let is_one_link = matches!(
            handicap,
            Handicap::CannotSendToLeader | Handicap::CannotReceiveFromLeader
        );
        // A member that has caught up from the leader's log needs no fetch, and may win an election.
        let may_lead = handicap != Handicap::CannotSend;
        let current = self.await_leader(&others, if may_lead { members } else { &others })?;
        if current == faulty && is_one_link {
            // The two ends of the link have swapped their roles.
            self.rely_on_reports(members, current, leader)
                .map_err(|violation| {
                    format!("participation: leader {faulty} has {handicap:?}; {violation}")
                })?;
        } else if current == leader || (!is_one_link && current != faulty) {
            // The other members of a BFT channel pass envelopes on to the leader.
            let is_unheard = handicap == Handicap::CannotSend
                || (handicap == Handicap::CannotSendToLeader && !P::BYZANTINE);
            self.rely_on_reports(members, current, faulty)
                .and_then(|()| self.check_refusal(faulty, is_unheard))
                .map_err(|violation| format!("participation: node {faulty} has {handicap:?}; {violation}"))?;
        }
        self.end_partition(partition);
        self.nodes[faulty].cannot_fetch = false;
        self.settle("after a lasting fault")?;
        self.await_all_active(members)
    }

    pub(super) fn await_all_active(&mut self, members: &[usize]) -> SimResult {
        self.await_true("healthy members are not all ready and active", |world, _| {
            let is_complete = |node: &usize| world.is_ready(*node) && world.reports_all_active(*node);
            Ok(members.iter().all(is_complete))
        })
    }

    fn miss_blocks(&mut self, faulty: usize, others: &[usize]) -> SimResult {
        self.nodes[faulty].cannot_fetch = true;
        let partition = self.begin_partition(|from, to| from == faulty || to == faulty);
        for envelope in MISSED_ENVELOPES {
            self.order_through(others, envelope, "a quorum orders nothing")?;
        }
        self.end_partition(partition);
        Ok(())
    }

    /// Stops as many followers as the channel tolerates, if the reports allow that. The faulty member keeps running, so
    /// that the quorum depends on it.
    fn rely_on_reports(&mut self, members: &[usize], leader: usize, faulty: usize) -> SimResult {
        let claim = if members.iter().all(|node| self.is_ready(*node)) {
            "ready"
        } else if self.reports_all_active(leader) {
            "active"
        } else {
            return Ok(());
        };
        let quorum = self.status_of(leader).ok_or("the leader is down")?.quorum;
        let mut up = members.to_vec();
        up.retain(|node| ![leader, faulty].contains(node));
        let down: Vec<_> = (quorum..members.len())
            .map(|_| up.swap_remove(self.rng.index(up.len())))
            .collect();
        for node in &down {
            self.hold_down(*node);
        }
        let failure = format!("all members are {claim}, but without {down:?} the channel orders nothing");
        self.order_through(&[leader], LAST_ENVELOPE, &failure)?;
        for node in down {
            self.release(node);
        }
        Ok(())
    }

    fn check_refusal(&self, node: usize, is_unheard: bool) -> SimResult {
        if is_unheard
            && self
                .member_of(node)
                .is_some_and(|member| !P::refuses(&member.core))
        {
            return Err("it acknowledges envelopes".to_owned());
        }
        Ok(())
    }

    pub(super) fn order_through(&mut self, nodes: &[usize], envelope: usize, failure: &str) -> SimResult {
        self.await_true(failure, |world, polls| {
            let bytes = &Material::get().envelopes[envelope];
            let is_ordered = world.invariants.no_fork.is_written_by(nodes, bytes);
            if !is_ordered && polls % POLLS_PER_SUBMISSION == 0 {
                for node in nodes {
                    world.submit_envelope(*node, envelope)?;
                }
            }
            Ok(is_ordered)
        })
    }

    /// Returns the leader once all `nodes` follow one of the `candidates`.
    pub(super) fn await_leader(&mut self, nodes: &[usize], candidates: &[usize]) -> SimResult<usize> {
        let mut found = None;
        self.await_true("there is no leader", |world, _| {
            let leader_of = |node: usize| world.status_of(node)?.leader;
            let leads = |node: &usize| {
                let id = world.member_of(*node).map(|member| member.id);
                id.is_some() && nodes.iter().all(|other| leader_of(*other) == id)
            };
            found = candidates.iter().copied().find(leads);
            Ok(found.is_some())
        })?;
        Ok(found.ok_or("there is no leader")?)
    }

    /// Polls `is_done`, which also receives the number of earlier polls.
    pub(super) fn await_true(
        &mut self,
        failure: &str,
        mut is_done: impl FnMut(&mut Self, u64) -> SimResult<bool>,
    ) -> SimResult {
        for polls in 0..P::SETTLE_TIMEOUT.0 / POLL_INTERVAL.0 {
            if is_done(self, polls)? {
                return Ok(());
            }
            self.run_until(self.now + POLL_INTERVAL)?;
        }
        Err(format!("liveness: {failure}"))
    }

    fn status_of(&self, node: usize) -> Option<ClusterStatus> {
        Some(P::status(&self.member_of(node)?.core))
    }

    fn is_ready(&self, node: usize) -> bool {
        self.status_of(node)
            .is_some_and(|status| status.leader.is_some() && status.trouble.is_none())
    }

    fn reports_all_active(&self, node: usize) -> bool {
        self.status_of(node)
            .is_some_and(|status| status.active.len() == status.members.len())
    }
}
