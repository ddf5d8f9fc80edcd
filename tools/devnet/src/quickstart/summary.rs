//! The summary of a quickstart: what was verified and measured, where the files are, and what to try next.

use std::fmt;
use std::path::PathBuf;

use indicatif::HumanCount;
use load::{Latency, LedgerCount, LoadReport};
use serde_json::{Value, json};

use super::failover::FailoverReport;
use super::layout::{CHANNEL, Layout, NodeFiles};
use super::load::LoadResult;
use super::report::{blocks, seconds};
use super::status::ClusterStatus;
use super::{Arguments, FOLDER, table};
use crate::ports::address;
use crate::{program, shell};

pub(super) struct Summary {
    load: Option<LoadResult>,
    height: u64,
    /// The status table of a cluster.
    table: Vec<String>,
    folder: PathBuf,
    connection: PathBuf,
    endpoints: Vec<Endpoint>,
    ordain: String,
    /// The command that restarts the nodes, if this run exits.
    serve: Option<String>,
}

struct Endpoint {
    name: String,
    general: String,
    admin: String,
    log: PathBuf,
}

impl Summary {
    /// `height` is the chain height. `status` applies only to clusters.
    pub(super) fn new(
        arguments: &Arguments,
        layout: &Layout,
        load: Option<LoadResult>,
        height: u64,
        status: Option<&ClusterStatus>,
    ) -> Self {
        let endpoint = |node: &NodeFiles| Endpoint {
            name: node.name.clone(),
            general: address(node.ports.general),
            admin: address(node.ports.admin),
            log: node.log.clone(),
        };
        Self {
            load,
            height,
            table: status.map_or_default(table::rows),
            folder: layout.folder().to_owned(),
            connection: layout.connection_file(),
            endpoints: layout.nodes().iter().map(endpoint).collect(),
            ordain: program::command("ordain"),
            serve: arguments.exit.then(|| {
                let folder = shell::word(layout.folder());
                let us = program::command("orderer");
                if folder == FOLDER {
                    format!("{us} quickstart --count 0")
                } else {
                    format!("{us} quickstart --count 0 --dir {folder}")
                }
            }),
        }
    }

    pub(super) fn to_json(&self) -> Value {
        let nodes = self.endpoints.iter().map(|node| {
            json!({"name": node.name, "address": node.general, "admin": node.admin, "log": node.log.to_string_lossy()})
        });
        json!({
            "channel": CHANNEL,
            "height": self.height,
            "folder": self.folder.to_string_lossy(),
            "connection": self.connection.to_string_lossy(),
            "nodes": nodes.collect::<Vec<_>>(),
            "load": self.load.as_ref().map(|load| &load.report),
        })
    }

    fn result(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.load {
            None => writeln!(f, "\nNo load test was requested.\n")?,
            Some(load) => {
                verified(&load.report, f)?;
                if let Some(counted) = load.ledgers {
                    self.ledgers(&load.report, counted, f)?;
                }
                if let Some(failover) = &load.failover {
                    describe_failover(failover, load, f)?;
                }
                measured(&load.report, f)?;
            }
        }
        writeln!(f, "  chain         {}", blocks(self.height))?;
        let between = if self.table.is_empty() { "" } else { "\n" };
        write!(f, "{between}")?;
        self.table.iter().try_for_each(|row| writeln!(f, "  {row}"))
    }

    fn ledgers(&self, load: &LoadReport, counted: LedgerCount, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (nodes, all) = (self.endpoints.len(), blocks(self.height));
        if counted.once == load.sent {
            let sent = HumanCount(load.sent);
            writeln!(
                f,
                "All {sent} envelopes appear exactly once in the ledger of each of the {nodes} nodes, and \
                 the headers and\ndata of all {all} are identical.\n"
            )
        } else {
            let (once, none) = (HumanCount(counted.once), HumanCount(load.sent - counted.once));
            writeln!(
                f,
                "The ledger of each of the {nodes} nodes contains {once} envelopes, each exactly once; \
                 {none} unacknowledged\nenvelopes are not in any ledger. The headers and data of all {all} \
                 are identical.\n"
            )
        }
    }

    fn write_locations(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "\nAddresses and files\n")?;
        if let [
            Endpoint {
                general, admin, log, ..
            },
        ] = &self.endpoints[..]
        {
            writeln!(f, "  clients       {general} (gRPC over TLS)")?;
            writeln!(f, "  admin         {admin} (REST over mutual TLS)")?;
            writeln!(f, "  log           {}", log.display())?;
        } else {
            writeln!(f, "  node          clients (gRPC)      admin (REST)        log")?;
            for endpoint in &self.endpoints {
                let Endpoint {
                    name,
                    general,
                    admin,
                    log,
                } = endpoint;
                writeln!(f, "  {name:<13} {general:<19} {admin:<19} {}", log.display())?;
            }
        }
        writeln!(
            f,
            "  connection    {} (connection file for clients)",
            self.connection.display()
        )?;
        writeln!(
            f,
            "  directory     {} (settings, identities, blocks; remove it to start over)",
            self.folder.display()
        )
    }

    fn next(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ordain = &self.ordain;
        let file = shell::word(&self.connection);
        match &self.serve {
            Some(serve) => write!(
                f,
                "\nTry next\n\n  # start the nodes, then run the other commands in another terminal\n  {serve}\n"
            )?,
            None => writeln!(f, "\nTry next, in another terminal while the node is running")?,
        }
        write!(
            f,
            "
  # submit your own data and read it back
  echo hello | {ordain} broadcast -c {file}
  {ordain} deliver -c {file} --from newest

  # show channel information
  {ordain} channel info {CHANNEL} -c {file}

  # show the status of the network
  {ordain} status -c {file}

  # run a benchmark
  {ordain} bench -c {file} -n 20000

  # browse the channel in a web page, until Ctrl-C
  {ordain} console -c {file}"
        )
    }
}

fn verified(load: &LoadReport, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    let (envelopes, blocks) = (HumanCount(load.acknowledged), blocks(load.blocks));
    if load.acknowledged == load.sent {
        writeln!(
            f,
            "\nAll {envelopes} acknowledged envelopes came back exactly once, in {blocks}."
        )?;
    } else {
        let (sent, pending) = (
            HumanCount(load.sent),
            HumanCount(load.sent.saturating_sub(load.acknowledged)),
        );
        writeln!(
            f,
            "\nOf {sent} envelopes, {pending} got no response, because their node died.\n\
             The other {envelopes} were acknowledged, and came back exactly once, in {blocks}."
        )?;
    }
    writeln!(
        f,
        "Each block's hashes, its link to the previous block, and its signature were verified.\n"
    )
}

fn describe_failover(
    failover: &FailoverReport,
    load: &LoadResult,
    f: &mut fmt::Formatter<'_>,
) -> fmt::Result {
    let FailoverReport {
        name,
        successor,
        term,
        ..
    } = failover;
    let succeeded = seconds(failover.elected_after);
    writeln!(
        f,
        "{name} was killed while it was the leader in {}. {successor} became leader in {term} after {succeeded};",
        failover.leader.term
    )?;
    let (back, healed) = (
        seconds(failover.restarted_after),
        seconds(load.recovered_after.unwrap_or_default()),
    );
    let (resent, open) = (HumanCount(load.report.resent), HumanCount(load.report.unanswered));
    writeln!(
        f,
        "{name} was ready again after {back}, and had caught up when the test finished ({healed}). Of the \
         envelopes\nin flight when it died, {open} were in blocks, and {resent} were lost and sent again.\n"
    )
}

fn measured(load: &LoadReport, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    let rate = format!("{:.0}", load.throughput).parse().unwrap_or_default();
    let (rate, bytes) = (HumanCount(rate), load.payload_bytes);
    let throughput = program::with_rate_note(format!("{rate} envelopes/s of {bytes} bytes"));
    writeln!(f, "  throughput    {throughput}")?;
    let Latency { p50_ms, p99_ms, .. } = load.delivery;
    writeln!(
        f,
        "  latency       p50 {p50_ms:.1} ms, p99 {p99_ms:.1} ms, from sending an envelope to receiving its \
         block, at full load"
    )
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.result(f)?;
        self.write_locations(f)?;
        self.next(f)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::super::status::{Leader, Term};
    use super::*;

    fn view(number: u64) -> Term {
        Term { number, name: "view" }
    }

    fn summary(load: Option<LoadResult>) -> String {
        let endpoint = Endpoint {
            name: "orderer1".into(),
            general: "127.0.0.1:1".into(),
            admin: "127.0.0.1:2".into(),
            log: "my network/orderer.log".into(),
        };
        let summary = Summary {
            load,
            height: 1011,
            table: Vec::new(),
            folder: "my network".into(),
            connection: "my network/connection.json".into(),
            endpoints: vec![endpoint],
            ordain: "ordain".into(),
            serve: None,
        };
        summary.to_string()
    }

    fn load_report() -> LoadReport {
        LoadReport {
            ok: true,
            key: "Ed25519".into(),
            acknowledge: "committed",
            payload_bytes: 1024,
            streams: 2,
            in_flight_max: 1000,
            sent: 5000,
            acknowledged: 5000,
            delivered: 5000,
            blocks: 10,
            signing_seconds: 0.1,
            seconds: 0.2,
            throughput: 25_000.4,
            delivery: Latency {
                p50_ms: 31.24,
                p90_ms: 50.0,
                p99_ms: 60.06,
                max_ms: 70.0,
            },
            ..LoadReport::default()
        }
    }

    fn load_result(report: LoadReport) -> LoadResult {
        LoadResult {
            report,
            ledgers: None,
            failover: None,
            recovered_after: None,
        }
    }

    #[test]
    fn failover_summary_accounts_for_every_envelope() {
        let report = LoadReport {
            acknowledged: 4950,
            unanswered: 50,
            resent: 7,
            ..load_report()
        };
        let failover = FailoverReport {
            leader: Leader {
                node: 1,
                term: view(4),
            },
            name: "orderer2".into(),
            killed_at: tokio::time::Instant::now(),
            successor: "orderer3".into(),
            term: view(5),
            elected_after: Duration::from_millis(1310),
            restarted_after: Duration::from_millis(1500),
        };
        let counted = LedgerCount {
            once: 5000,
            ..LedgerCount::default()
        };
        let text = summary(Some(LoadResult {
            ledgers: Some(counted),
            failover: Some(failover),
            recovered_after: Some(Duration::from_secs(3)),
            ..load_result(report)
        }));
        for part in [
            "Of 5,000 envelopes, 50 got no response",
            "The other 4,950 were acknowledged, and came back exactly once",
            "All 5,000 envelopes appear exactly once in the ledger of each",
            "data of all 1,011 blocks are identical",
            "orderer2 was killed while it was the leader in view 4. orderer3 became leader in view 5 after 1.31 s",
            "50 were in blocks, and 7 were lost and sent again",
        ] {
            assert!(text.contains(part), "{part} is not in:\n{text}");
        }
        assert!(text.lines().all(|line| line.len() <= 110), "{text}");
    }

    #[test]
    fn summary_lists_measurements_and_locations() {
        let text = summary(Some(load_result(load_report())));
        for part in [
            "All 5,000 acknowledged envelopes came back exactly once, in 10 blocks",
            "25,000 envelopes/s",
            "p50 31.2 ms, p99 60.1 ms",
            "1,011 blocks",
            "127.0.0.1:1 (gRPC over TLS)",
            "127.0.0.1:2 (REST over mutual TLS)",
            "echo hello | ordain broadcast -c 'my network/connection.json'\n",
            "ordain console -c 'my network/connection.json'",
        ] {
            assert!(text.contains(part), "{part} is not in:\n{text}");
        }
        assert!(text.lines().all(|line| line.len() <= 110), "{text}");
    }

    #[test]
    fn summary_without_load_has_no_measurements() {
        let text = summary(None);
        assert!(text.contains("No load test was requested"), "{text}");
        assert!(!text.contains("throughput"), "{text}");
    }
}
