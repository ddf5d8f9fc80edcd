//! Single-node faults, each tested with the real binary over real ports.
//!
//! Each test checks the status and text that a client gets, and that another channel on the same node keeps ordering
//! during the fault ([`Bystander`]).
//!
//! | file | faults |
//! |---|---|
//! | `wire` | truncated, random, oversized and misaddressed messages |
//! | `identity` | signers and certificates, genesis blocks, the node's own keys |
//! | `disk` | segments, the index, join files |
//! | `streams` | slow, stalled and numerous clients |
//! | `memory` | many concurrent large messages |
//! | `process` | ports and folders in use, shutdown under load |
//!
//! Full disks are tested in the `full_disk` module of the `root` suite.

mod disk;
mod identity;
mod memory;
mod process;
mod streams;
mod wire;

use std::time::Duration;

use bytes::Bytes;
use protos::SealedBlock;
use protos::wire::common::Status;
use sdk::broadcast::BroadcastError;
use sdk::deliver::{DeliverError, DeliverStream, Position, Resume, Seek};
use sdk::envelope::EnvelopeSigner;
use tests::fixture::clients::commit;
use tests::fixture::network::{Network, NetworkSpec};

/// Timeout for any step, allowing for a busy machine.
const TIMEOUT: Duration = Duration::from_mins(1);

/// Starts a node and joins it to the channel of `spec`.
async fn running(spec: &NetworkSpec) -> Network {
    let mut network = Network::new(spec);
    network.node.start();
    network.join().await;
    network
}

/// Submits one envelope at level `committed` and waits for the response.
async fn submit(network: &Network, envelope: Bytes) -> Result<u64, BroadcastError> {
    commit(&network.connect().await, [envelope]).await
}

/// Panics unless `envelope` is refused with this status and a text that contains `text`.
async fn assert_refused(network: &Network, envelope: Bytes, status: Status, text: &str) {
    match submit(network, envelope).await {
        Err(BroadcastError::Refused {
            index: 0,
            status: found,
            info,
        }) => {
            assert_eq!(Status::try_from(found), Ok(status), "{info}");
            assert!(info.contains(text), "{text:?} is not in {info:?}");
        }
        other => panic!("expected a rejection, got {other:?}"),
    }
}

/// Returns the blocks delivered for a seek request, and the status if the stream ended early.
async fn fetch(network: &Network, signer: &EnvelopeSigner, seek: Seek) -> (Vec<SealedBlock>, Option<Status>) {
    let connection = network.connect().await;
    let mut stream = DeliverStream::new(&connection, signer.clone(), seek, Resume::NEVER);
    let mut blocks = Vec::new();
    loop {
        match stream.next().await {
            Ok(Some(block)) => blocks.push(block),
            Ok(None) => return (blocks, None),
            Err(DeliverError::Refused { status }) => return (blocks, Status::try_from(status).ok()),
            Err(other) => panic!("{other}"),
        }
    }
}

/// Returns all current blocks of the node's channel.
async fn whole_chain(network: &Network) -> Vec<SealedBlock> {
    let seek = Seek::range(Position::Oldest, Position::Newest);
    let (blocks, status) = fetch(network, &network.signer(), seek).await;
    assert_eq!(status, None);
    blocks
}

/// Returns deterministic pseudo-random bytes.
fn noise(seed: u64, count: usize) -> Vec<u8> {
    let mut state = seed | 1;
    let mut next = || {
        // xorshift64
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        state.to_le_bytes()[3]
    };
    (0..count).map(|_| next()).collect()
}
