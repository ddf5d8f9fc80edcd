//! The node's memory stays bounded with many concurrent large messages (`docs/adr/015`).

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use client::genesis::BatchSpec;
use tests::fixture::bystander::{self, Bystander};
use tests::fixture::clients::{commit, until};
use tests::fixture::memory;
use tests::fixture::network::{Network, NetworkSpec};
use tests::fixture::raw::{RawConnection, RawResponse, RawSender, Rpc, prefix};
use tokio::task::JoinHandle;
use tonic::Code;

use super::{TIMEOUT, noise, running};

/// Limit on the peak resident memory of the process.
const RESIDENT_BYTES_MAX: u64 = 1 << 30;
/// Near the limit of 100 MiB.
const LARGE_BYTES: usize = 97 << 20;
/// Number of streams that announce a large message, send its beginning and then stall.
const STALLED: usize = 60;
/// Number of streams that send a complete large message.
const SENDING: usize = 4;
/// Number of streams that send nothing.
const IDLE: usize = 1000;
/// Pieces that each stalled stream sends initially. They exceed the HTTP/2 window, which reveals the streams that were
/// granted memory.
const INITIAL_PIECES: usize = 48;
const PIECE_BYTES: usize = 64 << 10;

/// A stream that stalls in the middle of a large message.
struct Stalled {
    sent: Arc<AtomicUsize>,
    response: Option<RawResponse>,
    sending: JoinHandle<RawSender>,
    _connection: RawConnection,
}

impl Stalled {
    async fn begin(network: &Network) -> Self {
        let connection = RawConnection::open(network).await;
        let (mut sender, response) = connection.call(Rpc::Broadcast).await.split();
        let sent = Arc::new(AtomicUsize::new(0));
        let counted = Arc::clone(&sent);
        let sending = tokio::spawn(async move {
            let piece = Bytes::from(noise(9, PIECE_BYTES));
            // The node may abort the message.
            let _ = sender.send(prefix(LARGE_BYTES)).await;
            let _ = sender.send_counted(&piece, INITIAL_PIECES, &counted).await;
            sender
        });
        Self {
            sent,
            response: Some(response),
            sending,
            _connection: connection,
        }
    }

    fn sent(&self) -> usize {
        self.sent.load(Ordering::Relaxed)
    }
}

impl Drop for Stalled {
    fn drop(&mut self) {
        self.sending.abort();
    }
}

fn spec() -> NetworkSpec {
    let mut spec = NetworkSpec::default();
    spec.batch = BatchSpec {
        absolute_max_bytes: 98 << 20,
        ..spec.batch
    };
    spec
}

#[tokio::test(flavor = "multi_thread")]
async fn large_and_idle_streams_stay_below_one_gibibyte() {
    let network = running(&spec()).await;
    let bystander = Bystander::join(&network).await;
    let idle = RawConnection::open(&network).await;
    let mut idle_calls = Vec::new();
    for number in 0..IDLE {
        idle_calls.push(idle.call(Rpc::ALL[number % 2]).await);
    }
    let mut first = vec![Stalled::begin(&network).await, Stalled::begin(&network).await];
    let all = PIECE_BYTES * INITIAL_PIECES;
    until("two messages have room", TIMEOUT, || {
        first.iter().all(|stalled| stalled.sent() == all)
    })
    .await;
    let mut others = Vec::new();
    for _ in first.len()..STALLED {
        others.push(Stalled::begin(&network).await);
    }
    until("the others send as much as they may", TIMEOUT, || {
        others.iter().all(|stalled| stalled.sent() >= 12 * PIECE_BYTES)
    })
    .await;
    let sending = send_large(&network);
    bystander.orders().await;
    bystander::orders(&network.connect().await, &network.signer()).await;
    for stalled in &mut first {
        let response = stalled
            .response
            .take()
            .expect("the response should not have been taken yet");
        let mut responses = response.wait().await;
        assert_eq!(responses.next().await, None);
        let status = responses.status().await;
        assert_eq!(status.code(), Code::ResourceExhausted, "{status}");
        let text = format!(
            "message of {LARGE_BYTES} bytes is arriving too slowly while other requests are waiting for memory: "
        );
        assert!(status.message().starts_with(&text), "{status}");
    }
    drop(others);
    let entries = sending.await.expect("the large messages should be ordered");
    bystander.orders().await;
    let peak = memory::peak_bytes(network.node.id());
    println!("peak resident memory: {} MiB", peak >> 20);
    assert!(peak < RESIDENT_BYTES_MAX, "{} MiB resident", peak >> 20);
    let found = bystander::entries(&network.connect().await, &network.signer()).await;
    assert!(
        entries.iter().all(|entry| found.contains(entry)),
        "a large message was not ordered"
    );
    drop(idle_calls);
}

/// Sends large messages, each on its own connection, and returns them once all are in blocks.
fn send_large(network: &Network) -> JoinHandle<Vec<Bytes>> {
    let (target, signer) = (network.target(), network.signer());
    tokio::spawn(async move {
        // Sign first: signing takes long enough for an idle connection to be closed.
        let envelopes: Vec<_> = (0..SENDING)
            .map(|_| signer.transaction(vec![0; LARGE_BYTES].into()).bytes)
            .collect();
        let connecting = envelopes.iter().map(|_| target.connect());
        let connections = futures::future::try_join_all(connecting).await;
        let sending = connections
            .expect("connections")
            .into_iter()
            .zip(envelopes.clone())
            .map(async |(connection, envelope)| {
                let responded = commit(&connection, [envelope]).await;
                assert_eq!(responded.expect("the envelope should be ordered"), 1);
            });
        futures::future::join_all(sending).await;
        envelopes
    })
}
