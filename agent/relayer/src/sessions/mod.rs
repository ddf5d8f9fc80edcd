//! A supplier's sessions manager, which stores relays, claims them and proves leaves.
//!
//! ```text
//! relays ─> writer: one sync per batch of relays ─> {session}.log ─> tree ─> claim ─> proofs ─> deleted
//!                                                                    ^── stage: the next step, at each block
//! ```
//!
//! Relays are appended to a per-session file rather than the member's store, because an ordered store would rewrite
//! many pages at 10,000 relays per second. The file is deleted when the session is settled. The store holds only the
//! session's stage, under `relay/tree/{session}`.
//!
//! | file | contents |
//! |---|---|
//! | `stage` | a pure function that decides a session's next step |
//! | `records` | stored session metadata |
//! | `steps` | execution of the steps |
//! | `writer` | writing relays to disk |
//! | `sampling` | commitments, and the record of skipped relays |
//! | `tree`, `log` | [`SessionTree`], and the files that implement it |

mod log;
mod records;
mod sampling;
mod stage;
mod steps;
#[cfg(test)]
mod tests;
mod tree;
mod writer;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use metrics::Counter;
use parking_lot::Mutex;
use services::store::{Store, StoreError};
use services::wire::relay::SessionHeader;
use services::{Account, AccountKey};
use tokio::task::JoinError;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::channel::{Channel, ChannelError};
use crate::contracts::{MinedRelaysObservable, RelayerSessionsManager, StartStop};
use crate::error::RelayError;
use crate::meter::{RelayMeter, SessionId};
use stage::TreeRecord;
use writer::Active;

pub use stage::Stage;
pub use tree::{LoggedTree, LoggedTrees, SessionTree, SessionTrees, TreeError};

/// Settings for a sessions manager.
#[derive(Clone, Debug)]
pub struct RelayerSessionsManagerSettings {
    /// Relays that arrive within this interval are written together. The interval plus the duration of the write must
    /// stay below 50 ms.
    pub group_time: Duration,
    /// How long a claim waits until the requests that were pending at the end of the grace period are stored.
    pub closing_time: Duration,
    /// Delay before a failed step is retried.
    pub pause: Duration,
    pub counts: SessionCounts,
}

/// Session counters, one for each outcome.
#[derive(Clone, Debug, Default)]
pub struct SessionCounts {
    pub paid: Counter,
    /// Sessions with relays that were not paid.
    pub lost: Counter,
    pub income: Income,
}

/// Income by asset since the program started. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct Income(Arc<Mutex<BTreeMap<String, u64>>>);

impl Income {
    fn add(&self, asset: &str, amount: u64) {
        let mut by_asset = self.0.lock();
        let sum = by_asset.entry(asset.to_owned()).or_default();
        *sum = sum.saturating_add(amount);
    }

    /// Returns the total for each asset.
    pub fn by_asset(&self) -> BTreeMap<String, u64> {
        self.0.lock().clone()
    }
}

impl Default for RelayerSessionsManagerSettings {
    fn default() -> Self {
        Self {
            group_time: Duration::from_millis(20),
            closing_time: Duration::from_secs(10),
            pause: Duration::from_secs(5),
            counts: SessionCounts::default(),
        }
    }
}

/// Dependencies of a sessions manager.
#[derive(Clone)]
pub struct SessionsParts {
    /// The channel on which sessions are opened, claimed and paid.
    pub channel: Arc<dyn Channel>,
    /// The key of the supplier's account.
    pub key: AccountKey,
    /// The member's own records.
    pub records: Store,
    /// The directory that holds the session files. Created if it is missing.
    pub folder: PathBuf,
    /// The meter that the proxy uses.
    pub meter: RelayMeter,
}

/// Status of an unsettled session.
#[derive(Clone, Debug, PartialEq)]
pub struct SessionStatus {
    pub header: SessionHeader,
    pub stage: Stage,
    /// Number of served requests. For a claimed sample, the number that the sample represents.
    pub relays: u64,
    /// The last beat of the current stage.
    pub due: u64,
}

/// A sessions manager that stores relays in files.
pub struct LoggedSessions(Arc<SessionsManager>);

/// The state that the tasks of a [`LoggedSessions`] share.
struct SessionsManager {
    channel: Arc<dyn Channel>,
    key: AccountKey,
    account: Account,
    records: Store,
    folder: PathBuf,
    trees: Arc<dyn SessionTrees>,
    meter: RelayMeter,
    settings: RelayerSessionsManagerSettings,
    /// Records of all unsettled sessions.
    known: Mutex<BTreeMap<SessionId, TreeRecord>>,
    /// Sessions that accept relays.
    active: tokio::sync::Mutex<Active>,
    /// Cancelled when no more relays will arrive. The writers then exit after writing the last relay.
    stopping: CancellationToken,
    writers: TaskTracker,
    /// Cancelled to stop everything else.
    over: CancellationToken,
    tasks: TaskTracker,
}

/// Why a step failed. Failed steps are retried.
#[derive(Debug, thiserror::Error)]
enum StepError {
    #[error(transparent)]
    Channel(#[from] ChannelError),
    #[error(transparent)]
    Tree(#[from] TreeError),
    #[error("{0}")]
    File(String),
    #[error("the relay arrived after its session was closed")]
    TooLate,
    #[error("{0}")]
    Refused(String),
    #[error("{0}")]
    Task(#[from] JoinError),
}

impl From<StoreError> for StepError {
    fn from(error: StoreError) -> Self {
        Self::Channel(error.into())
    }
}

impl From<StepError> for RelayError {
    fn from(error: StepError) -> Self {
        match error {
            StepError::Channel(error) => Self::Channel(error),
            error => Self::File(error.to_string()),
        }
    }
}

impl LoggedSessions {
    /// Creates a manager, which is idle until started.
    pub fn new(parts: SessionsParts, settings: RelayerSessionsManagerSettings) -> Self {
        let trees = LoggedTrees::new(&parts.folder, parts.key.account());
        Self::with_trees(parts, settings, Arc::new(trees))
    }

    /// Like [`new`](Self::new), with custom storage for the trees.
    pub fn with_trees(
        parts: SessionsParts,
        settings: RelayerSessionsManagerSettings,
        trees: Arc<dyn SessionTrees>,
    ) -> Self {
        Self(Arc::new(SessionsManager {
            account: parts.key.account(),
            channel: parts.channel,
            key: parts.key,
            records: parts.records,
            folder: parts.folder,
            trees,
            meter: parts.meter,
            settings,
            known: Mutex::default(),
            active: tokio::sync::Mutex::default(),
            stopping: CancellationToken::new(),
            writers: TaskTracker::new(),
            over: CancellationToken::new(),
            tasks: TaskTracker::new(),
        }))
    }

    /// Returns the unsettled sessions, sorted by ID.
    pub fn status(&self) -> Vec<SessionStatus> {
        let known = self.0.known.lock();
        let status = known.iter().map(|(id, record)| {
            let (header, stage) = (record.header.clone().unwrap_or_default(), record.stage());
            let claimed = smst::Root::from_bytes(&record.root);
            SessionStatus {
                relays: claimed.map_or_else(
                    || self.0.meter.served(id),
                    |root| root.sum() / header.price.max(1),
                ),
                due: stage::due(&header, stage),
                header,
                stage,
            }
        });
        status.collect()
    }
}

#[async_trait]
impl StartStop for LoggedSessions {
    /// Reads the relays of active sessions, so no request is served twice.
    async fn start(&self, ct: CancellationToken) -> Result<(), RelayError> {
        let shared = Arc::clone(&self.0);
        let loading = self.0.blocking(move || shared.load());
        let loaded = ct.run_until_cancelled(loading).await;
        let active = loaded.ok_or(RelayError::Cancelled)??;
        self.0.active.lock().await.extend(active);
        let shared = Arc::clone(&self.0);
        self.0
            .tasks
            .spawn(supervisor::Task::scoped("relay sessions").run(async move {
                let running = async { tokio::join!(shared.run(), shared.commit_at_each_block()) };
                shared.over.run_until_cancelled(running).await;
            }));
        let shared = Arc::clone(&self.0);
        self.0.tasks.spawn(async move {
            shared.store_skipped_periodically().await;
        });
        Ok(())
    }

    /// Returns when all received relays are durable. Submitted messages stay in flight.
    async fn stop(&self, ct: CancellationToken) -> Result<(), RelayError> {
        self.0.stopping.cancel();
        self.0.writers.close();
        let written = ct.run_until_cancelled(self.0.writers.wait()).await;
        self.0.over.cancel();
        self.0.tasks.close();
        self.0.tasks.wait().await;
        self.0.active.lock().await.clear();
        written.ok_or(RelayError::Cancelled)
    }
}

impl RelayerSessionsManager for LoggedSessions {
    fn insert_relays(&self, mined: MinedRelaysObservable) {
        let writing = Arc::clone(&self.0).write_loop(mined);
        self.0
            .writers
            .spawn(supervisor::Task::scoped("relay log writer").run(writing));
    }
}
