//! Members that run, but cannot acknowledge the next entry.

use std::process::Command;

use bytes::Bytes;
use node_api::participation::ChannelInfo;
use protos::status::ACTIVE_OUT_OF;
use sdk::broadcast::Acknowledge;
use tests::fixture::cluster::check::{SubmitError, oracle};
use tests::fixture::cluster::{Cluster, ClusterSpec};

/// The other nodes refuse requests for blocks whose timestamp is off by more than 15 minutes.
const CLOCK_ERROR_SECONDS: i64 = 20 * 60;
const CLOCK_SOURCE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/chaos/clock.c");

/// Takes effect at the node's next start.
fn advance_clock(cluster: &mut Cluster, node: usize) {
    let [library, shift] = ["clock.so", "shift"].map(|name| cluster.folder().join(name));
    let built = Command::new("cc")
        .args(["-shared", "-fPIC", CLOCK_SOURCE, "-ldl", "-o"])
        .arg(&library)
        .status();
    assert!(built.expect("a C compiler").success());
    std::fs::write(&shift, CLOCK_ERROR_SECONDS.to_ne_bytes()).expect("the clock file should be written");
    let node = &mut cluster.members[node].node;
    node.set_variable("LD_PRELOAD", &library.to_string_lossy());
    node.set_variable("ORDAIN_CLOCK_FILE", &shift.to_string_lossy());
}

fn active_count(info: &ChannelInfo) -> usize {
    info.consensus
        .as_ref()
        .map_or(0, |consensus| consensus.active.len())
}

/// Starts a cluster whose last member has missed blocks and cannot fetch them. Returns the leader.
async fn start_with_fetching_member(mut spec: ClusterSpec) -> (Cluster, usize) {
    spec.options.snapshot_interval_size = 1 << 20;
    let (mut cluster, oracle) = (Cluster::start(&spec).await, oracle());
    let fetching = spec.members - 1;
    cluster.orders(&cluster.all(), &oracle).await;
    cluster.stop(&[fetching]);
    let leader = cluster.leader_other_than(fetching).await;
    let lacks_one = |info: &ChannelInfo| active_count(info) == fetching;
    cluster.until_info(leader, "an inactive member", lacks_one).await;
    cluster.grow_by(leader, 20, 1 << 18, &oracle).await;
    advance_clock(&mut cluster, fetching);
    cluster.launch(&[fetching]);
    let is_fetching = |info: &ChannelInfo| {
        let trouble = info
            .consensus
            .as_ref()
            .and_then(|consensus| consensus.trouble.as_ref());
        trouble.is_some_and(|trouble| trouble.starts_with("fetching"))
    };
    cluster.until_info(fetching, "a fetch", is_fetching).await;
    (cluster, leader)
}

/// A Raft member refuses envelopes, because no other member would hold them.
async fn assert_inactive(cluster: &Cluster, fetching: usize) {
    for node in cluster.all().into_iter().rev() {
        let lacks_one = |info: &ChannelInfo| active_count(info) == fetching;
        cluster.until_info(node, "an inactive member", lacks_one).await;
    }
    let envelope = cluster.signer().transaction(Bytes::from_static(b"x")).bytes;
    let response = cluster.submit_at(fetching, Acknowledge::Accepted, envelope).await;
    if cluster.spec().consensus == client::genesis::ConsensusKind::Bft {
        assert_eq!(response, Ok(()));
    } else {
        let text = response.expect_err("a refusal").unavailable();
        assert!(
            text.contains("fetching blocks") && !text.contains("outcome unknown"),
            "{text}"
        );
    }
}

pub(crate) async fn raft_member_that_cannot_fetch_does_not_count_for_a_removal() {
    let (cluster, leader) =
        start_with_fetching_member(ClusterSpec::with_members(3).with_stable_leader()).await;
    assert_inactive(&cluster, 2).await;
    let removal = cluster.removal(leader, 1 - leader).await;
    let response = cluster.submit(leader, removal).await;
    let is_refused = matches!(&response, Err(SubmitError::Refused(_, text)) if text.contains(ACTIVE_OUT_OF));
    assert!(is_refused, "{response:?}");
    cluster.orders(&[leader], &oracle()).await;
}

pub(crate) async fn bft_member_that_cannot_fetch_is_not_active() {
    let (cluster, _) = start_with_fetching_member(ClusterSpec::bft(4)).await;
    assert_inactive(&cluster, 3).await;
}
