//! A member's arbitrator decides when to close a payment channel and resolves each of its contracts, across restarts.
//!
//! ```text
//! Payments ──signals, orders──> ChainArbitrator ──> ChannelArbitrator, one for each payment channel
//!                                                     │ └─ ChainWatcher: the status on the ordering channel
//!                                                     ├─ ArbitratorLog: each step, before it takes effect
//!                                                     └─ ContractResolver, one for each contract ──> Submitter
//! ```
//!
//! | module | contents |
//! |---|---|
//! | `channel` | the task of one payment channel |
//! | `machine`, `contract`, `decisions` | pure functions that choose the next action |
//! | `status` | the status on the ordering channel |
//! | `log` | durable state |
//! | `contract_resolver`, `resolver`, `drive` | the resolver trait, its built-in implementation, and the loop that runs one |
//! | `error` | errors of logs and resolvers |
//! | `clock`, `times` | wake-ups and time limits |
//! | `overview` | open contracts, for display |
//! | `history` | records of closed payment channels |
//! | `swap` | one ledger's half of a swap channel |
//! | `extensions` | custom resolvers and logs |
//!
//! The arbitrator does not communicate with partners: preimages come from [`Preimages`], and [`Payments`] settles and
//! cancels locks. See `docs/spec/services.md` §6.

mod channel;
mod clock;
mod contract;
mod contract_resolver;
mod decisions;
mod drive;
mod error;
mod extensions;
mod history;
mod log;
mod machine;
mod overview;
mod resolver;
mod status;
pub(crate) mod swap;
#[cfg(test)]
mod tests;
mod times;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};

use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
use hoist_futures::hoist_futures;
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot, watch};
use tokio_util::sync::CancellationToken;

use crate::preimages::{Hash, Preimages};
use crate::{Family, PaymentError, Payments};
use channel::{ChannelArbitrator, Command, QueuedCommand};
use state::account::AccountKey;
use state::modules::settlement::states::Id;
use state::replica::Replica;
use state::store::{Store, StoreError};
use state::submit::Submitter;
use state::tasks::TaskGroup;
use swap::SwapHalf;

pub use crate::wire::arbitrator::{CloseKind, CloseTotals, ClosedChannel, ContractOutcome, ContractResult};
/// Re-exported for implementations of [`ContractResolver`] and [`ArbitratorLog`].
pub use async_trait::async_trait;
pub use clock::{Alarm, BeatStream};
pub use contract::ChannelStatus;
pub use contract_resolver::ContractResolver;
pub use error::{LogError, ResolverError};
pub use extensions::{DisputedChannel, Extensions, LogStorage, ResolverFactory};
pub use history::{CLOSED_KEPT, CloseHistory};
pub use log::{ArbitratorLog, CommitSet, StoreLog};
pub use machine::ArbitratorState;
pub use overview::OpenContract;
pub use resolver::{Checkpoint, ResolverKit, decode_resolver};
pub use status::{CloseEvent, StateReader};

/// Command queue capacity for each payment channel task.
const ORDERS_MAX: usize = 16;

#[derive(Clone, Debug, thiserror::Error)]
pub enum ArbError {
    /// The payment channel is unknown or already resolved.
    #[error("the payment channel does not exist or has been fully paid out")]
    Unknown,
    #[error("the payment channel is already being closed")]
    AlreadyClosed,
    /// A payment channel operation failed.
    #[error(transparent)]
    Payment(#[from] PaymentError),
    #[error(transparent)]
    Log(#[from] LogError),
    #[error(transparent)]
    Store(#[from] StoreError),
    /// Cancelled by the caller. Progress that is already durable is kept.
    #[error("the call was cancelled by the caller")]
    Cancelled,
}

/// The arbitrator's interface to the member's payment channels.
#[async_trait]
pub trait PaymentChannels: Send + Sync {
    /// Returns the IDs of all payment channels that have not been paid out.
    fn ids(&self) -> Vec<Id>;
    /// Returns a receiver that is notified when a payment channel is added or removed.
    fn opened(&self) -> watch::Receiver<u64>;
    /// Subscribes to the states of a payment channel.
    fn family(&self, id: &Id) -> Option<watch::Receiver<Arc<Family>>>;
    /// Stops signing and accepting states.
    async fn stop_signing(&self, id: &Id) -> Result<Arc<Family>, PaymentError>;
    /// Whether an incoming lock with this hash is in a state that may be enforced.
    fn has_incoming(&self, hash: &Hash) -> bool;
    /// Returns the partner's display name, for the history.
    fn partner_name(&self, _id: &Id) -> Option<String> {
        None
    }
}

#[async_trait]
#[hoist_futures]
impl PaymentChannels for Payments {
    fn ids(&self) -> Vec<Id> {
        Self::ids(self)
    }

    fn opened(&self) -> watch::Receiver<u64> {
        Self::opened(self)
    }

    fn family(&self, id: &Id) -> Option<watch::Receiver<Arc<Family>>> {
        Self::family(self, id)
    }

    async fn stop_signing(&self, id: &Id) -> Result<Arc<Family>, PaymentError> {
        Self::stop_signing(self, id).await
    }

    fn has_incoming(&self, hash: &Hash) -> bool {
        Self::has_incoming(self, hash)
    }

    fn partner_name(&self, id: &Id) -> Option<String> {
        Some(self.name_of(self.handle(id).ok()?.partner))
    }
}

#[derive(Clone)]
pub struct Parts {
    pub tasks: TaskGroup,
    /// The key of the member's account.
    pub key: AccountKey,
    /// The state of the ordering channel.
    pub replica: Replica,
    pub submitter: Submitter,
    pub store: Store,
    /// Preimages that the member knows.
    pub preimages: Preimages,
    pub payments: Arc<dyn PaymentChannels>,
}

/// Supervises all of a member's payment channels and swap channels that are not fully resolved. Cheap to clone.
#[derive(Clone)]
pub struct ChainArbitrator(Arc<Shared>);

/// A weak reference to the arbitrator. `Payments` cannot hold a strong reference, because the arbitrator owns
/// `Payments`.
#[derive(Clone, Default)]
pub(crate) struct WeakArbitrator(Weak<Shared>);

impl WeakArbitrator {
    pub(crate) fn upgrade(&self) -> Option<ChainArbitrator> {
        self.0.upgrade().map(ChainArbitrator)
    }
}

struct Shared {
    parts: Parts,
    extensions: Extensions,
    history: CloseHistory,
    clock: BeatStream,
    /// `None` marks a payment channel that is resolved but still listed by the member.
    channels: Mutex<BTreeMap<Id, Option<Handle>>>,
}

/// A handle to a payment channel's task.
struct Handle {
    orders: mpsc::Sender<QueuedCommand>,
    events: watch::Receiver<Vec<CloseEvent>>,
    is_swap: bool,
}

impl ChainArbitrator {
    /// Creates an arbitrator, which is idle until [`start`](Self::start) is called.
    pub fn new(parts: Parts) -> Self {
        Self::with_extensions(parts, Extensions::default())
    }

    /// Creates an arbitrator with custom resolvers or logs.
    pub fn with_extensions(parts: Parts, extensions: Extensions) -> Self {
        let clock = BeatStream::new(parts.preimages.clone());
        Self(Arc::new(Shared {
            history: CloseHistory::new(parts.store.clone(), CLOSED_KEPT),
            parts,
            extensions,
            clock,
            channels: Mutex::default(),
        }))
    }

    /// Starts supervising all payment channels, including those that were being closed before a restart. Must be called
    /// once, within a runtime.
    pub async fn start(&self, ct: CancellationToken) -> Result<(), ArbError> {
        let started = ct.run_until_cancelled(async { self.begin() }).await;
        started.unwrap_or(Err(ArbError::Cancelled))
    }

    fn begin(&self) -> Result<(), ArbError> {
        let parts = &self.0.parts;
        let position = parts.replica.position();
        let next = position.borrow().next_event;
        let task = self.0.clock.clone().follow(parts.replica.clone(), position, next);
        parts.tasks.spawn(task);
        let opened = parts.payments.opened();
        for id in self.0.extensions.on_record(parts)? {
            // Swap channels start later, once both of their ledgers are running.
            if !crate::swaps::has_record(&parts.store, &id, parts.key.account())? {
                self.supervise(id);
            }
        }
        self.supervise_all();
        parts.tasks.spawn(self.clone().follow(opened));
        Ok(())
    }

    /// Adds payment channels that are opened later.
    async fn follow(self, mut opened: watch::Receiver<u64>) {
        while opened.changed().await.is_ok() {
            self.supervise_all();
        }
    }

    /// Starts supervising all of the member's payment channels.
    fn supervise_all(&self) {
        let ids: BTreeSet<_> = self.0.parts.payments.ids().into_iter().collect();
        let is_left = |id: &Id, handle: &mut Option<Handle>| handle.is_some() || ids.contains(id);
        self.0.channels.lock().retain(is_left);
        for id in ids {
            self.supervise(id);
        }
    }

    fn supervise(&self, id: Id) {
        let mut channels = self.0.channels.lock();
        if channels.contains_key(&id) {
            return;
        }
        let (arbitrator, handle) = self.new_task(&id, false);
        channels.insert(id, Some(handle));
        self.0.parts.tasks.spawn(Box::new(arbitrator).run());
    }

    fn supervise_again(&self, id: &Id) {
        self.0.channels.lock().remove(id);
        if self.0.parts.payments.family(id).is_some() {
            self.supervise(id.clone());
        }
    }

    /// Supervises this ordering channel's half of a swap channel until it is resolved.
    pub(crate) async fn supervise_swap(&self, swap: Box<dyn SwapHalf>) {
        let id = swap.status().agreement.id().clone();
        let (arbitrator, handle) = self.new_task(&id, true);
        self.0.channels.lock().insert(id.clone(), Some(handle));
        Box::new(arbitrator.with_swap(swap)).run().await;
        self.0.channels.lock().remove(&id);
    }

    fn new_task(&self, id: &Id, is_swap: bool) -> (ChannelArbitrator, Handle) {
        let signals = self.0.parts.payments.family(id);
        let (orders, inbox) = mpsc::channel(ORDERS_MAX);
        let (event_sender, events) = watch::channel(Vec::new());
        let arbitrator =
            ChannelArbitrator::new(id.clone(), Arc::clone(&self.0), signals, inbox, event_sender);
        (
            arbitrator,
            Handle {
                orders,
                events,
                is_swap,
            },
        )
    }

    pub(crate) fn downgrade(&self) -> WeakArbitrator {
        WeakArbitrator(Arc::downgrade(&self.0))
    }

    /// Starts supervising a payment channel. Returns after the first check.
    pub async fn watch_new_channel(&self, id: Id) -> Result<(), ArbError> {
        self.order(&id, Command::Check).await
    }

    /// Closes a payment channel unilaterally. The decision is durable when this returns.
    pub async fn force_close_contract(&self, id: Id) -> Result<(), ArbError> {
        self.order(&id, Command::Close).await
    }

    /// Reports that both members have signed a final state. This call is optional, because the arbitrator soon detects
    /// the final state automatically.
    pub async fn notify_cooperative_close(&self, id: Id) -> Result<(), ArbError> {
        self.order(&id, Command::Check).await
    }

    /// Replaces the source of a payment channel's states.
    pub async fn update_contract_signals(
        &self,
        id: Id,
        signals: watch::Receiver<Arc<Family>>,
    ) -> Result<(), ArbError> {
        self.order(&id, Command::Signals(signals)).await
    }

    /// Marks a payment channel as resolved and removes it. Later calls return [`ArbError::Unknown`].
    pub async fn resolve_contract(&self, id: Id) -> Result<(), ArbError> {
        self.order(&id, Command::Resolve).await
    }

    /// Streams the past and future close events of a payment channel. Ends with [`CloseEvent::Resolved`].
    pub fn subscribe_channel_events(&self, id: &Id) -> Result<BoxStream<'static, CloseEvent>, ArbError> {
        let events = self.find(id, |handle| handle.events.clone())?;
        let events = stream::unfold((events, 0), |(mut events, next)| async move {
            let event = {
                let emitted = events.wait_for(|emitted| emitted.len() > next).await.ok()?;
                emitted.get(next).cloned()
            };
            Some((event?, (events, next + 1)))
        });
        Ok(events.boxed())
    }

    /// Returns all of this member's open contracts, for display.
    pub fn contracts(&self) -> Result<Vec<OpenContract>, ArbError> {
        let (mut resolved, mut swaps) = (BTreeSet::new(), Vec::new());
        for (id, handle) in self.0.channels.lock().iter() {
            match handle {
                None => drop(resolved.insert(id.clone())),
                Some(handle) if handle.is_swap => swaps.push(id.clone()),
                Some(_) => {}
            }
        }
        let mut contracts = overview::contracts(&self.0.parts, &self.0.extensions, &resolved)?;
        for id in swaps {
            if let Some(closed) = self.0.history.get(&id)? {
                contracts.extend(
                    self.0
                        .parts
                        .replica
                        .read(|state| swap::open_contract(state, closed))?,
                );
            }
        }
        Ok(contracts)
    }

    /// Returns the history of closed payment channels. A record is marked resolved before [`CloseEvent::Resolved`] is
    /// emitted.
    pub fn history(&self) -> &CloseHistory {
        &self.0.history
    }

    /// Returns when the command and its direct effects are durable.
    async fn order(&self, id: &Id, order: Command) -> Result<(), ArbError> {
        let orders = self.find(id, |handle| handle.orders.clone())?;
        let (response, responded) = oneshot::channel();
        // The task ends when the payment channel is resolved.
        let sent = orders.send(Box::new((order, response))).await;
        sent.map_err(|_| ArbError::Unknown)?;
        responded.await.unwrap_or(Err(ArbError::Unknown))
    }

    fn find<T>(&self, id: &Id, get: impl FnOnce(&Handle) -> T) -> Result<T, ArbError> {
        if self.0.parts.payments.family(id).is_some() {
            self.supervise(id.clone()); // it may have just been opened
        }
        let channels = self.0.channels.lock();
        let handle = channels.get(id).and_then(Option::as_ref);
        handle.map(get).ok_or(ArbError::Unknown)
    }
}
