//! Metrics for metered services.

use metrics::family::Family;
use metrics::registry::Registry;
use metrics::{Counter, Gauge};
use relayer::RelayError;
use relayer::proxy::RelayCounts;
use relayer::sessions::SessionCounts;

use super::session::{APPLICATION, STAGES, SUPPLIER, Session};
use super::{Counts, Relay};

const CHANNEL: &[&str] = &["channel"];
const STAGE: &[&str] = &["channel", "role", "stage"];

pub(crate) struct Families {
    served: Family<Counter>,
    refused: Family<Counter>,
    failed: Family<Counter>,
    paid: Family<Counter>,
    lost: Family<Counter>,
    income: Family<Counter>,
    sessions: Family<Gauge>,
    left: Family<Gauge>,
    late: Family<Gauge>,
}

impl Families {
    pub(crate) fn new(registry: &mut Registry) -> Self {
        let mut counters = |path, help, labels| registry.counters(path, help, labels);
        Self {
            served: counters(
                "ordain.agent.relay_served",
                "Requests from other members that were served and are billable.",
                CHANNEL,
            ),
            refused: counters(
                "ordain.agent.relay_refused",
                "Requests from other members that were refused, by reason.",
                &["channel", "reason"],
            ),
            failed: counters(
                "ordain.agent.relay_failed",
                "Requests from other members that were started but are not billable: the server failed, or \
                 the client disconnected before the response.",
                CHANNEL,
            ),
            paid: counters(
                "ordain.agent.relay_sessions_paid",
                "Sessions with other members that were paid.",
                CHANNEL,
            ),
            lost: counters(
                "ordain.agent.relay_sessions_lost",
                "Sessions with other members that were not paid, although requests were served.",
                CHANNEL,
            ),
            income: counters(
                "ordain.agent.relay_income",
                "Income from sessions, in the asset's unit.",
                &["channel", "asset"],
            ),
            sessions: registry.gauges(
                "ordain.agent.relay_sessions",
                "Unsettled sessions, by this member's role and by stage.",
                STAGE,
            ),
            left: registry.gauges(
                "ordain.agent.relay_stage_seconds_left",
                "Shortest time remaining in the stage among its sessions, or 0 if the stage has no sessions.",
                STAGE,
            ),
            late: registry.gauges(
                "ordain.agent.relay_late_steps",
                "Claims, challenges and proofs that are overdue for inclusion in a block.",
                CHANNEL,
            ),
        }
    }

    /// Returns the counters for a channel's relay miner.
    pub(crate) fn counts(&self, channel: &str) -> Counts {
        let refused = RelayError::REFUSALS.map(|name| (name, self.refused.with(&[channel, name])));
        Counts {
            relays: RelayCounts {
                served: self.served.with(&[channel]),
                refused: refused.into(),
                failed: self.failed.with(&[channel]),
            },
            sessions: SessionCounts {
                paid: self.paid.with(&[channel]),
                lost: self.lost.with(&[channel]),
                ..SessionCounts::default()
            },
        }
    }

    /// Updates the gauges. Values that cannot be read stay unchanged.
    pub(crate) fn sample(&self, channel: &str, relay: &Relay) {
        for (asset, sum) in relay.counts.sessions.income.by_asset() {
            self.income.with(&[channel, &asset]).raise_to(sum);
        }
        let Ok(sessions) = relay.sessions() else {
            return;
        };
        for role in [SUPPLIER, APPLICATION] {
            for stage in STAGES {
                let in_stage = sessions
                    .iter()
                    .filter(|session| session.role == role && session.stage == stage);
                let in_stage: Vec<&Session> = in_stage.collect();
                let left = in_stage.iter().map(|session| session.left).min();
                let labels = [channel, role, stage];
                self.sessions.with(&labels).set_count(in_stage.len());
                self.left
                    .with(&labels)
                    .set(left.unwrap_or_default().as_secs_f64());
            }
        }
        let late = sessions.iter().filter(|session| session.is_late);
        self.late.with(&[channel]).set_count(late.count());
    }
}
