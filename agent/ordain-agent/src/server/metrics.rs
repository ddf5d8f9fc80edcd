//! The agent's metrics. Gauges are sampled on each scrape.

use std::time::SystemTime;

use bytes::Bytes;
use client::diagnostics::Severity;
use metrics::family::{Collect as _, Family};
use metrics::process::Process;
use metrics::registry::Registry;
use metrics::{Counter, Gauge, grpc, text};
use sdk::tls::expiry::{absent_roles, days_by_role};
use services::modules::setup;

use super::channels::{Channel, Channels, Counters};
use super::findings::Snapshot;
use super::relay;
use super::voting::Gauges;
use super::{certificates, closed};

const CHANNEL: &[&str] = &["channel"];

pub(crate) struct Metrics {
    registry: Registry,
    process: Process,
    pub(crate) grpc: grpc::Families,
    /// Payments made through the API, by channel.
    sent: Family<Counter>,
    /// Payments from partners.
    received: Family<Counter>,
    height: Family<Gauge>,
    beat: Family<Gauge>,
    behind: Family<Gauge>,
    open: Family<Gauge>,
    payment_channels: Family<Gauge>,
    contracts: Family<Gauge>,
    urgent: Family<Gauge>,
    balance: Family<Gauge>,
    differs: Family<Gauge>,
    ready: Family<Gauge>,
    certificate_days: Family<Gauge>,
    /// Metered services.
    relay: relay::Families,
    /// Votes and listeners.
    voting: Gauges,
    closed: closed::Gauges,
}

fn gauges(registry: &mut Registry, path: &'static str, help: &'static str) -> Family<Gauge> {
    registry.gauges(path, help, CHANNEL)
}

impl Metrics {
    pub(super) fn new() -> Self {
        let mut registry = Registry::default();
        let version = registry.gauges(
            "ordain.agent.version",
            "Always 1, labelled with the agent's version.",
            &["version"],
        );
        version.with(&[env!("CARGO_PKG_VERSION")]).set(1.0);
        let registry = &mut registry;
        Self {
            process: Process::new(registry),
            grpc: grpc::Families::new(registry),
            sent: registry.counters(
                "ordain.agent.payments_sent",
                "Payments made through the API.",
                CHANNEL,
            ),
            received: registry.counters(
                "ordain.agent.payments_received",
                "Payments received from partners.",
                CHANNEL,
            ),
            height: gauges(
                registry,
                "ordain.agent.height",
                "Number of blocks read by the agent.",
            ),
            beat: gauges(
                registry,
                "ordain.agent.beat",
                "The current beat (logical clock tick) of the channel.",
            ),
            behind: gauges(
                registry,
                "ordain.agent.blocks_behind",
                "Number of blocks by which the agent lags behind the orderers.",
            ),
            open: gauges(
                registry,
                "ordain.agent.open_submissions",
                "Messages submitted by the agent that are not yet included in a block.",
            ),
            payment_channels: gauges(
                registry,
                "ordain.agent.payment_channels",
                "Payment channels that have not been paid out.",
            ),
            contracts: gauges(
                registry,
                "ordain.agent.open_contracts",
                "Number of unsettled payments and of unpaid balances in closed payment channels.",
            ),
            urgent: gauges(
                registry,
                "ordain.agent.urgent_contracts",
                "Open contracts whose funds are at risk if the agent stops.",
            ),
            balance: registry.gauges(
                "ordain.agent.balance",
                "Balance of the agent's account, excluding payment channels, in the asset's unit.",
                &["channel", "asset"],
            ),
            differs: gauges(
                registry,
                "ordain.agent.state_differs",
                "1 if this agent's state for a module differs from that of the majority of other agents.",
            ),
            ready: gauges(
                registry,
                "ordain.agent.ready",
                "0 if /readyz reports a problem for the channel.",
            ),
            certificate_days: registry.gauges(
                "ordain.agent.certificate_days_left",
                "Days until the first loaded certificate of a role expires; negative after expiry.",
                &["role"],
            ),
            relay: relay::Families::new(registry),
            voting: Gauges::new(registry),
            closed: closed::Gauges::new(registry),
            registry: std::mem::take(registry),
        }
    }

    pub(super) fn counters(&self, channel: &str) -> Counters {
        Counters {
            sent: self.sent.with(&[channel]),
            received: self.received.with(&[channel]),
            relay: self.relay.counts(channel),
        }
    }

    /// Returns the content type and body of the Prometheus response.
    pub(super) fn render(&self, channels: &Channels) -> (&'static str, Bytes) {
        for (name, channel) in channels.running() {
            self.sample(name, channel);
        }
        for (name, _) in channels.broken() {
            self.ready.with(&[name]).set_flag(false);
        }
        let all: Vec<_> = channels
            .running()
            .flat_map(|(_, channel)| certificates::list(channel))
            .collect();
        for (role, days) in days_by_role(&all, SystemTime::now()) {
            self.certificate_days.with(&[role]).set(days);
        }
        for role in absent_roles(&all) {
            self.certificate_days.forget("role", role);
        }
        self.process.sample();
        (
            text::CONTENT_TYPE,
            Bytes::from(text::encode(&self.registry.collect())),
        )
    }

    /// Updates the gauges. A gauge keeps its previous value if the new value cannot be read.
    fn sample(&self, name: &str, channel: &Channel) {
        self.relay.sample(name, &channel.relay);
        let member = &channel.member;
        self.closed.sample(name, member);
        let position = member.replica().position().borrow().clone();
        self.height.with(&[name]).set_count(position.height);
        self.beat.with(&[name]).set_count(position.beat);
        self.differs.with(&[name]).set_flag(position.difference.is_some());
        let snapshot = Snapshot::from_channel(channel);
        let is_ready = |snapshot: &Snapshot| {
            snapshot
                .findings(name)
                .iter()
                .chain(&certificates::findings(name, channel))
                .all(|found| found.severity < Severity::Problem)
        };
        self.ready
            .with(&[name])
            .set_flag(snapshot.as_ref().is_ok_and(is_ready));
        if let Ok(snapshot) = snapshot {
            self.behind.with(&[name]).set_count(snapshot.behind());
            let urgent = snapshot.contracts.iter().filter(|contract| contract.is_urgent);
            self.urgent.with(&[name]).set_count(urgent.count());
            self.contracts.with(&[name]).set_count(snapshot.contracts.len());
            self.voting.sample(name, &snapshot.voting);
        }
        self.open.with(&[name]).set_count(member.submitter().open().len());
        self.payment_channels
            .with(&[name])
            .set_count(member.payments().list().len());
        let (Ok(balances), Ok(setup)) = (
            member.balances(member.account()),
            member.replica().read(setup::current),
        ) else {
            return;
        };
        for asset in &setup.assets {
            // Accounts without the asset have no entry.
            let balance = balances.iter().find(|(name, _)| *name == asset.name);
            let amount = balance.map_or(0, |(_, amount)| *amount);
            self.balance.with(&[name, &asset.name]).set_count(amount);
        }
    }
}

#[cfg(test)]
mod reference {
    use std::fs;

    const PAGE: &str = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../docs/reference/agent-metrics.md"
    );
    const HEADER: &str = "| Metric | Type | Labels | Description |\n|---|---|---|---|\n";

    #[test]
    fn metrics_page_matches_the_registry() {
        let metrics = super::Metrics::new();
        let mut rows = Vec::new();
        for (metric, kind) in metrics.registry.descriptions() {
            let (name, labels, help) = (metric.name(), metric.labels.join(", "), metric.help);
            let kind = format!("{kind:?}").to_lowercase();
            rows.push(format!("| `{name}` | {kind} | {labels} | {help} |\n"));
        }
        rows.sort();
        let page = fs::read_to_string(PAGE).unwrap();
        let (introduction, table) = page.split_once(HEADER).unwrap();
        if std::env::var_os("ORDAIN_WRITE_REFERENCE").is_some() {
            fs::write(PAGE, format!("{introduction}{HEADER}{}", rows.concat())).unwrap();
        } else {
            assert_eq!(table, rows.concat(), "run `just reference`");
        }
    }
}
