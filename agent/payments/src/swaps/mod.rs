//! Swap channels are payment channels that hold funds on two ordering channels, the *ledgers*, so that a single state
//! can exchange one asset for the other.
//!
//! ```text
//! offer, accept ──> channel: the next state ──> on disk ──> a guard ──> the partner
//! blocks of both ledgers ──> duties: messages due on a ledger ──> its submitter
//! ```
//!
//! | module | contents |
//! |---|---|
//! | `channel` | a member's signing rules; no I/O |
//! | `view` | the state of a swap channel on its ledgers |
//! | `duties` | the messages that members and guards submit to the ledgers; no I/O |
//! | `calls`, `opening`, `info`, `error` | user requests, status and errors |
//! | `keys` | requests that run at most once for each key |
//! | `peers` | messages to and from partners |
//! | `guarded` | sends states to remote guards |
//! | `defence` | the loop that refutes old states and keeps both ledgers in sync |
//! | `ending` | swap channels for the [arbitrator](crate::arbitrator), which closes them and records how they ended |
//! | `guarding` | swap channels guarded for others |
//! | `applications` | multi-ledger channels of applications, behind the [`Watcher`](crate::watch::Watcher) trait |
//! | `confirm` | checks that a state can be enforced on both ledgers |
//! | `records` | persistence |
//!
//! Specified in `docs/spec/services.md` §2.9.

mod applications;
mod calls;
mod channel;
mod confirm;
mod defence;
mod duties;
mod ending;
mod error;
mod guarded;
mod guarding;
mod info;
mod keys;
mod opening;
mod peers;
mod records;
#[cfg(test)]
mod tests;
mod view;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::select_all;
use parking_lot::Mutex;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::Payments;
use crate::guarded::GuardStatus;
use crate::watch::local::SwapStore;
use crate::wire::swaps::Update;
pub use applications::{MultiLedgerEvent, MultiLedgerWatcher};
use channel::Channel;
pub use error::SwapError;
pub use info::{Amount, Exchange, Holding, Stage, SwapChannelInfo};
pub(crate) use keys::note_lost_swap;
pub use opening::SwapOpening;
pub(crate) use peers::Hook;
pub(crate) use records::{has_record, mark_restored};
use state::account::{AccountKey, ChannelTag};
use state::modules::clock;
use state::modules::settlement::states::Id;
use state::modules::swap_channel::{self, Agreement};
use state::replica::Position;
use state::tasks::TaskGroup;
use view::{View, Views};
#[cfg(test)]
pub(crate) use {confirm::Undefended, guarding::Refusal, peers::unwrap_message, peers::wrap_message};

/// Maximum interval between checks of all swap channels, and between retransmissions of a message.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Minimum interval between checks, so that a burst of blocks triggers only a few checks.
const CHECK_INTERVAL_MIN: Duration = Duration::from_millis(10);
/// Capacity of the queue of messages from partners. Excess messages are dropped, because they will be
/// resent.
const INBOX_MAX: usize = 4096;

/// An ordering channel on which this member can hold and guard swap channels.
pub struct SwapLedger {
    name: String,
    payments: Payments,
    guard_for: Vec<String>,
}

impl SwapLedger {
    /// `guard_for` lists the MSP IDs of the organisations whose swap channels this member guards.
    pub fn new(name: &str, payments: &Payments, guard_for: &[String]) -> Self {
        Self {
            name: name.to_owned(),
            payments: payments.clone(),
            guard_for: guard_for.to_vec(),
        }
    }

    fn tag(&self) -> &ChannelTag {
        self.payments.0.replica.channel()
    }

    fn guarded(&self) -> &SwapStore {
        self.payments.0.guards.own.swaps()
    }

    fn is_current(&self) -> bool {
        self.payments.gate().check().is_ok()
    }

    fn view(&self, id: &Id) -> Option<View> {
        let read = self.payments.0.replica.read(|state| View {
            beat: clock::beat(state),
            channel: swap_channel::find(state, id),
        });
        read.inspect_err(|error| tracing::warn!("{error}")).ok()
    }
}

/// A member's swap channels across all of its ordering channels. Cheap to clone.
#[derive(Clone)]
pub struct Swaps(Arc<Shared>);

struct Shared {
    task_group: TaskGroup,
    key: AccountKey,
    ledgers: Vec<SwapLedger>,
    own: Mutex<BTreeMap<Id, watch::Sender<Entry>>>,
    /// Tokens that are cancelled to close an application's handles.
    handles: Mutex<BTreeMap<Id, CancellationToken>>,
    /// Held while a record is changed and written. The watcher never takes this lock, so a full disk cannot delay
    /// refuting an old state.
    turn: tokio::sync::Mutex<()>,
    /// The swap channel whose new state is being written.
    signing: Mutex<Option<Id>>,
    revision: AtomicU64,
    started: Instant,
    changed: watch::Sender<()>,
}

/// One of this member's swap channels, with its in-memory state.
#[derive(Clone, PartialEq)]
struct Entry {
    channel: Channel,
    /// The partner's last message.
    partner_update: Option<Update>,
    /// In the order of `Swaps::guards_of`. Guards confirm versions.
    guards: Vec<GuardStatus>,
    guard_refusals: Vec<Option<String>>,
    /// Both ledgers hold the deposits.
    is_funded: bool,
    /// Whether each ledger's arbitrator has finished.
    is_resolved: [bool; 2],
    /// Both ledgers have paid out, and the record is deleted.
    is_closed: bool,
    /// The reason why opening failed.
    failure: Option<String>,
}

impl Swaps {
    /// Resumes the swap channels in the records of these members, which must share one account. The background tasks
    /// stop when the first member's tasks stop. Must be called within a runtime, once per member.
    pub fn start(ledgers: Vec<SwapLedger>) -> Result<Self, SwapError> {
        let first = &ledgers.first().ok_or(SwapError::Members)?.payments.0;
        let (task_group, key) = (first.task_group.clone(), first.key.clone());
        let (inbox, receiver) = mpsc::channel(INBOX_MAX);
        for ledger in &ledgers {
            let member = &ledger.payments.0;
            if member.key.account() != key.account() || !member.swaps.connect(inbox.clone()) {
                return Err(SwapError::Members);
            }
            ledger.guarded().load()?;
        }
        let swaps = Self(Arc::new(Shared {
            task_group: task_group.clone(),
            key,
            ledgers,
            own: Mutex::default(),
            handles: Mutex::default(),
            turn: tokio::sync::Mutex::default(),
            signing: Mutex::default(),
            revision: AtomicU64::new(0),
            started: Instant::now(),
            changed: watch::Sender::new(()),
        }));
        swaps.load()?;
        for index in 0..swaps.0.ledgers.len() {
            task_group.spawn(swaps.clone().serve_guarded(index));
        }
        task_group.spawn(swaps.clone().watch());
        task_group.spawn(swaps.clone().receive(receiver));
        task_group.spawn(swaps.clone().negotiate());
        Ok(swaps)
    }

    fn ledger(&self, tag: &ChannelTag) -> Option<&SwapLedger> {
        self.0.ledgers.iter().find(|ledger| ledger.tag() == tag)
    }

    /// Returns both ledgers, with `None` for any that this agent does not follow.
    fn ledgers_of(&self, agreement: &Agreement) -> [Option<&SwapLedger>; 2] {
        agreement.tags().each_ref().map(|tag| self.ledger(tag))
    }

    fn views(&self, agreement: &Agreement) -> Views {
        let ledgers = self.ledgers_of(agreement);
        ledgers.map(|ledger| ledger?.view(agreement.id()))
    }

    fn entries(&self) -> Vec<Entry> {
        let own = self.0.own.lock();
        own.values().map(|entry| entry.borrow().clone()).collect()
    }

    fn follow(&self, id: &Id) -> Result<watch::Receiver<Entry>, SwapError> {
        let entry = self.0.own.lock().get(id).map(watch::Sender::subscribe);
        entry.ok_or_else(|| SwapError::Unknown { id: hex::encode(id) })
    }

    fn wakeups(&self) -> Wakeups {
        let ledgers = self.0.ledgers.iter();
        Wakeups {
            positions: ledgers
                .map(|ledger| ledger.payments.0.replica.position())
                .collect(),
            changed: self.0.changed.subscribe(),
        }
    }
}

impl Entry {
    fn new(channel: Channel, guards: usize) -> Self {
        Self {
            channel,
            partner_update: None,
            guards: vec![GuardStatus::default(); guards],
            guard_refusals: vec![None; guards],
            is_funded: false,
            is_resolved: [false; 2],
            is_closed: false,
            failure: None,
        }
    }
}

/// The events that wake a loop.
struct Wakeups {
    positions: Vec<watch::Receiver<Position>>,
    changed: watch::Receiver<()>,
}

impl Wakeups {
    /// Waits until any ledger has a new block, any swap channel changes, or [`POLL_INTERVAL`] elapses.
    async fn next(&mut self) {
        let blocks = self
            .positions
            .iter_mut()
            .map(|position| position.changed().boxed());
        let any = select_all(blocks.chain([self.changed.changed().boxed()]));
        let _ = timeout(POLL_INTERVAL, any).await; // every outcome triggers a check
        sleep(CHECK_INTERVAL_MIN).await;
    }
}
