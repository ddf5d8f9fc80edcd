//! A node that receives SIGTERM under load orders all accepted envelopes before it exits.
//!
//! Clients submit at level `accepted`, where SUCCESS is returned before the envelope is on disk. Such an envelope may
//! be lost if the process is killed, but not in a graceful shutdown.

use std::sync::Arc;

use bytes::Bytes;
use protos::wire::common::Status;
use sdk::Connection;
use sdk::broadcast::{Acknowledge, BroadcastError, BroadcastOptions, submit_all};
use sdk::envelope::EnvelopeSigner;
use tests::fixture::clients::{Load, LoadSpec, read_chain, until};
use tests::fixture::cluster::check::TIMEOUT;
use tests::fixture::network::{Network, NetworkSpec};
use tests::oracle::Oracle;

/// Number of shutdowns.
const ENDS: usize = 3;

const LOAD: LoadSpec = LoadSpec {
    streams: 3,
    in_flight_max: 100,
    acknowledge: Acknowledge::Accepted,
};

/// Number of connections that open a stream per envelope, and the number of concurrent streams on each.
const CONNECTIONS: usize = 4;
const AT_ONCE: usize = 16;

const ACKNOWLEDGED_MIN: usize = 1_000;

#[test]
fn accepted_envelopes_are_ordered_before_shutdown() {
    let runtime = tokio::runtime::Runtime::new().expect("the runtime should start");
    let mut network = Network::new(&NetworkSpec::default());
    let oracle = Arc::new(Oracle::default());
    network.node.start();
    runtime.block_on(network.join());
    for _ in 0..ENDS {
        runtime.block_on(end_under_load(&mut network, &oracle));
        network.node.start();
    }
    let chain = runtime.block_on(read_chain(&network));
    assert_eq!(
        oracle.check(&chain),
        Vec::<String>::new(),
        "{:?}",
        oracle.counts()
    );
}

#[test]
fn single_envelope_streams_are_ordered_before_shutdown() {
    let runtime = tokio::runtime::Runtime::new().expect("the runtime should start");
    let mut network = Network::new(&NetworkSpec::default());
    let oracle = Arc::new(Oracle::default());
    network.node.start();
    let chain = runtime.block_on(async {
        network.join().await;
        let mut clients = Vec::new();
        for _ in 0..CONNECTIONS {
            let connection = network.connect().await;
            for _ in 0..AT_ONCE {
                let client = submit_singly(connection.clone(), network.signer(), Arc::clone(&oracle));
                clients.push(tokio::spawn(client));
            }
        }
        until("acknowledgements of single envelopes", TIMEOUT, || {
            oracle.counts().acknowledged >= ACKNOWLEDGED_MIN
        })
        .await;
        network.node.terminate();
        for client in clients {
            client.await.expect("a client does not panic");
        }
        let status = network.node.wait_for_end(TIMEOUT);
        assert!(status.success(), "the process exited with {status}");
        network.node.start();
        read_chain(&network).await
    });
    assert_eq!(
        oracle.check(&chain),
        Vec::<String>::new(),
        "{:?}",
        oracle.counts()
    );
}

/// Submits envelopes, each on a new stream, until one is not accepted.
async fn submit_singly(connection: Connection, signer: EnvelopeSigner, oracle: Arc<Oracle>) {
    let options = BroadcastOptions {
        acknowledge: Some(Acknowledge::Accepted),
        in_flight_max: 1,
    };
    loop {
        let envelope = signer.transaction(Bytes::from_static(b"single")).bytes;
        oracle.sent(&envelope);
        if submit_all(&connection, options, [envelope.clone()])
            .await
            .is_err()
        {
            return;
        }
        oracle.acknowledged(&envelope);
    }
}

/// Sends SIGTERM to the node under load, and waits until every client has stopped.
async fn end_under_load(network: &mut Network, oracle: &Arc<Oracle>) {
    let before = oracle.counts();
    let load = Load::start(network, oracle, LOAD).await;
    until("acknowledgements under load", TIMEOUT, || {
        oracle.counts().acknowledged >= before.acknowledged + ACKNOWLEDGED_MIN
    })
    .await;
    network.node.terminate();
    for end in load.finish().await {
        assert!(is_clear(&end), "a stream ended with: {end}");
    }
    let status = network.node.wait_for_end(TIMEOUT);
    assert!(status.success(), "the node exited with {status} after SIGTERM");
}

/// Whether the error identifies a shutdown, as opposed to an invalid envelope or a network failure. Either the response
/// is "service unavailable" or the stream's status reports the shutdown.
fn is_clear(end: &BroadcastError) -> bool {
    match end {
        BroadcastError::Refused { status, .. } => *status == Status::ServiceUnavailable as i32,
        BroadcastError::Broken { source, .. } => source.message() == "the node is stopping",
        BroadcastError::Ended { .. } | BroadcastError::Malformed { .. } | BroadcastError::Unasked { .. } => {
            false
        }
    }
}
