//! Checks `docs/operating/monitor.md`: the node exports the metrics that the page names, a running node serves the
//! routes listed in `operations-api.md`, and the alert rules link to their runbooks or troubleshooting entries.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use tests::fixture::cluster::check::oracle;
use tests::fixture::cluster::{Cluster, ClusterSpec};
use tests::fixture::http::Caller;

const PAGE: &str = "docs/operating/monitor.md";
const ALERTS: &str = "docs/operating/alerts.yaml";
const TROUBLESHOOTING: &str = "docs/operating/troubleshoot.md";
const RUNBOOKS: &str = "docs/operating/runbooks.md";
/// The page that lists the routes and the codes of `/readyz`.
const OPERATIONS: &str = "docs/reference/operations-api.md";
/// Codes without an alert: the first resolves automatically, and the second has no metric.
const CODES_WITHOUT_ALERT: [&str; 2] = ["starting", "unreadable"];
/// Source folders that define the metric names.
const METRICS: [&str; 2] = ["orderer/src/metrics", "server-kit/metrics/src"];
/// First words of metric names. Any other word with an underscore is a label or a function.
const FIRST_WORDS: [&str; 12] = [
    "broadcast",
    "blockcutter",
    "cluster",
    "consensus",
    "deliver",
    "etcd",
    "grpc",
    "ledger",
    "logging",
    "ordain",
    "participation",
    "process",
];
/// Suffixes that Prometheus adds to histogram names.
const HISTOGRAM_SUFFIXES: [&str; 3] = ["_bucket", "_sum", "_count"];

fn read(path: &str) -> String {
    let path = workspace().join(path);
    fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

fn workspace() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// Returns the paths from the table rows that begin with `GET`.
fn paths(page: &str) -> Vec<String> {
    let rows = page.lines().filter_map(|line| line.strip_prefix("| `GET "));
    rows.filter_map(|row| row.split('`').next())
        .map(str::to_owned)
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn node_responds_at_every_documented_route() {
    let mut spec = ClusterSpec::with_members(1);
    "Metrics:\n  Provider: prometheus\n".clone_into(&mut spec.settings);
    let cluster = Cluster::start(&spec).await;
    let oracle = oracle();
    cluster.orders(&[0], &oracle).await;
    let paths = paths(&read(OPERATIONS));
    assert!(paths.len() >= 6, "{paths:?}");
    let tls = cluster.admin_tls_files();
    let shows = Some((tls.certificate.as_path(), tls.key.as_path()));
    let caller = Caller::tls(&cluster.members[0].addresses().operations, &tls.ca, shows);
    for path in paths {
        let (status, body) = caller
            .get(&path)
            .await
            .expect("the request should get a response");
        assert_eq!(status, 200, "{path}: {body}");
        if path == "/metrics" {
            let height = "ledger_blockchain_height{channel=\"fixture\"}";
            assert!(body.contains(height), "{body}");
        }
    }
    cluster.assert_converged(&[0], &oracle).await;
}

/// Extracts the metric names from `text`.
fn metrics(text: &str) -> BTreeSet<String> {
    let words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    let is_one = |word: &&str| {
        let first = word.split('_').next().unwrap_or_default();
        word.contains('_') && !word.ends_with('_') && FIRST_WORDS.contains(&first)
    };
    words.filter(is_one).map(str::to_owned).collect()
}

/// Collects the string literals of all files below a folder, converting statsd's dots to Prometheus style.
fn literals(folder: &Path, found: &mut BTreeSet<String>) {
    for entry in fs::read_dir(folder).expect("a folder") {
        let path = entry.expect("the folder entry should be readable").path();
        if path.is_dir() {
            literals(&path, found);
        } else {
            let text = fs::read_to_string(&path).expect("text");
            let quoted = text.split('"').skip(1).step_by(2);
            found.extend(quoted.map(|text| text.replace('.', "_")));
        }
    }
}

#[test]
fn every_documented_metric_exists() {
    let mut known = BTreeSet::new();
    for folder in METRICS {
        literals(&workspace().join(folder), &mut known);
    }
    let is_known = |name: &str| {
        let of_histogram = HISTOGRAM_SUFFIXES.iter().filter_map(|end| name.strip_suffix(end));
        known.contains(name) || of_histogram.into_iter().any(|base| known.contains(base))
    };
    let named = metrics(&read(PAGE));
    assert!(named.len() > 10, "{PAGE} names only {named:?}");
    let unknown: Vec<_> = named.iter().filter(|name| !is_known(name)).collect();
    assert!(
        unknown.is_empty(),
        "{PAGE} names metrics that no node has: {unknown:?}"
    );
}

/// Returns the alerts on the troubleshooting page, each with its `/readyz` codes.
fn alerts_with_a_line() -> Vec<(String, Vec<String>)> {
    let page = read(TROUBLESHOOTING);
    let rows = page.lines().filter_map(|line| line.strip_prefix("| <a id=\""));
    let alert = |row: &str| {
        let (id, rest) = row.split_once("\"></a>").expect("the row should have an anchor");
        let mut cells = rest.split(" |");
        let name = cells.next().expect("a name");
        assert_eq!(id, name.to_lowercase());
        (
            name.to_owned(),
            in_backticks(cells.next().expect("a cell of codes")),
        )
    };
    rows.map(alert).collect()
}

fn in_backticks(text: &str) -> Vec<String> {
    text.split('`').skip(1).step_by(2).map(str::to_owned).collect()
}

#[test]
fn every_alert_links_to_its_runbook_or_entry() {
    let rules = read(ALERTS);
    let values = |key: &str| -> Vec<String> {
        let values = rules.lines().filter_map(|line| line.trim().strip_prefix(key));
        values.map(str::to_owned).collect()
    };
    let alerts = values("- alert: ");
    assert!(alerts.len() > 10, "{ALERTS} has only {alerts:?}");
    let with_a_line = alerts_with_a_line().into_iter().map(|(name, _)| name);
    assert_eq!(with_a_line.collect::<Vec<_>>(), alerts, "lines, and rules");
    let mut links = Vec::new();
    for (name, severity) in alerts.iter().zip(values("labels: { severity: ")) {
        let anchor = name.to_lowercase();
        if severity.starts_with("critical") {
            assert_has_runbook(name);
            links.push(format!("runbooks.md#{anchor}"));
        } else {
            links.push(format!("troubleshoot.md#{anchor}"));
        }
    }
    assert_eq!(values("runbook: "), links);
}

/// A runbook has a warning in bold, a command with its output, and a confirmation.
fn assert_has_runbook(alert: &str) {
    let page = read(RUNBOOKS);
    let mut sections = page.split("\n## ");
    let runbook = sections.find(|section| section.lines().next() == Some(alert));
    let runbook = runbook.unwrap_or_else(|| panic!("{RUNBOOKS} lacks {alert}"));
    let shows_output = runbook.contains("```text") || runbook.contains("```console\n$ ");
    assert!(
        runbook.contains("**") && shows_output && runbook.contains("You are done when"),
        "{runbook}"
    );
    let link = format!("(runbooks.md#{})", alert.to_lowercase());
    let is_entry = |row: &str| row.contains(&format!("</a>{alert} |")) && row.contains(&link);
    assert!(read(TROUBLESHOOTING).lines().any(is_entry), "{alert}");
}

#[test]
fn every_agent_alert_has_a_runbook_entry_and_a_test() {
    let (rules, page) = (
        read("docs/operating/alerts-agent.yaml"),
        read("docs/services/operations.md"),
    );
    let tests = read("packaging/alerts-agent.test.yaml");
    let alerts: Vec<_> = rules
        .lines()
        .filter_map(|line| line.trim().strip_prefix("- alert: "))
        .collect();
    assert!(alerts.len() > 3, "{alerts:?}");
    for name in alerts {
        let anchor = name.to_lowercase();
        assert!(
            page.contains(&format!("<a id=\"{anchor}\"></a>{name} |")),
            "{name}"
        );
        let link = format!("runbook: ../services/operations.md#{anchor}\n");
        assert!(rules.contains(&link) && tests.contains(&link), "{name}");
    }
}

#[test]
fn every_readyz_problem_has_an_alert() {
    let page = read(OPERATIONS);
    let table = page.split("| Code | Scope | Meaning | Blocking |").nth(1);
    let rows = table.expect("the table of codes").lines().skip(2);
    let codes = rows.take_while(|row| row.starts_with('|'));
    let codes: BTreeSet<String> = codes
        .flat_map(|row| in_backticks(row.split(" |").next().unwrap_or_default()))
        .collect();
    assert!(codes.len() > 10, "{OPERATIONS} has only {codes:?}");
    let alerts = alerts_with_a_line().into_iter().flat_map(|(_, codes)| codes);
    let without = CODES_WITHOUT_ALERT.map(str::to_owned);
    assert_eq!(alerts.chain(without).collect::<BTreeSet<_>>(), codes);
}
