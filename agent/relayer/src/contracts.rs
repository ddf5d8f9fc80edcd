//! The interfaces between the components of a relay miner.
//!
//! ```text
//! RelayServer ─> RelayerProxy ── RelaysObservable ─> Miner ── MinedRelaysObservable ─> RelayerSessionsManager
//! ```
//!
//! Specified in `docs/spec/services.md` §4.1.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::BoxStream;
use services::wire::relay::Relay;
use tokio_util::sync::CancellationToken;

use crate::error::RelayError;
use crate::relay::Hash;

/// A stream of served relays.
pub struct RelaysObservable(pub BoxStream<'static, Arc<Relay>>);

/// A stream of relays to claim.
pub struct MinedRelaysObservable(pub BoxStream<'static, MinedRelay>);

/// A relay that will become a leaf of the session tree.
#[derive(Clone, Debug, PartialEq)]
pub struct MinedRelay {
    pub relay: Arc<Relay>,
    /// The encoded relay, which is the leaf's value.
    pub bytes: Bytes,
    /// SHA-256 of the request signed by the application, which is the leaf's key.
    pub hash: Hash,
}

/// A component with a lifecycle.
#[async_trait]
pub trait StartStop: Send + Sync {
    /// Starts the component, which then runs in the background.
    async fn start(&self, ct: CancellationToken) -> Result<(), RelayError>;

    /// Stops the component after it has completed all accepted work. It cannot be restarted.
    async fn stop(&self, ct: CancellationToken) -> Result<(), RelayError>;
}

/// A server that listens for requests: either the built-in HTTP server or a [registered](crate::register_relay_server)
/// server.
pub trait RelayServer: StartStop {}

/// Serves application requests and reports the served relays.
pub trait RelayerProxy: StartStop {
    /// Returns a stream of future relays whose response was fully written to the connection. Replaces the stream
    /// returned by the previous call. Requests are rejected while the stream has no reader or its buffer is full.
    fn served_relays(&self) -> RelaysObservable;
}

/// Chooses which relays will be claimed.
pub trait Miner: Send + Sync {
    /// Filters relays without delay. The stream ends when `served` ends or `ct` is cancelled.
    fn mined_relays(&self, ct: CancellationToken, served: RelaysObservable) -> MinedRelaysObservable;
}

/// Stores relays, claims them after the session, and proves leaves that are challenged.
pub trait RelayerSessionsManager: StartStop {
    /// Stores each relay from the stream shortly after it arrives.
    fn insert_relays(&self, mined: MinedRelaysObservable);
}
