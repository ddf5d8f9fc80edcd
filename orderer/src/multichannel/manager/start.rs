//! Opens the data folder and every channel in it.

use std::collections::{HashSet, VecDeque};
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant, SystemTime};

use arc_swap::ArcSwap;
use ledger::disk::is_shortage;
use ledger::{BlockStore, FactoryError, IndexState, LedgerFactory, LedgerOptions};
use parking_lot::Mutex as SyncMutex;
use protos::ChannelId;
use tokio::sync::Mutex;

use super::system::markers::Markers;
use super::{Manager, catch_panic, expensive, forget_rest};
use crate::cause::Cause;
use crate::multichannel::LOGGER;
use crate::multichannel::chain_support::{ChainSupport, ChannelRole};
use crate::multichannel::error::JoinError;
use crate::multichannel::join_block::CheckedJoin;
use crate::multichannel::join_files::{JoinFile, JoinFiles};
use crate::multichannel::node_context::NodeContext;
use crate::multichannel::view::newest_configs;

/// How long to retry opening a locked data folder.
const LOCK_TIMEOUT: Duration = Duration::from_secs(5);
const LOCK_RETRY_DELAY: Duration = Duration::from_millis(50);
/// Maximum number of threads that open channels at startup.
const OPENERS_MAX: usize = 8;

/// Why the data folder cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// A ledger folder or the ledger index cannot be opened.
    #[error(transparent)]
    Ledgers(#[from] FactoryError),
    #[error("cannot use the directory system-channel: {0}")]
    Markers(#[source] Cause),
    #[error(
        "cannot start a system channel from {file}: {source}; correct the file, or set General.BootstrapMethod to none"
    )]
    Bootstrap { file: PathBuf, source: Cause },
    /// The folder containing the join files cannot be used.
    #[error("cannot access the join files in {location}: {source}")]
    Joins {
        /// The data folder.
        location: String,
        source: std::io::Error,
    },
}

impl OpenError {
    /// Returns the setting that names the unusable file or folder.
    pub(crate) fn setting(&self) -> &'static str {
        match self {
            Self::Bootstrap { .. } => "General.BootstrapFile",
            _ => "FileLedger.Location",
        }
    }
}

/// A channel to open at startup.
pub(super) enum StoredChannel {
    Join(JoinFile),
    Ledger(ChannelId),
    /// A ledger that is open and has blocks.
    Store(ChannelId, Box<BlockStore>),
}

impl StoredChannel {
    pub(super) fn channel(&self) -> &ChannelId {
        match self {
            Self::Join(file) => &file.channel,
            Self::Ledger(channel) | Self::Store(channel, _) => channel,
        }
    }

    /// The highest cost of the config blocks that opening reads, as far as they are known.
    pub(super) fn cost(&self) -> usize {
        match self {
            Self::Join(file) => file.block.as_ref().map_or(0, expensive::cost),
            Self::Ledger(_) => 0,
            Self::Store(_, store) => newest_configs(&store.reader())
                .take(2)
                .map(|block| expensive::cost(&block))
                .max()
                .unwrap_or(0),
        }
    }
}

/// A separate function, so that the lock is released before the channel is opened.
fn pop(to_open: &SyncMutex<VecDeque<StoredChannel>>) -> Option<StoredChannel> {
    to_open.lock().pop_front()
}

impl Manager {
    /// Opens the data folder: completes pending removals and joins, then opens every channel and starts its chain or
    /// follower. A channel that cannot run is quarantined without affecting the others.
    ///
    /// Performs blocking I/O on the calling thread and a few helper threads. Must be called within a `tokio` runtime,
    /// which then runs the chains.
    pub fn open(options: &LedgerOptions, node: NodeContext) -> Result<Self, OpenError> {
        let location = options.location.clone();
        let unusable = |source| joins_error(&location, source);
        let joins = JoinFiles::open(&location).map_err(unusable)?;
        let ledgers = open_ledgers(options, &|channel| Ok(forget_rest(channel, &joins, &node)?))?;

        let manager = Self {
            ledgers: Arc::new(ledgers),
            joins,
            markers: Markers::below(&location),
            node: Arc::new(node),
            channels: ArcSwap::default(),
            changing: Mutex::new(()),
            lost: SyncMutex::default(),
            postponed: SyncMutex::default(),
            expensive: SyncMutex::default(),
            removing: SyncMutex::default(),
            is_closed: AtomicBool::new(false),
        };
        manager.bootstrap()?;
        manager.open_all(manager.joins.load().map_err(unusable)?);
        manager.log_start();
        Ok(manager)
    }

    /// Opens all channels in parallel, since opening is I/O-bound.
    fn open_all(&self, join_files: Vec<JoinFile>) {
        let mut to_open: VecDeque<_> = join_files.into_iter().map(StoredChannel::Join).collect();
        let joined: HashSet<_> = to_open.iter().map(|one| one.channel().clone()).collect();
        self.report_lost(&joined);
        let lost = self.lost.lock().clone();
        let ledgers = self.ledgers.channels().into_iter();
        let ledgers = ledgers.filter(|channel| !joined.contains(channel) && !lost.contains(channel));
        to_open.extend(ledgers.map(StoredChannel::Ledger));
        self.open_system_channel(&mut to_open);
        *self.expensive.lock() = (to_open.len() > 1).then(Vec::new);
        let threads = OPENERS_MAX.min(to_open.len());
        let to_open = SyncMutex::new(to_open);
        let opened = SyncMutex::new(Vec::new());
        let runtime = tokio::runtime::Handle::current();
        let work = || {
            let _entered = runtime.enter();
            while let Some(one) = pop(&to_open) {
                let channel = self.open_one(one);
                opened.lock().extend(channel);
            }
        };
        std::thread::scope(|scope| {
            for _ in 1..threads {
                // If a thread cannot be spawned, the other threads do its work.
                let _ = std::thread::Builder::new()
                    .name("open".to_owned())
                    .spawn_scoped(scope, work);
            }
            work();
        });
        self.insert_all(&opened.into_inner());
    }

    /// Opens one channel. Returns `None` if its ledger is empty.
    pub(super) fn open_one(&self, one: StoredChannel) -> Option<Arc<ChainSupport>> {
        let channel = one.channel().clone();
        let opened = catch_panic(|| match self.defer_if_expensive(one) {
            ControlFlow::Break(placeholder) => Some(placeholder),
            ControlFlow::Continue(StoredChannel::Join(file)) => Some(self.join_or_open(file)),
            ControlFlow::Continue(StoredChannel::Ledger(channel)) => self.open_ledger(&channel),
            ControlFlow::Continue(StoredChannel::Store(channel, store)) => {
                Some(ChainSupport::open(channel, *store, None, &self.node))
            }
        });
        opened.unwrap_or_else(|panic| Some(ChainSupport::quarantined(channel, &self.node, &panic)))
    }

    /// Completes a join from a file left by a crash or an operator. A corrupt join file is ignored if the channel has
    /// blocks.
    fn join_or_open(&self, file: JoinFile) -> Arc<ChainSupport> {
        let channel = file.channel.clone();
        let joined = self.try_join(file);
        let opened = match &joined {
            Err(JoinError::InvalidBlock(reason)) if self.ledgers.channels().contains(&channel) => {
                tracing::warn!(
                    target: LOGGER,
                    "channel {channel}: the join file in pendingops/join is corrupt and can be deleted: {reason}"
                );
                self.open_ledger(&channel)
            }
            _ => None,
        };
        opened.unwrap_or_else(|| self.joined(channel, joined))
    }

    /// Joins a channel using the block in a join file.
    pub(super) fn finish_join(&self, file: JoinFile) -> Arc<ChainSupport> {
        let channel = file.channel.clone();
        let joined = self.try_join(file);
        self.joined(channel, joined)
    }

    fn try_join(&self, file: JoinFile) -> Result<Arc<ChainSupport>, JoinError> {
        let JoinFile { channel, block } = file;
        let join = CheckedJoin::check(block?, &self.node, SystemTime::now())?;
        self.join_ledger(&channel, &join)
    }

    /// Quarantines a channel that could not be joined.
    fn joined(&self, channel: ChannelId, joined: Result<Arc<ChainSupport>, JoinError>) -> Arc<ChainSupport> {
        joined.unwrap_or_else(|error| match error {
            JoinError::Internal(cause) if is_shortage(&*cause) => self.postpone(&channel, &cause),
            error => ChainSupport::quarantined(channel, &self.node, &format!("join file: {error}")),
        })
    }

    fn log_start(&self) {
        log_index(self.ledgers.index_state());
        let channels = self.channels.load();
        let (mut chains, mut followers) = (0, 0);
        for channel in channels.values() {
            match &*channel.role() {
                ChannelRole::Chain { .. } => chains += 1,
                ChannelRole::Follower { .. } => followers += 1,
                ChannelRole::None => {}
            }
        }
        let count = channels.len();
        if let Some(system) = self.system_channel_id() {
            tracing::info!(target: LOGGER, "Starting with system channel {system}, number of application channels: {}", count - 1);
            return;
        }
        tracing::info!(
            target: LOGGER,
            "Registrar initializing without a system channel, number of application channels: {count}, \
             with {chains} consensus.Chain(s) and {followers} follower.Chain(s)"
        );
    }
}

fn log_index(state: &IndexState) {
    match state {
        IndexState::Opened => {}
        IndexState::Replaced { reason } => {
            tracing::warn!(target: LOGGER, "the block index was rebuilt from the blocks: {reason}");
        }
        IndexState::InMemory { reason } => {
            tracing::warn!(target: LOGGER, "the block index is kept in memory only, so all blocks are read on every startup: {reason}");
        }
    }
}

fn open_ledgers(
    options: &LedgerOptions,
    forget: ledger::RemovalHook<'_>,
) -> Result<LedgerFactory, FactoryError> {
    let open = || LedgerFactory::open_with(options.clone(), forget);
    retry_while_locked(open, |error| matches!(error, FactoryError::Locked { .. }))
}

/// Retries for a limited time, because a process that was just stopped may still hold the lock.
pub(crate) fn retry_while_locked<T, E>(
    open: impl Fn() -> Result<T, E>,
    is_locked: impl Fn(&E) -> bool,
) -> Result<T, E> {
    let started_at = Instant::now();
    loop {
        match open() {
            Err(error) if is_locked(&error) && started_at.elapsed() < LOCK_TIMEOUT => {
                std::thread::sleep(LOCK_RETRY_DELAY);
            }
            opened => return opened,
        }
    }
}

fn joins_error(location: &Path, source: std::io::Error) -> OpenError {
    OpenError::Joins {
        location: location.display().to_string(),
        source,
    }
}
