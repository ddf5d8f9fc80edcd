//! Checks the order and fields of the log messages in `docs/spec/dropin.md` §2.

use tests::fixture::cluster::check::{TIMEOUT, oracle};
use tests::fixture::cluster::{Cluster, ClusterSpec};

/// Reads a running node's log sequentially, as tools do: each search starts after the previous match.
struct Reader {
    node: usize,
    read: usize,
}

impl Reader {
    fn for_node(node: usize) -> Self {
        Self { node, read: 0 }
    }

    /// Waits for the next line that contains `text`, and returns the line starting at the match.
    async fn next(&mut self, cluster: &Cluster, text: &str) -> String {
        let what = format!("{text:?} in the log of node {}", self.node);
        let (read, node) = (self.read, self.node);
        let poll = async || {
            let log = cluster.members[node].node.log();
            let offset = read + log.get(read..)?.find(text)?;
            let line = log[offset..].lines().next()?.to_owned();
            Some((offset + text.len(), line))
        };
        let (read, line) = cluster.wait_for_some(&what, poll).await;
        self.read = read;
        line
    }

    /// Like `next`, but waits for a list of three nodes. Two nodes may elect a leader and log a list before the third
    /// joins.
    async fn next_of_three(&mut self, cluster: &Cluster, text: &str) -> String {
        loop {
            let line = self.next(cluster, text).await;
            let (_, rest) = line.split_once('[').expect("a list");
            let (ids, _) = rest.split_once(']').expect("the end of the list");
            if ids.split(' ').count() >= 3 {
                return line;
            }
        }
    }
}

fn debugging(members: usize) -> ClusterSpec {
    let mut spec = ClusterSpec::with_members(members);
    let logging = "orderer.consensus.etcdraft=debug:info";
    spec.variables = vec![("FABRIC_LOGGING_SPEC".to_owned(), logging.to_owned())];
    spec
}

pub(crate) async fn leaders_and_active_nodes_are_logged_in_order() {
    let cluster = Cluster::start(&debugging(3).with_stable_leader()).await;
    let leader = cluster.leader().await;
    let id = leader + 1;
    for node in cluster.all() {
        let mut log = Reader::for_node(node);
        log.next(
            &cluster,
            "Registrar initializing without a system channel, number of application channels: 0",
        )
        .await;
        log.next(&cluster, "Beginning to serve requests").await;
        let fields = format!(" channel=fixture node={}", node + 1);
        let changed = format!("Raft leader changed: 0 -> {id}");
        assert_eq!(log.next(&cluster, &changed).await, format!("{changed}{fields}"));
        if node == leader {
            let line = log
                .next(&cluster, "Start accepting requests as Raft leader")
                .await;
            assert_eq!(
                line,
                format!("Start accepting requests as Raft leader at block [0]{fields}")
            );
            let others: Vec<String> = (1..=3)
                .filter(|other| *other != id)
                .map(|other| other.to_string())
                .collect();
            let line = log
                .next_of_three(&cluster, "Current active nodes in cluster are: ")
                .await;
            let lists = [
                format!("[{id} {} {}]", others[0], others[1]),
                format!("[{id} {} {}]", others[1], others[0]),
            ];
            let found = line
                .strip_prefix("Current active nodes in cluster are: ")
                .unwrap_or_default();
            assert!(
                lists.iter().any(|list| found == format!("{list}{fields}")),
                "{line}"
            );
        } else {
            let line = log.next_of_three(&cluster, "Store ActiveNodes [").await;
            assert!(line.ends_with(&format!("]{fields}")), "{line}");
            for member in 1..=3 {
                assert!(line.contains(&member.to_string()), "{line}");
            }
        }
    }
    for node in cluster.all() {
        let log = cluster.members[node].node.log();
        assert!(!log.contains("ERRO"), "{log}");
    }
    cluster.assert_converged(&cluster.all(), &oracle()).await;
}

pub(crate) async fn leaders_are_logged_again_after_restart() {
    let mut cluster = Cluster::start(&ClusterSpec::with_members(3).with_stable_leader()).await;
    let oracle = oracle();
    cluster.orders(&cluster.all(), &oracle).await;
    let leader = cluster.leader().await;
    let follower = (leader + 1) % 3;
    cluster.members[follower].node.kill();
    cluster.members[follower].node.start();
    let mut log = Reader::for_node(follower);
    log.next(&cluster, "Beginning to serve requests").await;
    let fields = format!(" channel=fixture node={}", follower + 1);
    let changed = format!("Raft leader changed: 0 -> {}{fields}", leader + 1);
    assert_eq!(log.next(&cluster, &changed).await, changed);
    log.next(&cluster, "Store ActiveNodes [").await;
    cluster.members[leader].node.kill();
    // The reported leader changes first to no leader, and then to the successor.
    let lost = format!("Raft leader changed: {} -> ", leader + 1);
    log.next(&cluster, &lost).await;
    let next = cluster.leader_other_than(leader).await;
    let mut log = Reader::for_node(next);
    log.next(
        &cluster,
        &format!("-> {} channel=fixture node={}", next + 1, next + 1),
    )
    .await;
    log.next(&cluster, "Start accepting requests as Raft leader at block [")
        .await;
    cluster.assert_converged(&[follower, next], &oracle).await;
}

/// The SHA-256 hash of the name determines the leader. The examples are from `docs/spec/dropin.md` §5.
pub(crate) async fn channel_name_determines_the_first_leader() {
    let mut spec = ClusterSpec::with_members(3).named("testchannel");
    // Prevent other members from campaigning while the designated one waits for its disk.
    spec.options.election_tick = 50;
    let cluster = Cluster::start(&spec).await;
    for node in cluster.all() {
        let mut log = Reader::for_node(node);
        let line = log.next(&cluster, "Raft leader changed: ").await;
        let expected = format!(
            "Raft leader changed: 0 -> 2 channel=testchannel node={}",
            node + 1
        );
        assert_eq!(line, expected);
    }
    cluster.assert_converged(&cluster.all(), &oracle()).await;
}

pub(crate) async fn sole_member_leads_immediately_and_logs_it() {
    let mut cluster = Cluster::start(&ClusterSpec::with_members(1)).await;
    let oracle = oracle();
    for _ in 0..2 {
        let mut log = Reader::for_node(0);
        // Readers only move forward, so startup must be logged before the first leader.
        log.next(&cluster, "Registrar initializing without a system channel")
            .await;
        log.next(&cluster, "Beginning to serve requests").await;
        let changed = "Raft leader changed: 0 -> 1 channel=fixture node=1";
        assert_eq!(log.next(&cluster, changed).await, changed);
        log.next(&cluster, "Start accepting requests as Raft leader at block [")
            .await;
        cluster.orders(&[0], &oracle).await;
        cluster.members[0].node.kill();
        cluster.members[0].node.start();
    }
    cluster.assert_converged(&[0], &oracle).await;
}

pub(crate) async fn overridden_tick_interval_is_logged() {
    let mut spec = ClusterSpec::with_members(1);
    "  TickIntervalOverride: 642ms\n".clone_into(&mut spec.consensus_settings);
    let cluster = Cluster::start(&spec).await;
    let text = "TickIntervalOverride is set, overriding channel configuration tick interval to 642ms";
    cluster.members[0].node.wait_for(text, TIMEOUT);
    cluster.assert_converged(&[0], &oracle()).await;
}

pub(crate) async fn leader_logs_loss_of_quorum() {
    let mut cluster = Cluster::start(&ClusterSpec::with_members(2)).await;
    let leader = cluster.leader().await;
    let mut log = Reader::for_node(leader);
    log.next(&cluster, "Start accepting requests as Raft leader")
        .await;
    cluster.members[1 - leader].node.kill();
    let (id, fields) = (leader + 1, format!(" channel=fixture node={}", leader + 1));
    let lost = format!("{id} stepped down to follower since quorum is not active");
    log.next(&cluster, &lost).await;
    log.next(
        &cluster,
        &format!("No leader is present, cluster size is 2{fields}"),
    )
    .await;
    cluster.members[1 - leader].node.start();
    let oracle = oracle();
    cluster.assert_converged(&[0, 1], &oracle).await;
}

pub(crate) async fn evicted_node_logs_how_it_detected_eviction() {
    let mut cluster = Cluster::start(&ClusterSpec::with_members(4)).await;
    let oracle = oracle();
    cluster.orders(&cluster.all(), &oracle).await;
    cluster.members[3].node.kill();
    cluster.remove(0, 3).await;
    cluster.members[3].node.start();
    let mut log = Reader::for_node(3);
    let fields = " channel=fixture node=4";
    let line = log
        .next(&cluster, "Suspecting our own eviction from the channel for ")
        .await;
    assert!(line.ends_with(fields), "{line}");
    let line = log
        .next(&cluster, "Detected our own eviction from the channel in block [")
        .await;
    assert!(line.contains("] channel=fixture"), "{line}");
    log.next(&cluster, "Periodic check is stopping. channel=fixture")
        .await;
    log.next(
        &cluster,
        "Pulled all blocks up to eviction block. channel=fixture",
    )
    .await;
    log.next(&cluster, "Raft node stopped channel=fixture").await;
    log.next(
        &cluster,
        "Created and started a follower.Chain for channel fixture",
    )
    .await;
    let refused = "certificate extracted from TLS connection isn't authorized";
    let reported = async || {
        let mut others = cluster.members[..3].iter();
        others
            .any(|member| member.node.log().contains(refused))
            .then_some(())
    };
    cluster
        .wait_for_some("the others refuse the removed node", reported)
        .await;
    cluster.assert_converged(&[0, 1, 2], &oracle).await;
}
