//! Listeners report external events, and their organisations vote to record those events on the channel.
//!
//! ```text
//! outside ──> listener ──broadcast──> events, on disk ──> voter: a vote for each ──> ordering channel
//!                ^                        ^                    │ compares them with the state at each block
//!   manager: starts and restarts it       └── done: deleted ───┘
//! ```
//!
//! | module | contents |
//! |---|---|
//! | `registry` | listeners by name |
//! | `events` | reported events that are not decided yet |
//! | `pairs` | a listener's private key-value store |
//! | `voter` | which votes to send, and when |
//! | `manager` | starts, cancels and restarts listeners |
//! | `progress` | a listener's lag behind its source |
//! | `overview` | resolutions for display |
//!
//! Specified in `docs/spec/services.md` §3.

mod events;
mod manager;
mod overview;
mod pairs;
mod progress;
mod registry;
#[cfg(test)]
mod tests;
mod voter;

use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use futures::future::BoxFuture;
use tokio_util::sync::CancellationToken;
use tracing::Span;

use state::replica::Replica;
use state::store::StoreError;
use state::submit::Submitter;

pub use manager::{ListenerInfo, ListenerState, Listeners, NoListener};
pub use overview::{ResolutionInfo, Stage};
pub use progress::Progress;
pub use registry::{get_listener, register_listener, registered_listeners};
pub use state::modules::resolution::{OpenResolution, RegisterError};
pub use voter::{EventState, Step, decide};

/// An organisation's MSP ID.
pub type MspId = String;
/// A listener's settings as key-value pairs.
pub type Settings = BTreeMap<String, String>;

#[derive(Clone)]
pub struct Service {
    /// The tracing span for the listener's log messages.
    pub log: Span,
    pub settings: Settings,
    /// The voting organisation.
    pub organisation: MspId,
    pub replica: Replica,
    /// Submits the listener's own messages, such as signatures for external contracts.
    pub submitter: Submitter,
    pub progress: Progress,
}

/// A listener function. The listener runs while the agent is up to date with the channel and its organisation is a
/// voter. When either condition stops being true, the listener is cancelled and must release its resources. The
/// function may be called many times.
///
/// After returning `Ok`, the listener is not called again until these conditions have lapsed and become true again.
/// After an error or a panic, the listener is restarted with a delay.
pub type ListenFunc = Arc<
    dyn Fn(CancellationToken, Service, Arc<dyn EventStore>) -> BoxFuture<'static, Result<(), ListenError>>
        + Send
        + Sync,
>;

/// Why a listener has stopped.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ListenError {
    #[error("the listener was cancelled")]
    Cancelled,
    /// An event or a stored value was rejected.
    #[error(transparent)]
    Event(#[from] EventError),
    #[error("{0}")]
    Failed(String),
}

/// Reports events and stores values. Changes are durable when a call returns.
#[async_trait]
pub trait EventStore: Send + Sync {
    /// Reports an external event to be voted into the channel. `event_type` is a resolution type, and `data` is the
    /// resolution body. Idempotent. Waits while too many events are undecided.
    async fn broadcast(&self, event_type: &str, data: &[u8]) -> Result<(), EventError>;

    /// Retracts an event and withdraws this organisation's vote for it.
    async fn retract(&self, event_type: &str, data: &[u8]) -> Result<(), EventError>;

    /// Stores a value that is private to this listener.
    async fn set(&self, key: &[u8], value: &[u8]) -> Result<(), EventError>;

    /// Deletes a value. Succeeds even if the value does not exist.
    async fn delete(&self, key: &[u8]) -> Result<(), EventError>;

    async fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, EventError>;
}

/// Why an event or value is rejected.
#[derive(Clone, Debug, thiserror::Error)]
pub enum EventError {
    /// No module in the channel's setup provides this resolution type.
    #[error("the channel has no resolutions of type `{0}`; add the module that provides them to its setup")]
    UnknownType(String),
    /// A body, key or value is too long.
    #[error("size of {0} bytes exceeds the limit of {1} bytes")]
    TooLarge(usize, usize),
    /// Invalid body for this type.
    #[error("invalid body for a resolution of type `{0}`")]
    BadBody(String),
    /// This run of the listener was cancelled. Changes that are already durable are kept.
    #[error("the listener was cancelled")]
    Cancelled,
    #[error(transparent)]
    Store(#[from] StoreError),
}
