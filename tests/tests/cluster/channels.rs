//! Channels that are removed and recreated, and crashes during joins and removals.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use node_api::participation::ChannelInfo;
use prost::Message as _;
use protos::ChannelId;
use protos::wire::common::Block;
use tests::fixture::cluster::check::oracle;
use tests::fixture::cluster::{Cluster, ClusterSpec};
use tests::oracle::Oracle;

/// Delays between sending a request and killing the process.
const KILLED_AFTER_MS: [u64; 8] = [0, 1, 2, 4, 7, 12, 25, 60];

/// Time for which a channel is observed to confirm that it keeps waiting. Spans several election timeouts.
const WAITS: Duration = Duration::from_secs(4);

/// The node that crashes; the others are a majority.
const NODE: usize = 2;

fn id(channel: &str) -> ChannelId {
    ChannelId::parse(channel).expect("the channel name should be valid")
}

/// Starts three nodes with a channel that must stay available regardless of other channels.
async fn three() -> (Cluster, std::sync::Arc<Oracle>) {
    let cluster = Cluster::start(&ClusterSpec::with_members(3)).await;
    let oracle = oracle();
    cluster.orders(&cluster.all(), &oracle).await;
    (cluster, oracle)
}

/// Creates another channel with all three nodes as members, and joins the first two nodes to it.
async fn joined_by_two(cluster: &Cluster, channel: &str) -> Block {
    let block = cluster.first_block(channel, 3);
    for node in [0, 1] {
        cluster.join_with(node, &block).await;
    }
    block
}

/// Asserts that all three nodes order the channel and agree on it. `oracle` records all earlier submissions.
async fn orders_everywhere(cluster: &Cluster, channel: &str, genesis: &Block, oracle: &Oracle) {
    let signer = cluster.signer_of(&id(channel));
    for node in cluster.all() {
        cluster.orders_through(node, &signer, oracle).await;
    }
    cluster.agree_on(&cluster.all(), genesis, &signer, oracle).await;
}

/// Asserts that the first channel is unaffected.
async fn assert_first_channel_progresses(cluster: &Cluster, oracle: &Oracle) {
    cluster.assert_converged(&cluster.all(), oracle).await;
}

async fn is_listed(cluster: &Cluster, node: usize, channel: &str) -> bool {
    let list = cluster.admin(node).list().await.expect("a list");
    list.channels.iter().any(|entry| entry.name == channel)
}

/// Removes a channel from one node.
async fn remove(cluster: &Cluster, node: usize, channel: &str) {
    let removed = cluster.admin(node).remove(&id(channel)).await;
    removed.expect("the channel should be removed");
    until_gone(cluster, node, channel).await;
}

/// Waits until a node has no trace of a channel.
async fn until_gone(cluster: &Cluster, node: usize, channel: &str) {
    let gone = async || (!is_listed(cluster, node, channel).await).then_some(());
    cluster.wait_for_some("the channel is gone", gone).await;
    let member = &cluster.members[node];
    for folder in [
        member.data_folder().join("chains").join(channel),
        member.snap_folder().join(channel),
        member.wal_folder().join(channel),
    ] {
        let gone = async || (!folder.exists()).then_some(());
        cluster.wait_for_some("its directories are gone", gone).await;
    }
}

pub(crate) async fn removed_channel_is_recreated_without_restart() {
    let (cluster, oracle) = three().await;
    for _ in 0..3 {
        let genesis = cluster.first_block("again", 3);
        for node in cluster.all() {
            cluster.join_with(node, &genesis).await;
        }
        orders_everywhere(&cluster, "again", &genesis, &Oracle::default()).await;
        for node in cluster.all() {
            remove(&cluster, node, "again").await;
        }
    }
    assert_first_channel_progresses(&cluster, &oracle).await;
}

/// A node that rejoins a channel participates as if it had been down. Covers the genesis block and a later block, and
/// both leader and follower.
pub(crate) async fn channel_removed_from_one_node_can_be_rejoined() {
    let (mut cluster, oracle) = three().await;
    let leader = cluster.leader().await;
    for (node, is_genesis) in [
        (leader, true),
        ((leader + 1) % 3, false),
        ((leader + 2) % 3, true),
    ] {
        let others: Vec<usize> = cluster.all().into_iter().filter(|other| *other != node).collect();
        remove(&cluster, node, "fixture").await;
        cluster.orders(&others, &oracle).await;
        if is_genesis {
            cluster.join(&[node]).await;
            let info = cluster.admin(node).info(cluster.channel()).await.expect("joined");
            assert_eq!(
                (info.consensus_relation.as_str(), info.status.as_str()),
                ("consenter", "active")
            );
        } else {
            cluster.set_batch_count(others[0], 7).await;
            let block = cluster.config_block(others[0]).await;
            cluster.join_with(node, &block).await;
        }
        cluster.until_consenter(node).await;
        cluster.orders(&cluster.all(), &oracle).await;
        // Verify that the node votes: with another member down, the majority depends on it.
        cluster.members[others[0]].node.kill();
        cluster.orders(&[others[1], node], &oracle).await;
        cluster.members[others[0]].node.start();
        cluster.orders(&cluster.all(), &oracle).await;
    }
    assert_first_channel_progresses(&cluster, &oracle).await;
}

/// `docs/spec/dropin.md` §5: well-known folders are deleted manually while the process runs. The node must recreate
/// them and lose no state.
pub(crate) async fn manually_deleted_folders_are_recreated_after_removal() {
    let (cluster, oracle) = three().await;
    remove(&cluster, NODE, "fixture").await;
    let member = &cluster.members[NODE];
    for folder in [member.snap_folder(), member.wal_folder()] {
        let _ = fs::remove_dir_all(folder.join("fixture")); // scripts delete the folder whether or not it exists
    }
    cluster.orders(&[0, 1], &oracle).await;
    cluster.join(&[NODE]).await;
    assert!(member.snap_folder().join("fixture").is_dir());
    assert!(member.wal_folder().join("fixture").is_dir());
    assert_first_channel_progresses(&cluster, &oracle).await;
}

/// Two of three nodes remove a channel while the third, which has the only copy, is down. The two must not restart the
/// chain from scratch.
pub(crate) async fn channel_held_by_one_node_is_not_restarted_by_others() {
    let (mut cluster, oracle) = three().await;
    cluster.agree(&cluster.all(), &oracle).await;
    let height = cluster.equal_heights(&cluster.all(), cluster.channel()).await;
    cluster.members[NODE].node.kill();
    for node in [0, 1] {
        remove(&cluster, node, "fixture").await;
    }
    cluster.join(&[0, 1]).await;
    tokio::time::sleep(WAITS).await;
    for node in [0, 1] {
        let is_waiting = |info: &ChannelInfo| {
            let problem = info.consensus.as_ref().and_then(|raft| raft.trouble.as_ref());
            problem.is_some_and(|problem| problem.contains("is not responding"))
        };
        let info = cluster
            .until_info(node, "a report of the absent node", is_waiting)
            .await;
        assert_eq!(info.height, 1);
    }
    cluster.members[NODE].node.start();
    for node in [0, 1] {
        cluster.until_height(node, height).await;
    }
    assert_first_channel_progresses(&cluster, &oracle).await;
}

fn join_file(cluster: &Cluster, name: &str) -> PathBuf {
    let folder = cluster.members[NODE].data_folder().join("pendingops/join");
    fs::create_dir_all(&folder).expect("a folder");
    folder.join(name)
}

/// Simulates the state after a crash at each step. Each state is created while the node is down, on a separate channel.
pub(crate) async fn crash_at_each_join_step_is_recovered() {
    let (mut cluster, oracle) = three().await;
    for step in ["unfinished", "file", "folder", "ledger", "blocks"] {
        let there = Oracle::default();
        let genesis = joined_by_two(&cluster, step).await;
        let file = join_file(&cluster, &format!("{step}.join"));
        match step {
            "ledger" | "blocks" => {
                cluster.join_with(NODE, &genesis).await;
                if step == "blocks" {
                    orders_everywhere(&cluster, step, &genesis, &there).await;
                }
                cluster.members[NODE].node.kill();
            }
            _ => cluster.members[NODE].node.kill(),
        }
        let bytes = genesis.encode_to_vec();
        match step {
            "unfinished" => {
                let half = &bytes[..bytes.len() / 2];
                fs::write(join_file(&cluster, "unfinished.join~"), half).expect("written");
            }
            "folder" => {
                let folder = cluster.members[NODE].data_folder().join("chains").join(step);
                fs::create_dir_all(folder).expect("a folder");
                fs::write(&file, bytes).expect("written");
            }
            _ => fs::write(&file, bytes).expect("written"),
        }
        cluster.members[NODE].node.start();
        if step == "unfinished" {
            assert!(
                !is_listed(&cluster, NODE, step).await,
                "a partial join file should be ignored"
            );
            cluster.join_with(NODE, &genesis).await;
        }
        orders_everywhere(&cluster, step, &genesis, &there).await;
        assert!(
            !file.exists(),
            "{step}: the join has completed but its file remains"
        );
    }
    assert_first_channel_progresses(&cluster, &oracle).await;
}

pub(crate) async fn crash_at_any_moment_of_join_is_recovered() {
    let (mut cluster, oracle) = three().await;
    for after_ms in KILLED_AFTER_MS {
        let channel = format!("after{after_ms}");
        let there = Oracle::default();
        let genesis = joined_by_two(&cluster, &channel).await;
        let admin = cluster.admin(NODE);
        let block = genesis.encode_to_vec().into();
        let joining = tokio::spawn(async move { admin.join(block).await });
        tokio::time::sleep(Duration::from_millis(after_ms)).await;
        cluster.members[NODE].node.kill();
        let responded = joining.await.expect("a request does not panic").is_ok();
        cluster.members[NODE].node.start();
        let listed = is_listed(&cluster, NODE, &channel).await;
        assert!(listed || !responded, "the node acknowledged joining {channel}");
        if !listed {
            cluster.join_with(NODE, &genesis).await;
        }
        orders_everywhere(&cluster, &channel, &genesis, &there).await;
    }
    assert_first_channel_progresses(&cluster, &oracle).await;
}

/// A removal begins by writing a marker. Once the marker exists, the next start completes the removal from any state.
pub(crate) async fn crash_at_each_removal_step_is_recovered() {
    let (mut cluster, oracle) = three().await;
    for step in ["marked", "unlinked", "logless"] {
        let there = Oracle::default();
        let genesis = joined_by_two(&cluster, step).await;
        cluster.join_with(NODE, &genesis).await;
        orders_everywhere(&cluster, step, &genesis, &there).await;
        cluster.members[NODE].node.kill();
        let member = &cluster.members[NODE];
        let markers = member.data_folder().join("pendingops/remove");
        fs::create_dir_all(&markers).expect("a folder");
        fs::write(markers.join(format!("{step}.remove")), b"").expect("written");
        let snap = member.snap_folder().join(step);
        match step {
            "unlinked" => {
                fs::remove_dir_all(member.data_folder().join("chains").join(step)).expect("removed");
            }
            "logless" if snap.exists() => fs::remove_dir_all(snap).expect("removed"),
            _ => {}
        }
        cluster.members[NODE].node.start();
        until_gone(&cluster, NODE, step).await;
        // The name can be reused, and no data of the old channel reappears.
        for node in [0, 1] {
            cluster
                .admin(node)
                .remove(&id(step))
                .await
                .expect("the channel should be removed");
        }
        let there = Oracle::default();
        let genesis = joined_by_two(&cluster, step).await;
        cluster.join_with(NODE, &genesis).await;
        orders_everywhere(&cluster, step, &genesis, &there).await;
    }
    assert_first_channel_progresses(&cluster, &oracle).await;
}

pub(crate) async fn crash_at_any_moment_of_removal_is_recovered() {
    let (mut cluster, oracle) = three().await;
    for after_ms in KILLED_AFTER_MS {
        let channel = format!("after{after_ms}");
        let there = Oracle::default();
        let genesis = joined_by_two(&cluster, &channel).await;
        cluster.join_with(NODE, &genesis).await;
        orders_everywhere(&cluster, &channel, &genesis, &there).await;
        let (admin, name) = (cluster.admin(NODE), id(&channel));
        let removing = tokio::spawn(async move { admin.remove(&name).await });
        tokio::time::sleep(Duration::from_millis(after_ms)).await;
        cluster.members[NODE].node.kill();
        let responded = removing.await.expect("a request does not panic").is_ok();
        cluster.members[NODE].node.start();
        if is_listed(&cluster, NODE, &channel).await {
            assert!(!responded, "the node acknowledged removing {channel}");
            // The channel is intact and orders as before.
            orders_everywhere(&cluster, &channel, &genesis, &there).await;
            cluster
                .admin(NODE)
                .remove(&id(&channel))
                .await
                .expect("the channel should be removed");
        }
        until_gone(&cluster, NODE, &channel).await;
    }
    assert_first_channel_progresses(&cluster, &oracle).await;
}
