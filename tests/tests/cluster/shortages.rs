//! Nodes that run out of file descriptors or memory, and members whose address works late.

use std::net::SocketAddr;
use std::time::Duration;

use rustix::process::{Pid, Resource, Rlimit, getrlimit, prlimit};
use sdk::broadcast::{Acknowledge, BroadcastOptions, submit_all};
use tests::fixture::clients::commit;
use tests::fixture::cluster::check::{TIMEOUT, oracle};
use tests::fixture::cluster::load::{Load, LoadSpec};
use tests::fixture::cluster::member::Member;
use tests::fixture::cluster::relay::Relay;
use tests::fixture::cluster::{Cluster, ClusterSpec};
use tests::fixture::command::assert_has;

/// Each envelope fills a small segment, so each block needs a new file.
const LOAD: LoadSpec = LoadSpec {
    send_interval: Duration::from_millis(50),
    in_flight_max: 4,
    acknowledge: Acknowledge::Committed,
    data_bytes: 5000,
};

fn set_limit(member: &Member, resource: Resource, limit: u64) {
    let process = Pid::from_raw(member.node.id().cast_signed());
    let limit = Rlimit {
        current: Some(limit),
        ..getrlimit(resource)
    };
    prlimit(process, resource, limit).expect("the limit should be set");
}

async fn start(spec: ClusterSpec) -> Cluster {
    let mut cluster = Cluster::new(&spec.with_small_segments());
    cluster.launch(&cluster.all());
    cluster.join(&cluster.all()).await;
    cluster
}

async fn resumes_after_descriptor_shortage(spec: ClusterSpec) {
    let (cluster, oracle) = (start(spec).await, oracle());
    let connection = cluster.connect(0).await.expect("a connection");
    let load = Load::start(&cluster, &cluster.all(), &oracle, LOAD);
    load.wait_for_progress(10).await;
    if cluster.members.len() > 1 {
        let follower = &cluster.members[(cluster.leader().await + 1) % cluster.members.len()];
        set_limit(follower, Resource::Nofile, 3);
        follower
            .node
            .wait_for("blocks are waiting for file descriptors", TIMEOUT);
    }
    for member in &cluster.members {
        set_limit(member, Resource::Nofile, 3);
        member
            .node
            .wait_for("intake stops: this node is out of file descriptors", TIMEOUT);
    }
    let envelope = cluster.signer().transaction("refused".into()).bytes;
    let refusal = submit_all(&connection, BroadcastOptions::default(), [envelope]).await;
    assert_has(
        &refusal.expect_err("intake is paused").to_string(),
        "out of file descriptors",
    );
    for member in &cluster.members {
        set_limit(member, Resource::Nofile, 1024);
    }
    load.wait_for_progress(10).await;
    load.stop().await;
    cluster.assert_converged(&cluster.all(), &oracle).await;
    cluster.until_status(0, true).await;
}

pub(crate) async fn solo_resumes_after_descriptor_shortage() {
    resumes_after_descriptor_shortage(ClusterSpec::solo()).await;
}

pub(crate) async fn raft_resumes_after_descriptor_shortage() {
    resumes_after_descriptor_shortage(ClusterSpec::with_members(3)).await;
}

pub(crate) async fn bft_resumes_after_descriptor_shortage() {
    resumes_after_descriptor_shortage(ClusterSpec::bft(4)).await;
}

pub(crate) async fn channel_is_refused_before_descriptors_run_out() {
    let cluster = start(ClusterSpec::with_members(1)).await;
    set_limit(&cluster.members[0], Resource::Nofile, 100);
    let connection = cluster.connection_file(0).display().to_string();
    let create =
        |number: usize| cluster.ordain(&["channel", "create", &format!("c{number}"), "-c", &connection]);
    let mut outcomes = (0..50).map(|number| (number, create(number)));
    let (number, refusal) = outcomes
        .find(|(_, outcome)| !outcome.status.success())
        .expect("a channel should be refused");
    assert_has(
        &String::from_utf8_lossy(&refusal.stderr),
        "too few file descriptors",
    );
    assert!(number > 1, "only {number} channels were created");

    let load = Load::start(&cluster, &cluster.all(), &oracle(), LOAD);
    load.wait_for_progress(10).await;
    load.stop().await;
    set_limit(&cluster.members[0], Resource::Nofile, 1024);
    let repeated = create(number);
    assert!(repeated.status.success(), "{repeated:?}");
}

/// The other members restart during the leak, so they need new connections to the affected node.
async fn orders_despite_leaked_connections(spec: ClusterSpec) {
    let mut cluster = start(spec).await;
    let others = cluster.all().split_off(1);
    cluster.stop(&others);
    set_limit(&cluster.members[0], Resource::Nofile, 400);
    let mut leaked = Vec::new();
    while !cluster.members[0]
        .node
        .log()
        .contains("few file descriptors are left")
    {
        leaked.push(cluster.connect(0).await.expect("a connection"));
    }
    cluster.launch(&others);
    let committed = async || {
        let envelope = cluster
            .signer()
            .transaction(vec![7; LOAD.data_bytes].into())
            .bytes;
        commit(&leaked[0], [envelope]).await.ok()
    };
    for _ in 0..3 {
        cluster.wait_for_some("a committed envelope", &committed).await;
    }
    cluster.until_height(0, 4).await;
    assert!(!cluster.members[0].node.log().contains("intake stops"));
    drop(leaked);
    cluster.orders(&cluster.all(), &oracle()).await;
}

pub(crate) async fn solo_orders_despite_leaked_connections() {
    orders_despite_leaked_connections(ClusterSpec::solo()).await;
}

pub(crate) async fn raft_orders_despite_leaked_connections() {
    orders_despite_leaked_connections(ClusterSpec::with_members(3)).await;
}

pub(crate) async fn bft_orders_despite_leaked_connections() {
    orders_despite_leaked_connections(ClusterSpec::bft(4)).await;
}

/// All nodes die under load, first from a failed allocation, and then from the signal of the kernel's OOM killer.
async fn loses_nothing_when_memory_runs_out(mut spec: ClusterSpec) {
    // The limit applies only to new mappings, so the allocator must not map a gibibyte in advance.
    spec.variables
        .push(("MIMALLOC_DISALLOW_ARENA_ALLOC".to_owned(), "1".to_owned()));
    let (mut cluster, oracle) = (start(spec).await, oracle());
    let all = cluster.all();
    let load = Load::start(&cluster, &all, &oracle, LOAD);
    load.wait_for_progress(10).await;
    for node in cluster.all() {
        set_limit(&cluster.members[node], Resource::Core, 0);
        set_limit(&cluster.members[node], Resource::Data, 1);
        // A node refuses a large message that it cannot allocate, but each open connection needs more memory.
        let mut connections = Vec::new();
        while let Ok(connection) = cluster.connect(node).await {
            connections.push(connection);
        }
        assert!(!cluster.members[node].node.wait_for_end(TIMEOUT).success());
    }
    cluster.launch(&all);
    load.wait_for_progress(20).await;
    for member in &mut cluster.members {
        member.node.kill();
    }
    cluster.launch(&all);
    load.stop().await;
    cluster.orders(&all, &oracle).await;
    cluster.agree(&all, &oracle).await;
}

pub(crate) async fn solo_loses_nothing_when_memory_runs_out() {
    loses_nothing_when_memory_runs_out(ClusterSpec::solo()).await;
}

pub(crate) async fn raft_loses_nothing_when_memory_runs_out() {
    loses_nothing_when_memory_runs_out(ClusterSpec::with_members(3)).await;
}

pub(crate) async fn bft_loses_nothing_when_memory_runs_out() {
    loses_nothing_when_memory_runs_out(ClusterSpec::bft(4)).await;
}

pub(crate) async fn member_that_calls_before_its_address_works_is_reconnected() {
    let mut spec = ClusterSpec::with_members(3);
    for key in ["BASEDELAY", "MAXDELAY"] {
        spec.variables
            .push((format!("ORDERER_GENERAL_BACKOFF_{key}"), "1h".to_owned()));
    }
    let mut relays = spec.delay_links(Duration::ZERO).await;
    let mut cluster = start(spec).await;
    let late = (cluster.leader().await + 1) % 3;
    drop(relays.remove(late));
    cluster.stop(&[late]);
    // Outlasts the quick attempts that precede the configured backoff.
    tokio::time::sleep(Duration::from_secs(12)).await;
    cluster.launch(&[late]);
    tokio::time::sleep(Duration::from_secs(3)).await;
    let addresses = cluster.members[late].addresses();
    let [public, own]: [SocketAddr; 2] = [&addresses.cluster, &addresses.client]
        .map(|address| address.to_string().parse().expect("an address"));
    let _relay = Relay::start(public, own, Duration::ZERO).await;
    cluster.assert_converged(&cluster.all(), &oracle()).await;
}
