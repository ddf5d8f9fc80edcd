//! Raft members whose signing identity the channel refuses (`docs/operating/recover.md`, "A refused identity").

use client::config_edit::policy::set_policy;
use configtx::policy_rule::parse_policy;
use protos::status::IDENTITY_REFUSED;
use tests::fixture::cluster::check::{TIMEOUT, oracle};
use tests::fixture::cluster::{Cluster, ClusterSpec};

const MSP_ID: &str = "ORDERER_GENERAL_LOCALMSPID";
const MSP_DIR: &str = "ORDERER_GENERAL_LOCALMSPDIR";
const SIGN_WHEN_REFUSED: &str = "ORDERER_GENERAL_AUTHENTICATION_SIGNWHENREFUSED";
const VALIDATION: &str = "/Channel/Orderer/BlockValidation";

fn restart(cluster: &mut Cluster, node: usize, variables: &[(&str, &str)]) {
    cluster.stop(&[node]);
    for (name, value) in variables {
        cluster.members[node].node.set_variable(name, value);
    }
    cluster.launch(&[node]);
}

async fn set_rule(cluster: &Cluster, through: usize, path: &str, rule: &str) {
    let policy = parse_policy("Signature", rule).expect("a valid rule");
    cluster
        .change(through, |config| set_policy(config, path, policy.clone()))
        .await;
}

async fn assert_refused(cluster: &Cluster, node: usize) {
    cluster.members[node].node.wait_for("so it signs none", TIMEOUT);
    cluster
        .until_info(node, "the refusal", |info| info.reason.is_some())
        .await;
    let status = cluster.until_status(node, false).await;
    assert!(status.contains("identity_refused"), "{status}");
    let refused = cluster
        .submit(node, cluster.signer().transaction("x".into()).bytes)
        .await;
    assert!(
        refused
            .expect_err("intake is closed")
            .unavailable()
            .contains(IDENTITY_REFUSED)
    );
}

pub(crate) async fn refused_member_votes_but_writes_no_block() {
    let (oracle, mut cluster) = (oracle(), Cluster::start(&ClusterSpec::with_members(3)).await);
    let before = cluster.assert_converged(&cluster.all(), &oracle).await.len();
    restart(&mut cluster, 0, &[(MSP_ID, "OtherMSP")]);
    cluster.stop(&[2]);
    cluster.orders(&[1, 1], &oracle).await;
    assert_refused(&cluster, 0).await;
    assert_eq!(cluster.info(0).await.expect("the channel").height, before as u64);
    cluster.launch(&[2]);
    restart(&mut cluster, 0, &[(MSP_ID, "OrdererMSP")]);
    cluster.assert_converged(&cluster.all(), &oracle).await;
}

pub(crate) async fn one_accepted_identity_repairs_channel_that_refuses_all() {
    let (oracle, mut cluster) = (oracle(), Cluster::start(&ClusterSpec::with_members(3)).await);
    cluster.orders(&cluster.all(), &oracle).await;
    let writers = "/Channel/Orderer/OrdererMSP/Writers";
    set_rule(&cluster, 0, writers, "OR('OrdererMSP.admin')").await;
    for node in cluster.all() {
        assert_refused(&cluster, node).await;
    }
    let [admin, own] = [cluster.admin_msp(), cluster.node_msp(2)].map(|folder| folder.display().to_string());
    restart(&mut cluster, 2, &[(MSP_DIR, &admin)]);
    cluster.orders(&[2], &oracle).await;
    cluster.configure(2, &["set-policy", writers, "OR('OrdererMSP.member')"]);
    cluster.until_status(0, true).await;
    restart(&mut cluster, 2, &[(MSP_DIR, &own)]);
    cluster.assert_converged(&cluster.all(), &oracle).await;
}

pub(crate) async fn override_repairs_policy_that_no_signer_satisfies() {
    let (oracle, mut cluster) = (oracle(), Cluster::start(&ClusterSpec::with_members(1)).await);
    set_rule(
        &cluster,
        0,
        VALIDATION,
        "AND('OrdererMSP.member', 'ClientMSP.member')",
    )
    .await;
    assert_refused(&cluster, 0).await;
    restart(&mut cluster, 0, &[(SIGN_WHEN_REFUSED, "true")]);
    set_rule(&cluster, 0, VALIDATION, "OR('OrdererMSP.member')").await;
    restart(&mut cluster, 0, &[(SIGN_WHEN_REFUSED, "false")]);
    cluster.orders(&[0], &oracle).await;
    let is_reported = |reason: &String| reason.starts_with("block 2 is invalid on this node");
    cluster
        .until_info(0, "the invalid block", |info| {
            info.reason.as_ref().is_some_and(is_reported)
        })
        .await;
}

pub(crate) async fn scan_replaces_blocks_signed_with_refused_identity() {
    let (oracle, mut cluster) = (oracle(), Cluster::start(&ClusterSpec::with_members(3)).await);
    cluster.orders(&cluster.all(), &oracle).await;
    restart(
        &mut cluster,
        0,
        &[(MSP_ID, "OtherMSP"), (SIGN_WHEN_REFUSED, "true")],
    );
    cluster.orders(&[1], &oracle).await;
    cluster.set_batch_count(1, 7).await;
    cluster.orders(&[1], &oracle).await;
    cluster.equal_heights(&cluster.all(), cluster.channel()).await;
    restart(
        &mut cluster,
        0,
        &[(MSP_ID, "OrdererMSP"), (SIGN_WHEN_REFUSED, "false")],
    );
    cluster.members[0]
        .node
        .wait_for("repaired: invalid signatures on block", TIMEOUT);
    cluster.assert_converged(&cluster.all(), &oracle).await;
    cluster
        .until_info(0, "nothing to report", |info| info.reason.is_none())
        .await;
}
