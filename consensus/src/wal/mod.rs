//! The write-ahead log of a node: the state that members must not forget, for all channels and consensus types.
//!
//! A core requests a [`LogWrite`]. Its driver passes the write to the writer thread, and reports when it is durable.
//!
//! | module | contents |
//! |---|---|
//! | `state` | [`LogState`], [`LogWrite`]: the content of a channel's log |
//! | `saved` | [`SavedEnvelopes`], [`Save`]: acknowledged envelopes that are not in a block yet |
//! | [`storage`] | [`EngineLog`]: the implementation on disk |
//! | `tracked` | [`TrackedLog`]: the number of saved envelopes, without I/O |
//! | `writer` | the thread that writes for all channels, batching many writes per sync |
//! | `retire` | the part of a log that remains when its channel is removed from this node |

use std::error::Error;
use std::path::PathBuf;
use std::sync::Arc;

use protos::ChannelId;
use tokio::sync::watch;
use tokio::time::Instant;

mod retire;
mod saved;
mod state;
pub mod storage;
mod tracked;
pub(crate) mod writer;

pub use retire::retire;
pub(crate) use retire::{change_voters, later_checkpoint};
pub(crate) use saved::ranges;
pub use saved::{Save, SavedEnvelope, SavedEnvelopes};
pub(crate) use state::VoterChange;
pub use state::{
    Checkpoint, EntryKind, HardState, Identity, LogEntry, LogState, LogWrite, Loss, MembersAt, Participants,
    RetiredLogOrigin,
};
pub use storage::{BrokenLog, EngineLog};
pub use tracked::{SavedSummary, TrackedLog};
use writer::LogWriter;

/// The logs of all channels of a node. Every call performs blocking I/O.
pub trait Wal: Send + Sync {
    /// Loads a channel's log, or returns the default state if nothing is stored. An unreadable log is marked as lost in
    /// its identity, and its entries are discarded.
    fn load(&self, channel: &ChannelId) -> Result<LogState, LogError>;

    /// Loads only the saved envelopes, for a channel that has no member state.
    fn saved(&self, channel: &ChannelId) -> Result<SavedEnvelopes, LogError> {
        Ok(self.load(channel)?.saved)
    }

    /// Returns true once after the saves of `channel` were found to be unreadable, and were dropped.
    fn take_corruption(&self, _channel: &ChannelId) -> bool {
        false
    }

    /// The channels that have member state, except [retired](Self::retire) ones. Empty while the log cannot be opened.
    fn channels(&self) -> Vec<ChannelId> {
        Vec::new()
    }

    /// Writes in order, and syncs. After a crash during the call, a prefix of `writes` is stored.
    fn write(&self, writes: &[(ChannelId, LogWrite)]) -> Result<(), LogError>;

    /// Durably reduces the log to the saved envelopes and the state that other members rely on, when the channel is
    /// removed from this node only. Changes nothing if the node has never participated.
    fn retire(&self, channel: &ChannelId, retired: RetiredLogOrigin) -> Result<(), LogError>;

    /// Durably deletes the log, except for saved envelopes. For a [retired](Self::retire) log, deletes only the directories that tools inspect.
    fn remove(&self, channel: &ChannelId) -> Result<(), LogError>;
}

/// A log with its writer thread, which the consenters of a running node share.
#[derive(Clone)]
pub struct SharedWal {
    pub(crate) log: Arc<dyn Wal>,
    /// The log, with its summaries of the saved envelopes.
    pub(crate) tracked: Arc<TrackedLog>,
    pub(crate) writer: LogWriter,
    pub(crate) serving: watch::Receiver<bool>,
    /// The chains that share this log align their ticks to this time.
    pub(crate) tick_origin: Instant,
}

impl SharedWal {
    /// Starts the writer thread. `log` is an [`EngineLog`], or a [`BrokenLog`] if the log cannot be opened.
    pub fn new(log: Arc<dyn Wal>) -> Self {
        let tracked = Arc::new(TrackedLog::new(log));
        Self {
            writer: LogWriter::start(Arc::clone(&tracked) as _),
            log: Arc::clone(&tracked) as _,
            tracked,
            serving: watch::channel(true).1,
            tick_origin: Instant::now(),
        }
    }

    /// Delays the chains that use this log until `serving` is true, so that the end of startup is logged before the
    /// first leader (`docs/spec/dropin.md` §2).
    #[must_use]
    pub fn starting_with(self, serving: watch::Receiver<bool>) -> Self {
        Self { serving, ..self }
    }
}

impl std::fmt::Debug for SharedWal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SharedWal").finish_non_exhaustive()
    }
}

/// The log of a stopped node, or `None` if the node has no log.
pub type StoppedWal = Arc<Option<Result<EngineLog, LogError>>>;

/// Why the log was not read or written.
#[derive(Clone, Debug, thiserror::Error)]
pub enum LogError {
    /// Nothing was written. Safe to retry.
    #[error("{}: {source}", path.display())]
    DiskFull { path: PathBuf, source: Cause },
    /// Nothing was written. Safe to retry.
    #[error("{}: {source}", path.display())]
    OutOfDescriptors { path: PathBuf, source: Cause },
    #[error("{}: in use by another process", path.display())]
    InUse { path: PathBuf },
    /// The log is corrupt, so a retry cannot succeed.
    #[error("{}: {source}", path.display())]
    Corrupt { path: PathBuf, source: Cause },
    #[error("{}: {source}", path.display())]
    Failed { path: PathBuf, source: Cause },
    #[error("the raft log writer thread has stopped")]
    WriterStopped,
}

/// The underlying error. It is shared because one failure is reported to many chains.
pub type Cause = Arc<dyn Error + Send + Sync>;

impl LogError {
    pub fn is_disk_full(&self) -> bool {
        matches!(self, Self::DiskFull { .. })
    }

    /// Whether a retry succeeds once disk space or file descriptors are available.
    pub fn is_shortage(&self) -> bool {
        matches!(self, Self::DiskFull { .. } | Self::OutOfDescriptors { .. })
    }

    pub fn is_in_use(&self) -> bool {
        matches!(self, Self::InUse { .. })
    }

    pub(crate) fn failed(path: impl Into<PathBuf>, source: impl Into<Box<dyn Error + Send + Sync>>) -> Self {
        let (path, source) = (path.into(), source.into().into());
        Self::Failed { path, source }
    }
}
