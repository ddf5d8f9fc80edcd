//! The log texts that tools search for (`docs/spec/dropin.md` §2). Each row of that table is tested against real nodes,
//! here or in another suite, and [`PROVEN_BY`] lists the tests.

use std::fs;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use prost::Message as _;
use protos::wire::raftpb::{self, MessageType};
use sdk::deliver::{DeliverStream, Position, Resume, Seek};
use tests::fixture::cluster::check::{TIMEOUT, oracle};
use tests::fixture::cluster::member::Member;
use tests::fixture::cluster::peer::{self, PeerConnection};
use tests::fixture::cluster::{Cluster, ClusterSpec};
use tests::fixture::network::{Network, NetworkSpec};
use tests::fixture::process::Node;

/// The start of each table row, and the tests that cover it, as `file::name` relative to the repository root.
const PROVEN_BY: &[(&str, &[&str])] = &[
    (
        "`Beginning to serve requests`",
        &[
            "tests/tests/cluster/log_texts.rs::leaders_and_active_nodes_are_logged_in_order",
            "tests/tests/node/log_texts.rs::startup_logs_number_of_chains_and_followers",
        ],
    ),
    (
        "`Registrar initializing without a system channel`",
        &["tests/tests/node/log_texts.rs::startup_logs_number_of_chains_and_followers"],
    ),
    (
        "`Raft leader changed: 0 -> 1 channel=Ch node=1`",
        &["tests/tests/cluster/log_texts.rs::sole_member_leads_immediately_and_logs_it"],
    ),
    (
        "`Raft leader changed: [0-9] -> `",
        &[
            "tests/tests/cluster/log_texts.rs::leaders_and_active_nodes_are_logged_in_order",
            "tests/tests/cluster/log_texts.rs::leaders_are_logged_again_after_restart",
            "tests/tests/cluster/log_texts.rs::channel_name_determines_the_first_leader",
        ],
    ),
    (
        "`Start accepting requests as Raft leader`",
        &[
            "tests/tests/cluster/log_texts.rs::leaders_and_active_nodes_are_logged_in_order",
            "tests/tests/cluster/log_texts.rs::sole_member_leads_immediately_and_logs_it",
        ],
    ),
    (
        "`Store ActiveNodes`",
        &[
            "tests/tests/cluster/log_texts.rs::leaders_are_logged_again_after_restart",
            "tests/tests/node/log_texts.rs::new_member_joins_without_logged_errors",
            "consensus/src/raft/core/tests/elections.rs::\
             follower_logs_active_members_only_on_change",
        ],
    ),
    (
        "`Current active nodes in cluster are: ",
        &["tests/tests/cluster/log_texts.rs::leaders_and_active_nodes_are_logged_in_order"],
    ),
    (
        "`N stepped down to follower since quorum is not active`",
        &["tests/tests/cluster/log_texts.rs::leader_logs_loss_of_quorum"],
    ),
    (
        "`TickIntervalOverride is set",
        &["tests/tests/cluster/log_texts.rs::overridden_tick_interval_is_logged"],
    ),
    (
        "`Raft node stopped channel=Ch`",
        &["tests/tests/node/log_texts.rs::removed_member_halts_and_follows"],
    ),
    (
        "`Suspecting our own eviction from the channel`",
        &["tests/tests/cluster/log_texts.rs::evicted_node_logs_how_it_detected_eviction"],
    ),
    (
        "`Detected our own eviction from the channel in block",
        &["tests/tests/cluster/log_texts.rs::evicted_node_logs_how_it_detected_eviction"],
    ),
    (
        "`certificate extracted from TLS connection isn't authorized`",
        &[
            "tests/tests/cluster/log_texts.rs::evicted_node_logs_how_it_detected_eviction",
            "tests/tests/cluster/refused.rs::callers_without_member_certificate_are_rejected",
        ],
    ),
    (
        "`Received msg to 5, my ID is probably wrong",
        &["tests/tests/node/log_texts.rs::member_addressed_by_another_id_halts_and_follows"],
    ),
    (
        "`tls: bad certificate`",
        &[
            "tests/tests/node/log_texts.rs::client_rejecting_the_certificate_is_logged",
            "orderer/tests/process.rs::client_rejecting_an_expired_certificate_is_logged",
        ],
    ),
    (
        "`channel does not exist`",
        &["tests/tests/node/log_texts.rs::unknown_channel_is_logged_with_channel_and_client"],
    ),
    (
        "`broadcast client identity expired`",
        &["tests/tests/node/log_texts.rs::expired_client_is_logged_by_both_services"],
    ),
    (
        "`Received status:FORBIDDEN from",
        &["tests/tests/node/log_texts.rs::forbidden_block_pull_is_logged"],
    ),
    (
        "`Received signal: `",
        &[
            "orderer/tests/process.rs::signals_are_handled_and_shutdown_is_clean",
            "orderer/tests/process.rs::report_lists_threads_listeners_and_tasks",
        ],
    ),
    (
        "`ERRO` must **not** appear",
        &["tests/tests/node/log_texts.rs::new_member_joins_without_logged_errors"],
    ),
];

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// Returns the rows of the first table in section 2.
fn rows() -> Vec<String> {
    let spec = fs::read_to_string(root().join("docs/spec/dropin.md")).expect("the specification");
    let (_, section) = spec
        .split_once("## 2. Log messages that tools search for")
        .expect("section 2");
    let (section, _) = section.split_once("### 2.1").expect("its end");
    let rows = section.lines().filter_map(|line| line.strip_prefix("| "));
    rows.skip(1).map(str::to_owned).collect()
}

#[test]
fn every_table_row_has_a_test() {
    let rows = rows();
    assert!(rows.len() >= 20, "{rows:?}");
    for row in &rows {
        let proof = PROVEN_BY.iter().find(|(begin, _)| row.starts_with(begin));
        assert!(proof.is_some(), "no test is named for the row {row:?}");
    }
    for (begin, tests) in PROVEN_BY {
        assert!(
            rows.iter().any(|row| row.starts_with(begin)),
            "there is no row {begin}"
        );
        for test in *tests {
            let (file, name) = test.rsplit_once("::").expect("file::name");
            let code =
                fs::read_to_string(root().join(file)).unwrap_or_else(|error| panic!("{file}: {error}"));
            assert!(code.contains(&format!("fn {name}(")), "{file} has no {name}");
        }
    }
}

/// Waits for a log line that contains `text` and returns it.
fn line(node: &Node, text: &str) -> String {
    node.wait_for(text, TIMEOUT);
    let log = node.log();
    let found = log.lines().find(|line| line.contains(text));
    found.expect("the line should still be in the log").to_owned()
}

/// Asserts that a line has this level and logger, and ends with this text and these fields.
fn assert_line(node: &Node, level_and_logger: &str, text_and_fields: &str) {
    let line = line(node, text_and_fields);
    assert!(line.contains(level_and_logger), "{line}");
    assert!(line.ends_with(text_and_fields), "{line}");
}

fn no_errors(members: &[Member]) {
    for member in members {
        let log = member.node.stderr();
        assert!(!log.contains("ERRO"), "{log}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn startup_logs_number_of_chains_and_followers() {
    let mut cluster = Cluster::start(&ClusterSpec::with_members(1).with_spares(1)).await;
    cluster.launch(&[1]);
    cluster.join_with(1, cluster.genesis()).await;
    cluster.until_follower(1).await;
    for (node, counts) in [
        (0, "1, with 1 consensus.Chain(s) and 0 follower.Chain(s)"),
        (1, "1, with 0 consensus.Chain(s) and 1 follower.Chain(s)"),
    ] {
        let first = "Registrar initializing without a system channel, number of application channels: 0, \
                     with 0 consensus.Chain(s) and 0 follower.Chain(s)";
        let multichannel = "INFO [orderer.common.multichannel]";
        assert_line(&cluster.members[node].node, multichannel, first);
        line(&cluster.members[node].node, "Joining channel fixture");
        cluster.members[node].node.kill();
        cluster.members[node].node.start();
        let again = format!("number of application channels: {counts}");
        assert_line(&cluster.members[node].node, multichannel, &again);
        let ready = "Beginning to serve requests";
        assert_line(&cluster.members[node].node, "INFO [orderer.common.server]", ready);
        let log = cluster.members[node].node.log();
        assert!(log.find(&again) < log.find(ready), "{log}");
    }
    line(
        &cluster.members[0].node,
        "Created and started new channel fixture",
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn new_member_joins_without_logged_errors() {
    let mut cluster = Cluster::start(&ClusterSpec::with_members(3).with_spares(1)).await;
    let (all, oracle) = ([0, 1, 2, 3], oracle());
    cluster.orders(&[0, 1, 2], &oracle).await;
    let leader = cluster.leader().await;
    let follower = (leader + 1) % 3;
    // Calls from the other nodes fail until the new node is a member and has joined the channel.
    cluster.add(leader, 3).await;
    cluster.launch(&[3]);
    let block = cluster.config_block(leader).await;
    cluster.join_with(3, &block).await;
    cluster.until_consenter(3).await;
    cluster.orders(&all, &oracle).await;
    let list = async || {
        let log = cluster.members[follower].node.log();
        let last = log
            .lines()
            .rev()
            .find(|line| line.contains("Store ActiveNodes ["))?;
        last.contains('4').then(|| last.to_owned())
    };
    let reported = cluster
        .wait_for_some("the new member among the active ones", list)
        .await;
    assert!(
        reported.ends_with(&format!("] channel=fixture node={}", follower + 1)),
        "{reported}"
    );
    line(&cluster.members[3].node, "Got block [1]");
    let writing = line(&cluster.members[leader].node, "Writing block [1] (Raft index: ");
    assert!(writing.contains("INFO [orderer.consensus.etcdraft]"), "{writing}");
    no_errors(&cluster.members);
    cluster.agree(&all, &oracle).await;
}

/// The leader sends the list repeatedly, but a follower logs it only once.
#[tokio::test(flavor = "multi_thread")]
async fn unchanged_active_list_is_logged_once() {
    let mut spec = ClusterSpec::with_members(3);
    // A member that stalls for an election timeout changes the list, or the leader.
    spec.options.election_tick = 30;
    let logging = "orderer.consensus.etcdraft=debug:info".to_owned();
    spec.variables = vec![("FABRIC_LOGGING_SPEC".to_owned(), logging)];
    let cluster = Cluster::start(&spec).await;
    let leader = cluster.leader().await;
    let follower = &cluster.members[(leader + 1) % 3].node;
    follower.wait_for("Store ActiveNodes [", TIMEOUT);
    let count_lists = |log: &str| log.matches("Current active nodes in cluster are: ").count();
    let before = count_lists(&cluster.members[leader].node.log());
    let poll = async || (count_lists(&cluster.members[leader].node.log()) >= before + 3).then_some(());
    cluster
        .wait_for_some("the leader's list, three times more", poll)
        .await;
    let logged = follower.log();
    let lists: Vec<_> = logged
        .lines()
        .filter_map(|line| line.split_once("Store ActiveNodes ").map(|(_, list)| list))
        .collect();
    assert!(lists.windows(2).all(|pair| pair[0] != pair[1]), "{lists:?}");
    assert!(lists.len() <= 3, "{lists:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn removed_member_halts_and_follows() {
    let cluster = Cluster::start(&ClusterSpec::with_members(4)).await;
    let oracle = oracle();
    cluster.orders(&cluster.all(), &oracle).await;
    let leader = cluster.leader().await;
    let gone = (leader + 1) % 4;
    cluster.remove(leader, gone).await;
    let node = &cluster.members[gone].node;
    let stopped = format!("Raft node stopped channel=fixture node={}", gone + 1);
    assert_line(node, "INFO [orderer.consensus.etcdraft]", &stopped);
    let follows = "Created and started a follower.Chain for channel fixture";
    assert_line(node, "INFO [orderer.common.multichannel]", follows);
    let log = node.log();
    assert!(log.find(&stopped) < log.find(follows), "{log}");
    no_errors(&cluster.members);
}

#[tokio::test(flavor = "multi_thread")]
async fn member_addressed_by_another_id_halts_and_follows() {
    let cluster = Cluster::start(&ClusterSpec::with_members(3)).await;
    let oracle = oracle();
    cluster.orders(&cluster.all(), &oracle).await;
    let message = raftpb::Message {
        r#type: MessageType::Heartbeat as i32,
        to: 5,
        from: 2,
        term: 1,
        ..raftpb::Message::default()
    };
    let connection = PeerConnection::open(&cluster, 0, &cluster.members[1].tls_files()).await;
    let mut call = connection.call().await;
    let sent = call.send(peer::consensus("fixture", &message)).await;
    sent.expect("the node should accept a member's messages");
    let node = &cluster.members[0].node;
    let text = "Received msg to 5, my ID is probably wrong due to out of date, cowardly halting channel=fixture node=1";
    assert_line(node, "WARN [orderer.consensus.etcdraft]", text);
    node.wait_for(
        "Created and started a follower.Chain for channel fixture",
        TIMEOUT,
    );
    cluster.assert_converged(&[1, 2], &oracle).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn client_rejecting_the_certificate_is_logged() {
    let cluster = Cluster::start(&ClusterSpec::with_members(1)).await;
    let other = Cluster::new(&ClusterSpec::with_members(1));
    let mut target = cluster.target(0);
    // The client trusts only a different CA.
    target.tls = Some(other.admin_tls_files().client());
    for _ in 0..100 {
        assert!(target.connect().await.is_err());
    }
    let line = line(&cluster.members[0].node, "tls: bad certificate");
    assert!(line.contains("WARN [core.comm]"), "{line}");
    assert!(line.contains("remoteaddress=127.0.0."), "{line}");
    let times = cluster.members[0]
        .node
        .log()
        .matches("tls: bad certificate")
        .count();
    assert!(times < 50, "logged {times} times");
}

#[tokio::test(flavor = "multi_thread")]
async fn unknown_channel_is_logged_with_channel_and_client() {
    let cluster = Cluster::start(&ClusterSpec::with_members(1)).await;
    let nowhere = protos::ChannelId::parse("nowhere").expect("a name");
    let envelope = || {
        cluster
            .signer_of(&nowhere)
            .transaction(Bytes::from_static(b"x"))
            .bytes
    };
    assert!(cluster.submit(0, envelope()).await.is_err());
    let node = &cluster.members[0].node;
    let first = line(node, "channel does not exist");
    assert!(first.contains("WARN [orderer.common.broadcast]"), "{first}");
    let (before, _) = first.split_once("channel does not exist").expect("the text");
    assert!(
        before.contains("'nowhere'") && before.contains("from 127.0.0."),
        "{first}"
    );
    for _ in 0..100 {
        assert!(cluster.submit(0, envelope()).await.is_err());
    }
    let times = node.log().matches("channel does not exist").count();
    assert!((2..90).contains(&times), "logged {times} times");
}

#[tokio::test(flavor = "multi_thread")]
async fn expired_client_is_logged_by_both_services() {
    let mut network = Network::new(&NetworkSpec {
        has_expired_org: true,
        ..NetworkSpec::default()
    });
    network.node.start();
    network.join().await;
    let expired = network.expired_signer();
    let envelope = expired.transaction(Bytes::from_static(b"x")).bytes;
    let connection = network.connect().await;
    let sent = sdk::broadcast::submit_all(
        &connection,
        sdk::broadcast::BroadcastOptions::default(),
        [envelope],
    );
    assert!(sent.await.is_err());
    let logged = line(&network.node, "broadcast client identity expired");
    assert!(logged.contains("WARN [orderer.common.broadcast]"), "{logged}");
    let seek = Seek::one(Position::Oldest);
    let mut blocks = DeliverStream::new(&connection, expired, seek, Resume::NEVER);
    assert!(blocks.next().await.is_err());
    let logged = line(&network.node, "deliver client identity expired ");
    assert!(logged.contains("WARN [common.deliver]"), "{logged}");
    let (_, ago) = logged.split_once("identity expired ").expect("the text");
    let (seconds, _) = ago
        .split_once("s before")
        .expect("the message should contain a duration");
    assert!(seconds.parse::<f64>().is_ok(), "{logged}");
}

/// A node from unrelated organisations joins with the channel's genesis block.
#[tokio::test(flavor = "multi_thread")]
async fn forbidden_block_pull_is_logged() {
    let cluster = Cluster::start(&ClusterSpec::with_members(1)).await;
    cluster.orders(&[0], &oracle()).await;
    let mut other_cluster = Cluster::new(&ClusterSpec::with_members(1));
    other_cluster.launch(&[0]);
    let joined = other_cluster
        .admin(0)
        .join(cluster.genesis().encode_to_vec().into())
        .await;
    joined.expect("the node's administrator should be able to join any channel");
    let node = &other_cluster.members[0].node;
    let source = &cluster.members[0].addresses().cluster;
    let text =
        format!("Received status:FORBIDDEN from {source}: forbidden pulling the channel channel=fixture");
    assert_line(node, "WARN [orderer.common.cluster.replication]", &text);
    no_errors(&other_cluster.members);
    let refused = line(
        &cluster.members[0].node,
        "is not authorized to read channel 'fixture'",
    );
    assert!(refused.contains("WARN [common.deliver]"), "{refused}");
    // Certificates must not be logged on every attempt.
    assert!(!cluster.members[0].node.log().contains("BEGIN CERTIFICATE"));
}
