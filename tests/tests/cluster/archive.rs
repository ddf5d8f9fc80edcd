//! Archives that are replaced or lose objects.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use node_api::participation::Retention;
use sdk::participation::BlockChoice;
use tests::fixture::cluster::check::oracle;
use tests::fixture::cluster::{Cluster, ClusterSpec};
use tests::fixture::command::{assert_has, ended_with};

use crate::pruned::{archive, archiving, files, start};

/// The files of a node's archive whose names contain `part`.
fn objects(cluster: &Cluster, node: usize, part: &str) -> Vec<PathBuf> {
    files(&archive(cluster, node).join("fixture"), part)
}

async fn until_stalled(cluster: &Cluster, text: &str) -> Retention {
    let has_text = |retention: &Retention| {
        retention
            .trouble
            .as_ref()
            .is_some_and(|problem| problem.contains(text))
    };
    cluster.until_retention(0, text, has_text).await
}

pub(crate) async fn unmounted_archive_stops_pruning_until_it_returns() {
    let oracle = oracle();
    let mut cluster = start(archiving(ClusterSpec::with_members(1)), &[0]).await;
    cluster.grow(0, 12, &oracle).await;
    cluster.until_pruned(0, 9).await;
    let (mount_point, disk) = (archive(&cluster, 0), cluster.folder().join("disk"));
    cluster.stop(&[0]);
    fs::rename(&mount_point, &disk).expect("unmounted");
    fs::create_dir(&mount_point).expect("a folder");
    assert_has(
        &ended_with(0, &cluster.orderer_tool(0, &["config", "check"])),
        "is empty or is a different archive",
    );
    cluster.launch(&[0]);
    cluster.grow(0, 4, &oracle).await;
    let refused = cluster.ordain_at(0, &["channel", "prune", "fixture"]);
    assert_has(&ended_with(1, &refused), "accept-archive");
    assert_eq!(
        until_stalled(&cluster, "is empty or is a different archive")
            .await
            .first_block,
        9
    );
    assert_has(
        &ended_with(3, &cluster.ordain_at(0, &["doctor"])),
        "mount the archive's disk",
    );
    assert_has(
        &ended_with(2, &cluster.orderer_tool(0, &["doctor"])),
        "mount the archive's disk",
    );

    fs::remove_dir(&mount_point).expect("nothing was written to it");
    fs::rename(&disk, &mount_point).expect("mounted");
    ended_with(0, &cluster.ordain_at(0, &["channel", "prune", "fixture"]));
    cluster.until_pruned(0, 13).await;
    cluster.assert_converged(&[0], &oracle).await;
}

pub(crate) async fn gap_stops_only_pruning_until_it_is_accepted() {
    let oracle = oracle();
    let mut cluster = start(archiving(ClusterSpec::with_members(1)), &[0]).await;
    cluster.grow(0, 12, &oracle).await;
    cluster.until_pruned(0, 9).await;
    fs::remove_file(&objects(&cluster, 0, "00000000000000000005-00000000000000000005")[0]).expect("lost");
    cluster.grow(0, 4, &oracle).await;
    let stalled = until_stalled(&cluster, "is missing the pruned blocks 5 to 5").await;
    assert_eq!((stalled.first_block, stalled.missing.len()), (9, 1));
    cluster
        .until_retention(0, "new segments", |retention| {
            retention.archived_height == Some(16)
        })
        .await;
    for number in 0..9 {
        let block = cluster
            .admin(0)
            .block(cluster.channel(), BlockChoice::Number(number))
            .await;
        assert_eq!(block.is_ok(), number != 5, "block {number}");
    }
    ended_with(
        0,
        &cluster.ledger_tool(0, &["export", "fixture", "-o", "early", "--to", "4"]),
    );

    let accept = ["channel", "accept-archive", "fixture", "--dry-run"];
    assert_has(
        &ended_with(0, &cluster.ordain_at(0, &accept)),
        "is missing blocks 5 to 5",
    );
    ended_with(1, &cluster.ordain_at(0, &["channel", "prune", "fixture"]));
    assert_has(&ended_with(2, &cluster.ordain_at(0, &accept[..3])), "pass --yes");
    ended_with(0, &cluster.ordain_at(0, &[&accept[..3], &["--yes"]].concat()));
    cluster.stop(&[0]);
    cluster.launch(&[0]);
    cluster.grow(0, 2, &oracle).await;
    assert_eq!(cluster.until_pruned(0, 15).await.trouble, None);
}

pub(crate) async fn lost_and_corrupt_objects_are_restored_from_another_node() {
    let oracle = oracle();
    let mut cluster = start(archiving(ClusterSpec::with_members(2)), &[0, 1]).await;
    cluster.grow(0, 4, &oracle).await;
    cluster.set_batch_count(0, 10).await;
    cluster.grow(0, 10, &oracle).await;
    cluster.until_pruned(0, 11).await;
    cluster.stop(&[0]);
    let blocks = objects(&cluster, 0, ".blocks");
    fs::remove_file(&blocks[0]).expect("lost");
    fs::remove_file(&objects(&cluster, 0, ".json")[2]).expect("lost");
    // Only the background scan detects this corruption.
    fs::write(&blocks[7], "corrupt").expect("written");
    cluster.launch(&[0]);
    let restored = async || {
        let log = cluster.members[0].node.stderr();
        (log.matches("in the archive from another node").count() == 3).then_some(())
    };
    cluster.wait_for_some("three restored objects", restored).await;
    cluster
        .until_retention(0, "no trouble", |retention| retention.trouble.is_none())
        .await;
    cluster.assert_converged(&[0, 1], &oracle).await;
    cluster.stop(&[0, 1]);
    ended_with(0, &cluster.ledger_tool(0, &["export", "fixture", "-o", "export"]));
    ended_with(
        0,
        &cluster.ledger_tool(0, &["import", "export", "--location", "restored"]),
    );
}

pub(crate) async fn lost_archive_is_rebuilt_with_one_command() {
    let oracle = oracle();
    let mut cluster = start(archiving(ClusterSpec::with_members(2)), &[0, 1]).await;
    cluster.grow(0, 12, &oracle).await;
    cluster.until_pruned(0, 9).await;
    cluster
        .until_retention(0, "all segments", |retention| {
            retention.archived_height == Some(12)
        })
        .await;
    fs::remove_dir_all(archive(&cluster, 0).join("fixture")).expect("lost");
    let rebuild = cluster.ordain_at(0, &["channel", "accept-archive", "--rebuild"]);
    assert_has(
        &ended_with(0, &rebuild),
        "is missing blocks 0 to 8; the node is restoring them",
    );
    let is_rebuilt = |retention: &Retention| retention.trouble.is_none() && retention.serves_from() == 0;
    cluster.until_retention(0, "a complete archive", is_rebuilt).await;
    cluster.assert_converged(&[0, 1], &oracle).await;
    cluster.stop(&[0, 1]);
    ended_with(0, &cluster.ledger_tool(0, &["export", "fixture", "-o", "export"]));
}

/// A listing would notice the missing marker. The short window makes the node check for work twice per second.
pub(crate) async fn idle_archive_is_not_listed() {
    let (mut cluster, oracle) = (archiving(ClusterSpec::with_members(1)), oracle());
    cluster.set_ledger(0, "Retain", "1s");
    let cluster = start(cluster, &[0]).await;
    cluster.grow(0, 3, &oracle).await;
    cluster.until_pruned(0, 3).await;
    fs::remove_file(&objects(&cluster, 0, ".id")[0]).expect("lost");
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert_eq!(cluster.until_pruned(0, 3).await.trouble, None);
    cluster.grow(0, 1, &oracle).await;
    assert_eq!(
        until_stalled(&cluster, "is a different archive")
            .await
            .first_block,
        3
    );
}
