//! BFT clusters of four members, one of which may be crashed, slow or Byzantine.

use std::process::Command;
use std::time::Duration;

use bytes::Bytes;
use protos::wire::smartbftprotos::message::Content;
use protos::wire::smartbftprotos::{
    Commit, HeartBeat, NewView, PrePrepare, Prepare, Proposal, Signature, SignedViewData,
    StateTransferResponse, ViewChange,
};
use tests::fixture::binaries;
use tests::fixture::cluster::byzantine::ByzantineStream;
use tests::fixture::cluster::check::oracle;
use tests::fixture::cluster::load::{Load, LoadSpec};
use tests::fixture::cluster::{Cluster, ClusterSpec};
use tests::fixture::command::ended_with;

const MEMBERS: usize = 4;
/// Number of acknowledgements that demonstrates progress.
const PROGRESS_ACKS: usize = 100;

pub(crate) async fn leader_killed_twenty_times_loses_no_committed_envelope() {
    let mut cluster = Cluster::start(&ClusterSpec::bft(MEMBERS)).await;
    let (all, oracle) = (cluster.all(), oracle());
    let load = Load::start(&cluster, &all, &oracle, LoadSpec::default());
    for _ in 0..20 {
        load.wait_for_progress(PROGRESS_ACKS).await;
        let leader = cluster.leader().await;
        cluster.members[leader].node.kill();
        load.wait_for_progress(PROGRESS_ACKS).await;
        assert_ne!(cluster.leader_other_than(leader).await, leader);
        cluster.members[leader].node.start();
        // With two members down there would be no quorum.
        cluster.until_consenter(leader).await;
        let height = cluster.highest_other_height(leader).await;
        cluster.until_height(leader, height).await;
    }
    load.wait_for_progress(PROGRESS_ACKS).await;
    load.stop().await;
    cluster.assert_converged(&all, &oracle).await;
}

pub(crate) async fn four_members_killed_together_recover() {
    let mut cluster = Cluster::start(&ClusterSpec::bft(MEMBERS)).await;
    let (all, oracle) = (cluster.all(), oracle());
    let load = Load::start(&cluster, &all, &oracle, LoadSpec::default());
    for _ in 0..3 {
        load.wait_for_progress(PROGRESS_ACKS).await;
        for node in &all {
            cluster.members[*node].node.kill();
        }
        cluster.launch(&all);
    }
    load.wait_for_progress(PROGRESS_ACKS).await;
    load.stop().await;
    cluster.assert_converged(&all, &oracle).await;
}

pub(crate) async fn paused_leader_is_replaced_and_follows_after_resuming() {
    let cluster = Cluster::start(&ClusterSpec::bft(MEMBERS)).await;
    let (all, oracle) = (cluster.all(), oracle());
    let leader = cluster.leader().await;
    let others: Vec<_> = all.iter().copied().filter(|node| *node != leader).collect();
    cluster.members[leader].node.pause();
    cluster.orders(&others, &oracle).await;
    cluster.members[leader].node.resume();
    cluster.assert_converged(&all, &oracle).await;
}

/// No timeout can replace the leader: the heartbeat timeout is too long, and no request is pending.
pub(crate) async fn leader_transfers_leadership_on_sigterm() {
    let spec = ClusterSpec {
        leader_silence: Duration::from_mins(10),
        ..ClusterSpec::bft(MEMBERS)
    };
    let mut cluster = Cluster::start(&spec).await;
    let (all, oracle) = (cluster.all(), oracle());
    cluster.orders(&all, &oracle).await;
    let leader = cluster.leader().await;
    cluster.stop(&[leader]);
    let next = cluster.leader_other_than(leader).await;
    cluster.orders(&[next], &oracle).await;
    cluster.members[leader].node.start();
    cluster.assert_converged(&all, &oracle).await;
}

/// Each member gets a new TLS certificate and a new enrolment key, which identifies it to the others.
pub(crate) async fn all_certificates_are_renewed_sequentially_under_load() {
    let mut cluster = Cluster::start(&ClusterSpec::bft(MEMBERS)).await;
    let (all, oracle) = (cluster.all(), oracle());
    let load = Load::start(&cluster, &all, &oracle, LoadSpec::default());
    for node in &all {
        load.wait_for_progress(PROGRESS_ACKS).await;
        let address = cluster.members[*node].addresses().cluster.to_string();
        let identity = format!("OrdererMSP:{}", cluster.exchange_identity(*node).display());
        let files = cluster.second_tls_files(*node);
        let certificate = files.certificate.display().to_string();
        let through = (node + 1) % MEMBERS;
        let change = [
            "replace-consenter",
            &address,
            &address,
            "--tls-cert",
            &certificate,
        ];
        cluster.configure(through, &[&change[..], &["--identity", &identity]].concat());
        cluster.members[*node].install(&files);
        cluster.stop(&[*node]);
        cluster.members[*node].node.start();
        cluster.until_consenter(*node).await;
        let height = cluster.highest_other_height(*node).await;
        cluster.until_height(*node, height).await;
    }
    load.wait_for_progress(PROGRESS_ACKS).await;
    load.stop().await;
    cluster.assert_converged(&all, &oracle).await;
}

/// The Byzantine member has valid keys, so all its messages pass authentication.
pub(crate) async fn forged_messages_from_one_member_do_not_stall_ordering() {
    let mut cluster = Cluster::start(&ClusterSpec::bft(MEMBERS)).await;
    let (honest, byzantine, oracle) = ([0, 1, 2], 3, oracle());
    cluster.orders(&cluster.all(), &oracle).await;
    cluster.members[byzantine].node.kill();
    let load = Load::start(&cluster, &honest, &oracle, LoadSpec::default());
    let mut streams = Vec::new();
    for node in honest {
        streams.push(ByzantineStream::open(&cluster, byzantine, node).await);
    }
    for round in 0..50 {
        for stream in &mut streams {
            for message in forged_messages(round) {
                assert!(
                    stream.send(message).await,
                    "a decodable message should not close the stream"
                );
            }
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    for (node, mut stream) in honest.into_iter().zip(streams) {
        while stream.send_bytes(Bytes::from_static(b"\xff\xff garbage")).await {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        // Reconnecting is allowed, but has no effect.
        let mut stream = ByzantineStream::open(&cluster, byzantine, node).await;
        stream.send_bytes(vec![7; 1 << 20].into()).await;
    }
    load.wait_for_progress(PROGRESS_ACKS).await;
    load.stop().await;
    cluster.members[byzantine].node.start();
    cluster.assert_converged(&cluster.all(), &oracle).await;
}

/// Builds forged messages from consenter 4, for view 0 and later views and for near and distant sequences.
fn forged_messages(round: u64) -> Vec<Content> {
    let (view, seq) = (round % 3, round);
    let proposal = Proposal {
        header: Bytes::from_static(b"no header"),
        payload: vec![0x30; 2000].into(),
        metadata: Bytes::from_static(b"\x10\x01"),
        verification_sequence: u64::MAX,
    };
    let signature = Signature {
        signer: 1 + round % 4,
        value: vec![1; 70].into(),
        msg: vec![0x30; 100].into(),
    };
    let digest = "0".repeat(64);
    let view_data = SignedViewData {
        raw_view_data: vec![8; 50].into(),
        signer: 1 + round % 4,
        signature: vec![1; 70].into(),
    };
    vec![
        Content::PrePrepare(PrePrepare {
            view,
            seq,
            proposal: Some(proposal),
            prev_commit_signatures: vec![signature.clone(); 3],
        }),
        Content::Prepare(Prepare {
            view,
            seq,
            digest: digest.clone(),
            assist: round.is_multiple_of(2),
        }),
        Content::Commit(Commit {
            view,
            seq,
            digest,
            signature: Some(signature),
            assist: round.is_multiple_of(2),
        }),
        Content::ViewChange(ViewChange {
            next_view: round % 5,
            reason: "because".to_owned(),
        }),
        Content::ViewData(view_data.clone()),
        Content::NewView(NewView {
            signed_view_data: vec![view_data; 4],
        }),
        Content::HeartBeat(HeartBeat { view: u64::MAX, seq }),
        Content::StateTransferResponse(StateTransferResponse {
            view_num: u64::MAX,
            sequence: u64::MAX,
        }),
    ]
}

/// Runs `orderer ledger` with a node's settings and returns its output.
pub(crate) fn ledger(cluster: &Cluster, node: usize, arguments: &[&str]) -> String {
    let output = Command::new(binaries::orderer())
        .arg("ledger")
        .args(arguments)
        .env("FABRIC_CFG_PATH", cluster.members[node].folder())
        .output()
        .expect("orderer should run");
    ended_with(0, &output);
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// Three members start from an imported long chain, and the fourth joins with the genesis block.
pub(crate) async fn a_bft_member_10_000_blocks_behind_catches_up() {
    const BLOCKS: usize = 10_000;
    let mut cluster = Cluster::new(&ClusterSpec::bft(MEMBERS));
    let (all, oracle) = (cluster.all(), oracle());
    let signer = cluster.signer();
    let envelopes: Vec<_> = (0..BLOCKS)
        .map(|_| signer.transaction(Bytes::from_static(b"one of many")).bytes)
        .collect();
    for envelope in &envelopes {
        oracle.sent(envelope);
        oracle.acknowledged(envelope);
    }
    let chain = cluster.bft_chain(&envelopes);
    let copy = cluster.folder().join("chain.blocks");
    std::fs::write(&copy, &chain.records).expect("a file");
    let hash = hex::encode(&chain.newest.hash()[..8]);
    let stopped_at = format!("{}@{}@{hash}", cluster.channel(), chain.newest.height());
    for node in [0, 1, 2] {
        let copy = copy.to_str().expect("text");
        ledger(&cluster, node, &["import", "--all-stopped-at", &stopped_at, copy]);
    }
    cluster.launch(&all);
    cluster.orders(&[0, 1, 2], &oracle).await;
    cluster.join(&[3]).await;
    cluster.until_height(3, BLOCKS as u64).await;
    // Verify that the node votes: with another member down, the quorum depends on it.
    let leader = cluster.leader().await;
    cluster.members[leader].node.kill();
    let rest: Vec<_> = all.iter().copied().filter(|node| *node != leader).collect();
    cluster.orders(&rest, &oracle).await;
    cluster.members[leader].node.start();
    let chain = cluster.assert_converged(&all, &oracle).await;
    assert!(chain.len() > BLOCKS);
}
