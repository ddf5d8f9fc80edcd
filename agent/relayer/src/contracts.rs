//! The interfaces between the parts of a relay miner.
//!
//! ```text
//! RelayServer ─> RelayerProxy ── RelaysObservable ─> Miner ── MinedRelaysObservable ─> RelayerSessionsManager
//! ```
//!
//! Source: `docs/spec/services.md` §4.1.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::BoxStream;
use services::watch::Ct;
use services::wire::relay::Relay;

use crate::error::RelayError;
use crate::relay::Hash;

/// A stream of served relays.
pub struct RelaysObservable(pub BoxStream<'static, Arc<Relay>>);

/// A stream of relays to claim.
pub struct MinedRelaysObservable(pub BoxStream<'static, MinedRelay>);

/// A relay that will be a leaf.
#[derive(Clone, Debug, PartialEq)]
pub struct MinedRelay {
    pub relay: Arc<Relay>,
    /// The same, encoded: the value of the leaf.
    pub bytes: Bytes,
    /// SHA-256 of the request that the application has signed: the key of the leaf.
    pub hash: Hash,
}

/// A part with a lifecycle.
#[async_trait]
pub trait StartStop: Send + Sync {
    /// Starts the part, which runs in the background when this returns.
    async fn start(&self, ct: Ct) -> Result<(), RelayError>;

    /// Stops the part after it has completed accepted work. It cannot be started again.
    async fn stop(&self, ct: Ct) -> Result<(), RelayError>;
}

/// A listener for requests: the built-in one for HTTP, or a [registered](crate::register_relay_server) one.
pub trait RelayServer: StartStop {}

/// Serves requests of applications and reports them.
pub trait RelayerProxy: StartStop {
    /// A stream of the relays from now on whose response was fully written to the connection. Replaces the stream of
    /// the last call. Requests are refused while no one reads the stream, or its buffer is full.
    fn served_relays(&self) -> RelaysObservable;
}

/// Chooses which relays will be claimed.
pub trait Miner: Send + Sync {
    /// Filters relays without delay. Ends with `served`, or when `ct` is cancelled.
    fn mined_relays(&self, ct: Ct, served: RelaysObservable) -> MinedRelaysObservable;
}

/// Stores relays, claims them after the session, and proves leaves that are challenged.
pub trait RelayerSessionsManager: StartStop {
    /// Stores all relays of the stream, each within moments.
    fn insert_relays(&self, mined: MinedRelaysObservable);
}
