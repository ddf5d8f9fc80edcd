//! Computes the stage and deadline of each session from the state of the relay miner, the gateway and the channel. The
//! functions are pure, and report deadlines as durations rather than beats.

use std::time::Duration;

use relayer::gateway::ApplicationSession;
use relayer::sessions::SessionStatus;
use services::wire::relay::{Claimed, SessionHeader};

pub(super) const ACTIVE: &str = "active";
/// Suppliers claim the requests they have served.
pub(super) const CLAIMING: &str = "claiming";
/// The claim can be challenged.
pub(super) const CLAIMED: &str = "claimed";
/// The supplier proves challenged requests.
pub(super) const PROVING: &str = "proving";

/// All stages, in order.
pub(super) const STAGES: [&str; 4] = [ACTIVE, CLAIMING, CLAIMED, PROVING];
/// A member's role in a session.
pub(super) const SUPPLIER: &str = "supplier";
pub(super) const APPLICATION: &str = "application";

/// A message is late once 1/`LATE_AFTER` of its window has passed, well before the deadline.
const LATE_AFTER: u64 = 4;

/// A session that is not settled.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Session {
    pub(crate) header: SessionHeader,
    /// `supplier` or `application`.
    pub(crate) role: &'static str,
    /// One of [`STAGES`].
    pub(crate) stage: &'static str,
    /// Number of requests served or signed.
    pub(crate) requests: u64,
    /// Total price of the requests, capped by the stake.
    pub(crate) amount: u64,
    /// Minimum time remaining in the current stage.
    pub(crate) left: Duration,
    /// Human-readable description of the next step.
    pub(crate) next: &'static str,
    /// Whether a message from this agent is overdue for inclusion in a block.
    pub(crate) is_late: bool,
}

/// Converts beats to time.
#[derive(Clone, Copy, Debug)]
pub(super) struct Clock {
    pub(super) beat: u64,
    /// Shortest interval between beats.
    pub(super) interval: Duration,
}

impl Clock {
    /// Returns the time until beat `last` ends.
    fn until(self, last: u64) -> Duration {
        let beats = (last + 1).saturating_sub(self.beat);
        self.interval
            .saturating_mul(u32::try_from(beats).unwrap_or(u32::MAX))
    }

    /// Returns whether a message due in this window is overdue.
    fn is_late(self, first: u64, last: u64) -> bool {
        self.beat > first + last.saturating_sub(first) / LATE_AFTER
    }
}

/// Describes a session that this member serves, given the member's claim on the channel.
pub(super) fn served(session: SessionStatus, claimed: Option<&Claimed>, clock: Clock) -> Session {
    let SessionStatus { header, relays, .. } = session;
    let is_asked = |claimed: &Claimed| claimed.challenges.iter().any(|paid| !paid.is_answered);
    let (stage, last, next, is_late) = match claimed {
        None if clock.beat <= header.grace_end => (ACTIVE, header.grace_end, "serving requests", false),
        None => {
            let is_late = clock.is_late(header.grace_end + 1, header.claim_end);
            (
                CLAIMING,
                header.claim_end,
                "the agent claims the served requests",
                is_late,
            )
        }
        Some(claimed) if is_asked(claimed) => {
            // Measure from the end of the challenge window, because a challenge at its last beat still leaves the whole
            // proof window.
            let is_late = clock.is_late(header.challenge_end, header.proof_end);
            (
                PROVING,
                header.proof_end,
                "the agent proves the challenged requests",
                is_late,
            )
        }
        Some(_) => (
            CLAIMED,
            header.challenge_end,
            "the claim is paid unless it is challenged",
            false,
        ),
    };
    Session {
        role: SUPPLIER,
        stage,
        requests: relays,
        amount: relays.saturating_mul(header.price).min(header.share),
        left: clock.until(last),
        next,
        is_late,
        header,
    }
}

/// Describes a session that this member pays for.
pub(super) fn paid(session: ApplicationSession, clock: Clock) -> Session {
    let ApplicationSession {
        header,
        signed,
        is_doubted,
    } = session;
    let (stage, last, next) = match clock.beat {
        beat if beat <= header.session_end => (ACTIVE, header.session_end, "requests can be sent"),
        beat if beat <= header.claim_end => {
            (CLAIMING, header.claim_end, "suppliers claim the served requests")
        }
        beat if beat <= header.challenge_end && is_doubted => (
            CLAIMED,
            header.challenge_end,
            "the agent challenges suspicious claims",
        ),
        beat if beat <= header.challenge_end => (
            CLAIMED,
            header.challenge_end,
            "claims can be challenged, and are then paid",
        ),
        _ => (
            PROVING,
            header.proof_end,
            "suppliers prove the challenged requests",
        ),
    };
    let all = header.share.saturating_mul(header.suppliers.len() as u64);
    Session {
        role: APPLICATION,
        stage,
        requests: signed,
        amount: signed.saturating_mul(header.price).min(all),
        left: clock.until(last),
        next,
        is_late: stage == CLAIMED && is_doubted && clock.is_late(header.claim_end + 1, header.challenge_end),
        header,
    }
}

#[cfg(test)]
pub(super) mod tests {
    use relayer::sessions::Stage;
    use services::wire::relay::Challenged;

    use super::*;

    const INTERVAL: Duration = Duration::from_secs(10);

    /// Returns a session that accepts new requests until beat 20, in-flight requests until beat 22, claims from beat 23
    /// to 62, challenges until beat 102, and proofs until beat 142.
    pub(in crate::server::relay) fn header() -> SessionHeader {
        SessionHeader {
            id: vec![0x8a; 32].into(),
            service: "weather".to_owned(),
            asset: "eur".to_owned(),
            price: 3,
            bond: 50,
            share: 100,
            suppliers: vec![vec![1; 32].into(), vec![2; 32].into()],
            start: 10,
            session_end: 20,
            grace_end: 22,
            claim_end: 62,
            challenge_end: 102,
            proof_end: 142,
            ..SessionHeader::default()
        }
    }

    fn clock(beat: u64) -> Clock {
        Clock {
            beat,
            interval: INTERVAL,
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

    /// Returns the stage, the remaining seconds, and whether a message is late.
    fn summary(row: &Session) -> (&'static str, u64, bool) {
        (row.stage, row.left.as_secs(), row.is_late)
    }

    #[test]
    fn supplier_sees_its_next_deadline() {
        let seen = |beat, claimed: Option<&Claimed>| {
            let session = SessionStatus {
                header: header(),
                stage: Stage::Active,
                relays: 20,
                due: 0,
            };
            served(session, claimed, clock(beat))
        };
        let row = seen(13, None);
        assert_eq!((row.role, row.requests, row.amount), (SUPPLIER, 20, 60));
        assert_eq!(summary(&row), (ACTIVE, 100, false));
        assert_eq!(summary(&seen(22, None)), (ACTIVE, 10, false));
        assert_eq!(summary(&seen(23, None)), (CLAIMING, 400, false));
        assert_eq!(
            summary(&seen(33, None)),
            (CLAIMING, 300, true),
            "a quarter has passed"
        );
        assert_eq!(summary(&seen(70, None)), (CLAIMING, 0, true));
        assert_eq!(summary(&seen(33, Some(&claimed(&[])))), (CLAIMED, 700, false));
        assert_eq!(summary(&seen(93, Some(&claimed(&[true])))), (CLAIMED, 100, false));
        assert_eq!(
            summary(&seen(93, Some(&claimed(&[true, false])))),
            (PROVING, 500, false)
        );
        assert_eq!(
            summary(&seen(113, Some(&claimed(&[false])))),
            (PROVING, 300, true)
        );
    }

    #[test]
    fn application_sees_challenge_deadline() {
        let seen = |beat, signed, is_doubted| {
            let session = ApplicationSession {
                header: header(),
                signed,
                is_doubted,
            };
            paid(session, clock(beat))
        };
        let row = seen(20, 1000, false);
        assert_eq!(
            (row.role, row.requests, row.amount),
            (APPLICATION, 1000, 200),
            "two shares"
        );
        assert_eq!(summary(&row), (ACTIVE, 10, false));
        assert_eq!(summary(&seen(21, 5, false)), (CLAIMING, 420, false));
        assert_eq!(
            summary(&seen(62, 5, true)),
            (CLAIMING, 10, false),
            "too early to challenge"
        );
        assert_eq!(summary(&seen(63, 5, true)), (CLAIMED, 400, false));
        assert_eq!(summary(&seen(90, 5, true)), (CLAIMED, 130, true));
        assert_eq!(summary(&seen(90, 5, false)), (CLAIMED, 130, false));
        assert_eq!(summary(&seen(103, 5, true)), (PROVING, 400, false));
    }
}
