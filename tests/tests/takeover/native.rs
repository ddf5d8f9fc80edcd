//! Hands back volumes that Ordain has created without the takeover's variable (`docs/spec/takeover.md` §5).

use std::fs;

use protos::block::Hash;
use tests::fixture::cluster::check::TIMEOUT;
use tests::fixture::cluster::{Cluster, ClusterSpec};
use tests::fixture::command::ended_with;

use crate::nodes::{
    Fabric, assert_ledger_tool, edit_settings, extend_known_chain, fabric_chain, files_below, hand_back,
    move_to_another_mount, order_block, take_over,
};

/// Orders a block, and adds the chain of `nodes` to `known`.
pub(crate) async fn order_and_compare(cluster: &Cluster, nodes: &[usize], known: &mut Vec<Hash>) {
    order_block(cluster, nodes, cluster.channel()).await;
    extend_known_chain(cluster, nodes, cluster.channel(), known).await;
}

/// Returns a running sole member with several checkpoints, and its chain. `edit` changes it before its first start.
pub(crate) async fn sole_member(edit: impl FnOnce(&Cluster)) -> (Cluster, Vec<Hash>) {
    let spec = Fabric::V3.spec(ClusterSpec::with_members(1));
    let (mut cluster, mut known) = (Cluster::new(&spec.with_ledger("FabricVersion", "3")), Vec::new());
    edit(&cluster);
    cluster.launch(&[0]);
    cluster.join(&[0]).await;
    for _ in 0..6 {
        order_and_compare(&cluster, &[0], &mut known).await;
    }
    (cluster, known)
}

fn set_log_folders(cluster: &Cluster, wal: &str, snap: &str) {
    let member = &cluster.members[0];
    for (old, new) in [(member.wal_folder(), wal), (member.snap_folder(), snap)] {
        let new = member.data_folder().join(new);
        edit_settings(
            cluster,
            0,
            &format!("Dir: {}\n", old.display()),
            &format!("Dir: {}\n", new.display()),
        );
    }
}

pub(crate) async fn volume_is_handed_back_from_each_layout_of_the_logs() {
    for (wal, snap) in [
        ("../wal", "../snap"),
        ("raft", "raft"),
        ("raft/wal", "raft"),
        ("wal", "."),
    ] {
        let (mut cluster, mut known) = sole_member(|cluster| set_log_folders(cluster, wal, snap)).await;
        let data = cluster.members[0].data_folder();
        assert!(data.join("index/LOCK").is_dir(), "nothing stops Fabric");
        assert_ledger_tool(&cluster, &["hand-back", "--dry-run"], 0, "can be handed back");
        assert_ledger_tool(&cluster, &["hand-back"], 1, "in use by another process");
        cluster.stop(&[0]);
        assert_ledger_tool(&cluster, &["take-over"], 0, "Ordain already owns");
        take_over(&mut cluster, 0).await.expect("a start");
        order_and_compare(&cluster, &[0], &mut known).await;
        cluster.stop(&[0]);
        assert!(!data.join("_ordain").exists());

        hand_back(&mut cluster, 0).await.expect("a hand-back");
        assert!(
            fabric_chain(&cluster, 0, cluster.channel()).starts_with(&known),
            "{wal}, {snap}"
        );
        assert!(!data.join("index/LOCK").exists(), "Fabric cannot start");
        // The next takeover must depend only on Fabric's files.
        fs::remove_dir_all(data.join("_ordain")).expect("a folder");
        take_over(&mut cluster, 0).await.expect("a takeover");
        order_and_compare(&cluster, &[0], &mut known).await;
    }
}

pub(crate) async fn refused_hand_back_moves_nothing() {
    let (mut cluster, mut known) = sole_member(|_| ()).await;
    cluster.stop(&[0]);
    let [data, wal] = [cluster.members[0].data_folder(), cluster.members[0].wal_folder()];
    let assert_refused = |arguments: &[&str], text| {
        let before = ledger::foreign::entries(&data).expect("a folder");
        assert_ledger_tool(&cluster, arguments, 1, text);
        assert_eq!(ledger::foreign::entries(&data).expect("a folder"), before);
    };
    assert_refused(&["hand-back", "--fabric-version", "2.5"], "needs Fabric 3");
    fs::create_dir(wal.join("_ordain")).expect("a folder");
    assert_refused(&["hand-back"], "belongs to another data directory");
    fs::remove_dir(wal.join("_ordain")).expect("a folder");
    let (absolute, aside) = (
        format!("WALDir: {}\n", wal.display()),
        wal.with_extension("aside"),
    );
    edit_settings(&cluster, 0, &absolute, "WALDir: ''\n");
    assert_refused(&["hand-back"], "must be absolute paths");
    edit_settings(&cluster, 0, "WALDir: ''\n", &absolute);
    fs::rename(&wal, &aside).expect("a folder");
    fs::create_dir(&wal).expect("a mount point");
    assert_refused(&["hand-back"], "has no log of this node");
    fs::rename(&aside, &wal).expect("a folder");
    let _mount = move_to_another_mount(&data.join("chains"));
    assert_refused(&["hand-back", "--dry-run"], "another mount");
    assert_refused(&["hand-back"], "another mount");
    cluster.launch(&[0]);
    order_and_compare(&cluster, &[0], &mut known).await;
}

/// An earlier release ignores the marker, and may have handed the volume back since.
pub(crate) async fn leftover_marker_does_not_override_the_owner() {
    let (mut cluster, mut known) = sole_member(|_| ()).await;
    cluster.stop(&[0]);
    hand_back(&mut cluster, 0).await.expect("a hand-back");
    let data = cluster.members[0].data_folder();
    fs::create_dir(data.join("_ordain.moving")).expect("a folder");
    let location = data.display().to_string();
    assert_ledger_tool(
        &cluster,
        &["verify", "--location", &location],
        1,
        "was interrupted",
    );
    take_over(&mut cluster, 0).await.expect("a takeover");
    order_and_compare(&cluster, &[0], &mut known).await;
}

pub(crate) async fn import_keeps_the_log_of_a_lost_ledger_volume() {
    let (mut cluster, mut known) = sole_member(|_| ()).await;
    let backup = cluster.folder().join("backup.blocks").display().to_string();
    ended_with(0, &cluster.ordain_at(0, &["backup", "-o", &backup]));
    cluster.stop(&[0]);
    let data = cluster.members[0].data_folder();
    fs::remove_dir_all(&data).expect("a folder");
    let mut import = cluster.orderer_command(0, &["ledger", "import", &backup]);
    import.env("ORDERER_FILELEDGER_FABRICDATA", "take-over");
    ended_with(0, &import.output().expect("orderer runs"));
    assert!(!data.join("_ordain").exists());
    take_over(&mut cluster, 0).await.expect("a start");
    order_and_compare(&cluster, &[0], &mut known).await;
}

/// Hands all stopped members to Fabric, and takes them over again. Each bare quorum needs all its votes.
pub(crate) async fn assert_round_trip(cluster: &mut Cluster, fabric: Fabric, known: &mut Vec<Hash>) {
    let all = cluster.all();
    for node in &all {
        hand_back(cluster, *node).await.expect("a hand-back");
        cluster.set_ledger(*node, "FabricData", "");
    }
    fabric.start(cluster, &all[1..]);
    order_and_compare(cluster, &all[1..], known).await;
    fabric.start(cluster, &[0]);
    order_and_compare(cluster, &all, known).await;
    cluster.stop(&all);
    for node in &all {
        take_over(cluster, *node).await.expect("a takeover");
    }
    order_and_compare(cluster, &all, known).await;
    cluster.assert_no_panic();
}

async fn assert_members_vote_under(fabric: Fabric, spec: ClusterSpec) {
    let version = if fabric == Fabric::V2 { "2.5" } else { "3" };
    let mut cluster = Cluster::start(&fabric.spec(spec).with_ledger("FabricVersion", version)).await;
    let (all, mut known) = (cluster.all(), Vec::new());
    for _ in 0..4 {
        order_and_compare(&cluster, &all, &mut known).await;
    }
    cluster.stop(&all);
    assert_fabric_changes_nothing(&mut cluster, fabric);
    assert_round_trip(&mut cluster, fabric, &mut known).await;
}

/// Starts Fabric without a hand-back.
fn assert_fabric_changes_nothing(cluster: &mut Cluster, fabric: Fabric) {
    let member = &mut cluster.members[0];
    let data = member.data_folder();
    let before = files_below(&data);
    member.node.set_program(fabric.program());
    member.node.launch();
    assert_eq!(member.node.wait_for_end(TIMEOUT).code(), Some(2));
    assert!(member.node.stderr().contains("index/LOCK: is a directory"));
    assert_eq!(files_below(&data), before);
}

pub(crate) async fn raft_members_vote_under_fabric_2() {
    assert_members_vote_under(Fabric::V2, ClusterSpec::with_members(3)).await;
}

pub(crate) async fn raft_members_vote_under_fabric_3() {
    assert_members_vote_under(Fabric::V3, ClusterSpec::with_members(3)).await;
}

pub(crate) async fn bft_members_vote_under_fabric_3() {
    assert_members_vote_under(Fabric::V3, ClusterSpec::bft(4)).await;
}
