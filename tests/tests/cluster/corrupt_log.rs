//! Nodes with a corrupt Raft log that two channels share.

use std::fs;
use std::path::{Path, PathBuf};

use node_api::participation::Relation;
use protos::ChannelId;
use protos::wire::common::Block;
use tests::fixture::cluster::check::{TIMEOUT, oracle};
use tests::fixture::cluster::{Cluster, ClusterSpec};
use tests::oracle::Oracle;

use super::wiped::{assert_counts, repair};

/// Message that a node reports for an unreadable log.
const LOST: &str = "the raft log cannot be read";
/// Message that the only member of a channel reports for an unreadable log.
const SINGLE_MEMBER_LOG_RESET: &str = "Starting a new raft log after block";
const DAMAGED: usize = 2;

/// Three nodes that are members of two channels. The last node's log folder was corrupted while the node was stopped.
struct World {
    cluster: Cluster,
    oracle: std::sync::Arc<Oracle>,
    second: ChannelId,
    second_genesis: Block,
    second_oracle: Oracle,
}

impl World {
    async fn with(corruption: impl Fn(&Path)) -> Self {
        let cluster = Cluster::start(&ClusterSpec::with_members(3)).await;
        let second_genesis = cluster.first_block("second", 3);
        for node in cluster.all() {
            cluster.join_with(node, &second_genesis).await;
        }
        let mut world = Self {
            cluster,
            oracle: oracle(),
            second: ChannelId::parse("second").expect("a name"),
            second_genesis,
            second_oracle: Oracle::default(),
        };
        let all = world.cluster.all();
        for _ in 0..3 {
            world.cluster.orders(&all, &world.oracle).await;
            world.second_is_ordered_by(&all).await;
        }
        world.cluster.stop(&[DAMAGED]);
        corruption(&world.cluster.members[DAMAGED].wal_folder().join(".raft-engine"));
        world.cluster.launch(&[DAMAGED]);
        world.until_lost().await;
        world
    }

    async fn second_is_ordered_by(&self, nodes: &[usize]) {
        let signer = self.cluster.signer_of(&self.second);
        for node in nodes {
            self.cluster
                .orders_through(*node, &signer, &self.second_oracle)
                .await;
        }
    }

    /// Waits until the node is a follower of the first channel and reports the reason.
    async fn until_lost(&self) {
        let is_lost = |info: &node_api::participation::ChannelInfo| {
            let reason = info.reason.as_ref();
            info.consensus_relation == Relation::Follower
                && reason.is_some_and(|reason| reason.contains(LOST))
        };
        self.cluster.until_info(DAMAGED, LOST, is_lost).await;
    }

    /// Repairs the first channel with the documented commands, and checks that the second channel lost nothing.
    async fn repair_and_compare(mut self) {
        repair(&self.cluster, &self.oracle, DAMAGED).await;
        assert_counts(&mut self.cluster, &self.oracle).await;
        let (cluster, signer) = (&self.cluster, self.cluster.signer_of(&self.second));
        let (genesis, oracle) = (&self.second_genesis, &self.second_oracle);
        cluster.agree_on(&cluster.all(), genesis, &signer, oracle).await;
    }
}

/// Returns the log files, oldest first.
fn log_files(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).expect("the log");
    let paths = entries.map(|entry| entry.expect("the folder entry should be readable").path());
    let mut files: Vec<_> = paths
        .filter(|path| path.extension().is_some_and(|end| end == "raftlog"))
        .collect();
    files.sort();
    files
}

/// Changes three bytes in one of the first channel's envelopes.
fn corrupt_entry(folder: &Path) {
    let file = log_files(folder).pop().expect("a file");
    let mut bytes = fs::read(&file).expect("the file should be readable");
    let name = b"fixture";
    let windows = bytes.windows(name.len()).enumerate();
    let windows: Vec<_> = windows
        .filter(|(_, found)| found == name)
        .map(|(at, _)| at)
        .collect();
    let middle = windows[windows.len() / 2];
    bytes[middle..middle + 3].copy_from_slice(&[0xff, 0xfe, 0xfd]);
    fs::write(file, bytes).expect("the file should be writable");
}

/// Corrupts the start of an older log file, which prevents the whole log from opening.
fn corrupt_all(folder: &Path) {
    let file = log_files(folder).pop().expect("a file");
    let name = file.file_stem().expect("a number").to_string_lossy().into_owned();
    let next = name.parse::<u64>().expect("a number") + 1;
    let mut bytes = fs::read(&file).expect("the file should be readable");
    fs::write(folder.join(format!("{next:016}.raftlog")), &bytes).expect("the file should be writable");
    bytes[..16].fill(0xff);
    fs::write(file, bytes).expect("the file should be writable");
}

pub(crate) async fn corrupt_log_entry_affects_one_channel_until_repaired() {
    let mut world = World::with(corrupt_entry).await;
    // The second channel needs the node's vote now.
    world.cluster.members[0].node.kill();
    world.second_is_ordered_by(&[1, DAMAGED]).await;
    world.cluster.members[0].node.start();
    world.repair_and_compare().await;
}

pub(crate) async fn channel_with_corrupt_log_is_removed_and_rejoined() {
    let world = World::with(corrupt_entry).await;
    let cluster = &world.cluster;
    let removed = cluster.admin(DAMAGED).remove(cluster.channel()).await;
    removed.expect("the channel should be removed");
    cluster.join(&[DAMAGED]).await;
    world.until_lost().await;
    world.repair_and_compare().await;
}

pub(crate) async fn unopenable_log_is_moved_aside_for_all_channels() {
    let world = World::with(corrupt_all).await;
    let cluster = &world.cluster;
    let aside = cluster.members[DAMAGED]
        .wal_folder()
        .join(".raft-engine.unreadable-1");
    assert!(!log_files(&aside).is_empty());
    let named = aside.display().to_string();
    cluster.members[DAMAGED].node.wait_for(&named, TIMEOUT);
    // Each channel records its loss independently.
    let reported = async || {
        let second = cluster.info_of(DAMAGED, &world.second).await?;
        second.reason.filter(|reason| reason.contains(LOST))
    };
    cluster
        .wait_for_some("the loss of the second channel", reported)
        .await;
    world.repair_and_compare().await;
}

pub(crate) async fn sole_member_with_corrupt_log_starts_a_new_log() {
    let mut cluster = Cluster::start(&ClusterSpec::with_members(1)).await;
    let oracle = oracle();
    for _ in 0..9 {
        cluster.orders(&[0], &oracle).await;
    }
    cluster.stop(&[0]);
    corrupt_entry(&cluster.members[0].wal_folder().join(".raft-engine"));
    cluster.launch(&[0]);
    cluster.assert_converged(&[0], &oracle).await;
    assert!(cluster.members[0].node.log().contains(SINGLE_MEMBER_LOG_RESET));
}
