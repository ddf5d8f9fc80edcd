//! `ordain console` and `ordain find` against three real nodes, one of which is killed. If `ORDAIN_OTHER` is set, the
//! test also covers Hyperledger Fabric's orderer (v2.5 or v3).

use std::path::PathBuf;

use bytes::Bytes;
use client::crypto::KeyType;
use serde_json::Value;
use tests::fixture::candidate::Program;
use tests::fixture::cluster::{Cluster, ClusterSpec};
use tests::fixture::command::ordain_command;
use tests::fixture::console::Page;

async fn start(program: &Program) -> Cluster {
    let mut spec = ClusterSpec::with_members(3).for_fabric();
    spec.key = KeyType::P256;
    let mut cluster = Cluster::new(&spec);
    for member in &mut cluster.members {
        member.node.set_program(program.path.clone());
    }
    let all = cluster.all();
    cluster.launch(&all);
    cluster.join(&all).await;
    cluster.leader().await;
    cluster
}

/// Orders a transaction, waits until the console finds it, and returns its ID.
async fn order_and_find(cluster: &Cluster, node: usize, page: &Page) -> String {
    let envelope = cluster.signer().transaction(Bytes::from_static(b"{\"car\":7}"));
    cluster
        .submit(node, envelope.bytes)
        .await
        .expect("the envelope should be ordered");
    let id = envelope.tx_id.to_string();
    let path = format!("/api/find?text={id}");
    let found = cluster.wait_for_some("the index has the transaction", async || page.get(&path).await);
    let found = found.await;
    let path = format!("/api/blocks/{}/envelopes/{}", found["block"], found["envelope"]);
    let shown = page.get(&path).await.expect("the envelope");
    assert_eq!(shown["payload"]["value"]["car"], 7, "{shown}");
    assert_eq!(shown["signature"]["ok"], true, "{shown}");
    id
}

#[tokio::test(flavor = "multi_thread")]
async fn console_shows_cluster_and_blocks_despite_leader_kill() {
    let other = Program::other();
    if other.is_none() {
        println!("skipping Fabric's orderer: ORDAIN_OTHER is not set");
    }
    for program in [Program::ours()].into_iter().chain(other) {
        let mut cluster = start(&program).await;
        let connection = cluster.connection_file_of("all", &cluster.all());
        let cache: PathBuf = connection.with_file_name("cache");
        let page = Page::open(&connection, &cache);
        let leader = cluster.leader().await;
        order_and_find(&cluster, leader, &page).await;

        cluster.members[leader].node.kill();
        let next = cluster.leader_other_than(leader).await;
        let id = order_and_find(&cluster, next, &page).await;
        let lost = cluster.members[leader].addresses().client.to_string();
        let shown = page.get("/api/cluster").await.expect("the cluster");
        let nodes = shown["nodes"].as_array().expect("nodes");
        assert!(
            nodes
                .iter()
                .all(|node| node["answers"] == (node["address"] != *lost)),
            "{shown}"
        );
        let findings = shown["findings"].as_array().expect("findings");
        assert!(
            findings.iter().any(|finding| finding["next"].is_string()),
            "{shown}"
        );

        let found = ordain_command(&connection, &["find", &id, "--json"])
            .arg("--cache")
            .arg(&cache)
            .output()
            .expect("ordain should run");
        let found: Value = serde_json::from_slice(&found.stdout).expect("JSON");
        assert!(found["block"].as_u64().is_some_and(|block| block > 0), "{found}");
    }
}
