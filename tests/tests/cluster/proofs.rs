//! `ordain proof` and `ordain verify`.

use std::fs;
use std::time::SystemTime;

use prost::Message as _;
use protos::envelope::Opened;
use protos::wire::common::{Envelope, HeaderType, Payload};
use serde_json::Value;
use tests::fixture::cluster::check::oracle;
use tests::fixture::cluster::{Cluster, ClusterSpec};
use tests::fixture::command::{assert_has, ended_with};

use crate::bft_fabric::start_as;
use crate::migration::{migrate, raft_cluster};
use crate::pruned::{archiving, start};

/// Commits a transaction and returns its id.
async fn commit(cluster: &Cluster, data: &'static str) -> String {
    let client = sdk::Client::open(cluster.connection_file_of("all", &cluster.all())).expect("a client");
    let receipt = client.submit(data).await.expect("a receipt");
    cluster.equal_heights(&cluster.all(), cluster.channel()).await;
    receipt.tx_id.to_string()
}

/// Runs `ordain proof`, which must exit with `status`, and returns its output.
fn prove(cluster: &Cluster, status: i32, nodes: &[usize], selection: &[&str]) -> String {
    let connection = cluster.connection_file_of("proof", nodes).display().to_string();
    let command = ["proof", "-o", "proof", "--cache", "cache", "-c", &connection];
    ended_with(status, &cluster.ordain(&[&command, selection].concat()))
}

/// Creates and verifies a proof.
pub(crate) fn proven(cluster: &Cluster, selection: &[&str]) -> Value {
    let printed = prove(cluster, 0, &cluster.all(), selection);
    fs::write(cluster.folder().join("genesis"), cluster.genesis_bytes()).expect("a file");
    let output = cluster.ordain(&["verify", "proof", "--genesis", "genesis", "--json"]);
    let proven: Value = serde_json::from_str(&ended_with(0, &output)).expect("JSON");
    assert_eq!(proven["discloses_block"], printed.contains("whole block"));
    proven
}

pub(crate) async fn proofs_survive_archiving_new_keys_and_migration() {
    let all = [0, 1, 2, 3];
    let mut cluster = start(archiving(raft_cluster()), &all).await;
    cluster.grow(0, 2, &oracle()).await;
    let id = commit(&cluster, "early").await;
    let first = proven(&cluster, &[&id]);
    assert_eq!(first["payload"], "early");
    assert_eq!(first["bft"], false);

    cluster.grow(0, 9, &oracle()).await;
    for node in all {
        cluster.until_pruned(node, 6).await;
    }
    migrate(&cluster, 1);
    let certificate = cluster.exchange_identity(3);
    let address = cluster.members[3].addresses().cluster.to_string();
    let identity = format!("OrdererMSP:{}", certificate.display());
    let tls = format!(
        "--tls-cert={}",
        cluster.members[3].tls_files().certificate.display()
    );
    cluster.configure(
        0,
        &[
            "replace-consenter",
            &address,
            &address,
            &tls,
            "--identity",
            &identity,
        ],
    );
    cluster.stop(&[3]);
    cluster.members[3].node.start();
    cluster.until_consenter(3).await;
    cluster.equal_heights(&all, cluster.channel()).await;
    // The new key must make one of the f + 1 signatures.
    cluster.stop(&[0, 1]);
    let later = proven(&cluster, &[&id]);
    for fact in ["block", "index", "tx_id", "signer", "payload"] {
        assert_eq!(later[fact], first[fact], "{fact}");
    }
    assert_eq!(later["bft"], true);
    assert_eq!(later["ordered_no_later_than"], first["ordered_no_later_than"]);
    assert_eq!(later["time_bft"], false);
    assert_eq!(later["discloses_block"], false);
    assert_has(&prove(&cluster, 1, &[2], &[&id]), "needs the signatures of 2");
}

pub(crate) async fn proof_comes_from_the_member_that_has_not_pruned() {
    let mut cluster = Cluster::new(&ClusterSpec::with_members(2).with_small_segments());
    cluster.set_ledger(0, "Retain", "4 blocks");
    let cluster = start(cluster, &[0, 1]).await;
    cluster.grow(0, 2, &oracle()).await;
    let early = commit(&cluster, "early").await;
    cluster.grow(0, 2, &oracle()).await;
    cluster.set_batch_count(0, 2).await;
    cluster.grow(0, 9, &oracle()).await;
    let late = commit(&cluster, "late").await;
    cluster.until_pruned(0, 12).await;
    prove(&cluster, 0, &[0], &[&late]);
    assert_has(&prove(&cluster, 4, &[0], &[&early]), "earlier blocks are pruned");
    assert_eq!(proven(&cluster, &[&early])["payload"], "early");
}

pub(crate) async fn shared_transaction_id_proves_its_first_use() {
    let cluster = Cluster::start(&ClusterSpec::with_members(1)).await;
    let sign = |data: &'static str| {
        cluster
            .signer()
            .sign(HeaderType::Message, data.into(), [7; 24], SystemTime::now())
    };
    let (first, second) = (sign("first\n\x1b[2J"), sign("the second use"));
    for envelope in [claiming_the_id(&cluster, &first.bytes), first.bytes, second.bytes] {
        cluster.submit(0, envelope).await.expect("a commit");
    }
    let id = first.tx_id.to_string();
    assert_eq!(proven(&cluster, &[&id])["block"], 2);
    let printed = ended_with(0, &cluster.ordain(&["verify", "proof", "--genesis", "genesis"]));
    assert_has(&printed, r"first\n\u{1b}[2J");
    let other = cluster.ordain(&["verify", "proof", "--genesis", &"0".repeat(64)]);
    assert_has(&ended_with(1, &other), "different genesis block");
    assert_eq!(
        proven(&cluster, &[&id, "--block=3", "--index=0"])["payload"],
        "the second use"
    );
    assert_has(
        &prove(&cluster, 1, &[0], &[&id, "--block=1", "--index=0"]),
        &format!("not {id}"),
    );
}

/// Returns an envelope of another member with the same nonce, and the same id in its header.
fn claiming_the_id(cluster: &Cluster, envelope: &bytes::Bytes) -> bytes::Bytes {
    let (opened, member) = (
        Opened::open(envelope.clone()).expect("an envelope"),
        cluster.orderer_admin(),
    );
    let mut header = opened.signature_header().expect("a header");
    header.creator = member.serialized().clone();
    let mut payload = Payload::decode(opened.payload).expect("a payload");
    payload.header.as_mut().expect("a header").signature_header = header.encode_to_vec().into();
    let payload = payload.encode_to_vec();
    let envelope = Envelope {
        signature: member.sign(&payload).into(),
        payload: payload.into(),
    };
    envelope.encode_to_vec().into()
}

pub(crate) async fn outage_among_other_orderers_discloses_no_block() {
    let mut cluster = start_as(raft_cluster(), &[0, 1, 2]).await;
    let id = commit(&cluster, "private").await;
    assert_eq!(proven(&cluster, &[&id])["discloses_block"], false);
    cluster.stop(&[3]);
    assert_has(
        &prove(&cluster, 1, &cluster.all(), &[&id]),
        "needs the signatures of 1",
    );
    assert_has(&prove(&cluster, 1, &[0, 1, 2], &[&id]), "--whole-block");
    assert_has(
        &prove(&cluster, 0, &[0, 1, 2], &[&id, "--whole-block"]),
        "whole block",
    );
}

pub(crate) async fn proofs_of_other_orderers_contain_the_whole_block() {
    for (spec, others, is_whole) in [
        (raft_cluster(), &[0, 1, 2, 3][..], true),
        (ClusterSpec::bft(4), &[0, 1, 2], true),
        (ClusterSpec::bft(4), &[0, 1], false),
    ] {
        let cluster = start_as(spec, others).await;
        let early = commit(&cluster, "early").await;
        cluster.set_batch_count(3, 2).await;
        assert_eq!(
            proven(&cluster, &[&early, "--whole-block"])["discloses_block"],
            is_whole
        );
        let late = commit(&cluster, "late").await;
        for (id, data) in [(early, "early"), (late, "late")] {
            let proven = proven(&cluster, &[&id, "--whole-block"]);
            assert_eq!(proven["payload"], data);
            assert_eq!(proven["discloses_block"], is_whole);
        }
    }
}
