//! The state of an agent on an ordering channel, and a pure function that evaluates it for readiness,
//! `ordain-agent doctor` and metrics.

use std::collections::BTreeSet;
use std::time::Duration;

use client::diagnostics::Finding;
use services::arbitrator::OpenContract;
use services::modules::sums::WrongSum;
use services::modules::{RulesVersion, setup};
use services::replica::Difference;
use services::replica::gate::Closed;
use services::store::StoreError;
use services::wire::setup::Setup;

use super::channels::Channel;
use super::partners::PartnersStatus;
use super::voting::VotingStatus;
use super::{checks, contracts, relay};
use crate::finding::{self, Code};
use crate::orderers;

/// A beat is normally due for one interval. After this many intervals, the tickers are assumed to be down.
const INTERVALS_MAX: u32 = 10;
const OWED_TIME_MIN: Duration = Duration::from_mins(1);

/// A snapshot of a channel.
#[derive(Clone, Debug, Default)]
pub(crate) struct Snapshot {
    /// Number of blocks that the agent has read.
    pub(crate) height: u64,
    /// The orderers' height, or 0 if none has responded.
    pub(crate) orderer_height: u64,
    /// The errors from the last attempt, if no orderer responded.
    pub(crate) no_orderer: Option<String>,
    /// The most recent error that occurred while following the channel.
    pub(crate) last_error: Option<String>,
    /// The error that prevents the agent from writing its files.
    pub(crate) disk: Option<String>,
    /// The signing error reported by the HSM that holds the organisation's key.
    pub(crate) hsm: Option<String>,
    /// Set if this agent's state differs from that of most agents.
    pub(crate) difference: Option<Difference>,
    /// Assets whose balances do not add up.
    pub(crate) wrong_sums: Vec<WrongSum>,
    /// A feature that a later block needs and this binary lacks.
    pub(crate) missing_feature: Option<String>,
    pub(crate) has_setup: bool,
    /// A name in the setup that does not match any organisation in the channel.
    pub(crate) unknown_name: Option<String>,
    /// This organisation's entry in the setup, if the entry requires a role that the agent's identity lacks.
    pub(crate) missing_role: Option<String>,
    /// Names in `Channel.GuardFor` that do not match any organisation in the channel.
    pub(crate) unknown_guarded: Vec<String>,
    /// The active rules version.
    pub(crate) rules: RulesVersion,
    /// Interval between beats.
    pub(crate) interval: Duration,
    /// Why the freshness gate is closed.
    pub(crate) gate: Option<Closed>,
    /// How long the next beat has been due.
    pub(crate) owed: Duration,
    /// The reasons why orderers rejected this agent's messages.
    pub(crate) refusals: Vec<String>,
    /// Set if the channel's maximum envelope size is too low.
    pub(crate) envelope_limit: Option<String>,
    /// Consensus type, such as `etcdraft`.
    pub(crate) consensus: String,
    /// How many orderers' keys make a block.
    pub(crate) keys_for_block: usize,
    /// Partners of restored payment channels whose newest state is still unknown.
    pub(crate) restored: BTreeSet<String>,
    pub(crate) partners: PartnersStatus,
    /// Open contracts in payment channels.
    pub(crate) contracts: Vec<OpenContract>,
    /// Metered services.
    pub(crate) relay: relay::Snapshot,
    pub(crate) voting: VotingStatus,
}

impl Snapshot {
    pub(crate) fn from_channel(channel: &Channel) -> Result<Self, StoreError> {
        let member = &channel.member;
        let position = member.replica().position().borrow().clone();
        let setup = member.replica().read(setup::current)?;
        let open = member.submitter().open();
        let creator = member.submitter().client().signer().creator();
        let payment_channels = member.payments().list().into_iter();
        let restored = payment_channels.filter(|channel| channel.stage == "restored");
        let is_unknown = |name: &&String| position.config.msps().msp(name).is_none();
        let unknown_guarded = channel.guard_for.iter().filter(is_unknown).cloned().collect();
        let gate = member.submitter().gate();
        Ok(Self {
            height: position.height,
            orderer_height: gate.orderer_height(),
            no_orderer: gate.orderer_errors(),
            last_error: position.trouble,
            disk: member.disk_trouble(),
            hsm: member.submitter().signing_fault().map(|fault| fault.to_string()),
            difference: position.difference,
            wrong_sums: channel.sums.wrong(),
            missing_feature: position.lacks,
            has_setup: setup.sequence > 0,
            unknown_name: setup::unknown_name(&setup, &Setup::default(), &position.config).map(str::to_owned),
            missing_role: setup::missing_role(&setup, member.organisation(), creator, &position.config)
                .map(str::to_owned),
            unknown_guarded,
            rules: position.rules,
            interval: Duration::from_millis(setup.interval_ms),
            gate: member.payments().gate_closed(),
            owed: channel.owed.time(),
            refusals: open.into_iter().filter_map(|message| message.refusal).collect(),
            envelope_limit: checks::envelope_limit(position.config.orderer().batch_size.absolute_max_bytes)
                .err(),
            consensus: position.config.orderer().consensus_type.kind.clone(),
            keys_for_block: sdk::verify::keys_for_block(&position.config),
            restored: restored.map(|channel| channel.partner_name).collect(),
            partners: PartnersStatus::from_payments(member.payments()),
            // Errors are logged elsewhere.
            contracts: member.arbitrator().contracts().unwrap_or_default(),
            relay: relay::Snapshot::from_relay(&channel.relay).unwrap_or_default(),
            voting: VotingStatus::from_member(member)?,
        })
    }

    /// Returns the number of blocks by which the agent lags behind the orderers.
    pub(crate) fn behind(&self) -> u64 {
        self.orderer_height.saturating_sub(self.height)
    }

    pub(crate) fn findings(&self, channel: &str) -> Vec<Finding> {
        let location = format!("channel {channel}");
        let mut findings = vec![self.position(&location), self.trust(&location)];
        findings.extend(self.disk.as_ref().map(|reason| {
            let what = format!("the agent cannot write its files, so its payments are blocked: {reason}");
            let next = "free up disk space or repair the disk; the agent resumes automatically";
            finding::problem(Code::DiskUnwritable, &location, what, next)
        }));
        findings.extend(self.hsm.as_ref().map(|fault| {
            let what = format!("the agent's messages to the channel are blocked because {fault}");
            finding::problem(
                Code::HsmFailing,
                &location,
                what,
                "reconnect the token; the agent resumes automatically",
            )
        }));
        findings.extend(
            self.difference
                .as_ref()
                .map(|difference| differs(&location, difference)),
        );
        findings.extend(self.wrong_sums.iter().map(|sum| wrong_sum(&location, sum)));
        findings.extend(self.missing_feature.as_ref().map(|missing| {
            let next = "upgrade the agent; this version cannot process that block or any later block";
            finding::warning(Code::UpgradeRequired, &location, missing, next)
        }));
        findings.extend(self.setup(&location));
        findings.extend(self.unknown_name.as_ref().map(|name| {
            let what = format!(
                "the setup refers to {name}, but no organisation of the channel has this MSP id: its votes \
                 and ticks are not counted, so only the other organisations decide"
            );
            let next = "if the MSP id is mistyped, have the administrators sign a setup with the correct id";
            finding::warning(Code::UnknownSetupOrganisation, &location, what, next)
        }));
        findings.extend(
            self.missing_role
                .as_ref()
                .map(|name| missing_role(&location, name)),
        );
        findings.extend(
            self.unknown_guarded
                .iter()
                .map(|name| unknown_guarded(&location, name)),
        );
        findings.extend(self.rules(&location));
        findings.extend(self.clock(&location));
        findings.extend(self.envelope_limit.as_ref().map(|reason| {
            finding::warning(
                Code::EnvelopeLimitLow,
                &location,
                reason,
                checks::raise_envelope_limit(),
            )
        }));
        findings.extend(self.refusals.iter().map(|refusal| {
            let what = format!("the orderers are rejecting a message from this agent: {refusal}");
            let next = "the agent retries automatically; check the identity in the connection file";
            finding::warning(Code::MessageRefused, &location, what, next)
        }));
        findings.extend(self.restored.iter().map(|partner| restored(&location, partner)));
        findings.extend(self.partners.findings(&location));
        findings.extend(contracts::warnings(&location, &self.contracts));
        findings.extend(self.relay.findings(&location));
        findings.extend(self.voting.findings(&location));
        findings
    }

    fn position(&self, location: &str) -> Finding {
        let (height, behind) = (self.height, self.behind());
        let error = self
            .last_error
            .as_ref()
            .filter(|_| behind > 0 || self.gate.is_some());
        if let Some(error) = error {
            let what = format!("the agent is stalled at height {height}: {error}");
            return finding::problem(Code::ReplicaStalled, location, what, orderers::advice(error));
        }
        if let Some(reason) = &self.no_orderer {
            let what = format!("the agent has {height} blocks, and no orderer is responding: {reason}");
            return finding::problem(Code::NoOrderer, location, what, orderers::advice(reason));
        }
        match &self.gate {
            Some(closed) => gate_closed(location, height, closed),
            None => Finding::ok(
                location,
                format!("the agent has {height} blocks, the same as the orderers"),
            ),
        }
    }

    /// Describes the trust model. Informational only.
    fn trust(&self, location: &str) -> Finding {
        let what = match self.consensus.as_str() {
            _ if self.keys_for_block > 1 => "each block must be signed by a quorum of orderers".to_owned(),
            other => format!(
                "a single orderer's signature makes a block valid (consensus type {other}), so members must \
                 trust every orderer operator; type BFT with four or more consenters tolerates a faulty one"
            ),
        };
        Finding::ok(location, what)
    }

    fn setup(&self, location: &str) -> Option<Finding> {
        let what = "there is no setup, so there are no assets and no payments yet";
        let next = "run ordain-agent setup make to generate a draft setup for the administrators to sign";
        (!self.has_setup && self.behind() == 0).then(|| finding::warning(Code::NoSetup, location, what, next))
    }

    fn rules(&self, location: &str) -> Option<Finding> {
        let open: Vec<_> = self.rules.leaves_open().collect();
        let (rules, newest) = (self.rules as u32, RulesVersion::NEWEST as u32);
        let what = format!(
            "the channel uses rules version {rules}, which has weaknesses that are fixed in version {newest}: {}",
            open.join("; ")
        );
        let next = "once every member runs an agent of this version, have the administrators sign the output of \
             ordain-agent setup make --rules newest";
        (self.has_setup && !open.is_empty()).then(|| finding::warning(Code::OldRules, location, what, next))
    }

    fn clock(&self, location: &str) -> Option<Finding> {
        let timeout = OWED_TIME_MIN.max(self.interval.saturating_mul(INTERVALS_MAX));
        let what = format!(
            "the channel's clock has been stalled for {} s, and a deadline depends on it",
            self.owed.as_secs()
        );
        let next = "more than half of the ticker organisations must run an agent with the role specified in the setup; \
             run ordain-agent setup show to list them (if none are listed, the orderer organisations are the \
             tickers)";
        (self.owed > timeout).then(|| finding::problem(Code::ClockStalled, location, what, next))
    }
}

fn gate_closed(location: &str, height: u64, closed: &Closed) -> Finding {
    let (code, what, next) = match closed {
        Closed::FastClock => (
            Code::ClockTooFast,
            "the channel's clock runs faster than its configured interval, so dispute windows end early; the \
             agent still refutes old states but is not accepting payments"
                .to_owned(),
            "only a majority of the ticker organisations can speed up the clock; run ordain-agent setup show \
             to list them (if none are listed, the orderer organisations are the tickers). If the problem \
             persists, close the payment channels",
        ),
        Closed::Behind { blocks } => (
            Code::ReplicaBehind,
            format!(
                "the agent has {height} blocks, {blocks} fewer than the orderers, and is not accepting payments"
            ),
            "wait; if the agent does not catch up, run ordain doctor to check the orderers",
        ),
        Closed::CannotSubmit(reason) => (
            Code::CannotSubmit,
            format!("the agent is not accepting payments because it cannot send messages to the channel: {reason}"),
            "check the identity in the connection file: its certificate, its HSM, and its permission to \
             write to the channel",
        ),
        Closed::Difference | Closed::Stuck => (
            Code::ReplicaUnusable,
            format!("the agent has {height} blocks and is not accepting payments: {closed}"),
            "see the other findings and the agent's log",
        ),
        _ => (
            Code::ReplicaUnconfirmed,
            format!("the agent has {height} blocks and may be out of date: {closed}"),
            "wait for the next block; if none arrives, run ordain doctor to check the orderers",
        ),
    };
    finding::problem(code, location, what, next)
}

fn missing_role(location: &str, name: &str) -> Finding {
    let what = format!(
        "the setup requires {name}, but this agent's identity lacks that role, so its ticks or votes are not counted"
    );
    let next = "use an identity with that role in the connection file, or have the administrators sign a setup without \
         the role. No action is needed if another agent of the organisation has the role";
    finding::warning(Code::RoleMissing, location, what, next)
}

fn unknown_guarded(location: &str, name: &str) -> Finding {
    let what = format!(
        "Channel.GuardFor lists {name}, but no organisation of the channel has this MSP id, so the entry has no effect"
    );
    let next = "if the MSP id is mistyped, correct it and restart the agent; if that organisation has left, remove the entry";
    finding::warning(Code::UnknownGuarded, location, what, next)
}

/// Returns the finding for a channel that failed to start.
pub(super) fn did_not_start(channel: &str, reason: &str) -> Finding {
    let what = format!("the channel did not start: {reason}");
    finding::problem(
        Code::ChannelNotStarted,
        format!("channel {channel}"),
        what,
        "fix the cause, then restart the agent",
    )
}

fn differs(location: &str, difference: &Difference) -> Finding {
    let (first, last) = difference.blocks;
    let what = format!(
        "the agent's state of module {} differs from that of most other agents; it diverged between blocks \
         {first} and {last}",
        difference.module
    );
    let next = "compare the agents' versions, then run ordain-agent state rebuild and restart this agent. The agent \
         will not sign payments until the states match";
    finding::problem(Code::StateDiffers, location, what, next)
}

fn wrong_sum(location: &str, sum: &WrongSum) -> Finding {
    let next = "do not accept this asset, and ask other members to run ordain-agent doctor: if their agents report no \
         problem, run ordain-agent state rebuild and restart this agent; otherwise report a bug in the rules";
    finding::problem(
        Code::WrongSum,
        location,
        format!("the balances do not add up: {sum}"),
        next,
    )
}

fn restored(location: &str, partner: &str) -> Finding {
    let what = format!(
        "a payment channel with {partner} was restored from a backup or has no local record; it will be \
         closed as soon as the partner or a guard provides its latest state"
    );
    let next = format!(
        "start the partner's agent or a guard, and check their addresses in the settings; if the latest \
         state is lost, run ordain-agent payment close {partner} --from-backup to close the payment channel \
         with the state from the backup, which forfeits any payments received since the backup. If you \
         have several payment channels with {partner}, pass the ID from ordain-agent payment list instead \
         of the name"
    );
    finding::warning(Code::PaymentChannelRestored, location, what, next)
}

#[cfg(test)]
mod tests {
    use client::diagnostics::Severity;

    use super::*;

    fn good() -> Snapshot {
        Snapshot {
            height: 10,
            orderer_height: 10,
            has_setup: true,
            rules: RulesVersion::NEWEST,
            interval: Duration::from_secs(10),
            ..Snapshot::default()
        }
    }

    fn worst(snapshot: &Snapshot) -> (Severity, String) {
        let findings = snapshot.findings("trade");
        let worst = findings.into_iter().max_by_key(|finding| finding.severity);
        worst.map(|finding| (finding.severity, finding.what)).unwrap()
    }

    #[test]
    fn up_to_date_agent_reports_no_problem() {
        assert_eq!(worst(&good()).0, Severity::Ok);
        // An old error does not matter once the agent has every block.
        let recovered = Snapshot {
            last_error: Some("a connection broke".to_owned()),
            ..good()
        };
        assert_eq!(worst(&recovered).0, Severity::Ok);
    }

    #[test]
    fn every_closed_gate_is_a_problem() {
        let refused = Closed::CannotSubmit("FORBIDDEN".to_owned());
        for closed in [
            Closed::Difference,
            Closed::Stuck,
            Closed::Unconfirmed,
            Closed::Outdated,
            refused,
        ] {
            let snapshot = Snapshot {
                gate: Some(closed),
                ..good()
            };
            assert_eq!(worst(&snapshot).0, Severity::Problem, "{:?}", snapshot.gate);
        }
    }

    #[test]
    fn unknown_organisation_in_setup_is_reported() {
        let mistyped = Snapshot {
            unknown_name: Some("ShpoMSP".to_owned()),
            ..good()
        };
        let (severity, text) = worst(&mistyped);
        assert_eq!(severity, Severity::Warning);
        assert!(text.contains("the setup refers to ShpoMSP"), "{text}");
    }

    fn assert_reported(snapshot: &Snapshot, severity: Severity, text: &str) {
        let (found, what) = worst(snapshot);
        assert_eq!(found, severity, "{what}");
        assert!(what.contains(text), "{what}");
        for finding in snapshot.findings("trade") {
            assert!(finding.next.is_some() || finding.severity == Severity::Ok);
        }
    }

    #[test]
    fn each_problem_is_reported_with_advice() {
        let made_up = Snapshot {
            wrong_sums: vec![WrongSum {
                asset: "eur".to_owned(),
                what: "stakes",
                expected: 5,
                found: 7,
            }],
            ..good()
        };
        assert_reported(&made_up, Severity::Problem, "stakes hold 7 eur, expected 5");
        let fast = Snapshot {
            gate: Some(Closed::FastClock),
            ..good()
        };
        assert_reported(
            &fast,
            Severity::Problem,
            "clock runs faster than its configured interval",
        );
        let stopped = Snapshot {
            orderer_height: 11,
            last_error: Some("no rules for `votes`".to_owned()),
            ..good()
        };
        assert_reported(&stopped, Severity::Problem, "no rules for `votes`");
        let alone = Snapshot {
            no_orderer: Some("127.0.0.1:7050: connection refused".to_owned()),
            ..good()
        };
        assert_reported(
            &alone,
            Severity::Problem,
            "no orderer is responding: 127.0.0.1:7050",
        );
        let behind = Snapshot {
            orderer_height: 500,
            gate: Some(Closed::Behind { blocks: 490 }),
            ..good()
        };
        assert_reported(&behind, Severity::Problem, "490 fewer than the orderers");
        let full = Snapshot {
            disk: Some("no space left".to_owned()),
            ..good()
        };
        assert_reported(
            &full,
            Severity::Problem,
            "its payments are blocked: no space left",
        );
        let other = Snapshot {
            difference: Some(Difference {
                module: "asset".to_owned(),
                blocks: (3, 7),
            }),
            ..good()
        };
        assert_reported(
            &other,
            Severity::Problem,
            "module asset differs from that of most other agents; it diverged between blocks 3 and 7",
        );
        let still = Snapshot {
            owed: Duration::from_mins(3),
            ..good()
        };
        assert_reported(&still, Severity::Problem, "been stalled for 180 s");
    }

    #[test]
    fn each_warning_is_reported_with_advice() {
        let narrow = Snapshot {
            envelope_limit: checks::envelope_limit(64 << 10).err(),
            ..good()
        };
        assert_reported(&narrow, Severity::Warning, "would never be ordered");
        let old = Snapshot {
            missing_feature: Some("from block 20 onwards: version 2 of `asset`".to_owned()),
            ..good()
        };
        assert_reported(&old, Severity::Warning, "from block 20 onwards");
        let bare = Snapshot {
            has_setup: false,
            ..good()
        };
        assert_reported(&bare, Severity::Warning, "there is no setup");
        let first_rules = Snapshot {
            rules: RulesVersion::V1,
            ..good()
        };
        assert_reported(
            &first_rules,
            Severity::Warning,
            "payment channel apps compute different balances",
        );
        let refused = Snapshot {
            refusals: vec!["FORBIDDEN".to_owned()],
            ..good()
        };
        assert_reported(&refused, Severity::Warning, "FORBIDDEN");
        let restored = Snapshot {
            restored: BTreeSet::from(["shop".to_owned()]),
            ..good()
        };
        assert_reported(
            &restored,
            Severity::Warning,
            "with shop was restored from a backup",
        );
    }

    #[test]
    fn restored_channel_advice_includes_full_close_command() {
        let next = restored("channel trade", "shop").next.unwrap();
        assert!(next.contains("payment close shop --from-backup"), "{next}");
    }
}
