//! Migration of channels from Raft to BFT without restarting the nodes.

use std::fs;
use std::path::PathBuf;

use client::config_edit::bft_consenter::{Enrolment, move_to_bft};
use client::config_edit::settings::set_maintenance;
use client::crypto::KeyType;
use protos::SealedBlock;
use protos::block::{SLOT_SIGNATURES, metadata};
use sdk::Address;
use tests::fixture::cluster::check::oracle;
use tests::fixture::cluster::load::{Load, LoadSpec};
use tests::fixture::cluster::{Cluster, ClusterSpec};
use tests::fixture::command::ended_with;

const MEMBERS: usize = 4;
const QUORUM: usize = 3;
/// Number of acknowledgements that demonstrates progress.
const PROGRESS_ACKS: usize = 100;
const ORDERER_MSP: &str = "OrdererMSP";

/// BFT consenters need P-256 keys.
pub(crate) fn raft_cluster() -> ClusterSpec {
    ClusterSpec {
        key: KeyType::P256,
        ..ClusterSpec::with_members(MEMBERS)
    }
}

/// A consenter's address, and the certificate with which it signs.
fn consenter(cluster: &Cluster, node: usize) -> (Address, PathBuf) {
    let folder = cluster.node_msp(node).join("signcerts");
    let mut certificates = fs::read_dir(folder).expect("a folder");
    let certificate = certificates
        .next()
        .expect("a certificate")
        .expect("the folder entry should be readable");
    let address = cluster.members[node].addresses().cluster.clone();
    (address, certificate.path())
}

/// Migrates the channel with the operator's command.
pub(crate) fn migrate(cluster: &Cluster, through: usize) {
    let connection = cluster.connection_file(through).display().to_string();
    let admin = cluster.admin_msp().display().to_string();
    let identities = cluster.all().into_iter().map(|node| {
        let (address, certificate) = consenter(cluster, node);
        format!("--identity={address}={ORDERER_MSP}:{}", certificate.display())
    });
    let identities: Vec<_> = identities.collect();
    let mut arguments = vec!["config", "migrate-to-bft", "--yes", "-c", &connection];
    arguments.extend(["--msp-id", ORDERER_MSP, "--msp", &admin]);
    arguments.extend(identities.iter().map(String::as_str));
    let output = cluster.ordain(&arguments);
    ended_with(0, &output);
}

/// Switches the channel to BFT in maintenance mode, by submitting updates through one node.
pub(crate) async fn change_type(cluster: &Cluster, through: usize) {
    cluster
        .change(through, |config| set_maintenance(config, true))
        .await;
    let enrolments = cluster.all().into_iter().map(|node| {
        let (address, certificate) = consenter(cluster, node);
        let enrolment = Enrolment {
            msp_id: ORDERER_MSP.to_owned(),
            certificate: fs::read(certificate).expect("a certificate").into(),
        };
        (address, enrolment)
    });
    let enrolments: Vec<_> = enrolments.collect();
    cluster
        .change(through, |config| move_to_bft(config, &enrolments))
        .await;
}

fn signatures(block: &SealedBlock) -> usize {
    let slot = metadata(&block.decode().expect("a block"), SLOT_SIGNATURES);
    slot.expect("signatures").signatures.len()
}

pub(crate) async fn raft_to_bft_under_load_loses_no_committed_envelope() {
    let mut cluster = Cluster::start(&raft_cluster()).await;
    let (all, oracle) = (cluster.all(), oracle());
    let load = Load::start(&cluster, &all, &oracle, LoadSpec::default());
    load.wait_for_progress(PROGRESS_ACKS).await;
    migrate(&cluster, 1);
    load.wait_for_progress(PROGRESS_ACKS).await;
    load.stop().await;
    let chain = cluster.agree(&all, &oracle).await;
    assert_eq!(signatures(&chain[1]), 1);
    assert_eq!(signatures(chain.last().expect("blocks")), QUORUM);
    cluster.stop(&all);
    cluster.launch(&all);
    cluster.assert_converged(&all, &oracle).await;
}

/// Scripts written for Fabric restart all nodes after the update that changes the consensus type.
pub(crate) async fn ordering_resumes_after_restarts_around_bft_migration() {
    let mut cluster = Cluster::start(&raft_cluster()).await;
    let (all, oracle) = (cluster.all(), oracle());
    cluster.orders(&[0], &oracle).await;
    let (late, others) = (3, [0, 1, 2]);
    cluster.stop(&[late]);
    change_type(&cluster, 0).await;
    let height = cluster.highest_other_height(late).await;
    for node in others {
        cluster.until_height(node, height).await;
    }
    cluster.stop(&others);
    cluster.launch(&all);
    cluster.change(1, |config| set_maintenance(config, false)).await;
    cluster.assert_converged(&all, &oracle).await;
}
