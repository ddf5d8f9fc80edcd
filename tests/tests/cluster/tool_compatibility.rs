//! Cluster behaviour that tools rely on (`docs/spec/dropin.md` §3, §5) and that no other case covers.

use std::fs;
use std::time::SystemTime;

use bytes::Bytes;
use client::config_edit::consenter::{TlsCertificates, add_consenter};
use client::config_edit::organisation::{Part, add_organisation};
use client::crypto::{self, KeyType, OrgKind, OrgPaths, OrgSpec};
use client::genesis::{GenesisOrg, organisation_group};
use node_api::participation::ChannelInfo;
use sdk::participation::{AdminError, BlockChoice};
use tests::fixture::cluster::check::{TIMEOUT, oracle};
use tests::fixture::cluster::member::TlsFiles;
use tests::fixture::cluster::{Cluster, ClusterSpec};

const SECOND_DOMAIN: &str = "second.example";
const SECOND_MSP: &str = "SecondMSP";

/// A member without a leader serves blocks, and rejects submissions with the reason.
pub(crate) async fn leaderless_member_still_serves_administrators() {
    let mut cluster = Cluster::start(&ClusterSpec::with_members(2)).await;
    let oracle = oracle();
    cluster.orders(&[0, 1], &oracle).await;
    let update = cluster.batch_update(0).await;
    cluster.members[1].node.kill();
    let lost = "No leader is present, cluster size is 2";
    cluster.members[0].node.wait_for(lost, TIMEOUT);
    // The message may be from an earlier election.
    let has_no_leader = |info: &ChannelInfo| info.consensus.as_ref().is_some_and(|raft| raft.leader == 0);
    cluster
        .until_info(0, "the loss of the leader", has_no_leader)
        .await;
    let (admin, channel) = (cluster.admin(0), cluster.channel());
    for choice in [
        BlockChoice::Newest,
        BlockChoice::Oldest,
        BlockChoice::Config,
        BlockChoice::Number(1),
    ] {
        let block = admin.block(channel, choice).await;
        block.unwrap_or_else(|error| panic!("{choice:?}: {error}"));
    }
    let refused = admin.update(update).await.expect_err("nobody leads");
    let AdminError::Refused { status, reason, .. } = refused else {
        panic!("not refused but {refused:?}");
    };
    assert_eq!(status, 400);
    let begin = "cannot update: ";
    assert!(
        reason.starts_with(begin) && reason.contains("no Raft leader"),
        "{reason}"
    );
    cluster.members[1].node.start();
    cluster.assert_converged(&[0, 1], &oracle).await;
}

/// Creates a second orderer organisation for `node`, with its own TLS CA.
fn second_organisation(cluster: &Cluster, node: usize) -> OrgPaths {
    let host = cluster.members[node].addresses().cluster.host().to_owned();
    let org = OrgSpec::new(OrgKind::Orderer, SECOND_DOMAIN, KeyType::Ed25519);
    let org = org.with_node("o", &["localhost", &host]);
    let made = crypto::make(&cluster.folder().join("second"), &[org], SystemTime::now());
    made.expect("identities").remove(0)
}

/// Gives a stopped node an identity and TLS files from the second organisation. The node's administrators do not
/// change.
fn move_to_organisation(cluster: &Cluster, node: usize, second: &OrgPaths) -> TlsFiles {
    let member = &cluster.members[node];
    let name = format!("o.{SECOND_DOMAIN}");
    let tls = second.node_tls(&name);
    let files = TlsFiles {
        ca: tls.join("ca.crt"),
        certificate: tls.join("server.crt"),
        key: tls.join("server.key"),
    };
    let (own, before) = (member.folder().join("tls"), member.folder().join("tls-before"));
    fs::create_dir(&before).expect("a folder");
    for file in ["ca.crt", "server.crt", "server.key"] {
        fs::copy(own.join(file), before.join(file)).expect("copied");
    }
    member.install(&files);
    let path = member.folder().join("orderer.yaml");
    let settings = fs::read_to_string(&path).expect("settings");
    let (general, admin) = settings.split_once("Admin:").expect("two parts");
    let admin = admin.replace(&own.display().to_string(), &before.display().to_string());
    let general: Vec<String> = general
        .lines()
        .map(|line| match line.trim().split(": ").next() {
            Some("LocalMSPDir") => format!("  LocalMSPDir: {}", second.node_msp(&name).display()),
            Some("LocalMSPID") => format!("  LocalMSPID: {SECOND_MSP}"),
            _ => line.to_owned(),
        })
        .collect();
    fs::write(&path, format!("{}\nAdmin:{admin}", general.join("\n"))).expect("settings");
    files
}

pub(crate) async fn one_update_adds_organisation_ca_and_member() {
    let mut cluster = Cluster::start(&ClusterSpec::with_members(2).with_spares(1)).await;
    let oracle = oracle();
    cluster.orders(&[0, 1], &oracle).await;
    let second = second_organisation(&cluster, 2);
    let files = move_to_organisation(&cluster, 2, &second);
    let address = cluster.members[2].addresses().cluster.clone();
    let org = GenesisOrg {
        name: SECOND_MSP.to_owned(),
        msp_id: SECOND_MSP.to_owned(),
        msp_folder: second.msp(),
        endpoints: vec![address.clone()],
    };
    let group = organisation_group(Part::Orderer, &org, &mut Vec::new()).expect("a group");
    let certificate = Bytes::from(fs::read(&files.certificate).expect("a certificate"));
    let certificates = TlsCertificates {
        client: certificate.clone(),
        server: certificate,
    };
    cluster
        .change(0, |config| {
            let config = add_organisation(config, Part::Orderer, SECOND_MSP, group.clone())?;
            add_consenter(config, &address, &certificates)
        })
        .await;
    let block = cluster.config_block(0).await;
    cluster.launch(&[2]);
    cluster.join_with(2, &block).await;
    cluster.until_consenter(2).await;
    for member in &cluster.members {
        let log = member.node.log();
        assert!(!log.contains("ERRO"), "a join should log no error:\n{log}");
    }
    // The node votes once it hears from the leader: with another member down, the majority depends on it.
    cluster.members[2]
        .node
        .wait_for("Raft leader changed: 0 -> ", TIMEOUT);
    cluster.orders(&[0, 1], &oracle).await;
    let height = cluster.equal_heights(&[0, 1], cluster.channel()).await;
    cluster.until_height(2, height).await;
    cluster.members[0].node.kill();
    cluster.orders(&[1], &oracle).await;
    cluster.members[0].node.start();
    cluster.assert_converged(&[0, 1], &oracle).await;
}

/// Replaces the certificates of a running member.
async fn rotate(cluster: &mut Cluster, through: usize, node: usize) {
    let files = cluster.second_tls_files(node);
    cluster.rotate(through, node, &files).await;
    cluster.until_follower(node).await;
    cluster.members[node].node.kill();
    cluster.members[node].install(&files);
    cluster.members[node].node.start();
    cluster.until_consenter(node).await;
}

/// The new member recognises no peer: the genesis block lists only certificates that have since been replaced.
pub(crate) async fn member_joins_with_genesis_after_all_peers_rotated() {
    let mut cluster = Cluster::new(&ClusterSpec::with_members(5));
    let (there, oracle) = ([0, 1, 2, 3], oracle());
    cluster.launch(&there);
    cluster.join(&there).await;
    cluster.orders(&there, &oracle).await;
    for node in there {
        rotate(&mut cluster, (node + 1) % 4, node).await;
    }
    cluster.orders(&there, &oracle).await;
    cluster.launch(&[4]);
    cluster.join(&[4]).await;
    let height = cluster.equal_heights(&there, cluster.channel()).await;
    cluster.until_height(4, height).await;
    // Verify that the node votes: with two other members down, the majority depends on it.
    for node in [0, 1] {
        cluster.members[node].node.kill();
    }
    cluster.orders(&[2, 3, 4], &oracle).await;
    for node in [0, 1] {
        cluster.members[node].node.start();
    }
    cluster.assert_converged(&cluster.all(), &oracle).await;
}

pub(crate) async fn five_of_seven_form_quorum_with_one_outdated_member() {
    let mut cluster = Cluster::start(&ClusterSpec::with_members(7)).await;
    let oracle = oracle();
    cluster.orders(&cluster.all(), &oracle).await;
    // From here on, this node has an outdated member set.
    cluster.members[6].node.kill();
    rotate(&mut cluster, 1, 0).await;
    cluster.orders(&[0, 1], &oracle).await;
    for node in [0, 1, 2, 3, 4, 5] {
        cluster.members[node].node.kill();
    }
    let up = [0, 1, 2, 3, 6];
    cluster.launch(&up);
    cluster.assert_converged(&up, &oracle).await;
}
