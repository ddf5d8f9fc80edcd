//! Metrics that a node sends through statsd.

use super::*;

/// The metrics listed in `docs/spec/dropin.md` §9, except the Go runtime metrics.
const STATSD: [&str; 11] = [
    "ordererorg_orderer.consensus.etcdraft.committed_block_number",
    "ordererorg_orderer.participation.consensus_relation",
    "ordererorg_orderer.ledger.blockchain_height",
    "ordererorg_orderer.ledger.blockstorage_commit_time",
    "ordererorg_orderer.logging.entries_checked.info:",
    "ordererorg_orderer.logging.entries_written.info:",
    "ordererorg_orderer.grpc.server.stream_requests_received.orderer_AtomicBroadcast.Deliver:",
    "ordererorg_orderer.grpc.server.stream_requests_completed.orderer_AtomicBroadcast.Deliver.",
    "ordererorg_orderer.grpc.server.stream_request_duration.orderer_AtomicBroadcast.Deliver.",
    "ordererorg_orderer.grpc.server.stream_messages_received.orderer_AtomicBroadcast.Deliver",
    "ordererorg_orderer.grpc.server.stream_messages_sent.orderer_AtomicBroadcast.Deliver",
];

/// Everything that a statsd server has received.
type Received = Arc<Mutex<String>>;

/// Checks the output of a single-node Raft channel that writes to this statsd server.
fn check_statsd(network: &str, address: &str, received: &Received) {
    let height = "ordererorg_orderer.ledger.blockchain_height.fixture:2.000000|g";
    let processed = "ordererorg_orderer.broadcast.processed_count.fixture.ENDORSER_TRANSACTION.SUCCESS:";
    runtime().block_on(async {
        let mut cluster = Cluster::new(&ClusterSpec::with_members(1));
        let variables = [
            ("ORDERER_METRICS_PROVIDER", "statsd"),
            ("ORDERER_METRICS_STATSD_NETWORK", network),
            ("ORDERER_METRICS_STATSD_ADDRESS", address),
            ("ORDERER_METRICS_STATSD_WRITEINTERVAL", "200ms"),
            ("ORDERER_METRICS_STATSD_PREFIX", "ordererorg_orderer"),
        ];
        with_variables(&mut cluster.members[0].node, &variables);
        cluster.launch(&[0]);
        cluster.join(&[0]).await;
        cluster.leader().await;
        cluster.orders(&[0], &oracle()).await;
        let connection = cluster.connect(0).await.expect("the connection should succeed");
        let seek = Seek::range(Position::Oldest, Position::Newest);
        let mut blocks = DeliverStream::new(&connection, cluster.signer(), seek, Resume::NEVER);
        while blocks.next().await.expect("blocks").is_some() {}
        drop(blocks);
        let deadline = Instant::now() + TIMEOUT;
        let missing = || {
            let text = received.lock().expect("the text");
            STATSD
                .into_iter()
                .chain([height, processed])
                .filter(|name| !text.contains(*name))
                .collect::<Vec<_>>()
        };
        while !missing().is_empty() {
            assert!(Instant::now() < deadline, "not received: {:?}", missing());
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    });
    let text = received.lock().expect("the text").clone();
    assert!(text.lines().any(|line| line == height), "{text}");
    // Counters are sent as deltas, whose sum must equal the number of envelopes sent.
    let counts = text.lines().filter_map(|line| line.strip_prefix(processed));
    assert_eq!(counts.collect::<Vec<_>>(), ["1.000000|c"]);
}

#[test]
fn statsd_is_written_over_tcp() {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = listener
        .local_addr()
        .expect("the socket should have an address")
        .to_string();
    let received = Received::default();
    let text = Arc::clone(&received);
    std::thread::spawn(move || {
        let (stream, _) = listener.accept().expect("the node connects");
        for line in BufReader::new(stream).lines().map_while(Result::ok) {
            let mut text = text.lock().expect("the text");
            text.push_str(&line);
            text.push('\n');
        }
    });
    check_statsd("tcp", &address, &received);
}

#[test]
fn statsd_is_written_over_udp() {
    let socket = UdpSocket::bind("127.0.0.1:0").expect("a port");
    let address = socket
        .local_addr()
        .expect("the socket should have an address")
        .to_string();
    let received = Received::default();
    let text = Arc::clone(&received);
    std::thread::spawn(move || {
        let mut packet = [0; 2048];
        while let Ok(bytes) = socket.recv(&mut packet) {
            *text.lock().expect("the text") += &String::from_utf8_lossy(&packet[..bytes]);
        }
    });
    check_statsd("udp", &address, &received);
}
