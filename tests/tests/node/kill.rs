//! A node that is repeatedly killed under load loses nothing that it has acknowledged.
//!
//! Clients submit at either level, and one client follows the blocks. The process gets SIGKILL after some
//! acknowledgements, while at least a block's worth of envelopes is in flight. It is then restarted on the unmodified
//! folder. Finally, the whole chain is read, verified and compared with all responses that the clients received.

use std::sync::Arc;
use std::time::Duration;

use sdk::broadcast::{Acknowledge, BroadcastError};
use tests::fixture::clients::{Load, LoadSpec, read_chain, until};
use tests::fixture::cluster::check::TIMEOUT;
use tests::fixture::network::{Network, NetworkSpec};
use tests::oracle::Oracle;

/// Required number of kills with a block's worth of envelopes in flight.
const KILLS: u64 = 24;

/// Maximum number of kills. On a busy machine, the process may respond to all envelopes after they are counted and
/// before the signal arrives. A kill without envelopes in flight does not count toward `KILLS`.
const KILLS_MAX: u64 = 4 * KILLS;

/// Several streams, so that a block holds envelopes from more than one stream.
const LOAD: LoadSpec = LoadSpec {
    streams: 3,
    in_flight_max: 100,
    acknowledge: Acknowledge::Committed,
};

/// Minimum progress between a start and the next kill.
const ACKNOWLEDGED_MIN: usize = 200;
const DELIVERED_MIN: usize = 3;

#[test]
fn killed_node_loses_nothing_committed_or_delivered() {
    kill_repeatedly(LOAD);
}

#[test]
fn killed_node_orders_each_accepted_envelope_once() {
    kill_repeatedly(LoadSpec {
        acknowledge: Acknowledge::Accepted,
        ..LOAD
    });
}

fn kill_repeatedly(load: LoadSpec) {
    let runtime = tokio::runtime::Runtime::new().expect("the runtime should start");
    let spec = NetworkSpec::default();
    let block_size = usize::try_from(spec.batch.max_message_count).expect("a small number");
    let mut network = Network::new(&spec);
    let oracle = Arc::new(Oracle::default());
    network.node.start();
    runtime.block_on(network.join());
    let mut counted = 0;
    for kill in 0..KILLS_MAX {
        let in_flight = runtime.block_on(kill_under_load(&mut network, &oracle, load, kill));
        network.node.start();
        counted += u64::from(in_flight >= block_size);
        if counted == KILLS {
            break;
        }
    }
    assert_eq!(
        counted, KILLS,
        "too few of {KILLS_MAX} kills happened while {block_size} envelopes were in flight"
    );
    // A graceful shutdown orders the restored envelopes.
    network.node.terminate();
    assert!(network.node.wait_for_end(TIMEOUT).success());
    network.node.start();
    let chain = runtime.block_on(read_chain(&network));
    assert_eq!(
        oracle.check(&chain),
        Vec::<String>::new(),
        "{:?}",
        oracle.counts()
    );
    println!(
        "{counted} kills with a block in flight, {} blocks, {:?}",
        chain.len(),
        oracle.counts()
    );
}

/// Kills the node under load and waits until every client has stopped. Returns the number of envelopes that were sent
/// but got no response.
async fn kill_under_load(network: &mut Network, oracle: &Arc<Oracle>, load: LoadSpec, kill: u64) -> usize {
    let before = oracle.counts();
    let load = Load::start(network, oracle, load).await;
    until("acknowledgements and blocks under load", TIMEOUT, || {
        let now = oracle.counts();
        now.acknowledged >= before.acknowledged + ACKNOWLEDGED_MIN
            && now.delivered >= before.delivered + DELIVERED_MIN
    })
    .await;
    tokio::time::sleep(delay_before(kill)).await;
    let sent = oracle.counts().sent;
    network.node.kill();
    let ends = load.finish().await;
    let refused = ends
        .iter()
        .find(|end| matches!(end, BroadcastError::Refused { .. }));
    assert!(refused.is_none(), "the node refused a good envelope: {refused:?}");
    // Each stream may hold one queued envelope that was never sent.
    oracle
        .unacknowledged(before.sent..sent)
        .saturating_sub(LOAD.streams)
}

/// Varies the kill time between two blocks: a delay of 0 to 10 ms, in a sequence with a long period.
fn delay_before(kill: u64) -> Duration {
    Duration::from_micros(kill * 1_730 % 10_000)
}
