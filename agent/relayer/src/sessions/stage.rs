//! Chooses a session's next step as a pure function of the records and the channel's state.
//!
//! ```text
//! Active ── after the grace time ──> Claiming ── in a block ──> Claimed ──────────────────> Settled ──> deleted
//!                                                                  └── challenged ─> Proving ──^
//! ```
//!
//! Specified in `docs/spec/services.md` §4.3 and §4.4.

use bytes::Bytes;
use services::wire::relay::{Challenged, Claimed, SessionHeader, SessionTerms, Settled};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum Stage {
    /// The session accepts requests.
    Active = 0,
    /// The tree is flushed, and the claim is pending.
    Claiming = 1,
    /// The claim is in a block.
    Claimed = 2,
    /// The claim was challenged.
    Proving = 3,
    /// The session was paid or lost.
    Settled = 4,
}

/// A session's record, stored under `tree/{session}/{supplier}` from the first relay until the session is settled.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct TreeRecord {
    #[prost(message, optional, tag = "1")]
    pub(super) header: Option<SessionHeader>,
    #[prost(enumeration = "Stage", tag = "2")]
    pub(super) stage: i32,
    /// Set from stage `Claiming` onwards.
    #[prost(bytes = "bytes", tag = "3")]
    pub(super) root: Bytes,
    /// The last leaf proof that was sent.
    #[prost(bytes = "bytes", tag = "4")]
    pub(super) proof: Bytes,
    /// Absent from records written by older versions, whose sessions have the default terms.
    #[prost(message, optional, tag = "5")]
    pub(super) terms: Option<SessionTerms>,
}

impl TreeRecord {
    pub(super) fn terms(&self) -> SessionTerms {
        self.terms.unwrap_or_default()
    }
}

/// A session's state on the channel.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct ChannelView {
    pub(super) beat: u64,
    /// Whether the channel still has the session.
    pub(super) is_known: bool,
    pub(super) claimed: Option<Claimed>,
    pub(super) outcome: Option<Settled>,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Step {
    /// Flush the tree if necessary, and claim its root.
    Claim,
    /// Record that the claim is in a block.
    RecordClaim,
    /// Prove the leaves requested by these challenges.
    Prove(Vec<Challenged>),
    /// Report the result and delete the files. `None` if the channel has removed the session.
    Settle(Option<Settled>),
}

/// Returns the next step, or `None` to wait for the channel.
pub(super) fn next(header: &SessionHeader, stage: Stage, seen: &ChannelView) -> Option<Step> {
    if let Some(outcome) = seen.outcome {
        return Some(Step::Settle(Some(outcome)));
    }
    // While the replica is being rebuilt, it does not have the session yet.
    if !seen.is_known {
        return (seen.beat > header.proof_end).then_some(Step::Settle(None));
    }
    if seen.beat <= header.grace_end {
        return None;
    }
    let Some(claimed) = &seen.claimed else {
        return (seen.beat <= header.claim_end).then_some(Step::Claim);
    };
    let asked = claimed.challenges.iter().filter(|asked| !asked.is_answered);
    let asked: Vec<_> = asked.cloned().collect();
    if !asked.is_empty() && seen.beat <= header.proof_end {
        return Some(Step::Prove(asked));
    }
    (stage < Stage::Claimed).then_some(Step::RecordClaim)
}

/// Returns the last beat of a stage.
pub(super) fn due(header: &SessionHeader, stage: Stage) -> u64 {
    match stage {
        Stage::Active => header.grace_end,
        Stage::Claiming => header.claim_end,
        Stage::Claimed => header.challenge_end,
        Stage::Proving | Stage::Settled => header.proof_end,
    }
}

#[cfg(test)]
mod tests {
    use services::wire::relay::Outcome;

    use super::*;

    fn header() -> SessionHeader {
        SessionHeader {
            start: 10,
            session_end: 20,
            grace_end: 22,
            claim_end: 30,
            challenge_end: 40,
            proof_end: 50,
            ..SessionHeader::default()
        }
    }

    fn seen(beat: u64, claimed: Option<Claimed>) -> ChannelView {
        ChannelView {
            beat,
            is_known: true,
            claimed,
            outcome: None,
        }
    }

    fn claimed(responded: &[bool]) -> Claimed {
        let challenge = |has_response: &bool| Challenged {
            is_answered: *has_response,
            ..Challenged::default()
        };
        Claimed {
            challenges: responded.iter().map(challenge).collect(),
            ..Claimed::default()
        }
    }

    #[test]
    fn claim_is_made_throughout_its_window() {
        let step = |beat| next(&header(), Stage::Active, &seen(beat, None));
        assert_eq!([10, 20, 22].map(step), [None, None, None]);
        assert_eq!([23, 30].map(step), [Some(Step::Claim), Some(Step::Claim)]);
        assert_eq!([31, 50, 51].map(step), [None, None, None]);
        let again = next(&header(), Stage::Claiming, &seen(23, None));
        assert_eq!(again, Some(Step::Claim), "after a restart in the middle");
    }

    #[test]
    fn included_claim_is_recorded_once() {
        let step = |stage| next(&header(), stage, &seen(25, Some(claimed(&[]))));
        assert_eq!(step(Stage::Claiming), Some(Step::RecordClaim));
        assert_eq!(step(Stage::Claimed), None);
    }

    #[test]
    fn challenges_are_answered_until_their_window_ends() {
        let step =
            |beat, responded: &[bool]| next(&header(), Stage::Claimed, &seen(beat, Some(claimed(responded))));
        let open = |step: Option<Step>| match step {
            Some(Step::Prove(open)) => open.len(),
            _ => 0,
        };
        assert_eq!(open(step(31, &[false])), 1);
        assert_eq!(open(step(50, &[true, false, false])), 2);
        assert_eq!(open(step(50, &[true])), 0);
        assert_eq!(open(step(51, &[false])), 0);
    }

    #[test]
    fn session_ends_when_settled_or_removed_but_not_during_replay() {
        let paid = Settled {
            outcome: Outcome::Paid as i32,
            paid: 7,
        };
        let settled = ChannelView {
            outcome: Some(paid),
            ..seen(41, None)
        };
        assert_eq!(
            next(&header(), Stage::Claimed, &settled),
            Some(Step::Settle(Some(paid)))
        );
        let forgotten = |beat| {
            let seen = ChannelView {
                is_known: false,
                ..seen(beat, None)
            };
            next(&header(), Stage::Claimed, &seen)
        };
        assert_eq!(forgotten(51), Some(Step::Settle(None)));
        assert_eq!(forgotten(3), None);
    }
}
