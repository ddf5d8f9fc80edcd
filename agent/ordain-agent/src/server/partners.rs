//! Problems between this agent, its partners and its guards.

use std::collections::BTreeSet;

use client::diagnostics::Finding;
use services::member::Payments;
use services::payments::{GuardTrouble, OtherAgent};

use crate::finding::{self, Code};

#[derive(Clone, Debug, Default)]
pub(crate) struct PartnersStatus {
    /// Partners of payment channels that are being closed because the agent's records were outdated.
    copies: BTreeSet<String>,
    other_agents: Vec<OtherAgent>,
    guards: Vec<GuardTrouble>,
    /// The settings require guards, but list too few.
    lacks_guards: bool,
    /// Partners whose payment channels have too few other guards.
    only_guards: BTreeSet<String>,
}

impl PartnersStatus {
    pub(super) fn from_payments(payments: &Payments) -> Self {
        Self {
            copies: payments.closed_as_copies(),
            other_agents: payments.other_agents(),
            guards: payments.guard_troubles(),
            lacks_guards: payments.lacks_guards(),
            only_guards: payments.partners_as_only_guard(),
        }
    }

    pub(super) fn findings(&self, location: &str) -> Vec<Finding> {
        let others = self
            .other_agents
            .iter()
            .map(|other| other_agent_finding(location, other));
        let guards = self.guards.iter().map(|guard| guard_finding(location, guard));
        let copies = self.copies.iter().map(|partner| {
            let what = format!(
                "the agent's records of a payment channel with {partner} came from a backup or an old copy; \
                 the agent has adopted the latest state and is using it to close the payment channel"
            );
            let next = format!(
                "run ordain-agent payment open {partner} ASSET --own AMOUNT to open a new payment channel \
                 now; the old one will be paid out when its dispute window ends"
            );
            finding::warning(Code::RecordsOutdated, location, what, next)
        });
        let unguarded = self.only_guards.iter().map(|partner| {
            let what = format!(
                "{partner} does not count as a guard of its own payment channels, and the other guards are too few, so \
                 these channels accept payments only with `Channel.WithoutGuard: go on`"
            );
            finding::warning(Code::PartnerIsOnlyGuard, location, what, "add an agent of another organisation to Channel.Guards")
        });
        let missing = self.lacks_guards.then(|| {
            let what = "the agent has too few guards, so it opens no payment channel and accepts no payment";
            let next = "set `Channel.Guards: [HOST:PORT]` to agents that list this organisation in Channel.GuardFor, or \
                 accept the risk with `Channel.WithoutGuard: go on`; then restart the agent";
            finding::warning(Code::TooFewGuards, location, what, next)
        });
        others
            .chain(guards)
            .chain(copies)
            .chain(missing)
            .chain(unguarded)
            .collect()
    }
}

fn other_agent_finding(location: &str, other: &OtherAgent) -> Finding {
    let OtherAgent { partner, address, .. } = other;
    let next =
        "one of the two agents is running on a copy or backup of the other's directory: stop that agent";
    if other.is_refused {
        let what = format!(
            "another agent with this account's key is connected to {partner} from {address}; this agent will \
             not make payments or close channels with that partner"
        );
        return finding::problem(Code::OtherAgentConnected, location, what, next);
    }
    let what = format!(
        "another agent with this account's key tried to connect to {partner} from {address}, and was refused"
    );
    finding::warning(Code::OtherAgentRefused, location, what, next)
}

fn guard_finding(location: &str, problem: &GuardTrouble) -> Finding {
    let GuardTrouble { guard, reason, .. } = problem;
    let what = format!("the guard {guard} is rejecting this agent's states: {reason}");
    let next = "fix the reported cause; see docs/services/settings.md for how to configure guards";
    if problem.blocks_payments {
        return finding::problem(
            Code::GuardBlocksPayments,
            location,
            format!("payments are blocked because {what}"),
            next,
        );
    }
    finding::warning(Code::GuardRejectsStates, location, what, next)
}

#[cfg(test)]
mod tests {
    use client::diagnostics::Severity;

    use super::*;

    #[test]
    fn blocked_payments_are_reported_as_a_problem() {
        let guard = |blocks_payments| GuardTrouble {
            guard: "guard.example:9052".to_owned(),
            reason: "its disk is full".to_owned(),
            blocks_payments,
        };
        let other = |is_refused| OtherAgent {
            partner: "shop".to_owned(),
            address: "10.0.0.7:5000".to_owned(),
            is_refused,
        };
        for (is_stopped, severity) in [(true, Severity::Problem), (false, Severity::Warning)] {
            let status = PartnersStatus {
                copies: BTreeSet::new(),
                lacks_guards: false,
                only_guards: BTreeSet::new(),
                other_agents: vec![other(is_stopped)],
                guards: vec![guard(is_stopped)],
            };
            let findings = status.findings("channel trade");
            assert!(findings.iter().all(|finding| finding.severity == severity));
            assert!(findings[0].what.contains("10.0.0.7:5000"));
            assert!(findings[1].what.contains("its disk is full"));
        }
    }
}
