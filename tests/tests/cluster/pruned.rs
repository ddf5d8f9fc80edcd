//! Nodes that prune their channel, with or without an archive folder.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use client::genesis::ConsensusKind;
use protos::wire::common::Status;
use sdk::deliver::DeliverError;
use sdk::participation::BlockChoice;
use tests::fixture::binaries;
use tests::fixture::candidate::Program;
use tests::fixture::cluster::check::oracle;
use tests::fixture::cluster::load::{Load, LoadSpec};
use tests::fixture::cluster::{Cluster, ClusterSpec};
use tests::fixture::command::{assert_has, ended_with};

const THREE: [usize; 3] = [0, 1, 2];
const RETAIN: &str = "4 blocks";

pub(crate) fn archive(cluster: &Cluster, node: usize) -> PathBuf {
    cluster.members[node].folder().join("archive")
}

fn chain_folder(cluster: &Cluster, node: usize) -> PathBuf {
    cluster.members[node].data_folder().join("chains/fixture")
}

/// Creates nodes that all prune, each with its own archive. Does not start them.
pub(crate) fn archiving(spec: ClusterSpec) -> Cluster {
    let spec = spec.with_small_segments().with_ledger("Retain", RETAIN);
    let cluster = Cluster::new(&spec.with_ledger("Archive", "archive"));
    for node in cluster.all() {
        fs::create_dir(archive(&cluster, node)).expect("a folder");
    }
    cluster
}

pub(crate) async fn start(mut cluster: Cluster, nodes: &[usize]) -> Cluster {
    cluster.launch(nodes);
    cluster.join(nodes).await;
    cluster.leader().await;
    cluster
}

async fn assert_has_a_gap(cluster: &Cluster, node: usize) {
    let error = cluster
        .chain_of(node, &cluster.signer())
        .await
        .expect_err("a gap");
    assert!(
        matches!(error, DeliverError::Refused { status } if status == Status::NotFound as i32),
        "{error}"
    );
}

fn read(cluster: &Cluster, file: &str) -> Vec<u8> {
    fs::read(cluster.folder().join(file)).expect("a copy")
}

/// Returns the files in `folder` whose names contain `part`, sorted.
pub(crate) fn files(folder: &Path, part: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder)
        .expect("a folder")
        .map(|entry| entry.expect("the folder entry should be readable"));
    let entries = entries.filter(|entry| entry.file_name().to_string_lossy().contains(part));
    let paths: BTreeSet<_> = entries.map(|entry| entry.path()).collect();
    paths.into_iter().collect()
}

async fn continues_with_archives(spec: ClusterSpec) {
    let (oracle, members): (_, Vec<_>) = (oracle(), (0..spec.members).collect());
    let is_bft = spec.consensus == ConsensusKind::Bft;
    let mut cluster = start(archiving(spec.with_spares(1)), &members).await;
    cluster.grow(0, 6, &oracle).await;
    cluster.set_batch_count(0, 10).await;
    if is_bft {
        cluster.grow(0, 8, &oracle).await;
        let pruned = cluster.ordain_at(0, &["channel", "prune", "fixture"]);
        assert_has(&ended_with(0, &pruned), "retains the latest 16 MB");
        assert_eq!(cluster.until_pruned(0, 0).await.first_block, 0);
        cluster.outgrow_bft_history(0, &oracle).await;
    }
    let load = Load::start(&cluster, &members, &oracle, LoadSpec::default());
    for node in &members {
        cluster.until_pruned(*node, 15).await;
    }
    for node in &members {
        cluster.members[*node].node.kill();
    }
    cluster.launch(&members);
    load.wait_for_progress(20).await;
    load.stop().await;
    let chain = cluster.assert_converged(&members, &oracle).await;

    let newcomer = members.len();
    cluster.launch(&[newcomer]);
    cluster.join(&[newcomer]).await;
    cluster.until_height(newcomer, chain.len() as u64).await;

    ended_with(0, &cluster.ordain_at(0, &["backup", "-o", "backup"]));
    cluster.stop(&cluster.all());
    ended_with(0, &cluster.ledger_tool(0, &["export", "fixture", "-o", "export"]));
    assert!(read(&cluster, "backup") == read(&cluster, "export"));
    let report = ended_with(0, &cluster.ledger_tool(0, &["verify"]));
    assert_has(&report, "the channel is pruned");
    assert!(!report.contains("does not belong"), "{report}");
}

pub(crate) async fn killed_raft_members_serve_whole_chain_from_archives() {
    continues_with_archives(ClusterSpec::with_members(3)).await;
}

pub(crate) async fn killed_bft_members_serve_whole_chain_from_archives() {
    continues_with_archives(ClusterSpec::bft(4)).await;
}

pub(crate) async fn unavailable_archive_stops_pruning_and_is_reported() {
    let oracle = oracle();
    let mut cluster = start(archiving(ClusterSpec::with_members(1)), &[0]).await;
    cluster.grow(0, 12, &oracle).await;
    cluster.until_pruned(0, 7).await;
    cluster.stop(&[0]);
    let away = cluster.folder().join("away");
    fs::rename(archive(&cluster, 0), &away).expect("moved");
    cluster.launch(&[0]);
    let first = cluster.until_pruned(0, 7).await.first_block;
    cluster.grow(0, 8, &oracle).await;
    let retention = cluster
        .until_retention(0, "trouble", |retention| retention.trouble.is_some())
        .await;
    assert_eq!(retention.first_block, first);
    assert_has_a_gap(&cluster, 0).await;
    assert_has(
        &ended_with(3, &cluster.ordain_at(0, &["doctor"])),
        "cannot list fixture/ in the archive",
    );
    let refused = cluster.ordain_at(0, &["channel", "prune", "fixture", "--json"]);
    assert_has(&ended_with(1, &refused), r#""next":"blocks remain on disk"#);

    fs::rename(&away, archive(&cluster, 0)).expect("moved");
    ended_with(0, &cluster.ordain_at(0, &["channel", "prune", "fixture"]));
    cluster.until_pruned(0, first + 6).await;
    cluster
        .until_retention(0, "no failure", |retention| retention.trouble.is_none())
        .await;
    let chain = cluster.assert_converged(&[0], &oracle).await;
    let fetched = cluster
        .admin(0)
        .block(cluster.channel(), BlockChoice::Number(3))
        .await;
    assert_eq!(fetched.expect("an archived block"), chain[3]);
    assert_has(
        &cluster.channel_info(0, cluster.channel()),
        "archived: blocks 0 to ",
    );
}

pub(crate) async fn single_node_repairs_corrupt_blocks_from_its_archive() {
    let oracle = oracle();
    let mut cluster = start(archiving(ClusterSpec::with_members(1)), &[0]).await;
    cluster.grow(0, 12, &oracle).await;
    cluster
        .until_retention(0, "all archived", |retention| {
            retention.archived_height >= Some(11) && retention.first_block == 9
        })
        .await;
    cluster.stop(&[0]);
    for name in ["kept-00000000000000000001.v1", "blocks-00000000000000000009.v1"] {
        let file = fs::OpenOptions::new()
            .write(true)
            .open(chain_folder(&cluster, 0).join(name));
        file.expect("a file")
            .write_all_at(b"DAMAGED", 1000)
            .expect("damaged");
    }
    assert_has(&ended_with(2, &cluster.ledger_tool(0, &["verify"])), "2 problems");
    cluster.launch(&[0]);
    cluster.agree(&[0], &oracle).await;
    cluster.stop(&[0]);
    ended_with(0, &cluster.ledger_tool(0, &["verify"]));

    // The archived objects by themselves form a copy of the chain, even if their ranges overlap.
    let objects = files(&archive(&cluster, 0).join("fixture"), ".blocks");
    let objects: Vec<_> = objects
        .iter()
        .map(|file| fs::read(file).expect("an object"))
        .collect();
    fs::write(
        cluster.folder().join("joined"),
        [objects[..3].concat(), objects[1..].concat()].concat(),
    )
    .expect("a copy");
    ended_with(
        0,
        &cluster.ledger_tool(0, &["import", "joined", "--location", "restored"]),
    );
}

pub(crate) async fn archive_corruption_is_reported_until_blocks_are_readable() {
    let oracle = oracle();
    let mut cluster = start(archiving(ClusterSpec::with_members(1)), &[0]).await;
    cluster.grow(0, 12, &oracle).await;
    cluster
        .until_retention(0, "pruned", |retention| retention.first_block == 9)
        .await;
    cluster.stop(&[0]);
    // Blocks 0 and 1 stay on the disk.
    let object = files(&archive(&cluster, 0).join("fixture"), ".blocks").remove(2);
    let good = fs::read(&object).expect("an object");
    fs::write(&object, vec![0; good.len()]).expect("damaged");
    cluster.launch(&[0]);
    cluster.leader().await;
    assert_has_a_gap(&cluster, 0).await;
    assert_has(
        &cluster.channel_info(0, cluster.channel()),
        "in the archive is corrupt",
    );

    fs::write(&object, good).expect("restored");
    cluster.agree(&[0], &oracle).await;
    cluster
        .until_retention(0, "no failure", |retention| retention.trouble.is_none())
        .await;
}

pub(crate) async fn new_node_catches_up_from_the_unpruned_member() {
    let oracle = oracle();
    let mut cluster = Cluster::new(&ClusterSpec::with_members(3).with_spares(1).with_small_segments());
    for node in [0, 1] {
        cluster.set_ledger(node, "Retain", RETAIN);
    }
    let mut cluster = start(cluster, &THREE).await;
    cluster.grow(0, 6, &oracle).await;
    cluster.set_batch_count(0, 2).await;
    cluster.grow(0, 14, &oracle).await;
    // Wait until only the retention window is left: a hint about the first block is valid only once pruning has
    // stopped.
    for node in [0, 1] {
        cluster.until_pruned(node, 22 - 4).await;
        assert_has_a_gap(&cluster, node).await;
    }
    cluster.launch(&[3]);
    cluster.join(&[3]).await;
    cluster.until_height(3, 22).await;
    cluster.agree(&[2], &oracle).await;

    let printed = ended_with(1, &cluster.ordain_at(0, &["backup", "-o", "whole"]));
    assert_has(&printed, "has pruned block 2 ");
    let (_, from) = printed.trim_end().rsplit_once("--from ").expect("a hint");
    let connection = cluster
        .connection_file_of("all", &[0, 1, 2])
        .display()
        .to_string();
    let continued = ended_with(0, &cluster.ordain(&["backup", "-o", "whole", "-c", &connection]));
    assert_has(&continued, "did not deliver block 2; continuing with ");
    let hash = |output: &str| {
        output
            .split_once("newest hash ")
            .map(|(_, rest)| rest[..64].to_owned())
    };
    let direct = ended_with(0, &cluster.ordain_at(2, &["backup", "-o", "direct"]));
    assert_eq!(hash(&continued).expect("a hash"), hash(&direct).expect("a hash"));
    let part = ["backup", "-o", "part", "--from", from];
    ended_with(0, &cluster.ordain_at(0, &[&part[..], &["--to", "20"]].concat()));
    ended_with(0, &cluster.ordain_at(2, &part));
    let printed = ended_with(1, &cluster.ledger_tool(0, &["export", "fixture", "-o", "export"]));
    let (_, from) = printed.trim_end().rsplit_once("--from ").expect("a hint");
    ended_with(
        0,
        &cluster.ledger_tool(0, &["export", "fixture", "-o", "export", "--from", from]),
    );

    cluster.stop(&[0]);
    ended_with(0, &cluster.ledger_tool(0, &["verify"]));
    fs::remove_file(chain_folder(&cluster, 0).join("kept-00000000000000000007.v1"))
        .expect("the config block");
    assert_has(
        &ended_with(2, &cluster.ledger_tool(0, &["verify"])),
        "retained during pruning",
    );
}

pub(crate) async fn members_without_archives_never_prune_the_last_copy() {
    let oracle = oracle();
    let spec = ClusterSpec::with_members(3)
        .with_small_segments()
        .with_ledger("Retain", RETAIN);
    let cluster = Cluster::start(&spec).await;
    cluster.grow(0, 24, &oracle).await;
    let settled = async || {
        let mut retention = Vec::new();
        for node in THREE {
            retention.push(cluster.until_retention(node, "an answer", |_| true).await);
        }
        let is_done = |first| first >= 19;
        let done = retention
            .iter()
            .filter(|retention| is_done(retention.first_block))
            .count();
        let last = retention
            .iter()
            .position(|retention| !is_done(retention.first_block) && retention.trouble.is_some());
        assert!(done < 3, "no node has the old blocks");
        last.filter(|_| done == 2)
    };
    cluster
        .wait_for_some("one node that is left with the old blocks", settled)
        .await;
    for number in 0..25 {
        let mut holders = 0;
        for node in THREE {
            let fetched = cluster
                .admin(node)
                .block(cluster.channel(), BlockChoice::Number(number))
                .await;
            holders += usize::from(fetched.is_ok());
        }
        assert!(holders > 0, "block {number} is gone");
    }
}

pub(crate) async fn absent_member_delays_pruning_and_is_reported() {
    let oracle = oracle();
    let mut cluster = start(archiving(ClusterSpec::with_members(3)), &THREE).await;
    cluster.stop(&[2]);
    cluster.grow(0, 20, &oracle).await;
    let retention = cluster.until_retention(0, "held back", |retention| {
        retention.first_block >= 12 && retention.held_back.is_some()
    });
    assert!(retention.await.first_block <= 21 - 8);
    let absent = format!(
        "{} is not responding, so blocks",
        cluster.members[2].addresses().cluster
    );
    assert_has(&cluster.channel_info(0, cluster.channel()), &absent);
    cluster.launch(&[2]);
    cluster.assert_converged(&THREE, &oracle).await;
    cluster
        .until_retention(0, "progress", |retention| {
            retention.first_block >= 16 && retention.held_back.is_none()
        })
        .await;
}

pub(crate) async fn last_copy_is_pruned_only_on_operator_confirmation() {
    let oracle = oracle();
    let mut cluster = Cluster::start(&ClusterSpec::with_members(1).with_small_segments()).await;
    cluster.grow(0, 8, &oracle).await;
    let before = files(&chain_folder(&cluster, 0), "");
    let prune = |status, flags: &[&str]| {
        ended_with(
            status,
            &cluster.ordain_at(0, &[&["channel", "prune", "fixture"], flags].concat()),
        )
    };
    assert_has(&prune(1, &[]), "--older-than");
    assert_has(
        &prune(0, &["--older-than", "30d", "--last-copy"]),
        "nothing to prune",
    );
    let printed = prune(0, &["--older-than", "0s", "--dry-run"]);
    for part in [
        "blocks 0 to 7 would be pruned",
        "cut-off: blocks written before 2",
        "requires --last-copy",
        "new peers",
    ] {
        assert_has(&printed, part);
    }
    prune(0, &["--older-than", "0s", "--dry-run", "--last-copy"]);
    assert_has(&prune(1, &["--older-than", "0s"]), "no other orderer serves them");
    assert_has(
        &prune(2, &["--older-than", "6m", "--last-copy"]),
        "minutes or months",
    );
    // The `script` command from util-linux provides the terminal.
    let (ordain, connection) = (binaries::ordain(), cluster.connection_file(0));
    let line = format!(
        "{} channel prune fixture --older-than 0s --last-copy -c {}",
        ordain.display(),
        connection.display()
    );
    fs::write(cluster.folder().join("answer"), "n\n").expect("written");
    let response = fs::File::open(cluster.folder().join("answer")).expect("opened");
    let asked = Command::new("script")
        .args(["-qec", &line, "/dev/null"])
        .stdin(response)
        .output();
    let asked = ended_with(1, &asked.expect("script runs"));
    for part in ["blocks 0 to 7 would be pruned", "cut-off", "[y/N]"] {
        assert_has(&asked, part);
    }
    assert_eq!(files(&chain_folder(&cluster, 0), ""), before);
    assert_has(
        &prune(0, &["--older-than", "0s", "--last-copy"]),
        "blocks 0 to 7 are pruned",
    );
    assert_has_a_gap(&cluster, 0).await;
    assert_has(
        &ended_with(3, &cluster.ordain_at(0, &["doctor"])),
        "serves blocks before block 8",
    );

    cluster.members[0].node.kill();
    cluster.launch(&[0]);
    cluster.grow(0, 1, &oracle).await;
    cluster.admin(0).remove(cluster.channel()).await.expect("removed");
    assert!(!chain_folder(&cluster, 0).exists());
}

/// Fabric's orderer joins as a follower, once with archives and once with one member that has the complete chain.
pub(crate) async fn fabrics_orderer_catches_up_past_pruned_members() {
    let program = Program::other().expect("ORDAIN_OTHER should be set to Fabric's orderer");
    let spec = ClusterSpec::with_members(3).with_spares(1).for_any_fabric();
    let mut with_complete = Cluster::new(&spec.clone().with_small_segments());
    for node in [0, 1] {
        with_complete.set_ledger(node, "Retain", RETAIN);
    }
    for cluster in [archiving(spec), with_complete] {
        let (oracle, mut cluster) = (oracle(), start(cluster, &THREE).await);
        cluster.grow(0, 30, &oracle).await;
        cluster.set_batch_count(0, 2).await;
        for node in [0, 1] {
            cluster.until_pruned(node, 20).await;
        }
        cluster.members[3].node.set_program(program.path.clone());
        cluster.launch(&[3]);
        cluster.join_with(3, &cluster.config_block(0).await).await;
        cluster.until_height(3, 32).await;
    }
}
