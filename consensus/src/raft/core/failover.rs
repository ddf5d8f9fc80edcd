//! Elects a new leader without waiting for the election timeout when the transport has lost the leader (ADR 035).
//!
//! A member that has lost its leader *suspects* it: it starts a pre-vote and responds to other candidates. Members that
//! do not suspect the leader ignore these requests, so only a majority can replace it. Raft's rules for votes are
//! unchanged, so a false alarm cannot affect safety.
//!
//! All members start at the same time. To avoid a split vote, each grants a pre-vote only to a candidate that precedes it.
//!
//! If the leader returns between the pre-vote and the vote, the candidate cannot win, but its term deposes the leader.
//! That leader has the newest log, so it campaigns in turn, and its followers release it from its own lease. It also
//! campaigns if it loses its quorum, which can happen before it learns of that term.

use protos::ConsenterId;

use super::context::StepContext;
use super::shutdown::RunState;
use super::{Action, RaftCore};
use crate::raft::node::{Node, mix};
use crate::raft::wire::Incoming;

#[derive(Debug, Default)]
pub(super) struct Failover {
    /// The peers that the transport last reported as lost.
    lost: Vec<ConsenterId>,
    suspicion: Option<Suspicion>,
    /// The tick at which a higher term or a lost quorum deposed this member, until it learns of a leader.
    deposed_at: Option<u64>,
}

#[derive(Debug)]
struct Suspicion {
    /// The term of the lost leader.
    term: u64,
    /// This member supports another candidate.
    has_yielded: bool,
    /// This member and a candidate that it precedes have both won the pre-vote.
    has_rival: bool,
}

impl Failover {
    /// A message from a current leader ends the suspicion.
    pub(super) fn note_message(&mut self, node: &Node, message: &Incoming) {
        if message.is_from_leader() && message.term >= node.term() {
            self.suspicion = None;
        }
    }

    pub(super) fn note_deposed(&mut self, tick: u64) {
        self.deposed_at = Some(tick);
    }

    pub(super) fn leader_found(&mut self) {
        self.deposed_at = None;
    }

    /// Returns the suspicion until this member leaves the lost leader, through an election or a timeout.
    fn leader_suspicion(&mut self, node: &Node) -> Option<&mut Suspicion> {
        let is_current =
            |suspicion: &&mut Suspicion| suspicion.term == node.term() && node.leader().is_some();
        self.suspicion.as_mut().filter(is_current)
    }

    /// Returns the suspicion while this member is a candidate because of it.
    fn candidacy_suspicion(&mut self, node: &Node) -> Option<&mut Suspicion> {
        let is_candidate = node.is_candidate() && node.has_campaigned_early();
        let is_cause = |suspicion: &&mut Suspicion| is_candidate && suspicion.term + 1 == node.term();
        self.suspicion.as_mut().filter(is_cause)
    }
}

impl RaftCore {
    pub(super) fn peers_lost(&mut self, lost: Vec<ConsenterId>, ctx: &mut StepContext<'_>) {
        let before = std::mem::replace(&mut self.failover.lost, lost);
        let is_newly_lost = |leader| self.failover.lost.contains(&leader) && !before.contains(&leader);
        if !self.reaches_majority() {
            // The fault is probably in this node's network or in a shared proxy. When it ends, the leader must get the
            // time to reconnect.
            self.failover.suspicion = None;
            self.node.abandon_early_pre_vote();
        } else if !self.node.leads() && self.node.leader().is_some_and(is_newly_lost) {
            self.failover.suspicion = Some(Suspicion {
                term: self.node.term(),
                has_yielded: false,
                has_rival: false,
            });
            ctx.push(Action::OpenStreams);
            self.campaign_early();
        }
    }

    fn reaches_majority(&self) -> bool {
        self.reachable_voters() > self.node.voters().len() / 2
    }

    fn reachable_voters(&self) -> usize {
        let voters = self.node.voters().iter();
        voters.filter(|id| !self.failover.lost.contains(id)).count()
    }

    /// Called on each tick, because a request may be lost or ignored, and a vote may be split.
    pub(super) fn tick_failover(&mut self) {
        self.repeat_early_campaign();
        // A vote in progress is not restarted, because it can take longer than a tick.
        if self.is_reclaiming() {
            self.node.repeat_vote_requests();
        }
    }

    fn repeat_early_campaign(&mut self) {
        let current = self.failover.leader_suspicion(&self.node);
        let is_unanswered = current.is_some_and(|suspicion| !suspicion.has_yielded);
        let candidacy = self.failover.candidacy_suspicion(&self.node);
        let has_rival = candidacy.is_some_and(|suspicion| suspicion.has_rival);
        let is_voting = self.node.is_candidate() && !self.is_vote_split();
        if is_unanswered || has_rival || (self.is_reclaiming() && !is_voting) {
            self.campaign_early();
        }
    }

    /// Whether this member campaigns because it was deposed. Regular elections take over after one election timeout.
    fn is_reclaiming(&self) -> bool {
        let is_recent = |tick| self.clock.now - tick < self.clock.election;
        self.state == RunState::Running && self.failover.deposed_at.is_some_and(is_recent)
    }

    /// A response with a higher term deposes a leader without naming a successor.
    pub(super) fn step_response(&mut self, response: Incoming) {
        let wants_to_lead = self.node.leads() && self.node.transferee().is_none();
        self.node.step(response);
        if wants_to_lead && !self.node.leads() {
            self.failover.note_deposed(self.clock.now);
        }
    }

    pub(super) fn step_vote_request(&mut self, request: Incoming) {
        if self.node.leader() == Some(request.sender()) && request.term > self.node.term() {
            return self.node.step_without_lease(request);
        }
        let precedes = self.may_campaign_early() && self.precedes(&request);
        if let Some(suspicion) = self.failover.candidacy_suspicion(&self.node) {
            suspicion.has_rival |=
                precedes && request.term == self.node.term() && !request.is_pre_vote_request();
        }
        let suspicion = self.failover.leader_suspicion(&self.node);
        let Some(suspicion) = suspicion.filter(|suspicion| request.term > suspicion.term) else {
            return self.node.step(request);
        };
        if precedes && request.is_pre_vote_request() {
            if suspicion.has_yielded {
                return self.node.step(request);
            }
            // The sender may have ignored this member's request, if it did not suspect the leader yet.
            return self.node.campaign_early();
        }
        suspicion.has_yielded = true;
        self.node.abandon_early_pre_vote();
        self.node.step_without_lease(request);
    }

    pub(super) fn step_vote_response(&mut self, response: Incoming) {
        self.step_response(response);
        if self.is_vote_split() {
            self.repeat_early_campaign();
        }
    }

    /// Whether this member is still a candidate after all reachable voters have responded.
    fn is_vote_split(&self) -> bool {
        self.node.is_candidate()
            && self.reaches_majority()
            && self.node.vote_count() >= self.reachable_voters()
    }

    fn may_campaign_early(&self) -> bool {
        self.may_campaign() && self.node.is_voter(self.node.id())
    }

    fn campaign_early(&mut self) {
        if self.may_campaign_early() {
            self.node.campaign_early();
        }
    }

    /// Whether this member is a better candidate than the sender of `request`. The newer log wins. A hash decides
    /// between equal logs, which spreads the leadership of many channels over the members.
    fn precedes(&self, request: &Incoming) -> bool {
        let name = self.channel.as_str().bytes();
        let election = name.fold(request.term, |hash, byte| mix(hash ^ u64::from(byte)));
        let rank = |id: ConsenterId| mix(election ^ id.0);
        let own = (
            self.node.last_term(),
            self.node.last_index(),
            rank(self.node.id()),
        );
        own > (request.log_term(), request.index(), rank(request.sender()))
    }
}
