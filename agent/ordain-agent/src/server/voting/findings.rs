//! Findings about votes and listeners. These are only warnings, because payments do not depend on votes or listeners.

use std::time::Duration;

use client::diagnostics::Finding;
use services::listeners::{ListenerInfo, ListenerState};
use services::modules::resolution::release::HandOver;

use super::VotingStatus;
use crate::finding::{self, Code};
use crate::format::duration;
use crate::server::contracts::millis;

/// A listener that lags by more than this is faulty or has a large backlog.
const BEHIND_MAX: Duration = Duration::from_mins(10);

impl VotingStatus {
    pub(in crate::server) fn findings(&self, location: &str) -> Vec<Finding> {
        let listeners = self.listeners.iter().filter_map(|info| listener(location, info));
        let warnings = self.listeners.iter().flat_map(|info| warnings(location, info));
        let late = self
            .late
            .iter()
            .map(|(organisation, count)| self.late_votes(location, organisation, *count));
        let hand_overs = self.handovers.iter();
        let hand_overs = hand_overs.map(|(asset, list)| handover_finding(location, asset, list));
        let any_amount = self.any_amount.iter().map(|asset| any_amount(location, asset));
        let others = late
            .chain(hand_overs)
            .chain(any_amount)
            .chain(self.gone(location));
        listeners.chain(warnings).chain(others).collect()
    }

    /// Warns about voters that have left. Once more than a third of the voting power is gone, no funds can be withdrawn
    /// to the other chain.
    fn gone(&self, location: &str) -> Option<Finding> {
        let gone = self.gone.join(", ");
        let (code, what, next) = if self.is_payable {
            (
                Code::VoterLeft,
                format!(
                    "{gone} left the channel but still counts as a voter for contracts on other chains: if \
                     more voters leave, these contracts will stop paying out"
                ),
                "remove the organisation from the voters first, and wait until ordain-agent escrow show \
                 ASSET shows no pending list",
            )
        } else {
            (
                Code::EscrowUnpayable,
                format!(
                    "{gone} left the channel, and without their signatures contracts on other chains cannot pay out"
                ),
                "remove these organisations from the voters, and submit their signatures for the new list \
                 (ordain-agent escrow show ASSET, escrow sign)",
            )
        };
        (!self.gone.is_empty()).then(|| finding::warning(code, location, what, next))
    }

    fn late_votes(&self, location: &str, organisation: &str, count: usize) -> Finding {
        let resolutions = match count {
            1 => "a resolution".to_owned(),
            count => format!("{count} resolutions"),
        };
        if organisation == self.own {
            let what = format!(
                "this organisation has not voted for {resolutions} that others opened more than 10 minutes ago"
            );
            let next = "review the resolutions with ordain-agent resolutions list, and vote for the events that \
                 occurred. Run ordain-agent listeners to check whether a listener missed them";
            return finding::warning(Code::OwnVotesMissing, location, what, next);
        }
        let what = format!(
            "{organisation} has not voted for {resolutions} opened more than 10 minutes ago that this \
             organisation has voted for"
        );
        let next = "ask that organisation's operators to run ordain-agent doctor";
        finding::warning(Code::VotesMissing, location, what, next)
    }
}

fn any_amount(location: &str, asset: &str) -> Finding {
    let what = format!(
        "any amount of {asset} can be redeemed, even an amount smaller than the fee that members incur to pay it out"
    );
    let next = "set smallest_redemption for this asset in the next setup";
    finding::warning(Code::NoSmallestRedemption, location, what, next)
}

fn handover_finding(location: &str, asset: &str, list: &HandOver) -> Finding {
    let what = format!(
        "the contract of {asset} cannot be updated to the latest voters: list {} needs signatures from {}",
        list.number,
        list.missing.join(", ")
    );
    let next = "keep these organisations in the channel, and keep their agents running until enough of them have signed";
    finding::warning(Code::VoterListUnsigned, location, what, next)
}

fn listener(location: &str, info: &ListenerInfo) -> Option<Finding> {
    let name = &info.name;
    if let ListenerState::Failed { reason, .. } = &info.state {
        let what = format!("the listener {name} has failed: {reason}");
        let next = "fix the cause; the agent restarts the listener automatically. Changed settings require an agent restart";
        return Some(finding::warning(Code::ListenerFailed, location, what, next));
    }
    let behind = info.behind.filter(|behind| *behind > BEHIND_MAX)?;
    let what = format!(
        "the listener {name} has been lagging behind its source for {}",
        duration(millis(behind))
    );
    let next =
        "check the agent's log for the cause; after its first start, a listener may have a large backlog";
    Some(finding::warning(Code::ListenerLagging, location, what, next))
}

/// Returns the warnings that the listener itself reports.
fn warnings(location: &str, info: &ListenerInfo) -> Vec<Finding> {
    let warning = |warning: &String| {
        let usual = "no action is needed as long as the listener keeps up; if the warning persists, fix or replace the \
             component mentioned in it";
        let (warning, next) = input::advice::split(warning);
        let what = format!("the listener {} reported a warning: {warning}", info.name);
        finding::warning(Code::ListenerWarning, location, what, next.unwrap_or(usual))
    };
    info.warnings.iter().map(warning).collect()
}

#[cfg(test)]
mod tests {
    use client::diagnostics::Severity;

    use super::super::tests::voting;
    use super::*;

    fn messages(voting: &VotingStatus) -> Vec<String> {
        let findings = voting.findings("channel trade").into_iter();
        let messages = findings.map(|finding| {
            assert_eq!(
                (finding.severity, finding.next.is_some()),
                (Severity::Warning, true)
            );
            finding.what
        });
        messages.collect()
    }

    #[test]
    fn missing_votes_are_reported_by_organisation() {
        let late = voting("north", &[(&["south"], 11), (&["south"], 12), (&["north"], 11)]);
        let messages = messages(&late);
        assert_eq!(messages.len(), 2);
        assert!(
            messages[0].starts_with("this organisation has not voted for a resolution "),
            "{messages:?}"
        );
        assert!(
            messages[1].starts_with("south has not voted for 2 resolutions "),
            "{messages:?}"
        );
    }

    #[test]
    fn needed_signers_are_reported_before_and_after_leaving() {
        let list = HandOver {
            number: 2,
            digest: [0; 32],
            signed: Vec::new(),
            missing: vec!["south".to_owned()],
        };
        let mut voting = VotingStatus {
            handovers: vec![("eth".to_owned(), list)],
            any_amount: vec!["eth".to_owned()],
            gone: vec!["north".to_owned()],
            is_payable: true,
            ..VotingStatus::default()
        };
        let before = messages(&voting);
        assert!(
            before[0].ends_with("list 2 needs signatures from south"),
            "{before:?}"
        );
        assert!(before[1].starts_with("any amount of eth"), "{before:?}");
        assert!(before[2].contains("if more voters leave"), "{before:?}");
        voting.is_payable = false;
        assert!(messages(&voting)[2].contains("cannot pay out"));
    }

    #[test]
    fn failed_or_lagging_listeners_are_reported() {
        let info = |name: &str, state, minutes| ListenerInfo {
            name: name.to_owned(),
            state,
            behind: Some(Duration::from_mins(minutes)),
            warnings: Vec::new(),
        };
        let failed = ListenerState::Failed {
            reason: "Secret is not set".to_owned(),
            times: 2,
        };
        let warned = ListenerInfo {
            warnings: vec!["provider b is 500 blocks behind provider a".to_owned()],
            ..info("good", ListenerState::Running, 1)
        };
        let voting = VotingStatus {
            listeners: vec![
                warned,
                info("eth_deposits", ListenerState::Running, 90),
                info("webhook", failed, 90),
            ],
            ..VotingStatus::default()
        };
        let messages = messages(&voting);
        assert_eq!(messages.len(), 3, "{messages:?}");
        assert!(
            messages[0].contains("eth_deposits") && messages[0].ends_with("1h 30m"),
            "{messages:?}"
        );
        assert!(
            messages[1].ends_with("webhook has failed: Secret is not set"),
            "{messages:?}"
        );
        assert!(
            messages[2].ends_with("good reported a warning: provider b is 500 blocks behind provider a"),
            "{messages:?}"
        );
    }
}
