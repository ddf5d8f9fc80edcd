//! Resent envelopes are ordered once (`docs/spec/idempotent.md`). `ORDAIN_OUTAGE_SECONDS` sets the length of an outage.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use client::genesis::ConsensusKind;
use prost::Message as _;
use protos::Height;
use protos::idempotent::{Disposition, IdempotentRequest, IdempotentResponse, QUERY};
use sdk::{Client, ConnectionFile, Options, Receipt, Start};
use tests::fixture::candidate::Program;
use tests::fixture::clients::until;
use tests::fixture::cluster::check::oracle;
use tests::fixture::cluster::{Cluster, ClusterSpec};
use tests::fixture::raw::{RawConnection, WINDOW_BYTES, framed};
use tokio::task::JoinSet;

use super::pruned::{archiving, start};

const SUBMITTERS: usize = 8;

#[derive(Clone, Copy)]
enum Outage {
    Pause,
    Partition,
}

/// Returns a client that starts with node `first`, and resends after one second.
fn client(cluster: &Cluster, first: usize) -> Client {
    let mut nodes = cluster.all();
    nodes.rotate_left(first);
    let file =
        ConnectionFile::read(&cluster.connection_file_of("application", &nodes)).expect("a connection file");
    let options = Options {
        silence: Duration::from_secs(1),
        ..Options::default()
    };
    Client::new(&file, options).expect("a client")
}

async fn keep_submitting(client: Client, count: Arc<AtomicUsize>, stop: Arc<AtomicBool>) -> Vec<Receipt> {
    let mut receipts = Vec::new();
    while !stop.load(Ordering::Relaxed) {
        receipts.push(client.submit("an order").await.expect("a receipt"));
        count.fetch_add(1, Ordering::Relaxed);
    }
    receipts
}

async fn submit_during(outage: Outage, mut spec: ClusterSpec) {
    let seconds = std::env::var("ORDAIN_OUTAGE_SECONDS").map_or(3, |text| text.parse().expect("a number"));
    let relays = spec.delay_links(Duration::ZERO).await;
    let cluster = Cluster::start(&spec).await;
    let (count, stop) = (Arc::<AtomicUsize>::default(), Arc::<AtomicBool>::default());
    let mut submitters = JoinSet::new();
    for first in cluster.all().into_iter().cycle().take(SUBMITTERS) {
        submitters.spawn(keep_submitting(
            client(&cluster, first),
            count.clone(),
            stop.clone(),
        ));
    }
    let progress = async |what: &str| {
        let wanted = count.load(Ordering::Relaxed) + 4 * SUBMITTERS;
        until(what, Duration::from_mins(1), || {
            count.load(Ordering::Relaxed) >= wanted
        })
        .await;
    };
    progress("receipts before the outage").await;
    let leader = cluster.leader().await;
    let follower = &cluster.members[(leader + 1) % spec.members].node;
    match outage {
        Outage::Pause => follower.pause(),
        Outage::Partition => relays[leader].hold(true),
    }
    tokio::time::sleep(Duration::from_secs(seconds)).await;
    progress("receipts during the outage").await;
    follower.resume();
    relays[leader].hold(false);
    progress("receipts after the outage").await;
    stop.store(true, Ordering::Relaxed);
    let mut receipts = submitters.join_all().await.concat();
    cluster.equal_heights(&cluster.all(), cluster.channel()).await;
    // A late copy on any node would precede this node's last transaction.
    for node in cluster.all() {
        receipts.push(
            client(&cluster, node)
                .submit("the last one")
                .await
                .expect("a receipt"),
        );
    }
    assert_chain_is(&cluster, receipts).await;
}

async fn assert_chain_is(cluster: &Cluster, mut receipts: Vec<Receipt>) {
    receipts.sort_by_key(|receipt| (receipt.block, receipt.index));
    let mut transactions = client(cluster, 0)
        .follow(Start::Oldest)
        .await
        .expect("transactions")
        .keep_repeats();
    for Receipt { tx_id, block, index } in receipts {
        let found = transactions
            .next()
            .await
            .expect("a block")
            .expect("a transaction");
        assert_eq!((found.tx_id, found.block, found.index), (tx_id, block, index));
    }
    cluster.assert_no_panic();
}

pub(crate) async fn raft_submissions_survive_outage_of_paused_node() {
    submit_during(Outage::Pause, ClusterSpec::with_members(3)).await;
}

pub(crate) async fn raft_submissions_survive_outage_of_partitioned_leader() {
    submit_during(Outage::Partition, ClusterSpec::with_members(3)).await;
}

pub(crate) async fn bft_submissions_survive_outage_of_paused_node() {
    submit_during(Outage::Pause, ClusterSpec::bft(4)).await;
}

pub(crate) async fn bft_submissions_survive_outage_of_partitioned_leader() {
    submit_during(Outage::Partition, ClusterSpec::bft(4)).await;
}

pub(crate) async fn solo_copies_share_a_position_across_restarts() {
    resend_across_restart(ClusterSpec {
        consensus: ConsensusKind::Solo,
        ..ClusterSpec::with_members(1)
    })
    .await;
}

pub(crate) async fn raft_copies_share_a_position_across_restarts() {
    resend_across_restart(ClusterSpec::with_members(3)).await;
}

pub(crate) async fn bft_copies_share_a_position_across_restarts() {
    resend_across_restart(ClusterSpec::bft(4)).await;
}

/// Sends two copies on one stream, until the node gives the same final response to both.
async fn send_twice(cluster: &Cluster, node: usize, envelope: &Bytes, height: Height) -> IdempotentResponse {
    let send = async || {
        let connection = RawConnection::open_to(&cluster.target(node), WINDOW_BYTES).await;
        let mut call = connection.call_idempotent().await;
        let request = framed(&IdempotentRequest::wrap(envelope.clone(), height));
        call.send(request.repeat(2).into()).await.ok()?;
        call.finish();
        let [first, second] = <[Bytes; 2]>::try_from(call.outcome().await.messages).ok()?;
        let [first, second] =
            [first, second].map(|message| IdempotentResponse::decode(message).expect("a response"));
        (second.disposition() != Disposition::Retry).then(|| {
            assert_eq!(first, second);
            first
        })
    };
    cluster.wait_for_some("responses to both copies", send).await
}

async fn resend_across_restart(spec: ClusterSpec) {
    let mut cluster = Cluster::new(&spec);
    cluster.launch(&cluster.all());
    cluster.join(&cluster.all()).await;
    let signed = cluster.signer().transaction("once".into());
    let query = send_twice(&cluster, 0, &signed.bytes, QUERY).await;
    assert_eq!((query.disposition(), query.height), (Disposition::Stale, 1));
    // As on a restored channel.
    for node in cluster.all() {
        let ahead = send_twice(&cluster, node, &signed.bytes, Height(2)).await;
        assert_eq!((ahead.disposition(), ahead.height), (Disposition::Stale, 1));
    }
    let first = send_twice(&cluster, 0, &signed.bytes, Height(1)).await;
    assert_eq!(
        (first.disposition(), first.block, first.index),
        (Disposition::Ordered, 1, 0)
    );
    cluster.stop(&cluster.all());
    cluster.launch(&cluster.all());
    // An unknown field changes the bytes of an envelope, but not its identity.
    let altered = Bytes::from([&signed.bytes[..], b"\x18\x01"].concat());
    for node in cluster.all() {
        assert_eq!(send_twice(&cluster, node, &altered, Height(1)).await, first);
    }
    let last = client(&cluster, 0)
        .submit("the last one")
        .await
        .expect("a receipt");
    assert_chain_is(
        &cluster,
        vec![
            Receipt {
                tx_id: signed.tx_id,
                block: 1,
                index: 0,
            },
            last,
        ],
    )
    .await;
}

pub(crate) async fn copy_older_than_the_unpruned_blocks_is_not_ordered() {
    let mut cluster = start(archiving(ClusterSpec::with_members(1)), &[0]).await;
    cluster.grow(0, 2, &oracle()).await;
    let envelope = cluster.signer().transaction("once".into()).bytes;
    let first = send_twice(&cluster, 0, &envelope, Height(3)).await;
    cluster.grow(0, 12, &oracle()).await;
    cluster.until_pruned(0, first.block + 1).await;
    assert_eq!(send_twice(&cluster, 0, &envelope, Height(3)).await, first);
    cluster.stop(&[0]);
    cluster.launch(&[0]);
    assert_eq!(
        send_twice(&cluster, 0, &envelope, Height(3)).await.disposition(),
        Disposition::Stale
    );
}

/// Node 0 runs `ORDAIN_OTHER`, which must lack idempotent submission. Leaders are restarted until both kinds have led.
async fn submit_beside_other_software(spec: ClusterSpec) {
    let mut cluster = Cluster::new(&spec.for_fabric());
    cluster.members[0]
        .node
        .set_program(Program::other().expect("ORDAIN_OTHER").path);
    cluster.launch(&cluster.all());
    cluster.join(&cluster.all()).await;
    let (mut receipts, mut has_led) = (Vec::new(), [false; 2]);
    loop {
        let leader = cluster.leader().await;
        for node in cluster.all() {
            receipts.push(
                client(&cluster, node)
                    .submit("an order")
                    .await
                    .expect("a receipt"),
            );
        }
        has_led[usize::from(leader == 0)] = true;
        if has_led == [true; 2] {
            return assert_chain_is(&cluster, receipts).await;
        }
        cluster.equal_heights(&cluster.all(), cluster.channel()).await;
        cluster.members[leader].node.kill();
        cluster.leader_other_than(leader).await;
        cluster.launch(&[leader]);
        cluster.until_consenter(leader).await;
    }
}

pub(crate) async fn mixed_raft_group_gives_receipts_under_either_leader() {
    submit_beside_other_software(ClusterSpec::with_members(3)).await;
}

pub(crate) async fn mixed_bft_group_gives_receipts_under_either_leader() {
    submit_beside_other_software(ClusterSpec::bft(4)).await;
}
