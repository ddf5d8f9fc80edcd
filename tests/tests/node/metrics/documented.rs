//! Compares the metrics with the documentation, the dashboard and the alerts.

use super::*;

/// The documented metrics, with their types and labels.
type Documented = BTreeMap<String, (String, BTreeSet<String>)>;

fn docs(name: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../docs/operating")
        .join(name);
    std::fs::read_to_string(path).expect("a page of the documentation")
}

/// Parses the table rows in `metrics.md` that start with a metric name.
fn documented() -> Documented {
    let page = docs("metrics.md");
    let rows = page.lines().filter(|line| line.starts_with("| `"));
    let mut metrics = Documented::new();
    for row in rows {
        let cells: Vec<&str> = row.trim_matches('|').split('|').map(str::trim).collect();
        // Skip tables that do not list metrics.
        let Some(&[name, kind, labels]) = cells.first_chunk() else {
            continue;
        };
        if !["counter", "gauge", "histogram"].contains(&kind) {
            continue;
        }
        let labels = labels.split([',', ' ']).map(|label| label.trim_matches('`'));
        let labels = labels
            .filter(|label| !label.is_empty())
            .map(str::to_owned)
            .collect();
        let twin = metrics.insert(name.trim_matches('`').to_owned(), (kind.to_owned(), labels));
        assert_eq!(twin, None, "{name} is listed twice");
    }
    metrics
}

#[test]
fn every_metric_is_documented_with_type_and_labels() {
    let metrics = Metrics::default();
    let registered: Documented = metrics
        .registry()
        .descriptions()
        .map(|(description, kind)| {
            let kind = match kind {
                Kind::Counter => "counter",
                Kind::Gauge => "gauge",
                Kind::Histogram => "histogram",
            };
            let labels = description
                .labels
                .iter()
                .map(|label| (*label).to_owned())
                .collect();
            (description.name(), (kind.to_owned(), labels))
        })
        .collect();
    assert_eq!(documented(), registered);
}

#[test]
fn documented_and_dashboard_metrics_appear_in_scrape() {
    let scrapes = runtime().block_on(async {
        let scraped = Scraped::start(&ClusterSpec::with_members(3).with_spares(1)).await;
        let (cluster, oracle) = (&scraped.cluster, oracle());
        cluster.orders(&[0, 1, 2], &oracle).await;
        cluster.agree(&[0, 1, 2], &oracle).await;
        let elsewhere = ChannelId::parse("elsewhere").expect("a name");
        let stray = cluster.signer_of(&elsewhere).transaction(Bytes::new()).bytes;
        assert!(cluster.submit(0, stray).await.is_err());
        scraped.scrapers.iter().map(Scraper::scrape).collect::<Vec<_>>()
    });
    let shown: BTreeSet<String> = scrapes.iter().flat_map(Scrape::names).collect();
    let documented = documented();
    let missing: Vec<_> = documented
        .keys()
        .filter(|name| !is_bft_metric(name)) // this is a Raft channel
        .filter(|name| !shown.contains(*name))
        .collect();
    assert!(missing.is_empty(), "on the page and not in a scrape: {missing:?}");
    let unknown: Vec<_> = shown
        .iter()
        .filter(|name| !documented.contains_key(*name))
        .collect();
    assert!(unknown.is_empty(), "in a scrape and not on the page: {unknown:?}");
    for (source, names) in [("grafana.json", dashboard()), ("alerts.yaml", alerts())] {
        assert!(names.len() > 5, "{source}");
        for name in names {
            let bare = ["_bucket", "_sum", "_count"]
                .iter()
                .find_map(|end| name.strip_suffix(end));
            let exists = shown.contains(&name)
                || bare.is_some_and(|bare| {
                    scrapes
                        .iter()
                        .any(|scrape| scrape.kind(bare) == Some("histogram"))
                });
            assert!(exists, "{source} queries {name}, which no node exports");
        }
    }
}

fn is_bft_metric(name: &str) -> bool {
    let begins = ["consensus_BFT_", "consensus_smartbft_"];
    begins.iter().any(|begin| name.starts_with(begin))
}

#[test]
fn bft_channel_exports_bft_metrics() {
    let scrapes = runtime().block_on(async {
        // The scrapes are compared, so the view must not change between them.
        let mut spec = ClusterSpec::bft(4);
        spec.leader_silence = Duration::from_secs(5);
        let scraped = Scraped::start(&spec).await;
        let (cluster, all) = (&scraped.cluster, scraped.cluster.all());
        cluster.orders(&all, &oracle()).await;
        cluster.equal_heights(&all, cluster.channel()).await;
        scraped.scrapers.iter().map(Scraper::scrape).collect::<Vec<_>>()
    });
    let documented: BTreeSet<_> = documented()
        .into_keys()
        .filter(|name| is_bft_metric(name))
        .collect();
    assert_eq!(documented.len(), 30);
    for scrape in &scrapes {
        let shown = scrape.names().into_iter().filter(|name| is_bft_metric(name));
        assert_eq!(shown.collect::<BTreeSet<_>>(), documented);
        let of = |name: &str| scrape.value(&format!("{name}{{channel=\"fixture\"}}"));
        assert_eq!(of("consensus_BFT_cluster_size"), 4.0);
        assert_eq!(
            of("consensus_BFT_leader_id"),
            of("consensus_smartbft_view_leader_id")
        );
        assert!(of("consensus_smartbft_pool_count_of_elements_all") > 0.0);
        assert!(of("consensus_smartbft_view_proposal_sequence") > 1.0);
        assert!(of("consensus_smartbft_wal_count_of_files") > 0.0);
    }
    let leads = |scrape: &Scrape| scrape.value("consensus_BFT_is_leader{channel=\"fixture\"}");
    assert_eq!(scrapes.iter().map(leads).sum::<f64>(), 1.0);
}

/// Returns the metric names used in the dashboard's queries.
fn dashboard() -> BTreeSet<String> {
    let dashboard: serde_json::Value = serde_json::from_str(&docs("grafana.json")).expect("JSON");
    let panels = dashboard["panels"].as_array().expect("panels");
    let targets = panels
        .iter()
        .filter_map(|panel| panel["targets"].as_array())
        .flatten();
    let queries = targets.map(|target| target["expr"].as_str().expect("a query"));
    queries.flat_map(names_in).collect()
}

/// Returns the metric names used in the alert rules.
fn alerts() -> BTreeSet<String> {
    let rules = docs("alerts.yaml");
    let queries = rules
        .lines()
        .filter_map(|line| line.trim().strip_prefix("expr: "));
    queries.flat_map(names_in).collect()
}

/// Returns the metric names in a query: words with a metric prefix, outside quotes and label lists.
fn names_in(query: &str) -> BTreeSet<String> {
    const PREFIXES: [&str; 13] = [
        "broadcast_",
        "blockcutter_",
        "cluster_comm_",
        "consensus_etcdraft_",
        "deliver_",
        "etcd_",
        "fabric_version",
        "grpc_",
        "ledger_",
        "logging_",
        "ordain_",
        "participation_",
        "process_",
    ];
    let is_word = |c: char| c.is_ascii_alphanumeric() || c == '_';
    let words = query.split(|c: char| !is_word(c));
    let names = words.filter(|word| PREFIXES.iter().any(|prefix| word.starts_with(prefix)));
    names.map(str::to_owned).collect()
}
