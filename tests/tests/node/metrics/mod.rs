//! Node metrics, compared with the actual activity.

#![expect(
    clippy::float_cmp,
    reason = "counts are whole numbers, which floating point compares exactly"
)]

use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead as _, BufReader};
use std::net::{TcpListener, UdpSocket};
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use bytes::Bytes;
use orderer::metrics::Metrics;
use orderer::metrics::family::Kind;
use protos::ChannelId;
use sdk::broadcast::{Acknowledge, BroadcastError, BroadcastOptions, submit_all};
use sdk::deliver::{DeliverStream, Position, Resume, Seek};
use tests::fixture::clients::read_chain;
use tests::fixture::cluster::check::{TIMEOUT, oracle};
use tests::fixture::cluster::load::{Load, LoadSpec};
use tests::fixture::cluster::{Cluster, ClusterSpec};
use tests::fixture::metrics::{Scrape, Scraper, with_variables};
use tests::fixture::network::{Network, NetworkSpec};

mod cluster;
mod documented;
mod statsd;

/// Number of envelopes sent at each acknowledgement level.
const SENT: u32 = 25;

fn runtime() -> tokio::runtime::Runtime {
    tokio::runtime::Runtime::new().expect("the runtime should start")
}

async fn send(network: &Network, level: Acknowledge, count: u32) {
    let signer = network.signer();
    let envelopes = (0..count).map(|_| signer.transaction(Bytes::from_static(b"counted")).bytes);
    let options = BroadcastOptions {
        acknowledge: Some(level),
        ..BroadcastOptions::default()
    };
    let responded = submit_all(&network.connect().await, options, envelopes).await;
    assert_eq!(
        responded.expect("all submissions should be accepted"),
        u64::from(count)
    );
}

async fn send_rejected(network: &Network, envelope: Bytes) {
    let connection = network.connect().await;
    let refused = submit_all(&connection, BroadcastOptions::default(), [envelope]).await;
    assert!(
        matches!(refused, Err(BroadcastError::Refused { .. })),
        "{refused:?}"
    );
}

/// Nodes of a cluster, and a scraper for each.
struct Scraped {
    cluster: Cluster,
    scrapers: Vec<Scraper>,
}

impl Scraped {
    /// Starts the nodes and joins all of them to the channel.
    async fn start(spec: &ClusterSpec) -> Self {
        let mut cluster = Cluster::new(spec);
        let members = cluster.members.iter_mut();
        let scrapers = members.map(|member| Scraper::on(&mut member.node)).collect();
        let all = cluster.all();
        cluster.launch(&all);
        cluster.join(&all).await;
        cluster.leader().await;
        Self { cluster, scrapers }
    }
}

#[test]
fn node_counts_requests_and_blocks() {
    let runtime = runtime();
    let mut network = Network::new(&NetworkSpec::default());
    let scraper = Scraper::on(&mut network.node);
    network.node.start();
    let height = runtime.block_on(async {
        network.join().await;
        send(&network, Acknowledge::Accepted, SENT).await;
        send(&network, Acknowledge::Committed, SENT).await;
        send_rejected(&network, network.impostor().transaction(Bytes::new()).bytes).await;
        let elsewhere = ChannelId::parse("elsewhere").expect("a name");
        send_rejected(
            &network,
            network.signer_of(&elsewhere).transaction(Bytes::new()).bytes,
        )
        .await;
        u32::try_from(read_chain(&network).await.len()).expect("a short chain")
    });
    // The last streams end a moment after their last message.
    let scrape = scraper.wait_for("all streams ended", |scrape| {
        ended(scrape, "grpc_server_stream_requests_completed") == 4.0
            && scrape.get("deliver_streams_closed") == Some(1.0)
    });
    assert_broadcast(&scrape);
    assert_blocks(&scrape, f64::from(height));
    assert_node(&scrape);
}

/// Returns the number of Broadcast streams that this metric counts as ended. A rejected client may disconnect before
/// the node closes its stream.
fn ended(scrape: &Scrape, metric: &str) -> f64 {
    let count = |code: &str| {
        let labels = format!("code=\"{code}\",method=\"Broadcast\",service=\"orderer_AtomicBroadcast\"");
        scrape.get(&format!("{metric}{{{labels}}}")).unwrap_or(0.0)
    };
    count("OK") + count("Canceled")
}

/// Checks the counts of sent and rejected envelopes.
fn assert_broadcast(scrape: &Scrape) {
    let sent = f64::from(2 * SENT);
    let success = "{channel=\"fixture\",status=\"SUCCESS\",type=\"ENDORSER_TRANSACTION\"}";
    let forbidden = "{channel=\"fixture\",status=\"FORBIDDEN\",type=\"ENDORSER_TRANSACTION\"}";
    let unknown = "{channel=\"unknown\",status=\"BAD_REQUEST\",type=\"ENDORSER_TRANSACTION\"}";
    let of = |name: &str, labels: &str| scrape.value(&format!("{name}{labels}"));
    for (labels, count) in [(success, sent), (forbidden, 1.0), (unknown, 1.0)] {
        assert_eq!(of("broadcast_processed_count", labels), count, "{labels}");
        assert_eq!(of("broadcast_validate_duration_count", labels), count, "{labels}");
    }
    assert_eq!(of("broadcast_enqueue_duration_count", success), sent);
    assert_eq!(
        of("ordain_refused_count", "{channel=\"fixture\",reason=\"denied\"}"),
        1.0
    );
    assert_eq!(
        of(
            "ordain_refused_count",
            "{channel=\"unknown\",reason=\"unknown_channel\"}"
        ),
        1.0
    );
    let method = "{method=\"Broadcast\",service=\"orderer_AtomicBroadcast\"}";
    assert_eq!(of("grpc_server_stream_requests_received", method), 4.0);
    assert_eq!(of("grpc_server_stream_messages_received", method), sent + 2.0);
    assert_eq!(of("grpc_server_stream_messages_sent", method), sent + 2.0);
    assert_eq!(ended(scrape, "grpc_server_stream_request_duration_count"), 4.0);
    // Each client has its own connection.
    assert!(of("grpc_comm_conn_opened", "") >= 5.0);
    assert!(of("grpc_comm_conn_closed", "") <= of("grpc_comm_conn_opened", ""));
}

/// Checks the block metrics after a chain of this height has been read once.
fn assert_blocks(scrape: &Scrape, height: f64) {
    let channel = |name: &str| scrape.value(&format!("{name}{{channel=\"fixture\"}}"));
    // The genesis block came from the join and was not cut.
    let cut = height - 1.0;
    assert_eq!(channel("ledger_blockchain_height"), height);
    assert_eq!(channel("ledger_blockstorage_commit_time_count"), cut);
    assert_eq!(channel("blockcutter_block_fill_duration_count"), cut);
    assert!(channel("ordain_ledger_sync_blocks_count") <= cut);
    assert_eq!(channel("ordain_ledger_sync_blocks_sum"), cut);
    let stage = |name: &str| {
        scrape.value(&format!(
            "ordain_stage_duration_seconds_count{{channel=\"fixture\",stage=\"{name}\"}}"
        ))
    };
    let taken = f64::from(2 * SENT);
    assert_eq!([stage("order"), stage("write")], [cut, cut]);
    assert_eq!([stage("validate"), stage("total")], [taken + 1.0, taken]);
    let deliver = "{channel=\"fixture\",data_type=\"block\",filtered=\"false\"}";
    assert_eq!(scrape.value(&format!("deliver_blocks_sent{deliver}")), height);
    assert_eq!(scrape.value(&format!("deliver_requests_received{deliver}")), 1.0);
    let completed = "deliver_requests_completed{channel=\"fixture\",data_type=\"block\",filtered=\"false\",success=\"true\"}";
    assert_eq!(scrape.value(completed), 1.0);
    assert_eq!(scrape.value("deliver_streams_opened"), 1.0);
    let sent = "grpc_server_stream_messages_sent{method=\"Deliver\",service=\"orderer_AtomicBroadcast\"}";
    assert_eq!(scrape.value(sent), height + 1.0);
    assert_eq!(channel("participation_consensus_relation"), 1.0);
    assert_eq!(channel("participation_status"), 1.0);
    for idle in [
        "ordain_channel_quarantined",
        "ordain_channel_clock_skew_seconds",
        "ordain_channel_damaged",
        "ordain_channel_identity_refused",
        "ordain_channel_published_without_vote",
        "ordain_ledger_first_block",
        "ordain_ledger_archived_height",
        "ordain_ledger_archive_missing_blocks",
        "ordain_ledger_retention_stalled",
        "ordain_deliver_missing_blocks_count",
        "ordain_channel_lag_blocks",
        "ordain_chain_mailbox_bytes",
        "ordain_submissions_dropped_count",
    ] {
        assert_eq!(channel(idle), 0.0, "{idle}");
    }
}

/// Checks the node-level metrics.
fn assert_node(scrape: &Scrape) {
    let version = format!("fabric_version{{version=\"{}\"}}", env!("CARGO_PKG_VERSION"));
    assert_eq!(scrape.value(&version), 1.0);
    assert_eq!(scrape.value("ordain_intake_paused"), 0.0);
    for folder in ["ledger", "raft_log"] {
        let free = scrape.value(&format!("ordain_disk_free_bytes{{folder=\"{folder}\"}}"));
        let size = scrape.value(&format!("ordain_disk_size_bytes{{folder=\"{folder}\"}}"));
        assert!(0.0 < free && free <= size, "{folder}: {free} of {size}");
    }
    for role in ["enrolment", "server_tls", "admin_tls"] {
        let days = scrape.value(&format!("ordain_certificate_days_left{{role=\"{role}\"}}"));
        assert!((3000.0..4000.0).contains(&days), "{role}: {days}");
    }
    for counts in ["logging_entries_checked", "logging_entries_written"] {
        assert!(scrape.value(&format!("{counts}{{level=\"info\"}}")) > 0.0);
    }
    assert!(scrape.value("process_cpu_seconds_total") > 0.0);
    assert!(scrape.value("process_resident_memory_bytes") > 1e6);
    // Metrics that tools search for.
    for (name, kind) in [
        ("grpc_server_stream_request_duration", "histogram"),
        ("grpc_comm_conn_opened", "counter"),
        ("grpc_comm_conn_closed", "counter"),
    ] {
        assert_eq!(scrape.kind(name), Some(kind), "{name}");
    }
}

#[test]
fn a_removed_channel_leaves_no_series() {
    let runtime = runtime();
    let mut network = Network::new(&NetworkSpec::default());
    let scraper = Scraper::on(&mut network.node);
    network.node.start();
    runtime.block_on(async {
        network.join().await;
        send(&network, Acknowledge::Committed, SENT).await;
        read_chain(&network).await;
    });
    assert!(scraper.scrape().mentioning("fixture").len() > 50);
    runtime.block_on(async {
        network
            .admin()
            .remove(network.channel())
            .await
            .expect("the channel should be removed");
    });
    scraper.wait_for("nothing of the channel", |scrape| {
        scrape.mentioning("fixture").is_empty()
    });
    runtime.block_on(async {
        network.join().await;
        send(&network, Acknowledge::Committed, 1).await;
    });
    let success =
        "broadcast_processed_count{channel=\"fixture\",status=\"SUCCESS\",type=\"ENDORSER_TRANSACTION\"}";
    assert_eq!(scraper.scrape().value(success), 1.0);
}
