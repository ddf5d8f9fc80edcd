//! `General.Throttling` on a real node (`docs/spec/behaviour.md` §1.5, `docs/spec/dropin.md` §7).

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use sdk::Connection;
use sdk::broadcast::{self, Acknowledge, BroadcastOptions};
use sdk::envelope::EnvelopeSigner;
use tests::fixture::network::{Network, NetworkSpec};

/// Maximum number of rate measurements.
const MEASUREMENTS_MAX: usize = 3;

/// Number of streams, each on its own connection.
const CONNECTIONS: usize = 50;

/// Measures the envelopes per second over `time`, for 50 connections that share one client certificate and submit
/// sequentially.
async fn rate(network: &Network, time: Duration) -> f64 {
    let responded = Arc::new(AtomicU64::new(0));
    let mut connections = Vec::new();
    for _ in 0..CONNECTIONS {
        connections.push(network.connect().await);
    }
    let started_at = Instant::now();
    let streams: Vec<_> = connections
        .into_iter()
        .map(|connection| {
            let work = send_until(
                connection,
                network.signer(),
                started_at + time,
                Arc::clone(&responded),
            );
            tokio::spawn(work)
        })
        .collect();
    tokio::time::sleep_until((started_at + time).into()).await;
    let count = responded.load(Ordering::Relaxed);
    let elapsed = started_at.elapsed();
    for stream in streams {
        stream.await.expect("no task should panic");
    }
    f64::from(u32::try_from(count).expect("a count")) / elapsed.as_secs_f64()
}

async fn send_until(connection: Connection, signer: EnvelopeSigner, end: Instant, responded: Arc<AtomicU64>) {
    let options = BroadcastOptions {
        acknowledge: Some(Acknowledge::Accepted),
        in_flight_max: 1,
    };
    let (sender, mut responses) = broadcast::open(&connection, options);
    while Instant::now() < end {
        let envelope = signer.transaction(Bytes::from_static(b"small")).bytes;
        sender.send(envelope).await.expect("sent");
        assert!(responses.next().await.expect("SUCCESS").is_some());
        responded.fetch_add(1, Ordering::Relaxed);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn fifty_connections_share_the_rate_without_rejections() {
    let mut network = Network::new(&NetworkSpec {
        variables: &[("ORDERER_GENERAL_THROTTLING_RATE", "200")],
        ..NetworkSpec::default()
    });
    network.node.start();
    network.join().await;
    // A busy machine may not reach the rate every time, but the rate must never be exceeded.
    let mut best: f64 = 0.0;
    for _ in 0..MEASUREMENTS_MAX {
        let rate = rate(&network, Duration::from_secs(10)).await;
        println!("with General.Throttling.Rate 200: {rate:.0} envelopes a second");
        // Allows for the burst of one second, and for two envelopes per connection.
        assert!(rate <= 230.0, "{rate:.0} a second");
        best = best.max(rate);
        if best >= 176.0 {
            return;
        }
    }
    panic!("{best:.0} a second at best");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hundred_messages_at_rate_twenty_take_about_five_seconds() {
    let mut network = Network::new(&NetworkSpec {
        variables: &[("ORDERER_GENERAL_THROTTLING_RATE", "20")],
        ..NetworkSpec::default()
    });
    network.node.start();
    network.join().await;
    let envelopes: Vec<Bytes> = (0..100)
        .map(|_| network.signer().transaction(Bytes::from_static(b"x")).bytes)
        .collect();
    let started_at = Instant::now();
    let options = BroadcastOptions::default();
    let responded = broadcast::submit_all(&network.connect().await, options, envelopes).await;
    assert_eq!(responded.expect("all submissions should be accepted"), 100);
    let elapsed = started_at.elapsed().as_secs_f64();
    assert!((4.0..=9.0).contains(&elapsed), "{elapsed} s");
}
