//! Tests a node that archives to a real S3 server. The `weed` binary from the `seaweedfs` package must be in `PATH`.
//!
//! Run with `cargo suite s3`. `ORDAIN_ARCHIVE_MB` sets how much data the last case archives and reads back, and
//! `-- --nocapture` prints its measurements.

mod server;

use std::time::{Duration, Instant};

use bytes::Bytes;
use sdk::deliver::{DeliverStream, Position, Resume, Seek};
use server::{Fault, Relay, Server, archiving_at};
use tests::fixture::cluster::check::oracle;
use tests::fixture::cluster::{Cluster, ClusterSpec};
use tests::fixture::command::ended_with;
use tests::fixture::{memory, variables};
use tests::oracle::Oracle;

/// Asserts that ordering continues, the node reports the archive problem, and no unarchived block is pruned.
async fn assert_waits(cluster: &Cluster, oracle: &Oracle) {
    let height = cluster
        .info(0)
        .await
        .expect("the request should get a response")
        .height;
    cluster.grow(0, 6, oracle).await;
    let retention = cluster
        .until_retention(0, "trouble", |retention| retention.trouble.is_some())
        .await;
    println!("{}", retention.trouble.unwrap_or_default());
    assert!(
        retention.first_block < height,
        "{} of {height}",
        retention.first_block
    );
}

/// Waits until all eligible blocks are pruned.
async fn assert_catches_up(cluster: &Cluster) {
    let height = cluster
        .info(0)
        .await
        .expect("the request should get a response")
        .height;
    let pruned = async || {
        cluster
            .ordain_at(0, &["channel", "prune", "fixture"])
            .status
            .success()
            .then_some(())
    };
    cluster.wait_for_some("a pruning that succeeds", pruned).await;
    cluster
        .until_retention(0, "no failure", |retention| {
            retention.first_block + 5 >= height && retention.trouble.is_none()
        })
        .await;
}

/// Empties the node's cache.
fn restart(cluster: &mut Cluster) {
    cluster.members[0].node.kill();
    cluster.launch(&[0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn stopped_slow_silent_or_truncating_server_loses_nothing() {
    let mut server = Server::new();
    let relay = Relay::before(server.address()).await;
    let spec = ClusterSpec::with_members(1)
        .with_small_segments()
        .with_ledger("Retain", "4 blocks");
    let (mut cluster, oracle) = (Cluster::start(&archiving_at(spec, relay.address)).await, oracle());
    cluster.grow(0, 12, &oracle).await;
    assert_catches_up(&cluster).await;

    for fault in [Fault::HalfRequests, Fault::TruncatedResponse, Fault::Silent] {
        relay.set(fault);
        restart(&mut cluster);
        assert_waits(&cluster, &oracle).await;
        if fault != Fault::HalfRequests {
            let error = cluster
                .chain_of(0, &cluster.signer())
                .await
                .expect_err("no old blocks");
            assert!(error.to_string().contains("NOT_FOUND"), "{fault:?}: {error}");
        }
        relay.set(Fault::None);
        assert_catches_up(&cluster).await;
    }

    server.kill();
    assert_waits(&cluster, &oracle).await;
    server.start();
    assert_catches_up(&cluster).await;

    relay.set(Fault::Slow);
    restart(&mut cluster);
    cluster.grow(0, 2, &oracle).await;
    assert_catches_up(&cluster).await;
    cluster.assert_converged(&[0], &oracle).await;

    relay.set(Fault::Silent);
    cluster.grow(0, 2, &oracle).await;
    cluster.stop(&[0]);
    relay.set(Fault::None);
    ended_with(0, &cluster.ledger_tool(0, &["export", "fixture", "-o", "copy"]));
    ended_with(
        0,
        &cluster.ledger_tool(0, &["import", "copy", "--location", "restored"]),
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn wrong_settings_are_reported_and_new_prefix_stops_pruning() {
    let server = Server::new();
    let spec = ClusterSpec::with_members(1)
        .with_small_segments()
        .with_ledger("Retain", "4 blocks");
    let (mut cluster, oracle) = (
        Cluster::start(&archiving_at(spec, server.address())).await,
        oracle(),
    );
    cluster.grow(0, 8, &oracle).await;
    cluster.until_pruned(0, 5).await;
    for (name, value, expected) in [
        (
            "AWS_REGION",
            "us-east-1",
            "the archive contains the pruned blocks of channel",
        ),
        (
            "AWS_SECRET_ACCESS_KEY",
            "wrong",
            "check AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY",
        ),
        (
            "ORDERER_FILELEDGER_ARCHIVE",
            "s3://mistyped/nodes/o1",
            "check the bucket name",
        ),
        (
            "ORDERER_FILELEDGER_ARCHIVE",
            "s3://blocks/nodes/o2",
            "is empty or is a different archive",
        ),
    ] {
        let mut check = cluster.orderer_command(0, &["config", "check"]);
        let printed = ended_with(0, &check.env(name, value).output().expect("orderer should run"));
        assert!(printed.contains(expected), "{printed}");
    }

    cluster.set_ledger(0, "Archive", "s3://blocks/nodes/o2");
    restart(&mut cluster);
    assert_waits(&cluster, &oracle).await;
    assert_eq!(cluster.until_pruned(0, 0).await.first_block, 5);
    ended_with(
        0,
        &cluster.ordain_at(0, &["channel", "accept-archive", "fixture", "--yes"]),
    );
    assert_catches_up(&cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn memory_stays_flat_while_blocks_are_archived_and_read_back() {
    const ENVELOPE_BYTES: usize = 1 << 20;
    /// Allows for one segment, the archive cache and memory retained by the allocator.
    const MORE_BYTES_MAX: u64 = 256 << 20;
    let blocks: u64 = variables::number("ORDAIN_ARCHIVE_MB", 640);
    let server = Server::new();
    let mut spec =
        archiving_at(ClusterSpec::with_members(1), server.address()).with_ledger("Retain", "64 MB");
    spec.batch.max_message_count = 1;
    let mut cluster = Cluster::start(&spec).await;
    let (signer, started_at) = (cluster.signer(), Instant::now());
    let peak = |cluster: &Cluster| memory::peak_bytes(cluster.members[0].node.id());
    let data: Bytes = (0..ENVELOPE_BYTES).map(|_| rand::random::<u8>()).collect();
    let mut peaks = Vec::new();
    for part in 1..=4 {
        for _ in 0..blocks / 4 {
            cluster
                .submit(0, signer.transaction(data.clone()).bytes)
                .await
                .expect("committed");
        }
        let due = (part * (blocks / 4)).saturating_sub(128);
        while cluster.until_pruned(0, 0).await.first_block < due {
            assert!(
                started_at.elapsed().as_secs() < 120 + blocks,
                "the archive is too slow"
            );
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
        peaks.push(peak(&cluster));
    }
    let in_mb = |peaks: &[u64]| peaks.iter().map(|bytes| bytes >> 20).collect::<Vec<_>>();
    println!(
        "{blocks} MB ordered and archived in {:?}; peak MB by quarter: {:?}",
        started_at.elapsed(),
        in_mb(&peaks)
    );
    assert!(peaks[3] < peaks[0] + MORE_BYTES_MAX);

    restart(&mut cluster);
    cluster.leader().await;
    let (connection, started_at) = (
        cluster.connect(0).await.expect("the connection should succeed"),
        Instant::now(),
    );
    let mut stream = DeliverStream::new(
        &connection,
        signer,
        Seek::range(Position::Oldest, Position::Newest),
        Resume::NEVER,
    );
    let mut peaks = Vec::new();
    while let Some(block) = stream.next().await.expect("every block") {
        if block.number().0.is_multiple_of(blocks / 4) {
            peaks.push(peak(&cluster));
        }
    }
    println!(
        "read back in {:?}; peak MB at the start and by quarter: {:?}",
        started_at.elapsed(),
        in_mb(&peaks)
    );
    assert!(peaks[4] < peaks[0] + MORE_BYTES_MAX);
}
