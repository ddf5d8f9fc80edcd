//! Findings about rejected orders, lost keys, voter set changes and incomplete statements.

use std::time::Duration;

use client::diagnostics::Finding;
use services::member::Member;
use services::modules::{RulesVersion, clock, setup, voter_delay};
use services::store::StoreError;

use crate::finding::{self, Code};
use crate::format::duration;

/// A shorter voter delay leaves members no time to notice a change and redeem.
const VOTER_DELAY_MIN: Duration = Duration::from_hours(1);

#[derive(Debug, Default)]
struct RulesStatus {
    replayable_order: Option<u64>,
    has_lost_keys: bool,
    /// Time until a change to the escrow's voter set takes effect.
    voter_change_ms: Option<u64>,
    has_short_voter_delay: bool,
    bookings_from: u64,
}

pub(super) fn findings(member: &Member, channel: &str) -> Result<Vec<Finding>, StoreError> {
    let (replayable_order, bookings_from) = (member.replayable_order()?, member.replica().bookings_from()?);
    let has_lost_keys = member.submitter().keys().has_lost(b"")?;
    let status = member.replica().read(|state| {
        let setup = setup::current(state);
        let beats = voter_delay::pending_until(state).map(|until| until.saturating_sub(clock::beat(state)));
        RulesStatus {
            replayable_order,
            has_lost_keys,
            voter_change_ms: beats.map(|beats| beats.saturating_mul(setup.interval_ms)),
            has_short_voter_delay: RulesVersion::of(&setup) >= RulesVersion::V3
                && voter_delay::has_escrow(state, &setup)
                && voter_delay::of(&setup) < VOTER_DELAY_MIN,
            bookings_from,
        }
    })?;
    Ok(status.findings(&format!("channel {channel}")))
}

impl RulesStatus {
    fn findings(&self, location: &str) -> Vec<Finding> {
        let mut findings = Vec::new();
        if let Some(number) = self.replayable_order {
            let what = format!(
                "order {number} of this account was rejected, and any member can replay it once the account \
                 has sufficient funds"
            );
            let next = "transfer a small amount to the account so that the agent can void the order. Check the \
                 statement before you repeat the order";
            findings.push(finding::warning(Code::OrderReplayable, location, what, next));
        }
        if self.has_lost_keys {
            let what = "the keys of some operations were lost with the agent's newer records, so similar operations get \
                 an unknown outcome";
            let next = "reconcile your applications' records with the statement and the recipients, then run \
                 ordain-agent restore --reconciled";
            findings.push(finding::warning(Code::KeysLost, location, what, next));
        }
        if let Some(millis) = self.voter_change_ms {
            let what = format!(
                "the escrow's voters or terms will change in about {}",
                duration(millis)
            );
            let next = "review the change with ordain-agent setup show and ordain-agent events --module resolution; if \
                 you do not trust it, close your payment channels and redeem your funds before it takes effect";
            findings.push(finding::warning(Code::VoterChangePending, location, what, next));
        }
        if self.has_short_voter_delay {
            let what = "the setup's voter_delay is less than an hour, so the escrow's voters can be replaced before \
                 members can redeem their funds";
            let next = "have the administrators sign a setup with a longer resolution.voter_delay";
            findings.push(finding::warning(Code::VoterDelayShort, location, what, next));
        }
        if self.bookings_from > 0 {
            let what = format!(
                "statements are complete from block {} onwards",
                self.bookings_from
            );
            findings.push(Finding::ok(location, what));
        }
        findings
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_condition_gets_its_own_finding() {
        assert!(RulesStatus::default().findings("here").is_empty());
        let status = RulesStatus {
            replayable_order: Some(4),
            has_lost_keys: true,
            voter_change_ms: Some(60_000),
            has_short_voter_delay: true,
            bookings_from: 9,
        };
        let findings = status.findings("here");
        let expected = [
            "order 4 ",
            "were lost",
            "change in about 1",
            "voter_delay",
            "from block 9 ",
        ];
        assert_eq!(findings.len(), expected.len());
        for (finding, part) in findings.iter().zip(expected) {
            assert!(finding.what.contains(part), "{}", finding.what);
        }
    }
}
