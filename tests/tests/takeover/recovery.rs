//! Follows the procedures of `docs/operating/recover.md` on nodes that have taken over their volumes, and keep the
//! variable. Each case ends with a hand-back.

use std::fs;

use protos::block::Hash;
use tests::fixture::cluster::{Cluster, ClusterSpec};
use tests::fixture::command::ended_with;

use crate::native::{assert_round_trip, order_and_compare};
use crate::nodes::{FENCE, Fabric, assert_ledger_tool, fabric_chain, hand_back, take_over};

const ALL: [usize; 3] = [0, 1, 2];

struct Network {
    cluster: Cluster,
    known: Vec<Hash>,
    backup: String,
}

impl Network {
    /// Starts three members on volumes with Fabric's files, which a hand-back has written, and makes a backup.
    async fn start() -> Self {
        let spec = Fabric::V3.spec(ClusterSpec::with_members(3));
        let cluster = Cluster::start(&spec.with_ledger("FabricVersion", "3")).await;
        let backup = cluster.folder().join("backup.blocks").display().to_string();
        let mut network = Self {
            cluster,
            known: Vec::new(),
            backup,
        };
        network.order(&ALL).await;
        network.assert_way_back().await;
        for node in ALL {
            take_over(&mut network.cluster, node).await.expect("a takeover");
        }
        network.order(&ALL).await;
        ended_with(
            0,
            &network.cluster.ordain_at(1, &["backup", "-o", &network.backup]),
        );
        network
    }

    async fn order(&mut self, nodes: &[usize]) {
        order_and_compare(&self.cluster, nodes, &mut self.known).await;
    }

    fn import(&self, node: usize, options: &[&str]) -> String {
        let mut command = self
            .cluster
            .orderer_command(node, &["ledger", "import", &self.backup]);
        command
            .args(options)
            .env("ORDERER_FILELEDGER_FABRICDATA", "take-over");
        ended_with(0, &command.output().expect("orderer runs"))
    }

    async fn add_again(&mut self) {
        self.cluster.until_follower(0).await;
        self.cluster.add_consenter(1, 0);
        self.cluster.until_consenter(0).await;
        self.assert_first_member_votes().await;
    }

    async fn assert_first_member_votes(&mut self) {
        self.order(&ALL).await;
        self.cluster.stop(&[2]);
        self.order(&[0, 1]).await;
        self.cluster.launch(&[2]);
        self.order(&ALL).await;
    }

    async fn assert_way_back(&mut self) {
        self.cluster.stop(&ALL);
        for node in ALL {
            hand_back(&mut self.cluster, node).await.expect("a hand-back");
            assert!(fabric_chain(&self.cluster, node, self.cluster.channel()).starts_with(&self.known));
        }
    }

    async fn lose_disk(&mut self) {
        self.cluster.stop(&[0]);
        self.cluster.members[0].wipe();
        self.order(&[1, 2]).await;
        self.cluster.remove_consenter(1, 0);
        self.import(0, &[]);
        assert!(self.cluster.members[0].data_folder().join(FENCE).exists());
        self.cluster.launch(&[0]);
        self.add_again().await;
    }

    async fn lose_log(&mut self) {
        self.cluster.stop(&[0]);
        self.cluster.members[0].wipe_log();
        self.order(&[1, 2]).await;
        self.cluster.launch(&[0]);
        self.cluster.remove_consenter(1, 0);
        self.add_again().await;
    }

    /// Members 0 and 1 lose their disks, and member 2 survives.
    async fn restore_all_members(&mut self) {
        self.cluster.stop(&ALL);
        let (survivor, name) = (&self.cluster.members[2], self.cluster.channel().to_string());
        fs::remove_file(&self.backup).expect("the backup");
        ended_with(
            0,
            &self
                .cluster
                .ledger_tool(2, &["export", &name, "-o", &self.backup]),
        );
        let blocks = survivor.data_folder().join("chains/_ordain").join(&name);
        fs::rename(blocks, survivor.folder().join("abandoned")).expect("a folder");
        self.cluster.members[0].wipe();
        self.cluster.members[1].wipe();
        let checked = self.import(0, &["--dry-run"]);
        assert!(!self.cluster.members[0].data_folder().exists());
        let (_, rest) = checked.rsplit_once("--all-stopped-at ").expect("the option");
        let stopped_at = rest.split_whitespace().next().expect("a value");
        for node in ALL {
            self.import(node, &["--all-stopped-at", stopped_at]);
        }
        self.cluster.launch(&ALL);
        self.assert_first_member_votes().await;
    }
}

pub(crate) async fn lost_disk_is_restored_from_a_backup() {
    let mut network = Network::start().await;
    network.lose_disk().await;
    network.assert_way_back().await;
    assert_ledger_tool(
        &network.cluster,
        &["import", &network.backup],
        1,
        "is a Fabric data directory",
    );
}

pub(crate) async fn lost_ledger_volume_keeps_the_log_and_the_vote() {
    let mut network = Network::start().await;
    network.cluster.stop(&[0]);
    fs::remove_dir_all(network.cluster.members[0].data_folder()).expect("a folder");
    take_over(&mut network.cluster, 0)
        .await
        .expect_err("the volume may only be unmounted");
    let data = network.cluster.members[0].data_folder();
    assert_ledger_tool(&network.cluster, &["import", "absent.blocks"], 1, "absent.blocks");
    assert!(!data.join(FENCE).exists());
    let location = data.display().to_string();
    assert_ledger_tool(
        &network.cluster,
        &["import", &network.backup, "--location", &location],
        0,
        "",
    );
    let mut start = network.cluster.orderer_command(0, &[]);
    start.env("ORDERER_FILELEDGER_FABRICDATA", "take-over");
    let refusal = ended_with(1, &start.output().expect("orderer runs"));
    assert!(refusal.contains("has the log of a volume"), "{refusal}");
    fs::remove_dir_all(data).expect("a folder");
    network.import(0, &[]);
    network.cluster.launch(&[0]);
    network.assert_first_member_votes().await;
    network.assert_way_back().await;
}

pub(crate) async fn lost_log_is_replaced_under_a_new_id() {
    let mut network = Network::start().await;
    network.lose_log().await;
    network.assert_way_back().await;
}

pub(crate) async fn all_members_are_restored_from_a_backup() {
    let mut network = Network::start().await;
    network.restore_all_members().await;
    network.assert_way_back().await;
}

pub(crate) async fn recovered_members_vote_under_fabric_3() {
    let mut network = Network::start().await;
    network.lose_disk().await;
    network.lose_log().await;
    network.restore_all_members().await;
    network.cluster.stop(&ALL);
    assert_round_trip(&mut network.cluster, Fabric::V3, &mut network.known).await;
}
