//! The state of an agent on an ordering channel, and a pure function that judges it, for readiness, `ordain-agent
//! doctor` and metrics.

use std::collections::BTreeSet;
use std::time::Duration;

use client::doctor::Finding;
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
use crate::orderers;

/// A beat is usually due for one interval. After this many, the tickers must be down.
const INTERVALS_MAX: u32 = 10;
const OWED_TIME_MIN: Duration = Duration::from_mins(1);

/// A snapshot of a channel.
#[derive(Clone, Debug, Default)]
pub(crate) struct Snapshot {
    /// Blocks read by the agent.
    pub(crate) height: u64,
    /// 0 if none has answered.
    pub(crate) orderer_height: u64,
    /// Why none has answered the last time, if that is so.
    pub(crate) no_orderer: Option<String>,
    /// The last reason for which the agent stopped following.
    pub(crate) trouble: Option<String>,
    /// The error that keeps the agent from writing files.
    pub(crate) disk: Option<String>,
    /// Why the HSM with the organisation's key does not sign.
    pub(crate) hsm: Option<String>,
    /// Set if most agents have another state.
    pub(crate) difference: Option<Difference>,
    /// Money that does not add up.
    pub(crate) wrong_sums: Vec<WrongSum>,
    /// A feature that a later block needs and this program lacks.
    pub(crate) lacks: Option<String>,
    pub(crate) has_setup: bool,
    /// A name in the setup that no organisation of the channel has.
    pub(crate) unknown_name: Option<String>,
    /// This organisation's name in the setup, if that has a role which the agent's identity lacks.
    pub(crate) missing_role: Option<String>,
    /// Names in `Channel.GuardFor` that no organisation of the channel has.
    pub(crate) unknown_guarded: Vec<String>,
    /// Version of the rules in force.
    pub(crate) rules: RulesVersion,
    /// Interval between beats.
    pub(crate) interval: Duration,
    /// Why the freshness gate is closed.
    pub(crate) gate: Option<Closed>,
    /// How long the next beat has been due.
    pub(crate) owed: Duration,
    /// Reasons for which orderers refused messages of this agent.
    pub(crate) refusals: Vec<String>,
    /// What is wrong with the largest size of envelopes.
    pub(crate) envelope_limit: Option<String>,
    /// Consensus type, such as `etcdraft`.
    pub(crate) consensus: String,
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
    pub(crate) fn of(channel: &Channel) -> Result<Self, StoreError> {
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
            trouble: position.trouble,
            disk: member.disk_trouble(),
            hsm: member.submitter().signing_fault().map(|fault| fault.to_string()),
            difference: position.difference,
            wrong_sums: channel.sums.wrong(),
            lacks: position.lacks,
            has_setup: setup.sequence > 0,
            unknown_name: setup::unknown_name(&setup, &Setup::default(), &position.config).map(str::to_owned),
            missing_role: setup::missing_role(&setup, member.organisation(), creator, &position.config)
                .map(str::to_owned),
            unknown_guarded,
            rules: position.rules,
            interval: Duration::from_millis(setup.interval_ms),
            gate: member.payments().gate_closed(),
            owed: channel.owed.time(),
            refusals: open.into_iter().filter_map(|(_, refusal)| refusal).collect(),
            envelope_limit: checks::envelope_limit(position.config.orderer().batch_size.absolute_max_bytes)
                .err(),
            consensus: position.config.orderer().consensus_type.kind.clone(),
            restored: restored.map(|channel| channel.partner_name).collect(),
            partners: PartnersStatus::of(member.payments()),
            // Errors are in the log.
            contracts: member.arbitrator().contracts().unwrap_or_default(),
            relay: relay::Snapshot::of(&channel.relay).unwrap_or_default(),
            voting: VotingStatus::of(member)?,
        })
    }

    /// Number of missing blocks.
    pub(crate) fn behind(&self) -> u64 {
        self.orderer_height.saturating_sub(self.height)
    }

    pub(crate) fn findings(&self, channel: &str) -> Vec<Finding> {
        let place = format!("channel {channel}");
        let mut findings = vec![self.position(&place), self.trust(&place)];
        findings.extend(self.disk.as_ref().map(|reason| {
            let what = format!("the agent's files cannot be written, and its payments wait: {reason}");
            let next = "make room on the disk, or mend it; the agent goes on by itself";
            Finding::problem(&place, what, next)
        }));
        findings.extend(self.hsm.as_ref().map(|fault| {
            let what = format!("the agent's messages to the channel wait, since {fault}");
            Finding::problem(&place, what, "bring the token back; the agent goes on by itself")
        }));
        findings.extend(
            self.difference
                .as_ref()
                .map(|difference| differs(&place, difference)),
        );
        findings.extend(self.wrong_sums.iter().map(|sum| wrong_sum(&place, sum)));
        findings.extend(self.lacks.as_ref().map(|lacks| {
            let next = "do that before this block comes; until then everything goes on";
            Finding::warning(&place, lacks, next)
        }));
        findings.extend(self.setup(&place));
        findings.extend(self.unknown_name.as_ref().map(|name| {
            let what = format!(
                "the setup names {name}, and no organisation of the channel has this MSP id: its votes and ticks do not count, and \
                 the others decide alone"
            );
            let next = "if it is mistyped, have the administrators sign a setup with the right one";
            Finding::warning(&place, what, next)
        }));
        findings.extend(self.missing_role.as_ref().map(|name| missing_role(&place, name)));
        findings.extend(
            self.unknown_guarded
                .iter()
                .map(|name| unknown_guarded(&place, name)),
        );
        findings.extend(self.rules(&place));
        findings.extend(self.clock(&place));
        findings.extend(
            self.envelope_limit
                .as_ref()
                .map(|reason| Finding::warning(&place, reason, checks::raise_envelope_limit())),
        );
        findings.extend(self.refusals.iter().map(|refusal| {
            let what = format!("a message of this agent is not taken by the orderers: {refusal}");
            let next = "the agent tries again by itself; check the identity of the connection file";
            Finding::warning(&place, what, next)
        }));
        findings.extend(self.restored.iter().map(|partner| restored(&place, partner)));
        findings.extend(self.partners.findings(&place));
        findings.extend(contracts::warnings(&place, &self.contracts));
        findings.extend(self.relay.findings(&place));
        findings.extend(self.voting.findings(&place));
        findings
    }

    fn position(&self, place: &str) -> Finding {
        let (height, behind) = (self.height, self.behind());
        let trouble = self
            .trouble
            .as_ref()
            .filter(|_| behind > 0 || self.gate.is_some());
        if let Some(trouble) = trouble {
            let what = format!("the agent has {height} blocks and does not go on: {trouble}");
            return Finding::problem(place, what, orderers::advice(trouble));
        }
        if let Some(reason) = &self.no_orderer {
            let what = format!("the agent has {height} blocks, and no orderer answers: {reason}");
            return Finding::problem(place, what, orderers::advice(reason));
        }
        match &self.gate {
            Some(closed) => gate_closed(place, height, closed),
            None => Finding::ok(place, format!("the agent has {height} blocks, as the orderers")),
        }
    }

    /// Not a problem, but members should know.
    fn trust(&self, place: &str) -> Finding {
        let what = match self.consensus.as_str() {
            "BFT" => "most orderers must sign a block".to_owned(),
            other => format!(
                "one orderer's signature makes a block (consensus type {other}), so the members trust everybody who runs one; \
                 type BFT needs most of them"
            ),
        };
        Finding::ok(place, what)
    }

    fn setup(&self, place: &str) -> Option<Finding> {
        let what = "there is no setup, so there are no assets and no payments yet";
        let next = "ordain-agent setup make prints one for the administrators to sign";
        (!self.has_setup && self.behind() == 0).then(|| Finding::warning(place, what, next))
    }

    fn rules(&self, place: &str) -> Option<Finding> {
        let open: Vec<_> = self.rules.leaves_open().collect();
        let (rules, newest) = (self.rules as u32, RulesVersion::NEWEST as u32);
        let what = format!(
            "the channel goes by version {rules} of all rules, which leaves open what version {newest} does not: {}",
            open.join("; ")
        );
        let next = "when every member has an agent of this version, have the administrators sign what ordain-agent setup make \
                    --rules newest prints";
        (self.has_setup && !open.is_empty()).then(|| Finding::warning(place, what, next))
    }

    fn clock(&self, place: &str) -> Option<Finding> {
        let time_max = OWED_TIME_MIN.max(self.interval.saturating_mul(INTERVALS_MAX));
        let what = format!(
            "the channel's clock has stood still for {} s, and something waits for it",
            self.owed.as_secs()
        );
        let next = "more than half of the organisations that tick need an agent that runs, with the role that the setup names; \
                    ordain-agent setup show names them (none: those of the orderers)";
        (self.owed > time_max).then(|| Finding::problem(place, what, next))
    }
}

fn gate_closed(place: &str, height: u64, closed: &Closed) -> Finding {
    let (what, next) = match closed {
        Closed::FastClock => (
            "the channel's clock runs faster than its interval, so dispute windows end early; the agent answers old states, and accepts \
             no payments"
                .to_owned(),
            "more than half of the organisations that tick have to agree on that; ordain-agent setup show names them (none: those of \
             the orderers). If it goes on, close the payment channels",
        ),
        Closed::Behind { blocks } => (
            format!("the agent has {height} blocks, {blocks} fewer than the orderers, and accepts no payments"),
            "wait; if it does not catch up, run ordain doctor to check the orderers",
        ),
        Closed::CannotSubmit(reason) => (
            format!("the agent accepts no payments, since it cannot send messages to the channel: {reason}"),
            "check the identity of the connection file: its certificate, its HSM, and its permission to write to the channel",
        ),
        Closed::Difference | Closed::Stuck => (
            format!("the agent has {height} blocks and accepts no payments: {closed}"),
            "see the other findings and the agent's log",
        ),
        _ => (
            format!("the agent has {height} blocks and may be out of date: {closed}"),
            "wait for the next block; if none comes, run ordain doctor to check the orderers",
        ),
    };
    Finding::problem(place, what, next)
}

fn missing_role(place: &str, name: &str) -> Finding {
    let what = format!(
        "the setup names {name}, and this agent's identity lacks that role: its ticks or votes do not count"
    );
    let next = "give the connection file an identity with that role, or have the administrators sign a setup without it. Nothing is \
                needed if another agent of the organisation has the role";
    Finding::warning(place, what, next)
}

fn unknown_guarded(place: &str, name: &str) -> Finding {
    let what = format!(
        "Channel.GuardFor names {name}, and no organisation of the channel has this MSP id: nobody is guarded by that name"
    );
    let next =
        "if it is mistyped, correct it and restart the agent; if that organisation has left, remove it";
    Finding::warning(place, what, next)
}

/// The finding for a channel that failed to start.
pub(super) fn did_not_start(channel: &str, reason: &str) -> Finding {
    let what = format!("it did not start: {reason}");
    Finding::problem(
        format!("channel {channel}"),
        what,
        "mend that, and restart the agent",
    )
}

fn differs(place: &str, difference: &Difference) -> Finding {
    let (first, last) = difference.blocks;
    let what = format!(
        "the agent has another state of the module {} than most others, since one of the blocks {first} to {last}",
        difference.module
    );
    let next = "compare the versions of the agents; then run ordain-agent state rebuild and restart this one. Until both are \
                equal it signs no payment";
    Finding::problem(place, what, next)
}

fn wrong_sum(place: &str, sum: &WrongSum) -> Finding {
    let next = "accept nothing of it, and ask other members what their doctor says: if theirs is well, run ordain-agent state rebuild and \
                restart this agent; else the rules have a fault, which should be reported";
    Finding::problem(place, format!("the sums of money are wrong: {sum}"), next)
}

fn restored(place: &str, partner: &str) -> Finding {
    let what = format!(
        "a payment channel with {partner} comes from a backup, or has no record here; it is closed as soon as the partner or a \
         guard has shown its newest state"
    );
    let next = format!(
        "start one of them, and check their addresses in the settings; if nobody has that state any more, ordain-agent payment \
         close {partner} --from-backup closes it as it was when the backup was made, and what was paid to this member since then \
         is lost"
    );
    Finding::warning(place, what, next)
}

#[cfg(test)]
mod tests {
    use client::doctor::Severity;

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
    fn an_agent_that_keeps_up_is_well() {
        assert_eq!(worst(&good()).0, Severity::Ok);
        // An old error does not matter once the agent has every block.
        let mended = Snapshot {
            trouble: Some("a connection broke".to_owned()),
            ..good()
        };
        assert_eq!(worst(&mended).0, Severity::Ok);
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
    fn a_word_in_the_setup_that_no_organisation_has_is_named() {
        let mistyped = Snapshot {
            unknown_name: Some("ShpoMSP".to_owned()),
            ..good()
        };
        let (severity, told) = worst(&mistyped);
        assert_eq!(severity, Severity::Warning);
        assert!(told.contains("the setup names ShpoMSP"), "{told}");
    }

    #[test]
    fn each_fault_is_told_with_what_to_do() {
        let stopped = Snapshot {
            orderer_height: 11,
            trouble: Some("no rules for `votes`".to_owned()),
            ..good()
        };
        let behind = Snapshot {
            orderer_height: 500,
            gate: Some(Closed::Behind { blocks: 490 }),
            ..good()
        };
        let full = Snapshot {
            disk: Some("no space left".to_owned()),
            ..good()
        };
        let other = Snapshot {
            difference: Some(Difference {
                module: "asset".to_owned(),
                blocks: (3, 7),
            }),
            ..good()
        };
        let old = Snapshot {
            lacks: Some("from block 20 on: version 2 of `asset`".to_owned()),
            ..good()
        };
        let still = Snapshot {
            owed: Duration::from_mins(3),
            ..good()
        };
        let bare = Snapshot {
            has_setup: false,
            ..good()
        };
        let first_rules = Snapshot {
            rules: RulesVersion::V1,
            ..good()
        };
        let alone = Snapshot {
            no_orderer: Some("127.0.0.1:7050: connection refused".to_owned()),
            ..good()
        };
        let refused = Snapshot {
            refusals: vec!["FORBIDDEN".to_owned()],
            ..good()
        };
        let restored = Snapshot {
            restored: BTreeSet::from(["shop".to_owned()]),
            ..good()
        };
        let fast = Snapshot {
            gate: Some(Closed::FastClock),
            ..good()
        };
        let made_up = Snapshot {
            wrong_sums: vec![WrongSum {
                asset: "eur".to_owned(),
                what: "stakes",
                expected: 5,
                found: 7,
            }],
            ..good()
        };
        let narrow = Snapshot {
            envelope_limit: checks::envelope_limit(64 << 10).err(),
            ..good()
        };
        for (snapshot, severity, told) in [
            (narrow, Severity::Warning, "would never be in a block"),
            (made_up, Severity::Problem, "stakes have 7 eur, and should have 5"),
            (fast, Severity::Problem, "clock runs faster than its interval"),
            (stopped, Severity::Problem, "no rules for `votes`"),
            (alone, Severity::Problem, "no orderer answers: 127.0.0.1:7050"),
            (behind, Severity::Problem, "490 fewer than the orderers"),
            (full, Severity::Problem, "its payments wait: no space left"),
            (
                other,
                Severity::Problem,
                "module asset than most others, since one of the blocks 3 to 7",
            ),
            (old, Severity::Warning, "from block 20 on"),
            (still, Severity::Problem, "stood still for 180 s"),
            (bare, Severity::Warning, "there is no setup"),
            (
                first_rules,
                Severity::Warning,
                "payment channel apps compute different balances",
            ),
            (refused, Severity::Warning, "FORBIDDEN"),
            (restored, Severity::Warning, "with shop comes from a backup"),
        ] {
            let (found, what) = worst(&snapshot);
            assert_eq!(found, severity, "{what}");
            assert!(what.contains(told), "{what}");
            let findings = snapshot.findings("trade");
            assert!(
                findings
                    .iter()
                    .all(|finding| finding.next.is_some() || finding.severity == Severity::Ok)
            );
        }
    }

    #[test]
    fn who_has_to_close_a_payment_channel_by_hand_is_told_the_whole_command() {
        let next = restored("channel trade", "shop").next.unwrap();
        assert!(next.contains("payment close shop --from-backup"), "{next}");
    }
}
