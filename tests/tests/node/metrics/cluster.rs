//! Metrics of the leader and of the streams between members.

use super::*;

#[test]
fn members_report_leader_and_cluster_size() {
    runtime().block_on(async {
        // The expected counts assume a stable leader and no retried envelopes.
        let mut spec = ClusterSpec::with_members(3).with_spares(1);
        spec.options.election_tick = 50;
        let mut scraped = Scraped::start(&spec).await;
        let of = |name: &str| format!("{name}{{channel=\"fixture\"}}");
        for scraper in &scraped.scrapers[..3] {
            scraper.wait_for("each member has heard of the leader", |scrape| {
                scrape.get(&of("consensus_etcdraft_active_nodes")) == Some(3.0)
            });
        }
        let oracle = oracle();
        scraped.cluster.orders(&[0, 1, 2], &oracle).await;
        let leader = scraped.cluster.leader().await;
        let height = scraped
            .cluster
            .equal_heights(&[0, 1, 2], scraped.cluster.channel())
            .await;
        let newest = u32::try_from(height - 1).map(f64::from).expect("a short chain");
        for (node, scraper) in scraped.scrapers[..3].iter().enumerate() {
            let scrape = scraper.wait_for("all members active, and nothing left to do", |scrape| {
                scrape.get(&of("consensus_etcdraft_active_nodes")) == Some(3.0)
                    && scrape.get(&of("consensus_etcdraft_committed_block_number")) == Some(newest)
                    && scrape.get(&of("ordain_channel_lag_blocks")) == Some(0.0)
                    && scrape.get(&of("ordain_chain_pending_envelopes")) == Some(0.0)
            });
            let value = |name: &str| scrape.value(&of(name));
            let leads = f64::from(u8::from(node == leader));
            assert_eq!(value("consensus_etcdraft_is_leader"), leads, "node {node}");
            assert_eq!(value("consensus_etcdraft_cluster_size"), 3.0);
            assert_eq!(
                [value("ordain_raft_quorum_have"), value("ordain_raft_quorum_need")],
                [3.0, 2.0]
            );
            assert!(value("ordain_raft_leader_id") >= 1.0);
            assert_eq!(value("consensus_etcdraft_normal_proposals_received"), 1.0);
            assert_eq!(value("consensus_etcdraft_proposal_failures"), 0.0);
            assert!(value("consensus_etcdraft_leader_changes") >= 1.0);
            assert!(value("consensus_etcdraft_data_persist_duration_count") >= newest);
            assert!(scrape.value("etcd_disk_wal_fsync_duration_seconds_count") >= 1.0);
            assert_eq!(value("participation_consensus_relation"), 1.0);
            // One connection per message kind and peer, opened on first use.
            let connections = scrape.value("cluster_comm_egress_tls_connection_count");
            assert!((2.0..=6.0).contains(&connections), "{connections}");
            assert!((2.0..=6.0).contains(&value("cluster_comm_egress_queue_workers")));
            assert!(scrape.value("cluster_comm_ingress_stream_count") >= 2.0);
            let blocks_cut = scrape.get(&of("blockcutter_block_fill_duration_count"));
            assert_eq!(blocks_cut.unwrap_or_default(), leads * newest, "node {node}");
        }
        let follower_scrape = scraped.scrapers[3].wait_for("the follower has all blocks", |scrape| {
            scrape.get(&of("ledger_blockchain_height")) == Some(newest + 1.0)
                && scrape.get(&of("ordain_channel_lag_blocks")) == Some(0.0)
        });
        assert_eq!(
            follower_scrape.value(&of("participation_consensus_relation")),
            2.0
        );
        assert_eq!(follower_scrape.get(&of("consensus_etcdraft_is_leader")), None);

        scraped.cluster.members[leader].node.kill();
        let next = scraped.cluster.leader_other_than(leader).await;
        let scrape = scraped.scrapers[next].wait_for("two members are left", |scrape| {
            scrape.get(&of("ordain_raft_quorum_have")) == Some(2.0)
        });
        assert_eq!(scrape.value(&of("consensus_etcdraft_is_leader")), 1.0);
    });
}

const STREAMS: &str = "cluster_comm_egress_stream_count{channel=\"fixture\"}";

const CONNECTIONS: &str = "cluster_comm_egress_tls_connection_count";

const STALLED: &str = "ordain_cluster_streams_stalled_count";

/// A load that exceeds the flow-control windows of a stream to a peer.
const LARGE: LoadSpec = LoadSpec {
    send_interval: Duration::from_millis(50),
    in_flight_max: 8,
    acknowledge: Acknowledge::Committed,
    data_bytes: 400_000,
};

/// Number of envelopes that demonstrates progress.
const PROGRESS_ACKS: usize = 10;

/// Three members with a stable leader, which closes a stream that is not read for `timeout`.
fn members_with_stream_timeout(timeout: &str) -> ClusterSpec {
    let mut spec = ClusterSpec::with_members(3).with_stable_leader();
    spec.variables = vec![(
        "ORDERER_GENERAL_CLUSTER_RPCTIMEOUT".to_owned(),
        timeout.to_owned(),
    )];
    // Enough unacknowledged blocks to fill a consenter's window or the socket buffers.
    spec.options.max_inflight_blocks = 64;
    spec
}

/// The relay keeps reading from its socket. With a paused peer, TCP's user timeout, which equals the stream timeout, could
/// close the connection first.
#[test]
fn stream_that_a_peer_does_not_read_counts_as_stalled() {
    runtime().block_on(async {
        let mut spec = members_with_stream_timeout("3s");
        let relays = spec.delay_links(Duration::ZERO).await;
        let Scraped { cluster, scrapers } = Scraped::start(&spec).await;
        let (all, oracle) = (cluster.all(), oracle());
        cluster.orders(&all, &oracle).await;
        let leader = cluster.leader().await;
        assert_eq!(scrapers[leader].scrape().value(STALLED), 0.0);

        let relay = &relays[(leader + 1) % 3];
        relay.hold(true);
        let load = Load::start(&cluster, &[leader], &oracle, LARGE);
        scrapers[leader].wait_for("a stall is counted", |scrape| scrape.value(STALLED) > 0.0);
        load.wait_for_progress(PROGRESS_ACKS).await;
        load.stop().await;
        relay.hold(false);
        cluster.agree(&all, &oracle).await;
    });
}

/// The peer is paused (its connections stay open but are not read), then killed, then restarted. A stream
/// timeout would discard the queue, possibly between two scrapes.
#[test]
fn paused_and_dead_peers_show_in_egress_metrics() {
    runtime().block_on(async {
        let Scraped {
            mut cluster,
            scrapers,
        } = Scraped::start(&members_with_stream_timeout("1h")).await;
        let (all, oracle) = (cluster.all(), oracle());
        cluster.orders(&all, &oracle).await;
        let leader = cluster.leader().await;
        let [sick, well] = [(leader + 1) % 3, (leader + 2) % 3];
        let towards = [
            Towards::for_node(&cluster, sick),
            Towards::for_node(&cluster, well),
        ];
        let seen = &scrapers[leader];
        let before = seen.scrape();
        assert_eq!(
            [before.value(STALLED), before.value(&towards[0].dropped)],
            [0.0, 0.0]
        );
        // The heartbeat and block queues hold 100 messages each. The transaction queue is bounded by bytes.
        assert_eq!(before.value(&towards[0].capacity), 200.0);

        cluster.members[sick].node.pause();
        let load = Load::start(&cluster, &[leader, well], &oracle, LARGE);
        seen.wait_for("blocks are queued for the paused peer", |scrape| {
            scrape.value(&towards[0].length) > 0.0 && scrape.value(&towards[0].bytes) > 400_000.0
        });
        load.wait_for_progress(PROGRESS_ACKS).await;
        cluster.members[sick].node.kill();
        let gone = seen_gone(seen, &towards[0], &before);
        load.wait_for_progress(PROGRESS_ACKS).await;
        load.stop().await;
        let now = seen.scrape();
        let [to_sick, to_well] = towards.each_ref().map(|series| now.value(&series.sent));
        assert_eq!(to_sick, gone.value(&towards[0].sent), "nothing is sent to nobody");
        assert!(to_well > gone.value(&towards[1].sent));
        assert_eq!(now.value(&towards[1].dropped), 0.0);

        cluster.members[sick].node.start();
        cluster.orders(&all, &oracle).await;
        seen.wait_for("all that waited is sent", |scrape| {
            scrape.value(STREAMS) >= before.value(STREAMS)
                && scrape.value(&towards[0].length) <= 1.0
                && scrape.value(&towards[0].sent) > to_sick
        });
        cluster.agree(&all, &oracle).await;
    });
}

fn seen_gone(seen: &Scraper, towards: &Towards, before: &Scrape) -> Scrape {
    let what = "its streams are gone, and heartbeats give way to newer ones";
    seen.wait_for(what, |scrape| {
        scrape.value(STREAMS) <= before.value(STREAMS) - 2.0
            && scrape.value(CONNECTIONS) <= before.value(CONNECTIONS) - 2.0
            && scrape.value(&towards.dropped) > 0.0
    })
}

/// The egress queue and stream series for one peer.
struct Towards {
    capacity: String,
    length: String,
    bytes: String,
    dropped: String,
    sent: String,
}

impl Towards {
    fn for_node(cluster: &Cluster, node: usize) -> Self {
        let host = &cluster.members[node].addresses().cluster;
        let queue =
            |name: &str| format!("{name}{{channel=\"fixture\",host=\"{host}\",msg_type=\"consensus\"}}");
        let peer = |name: &str| format!("{name}{{channel=\"fixture\",host=\"{host}\"}}");
        Self {
            capacity: queue("cluster_comm_egress_queue_capacity"),
            length: queue("cluster_comm_egress_queue_length"),
            bytes: queue("ordain_cluster_egress_queue_bytes"),
            dropped: peer("cluster_comm_msg_dropped_count"),
            sent: peer("cluster_comm_msg_send_time_count"),
        }
    }
}
