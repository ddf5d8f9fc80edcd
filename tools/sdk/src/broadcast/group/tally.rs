//! Counts the responses of a group's orderers, as Fabric's gateways do: an envelope is accepted once a quorum has it.
//!
//! One member is enough to get an envelope ordered, and a faulty member may order an envelope that it has rejected. A
//! rejection is therefore reported only if no member has accepted the envelope and correct members find it invalid.

use std::collections::VecDeque;

use configtx::bft;
use protos::wire::common::Status;
use protos::wire::orderer::BroadcastResponse;

use super::{NONE_ACCEPTED, TOO_FEW};
use crate::broadcast::{Acknowledge, OUTCOME_UNKNOWN};
use crate::submit::link::concerns_orderer;

/// The reason why an orderer is not counted as having the envelope.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum NonAcceptance {
    /// The orderer rejected the envelope with this response.
    Refused(BroadcastResponse),
    /// The stream ended before the orderer responded. The orderer may have the envelope.
    NoResponse(String),
    /// The orderer is unreachable, and was not sent the envelope.
    Unreachable(String),
}

/// Decides the responses to a stream's envelopes, in order.
#[derive(Debug)]
pub struct Tally {
    orderers: usize,
    /// The number of orderers that must accept an envelope.
    needed: usize,
    consenters: usize,
    /// Index of the oldest envelope without a response.
    first: u64,
    open: VecDeque<Votes>,
    /// Whether the envelopes belong to independent submissions.
    pub(super) is_shared: bool,
}

#[derive(Debug, Default)]
struct Votes {
    accepted: usize,
    /// The orderers that the envelope was sent to.
    sent_to: Vec<usize>,
    /// At most one objection per orderer.
    objections: Vec<(usize, NonAcceptance)>,
    is_withdrawn: bool,
}

impl Votes {
    /// Returns whether any orderer may have the envelope. A single orderer is enough, because an orderer keeps the
    /// envelope until a quorum is available again.
    fn may_be_ordered(&self) -> bool {
        let broke_off = |(_, non_acceptance): &(usize, NonAcceptance)| {
            matches!(non_acceptance, NonAcceptance::NoResponse(_))
        };
        let has_objected = |orderer: &usize| self.objections.iter().any(|(of, _)| of == orderer);
        self.accepted > 0 || self.objections.iter().any(broke_off) || !self.sent_to.iter().all(has_objected)
    }

    fn refusals(&self) -> impl Iterator<Item = &BroadcastResponse> + Clone {
        self.objections
            .iter()
            .filter_map(|(_, non_acceptance)| match non_acceptance {
                NonAcceptance::Refused(response) => Some(response),
                NonAcceptance::NoResponse(_) | NonAcceptance::Unreachable(_) => None,
            })
    }

    /// Returns the most common rejection, so that a faulty orderer cannot choose the reported one.
    fn common_refusal(&self) -> Option<&BroadcastResponse> {
        self.refusals().max_by_key(|one| {
            let alike = self.refusals().filter(|other| other.status == one.status);
            (
                alike.clone().count(),
                alike.filter(|other| other.info == one.info).count(),
            )
        })
    }
}

impl Tally {
    /// Creates a tally for a group that lists `orderers` out of a channel's `consenters` members. Up to f listed
    /// orderers may be faulty, even if some members are not listed.
    pub(super) fn new(orderers: usize, consenters: usize) -> Self {
        let honest = orderers.saturating_sub(bft::faulty_max(consenters));
        let needed = bft::quorum(consenters).min(honest).max(1);
        Self {
            orderers,
            needed,
            consenters,
            first: 0,
            open: VecDeque::new(),
            is_shared: false,
        }
    }

    /// Like `new`, but level `Committed` also needs more than f orderers, regardless of the group's size.
    pub fn for_level(orderers: usize, consenters: usize, level: Option<Acknowledge>) -> Self {
        let mut tally = Self::new(orderers, consenters);
        if level == Some(Acknowledge::Committed) {
            tally.require(bft::faulty_max(consenters) + 1);
        }
        tally
    }

    /// Raises the number of orderers that must accept an envelope, possibly above the group's size.
    pub(super) fn require(&mut self, needed: usize) {
        self.needed = self.needed.max(needed);
    }

    /// Returns the index of the oldest envelope without a response.
    pub(super) fn first(&self) -> u64 {
        self.first
    }

    pub(super) fn is_empty(&self) -> bool {
        self.open.is_empty()
    }

    /// Adds the next envelope.
    pub fn add(&mut self) {
        self.open.push_back(Votes::default());
    }

    pub(super) fn sent(&mut self, orderer: usize, index: u64) {
        if let Some(votes) = self
            .votes(index)
            .filter(|votes| !votes.sent_to.contains(&orderer))
        {
            votes.sent_to.push(orderer);
        }
    }

    /// Records that the envelope at `index` is no longer sent, so that a quorum may never respond.
    pub(super) fn withdraw(&mut self, index: u64) {
        if let Some(votes) = self.votes(index) {
            votes.is_withdrawn = true;
        }
    }

    /// Records that an orderer has the envelope at `index`, replacing any earlier objection.
    pub fn accept(&mut self, orderer: usize, index: u64) {
        if let Some(votes) = self.votes(index) {
            votes.objections.retain(|(of, _)| *of != orderer);
            votes.accepted += 1;
        }
    }

    pub(super) fn object(&mut self, orderer: usize, index: u64, non_acceptance: NonAcceptance) {
        if let Some(votes) = self.votes(index) {
            votes.objections.retain(|(of, _)| *of != orderer);
            votes.objections.push((orderer, non_acceptance));
        }
    }

    /// Returns `None` if the envelope is already decided.
    fn votes(&mut self, index: u64) -> Option<&mut Votes> {
        let offset = usize::try_from(index.checked_sub(self.first)?).ok()?;
        self.open.get_mut(offset)
    }

    /// Returns the response for the oldest pending envelope, if it is decided.
    pub fn next_answer(&mut self) -> Option<BroadcastResponse> {
        let response = self.decide(self.open.front()?)?;
        self.open.pop_front();
        self.first += 1;
        Some(response)
    }

    fn decide(&self, votes: &Votes) -> Option<BroadcastResponse> {
        if votes.accepted >= self.needed {
            return Some(BroadcastResponse {
                status: Status::Success as i32,
                info: String::new(),
            });
        }
        if votes.is_withdrawn {
            return Some(BroadcastResponse {
                status: Status::ServiceUnavailable as i32,
                info: format!("{OUTCOME_UNKNOWN}: the submission was cancelled"),
            });
        }
        let have_all_voted = votes.accepted + votes.objections.len() == self.orderers;
        // Otherwise the remaining responses decide whether the envelope can be ordered.
        let is_unknown = votes.accepted > 0 || (votes.may_be_ordered() && votes.refusals().count() == 0);
        (have_all_voted || (self.lacks_quorum(votes) && is_unknown)).then(|| self.failure(votes))
    }

    fn lacks_quorum(&self, votes: &Votes) -> bool {
        votes.objections.len() > self.orderers.saturating_sub(self.needed)
    }

    /// Returns the index of the oldest pending envelope, if too many orderers object to it.
    pub(super) fn failing(&self) -> Option<u64> {
        self.lacks_quorum(self.open.front()?).then_some(self.first)
    }

    /// Whether a quorum has rejected the oldest pending envelope, and it would be reported as refused.
    pub(super) fn is_invalid(&self) -> bool {
        let has_quorum = |votes: &Votes| votes.refusals().count() >= bft::quorum(self.consenters);
        self.open
            .front()
            .is_some_and(|votes| has_quorum(votes) && self.is_refused(votes))
    }

    /// Whether an orderer has yet to respond to a copy of the oldest pending envelope.
    pub(super) fn awaits_response(&self) -> bool {
        self.open.front().is_some_and(Votes::may_be_ordered)
    }

    /// Fails the oldest pending envelope without waiting for further responses. Sending must have stopped.
    pub(super) fn give_up(self) -> Option<BroadcastResponse> {
        self.open.front().map(|votes| self.failure(votes))
    }

    /// Whether the rejections show that the envelope is in no block.
    fn is_refused(&self, votes: &Votes) -> bool {
        let permanent = votes
            .refusals()
            .filter(|one| one.status() != Status::ServiceUnavailable);
        let count = permanent.clone().count();
        let invalid = permanent.filter(|one| !concerns_orderer(&one.info)).count();
        let quorum = bft::quorum(self.consenters);
        let is_invalid = invalid > bft::faulty_max(self.consenters) || count >= quorum.min(self.orderers);
        // After a temporary rejection, the envelope is sent again.
        let is_nowhere = !votes.may_be_ordered() && count == votes.refusals().count();
        // A silent orderer may have the envelope, but cannot get the votes for it if a quorum finds it invalid.
        // Members that lack the channel can vote for it after they have joined.
        votes.accepted == 0 && (invalid >= quorum || (is_invalid && is_nowhere))
    }

    /// Builds the response for an envelope that too few orderers have accepted.
    fn failure(&self, votes: &Votes) -> BroadcastResponse {
        let refusal = votes.common_refusal();
        let reason = match (refusal, votes.objections.last()) {
            (Some(refusal), _) if self.is_refused(votes) => return refusal.clone(),
            (Some(refusal), _) => &refusal.info,
            (None, Some((_, NonAcceptance::NoResponse(reason) | NonAcceptance::Unreachable(reason)))) => {
                reason
            }
            (None, _) => "too few orderers are listed",
        };
        let Self { orderers, needed, .. } = self;
        let accepted = votes.accepted;
        let is_rejected_by_quorum = votes.refusals().count() >= bft::quorum(self.consenters);
        let info = if accepted == 0 && refusal.is_some() && (is_rejected_by_quorum || !votes.may_be_ordered())
        {
            format!("{NONE_ACCEPTED}: {reason}")
        } else if votes.may_be_ordered() || !votes.sent_to.is_empty() {
            format!(
                "{OUTCOME_UNKNOWN}: {accepted} of {orderers} orderers have accepted the envelope, but \
                 {needed} must accept it: {reason}"
            )
        } else {
            format!("{TOO_FEW}; {needed} of {orderers} must be reachable: {reason}")
        };
        BroadcastResponse {
            status: Status::ServiceUnavailable as i32,
            info,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refused(info: &str) -> NonAcceptance {
        NonAcceptance::Refused(BroadcastResponse {
            status: Status::Forbidden as i32,
            info: info.to_owned(),
        })
    }

    /// Creates a tally with one envelope.
    fn new_tally(orderers: usize, consenters: usize) -> Tally {
        let mut tally = Tally::new(orderers, consenters);
        tally.add();
        tally
    }

    fn next_response(tally: &mut Tally) -> Option<(Status, String)> {
        let response = tally.next_answer()?;
        Some((response.status(), response.info))
    }

    #[test]
    fn quorum_accepts_and_single_rejection_is_ignored() {
        for (orderers, consenters, needed) in
            [(4, 4, 3), (7, 7, 5), (6, 6, 4), (3, 4, 2), (1, 4, 1), (5, 4, 3)]
        {
            let mut tally = new_tally(orderers, consenters);
            if orderers > needed {
                tally.object(0, 0, refused("a false reason"));
            }
            for orderer in 1..needed {
                tally.accept(orderer, 0);
                assert_eq!(next_response(&mut tally), None, "{orderer} of {orderers}");
            }
            tally.accept(needed, 0);
            assert_eq!(next_response(&mut tally), Some((Status::Success, String::new())));
            assert!(tally.is_empty());
        }
    }

    #[test]
    fn commit_needs_more_than_f_responses() {
        for (orderers, consenters, faulty) in [(2, 4, 1), (3, 7, 2), (4, 7, 2)] {
            let mut tally = new_tally(orderers, consenters);
            tally.require(faulty + 1);
            (0..faulty).for_each(|orderer| tally.accept(orderer, 0));
            assert_eq!(next_response(&mut tally), None);
            tally.accept(faulty, 0);
            assert_eq!(next_response(&mut tally).unwrap().0, Status::Success);
        }
        let mut single = new_tally(1, 4);
        single.require(2);
        single.accept(0, 0);
        assert!(next_response(&mut single).unwrap().1.starts_with(OUTCOME_UNKNOWN));
    }

    /// Returns the final response of four orderers: Accepts, Forbids, Lies about the reason, is Paused, has No channel,
    /// is Silent, or is Down.
    fn outcome(orderers: &str) -> String {
        let mut tally = new_tally(orderers.len(), 4);
        for (orderer, kind) in orderers.chars().enumerate().filter(|(_, kind)| *kind != 'D') {
            tally.sent(orderer, 0);
            let paused = BroadcastResponse {
                status: Status::ServiceUnavailable as i32,
                info: "intake is paused".to_owned(),
            };
            match kind {
                'A' => tally.accept(orderer, 0),
                'F' => tally.object(orderer, 0, refused("forbidden")),
                'L' => tally.object(orderer, 0, refused("a false reason")),
                'N' => tally.object(orderer, 0, refused("channel does not exist")),
                'P' => tally.object(orderer, 0, NonAcceptance::Refused(paused)),
                _ => {}
            }
            if let Some(response) = tally.next_answer() {
                return response.info;
            }
        }
        assert_eq!(tally.failing(), Some(0));
        tally.give_up().unwrap().info
    }

    #[test]
    fn envelope_that_correct_members_find_invalid_is_refused() {
        for orderers in ["FFFF", "FFFL", "FFFS", "FFFP", "FFDD", "FFD", "F"] {
            assert_eq!(outcome(orderers), "forbidden", "{orderers}");
        }
    }

    #[test]
    fn missing_channel_is_a_refusal_if_no_member_has_a_copy() {
        for orderers in ["NNNN", "NNND"] {
            assert_eq!(outcome(orderers), "channel does not exist", "{orderers}");
        }
    }

    #[test]
    fn envelope_that_may_be_ordered_is_not_refused() {
        for orderers in [
            "AAPP", "PPAA", "AFFD", "FFFA", "FFSS", "PPPL", "PPPP", "NLDD", "FLPP", "NNAA", "NNNS",
        ] {
            assert!(outcome(orderers).starts_with(OUTCOME_UNKNOWN), "{orderers}");
        }
    }

    #[test]
    fn member_may_accept_after_rejecting() {
        let mut tally = new_tally(4, 4);
        tally.accept(0, 0);
        tally.accept(1, 0);
        tally.object(2, 0, refused("not yet"));
        tally.accept(2, 0);
        assert_eq!(next_response(&mut tally).unwrap().0, Status::Success);
    }

    #[test]
    fn responses_are_in_envelope_order() {
        let mut tally = new_tally(4, 4);
        tally.add();
        (0..3).for_each(|orderer| tally.accept(orderer, 1));
        assert_eq!(next_response(&mut tally), None);
        (0..3).for_each(|orderer| tally.accept(orderer, 0));
        assert!(next_response(&mut tally).is_some() && next_response(&mut tally).is_some());
        assert_eq!((tally.first(), next_response(&mut tally)), (2, None));
        tally.accept(3, 0); // too late to matter
        assert!(tally.is_empty());
    }

    #[test]
    fn unreachable_is_distinguished_from_unknown_outcome() {
        let unreachable = || NonAcceptance::Unreachable("nobody listens".to_owned());
        let mut tally = new_tally(4, 4);
        (0..2).for_each(|orderer| tally.object(orderer, 0, unreachable()));
        assert_eq!(next_response(&mut tally), None);
        tally.sent(2, 0);
        let (_, info) = next_response(&mut tally).unwrap();
        assert!(info.starts_with(OUTCOME_UNKNOWN), "{info}");

        let mut tally = new_tally(4, 4);
        (0..4).for_each(|orderer| tally.object(orderer, 0, unreachable()));
        let (status, info) = next_response(&mut tally).unwrap();
        assert_eq!(status, Status::ServiceUnavailable);
        assert!(
            info.starts_with(TOO_FEW) && info.ends_with("nobody listens"),
            "{info}"
        );
        let mut tally = new_tally(4, 4);
        tally.object(0, 0, NonAcceptance::NoResponse("the stream broke".to_owned()));
        tally.object(1, 0, unreachable());
        let (_, info) = next_response(&mut tally).unwrap();
        assert!(info.starts_with(OUTCOME_UNKNOWN), "{info}");
    }
}
