//! Leaders whose writes fail, which no timeout can replace, and leaders whose disks are only low on space.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::PathBuf;
use std::time::Duration;

use rustix::io::Errno;
use tests::fixture::cluster::check::oracle;
use tests::fixture::cluster::load::{Load, LoadSpec};
use tests::fixture::cluster::member::Member;
use tests::fixture::cluster::{Cluster, ClusterSpec};

use crate::hung_disk::start_preloading;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Operation {
    Write,
    Sync,
    Create,
}

/// Enough envelopes to fill a small segment, so that the ledger creates a file.
const SEGMENT_ENVELOPES: usize = 10;

async fn leader_hands_over(
    spec: ClusterSpec,
    folder: fn(&Member) -> PathBuf,
    operation: Operation,
    error: Errno,
) {
    let mut spec = spec.without_leader_timeout();
    spec.variables.extend([
        ("FAILING_OPERATION".to_owned(), format!("{operation:?}")),
        ("FAILING_ERRNO".to_owned(), error.raw_os_error().to_string()),
    ]);
    let (mut cluster, link) = start_preloading(&spec, "failing_disk.c", "FAILING_LINK").await;
    let oracle = oracle();
    cluster.orders(&cluster.all(), &oracle).await;
    let failing = cluster.leader().await;
    let other = (failing + 1) % spec.members;
    let folder = folder(&cluster.members[failing]);
    let is_log = folder == cluster.members[failing].wal_folder();
    symlink(folder.canonicalize().expect("the folder"), &link).expect("a link");

    // A single envelope, because a BFT member also replaces a leader that leaves envelopes unordered.
    cluster.orders(&[other], &oracle).await;
    if operation == Operation::Create {
        cluster.orders(&[other; SEGMENT_ENVELOPES], &oracle).await;
    }
    let is_replaced = |info: &node_api::participation::ChannelInfo| {
        let leader = info.consensus.as_ref().map(|consensus| consensus.leader);
        leader.is_some_and(|id| id != 0 && id != failing as u64 + 1)
    };
    cluster.until_info(other, "another leader", is_replaced).await;
    let load = Load::start(&cluster, &[other], &oracle, LoadSpec::default());
    load.wait_for_progress(10).await;
    load.stop().await;

    fs::remove_file(link).expect("the link");
    // Only a write that has failed for lack of space is retried.
    if ![Errno::DQUOT, Errno::NOSPC].contains(&error) {
        cluster.members[failing].node.kill();
        cluster.launch(&[failing]);
    }
    cluster.orders(&cluster.all(), &oracle).await;
    cluster.agree(&cluster.all(), &oracle).await;
    // The storage engine of the log reports a failed sync as a panic, which the node catches.
    if operation != Operation::Sync || !is_log {
        cluster.assert_no_panic();
    }
}

pub(crate) async fn raft_leader_hands_over_at_its_ledger_quota() {
    let spec = ClusterSpec::with_members(3);
    leader_hands_over(spec, Member::data_folder, Operation::Write, Errno::DQUOT).await;
}

pub(crate) async fn raft_leader_hands_over_without_space_for_its_log() {
    let spec = ClusterSpec::with_members(3);
    leader_hands_over(spec, Member::wal_folder, Operation::Write, Errno::NOSPC).await;
}

pub(crate) async fn raft_leader_hands_over_with_a_read_only_ledger() {
    let spec = ClusterSpec::with_members(3);
    leader_hands_over(spec, Member::data_folder, Operation::Write, Errno::ROFS).await;
}

pub(crate) async fn raft_leader_hands_over_after_an_io_error_in_its_log() {
    let spec = ClusterSpec::with_members(3);
    leader_hands_over(spec, Member::wal_folder, Operation::Write, Errno::IO).await;
}

pub(crate) async fn raft_leader_hands_over_without_inodes() {
    let spec = ClusterSpec::with_members(3).with_small_segments();
    leader_hands_over(spec, Member::data_folder, Operation::Create, Errno::NOSPC).await;
}

pub(crate) async fn raft_leader_hands_over_after_a_failed_ledger_sync() {
    let spec = ClusterSpec::with_members(3);
    leader_hands_over(spec, Member::data_folder, Operation::Sync, Errno::IO).await;
}

pub(crate) async fn raft_leader_hands_over_after_a_failed_log_sync() {
    let spec = ClusterSpec::with_members(3);
    leader_hands_over(spec, Member::wal_folder, Operation::Sync, Errno::IO).await;
}

pub(crate) async fn bft_leader_hands_over_at_its_ledger_quota() {
    let spec = ClusterSpec::bft(4);
    leader_hands_over(spec, Member::data_folder, Operation::Write, Errno::DQUOT).await;
}

pub(crate) async fn bft_leader_hands_over_without_space_for_its_log() {
    let spec = ClusterSpec::bft(4);
    leader_hands_over(spec, Member::wal_folder, Operation::Write, Errno::NOSPC).await;
}

pub(crate) async fn bft_leader_hands_over_with_a_read_only_ledger() {
    let spec = ClusterSpec::bft(4);
    leader_hands_over(spec, Member::data_folder, Operation::Write, Errno::ROFS).await;
}

pub(crate) async fn bft_leader_hands_over_after_an_io_error_in_its_log() {
    let spec = ClusterSpec::bft(4);
    leader_hands_over(spec, Member::wal_folder, Operation::Write, Errno::IO).await;
}

pub(crate) async fn low_disks_do_not_pass_leadership_around() {
    let mut cluster = Cluster::start(&ClusterSpec::with_members(3)).await;
    let all = cluster.all();
    cluster.orders(&all, &oracle()).await;
    for member in &mut cluster.members {
        member.node.kill();
        member
            .node
            .set_variable("ORDERER_GENERAL_DISKGUARD_MINFREE", "1000000 GB");
    }
    cluster.launch(&all);
    cluster.leader().await;
    // A node that cannot write offers its leadership every five seconds.
    tokio::time::sleep(Duration::from_secs(6)).await;
    for member in &cluster.members {
        let log = member.node.stderr();
        assert!(
            log.contains("intake stops: ") && !log.contains("Transferring leadership"),
            "{log}"
        );
    }
}
