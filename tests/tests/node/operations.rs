//! The operations listener of real nodes, and `ordain status`: access control, responses, and fault reporting
//! (`docs/spec/behaviour.md` §9, `docs/reference/operations-api.md`).

use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::time::Duration;

use client::crypto::{self, KeyType, OrgKind, OrgSpec};
use reqwest::Method;
use serde_json::Value;
use tests::fixture::bystander::{self, Bystander};
use tests::fixture::cluster::{Cluster, ClusterSpec};
use tests::fixture::command::{ordain, stdout};
use tests::fixture::http::Caller;
use tests::fixture::network::{Network, NetworkSpec};
use tests::fixture::process::READY;
use tests::fixture::wait;

/// Timeout for any step, allowing for a busy machine.
const TIMEOUT: Duration = Duration::from_mins(1);

async fn running(settings: &'static str) -> Network {
    let mut network = Network::new(&NetworkSpec {
        settings,
        ..NetworkSpec::default()
    });
    network.node.start();
    network.join().await;
    network
}

/// A caller without a certificate.
fn anonymous_caller(network: &Network) -> Caller {
    let [_, tls] = network.node_folders();
    Caller::tls(network.operations_address(), &tls.join("ca.crt"), None)
}

/// A caller with a certificate from the nodes' organisation.
fn trusted_caller(network: &Network) -> Caller {
    let [_, tls] = network.node_folders();
    let pair = (tls.join("server.crt"), tls.join("server.key"));
    let shows = Some((pair.0.as_path(), pair.1.as_path()));
    Caller::tls(network.operations_address(), &tls.join("ca.crt"), shows)
}

/// A caller with a certificate from an untrusted CA.
fn untrusted_caller(network: &Network, folder: &Path) -> Caller {
    let org =
        OrgSpec::new(OrgKind::Orderer, "strangers.example", KeyType::P256).with_node("o9", &["localhost"]);
    let made = crypto::make(folder, &[org], std::time::SystemTime::now()).expect("identities");
    let theirs = made[0].node_tls("o9.strangers.example");
    let [_, ours] = network.node_folders();
    let pair = (theirs.join("server.crt"), theirs.join("server.key"));
    let shows = Some((pair.0.as_path(), pair.1.as_path()));
    Caller::tls(network.operations_address(), &ours.join("ca.crt"), shows)
}

async fn status(caller: &Caller, path: &str) -> u16 {
    caller
        .get(path)
        .await
        .expect("the request should get a response")
        .0
}

async fn json(caller: &Caller, path: &str) -> (u16, Value) {
    let (status, body) = caller.get(path).await.expect("the request should get a response");
    (status, serde_json::from_str(&body).expect("JSON"))
}

#[tokio::test]
async fn with_tls_only_probes_need_no_certificate() {
    let network = running("").await;
    let (anonymous, trusted) = (anonymous_caller(&network), trusted_caller(&network));
    for (path, alone, known) in [
        ("/healthz", 200, 200),
        ("/version", 200, 200),
        ("/readyz", 200, 200),
        ("/readyz?verbose", 401, 200),
        ("/logspec", 401, 200),
        ("/metrics", 401, 404),
        ("/elsewhere", 404, 404),
    ] {
        assert_eq!(
            status(&anonymous, path).await,
            alone,
            "{path} without a certificate"
        );
        assert_eq!(status(&trusted, path).await, known, "{path} with a certificate");
    }
    let (_, health) = json(&anonymous, "/healthz").await;
    assert_eq!(health["status"], "OK");
    let (_, version) = json(&anonymous, "/version").await;
    assert_eq!(version["Version"], env!("CARGO_PKG_VERSION"));
    assert!(version["CommitSHA"].is_string(), "{version}");
}

#[tokio::test]
async fn untrusted_certificate_fails_the_handshake() {
    let network = running("").await;
    let folder = tempfile::tempdir().expect("a folder");
    let error = untrusted_caller(&network, folder.path()).get("/healthz").await;
    assert!(error.is_err(), "{error:?}");
    assert_eq!(status(&anonymous_caller(&network), "/healthz").await, 200);
}

#[tokio::test]
async fn required_client_certificate_applies_to_all_routes() {
    let mut network = Network::new(&NetworkSpec::default());
    network
        .node
        .set_variable("ORDERER_OPERATIONS_TLS_CLIENTAUTHREQUIRED", "true");
    network.node.start();
    let error = anonymous_caller(&network).get("/healthz").await;
    assert!(error.is_err(), "{error:?}");
    assert_eq!(status(&trusted_caller(&network), "/healthz").await, 200);
    assert_eq!(status(&trusted_caller(&network), "/logspec").await, 200);
}

#[tokio::test]
async fn without_tls_routes_are_open_and_metrics_need_prometheus() {
    for (provider, expected) in [("disabled", 404), ("prometheus", 200)] {
        let mut network = Network::new(&NetworkSpec::default());
        network
            .node
            .set_variable("ORDERER_OPERATIONS_TLS_ENABLED", "false");
        network.node.set_variable("ORDERER_METRICS_PROVIDER", provider);
        network.node.start();
        let caller = Caller::plain(network.operations_address());
        for path in ["/healthz", "/version", "/readyz", "/readyz?verbose", "/logspec"] {
            assert_eq!(status(&caller, path).await, 200, "{path}");
        }
        assert_eq!(status(&caller, "/metrics").await, expected, "{provider}");
    }
}

#[tokio::test]
async fn new_logging_spec_applies_immediately() {
    let network = running("").await;
    let caller = trusted_caller(&network);
    let put = async |spec: &str| {
        let body = format!(r#"{{"spec":"{spec}"}}"#);
        caller
            .request(Method::PUT, "/logspec", body)
            .await
            .expect("the request should get a response")
    };
    let spec = async || {
        caller
            .get("/logspec")
            .await
            .expect("the request should get a response")
            .1
    };
    assert_eq!(spec().await, "{\"spec\":\"info\"}\n");
    assert!(!network.node.log().contains(" DEBU "), "{}", network.node.log());
    assert_eq!(put("debug").await, (204, String::new()));
    assert_eq!(spec().await, "{\"spec\":\"debug\"}\n");
    bystander::orders(&network.connect().await, &network.signer()).await;
    network.node.wait_for(" DEBU ", TIMEOUT);
    assert_eq!(put("info:orderer.common.cluster=warn").await.0, 204);
    assert_eq!(spec().await, "{\"spec\":\"orderer.common.cluster=warn:info\"}\n");
    let (status, reason) = put("a=b=c:::").await;
    assert_eq!(
        (status, reason.as_str()),
        (
            400,
            "{\"error\":\"invalid logging specification 'a=b=c:::': bad segment 'a=b=c'\"}\n"
        )
    );
    assert_eq!(put("error").await.0, 204);
    let before = network.node.log().len();
    bystander::orders(&network.connect().await, &network.signer()).await;
    let after = network.node.log();
    assert!(!after[before..].contains(" INFO "), "{}", &after[before..]);
}

#[tokio::test]
async fn listener_opens_before_and_closes_after_channels() {
    let mut network = running("").await;
    let log = network.node.log();
    let opened = log.find("Operations are served at https://127.0.0.1:");
    let (opened, channels) = (
        opened.expect("its address"),
        log.find("Registrar initializing").expect("channels"),
    );
    assert!(opened < channels, "{log}");
    let caller = anonymous_caller(&network);
    network.node.terminate();
    // From now on, every response must report the shutdown, until the listener closes.
    let mut responses = Vec::new();
    while let Ok((status, body)) = caller.get("/readyz").await {
        responses.push((status, body));
    }
    assert!(network.node.wait_for_end(TIMEOUT).success());
    let stopping = responses
        .iter()
        .filter(|(status, body)| *status == 503 && body.contains("stopping"));
    let ready = responses.iter().filter(|(status, _)| *status == 200);
    assert_eq!(stopping.count() + ready.count(), responses.len(), "{responses:?}");
}

#[test]
fn default_listener_uses_loopback_and_logs_its_port() {
    let mut network = Network::new(&NetworkSpec::default());
    let file = network.node.folder().join("orderer.yaml");
    let text = std::fs::read_to_string(&file).expect("settings");
    let (before, _) = text.split_once("Operations:\n").expect("the section");
    std::fs::write(&file, before).expect("written");
    network.node.start();
    let log = network.node.log();
    let (_, rest) = log
        .split_once("Operations are served at http://127.0.0.1:")
        .expect("its address");
    let port: u16 = rest
        .lines()
        .next()
        .expect("a line")
        .trim()
        .parse()
        .expect("a port");
    assert_ne!(port, 0);
    assert!(std::net::TcpStream::connect(("127.0.0.1", port)).is_ok());
}

#[test]
fn port_in_use_fails_startup_and_names_listener() {
    let mut network = Network::new(&NetworkSpec::default());
    let _taken = TcpListener::bind(("127.0.0.1", network.operations_address().port())).expect("a free port");
    let status = network.node.start_expecting_failure(TIMEOUT);
    assert_eq!(status.code(), Some(1));
    let expected = format!("cannot listen on {} (operations): ", network.operations_address());
    assert!(
        network.node.stderr().contains(&expected),
        "{}",
        network.node.stderr()
    );
}

#[test]
fn absent_tls_files_are_not_mentioned() {
    let mut network = Network::new(&NetworkSpec::default());
    let node = &mut network.node;
    node.set_variable("ORDERER_OPERATIONS_TLS_ENABLED", "false");
    node.start();
    node.reload();
    let last = "TLS files for block requests to other orderers were reloaded";
    node.wait_for(last, TIMEOUT);
    let log = node.log();
    assert!(!log.contains("TLS files for the operations listener"), "{log}");
}

#[test]
fn sighup_reloads_tls_files() {
    let mut network = Network::new(&NetworkSpec::default());
    network.node.start();
    network.node.reload();
    network
        .node
        .wait_for("TLS files for the operations listener were reloaded", TIMEOUT);
}

/// Starts a node with one healthy channel and one whose last block was truncated while the node was down.
async fn with_a_broken_channel() -> Network {
    let mut network = running("").await;
    Bystander::join(&network).await.orders().await;
    bystander::orders(&network.connect().await, &network.signer()).await;
    network.node.terminate();
    assert!(network.node.wait_for_end(TIMEOUT).success());
    let folder = network
        .data_folder()
        .join("chains")
        .join(network.channel().as_str());
    let segment = std::fs::File::options()
        .write(true)
        .open(folder.join("blocks-00000000000000000000.v1"))
        .expect("a segment");
    let len = segment.metadata().expect("a length").len();
    segment.set_len(len - 10).expect("cut");
    network.node.start();
    network
}

#[tokio::test]
async fn broken_channel_fails_readiness_but_not_liveness() {
    let network = with_a_broken_channel().await;
    let caller = trusted_caller(&network);
    assert_eq!(status(&caller, "/healthz").await, 200);
    for (path, expected) in [
        ("/readyz", 503),
        ("/readyz?require=any", 200),
        ("/readyz?channel=bystander", 200),
        ("/readyz?channel=fixture", 503),
        ("/readyz?channel=fixture&channel=bystander", 503),
        ("/readyz?channel=other", 404),
        ("/readyz?chanel=fixture", 400),
    ] {
        assert_eq!(status(&caller, path).await, expected, "{path}");
    }
    let (_, short) = json(&anonymous_caller(&network), "/readyz").await;
    assert_eq!(short["status"], "not_ready");
    assert_eq!(short["reasons"][0]["code"], "quarantined");
    assert!(!short.to_string().contains("fixture"), "{short}");
    let (_, verbose) = json(&caller, "/readyz?verbose").await;
    let channels = verbose["channels"].as_array().expect("channels");
    let fixture = channels
        .iter()
        .find(|channel| channel["name"] == "fixture")
        .expect("it");
    assert_eq!(fixture["ready"], false);
    assert_eq!(fixture["reasons"][0]["code"], "quarantined");
    assert!(verbose["disks"][0]["free_bytes"].as_u64().is_some(), "{verbose}");
    assert!(
        verbose["certificates"][0]["days_left"].as_i64().is_some(),
        "{verbose}"
    );
}

#[tokio::test]
async fn status_shows_broken_channel_and_exits_with_3() {
    let network = with_a_broken_channel().await;
    let output = ordain(&network.connection_file(), &["status"]);
    let shown = stdout(&output);
    assert_eq!(output.status.code(), Some(3), "{shown}");
    let address = network.address().to_string();
    assert!(
        shown.contains(&format!("not ready fixture at {address}: ")),
        "{shown}"
    );
    assert!(shown.contains("(quarantined)"), "{shown}");
    assert!(shown.contains("bystander"), "{shown}");
    assert!(shown.ends_with("not all ready: 0 of 1 node ready\n"), "{shown}");
    assert!(!shown.contains('\x1b'), "{shown}");
}

/// Repeats `ordain status` until it exits with `code` and prints `text`.
pub(crate) fn status_until(connection: &Path, code: i32, text: &str) -> String {
    until(connection, "status", code, &[text])
}

fn until(connection: &Path, command: &str, code: i32, texts: &[&str]) -> String {
    wait::retry_blocking(TIMEOUT, || {
        let output = ordain(connection, &[command]);
        let shown = stdout(&output);
        if output.status.code() == Some(code) && texts.iter().all(|text| shown.contains(text)) {
            return Ok(shown);
        }
        Err(format!("no {texts:?} with {code}: {output:?}"))
    })
}

#[tokio::test]
async fn unjoined_channel_is_reported_with_join_command() {
    let mut network = Network::new(&NetworkSpec::default());
    network.node.start();
    let connection = network.connection_file();
    let join = format!(
        "next: if a node has lost its data, mount its disk or follow docs/operating/recover.md#a-lost-disk. Only if the \
         nodes never had the channel, run ordain channel join --block fixture.block -c {}\n",
        connection.display()
    );
    let expected = format!("PROBLEM no node has joined channel fixture; {join}");
    let shown = until(&connection, "status", 3, &[&expected]);
    assert!(
        shown.ends_with("degraded: 1 of 1 node ready, 1 problem\n"),
        "{shown}"
    );
    let expected = format!("PROBLEM  channel fixture: no node has joined the channel\n   {join}");
    until(&connection, "doctor", 3, &[&expected]);
}

#[tokio::test]
async fn seek_far_beyond_tip_reports_newest_block() {
    let network = running("").await;
    let output = ordain(&network.connection_file(), &["deliver", "--from", "999"]);
    let errors = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(output.status.code(), Some(1), "{errors}");
    let expected = "error: block 999 does not exist yet: the newest block is 0\n";
    assert!(errors.contains(expected) && errors.contains("next: "), "{errors}");
}

fn connection_to_all(cluster: &Cluster) -> PathBuf {
    cluster.connection_file_of("all", &cluster.all())
}

#[tokio::test(flavor = "multi_thread")]
async fn status_tracks_node_loss_and_quorum_loss() {
    let mut cluster = Cluster::start(&ClusterSpec::with_members(3)).await;
    let connection = connection_to_all(&cluster);
    let well = status_until(&connection, 0, "3 of 3\n");
    assert!(well.ends_with("all well: 3 of 3 nodes ready\n"), "{well}");
    assert_eq!(well.matches(" leader ").count(), 1, "{well}");
    let leader = cluster.leader().await;
    let others: Vec<usize> = cluster.all().into_iter().filter(|node| *node != leader).collect();
    let address = |cluster: &Cluster, node: usize| cluster.members[node].addresses().client.to_string();
    cluster.members[others[0]].node.kill();
    let gone = address(&cluster, others[0]);
    // A leader can report the missing member while the other survivor is briefly not ready.
    let texts = ["(member_missing)", "not all reachable: 2 of 3 nodes ready"];
    let shown = until(&connection, "status", 1, &texts);
    assert!(
        shown.contains(&format!("unreachable {gone}: no response from ")),
        "{shown}"
    );
    assert!(
        shown.contains(" does not answer the leader; if one more node fails, the channel stops"),
        "{shown}"
    );
    let left = cluster.connection_file_of("left", &[leader, others[1]]);
    let shown = status_until(&left, 3, "degraded: 2 of 2 nodes ready, 1 warning\n");
    let missing = cluster.members[others[0]].addresses().cluster.to_string();
    assert!(shown.contains(&format!(": {missing} (member ")), "{shown}");
    cluster.members[others[1]].node.kill();
    let shown = status_until(
        &connection,
        1,
        "1 of 3 consenters are responding, 2 are needed (no_quorum)",
    );
    let prefix = format!("not ready fixture at {}: ", address(&cluster, leader));
    assert!(shown.contains(&prefix), "{shown}");
    let left = cluster.connection_file(leader);
    let output = ordain(&left, &["status", "--json"]);
    assert_eq!(output.status.code(), Some(3));
    let status: Value = serde_json::from_str(&stdout(&output)).expect("JSON");
    assert_eq!(status["verdict"], "not_ready");
    assert_eq!(
        status["nodes"][0]["channels"][0]["reasons"][0]["code"],
        "no_quorum"
    );
    assert!(cluster.members[leader].node.log().contains(READY));
}

#[tokio::test(flavor = "multi_thread")]
async fn solo_node_without_its_log_is_not_ready() {
    let mut network = Network::new(&NetworkSpec::default());
    let wal = network.data_folder().join("etcdraft/wal");
    std::fs::create_dir_all(&wal).expect("a folder");
    std::os::unix::fs::symlink("unmounted", wal.join(".raft-engine")).expect("a link");
    network.node.start();
    network.join().await;
    let (status, body) = trusted_caller(&network)
        .get("/readyz?verbose")
        .await
        .expect("a response");
    assert_eq!(status, 503, "{body}");
    assert!(body.contains("Consensus.WALDir is unusable"), "{body}");
}
