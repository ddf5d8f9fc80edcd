//! Clients of a BFT channel send each envelope to all members and rely on a quorum.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use sdk::{Client, ConnectionFile, Options, Receipt};
use tests::fixture::cluster::check::TIMEOUT;
use tests::fixture::cluster::relay::Relay;
use tests::fixture::cluster::{Cluster, ClusterSpec};
use tests::fixture::ports;
use tokio::task::JoinSet;

const ALL: [usize; 4] = [0, 1, 2, 3];
/// Number of concurrent submissions.
const SUBMISSIONS: usize = 30;
/// One-way delay between the clients and the slow member.
const DELAY: Duration = Duration::from_millis(40);
/// The client's timeout for an unresponsive orderer. It is much longer than a view change on a busy machine.
const SILENCE: Duration = TIMEOUT;

/// Writes an application's connection file, including the genesis block. Member 2 is reached over a slow relay.
async fn connection_file(cluster: &Cluster) -> (PathBuf, Relay) {
    let path = cluster.connection_file_of("application", &ALL);
    let genesis = cluster.folder().join("genesis.block");
    std::fs::write(&genesis, cluster.genesis_bytes()).expect("a genesis block");
    let mut file = ConnectionFile::read(&path).expect("a connection file");
    file.genesis = Some(genesis);
    let late: SocketAddr = file.orderers[2]
        .address
        .parse()
        .expect("the address should be valid");
    let host = Ipv4Addr::new(127, 0, 0, 4);
    assert_eq!(late.ip(), host, "its certificate holds there");
    let slow = SocketAddr::from((host, ports::free_on(host)));
    file.orderers[2].address = slow.to_string();
    file.write(&path).expect("a connection file");
    (path, Relay::start(slow, late, DELAY).await)
}

/// Submits transactions concurrently. Each must get its receipt before the timeout for an unresponsive orderer.
async fn submit(client: &Client) -> Vec<Receipt> {
    let (started_at, mut submissions) = (Instant::now(), JoinSet::new());
    for _ in 0..SUBMISSIONS {
        let client = client.clone();
        submissions.spawn(async move { client.submit("an order").await });
    }
    let receipts = submissions.join_all().await;
    let receipts: Result<Vec<_>, _> = receipts.into_iter().collect();
    let (receipts, elapsed) = (receipts.expect("receipts"), started_at.elapsed());
    assert!(elapsed < SILENCE, "took {elapsed:?}");
    receipts
}

/// Submits through the CLI.
fn run_commands(cluster: &Cluster, connection: &Path) {
    let file = cluster.folder().join("order.txt").display().to_string();
    std::fs::write(&file, "an order").expect("a file");
    let connection = connection.display().to_string();
    for arguments in [
        &["broadcast", "--acknowledge", "committed", &file][..],
        &["bench", "-n", "100", "--payload", "100"],
        &["bench", "-n", "100", "--idempotent"],
    ] {
        let output = cluster.ordain(&[arguments, &["-c", &connection]].concat());
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{arguments:?}: {errors}");
    }
}

pub(crate) async fn clients_need_a_quorum_but_no_specific_member() {
    let mut cluster = Cluster::start(&ClusterSpec::bft(4)).await;
    let (connection, _relay) = connection_file(&cluster).await;
    let file = ConnectionFile::read(&connection).expect("a connection file");
    let options = Options {
        silence: SILENCE,
        ..Options::default()
    };
    let client = Client::new(&file, options).expect("a client");
    let mut receipts = submit(&client).await;
    // Member 0 is the leader and the client's source of blocks.
    cluster.members[0].node.pause();
    receipts.extend(submit(&client).await);
    cluster.members[0].node.resume();
    let height = cluster.highest_other_height(0).await;
    cluster.until_height(0, height).await;

    cluster.members[3].node.kill();
    receipts.extend(submit(&client).await);
    client.send("one more").await.expect("a quorum accepts it");
    run_commands(&cluster, &connection);

    let mut positions: Vec<_> = receipts
        .iter()
        .map(|receipt| (receipt.block, receipt.index))
        .collect();
    positions.sort_unstable();
    positions.dedup();
    assert_eq!(positions.len(), 3 * SUBMISSIONS);
    cluster.assert_no_panic();
}

pub(crate) async fn config_update_to_all_members_succeeds_until_resubmitted() {
    let cluster = Cluster::start(&ClusterSpec::bft(4)).await;
    let update = cluster.batch_update(0).await;
    for node in ALL {
        let response = cluster.submit(node, update.clone()).await;
        assert!(response.is_ok(), "member {node}: {response:?}");
    }
    let again = cluster.submit(2, update).await.expect_err("it is in a block");
    assert_eq!(
        again.unavailable(),
        "failed to submit request: request already processed"
    );
}
