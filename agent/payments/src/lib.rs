//! Off-chain payments, directly between two members or over several hops.
//!
//! ```text
//! pay() ──> task of the payment channel ──> pair: the next state ──> on disk, with the guard ──> the partner
//!                ^             ^─── links <── its messages and new connections
//! send_over() ──> routes: the next action for each hash lock
//! ```
//!
//! | module | contents |
//! |---|---|
//! | [`pair`] | how two members agree on states; no I/O |
//! | [`links`] | connections between agents, and their TLS |
//! | `partners` | the accounts that the names in the settings mean |
//! | `instances` | detection of two agents that use the same account key |
//! | `task`, `callers` | the task of one payment channel, and the callers that wait for it |
//! | `received` | the numbered log of received payments |
//! | `records` | the payment channels of a member, with their records |
//! | `start` | checks before a member accepts messages |
//! | `restore` | recovery from a backup: payment channels, and the payments that were made or may still be made |
//! | `gate` | use of the freshness gate by payments |
//! | `guarded` | the guarded member's side: sends the latest states to its guards (watchtowers) |
//! | `routes` | multi-hop payments |
//! | `subs` | sub-channels |
//! | [`swaps`] | payment channels that hold funds on two ordering channels |
//! | [`Family`] | the contract of a payment channel for the arbitrator |
//! | `limits` | limits on automatically accepted payment channels |
//! | `opening`, `closing` | opening and closing on the ordering channel |
//! | `terms` | local checks for terms that the ordering channel would reject without giving a reason |
//! | [`watch`] | the guard's side: refutes an outdated state with the latest one |
//! | [`arbitrator`] | decides when to close a payment channel, and resolves its contracts |
//! | [`preimages`] | preimages of hash locks |
//! | `migration` | converts stored records from earlier formats |
//! | [`wire`] | messages between agents, and records |
//! | `info`, `waiting`, `error` | status, reasons for delayed payments, and errors |

// A module with submodules lives in NAME/mod.rs.
#![warn(clippy::self_named_module_files)]

pub mod arbitrator;
mod callers;
mod closing;
#[cfg(test)]
mod crash;
mod error;
mod family;
mod gate;
mod guarded;
mod info;
mod instances;
mod limits;
pub mod links;
mod migration;
mod opening;
pub mod pair;
mod partners;
pub mod preimages;
mod received;
mod records;
mod restore;
pub mod routes;
mod start;
mod subs;
pub mod swaps;
mod task;
mod terms;
#[cfg(test)]
mod tests;
mod waiting;
pub mod watch;
pub mod wire;

use std::collections::BTreeMap;
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::{broadcast, mpsc, oneshot};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::preimages::{Hash, Preimages};
use crate::wire::payments::request::Change;
use crate::wire::payments::{Finish, Pay, Verdict};
use callers::CallResults;
pub use error::PaymentError;
pub use family::Family;
pub use gate::ReplicaFault;
use guarded::GuardedChannel;
pub use guarded::Guards;
pub use guarded::WithoutGuard;
pub use info::{AssetBalance, PaymentChannelInfo, SubInfo};
pub use instances::OtherAgent;
use links::{Links, PeerEvent};
pub use opening::Opening;
use pair::RequestError;
use partners::Partners;
pub use received::RECEIVED_KEPT;
use received::ReceivedLog;
pub use records::record_key;
use records::sub_key;
pub use restore::mark_restored;
use routes::registry::Locks;
pub use routes::{Invoice, InvoiceError};
pub use start::UnknownChannels;
use state::account::{Account, AccountKey};
use state::modules::settlement::states::Id;
use state::operations::Key;
use state::replica::Replica;
use state::store::{Store, StoreError};
use state::submit::Submitter;
use state::tasks::TaskGroup;
use state::wire::settlement::Signed;
use task::{ChangeRequest, Command, Waiting};
pub use waiting::GuardTrouble;

/// Maximum number of received payments buffered for a slow subscriber.
const RECEIVED_MAX: usize = 65_536;
/// Default value of [`Terms::hop_delta`].
const HOP_DELTA: Duration = Duration::from_hours(1);
/// Default value of [`Terms::shortest_window`].
const SHORTEST_WINDOW: Duration = Duration::from_mins(4);
/// Default value of [`Terms::longest_window`].
const LONGEST_WINDOW: Duration = Duration::from_hours(7 * 24);

/// An incoming payment that has become final.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReceivedPayment {
    pub id: Id,
    pub asset: String,
    pub amount: u64,
    /// The payer's reference. For an invoice, its hash in hexadecimal.
    pub reference: Bytes,
}

/// Limits on the payment channels and payments that the agent accepts automatically.
#[derive(Clone, Debug)]
pub struct Terms {
    /// Maximum deposit, by asset, into a payment channel that another member opens. The limit is 0 for unlisted assets.
    pub accept: BTreeMap<String, u64>,
    /// Maximum total deposit, by asset, in all payment channels opened by one organisation. Defaults to `accept` for
    /// unlisted assets.
    pub accept_from_one: BTreeMap<String, u64>,
    /// Maximum total deposit, by asset, in all payment channels opened by other members. Defaults to ten times `accept`
    /// for unlisted assets.
    pub accept_from_all: BTreeMap<String, u64>,
    /// Shortest accepted dispute window. Guards may react too late if the window is less than four times the worst-case
    /// delay for including a message in a block.
    pub shortest_window: Duration,
    /// Longest dispute window.
    pub longest_window: Duration,
    /// Maximum amount, by asset, forwarded in one multi-hop payment. The limit is 0 for unlisted assets.
    pub forward: BTreeMap<String, u64>,
    /// How much earlier the outgoing lock of a forwarded payment expires than the incoming one.
    pub hop_delta: Duration,
}

impl Default for Terms {
    fn default() -> Self {
        Self {
            accept: BTreeMap::new(),
            accept_from_one: BTreeMap::new(),
            accept_from_all: BTreeMap::new(),
            shortest_window: SHORTEST_WINDOW,
            longest_window: LONGEST_WINDOW,
            forward: BTreeMap::new(),
            hop_delta: HOP_DELTA,
        }
    }
}

/// A member's payment channels. Cheap to clone.
#[derive(Clone)]
pub struct Payments(Arc<Shared>);

struct Shared {
    task_group: TaskGroup,
    key: AccountKey,
    replica: Replica,
    submitter: Submitter,
    closer: closing::Closer,
    store: Store,
    links: Links,
    guards: Guards,
    terms: Terms,
    unknown_channels: UnknownChannels,
    /// The number of remote guards that must confirm each state.
    confirmations: NonZeroUsize,
    partners: Partners,
    handles: Mutex<BTreeMap<Id, Arc<ChannelHandle>>>,
    accepting: Mutex<limits::PendingAcceptances>,
    /// Held while a record is stored and added, so that an ID never gets two tasks. Acceptances share the lock, because
    /// their IDs differ.
    adding: tokio::sync::RwLock<()>,
    /// Incremented when a payment channel is added or removed.
    opened: tokio::sync::watch::Sender<u64>,
    /// Set once the replica has caught up and shows which payment channels are open.
    is_ready: tokio::sync::watch::Sender<bool>,
    offers: Mutex<BTreeMap<Id, oneshot::Sender<Result<Bytes, String>>>>,
    /// Openings that wait to learn whether the partner lacks guards.
    inquiries: Mutex<BTreeMap<Id, oneshot::Sender<bool>>>,
    received: broadcast::Sender<ReceivedPayment>,
    received_log: ReceivedLog,
    /// Set once this run has found its records to be an old copy, and has skipped the numbers that it may have used.
    skipped_numbers: tokio::sync::OnceCell<()>,
    preimages: Preimages,
    locks: Locks,
    swaps: swaps::Hook,
}

/// A handle to a payment channel's task.
struct ChannelHandle {
    commands: mpsc::Sender<Command>,
    partner: Account,
    /// MSP ID of the partner's organisation if the partner opened the payment channel; empty if unknown.
    organisation: String,
    /// Dispute window in beats.
    window: u64,
    /// The stored states, without pending requests.
    family: tokio::sync::watch::Sender<Arc<Family>>,
    guarded: GuardedChannel,
    undecided: restore::undecided::UndecidedPayments,
    /// The payment channel is open on the ordering channel.
    is_open: AtomicBool,
    /// Whether the records came from a backup or an outdated copy.
    is_restored: AtomicBool,
    /// When the agent added the payment channel.
    added: Instant,
    /// Cancelled when the payment channel must be closed.
    closing: CancellationToken,
}

pub struct Parts {
    pub tasks: TaskGroup,
    pub key: AccountKey,
    pub replica: Replica,
    pub submitter: Submitter,
    pub store: Store,
    pub links: Links,
    pub guards: Guards,
    pub peer_events: mpsc::Receiver<PeerEvent>,
    pub partners: BTreeMap<String, tokio::sync::watch::Receiver<Option<Account>>>,
    /// The address of each partner, so that its account is known after a restart.
    pub addresses: BTreeMap<String, String>,
    pub terms: Terms,
    /// The policy for payment channels that have no record.
    pub unknown_channels: UnknownChannels,
    /// The number of remote guards that must confirm each state.
    pub confirmations: NonZeroUsize,
}

impl Payments {
    /// Resumes all stored payment channels. Must be called within a runtime.
    pub fn start(parts: Parts) -> Result<Self, StoreError> {
        let partners = Partners::start(parts.partners, &parts.addresses, &parts.store, &parts.tasks)?;
        let received_log = ReceivedLog::open(parts.store.clone())?;
        let payments = Self(Arc::new(Shared {
            preimages: Preimages::open(parts.store.clone())?,
            task_group: parts.tasks,
            key: parts.key,
            replica: parts.replica,
            submitter: parts.submitter,
            closer: closing::Closer::default(),
            store: parts.store,
            links: parts.links,
            guards: parts.guards,
            terms: parts.terms,
            unknown_channels: parts.unknown_channels,
            confirmations: parts.confirmations,
            partners,
            handles: Mutex::default(),
            accepting: Mutex::default(),
            adding: tokio::sync::RwLock::default(),
            opened: tokio::sync::watch::Sender::new(0),
            is_ready: tokio::sync::watch::Sender::new(false),
            offers: Mutex::default(),
            inquiries: Mutex::default(),
            received: broadcast::Sender::new(RECEIVED_MAX),
            received_log,
            skipped_numbers: tokio::sync::OnceCell::new(),
            locks: Locks::default(),
            swaps: swaps::Hook::default(),
        }));
        // All hash locks have to be known before the first task signs anything.
        let tasks: Vec<_> = payments
            .records()?
            .into_iter()
            .filter_map(|(record, subs)| payments.add_channel(record, subs))
            .collect();
        for task in tasks {
            payments.0.task_group.spawn(task);
        }
        payments
            .0
            .task_group
            .spawn(payments.clone().begin(parts.peer_events));
        Ok(payments)
    }

    /// Pays the partner. Returns when the payment is final and a guard has the new state.
    pub async fn pay(&self, id: &Id, asset: &str, amount: u64, reference: Bytes) -> Result<(), PaymentError> {
        let asset = self.handle(id)?.asset(asset).ok_or(RequestError::Malformed)?;
        let pay = Pay {
            asset,
            amount,
            reference,
        };
        self.request_change(id, None, Change::Pay(pay)).await?;
        Ok(())
    }

    /// Makes a batch of payments. Assets are given as indices into the payment channel's assets.
    pub async fn pay_all(&self, id: &Id, payments: Vec<Pay>) -> Vec<Result<(), PaymentError>> {
        self.pay_batch(id, None, payments, Waiting::UntilDispute).await
    }

    /// Like [`pay_all`](Self::pay_all), but waits for the payout if a dispute starts. The outcome of each payment is
    /// stored under the key at its position.
    pub async fn pay_until_decided(
        &self,
        id: &Id,
        sub: Option<&Id>,
        payments: Vec<Pay>,
        keys: impl IntoIterator<Item = Key>,
    ) -> Vec<Result<(), PaymentError>> {
        self.pay_batch(id, sub, payments, Waiting::UntilDecided(Vec::from_iter(keys)))
            .await
    }

    async fn pay_batch(
        &self,
        id: &Id,
        sub: Option<&Id>,
        payments: Vec<Pay>,
        waiting: Waiting,
    ) -> Vec<Result<(), PaymentError>> {
        let count = payments.len();
        let changes = payments.into_iter().map(Change::Pay).collect();
        match self.request_changes(id, sub, changes, waiting).await {
            Ok((_, responses)) => responses,
            Err(error) => vec![Err(error); count],
        }
    }

    /// Closes a payment channel cooperatively once it has no pending multi-hop payments. Returns when all funds are
    /// paid out.
    pub async fn finish(&self, id: &Id) -> Result<(), PaymentError> {
        let mut family = self.handle(id)?.family.subscribe();
        loop {
            let state = family.borrow_and_update().state();
            if !state.subs.is_empty() {
                return Err(PaymentError::HasSubs);
            }
            if state.locks.is_empty() {
                match self.request_change(id, None, Change::Finish(Finish {})).await {
                    Ok(_) => return self.wait_until_gone(id).await,
                    Err(PaymentError::PassedOver(Verdict::Locked)) => {} // a lock was just added
                    Err(error) => return Err(error),
                }
            }
            family.changed().await.map_err(|_| PaymentError::Stopping)?;
        }
    }

    /// Returns the latest fully signed state, which would be enforced if the payment channel were closed now. `None`
    /// means the initial balances.
    pub fn newest(&self, id: &Id) -> Result<Option<Signed>, PaymentError> {
        Ok(self.handle(id)?.family.borrow().ledger.clone())
    }

    /// Subscribes to incoming payments. A slow subscriber misses some payments, but the balances in `list` remain
    /// correct.
    pub fn received(&self) -> broadcast::Receiver<ReceivedPayment> {
        self.0.received.subscribe()
    }

    /// Returns the IDs of all payment channels that have not yet been closed and paid out.
    pub fn ids(&self) -> Vec<Id> {
        self.0.handles.lock().keys().cloned().collect()
    }

    /// Returns a receiver that is notified when a payment channel is added or removed.
    pub fn opened(&self) -> tokio::sync::watch::Receiver<u64> {
        self.0.opened.subscribe()
    }

    /// Subscribes to the states of a payment channel.
    pub fn family(&self, id: &Id) -> Option<tokio::sync::watch::Receiver<Arc<Family>>> {
        Some(self.handle(id).ok()?.family.subscribe())
    }

    /// Stops signing and accepting states in a payment channel and its sub-channels. Durable when this returns.
    pub async fn stop_signing(&self, id: &Id) -> Result<Arc<Family>, PaymentError> {
        let handle = self.handle(id)?;
        handle.closing.cancel();
        let (done, stopped) = oneshot::channel();
        let stopping = handle.commands.send(Command::Stop(done));
        stopping.await.map_err(|_| PaymentError::Stopping)?;
        stopped.await.map_err(|_| PaymentError::Stopping)?;
        Ok(Arc::clone(&handle.family.borrow()))
    }

    /// Returns the preimages known to this member.
    pub fn preimages(&self) -> &Preimages {
        &self.0.preimages
    }

    /// Whether an incoming lock with this hash is in a state that may be enforced.
    pub fn has_incoming(&self, hash: &Hash) -> bool {
        let channel_locks = self.0.locks.case(hash).places;
        channel_locks
            .iter()
            .any(|(_, channel_lock)| channel_lock.lock.is_incoming)
    }

    /// Requests changes in a payment channel, or in one of its sub-channels. Their payments are listed as undecided as soon
    /// as this function returns.
    fn request_changes(
        &self,
        id: &Id,
        sub: Option<&Id>,
        changes: Vec<Change>,
        waiting: Waiting,
    ) -> impl Future<Output = Result<CallResults, PaymentError>> + use<> {
        let (reply, responses) = oneshot::channel();
        let queued = self.handle(id).and_then(|handle| {
            if !changes.is_empty() {
                self.check_records(&handle)?;
            }
            let request = ChangeRequest {
                sub: sub.cloned(),
                queued: handle.undecided.queue(&changes),
                changes,
                waiting,
                reply,
            };
            Ok((handle, Command::Request(Box::new(request))))
        });
        async move {
            let (handle, command) = queued?;
            let sent = handle.commands.send(command).await;
            sent.map_err(|_| PaymentError::Stopping)?;
            responses.await.map_err(|_| PaymentError::Stopping)
        }
    }

    /// Requests one change and returns its number.
    async fn request_change(&self, id: &Id, sub: Option<&Id>, change: Change) -> Result<u64, PaymentError> {
        self.request_one(id, sub, change, Waiting::UntilDispute).await
    }

    async fn request_one(
        &self,
        id: &Id,
        sub: Option<&Id>,
        change: Change,
        waiting: Waiting,
    ) -> Result<u64, PaymentError> {
        let (number, responses) = self.request_changes(id, sub, vec![change], waiting).await?;
        let response = responses
            .into_iter()
            .next()
            .unwrap_or(Err(PaymentError::Stopping));
        response.map(|()| number)
    }

    fn handle(&self, id: &Id) -> Result<Arc<ChannelHandle>, PaymentError> {
        let handle = self.0.handles.lock().get(id).cloned();
        handle.ok_or_else(|| PaymentError::Unknown { id: hex::encode(id) })
    }
}

impl ChannelHandle {
    /// Returns the index of an asset in the payment channel.
    fn asset(&self, name: &str) -> Option<u32> {
        let family = self.family.borrow();
        let index = family.params.assets.iter().position(|asset| asset == name)?;
        u32::try_from(index).ok()
    }
}
