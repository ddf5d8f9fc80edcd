//! Listener limits, and the handling of clients that exceed them, over real sockets.

use std::future::poll_fn;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::future::join_all;
use h2::client::{Connection, SendRequest};
use h2::{Ping, Reason};
use sdk::{Address, Target};
use tests::fixture::clients::until;
use tests::fixture::cluster::check::TIMEOUT;
use tests::fixture::http::Caller;
use tests::fixture::metrics::Scraper;
use tests::fixture::network::{Network, NetworkSpec};
use tests::fixture::raw::{RawConnection, Rpc, framed};
use tests::fixture::wait;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::task::JoinHandle;
use tonic::Code;

/// Starts a node with these environment variables and no channel.
fn started(variables: &'static [(&'static str, &'static str)]) -> Network {
    let mut network = Network::new(&NetworkSpec {
        variables,
        ..NetworkSpec::default()
    });
    network.node.start();
    network
}

/// Starts a node with these environment variables and joins it to its channel.
async fn running(variables: &'static [(&'static str, &'static str)]) -> Network {
    let network = started(variables);
    network.join().await;
    network
}

/// Returns the value of the series that starts with `begin`, or 0 if it does not exist yet.
async fn metric(network: &Network, begin: &str) -> u64 {
    let text = metrics(network).await;
    let line = text.lines().find(|line| line.starts_with(begin));
    line.and_then(|line| line.rsplit(' ').next()?.parse().ok())
        .unwrap_or(0)
}

async fn metrics(network: &Network) -> String {
    let [_, tls] = network.node_folders();
    let pair = (tls.join("server.crt"), tls.join("server.key"));
    let caller = Caller::tls(
        network.operations_address(),
        &tls.join("ca.crt"),
        Some((&pair.0, &pair.1)),
    );
    let (status, text) = caller
        .get("/metrics")
        .await
        .expect("the request should get a response");
    assert_eq!(status, 200, "{text}");
    text
}

/// A raw HTTP/2 connection.
struct Raw {
    requests: SendRequest<Bytes>,
    connection: JoinHandle<Result<(), h2::Error>>,
    pings: h2::PingPong,
}

async fn raw(target: &Target) -> Raw {
    let stream = target.open().await.expect("the connection should succeed");
    let (requests, mut connection) = h2::client::handshake(stream).await.expect("HTTP/2");
    let pings = connection.ping_pong().expect("pings");
    Raw {
        requests,
        connection: tokio::spawn(run(connection)),
        pings,
    }
}

async fn run<T>(connection: Connection<T, Bytes>) -> Result<(), h2::Error>
where
    T: AsyncRead + AsyncWrite + Unpin,
{
    connection.await
}

impl Raw {
    /// Sends a ping and waits for the acknowledgement. Returns `false` if the connection is closed.
    async fn ping(&mut self) -> bool {
        self.pings.ping(Ping::opaque()).await.is_ok()
    }

    /// Makes an arbitrary call and waits for it to complete.
    async fn call(&self) {
        let mut requests = self
            .requests
            .clone()
            .ready()
            .await
            .expect("the connection should be open");
        let request = http::Request::post("https://node/no.such/Method")
            .header("content-type", "application/grpc")
            .body(())
            .expect("a request");
        let (response, _) = requests.send_request(request, true).expect("a stream");
        assert_eq!(
            response
                .await
                .expect("the request should get a response")
                .headers()["grpc-status"],
            "12"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn excess_connections_are_rejected_and_freed_slots_reused() {
    let network = running(&[
        ("ORDERER_GENERAL_LIMITS_CONNECTIONS", "2"),
        ("ORDERER_METRICS_PROVIDER", "prometheus"),
    ])
    .await;
    let call = framed(&network.signer().transaction(Bytes::from_static(b"x")).bytes);
    let first = RawConnection::open(&network).await;
    let second = RawConnection::open(&network).await;
    for connection in [&first, &second] {
        let outcome = connection.send(Rpc::Broadcast, call.clone()).await;
        outcome.assert(Code::Ok, "");
    }
    let third = RawConnection::open(&network).await;
    let outcome = third.send(Rpc::Broadcast, call.clone()).await;
    outcome.assert(
        Code::Unavailable,
        "this listener has reached its connection limit (General.Limits.Connections)",
    );
    let outcome = first.send(Rpc::Broadcast, call.clone()).await;
    outcome.assert(Code::Ok, "");
    let refused = "ordain_connections_refused_count{listener=\"general\",reason=\"too_many\"}";
    assert_eq!(metric(&network, refused).await, 1);

    drop(second);
    wait::retry(TIMEOUT, async || {
        let again = RawConnection::open(&network).await;
        let status = again.send(Rpc::Broadcast, call.clone()).await.status;
        (status.code() == Code::Ok).then_some(()).ok_or(status)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn oversized_join_block_is_rejected_and_limit_logged() {
    let mut network = Network::new(&NetworkSpec {
        variables: &[("ORDERER_CHANNELPARTICIPATION_MAXREQUESTBODYSIZE", "2k")],
        ..NetworkSpec::default()
    });
    network.node.start();
    let refused = network.join_with(network.genesis()).await;
    assert_eq!(
        refused.expect_err("it is larger").to_string(),
        "the node rejected the request (400): cannot read form from request body: http: request body too large"
    );
    let limit = "the limit is 2048 bytes (ChannelParticipation.MaxRequestBodySize)";
    network.node.wait_for(limit, TIMEOUT);
}

/// Returns true if the admin listener rejects `times` consecutive requests for lack of capacity. The rejections must
/// state the reason.
async fn is_refused(caller: &Caller, times: u32) -> bool {
    for _ in 0..times {
        let (status, text) = caller
            .get("/participation/v1/channels")
            .await
            .expect("the request should get a response");
        if status == 200 {
            return false;
        }
        assert_eq!(status, 503, "{text}");
        assert!(text.contains("General.Limits.Connections"), "{text}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    true
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn admin_listener_enforces_the_connection_limit() {
    let network = running(&[("ORDERER_GENERAL_LIMITS_CONNECTIONS", "1")]).await;
    let address = network.admin_address().to_string();
    let [_, tls] = network.node_folders();
    let pair = (tls.join("server.crt"), tls.join("server.key"));
    let caller = Caller::tls(
        network.admin_address(),
        &tls.join("ca.crt"),
        Some((&pair.0, &pair.1)),
    );
    // The connection that joined the channel releases its slot with a short delay.
    let deadline = Instant::now() + TIMEOUT;
    let held = loop {
        // A connection occupies a slot even before its handshake.
        let held = TcpStream::connect(&address)
            .await
            .expect("the connection should succeed");
        if is_refused(&caller, 5).await {
            break held;
        }
        assert!(Instant::now() < deadline, "the bound was exceeded");
    };
    drop(held);
    let deadline = Instant::now() + TIMEOUT;
    while caller
        .get("/participation/v1/channels")
        .await
        .expect("the request should get a response")
        .0
        != 200
    {
        assert!(Instant::now() < deadline, "the connection slot was not released");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_calls_per_connection_are_limited() {
    let network = running(&[("ORDERER_GENERAL_LIMITS_STREAMSPERCONNECTION", "3")]).await;
    let stream = network
        .target()
        .open()
        .await
        .expect("the connection should succeed");
    let (_requests, mut connection) = h2::client::handshake(stream).await.expect("HTTP/2");
    let mut pings = connection.ping_pong().expect("pings");
    // Once the ping is acknowledged, the preceding SETTINGS frame has arrived too.
    let mut ping = std::pin::pin!(pings.ping(Ping::opaque()));
    poll_fn(|context| {
        let _ = std::pin::Pin::new(&mut connection).poll(context);
        ping.as_mut().poll(context)
    })
    .await
    .expect("the request should get a response");
    assert_eq!(connection.max_concurrent_send_streams(), 3);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn too_frequent_pings_get_enhance_your_calm() {
    let network = running(&[("ORDERER_METRICS_PROVIDER", "prometheus")]).await;
    let mut client = raw(&network.target()).await;
    for number in 0..3 {
        assert!(client.ping().await, "ping {number} is answered");
    }
    assert!(
        !client.ping().await,
        "the fourth, which is the third too soon, is not"
    );
    let error = client
        .connection
        .await
        .expect("no task should panic")
        .expect_err("it is over");
    assert!(error.is_go_away() && error.is_remote(), "{error}");
    assert_eq!(error.reason(), Some(Reason::ENHANCE_YOUR_CALM), "{error}");
    let refused = "ordain_connections_refused_count{listener=\"general\",reason=\"pings\"}";
    assert_eq!(metric(&network, refused).await, 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn spaced_pings_and_pings_around_responses_are_allowed() {
    let network = running(&[("ORDERER_GENERAL_KEEPALIVE_SERVERMININTERVAL", "50ms")]).await;
    let mut client = raw(&network.target()).await;
    for number in 0..10 {
        assert!(client.ping().await, "ping {number} before a call");
        assert!(client.ping().await, "a second ping {number}");
        client.call().await;
    }
    for number in 0..10 {
        assert!(client.ping().await, "slow ping {number}");
        tokio::time::sleep(Duration::from_millis(60)).await;
    }
}

/// Reads until the peer closes. Returns the data and the time since `started_at`, which precedes the start of the node's
/// timer.
async fn read_to_the_end(mut stream: impl AsyncRead + Unpin, started_at: Instant) -> (Vec<u8>, Duration) {
    let mut read = Vec::new();
    let end = tokio::time::timeout(TIMEOUT, stream.read_to_end(&mut read)).await;
    // A close without TLS `close_notify` is an error, but also ends the stream.
    let _ = end.expect("the node ends the connection");
    (read, started_at.elapsed())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn silent_connections_are_closed() {
    // The timeout also applies to the one handshake that must succeed.
    let network = started(&[("ORDERER_GENERAL_CONNECTIONTIMEOUT", "3s")]);
    let bounds = Duration::from_millis(2800)..Duration::from_secs(10);
    let addresses = [
        network.address(),
        network.admin_address(),
        network.operations_address(),
    ];
    let without_handshake = addresses.map(async |address: &Address| {
        let started_at = Instant::now();
        let silent = TcpStream::connect(address.to_string())
            .await
            .expect("the connection should succeed");
        let (read, elapsed) = read_to_the_end(silent, started_at).await;
        assert!(
            read.is_empty() && bounds.contains(&elapsed),
            "{address}: {elapsed:?}"
        );
    });
    let after_handshake = async {
        let started_at = Instant::now();
        let silent = network.target().open().await.expect("a handshake");
        let (_, elapsed) = read_to_the_end(silent, started_at).await;
        assert!(bounds.contains(&elapsed), "{elapsed:?}");
    };
    tokio::join!(join_all(without_handshake), after_handshake);
}

/// The client connection preface, followed by an empty SETTINGS frame.
const BEGIN: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
/// The start of a 100-byte HEADERS frame that does not complete the request headers.
const HALF_A_HEAD: &[u8] = b"\0\0\x64\x01\0\0\0\0\x01\x82";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn header_timeout_does_not_apply_to_messages() {
    // The timeout also applies to the HTTP listeners, so join before it is set and scrape without a TLS handshake.
    let mut network = running(&[]).await;
    network.node.kill();
    network
        .node
        .set_variable("ORDERER_GENERAL_LIMITS_HEADERTIME", "400ms");
    let scraper = Scraper::on(&mut network.node);
    network.node.start();
    let mut stream = network.target().open().await.expect("a handshake");
    let started_at = Instant::now();
    stream.write_all(BEGIN).await.expect("written");
    stream.write_all(HALF_A_HEAD).await.expect("written");
    stream.flush().await.expect("flushed");
    let (read, elapsed) = read_to_the_end(stream, started_at).await;
    assert!(elapsed >= Duration::from_millis(300), "{elapsed:?}");
    let text = String::from_utf8_lossy(&read);
    assert!(
        text.contains("timed out after 400ms waiting for request headers"),
        "{text}"
    );
    let refused = "ordain_connections_refused_count{listener=\"general\",reason=\"slow_head\"}";
    assert_eq!(scraper.scrape().get(refused), Some(1.0));

    let message = framed(&network.signer().transaction(Bytes::from_static(b"slow")).bytes);
    let connection = RawConnection::open(&network).await;
    let mut call = connection.call(Rpc::Broadcast).await;
    let (first, second) = (message.slice(..20), message.slice(20..));
    call.send(first).await.expect("sent");
    tokio::time::sleep(Duration::from_millis(1200)).await;
    call.send(second).await.expect("sent");
    call.finish();
    let outcome = call.outcome().await;
    outcome.assert(Code::Ok, "");
    assert_eq!(outcome.messages.len(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stalled_handshakes_delay_others_only_until_timeout() {
    let network = started(&[
        ("ORDERER_GENERAL_LIMITS_HANDSHAKES", "2"),
        ("ORDERER_GENERAL_CONNECTIONTIMEOUT", "1s"),
    ]);
    let address = network.address().to_string();
    let mut silent = Vec::new();
    for _ in 0..4 {
        silent.push(
            TcpStream::connect(&address)
                .await
                .expect("the connection should succeed"),
        );
    }
    let started_at = Instant::now();
    drop(network.connect().await);
    // Two rounds of two handshakes, each lasting one second.
    assert!(
        started_at.elapsed() < Duration::from_secs(10),
        "{:?}",
        started_at.elapsed()
    );
    until("the silent ones are put out", TIMEOUT, || {
        silent
            .iter()
            .all(|stream| stream.try_read(&mut [0]).is_ok_and(|read| read == 0))
    })
    .await;
}
