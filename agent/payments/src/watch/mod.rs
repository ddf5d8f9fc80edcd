//! Guards (watchtowers) store the latest states of payment channels and refute outdated states while the member is
//! offline.
//!
//! ```text
//! client ──states, preimages──> Watcher: on disk ──> old state detected:  Register ──> ordering channel
//!    ^                              └──> guard: other messages due at a beat ─────────────^  │
//!    └────────────── events, from where this client stopped reading ─────────────────────────┘
//! ```
//!
//! | module | contents |
//! |---|---|
//! | [`local`] | the watcher of this agent |
//! | [`remote`] | the client and server for a watcher in another agent |
//! | [`defence`] | the loop that compares the stored states with the channel's state |
//! | [`duties`] | decides when to refute, reveal and conclude; no I/O |
//! | `submissions` | the messages in flight |
//! | [`channel`] | event subscription and registration on a real channel |
//! | `late` | refutations that came too late |
//! | `mocks` | mocks of the traits below; available to other crates with the `mocks` feature |
//!
//! Guards do not hold account keys. See `docs/spec/services.md` §2.

pub mod channel;
pub mod defence;
pub mod duties;
mod event;
pub(crate) mod late;
pub mod local;
#[cfg(any(test, feature = "mocks"))]
pub mod mocks;
pub(crate) mod relay;
pub mod remote;
pub(crate) mod submissions;
#[cfg(test)]
mod testing;

use std::sync::Arc;

use async_trait::async_trait;
use futures::stream::BoxStream;
use futures::{Stream, StreamExt as _, future};
use parking_lot::Mutex;
use prost::Message as _;

use state::fold::Code;
use state::modules::settlement::states::{channel_id, sub_id};
use state::modules::swap_channel::Agreement;
use state::store::StoreError;
use state::wire::settlement::{Params, Signed, Sub};
use state::wire::swap_channel;

use tokio_util::sync::CancellationToken;

pub use event::{AdjudicatorEvent, AdjudicatorEventKind};
pub use late::LateRefutation;
/// A token for cancelling the call to which it is passed.
pub use tokio_util::sync::CancellationToken as Ct;

/// The ID of a payment channel or sub-channel.
pub type PaymentChannelId = bytes::Bytes;
/// A state with both signatures: an encoded `LedgerState`, the `SubState` of a sub-channel, or the `State` of a multi-ledger channel.
pub type Transaction = Signed;

/// A complete state and the payment channel that it belongs to.
#[derive(Clone, Debug, PartialEq)]
pub struct SignedState {
    /// The payment channel's params. A sub-channel uses those of its parent.
    pub params: Params,
    /// Set for a sub-channel.
    pub sub: Option<Sub>,
    /// The signed state, or `None` for version 0, which has no signatures.
    pub state: Option<Signed>,
}

impl SignedState {
    /// Returns the ID of the payment channel or sub-channel.
    pub fn id(&self) -> PaymentChannelId {
        let id = channel_id(&self.params);
        self.sub.as_ref().map_or(id.clone(), |sub| sub_id(&id, sub))
    }
}

/// A complete state of a multi-ledger channel, that is, a swap channel that holds funds on two ordering channels.
#[derive(Clone, Debug, PartialEq)]
pub struct MultiLedgerState {
    pub params: swap_channel::Params,
    /// The signed state, or `None` for version 0, which has no signatures.
    pub state: Option<Signed>,
    /// The leader's signature that authorizes its watcher to copy a state after the dispute window. Empty for the
    /// follower.
    pub permit: bytes::Bytes,
}

impl MultiLedgerState {
    /// Returns the validated params, which include the channel's ID, or `None` if they are malformed.
    pub fn agreement(&self) -> Option<Agreement> {
        Agreement::read(&self.params.encode_to_vec().into())
    }
}

/// Stores the latest states of payment channels and refutes older ones.
#[async_trait]
pub trait Watcher: Send + Sync {
    /// Starts watching a payment channel. Has no effect on error.
    async fn start_watching_ledger_channel(
        &self,
        ct: CancellationToken,
        state: SignedState,
    ) -> Result<(StatesPub, AdjudicatorSub), WatchError>;

    /// Starts watching a multi-ledger channel, and keeps its two ledgers in sync. Only a watcher that follows both can do that, such as
    /// [`Swaps::watcher`](crate::swaps::Swaps::watcher); others return [`WatchError::MultiLedger`].
    async fn start_watching_multi_ledger_channel(
        &self,
        _ct: CancellationToken,
        _state: MultiLedgerState,
    ) -> Result<(StatesPub, AdjudicatorSub), WatchError> {
        Err(WatchError::MultiLedger)
    }

    /// Starts watching a sub-channel of a watched payment channel.
    async fn start_watching_sub_channel(
        &self,
        ct: CancellationToken,
        parent: PaymentChannelId,
        state: SignedState,
    ) -> Result<(StatesPub, AdjudicatorSub), WatchError>;

    /// Stops watching. A sub-channel that is not settled is still defended together with its parent.
    async fn stop_watching(&self, ct: CancellationToken, id: PaymentChannelId) -> Result<(), WatchError>;

    /// Reconnects a client after a restart of either side. Events resume where the client stopped reading, and the
    /// client's earlier handles are closed.
    async fn resume(
        &self,
        ct: CancellationToken,
        id: PaymentChannelId,
    ) -> Result<(StatesPub, AdjudicatorSub), WatchError>;
}

/// Registers states on the ordering channel.
#[async_trait]
pub trait Registerer: Send + Sync {
    /// Submits a single `Register` message containing the given states of a payment channel and its sub-channels.
    async fn register(&self, ct: CancellationToken, family: Vec<SignedState>) -> Result<(), SubmitError>;
}

/// Subscribes to payment channel events.
#[async_trait]
pub trait EventSubscriber: Send + Sync {
    /// Streams the latest past event of `id`, then all new ones. The stream ends only if the ordering channel cannot be
    /// followed.
    async fn subscribe(
        &self,
        ct: CancellationToken,
        id: PaymentChannelId,
    ) -> Result<BoxStream<'static, AdjudicatorEvent>, WatchError>;

    /// Streams all events for `id` whose [`number`](AdjudicatorEvent::number) is at least `first`.
    async fn subscribe_from(
        &self,
        ct: CancellationToken,
        id: PaymentChannelId,
        first: u64,
    ) -> Result<BoxStream<'static, AdjudicatorEvent>, WatchError>;
}

/// A client's handle for publishing complete states. Cheap to clone.
#[derive(Clone)]
pub struct StatesPub(Arc<dyn Publisher>);

/// The implementation of a [`StatesPub`].
#[async_trait]
pub trait Publisher: Send + Sync {
    /// See [`StatesPub::publish`].
    async fn publish(&self, ct: CancellationToken, state: Transaction) -> Result<(), PublishError>;
    /// See [`StatesPub::preimage`].
    async fn preimage(&self, ct: CancellationToken, preimage: [u8; 32]) -> Result<(), PublishError>;
}

impl StatesPub {
    pub fn new(publisher: impl Publisher + 'static) -> Self {
        Self(Arc::new(publisher))
    }

    /// Publishes a complete state, which is durable when this returns. Idempotent.
    pub async fn publish(&self, ct: CancellationToken, state: Transaction) -> Result<(), PublishError> {
        self.0.publish(ct, state).await
    }

    /// Publishes the preimage of an incoming lock, which is revealed only shortly before the lock expires. Must not be
    /// called for outgoing locks.
    pub async fn preimage(&self, ct: CancellationToken, preimage: [u8; 32]) -> Result<(), PublishError> {
        self.0.preimage(ct, preimage).await
    }
}

/// A subscription to the events of a payment channel.
pub struct AdjudicatorSub {
    events: BoxStream<'static, AdjudicatorEvent>,
    error: Arc<Mutex<Option<WatchError>>>,
}

impl AdjudicatorSub {
    /// Creates a subscription that delivers `events` until the first error.
    pub fn new(events: impl Stream<Item = Result<AdjudicatorEvent, WatchError>> + Send + 'static) -> Self {
        let error = Arc::new(Mutex::new(None));
        let events = events.scan(Arc::clone(&error), |error, event| {
            future::ready(event.map_err(|why| *error.lock() = Some(why)).ok())
        });
        Self {
            events: events.boxed(),
            error,
        }
    }

    /// Returns the ordered event stream. An event counts as read when the next one is polled. The stream ends when
    /// watching stops or an error occurs.
    pub fn event_stream(&mut self) -> &mut BoxStream<'static, AdjudicatorEvent> {
        &mut self.events
    }

    /// Returns the error that ended the stream, or `None` if watching was stopped. A [`LateRefutation`] is reported as
    /// [`WatchError::Failed`].
    pub fn err(&self) -> Option<WatchError> {
        self.error.lock().clone()
    }
}

/// An error from watching a payment channel.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WatchError {
    /// The channel is already being watched, possibly since before a restart.
    #[error("the payment channel is already being watched; call `resume` to get new handles")]
    AlreadyWatching,
    /// The ordering channel cannot be followed.
    #[error("cannot follow the ordering channel: {0}")]
    Subscription(String),
    /// The params specify an ordering channel that this watcher does not follow.
    #[error(
        "the params specify an ordering channel that this watcher does not follow; use a watcher that follows that channel"
    )]
    MultiLedger,
    /// The parent is not watched.
    #[error("the parent payment channel is not being watched; start watching it first")]
    UnknownParent,
    /// Sub-channels cannot be nested.
    #[error("the parent is itself a sub-channel, and sub-channels cannot be nested")]
    ParentIsSub,
    /// The params differ from the parent's params.
    #[error("the sub-channel belongs to another payment channel")]
    Virtual,
    /// The payment channel or sub-channel is not watched.
    #[error("the payment channel is not being watched")]
    Unknown,
    /// The client must stop watching the sub-channels first.
    #[error("{0} of the payment channel's sub-channels are still being watched; stop watching them first")]
    SubChannelsPresent(usize),
    /// The state is invalid for this payment channel, or a signature is missing.
    #[error(
        "the state is invalid for the payment channel, or lacks a valid signature from one of the two parties"
    )]
    NotComplete,
    /// A disk error, exceeded limit or connection error at the guard, or a [`LateRefutation`].
    #[error("{0}")]
    Failed(String),
    /// Cancelled by the caller. Changes that are already durable are kept.
    #[error("the call was cancelled by the caller")]
    Cancelled,
}

/// Why a state or preimage is rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PublishError {
    /// A newer state is stored.
    #[error("a newer state is already stored")]
    Stale,
    /// Another complete state of the same version is stored.
    #[error("a different complete state with the same version is already stored; close the payment channel")]
    Conflict,
    /// The state is invalid for this payment channel, or a signature is missing.
    #[error(
        "the state is invalid for the payment channel, or lacks a valid signature from one of the two parties"
    )]
    NotComplete,
    /// Watching was stopped, or `resume` has replaced this handle.
    #[error("the payment channel is no longer watched through this handle")]
    Closed,
    /// The guard's disk or the connection to the guard failed.
    #[error("{0}")]
    Failed(String),
    /// Cancelled by the caller. Changes that are already durable are kept.
    #[error("the call was cancelled by the caller")]
    Cancelled,
}

/// An error from registering states.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SubmitError {
    /// Rejected by the ordering channel. A retry would have the same result.
    #[error("the ordering channel rejected the message with code {0}")]
    Refused(Code),
    /// A temporary failure. A retry may succeed.
    #[error("{0}")]
    Failed(String),
    /// Cancelled by the caller. The states may still be registered.
    #[error("the call was cancelled by the caller")]
    Cancelled,
}

impl WatchError {
    pub(crate) fn owned_by_agent(id: &[u8]) -> Self {
        Self::Failed(format!(
            "cannot watch channel {}: the agent uses this ID in its own payment protocol; sign nothing for it, and \
             choose params with a new nonce",
            hex::encode(id)
        ))
    }
}

impl From<StoreError> for WatchError {
    fn from(error: StoreError) -> Self {
        Self::Failed(error.to_string())
    }
}

impl From<StoreError> for PublishError {
    fn from(error: StoreError) -> Self {
        Self::Failed(error.to_string())
    }
}
