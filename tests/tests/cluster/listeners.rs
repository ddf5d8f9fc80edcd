//! The services on the client listener and on the separate cluster listener (`General.Cluster.Listen*`).
//!
//! Fabric serves `AtomicBroadcast` on the general listener and the cluster service on the cluster listener
//! (`docs/spec/wire.md` §1). Ordain serves blocks on both, so that members can fetch them at their cluster addresses.

use bytes::Bytes;
use protos::SealedBlock;
use protos::block::Hash;
use protos::wire::common::Status;
use sdk::Target;
use sdk::broadcast::{BroadcastError, BroadcastOptions, submit_all};
use sdk::deliver::{DeliverError, DeliverStream, Position, Resume, Seek};
use sdk::envelope::EnvelopeSigner;
use tests::fixture::cluster::check::oracle;
use tests::fixture::cluster::peer::{self, PeerConnection};
use tests::fixture::cluster::{Cluster, ClusterSpec};
use tests::oracle::Oracle;
use tonic::Code;

/// Three members that cannot reach each other's client addresses.
fn spec() -> ClusterSpec {
    ClusterSpec {
        own_listeners: true,
        endpoints: Some(vec!["127.0.0.1:9".parse().expect("the address should be valid")]),
        ..ClusterSpec::with_members(3)
    }
}

/// Returns the cluster listener of `node`, with another member's credentials.
fn cluster_listener(cluster: &Cluster, node: usize) -> Target {
    Target {
        address: cluster.members[node].addresses().cluster.clone(),
        tls: Some(cluster.members[(node + 1) % 3].tls_files().client()),
    }
}

/// Returns the hashes of the blocks that `target` delivers to `signer`.
async fn blocks_at(target: &Target, signer: &EnvelopeSigner) -> Result<Vec<Hash>, DeliverError> {
    let connection = target.connect().await.expect("the connection should succeed");
    let seek = Seek::range(Position::Oldest, Position::Newest);
    let mut stream = DeliverStream::new(&connection, signer.clone(), seek, Resume::NEVER);
    let mut hashes = Vec::new();
    while let Some(block) = stream.next().await? {
        hashes.push(*block.hash());
    }
    Ok(hashes)
}

pub(crate) async fn client_and_cluster_traffic_use_separate_listeners() {
    let mut cluster = Cluster::start(&spec()).await;
    let (all, oracle) = (cluster.all(), oracle());
    // Each member forwards its envelopes to the leader, which replicates them.
    cluster.orders(&all, &oracle).await;
    assert_listeners_accept_own_traffic(&cluster, &oracle).await;
    let chain = cluster.agree(&all, &oracle).await;
    assert_blocks_are_read(&cluster, &chain).await;

    // A wiped member fetches the whole chain from the others.
    cluster.members[2].node.kill();
    cluster.members[2].wipe();
    cluster.members[2].node.start();
    cluster.join(&[2]).await;
    cluster.until_height(2, chain.len() as u64).await;
    let log = cluster.members[2].node.log();
    assert!(log.contains("Got block ["), "the node fetched no block: {log}");
    cluster.agree(&all, &oracle).await;
    cluster.assert_converged(&[0, 1], &oracle).await;
}

/// Asserts that the client listener accepts only envelopes, and the cluster listener only member messages.
async fn assert_listeners_accept_own_traffic(cluster: &Cluster, oracle: &Oracle) {
    let envelope = cluster
        .signer()
        .transaction(Bytes::from_static(b"elsewhere"))
        .bytes;
    oracle.sent(&envelope);
    let others = cluster_listener(cluster, 0);
    let connection = others.connect().await.expect("the connection should succeed");
    match submit_all(&connection, BroadcastOptions::default(), [envelope.clone()]).await {
        Err(BroadcastError::Broken { source, .. }) => {
            assert_eq!(source.code(), Code::Unimplemented, "{source}");
            assert!(source.message().contains("Broadcast"), "{source}");
        }
        other => panic!("Broadcast on the listener for orderers: {other:?}"),
    }
    oracle.refused(&envelope, "not served there");

    let step = [peer::submit("fixture", envelope, None)];
    let member = cluster.members[1].tls_files();
    let refused = PeerConnection::open(cluster, 0, &member).await.send(&step).await;
    assert_eq!(refused.code(), Code::Unimplemented, "{refused}");
    assert!(refused.message().contains("Step"), "{refused}");
}

/// Asserts that channel readers can fetch blocks from the cluster listener.
async fn assert_blocks_are_read(cluster: &Cluster, chain: &[SealedBlock]) {
    let others = cluster_listener(cluster, 0);
    let chain: Vec<_> = chain.iter().map(|block| *block.hash()).collect();
    let read = blocks_at(&others, &cluster.signer()).await;
    assert_eq!(read.expect("blocks"), chain);
    let outsider = Cluster::new(&ClusterSpec::with_members(1)).signer();
    match blocks_at(&others, &outsider).await {
        Err(DeliverError::Refused { status }) => assert_eq!(status, Status::Forbidden as i32),
        other => panic!("blocks for a stranger: {other:?}"),
    }
}
