//! Block times on nodes whose wall clocks are wrong (`docs/spec/time.md`).

use std::fs::OpenOptions;
use std::os::unix::fs::FileExt as _;
use std::process::Command;
use std::time::{Duration, SystemTime};

use client::timeline::{Date, format_time};
use protos::BlockTime;
use serde_json::Value;
use tests::fixture::cluster::check::oracle;
use tests::fixture::cluster::{Cluster, ClusterSpec};
use tests::fixture::command::{ended_with, printed, stdout, succeed};

use crate::proofs::proven;

/// Far above all skew that is tolerated, but within the time window of Deliver requests.
const FAR_SECONDS: u64 = 600;

/// Starts a cluster in which each node preloads `clock.c`.
async fn start(spec: &ClusterSpec) -> Cluster {
    let mut cluster = Cluster::new(spec);
    let (library, all) = (cluster.folder().join("clock.so"), cluster.all());
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/chaos/clock.c");
    succeed(
        Command::new("cc")
            .args(["-shared", "-fPIC", source, "-ldl", "-o"])
            .arg(&library),
    );
    for node in all.iter().copied() {
        set_ahead(&cluster, &[node], 0);
        let file = cluster.folder().join(format!("clock-{node}"));
        let process = &mut cluster.members[node].node;
        process.set_variable("LD_PRELOAD", &library.to_string_lossy());
        process.set_variable("ORDAIN_CLOCK_FILE", &file.to_string_lossy());
    }
    cluster.launch(&all);
    cluster.join(&all).await;
    cluster
}

fn set_ahead(cluster: &Cluster, nodes: &[usize], seconds: u64) {
    for node in nodes {
        let mut options = OpenOptions::new();
        let file = options.write(true).create(true).truncate(false);
        let file = file.open(cluster.folder().join(format!("clock-{node}")));
        file.and_then(|file| file.write_all_at(&seconds.to_ne_bytes(), 0))
            .expect("the clock file should be written");
    }
}

fn in_seconds(seconds: u64) -> BlockTime {
    BlockTime::from_clock(SystemTime::now() + Duration::from_secs(seconds)).expect("a time")
}

fn time(printed: &Value) -> BlockTime {
    let date: Date = printed.as_str().expect("a time").parse().expect("a date");
    BlockTime::from_millis(date.start).expect("a time")
}

/// Orders an envelope, and returns the number of the newest block once all `nodes` have it.
async fn order(cluster: &Cluster, nodes: &[usize]) -> u64 {
    cluster.orders(&nodes[..1], &oracle()).await;
    cluster.equal_heights(nodes, cluster.channel()).await - 1
}

/// Returns the numbers and times of a node's own copies of the blocks.
fn deliver(cluster: &Cluster, node: usize, from: &str) -> Vec<(u64, BlockTime)> {
    let connection = cluster.connection_file(node).display().to_string();
    let address = cluster.members[node].addresses().client.to_string();
    let output = cluster.ordain(&["deliver", "-c", &connection, "-o", &address, "--from", from]);
    ended_with(0, &output);
    let read = |line| {
        let block: Value = serde_json::from_str(line).expect("JSON");
        (block["number"].as_u64().expect("a number"), time(&block["time"]))
    };
    stdout(&output).lines().map(read).collect()
}

fn times(cluster: &Cluster, node: usize) -> Vec<BlockTime> {
    deliver(cluster, node, "1")
        .into_iter()
        .map(|(_, time)| time)
        .collect()
}

fn diagnosis(cluster: &Cluster, node: usize) -> String {
    let connection = cluster.connection_file(node).display().to_string();
    printed(&cluster.ordain(&["doctor", "-c", &connection]))
}

async fn until_diagnosed(cluster: &Cluster, node: usize, text: &str) {
    let poll = async || diagnosis(cluster, node).contains(text).then_some(());
    cluster.wait_for_some(text, poll).await;
}

pub(crate) async fn raft_member_that_returns_later_signs_the_leaders_time() {
    let mut cluster = start(&ClusterSpec::with_members(3)).await;
    order(&cluster, &cluster.all()).await;
    cluster.stop(&[2]);
    let missed = order(&cluster, &[0, 1]).await;
    set_ahead(&cluster, &[2], FAR_SECONDS);
    cluster.launch(&[2]);
    cluster.until_height(2, missed + 1).await;
    until_diagnosed(&cluster, 2, "ahead of the clocks of the channel's other members").await;
    assert!(!diagnosis(&cluster, 0).contains("other members"));
    let expected = times(&cluster, 0);
    assert_eq!(times(&cluster, 2), expected);
    let proven = proven(&cluster, &["--block=1", "--index=0"]);
    assert_eq!(time(&proven["ordered_no_later_than"]), expected[0]);
    assert_eq!(proven["time_bft"], false);
}

pub(crate) async fn bft_times_stay_within_the_correct_clocks() {
    const SKEW_SECONDS: u64 = 20;
    let (began, cluster) = (in_seconds(0), start(&ClusterSpec::bft(4)).await);
    set_ahead(&cluster, &[0], FAR_SECONDS);
    for seconds in [0, SKEW_SECONDS, SKEW_SECONDS, 0, 0] {
        set_ahead(&cluster, &[1], seconds);
        order(&cluster, &cluster.all()).await;
    }
    let correct = began..=in_seconds(SKEW_SECONDS);
    for node in cluster.all() {
        let times = times(&cluster, node);
        assert!(
            times.is_sorted() && times.iter().all(|time| correct.contains(time)),
            "{times:?}"
        );
    }
    let proven = proven(&cluster, &["--block=2", "--index=0"]);
    assert!(
        correct.contains(&time(&proven["ordered_no_later_than"])),
        "{proven}"
    );
    assert_eq!(proven["time_bft"], true);
    until_diagnosed(&cluster, 0, "ahead of the clocks of the channel's other members").await;
}

/// Follows "A clock was far ahead" in `docs/operating/clocks.md`.
async fn time_waits_for_the_clocks_until_maintenance(spec: &ClusterSpec) {
    let mut cluster = start(spec).await;
    let all = cluster.all();
    order(&cluster, &all).await;
    set_ahead(&cluster, &all, FAR_SECONDS);
    order(&cluster, &all).await;
    cluster.stop(&all);
    set_ahead(&cluster, &all, 0);
    cluster.launch(&all);
    order(&cluster, &all).await;
    let held = times(&cluster, 0);
    assert!(held.last() > Some(&in_seconds(FAR_SECONDS / 2)), "{held:?}");
    until_diagnosed(&cluster, 0, "behind the time of the newest block").await;

    let admin = format!("--msp={}", cluster.admin_msp().display());
    for mode in ["on", "off"] {
        cluster.configure(0, &["maintenance", mode, "--msp-id=OrdererMSP", &admin]);
    }
    order(&cluster, &all).await;
    let before = times(&cluster, 0).pop().expect("a block").millis();
    let date = format_time(BlockTime::from_millis(before + 1).expect("a time"));
    let newest = order(&cluster, &all).await;
    let [(number, time)] = deliver(&cluster, 0, &date)[..] else {
        panic!("expected one block since {date}");
    };
    assert!(number == newest && time <= in_seconds(0));
    assert!(!diagnosis(&cluster, 0).contains("newest block"));
}

pub(crate) async fn raft_time_waits_for_the_clocks_until_maintenance() {
    time_waits_for_the_clocks_until_maintenance(&ClusterSpec::with_members(3)).await;
}

pub(crate) async fn bft_time_waits_for_the_clocks_until_maintenance() {
    time_waits_for_the_clocks_until_maintenance(&ClusterSpec::bft(4)).await;
}

pub(crate) async fn solo_time_waits_for_the_clock_until_maintenance() {
    time_waits_for_the_clocks_until_maintenance(&ClusterSpec::solo()).await;
}
