//! The findings and advice of `ordain doctor` and `orderer doctor`, against real nodes.

use std::path::PathBuf;
use std::process::{Command, Output};
use std::time::Duration;

use sdk::participation::BlockChoice;
use tests::fixture::binaries;
use tests::fixture::cluster::{Cluster, ClusterSpec};
use tests::fixture::command::{ordain, stdout};
use tests::fixture::wait;

use super::operations::status_until;

/// Timeout for any step, allowing for a busy machine.
const TIMEOUT: Duration = Duration::from_mins(1);

fn ordain_doctor(cluster: &Cluster) -> Output {
    ordain(&cluster.connection_file_of("all", &cluster.all()), &["doctor"])
}

/// Repeats a command until it exits with `code`, because nodes need time to connect to each other.
fn until(code: i32, run: impl Fn() -> Output) -> String {
    wait::retry_blocking(TIMEOUT, || match run() {
        output if output.status.code() == Some(code) => Ok(stdout(&output)),
        output => Err(format!("not {code}: {output:?}")),
    })
}

fn address(cluster: &Cluster, node: usize) -> String {
    cluster.members[node].addresses().cluster.to_string()
}

/// Returns the text and advice of the finding for `location`.
fn finding(shown: &str, location: &str) -> String {
    let from = shown
        .find(location)
        .unwrap_or_else(|| panic!("nothing about {location:?} in\n{shown}"));
    let rest = &shown[from..];
    let next = rest.find("\n   next: ").map(|at| at + 1);
    let end = next.map_or(rest.len(), |at| {
        rest[at..].find('\n').map_or(rest.len(), |end| at + end)
    });
    rest[..end].to_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn healthy_cluster_passes_and_consenters_are_dialled() {
    let cluster = Cluster::start(&ClusterSpec::with_members(3)).await;
    let shown = until(0, || ordain_doctor(&cluster));
    assert!(
        shown.contains("3 of 3 consenters are reachable with the correct certificate; a quorum requires 2"),
        "{shown}"
    );
    assert!(shown.contains("ok       clocks: within "), "{shown}");
    assert!(shown.ends_with("\nno problems found\n"), "{shown}");
    assert!(!shown.contains('\x1b'), "{shown}");
}

#[tokio::test(flavor = "multi_thread")]
async fn stopped_node_is_reported_with_quorum_impact() {
    let mut cluster = Cluster::start(&ClusterSpec::with_members(3)).await;
    cluster.members[1].node.kill();
    let shown = until(3, || ordain_doctor(&cluster));
    let gone = address(&cluster, 1);
    let node = finding(&shown, &format!("PROBLEM  node {gone}: "));
    for part in [
        &format!("- consenter {gone} of fixture: unreachable from this host: "),
        "- channel fixture: 2 of 3 consenters are reachable with the correct certificate; a quorum requires 2",
        "orderer doctor on that machine",
    ] {
        assert!(node.contains(part), "{node}");
    }
}

/// Starts a three-node cluster whose last node uses a TLS key pair that is not in the config.
async fn with_another_pair() -> Cluster {
    let mut cluster = Cluster::start(&ClusterSpec::with_members(3)).await;
    let node = &mut cluster.members[2].node;
    node.terminate();
    assert!(node.wait_for_end(TIMEOUT).success());
    let other = cluster.second_tls_files(2);
    cluster.members[2].install(&other);
    cluster.members[2].node.start();
    cluster
}

#[tokio::test(flavor = "multi_thread")]
async fn tls_mismatch_is_reported_with_both_certificates() {
    let cluster = with_another_pair().await;
    let shown = until(3, || ordain_doctor(&cluster));
    let location = format!(
        "PROBLEM  consenter {} of fixture: the node presents a different key than the one in the config",
        address(&cluster, 2)
    );
    let wrong = finding(&shown, &location);
    for part in [
        "         shown:     ",
        "CN=o3second.orderers.example, serial ",
        "         in config: ",
        "CN=o3.orderers.example, serial ",
        "ordain config rotate-consenter-cert",
    ] {
        assert!(wrong.contains(part), "{part} in\n{wrong}");
    }
}

#[tokio::test]
async fn quarantined_channel_is_reported_with_reason_and_remedy() {
    let mut cluster = Cluster::start(&ClusterSpec::with_members(1)).await;
    let node = &mut cluster.members[0].node;
    node.terminate();
    assert!(node.wait_for_end(TIMEOUT).success());
    let folder = cluster.members[0].data_folder().join("chains/fixture");
    let file = folder.join("blocks-00000000000000000000.v1");
    let segment = std::fs::File::options()
        .write(true)
        .open(file)
        .expect("a segment");
    let len = segment.metadata().expect("a length").len();
    segment.set_len(len - 10).expect("cut");
    cluster.members[0].node.start();
    let shown = until(3, || ordain_doctor(&cluster));
    let broken = finding(
        &shown,
        &format!("PROBLEM  channel fixture at {}: ", address(&cluster, 0)),
    );
    assert!(
        broken.contains("next: channels without this finding are not affected"),
        "{broken}"
    );
    assert!(broken.contains("ordain channel join"), "{broken}");
    let running = until(2, || orderer_doctor(&cluster, 0, &[]));
    let broken = finding(&running, "PROBLEM  channel fixture: ");
    assert!(
        broken.contains("blocks-00000000000000000000.v1 at byte ") && broken.contains("next: "),
        "{broken}"
    );
}

/// Runs `orderer doctor` as the node's user would.
fn orderer_doctor(cluster: &Cluster, node: usize, more: &[&str]) -> Output {
    Command::new(binaries::orderer())
        .arg("doctor")
        .args(more)
        .env("FABRIC_CFG_PATH", cluster.members[node].folder())
        .output()
        .expect("orderer should run")
}

#[tokio::test(flavor = "multi_thread")]
async fn local_doctor_reports_membership_and_peers() {
    let cluster = Cluster::start(&ClusterSpec::with_members(3)).await;
    let shown = until(0, || orderer_doctor(&cluster, 0, &[]));
    for part in [
        format!(
            "this node in fixture: this node is consenter {}, and its certificates match the config",
            address(&cluster, 0)
        ),
        "3 of 3 consenters are reachable with the correct certificate; a quorum requires 2".to_owned(),
        format!(
            "general listener {}: process {} (orderer) is listening on this port",
            address(&cluster, 0),
            cluster.members[0].node.id()
        ),
        "\nno problems found\n".to_owned(),
    ] {
        assert!(shown.contains(&part), "{part} in\n{shown}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn fabric_defaults_are_noted_until_they_are_tuned() {
    for (tick, batch_millis, is_noted) in [("500ms", 2000, true), ("100ms", 50, false)] {
        let mut spec = ClusterSpec::with_members(3);
        tick.clone_into(&mut spec.options.tick_interval);
        spec.options.election_tick = 10;
        spec.batch.timeout = Duration::from_millis(batch_millis);
        let cluster = Cluster::start(&spec).await;
        let shown = until(0, || ordain_doctor(&cluster));
        let note = "BatchTimeout is 2s, and the election timeout is 5s";
        assert_eq!(shown.contains(note), is_noted, "{shown}");
        assert_eq!(shown.contains("migrate-tune.md"), is_noted, "{shown}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn bft_member_is_recognised_by_enrolment_key() {
    let cluster = Cluster::start(&ClusterSpec::bft(4)).await;
    let shown = until(0, || orderer_doctor(&cluster, 0, &[]));
    let own = address(&cluster, 0);
    for part in [
        &format!("this node is consenter {own}, and its enrolment key matches the config"),
        "4 of 4 consenters are reachable with the correct certificate; a quorum requires 3",
    ] {
        assert!(shown.contains(part), "{part} in\n{shown}");
    }

    cluster.exchange_identity(0);
    let shown = until(2, || orderer_doctor(&cluster, 0, &[]));
    let location =
        format!("PROBLEM  this node in fixture: the config lists a different enrolment key for {own}");
    let wrong = finding(&shown, &location);
    assert!(
        wrong.contains("next: restore the old certificate and key in General.LocalMSPDir"),
        "{wrong}"
    );
}

/// Simulates another organisation's MSP ID in `orderer.yaml`: the node would run, but its blocks would be rejected.
#[tokio::test(flavor = "multi_thread")]
async fn unacceptable_block_signer_is_reported() {
    let cluster = Cluster::start(&ClusterSpec::with_members(1)).await;
    let doctor = || {
        let mut command = Command::new(binaries::orderer());
        command
            .arg("doctor")
            .env("FABRIC_CFG_PATH", cluster.members[0].folder());
        command.env("ORDERER_GENERAL_LOCALMSPID", "OtherMSP");
        command.output().expect("orderer should run")
    };
    let shown = until(2, doctor);
    let wrong = finding(
        &shown,
        "PROBLEM  this node in fixture: blocks that this node signs as ",
    );
    assert!(
        wrong.contains(" of OtherMSP will be rejected: policy /Channel/Orderer/BlockValidation"),
        "{wrong}"
    );
    assert!(
        wrong.contains("next: set General.LocalMSPID and LocalMSPDir"),
        "{wrong}"
    );
}

/// Returns a four-node BFT cluster and the path of its genesis block.
fn bft_cluster() -> (Cluster, String) {
    let cluster = Cluster::new(&ClusterSpec::bft(4));
    let block = cluster.folder().join("genesis.block");
    std::fs::write(&block, cluster.genesis_bytes()).expect("a block");
    (cluster, block.display().to_string())
}

#[test]
fn stopped_bft_member_reports_wrong_msp_id_and_key() {
    let (cluster, block) = bft_cluster();
    let own_finding = |name: &str, value: &str| {
        let mut doctor = Command::new(binaries::orderer());
        doctor.args(["doctor", "--block", &block]);
        doctor.env("FABRIC_CFG_PATH", cluster.members[0].folder());
        let output = doctor.env(format!("ORDERER_GENERAL_{name}"), value).output();
        finding(
            &stdout(&output.expect("orderer should run")),
            "this node in fixture: ",
        )
    };
    let [own, other] = [0, 1].map(|node| address(&cluster, node));
    let msp = |folder: PathBuf| folder.display().to_string();
    for (name, value, expected) in [
        (
            "LOCALMSPDIR",
            msp(cluster.node_msp(0)),
            format!("this node is consenter {own}, and its enrolment key matches the config"),
        ),
        (
            "LOCALMSPID",
            "OtherMSP".to_owned(),
            format!("this node is consenter {own} of OrdererMSP, but General.LocalMSPID is OtherMSP"),
        ),
        (
            "LOCALMSPDIR",
            msp(cluster.node_msp(1)),
            format!(
                "this node listens on the address of consenter {own}, but has the enrolment key of {other}"
            ),
        ),
        (
            "LOCALMSPDIR",
            msp(cluster.second_node_msp(0)),
            format!("the config lists a different enrolment key for {own}"),
        ),
    ] {
        let found = own_finding(name, &value);
        assert!(found.contains(&expected), "{name}={value}: {found}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn bft_member_with_wrong_msp_id_is_not_ready() {
    let (mut cluster, _) = bft_cluster();
    let (all, variable) = (cluster.all(), "ORDERER_GENERAL_LOCALMSPID");
    cluster.members[3].node.set_variable(variable, "OtherMSP");
    cluster.launch(&all);
    cluster.join(&all).await;
    let connection = cluster.connection_file(3);
    let shown = status_until(&connection, 3, "identity_refused");
    assert!(shown.contains("under OrdererMSP, not OtherMSP"), "{shown}");

    cluster.stop(&[3]);
    cluster.members[3].node.set_variable(variable, "OrdererMSP");
    cluster.launch(&[3]);
    status_until(&connection, 0, "VIEW");
}

#[tokio::test(flavor = "multi_thread")]
async fn local_doctor_shows_both_certificates_on_tls_mismatch() {
    let cluster = with_another_pair().await;
    let file = cluster.folder().join("config.block");
    let block = cluster
        .admin(0)
        .block(cluster.channel(), BlockChoice::Config)
        .await;
    std::fs::write(&file, block.expect("the config block").bytes()).expect("written");
    let file = file.display().to_string();
    let shown = until(2, || orderer_doctor(&cluster, 2, &["--block", &file]));
    let wrong = finding(
        &shown,
        "PROBLEM  this node in fixture: the config lists a different key for ",
    );
    for part in [
        "CN=o3second.orderers.example",
        "CN=o3.orderers.example",
        "next: restore the node's old certificate and key",
    ] {
        assert!(wrong.contains(part), "{part} in\n{wrong}");
    }
}

/// No other node could order a config update, so the config must be updated before the files are replaced.
#[tokio::test(flavor = "multi_thread")]
async fn sole_orderer_reports_tls_mismatch_on_every_interface() {
    let mut cluster = Cluster::start(&ClusterSpec::with_members(1)).await;
    let node = &mut cluster.members[0].node;
    node.terminate();
    assert!(node.wait_for_end(TIMEOUT).success());
    let other = cluster.second_tls_files(0);
    cluster.members[0].install(&other);
    cluster.members[0].node.start();
    let what = format!(
        "the channel's config has a different TLS certificate for {}, which appears to be this node, so the node runs only as a follower: expected ",
        address(&cluster, 0)
    );
    let next = "next: restore the node's old certificate and key and restart the node";
    cluster.members[0].node.wait_for(&what, TIMEOUT);
    let reason = wait::retry(TIMEOUT, async || {
        let info = cluster.admin(0).info(cluster.channel()).await;
        info.expect("the channel").reason.ok_or("no reason is given")
    })
    .await;
    assert!(reason.contains(&what) && reason.contains(next), "{reason}");
    let shown = until(2, || orderer_doctor(&cluster, 0, &[]));
    let found = finding(&shown, "PROBLEM  channel fixture: ");
    assert!(found.contains(&what) && found.contains(next), "{found}");
}

#[tokio::test]
async fn startup_failure_is_reported_with_cause_and_advice() {
    let mut cluster = Cluster::start(&ClusterSpec::with_members(1)).await;
    let node = &mut cluster.members[0].node;
    node.terminate();
    assert!(node.wait_for_end(TIMEOUT).success());
    // Combine the certificate of one key pair with the key of another pair.
    let (own, other) = (cluster.members[0].tls_files(), cluster.second_tls_files(0));
    std::fs::copy(&other.key, &own.key).expect("another key");
    let admin = cluster.members[0].addresses().admin.clone();
    let taken = std::net::TcpListener::bind((admin.host(), admin.port())).expect("a free port");
    let output = orderer_doctor(&cluster, 0, &[]);
    let shown = stdout(&output);
    assert_eq!(output.status.code(), Some(2), "{shown}");
    let pair = finding(
        &shown,
        "PROBLEM  settings: invalid TLS configuration for the general listener: certificate ",
    );
    assert!(
        pair.contains("next: install a matching certificate and key"),
        "{pair}"
    );
    let port = finding(
        &shown,
        &format!("PROBLEM  admin listener {admin}: the port is in use by process "),
    );
    assert!(
        port.contains(&format!("process {} ", std::process::id())) && port.contains("not an orderer"),
        "{port}"
    );
    drop(taken);
    let output = orderer_doctor(&cluster, 0, &["--json"]);
    assert_eq!(output.status.code(), Some(2));
    let found: serde_json::Value = serde_json::from_str(&stdout(&output)).expect("JSON");
    let problems = found["findings"].as_array().expect("findings").iter();
    let problems = problems.filter(|finding| finding["severity"] == "problem");
    assert!(
        problems.clone().count() >= 1 && problems.clone().all(|found| found["next"].is_string()),
        "{found}"
    );
}

/// BFT members identify each other by their enrolment keys, and their quorum is larger than a majority.
#[tokio::test(flavor = "multi_thread")]
async fn doctor_checks_bft_enrolment_key_and_quorum() {
    let mut cluster = Cluster::start(&ClusterSpec::bft(4)).await;
    let own = address(&cluster, 3);
    let shown = until(0, || orderer_doctor(&cluster, 3, &[]));
    for part in [
        format!(
            "this node in fixture: this node is consenter {own}, and its enrolment key matches the config"
        ),
        "4 of 4 consenters are reachable with the correct certificate; a quorum requires 3".to_owned(),
        "\nno problems found\n".to_owned(),
    ] {
        assert!(shown.contains(&part), "{part} in\n{shown}");
    }

    let file = cluster.folder().join("config.block");
    let block = cluster
        .admin(0)
        .block(cluster.channel(), BlockChoice::Config)
        .await;
    std::fs::write(&file, block.expect("the config block").bytes()).expect("written");
    let node = &mut cluster.members[3].node;
    node.terminate();
    assert!(node.wait_for_end(TIMEOUT).success());
    cluster.exchange_identity(3);
    let file = file.display().to_string();
    let shown = until(2, || orderer_doctor(&cluster, 3, &["--block", &file]));
    let location =
        format!("PROBLEM  this node in fixture: the config lists a different enrolment key for {own}");
    let wrong = finding(&shown, &location);
    assert!(
        wrong.contains("next: restore the old certificate and key in General.LocalMSPDir"),
        "{wrong}"
    );
    let stopped = finding(&shown, "PROBLEM  consenter ");
    assert!(
        stopped.contains("- channel fixture: 3 of 4 consenters are reachable"),
        "{stopped}"
    );
}
