//! Full disks, with the node's data on a small dedicated file system. Each case ends with a restart, after which
//! the nodes must vote.

pub(crate) mod stores;

use std::fs::{self, File};
use std::io::Write as _;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use protos::wire::common::Status;
use sdk::broadcast::{Acknowledge, BroadcastError, BroadcastOptions, submit_all};
use tests::fixture::bystander::{Bystander, entries, orders};
use tests::fixture::clients::until;
use tests::fixture::cluster::check::oracle;
use tests::fixture::cluster::load::{Load, LoadSpec};
use tests::fixture::cluster::member::Member;
use tests::fixture::cluster::{Cluster, ClusterSpec};
use tests::fixture::network::{Network, NetworkSpec};
use tests::fixture::small_disk::{Filler, mount_small};
use tests::oracle::Oracle;

const PAUSED: &str = "intake is paused until disk space is available: disk full while writing";
const TIMEOUT: Duration = Duration::from_mins(1);
/// Number of acknowledgements that demonstrates progress.
const PROGRESS_ACKS: usize = 100;

/// Consumes `bytes` of disk space.
fn take(file: &Path, bytes: usize) {
    fs::write(file, vec![0; bytes]).expect("written");
}

const MB: usize = 1 << 20;

/// Intake stops below 20 MB of free space and resumes at 30 MB.
pub(crate) async fn intake_stops_before_disk_is_full_and_resumes_with_margin() {
    let mut network = Network::new(&NetworkSpec {
        variables: &[
            ("ORDERER_GENERAL_DISKGUARD_MINFREE", "20 MB"),
            ("ORDERER_GENERAL_DISKGUARD_INTERVAL", "20ms"),
        ],
        ..NetworkSpec::default()
    });
    mount_small(&network.data_folder(), "64m");
    let fillers = [0, 1].map(|number| network.data_folder().join(format!("filler{number}")));
    network.node.start();
    network.join().await;
    orders(&network.connect().await, &network.signer()).await;
    let before = entries(&network.connect().await, &network.signer()).await;

    let free = orderer::server::disk_guard::free_bytes(&network.data_folder())
        .expect("the free space should be readable");
    let free = usize::try_from(free).expect("64 MB at most");
    // This leaves 25 MB, between the stop threshold and the resume threshold.
    take(&fillers[0], free - 25 * MB);
    orders(&network.connect().await, &network.signer()).await;
    take(&fillers[1], 10 * MB);
    network.node.wait_for("intake stops: ", TIMEOUT);
    assert_refused_for_disk_space(&network).await;
    let now = entries(&network.connect().await, &network.signer()).await;
    assert!(now.is_superset(&before), "blocks should still be readable");

    fs::remove_file(&fillers[1]).expect("removed");
    tokio::time::sleep(Duration::from_millis(200)).await;
    assert_refused_for_disk_space(&network).await;
    fs::remove_file(&fillers[0]).expect("removed");
    network
        .node
        .wait_for("intake resumed: enough disk space", TIMEOUT);
    orders(&network.connect().await, &network.signer()).await;
    assert!(!network.node.stderr().contains(PAUSED), "no write ever failed");
    orders_after_restart(&mut network).await;
}

async fn orders_after_restart(network: &mut Network) {
    let before = entries(&network.connect().await, &network.signer()).await;
    network.node.kill();
    network.node.start();
    orders(&network.connect().await, &network.signer()).await;
    let now = entries(&network.connect().await, &network.signer()).await;
    assert!(now.is_superset(&before), "no block should be lost");
}

/// Restarts a member, and asserts that the channel then orders with its vote: the next member is stopped meanwhile.
async fn votes_after_restart(cluster: &mut Cluster, node: usize, oracle: &Oracle) {
    if cluster.members[node].node.is_running() {
        cluster.members[node].node.kill();
    }
    cluster.launch(&[node]);
    let all = cluster.all();
    let next = Some((node + 1) % all.len()).filter(|next| *next != node);
    cluster.orders(&[node], oracle).await;
    cluster.stop(next.as_slice());
    cluster.orders(&[node], oracle).await;
    cluster.launch(next.as_slice());
    cluster.assert_converged(&all, oracle).await;
}

async fn assert_refused_for_disk_space(network: &Network) {
    let envelope = network.signer().transaction(Bytes::from_static(b"no room")).bytes;
    let options = BroadcastOptions::default();
    match submit_all(&network.connect().await, options, [envelope]).await {
        Err(BroadcastError::Refused {
            index: 0,
            status,
            info,
        }) => {
            assert_eq!(Status::try_from(status), Ok(Status::ServiceUnavailable));
            assert_reports_full_disk(&info);
        }
        other => panic!("expected a rejection, got {other:?}"),
    }
}

fn assert_reports_full_disk(info: &str) {
    assert!(
        info.starts_with("intake is paused: ") && info.contains("below General.DiskGuard.MinFree (20 MB)"),
        "{info}"
    );
}

/// Creates three members, each with small disks for its blocks and its log. Intake stops below 20 MB of free space.
async fn three_on_small_disks() -> Cluster {
    let mut spec = ClusterSpec::with_members(3);
    spec.variables = [("MINFREE", "20 MB"), ("INTERVAL", "20ms")]
        .map(|(key, value)| (format!("ORDERER_GENERAL_DISKGUARD_{key}"), value.to_owned()))
        .into();
    let mut cluster = Cluster::new(&spec);
    for member in &cluster.members {
        for folder in [member.data_folder(), member.wal_folder()] {
            mount_small(&folder, "64m");
        }
    }
    let all = cluster.all();
    cluster.launch(&all);
    cluster.join(&all).await;
    cluster
}

/// Starts the three members with continuous load through all of them.
async fn three_under_load() -> (Cluster, Arc<Oracle>, Load) {
    let cluster = three_on_small_disks().await;
    let oracle = oracle();
    let load = Load::start(&cluster, &cluster.all(), &oracle, LoadSpec::default());
    load.wait_for_progress(PROGRESS_ACKS).await;
    (cluster, oracle, load)
}

/// Asserts that all members vote again and have the same chain, which matches the clients' acknowledgements.
async fn all_agree(cluster: &Cluster, oracle: &Oracle, load: Load) {
    let all = cluster.all();
    load.wait_for_progress(PROGRESS_ACKS).await;
    load.stop().await;
    cluster.assert_converged(&all, oracle).await;
}

pub(crate) async fn leader_low_on_space_keeps_ordering_for_the_others() {
    let (mut cluster, oracle, load) = three_under_load().await;
    let full = cluster.leader().await;
    let others = [(full + 1) % 3, (full + 2) % 3];
    let folder = cluster.members[full].data_folder();
    let filler = folder.join("filler");
    let free = orderer::server::disk_guard::free_bytes(&folder).expect("the free space should be readable");
    take(&filler, usize::try_from(free).expect("64 MB at most") - 15 * MB);
    cluster.members[full].node.wait_for("intake stops: ", TIMEOUT);
    let envelope = cluster.signer().transaction(Bytes::from_static(b"no room")).bytes;
    oracle.sent(&envelope);
    let refused = cluster.submit(full, envelope.clone()).await;
    let info = refused.expect_err("there is no room").unavailable();
    assert_reports_full_disk(&info);
    oracle.refused(&envelope, &info);
    load.wait_for_progress(PROGRESS_ACKS).await;
    cluster.orders(&others, &oracle).await;
    let height = cluster
        .info(others[0])
        .await
        .expect("the request should get a response")
        .height;
    cluster.until_height(full, height).await;
    assert_eq!(cluster.leader().await, full);

    fs::remove_file(&filler).expect("removed");
    cluster.members[full]
        .node
        .wait_for("intake resumed: enough disk space", TIMEOUT);
    all_agree(&cluster, &oracle, load).await;
    let is_paused = |member: &Member| member.node.stderr().contains(PAUSED);
    assert!(!cluster.members.iter().any(is_paused), "no write ever failed");
    votes_after_restart(&mut cluster, full, &oracle).await;
}

/// The leader has no space for even one block or log entry. The other members must not depend on the leader writing
/// either.
pub(crate) async fn leader_with_suddenly_full_disks_does_not_block_cluster() {
    let (mut cluster, oracle, load) = three_under_load().await;
    let full = cluster.leader().await;
    let others = [(full + 1) % 3, (full + 2) % 3];
    let member = &cluster.members[full];
    let fillers = [member.data_folder(), member.wal_folder()].map(|folder| Filler::start(&folder));
    cluster.leader_other_than(full).await;
    load.wait_for_progress(PROGRESS_ACKS).await;
    cluster.orders(&others, &oracle).await;
    drop(fillers);
    all_agree(&cluster, &oracle, load).await;
    votes_after_restart(&mut cluster, full, &oracle).await;
}

/// Opening the log writes the headers of files that are new, or that a power failure has left empty.
pub(crate) async fn node_started_on_full_log_disk_orders_once_space_is_freed() {
    let mut cluster = Cluster::new(&ClusterSpec::with_members(1));
    let member = &mut cluster.members[0];
    member.node.set_variable("ORDERER_GENERAL_DISKGUARD_MINFREE", "0");
    mount_small(&member.wal_folder(), "16m");
    let filler = Filler::start(&member.wal_folder());
    member.node.launch();
    member.node.wait_for("StorageFull", TIMEOUT);
    drop(filler);
    member.node.wait_until_ready();
    cluster.join(&[0]).await;
    let oracle = oracle();
    cluster.assert_converged(&[0], &oracle).await;
    votes_after_restart(&mut cluster, 0, &oracle).await;
}

pub(crate) async fn full_disk_pauses_intake_until_space_is_freed() {
    // Disable the disk guard, which would stop intake earlier.
    let mut network = Network::new(&NetworkSpec {
        variables: &[("ORDERER_GENERAL_DISKGUARD_MINFREE", "0")],
        ..NetworkSpec::default()
    });
    mount_small(&network.data_folder(), "16m");
    network.node.start();
    network.join().await;
    let bystander = Bystander::join(&network).await;
    bystander.orders().await;
    orders(&network.connect().await, &network.signer()).await;
    let before = entries(&network.connect().await, &network.signer()).await;

    let filler = Filler::start(&network.data_folder());
    assert_paused(&network).await;
    // Deliver and the REST interface keep working.
    assert_eq!(entries(&network.connect().await, &network.signer()).await, before);
    let info = network
        .admin()
        .info(network.channel())
        .await
        .expect("the channel is listed");
    assert_eq!(info.status.as_str(), "active");

    drop(filler);
    bystander.orders().await;
    orders(&network.connect().await, &network.signer()).await;

    survive_a_kill(&mut network).await;
    orders_after_restart(&mut network).await;
}

/// Asserts that submissions are rejected with the reason, once a first submission has hit the full disk.
async fn assert_paused(network: &Network) {
    let signer = network.signer();
    let text = "intake is paused: this node's disk is full";
    let options = BroadcastOptions {
        acknowledge: Some(Acknowledge::Accepted),
        ..BroadcastOptions::default()
    };
    // The envelope is larger than any space left in the file's last page.
    let envelope = || signer.transaction(Bytes::from(vec![0; 20_000])).bytes;
    let count_logged = || network.node.stderr().matches(PAUSED).count();
    let before = count_logged();
    let first = submit_all(&network.connect().await, options, [envelope()]).await;
    assert_eq!(first.expect("the full disk should not be detected yet"), 1);
    until("the writer finds the disk full", TIMEOUT, || {
        count_logged() > before
    })
    .await;
    match submit_all(&network.connect().await, options, [envelope()]).await {
        Err(BroadcastError::Refused {
            index: 0,
            status,
            info,
        }) => {
            assert_eq!(
                (Status::try_from(status), &info[..]),
                (Ok(Status::ServiceUnavailable), text)
            );
        }
        other => panic!("expected a rejection, got {other:?}"),
    }
}

/// Kills and restarts the node on a full disk. Existing blocks must be readable, and ordering must resume as soon as
/// there is space.
async fn survive_a_kill(network: &mut Network) {
    let before = entries(&network.connect().await, &network.signer()).await;
    let filler = Filler::start(&network.data_folder());
    assert_paused(network).await;
    network.node.kill();
    network.node.start();
    assert_eq!(entries(&network.connect().await, &network.signer()).await, before);
    drop(filler);
    orders(&network.connect().await, &network.signer()).await;
    Bystander::existing(network).orders().await;
}

/// All disks fill up twice. The second time, a power failure leaves tails that must be saved before they are cut.
async fn resumes_after_crash_on_full_disks(spec: ClusterSpec) {
    let (mut cluster, oracle) = (Cluster::new(&spec), oracle());
    let all = cluster.all();
    for member in &mut cluster.members {
        member.node.set_variable("ORDERER_GENERAL_DISKGUARD_MINFREE", "0");
        mount_small(&member.data_folder(), "16m");
    }
    cluster.launch(&all);
    cluster.join(&all).await;
    let load = Load::start(&cluster, &all, &oracle, LoadSpec::default());
    load.wait_for_progress(PROGRESS_ACKS).await;
    let fill = |member: &Member| Filler::start(&member.data_folder());
    let mut fillers: Vec<_> = cluster.members.iter().map(fill).collect();
    cluster.members[0].node.wait_for(PAUSED, TIMEOUT);
    fillers.clear();
    all_agree(&cluster, &oracle, load).await;

    for member in &mut cluster.members {
        member.node.kill();
        let segment = member
            .data_folder()
            .join("chains/fixture/blocks-00000000000000000000.v1");
        let mut segment = File::options().append(true).open(segment).expect("a segment");
        segment.write_all(&vec![0xaa; 2 * MB]).expect("written");
        fillers.push(fill(member));
        member.node.start();
        member
            .node
            .wait_for("the channel then opens automatically", TIMEOUT);
    }
    fillers.clear();
    cluster.assert_converged(&all, &oracle).await;
    for node in all {
        votes_after_restart(&mut cluster, node, &oracle).await;
    }
}

pub(crate) async fn solo_resumes_after_crash_on_full_disks() {
    resumes_after_crash_on_full_disks(ClusterSpec::solo()).await;
}

pub(crate) async fn raft_resumes_after_crash_on_full_disks() {
    resumes_after_crash_on_full_disks(ClusterSpec::with_members(3)).await;
}

pub(crate) async fn bft_resumes_after_crash_on_full_disks() {
    resumes_after_crash_on_full_disks(ClusterSpec::bft(4)).await;
}
