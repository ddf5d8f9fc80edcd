//! Ordering with a token that is slow, hangs or is temporarily unavailable.

use std::fs;
use std::time::Duration;

use bytes::Bytes;
use client::crypto::KeyType;
use client::genesis::{BatchSpec, ConsensusKind};
use sdk::{Client, ConnectionFile, Options};
use tests::fixture::clients::{read_chain, until};
use tests::fixture::cluster::check::{TIMEOUT, oracle};
use tests::fixture::cluster::load::{Load, LoadSpec};
use tests::fixture::cluster::{Cluster, ClusterSpec};
use tests::fixture::command::assert_has;
use tests::fixture::http::Caller;
use tests::fixture::metrics::Scrape;
use tests::fixture::network::{Network, NetworkSpec};

use crate::softhsm::{PIN, SoftHsm};

const FAILS: &str = "signing is suspended until the HSM recovers";
const IS_BACK: &str = "the HSM has recovered: token";
const CKR_PIN_INCORRECT: u64 = 0xa0;
const CKR_SESSION_COUNT: u64 = 0xb1;

/// Starts a cluster whose members keep their keys in these tokens.
async fn start(spec: ClusterSpec, tokens: &[SoftHsm]) -> Cluster {
    let mut cluster = Cluster::new(&ClusterSpec {
        key: KeyType::P256,
        settings: "Metrics:\n  Provider: prometheus\n".to_owned(),
        ..spec
    });
    for (node, hsm) in tokens.iter().enumerate() {
        hsm.take_key(&cluster.node_msp(node));
        hsm.configure(&mut cluster.members[node].node);
    }
    cluster.launch(&cluster.all());
    cluster.join(&cluster.all()).await;
    if cluster.spec().consensus != ConsensusKind::Solo {
        cluster.leader().await;
    }
    cluster
}

async fn get(cluster: &Cluster, node: usize, path: &str) -> (u16, String) {
    let tls = cluster.admin_tls_files();
    let shows = Some((tls.certificate.as_path(), tls.key.as_path()));
    let caller = Caller::tls(&cluster.members[node].addresses().operations, &tls.ca, shows);
    caller.get(path).await.unwrap()
}

async fn metric(cluster: &Cluster, node: usize, name: &str) -> f64 {
    Scrape::parse(&get(cluster, node, "/metrics").await.1).value(name)
}

async fn until_logged(cluster: &Cluster, node: usize, text: &str) {
    until(text, TIMEOUT, || cluster.members[node].node.log().contains(text)).await;
}

/// Removes the leader's token while all nodes are under load. The others must keep ordering, and the old leader must
/// catch up.
async fn leader_loses_its_token(spec: ClusterSpec) -> Cluster {
    let tokens: Vec<_> = (0..spec.members).map(|_| SoftHsm::new()).collect();
    let cluster = start(spec, &tokens).await;
    let (all, oracle) = (cluster.all(), oracle());
    let gentle = LoadSpec {
        send_interval: Duration::from_millis(20),
        ..LoadSpec::default()
    };
    let load = Load::start(&cluster, &all, &oracle, gentle);
    load.wait_for_progress(20).await;
    let leader = cluster.leader().await;
    tokens[leader].unplug();
    until_logged(&cluster, leader, FAILS).await;

    let (status, body) = get(&cluster, leader, "/readyz?verbose").await;
    assert_eq!(status, 503, "{body}");
    assert_has(&body, "hsm_failing");
    assert_has(&body, "ForOrdain");
    assert!(metric(&cluster, leader, "ordain_hsm_failing").await > 0.0);
    let envelope = cluster.signer().transaction(Bytes::from_static(b"refused")).bytes;
    let refusal = cluster.submit(leader, envelope).await.unwrap_err().unavailable();
    assert_has(&refusal, "intake is paused: HSM signing failed");
    cluster.leader_other_than(leader).await;
    load.wait_for_progress(50).await;

    tokens[leader].plug_in();
    until_logged(&cluster, leader, IS_BACK).await;
    load.stop().await;
    cluster.assert_converged(&all, &oracle).await;
    let is_ready = async || (get(&cluster, leader, "/readyz").await.0 == 200).then_some(());
    cluster.wait_for_some("readiness", is_ready).await;
    assert!(!cluster.members[leader].node.log().contains(PIN));
    cluster
}

#[tokio::test(flavor = "multi_thread")]
async fn raft_leader_without_token_steps_down_without_loss() {
    let mut cluster = leader_loses_its_token(ClusterSpec::with_members(3)).await;
    cluster.stop(&cluster.all());
}

#[tokio::test(flavor = "multi_thread")]
async fn bft_leader_without_token_is_replaced_and_catches_up() {
    let tolerant = ClusterSpec {
        leader_silence: Duration::from_secs(3),
        ..ClusterSpec::bft(4)
    };
    let mut cluster = leader_loses_its_token(tolerant).await;
    cluster.stop(&cluster.all());
}

/// Uses an Ed25519 key, which the other tests do not cover.
#[tokio::test(flavor = "multi_thread")]
async fn solo_node_keeps_accepted_envelopes_until_token_returns() {
    let (hsm, mut network) = (SoftHsm::new(), Network::new(&NetworkSpec::default()));
    hsm.take_key(&network.node_folders()[0]);
    hsm.configure(&mut network.node);
    network.node.start();
    network.join().await;
    let file = ConnectionFile::read(&network.connection_file()).unwrap();
    let client = Client::new(&file, Options::default()).unwrap();
    client.submit("before").await.unwrap();

    hsm.unplug();
    client.send("meanwhile").await.unwrap();
    until(FAILS, TIMEOUT, || network.node.log().contains(FAILS)).await;
    assert_eq!(read_chain(&network).await.len(), 2);
    hsm.plug_in();
    let mut blocks = client.blocks(2).await.unwrap();
    tokio::time::timeout(TIMEOUT, blocks.next())
        .await
        .unwrap()
        .unwrap();
    let chain = read_chain(&network).await;
    assert!(chain[2].bytes().windows(9).any(|bytes| bytes == b"meanwhile"));
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_token_signs_blocks_once_and_concurrently() {
    let tokens = [SoftHsm::behind_proxy(20)];
    let batch = BatchSpec {
        max_message_count: 1,
        ..BatchSpec::default()
    };
    let cluster = start(
        ClusterSpec {
            batch,
            ..ClusterSpec::with_members(1)
        },
        &tokens,
    )
    .await;
    let oracle = oracle();
    cluster.orders(&[0], &oracle).await;
    let (signed_before, height_before) = (
        tokens[0].calls("sign").len(),
        cluster.info(0).await.unwrap().height,
    );
    let flood = LoadSpec {
        send_interval: Duration::ZERO,
        ..LoadSpec::default()
    };
    let load = Load::start(&cluster, &[0], &oracle, flood);
    load.wait_for_progress(300).await;
    let at_a_time = || tokens[0].calls("sign").into_iter().max().unwrap();
    until("eight signatures at a time", TIMEOUT, || at_a_time() >= 8).await;
    load.stop().await;
    let height = cluster.assert_converged(&[0], &oracle).await.len() as u64;
    assert!(at_a_time() <= 16, "{} sessions", at_a_time());
    let signed = tokens[0].calls("sign").len();
    assert_eq!((signed - signed_before) as u64, height - height_before);
    let count = metric(&cluster, 0, "ordain_hsm_sign_duration_count").await;
    assert_eq!(count.to_string(), signed.to_string());
    assert!(metric(&cluster, 0, "ordain_hsm_sign_duration_sum").await >= count * 0.02);
}

#[tokio::test(flavor = "multi_thread")]
async fn hanging_token_fails_until_it_responds_again() {
    let tokens = [SoftHsm::behind_proxy(0)];
    let (cluster, oracle) = (start(ClusterSpec::with_members(1), &tokens).await, oracle());
    let load = Load::start(&cluster, &[0], &oracle, LoadSpec::default());
    load.wait_for_progress(10).await;
    fs::write(tokens[0].path("hang"), "").unwrap();
    until_logged(&cluster, 0, FAILS).await;
    assert_has(
        &get(&cluster, 0, "/readyz?verbose").await.1,
        "did not respond within 10s",
    );
    fs::remove_file(tokens[0].path("hang")).unwrap();
    until_logged(&cluster, 0, IS_BACK).await;
    load.stop().await;
    cluster.assert_converged(&[0], &oracle).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn newly_rejected_pin_is_tried_only_once() {
    let tokens = [SoftHsm::behind_proxy(0)];
    let (cluster, oracle) = (start(ClusterSpec::with_members(1), &tokens).await, oracle());
    let hsm = &tokens[0];
    let _load = Load::start(&cluster, &[0], &oracle, LoadSpec::default());
    hsm.unplug();
    hsm.make_token("another");
    until_logged(&cluster, 0, "rejected the PIN").await;
    let tries = hsm.calls("initialize").len();
    until("more tries", TIMEOUT, || {
        hsm.calls("initialize").len() > tries + 2
    })
    .await;
    let logins = hsm.calls("login").into_iter();
    assert_eq!(logins.filter(|result| *result == CKR_PIN_INCORRECT).count(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn one_free_session_is_enough_to_keep_signing() {
    let tokens = [SoftHsm::behind_proxy(20)];
    fs::write(tokens[0].path("sessions"), "1").unwrap();
    let mut spec = ClusterSpec::with_members(1);
    spec.batch.max_message_count = 1;
    let (cluster, oracle) = (start(spec, &tokens).await, oracle());
    let load = Load::start(&cluster, &[0], &oracle, LoadSpec::default());
    until("a refused session", TIMEOUT, || {
        tokens[0].calls("open").contains(&CKR_SESSION_COUNT)
    })
    .await;
    load.wait_for_progress(20).await;
    load.stop().await;
    cluster.assert_converged(&[0], &oracle).await;
    assert!(!cluster.members[0].node.log().contains(FAILS));
}

#[tokio::test(flavor = "multi_thread")]
async fn every_consensus_type_resumes_once_sessions_are_free() {
    for spec in [
        ClusterSpec::solo(),
        ClusterSpec::with_members(3),
        ClusterSpec::bft(4),
    ] {
        let tokens: Vec<_> = (0..spec.members).map(|_| SoftHsm::behind_proxy(0)).collect();
        let (cluster, oracle) = (start(spec, &tokens).await, oracle());
        let load = Load::start(&cluster, &cluster.all(), &oracle, LoadSpec::default());
        load.wait_for_progress(10).await;
        fs::write(tokens[0].path("sessions"), "0").unwrap();
        until_logged(&cluster, 0, FAILS).await;
        assert_has(
            &get(&cluster, 0, "/readyz?verbose").await.1,
            "has no free session",
        );
        fs::remove_file(tokens[0].path("sessions")).unwrap();
        until_logged(&cluster, 0, IS_BACK).await;
        load.stop().await;
        cluster.assert_converged(&cluster.all(), &oracle).await;
    }
}
