//! `ordain config rotate` adds certificates with new keys to the channel configs.

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};

use protos::ChannelId;
use sdk::participation::AdminError;
use tests::fixture::binaries;
use tests::fixture::cluster::check::{TIMEOUT, oracle};
use tests::fixture::cluster::load::{Load, LoadSpec};
use tests::fixture::cluster::{Cluster, ClusterSpec};
use tests::fixture::command::ordain_command;
use tests::fixture::http::Caller;
use tests::fixture::metrics::Scrape;

/// Number of acknowledgements that demonstrates progress.
const PROGRESS_ACKS: usize = 20;

fn reloading(spec: ClusterSpec) -> ClusterSpec {
    let interval = ["ORDERER_GENERAL_CERTRELOADINTERVAL", "200ms"].map(str::to_owned);
    ClusterSpec {
        variables: vec![interval.into()],
        ..spec
    }
}

/// Builds an `ordain` command with a connection file that lists all nodes.
fn ordain(cluster: &Cluster, arguments: &[&str]) -> Command {
    let mut command = ordain_command(&cluster.connection_file_of("all", &cluster.all()), arguments);
    command.current_dir(cluster.folder());
    command
}

/// Like `ordain`, but signs as the nodes' administrator.
fn signed(cluster: &Cluster, arguments: &[&str]) -> Command {
    let mut command = ordain(cluster, arguments);
    command.arg("--sign-as").arg(cluster.admin_msp());
    command
}

/// Runs a command, which must exit with `status` and print all `parts`.
fn assert_prints(mut command: Command, status: i32, parts: &[&str]) -> String {
    let output = command.output().expect("the process should run");
    let printed = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert_eq!(output.status.code(), Some(status), "{command:?}: {printed}");
    for part in parts {
        assert!(printed.contains(part), "no {part:?} in:\n{printed}");
    }
    printed
}

fn address(cluster: &Cluster, node: usize) -> String {
    cluster.members[node].addresses().client.to_string()
}

/// Asserts that each node uses the keys in its files, and that all of the node's channels list those keys.
async fn assert_rotated(cluster: &Cluster) {
    for node in cluster.all() {
        let keys = cluster
            .admin(node)
            .keys()
            .await
            .expect("the request should get a response");
        let file = fs::read_to_string(cluster.members[node].tls_files().certificate);
        assert_eq!(keys.server_in_use, file.ok(), "node {node}");
        assert!(!keys.channels.is_empty(), "{keys:?}");
        assert!(
            keys.channels.iter().all(|channel| channel.outdated.is_empty()),
            "{keys:?}"
        );
    }
    assert_prints(
        signed(cluster, &["config", "rotate", "--yes"]),
        0,
        &["nothing to rotate"],
    );
}

async fn reports_new_key(cluster: &Cluster) -> bool {
    let tls = cluster.admin_tls_files();
    let shows = Some((tls.certificate.as_path(), tls.key.as_path()));
    let caller = Caller::tls(&cluster.members[0].addresses().operations, &tls.ca, shows);
    let (_, metrics) = caller.get("/metrics").await.expect("the metrics");
    Scrape::parse(&metrics).value("ordain_new_key_pending") > 0.0
}

pub(crate) async fn one_command_rotates_all_keys_under_load() {
    let spec = ClusterSpec {
        settings: "Metrics:\n  Provider: prometheus\n".to_owned(),
        ..ClusterSpec::with_members(3)
    };
    let mut cluster = Cluster::start(&reloading(spec)).await;
    let (all, oracle) = (cluster.all(), oracle());
    let small = [("pair", &[0, 1][..]), ("alone", &[2])];
    for (name, members) in small {
        let genesis = cluster.first_block_of(name, members);
        for node in members {
            cluster.join_with(*node, &genesis).await;
        }
    }
    let load = Load::start(&cluster, &all, &oracle, LoadSpec::default());
    for node in &all {
        cluster.members[*node].install(&cluster.second_tls_files(*node));
    }
    for member in &cluster.members {
        member.node.wait_for("next: ordain config rotate", TIMEOUT);
    }
    load.wait_for_progress(PROGRESS_ACKS).await;
    assert!(reports_new_key(&cluster).await);
    let noticed = ["server.crt has a new key", "next: ordain config rotate"];
    assert_prints(ordain(&cluster, &["doctor"]), 3, &noticed);
    let mut doctor = Command::new(binaries::orderer());
    doctor
        .arg("doctor")
        .env("FABRIC_CFG_PATH", cluster.members[0].folder());
    let printed = assert_prints(doctor, 2, &noticed);
    assert!(!printed.contains("old certificate"), "{printed}");

    let steps = [
        "channel fixture: new keys of",
        "channel alone",
        "will stall until",
    ];
    assert_prints(signed(&cluster, &["config", "rotate", "--dry-run"]), 0, &steps);
    let unsigned = [
        "missing signatures from OrdererMSP",
        "nothing was submitted",
        "--output",
    ];
    assert_prints(
        ordain(
            &cluster,
            &["config", "rotate", "--yes", "--sign-as", "connection-all.json"],
        ),
        1,
        &unsigned,
    );
    let config = cluster.config_block(0).await;
    assert_eq!(
        config.header,
        cluster.genesis().header,
        "nothing is changed so far"
    );

    assert_prints(signed(&cluster, &["config", "rotate", "--yes"]), 0, &[]);
    assert_rotated(&cluster).await;
    assert!(!reports_new_key(&cluster).await);
    load.wait_for_progress(PROGRESS_ACKS).await;
    load.stop().await;
    cluster.stop(&[2]);
    cluster.members[2].node.start();
    for (name, members) in small {
        let signer = cluster.signer_of(&ChannelId::parse(name).expect("a name"));
        for node in members {
            cluster
                .orders_through(*node, &signer, &tests::oracle::Oracle::default())
                .await;
        }
    }
    cluster.assert_converged(&all, &oracle).await;
}

pub(crate) async fn rotation_waits_for_quorum_and_resumes() {
    let mut cluster = Cluster::start(&ClusterSpec::with_members(3)).await;
    let (all, oracle) = (cluster.all(), oracle());
    let [first, second] = [0, 1].map(|node| address(&cluster, node));
    let old = cluster
        .admin(0)
        .keys()
        .await
        .expect("the request should get a response")
        .tls;
    cluster.members[0].install(&cluster.second_tls_files(0));
    let refused = cluster.admin(0).switch_tls_keys(&old.expect("TLS")).await;
    assert!(
        matches!(refused, Err(AdminError::Refused { status: 409, .. })),
        "{refused:?}"
    );

    // With one node down, rotating another would lose the quorum.
    cluster.stop(&[2]);
    let is_missed = |info: &node_api::participation::ChannelInfo| {
        info.consensus
            .as_ref()
            .is_some_and(|consensus| consensus.missing() == [3])
    };
    cluster.until_info(0, "node 2 is missed", is_missed).await;
    let short_timeout = ["config", "rotate", &first, "--yes", "--timeout", "2s"];
    assert_prints(
        signed(&cluster, &short_timeout),
        1,
        &[
            "for the channels to refresh their lists of active members",
            "would lose its quorum",
            "run this command again",
        ],
    );
    cluster.orders(&[0, 1], &oracle).await;
    cluster.members[2].node.start();

    // If other signatures are needed, the update is written to a file. The node is then out of service until the
    // command runs again.
    let written = ["updates/fixture.pb", "ordain config sign"];
    assert_prints(
        ordain(&cluster, &["config", "rotate", "--output", "updates"]),
        0,
        &written,
    );
    assert_prints(
        signed(&cluster, &["config", "sign", "updates/fixture.pb"]),
        0,
        &[],
    );
    let is_complete = |info: &node_api::participation::ChannelInfo| {
        info.consensus
            .as_ref()
            .is_some_and(|consensus| consensus.active.len() == 3)
    };
    cluster.until_info(1, "all are active", is_complete).await;
    let submit = [
        "config",
        "submit",
        "updates/fixture.pb",
        "--yes",
        "--orderer",
        &second,
    ];
    assert_prints(ordain(&cluster, &submit), 0, &[]);
    cluster.until_follower(0).await;
    cluster.members[1].install(&cluster.second_tls_files(1));
    let printed = assert_prints(signed(&cluster, &["config", "rotate", "--yes"]), 0, &[&second]);
    assert!(
        printed.starts_with(&first),
        "the excluded node should be rotated first:\n{printed}"
    );

    // Simulate a node that was restarted with its new files too early.
    cluster.stop(&[2]);
    cluster.members[2].install(&cluster.second_tls_files(2));
    cluster.members[2].node.start();
    cluster.until_follower(2).await;
    assert_prints(
        signed(&cluster, &["config", "rotate", "--yes"]),
        0,
        &["already uses these keys"],
    );
    assert_rotated(&cluster).await;
    cluster.assert_converged(&all, &oracle).await;
}

pub(crate) async fn bft_rotation_restarts_only_for_enrolment_keys() {
    let mut cluster = Cluster::start(&reloading(ClusterSpec::bft(4))).await;
    let (all, oracle) = (cluster.all(), oracle());
    cluster.orders(&all, &oracle).await;

    cluster.members[0].install(&cluster.second_tls_files(0));
    cluster.members[1].install(&cluster.second_tls_files(1));

    let (own, new) = (cluster.node_msp(3), cluster.second_node_msp(3));
    for folder in ["keystore", "signcerts"] {
        replace_folder(&own.join(folder), &new.join(folder));
    }
    cluster.members[3]
        .node
        .wait_for("BFT channels identify this node by the old key", TIMEOUT);
    let load = Load::start(&cluster, &all, &oracle, LoadSpec::default());
    let mut rotate = signed(&cluster, &["config", "rotate", "--yes"]);
    let mut rotate = rotate
        .stdout(Stdio::piped())
        .spawn()
        .expect("the process should run");
    let mut restarts = 0;
    for line in BufReader::new(rotate.stdout.take().expect("a pipe")).lines() {
        if line.expect("a line") == format!("{}: restart the node now", address(&cluster, 3)) {
            cluster.stop(&[3]);
            cluster.members[3].node.start();
            restarts += 1;
        }
    }
    assert!(rotate.wait().expect("the operation should finish").success());
    assert_eq!(restarts, 1);
    assert_rotated(&cluster).await;
    load.wait_for_progress(PROGRESS_ACKS).await;
    load.stop().await;
    // The quorum now needs every node that has new keys.
    cluster.stop(&[2]);
    cluster.assert_converged(&[0, 1, 3], &oracle).await;
}

fn replace_folder(old: &Path, new: &Path) {
    fs::remove_dir_all(old).expect("a folder");
    fs::rename(new, old).expect("a folder");
}
