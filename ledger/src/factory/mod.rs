//! [`LedgerFactory`]: the data folder of a node.
//!
//! ```text
//! <location>/ordain.lock                        held while the process runs
//!            chains/<channel>/                  a channel's segment files
//!            chains/.import-<channel>/          an unfinished import
//!            index-v2/                          block locations, one database for all channels
//!            pendingops/remove/<channel>.remove a removal in progress
//! ```

mod error;
mod import;
mod lost;
mod removal;

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use protos::ChannelId;

use crate::disk::{Directory, EntryKind, LockGuard, RealDisk};
use crate::foreign;
use crate::index::{Index, IndexError, MemoryIndex, SledIndex, forget_removed};
use crate::reader::{BlockReader, Shared};
use crate::segment;
use crate::segment::recover::CorruptRecord;
use crate::store::{BlockStore, StoreError, StoreLimits, read_before};
use removal::{make_marker, marked_channel, remove_folder, remove_marker};

pub use error::{FactoryError, OpenError, RemoveError};
pub use import::{ChainImport, ImportError, UNFINISHED_PREFIX};

/// Held while a process uses the folder.
pub const LOCK_FILE: &str = "ordain.lock";
const CHAINS: &str = "chains";
/// The index folder. Its content can be rebuilt from the chains.
pub const INDEX: &str = "index-v2";
const PENDING: &str = "pendingops";
const PENDING_REMOVE: &str = "remove";

/// The error returned by a [`RemovalHook`].
pub type HookError = Box<dyn std::error::Error + Send + Sync>;
/// Deletes data about a channel outside of its ledger when the channel is removed.
pub type RemovalHook<'a> = &'a dyn Fn(&ChannelId) -> Result<(), HookError>;

/// Where and how a node stores its chains.
#[derive(Clone, Debug)]
pub struct LedgerOptions {
    /// The data folder. Created with its parents if missing.
    pub location: PathBuf,
    /// The size in bytes at which a new segment file is started. Default 64 MiB. Also applies to the active file.
    pub segment_bytes_max: u64,
    /// Size of each channel's cache of the newest blocks, in bytes. Default 4 MiB. The four newest blocks may use twice
    /// that, and the newest block is always cached.
    pub cache_bytes_max: usize,
}

impl LedgerOptions {
    /// The defaults for the data folder `location`.
    pub fn at(location: impl Into<PathBuf>) -> Self {
        Self {
            location: location.into(),
            segment_bytes_max: 64 << 20,
            cache_bytes_max: 4 << 20,
        }
    }

    fn limits(&self) -> StoreLimits {
        StoreLimits {
            segment_bytes_max: self.segment_bytes_max,
            cache_bytes_max: self.cache_bytes_max,
        }
    }
}

/// The state of the index at startup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum IndexState {
    Opened,
    /// The index was unreadable and was recreated.
    Replaced {
        reason: String,
    },
    /// The index cannot be stored on disk, and is held in memory.
    InMemory {
        reason: String,
    },
}

/// The state of a channel in the factory.
#[derive(Debug)]
enum Channel {
    /// The channel's folder exists.
    Present,
    /// The channel is being opened or removed.
    Busy,
    /// The channel was opened. The second reference is alive as long as the writer is.
    Opened(Weak<Shared>, Weak<()>),
    /// A removal has begun and failed for this reason.
    HalfRemoved(String),
}

impl Channel {
    fn is_in_use(&self) -> bool {
        match self {
            Self::Busy => true,
            Self::Opened(_, writer) => writer.strong_count() > 0,
            Self::Present | Self::HalfRemoved(_) => false,
        }
    }
}

/// The chains of one node.
pub struct LedgerFactory {
    options: LedgerOptions,
    root: Arc<dyn Directory>,
    chains: Arc<dyn Directory>,
    markers: Arc<dyn Directory>,
    index: Arc<dyn Index>,
    index_state: IndexState,
    channels: Mutex<BTreeMap<ChannelId, Channel>>,
    _lock: Box<dyn LockGuard>,
}

impl LedgerFactory {
    /// Opens the data folder, creating it if it is missing, and finishes removals that a crash interrupted.
    ///
    /// # Errors
    /// - [`FactoryError::Locked`]: another process is using the folder.
    /// - [`FactoryError::Foreign`]: the folder was written by Fabric. Nothing was changed.
    /// - [`FactoryError::Disk`]: an I/O error occurred.
    pub fn open(options: LedgerOptions) -> Result<Self, FactoryError> {
        Self::open_with(options, &|_| Ok(()))
    }

    /// Like [`open`](Self::open), but calls `hook` for each interrupted removal that it finishes. See
    /// [`remove_with`](Self::remove_with).
    pub fn open_with(options: LedgerOptions, hook: RemovalHook<'_>) -> Result<Self, FactoryError> {
        let location = options.location.clone();
        let disk = |source| FactoryError::Disk {
            location: location.clone(),
            source,
        };
        if let Some(file) = foreign::find(&location).map_err(disk)? {
            return Err(FactoryError::Foreign { location, file });
        }
        let root = RealDisk::open(&location).map_err(disk)?;
        let lock = take_lock(&*root)?;
        root.folder(INDEX).map_err(disk)?;
        let (index, state) = open_index(&location);
        Self::with_lock(&root, index, state, options, lock, hook)
    }

    /// Like [`open`](Self::open), but uses the given disk and index. Ignores `options.location`.
    pub fn open_on(
        root: &Arc<dyn Directory>,
        index: Arc<dyn Index>,
        options: LedgerOptions,
    ) -> Result<Self, FactoryError> {
        let lock = take_lock(&**root)?;
        Self::with_lock(root, index, IndexState::Opened, options, lock, &|_| Ok(()))
    }

    fn with_lock(
        root: &Arc<dyn Directory>,
        index: Arc<dyn Index>,
        index_state: IndexState,
        options: LedgerOptions,
        lock: Box<dyn LockGuard>,
        hook: RemovalHook<'_>,
    ) -> Result<Self, FactoryError> {
        let (chains, markers) = make_folders(root).map_err(|source| FactoryError::Disk {
            location: root.path(),
            source,
        })?;
        let factory = Self {
            options,
            root: Arc::clone(root),
            chains,
            markers,
            index,
            index_state,
            channels: Mutex::default(),
            _lock: lock,
        };
        factory.find_channels().map_err(|source| FactoryError::Disk {
            location: root.path(),
            source,
        })?;
        factory.finish_removals(hook);
        Ok(factory)
    }

    /// The state of the index at startup, for logging.
    pub fn index_state(&self) -> &IndexState {
        &self.index_state
    }

    /// Returns the data folder, for storing other files such as join blocks in `pendingops/join`. Removing a channel
    /// deletes the channel's folder and all of its contents.
    pub fn root(&self) -> &Arc<dyn Directory> {
        &self.root
    }

    /// The channels that have a folder here, sorted.
    pub fn channels(&self) -> Vec<ChannelId> {
        self.lock_channels().keys().cloned().collect()
    }

    /// Opens a channel's chain, or creates an empty one, and performs crash recovery.
    ///
    /// # Errors
    /// - [`OpenError::AlreadyOpen`]: the channel already has a writer.
    /// - [`OpenError::RemovalPending`]: call [`remove`](Self::remove) first.
    /// - [`OpenError::Store`]: the channel's files are corrupt, foreign or unreadable. Nothing was changed.
    pub fn open_channel(&self, channel: &ChannelId) -> Result<BlockStore, OpenError> {
        self.claim_to_open(channel)?;
        let opened = self.open_store(channel);
        let state = opened.as_ref().map_or(Channel::Present, |store| {
            let (shared, writer) = store.handles();
            Channel::Opened(shared, writer)
        });
        self.lock_channels().insert(channel.clone(), state);
        opened.map_err(|source| OpenError::Store {
            channel: channel.clone(),
            source,
        })
    }

    /// Returns a reader of the blocks before the `corruption` that [`open_channel`](Self::open_channel) reported. Its
    /// height never grows. Changes nothing on disk.
    pub fn read_before(
        &self,
        channel: &ChannelId,
        corruption: &CorruptRecord,
    ) -> Result<BlockReader, OpenError> {
        self.claim_to_open(channel)?;
        let shared = self.chain_folder(channel).map_err(|source| StoreError::Disk {
            file: self.chains.path().join(channel.as_str()),
            source,
        });
        let shared = shared.and_then(|folder| {
            let index = Arc::clone(&self.index);
            read_before(
                channel,
                folder,
                index,
                corruption.block,
                self.options.cache_bytes_max,
            )
        });
        let state = shared.as_ref().map_or(Channel::Present, |shared| {
            Channel::Opened(Arc::downgrade(shared), Weak::new())
        });
        self.lock_channels().insert(channel.clone(), state);
        let channel = channel.clone();
        let shared = shared.map_err(|source| OpenError::Store { channel, source })?;
        Ok(BlockReader::new(shared))
    }

    /// Opening can be slow, so the channel is marked busy instead of keeping the table locked.
    fn claim_to_open(&self, channel: &ChannelId) -> Result<(), OpenError> {
        let mut channels = self.lock_channels();
        let channel = channel.clone();
        match channels.get(&channel) {
            Some(known) if known.is_in_use() => Err(OpenError::AlreadyOpen { channel }),
            Some(Channel::HalfRemoved(reason)) => {
                let reason = reason.clone();
                Err(OpenError::RemovalPending { channel, reason })
            }
            _ => {
                channels.insert(channel, Channel::Busy);
                Ok(())
            }
        }
    }

    fn open_store(&self, channel: &ChannelId) -> Result<BlockStore, StoreError> {
        let folder = self.chain_folder(channel).map_err(|source| StoreError::Disk {
            file: self.chains.path().join(channel.as_str()),
            source,
        })?;
        BlockStore::open(channel, folder, Arc::clone(&self.index), self.options.limits())
    }

    /// Returns a channel's folder, creating it durably if necessary.
    fn chain_folder(&self, channel: &ChannelId) -> io::Result<Arc<dyn Directory>> {
        let existed = self.chains.contains(channel.as_str())?;
        let folder = self.chains.folder(channel.as_str())?;
        if !existed {
            self.chains.sync_dir()?;
        }
        Ok(folder)
    }

    /// Permanently removes a channel's blocks and index entries. Its writer must have been dropped. Its readers then
    /// report that the channel was removed.
    ///
    /// A marker is written first. Once it exists, a crash or an error only delays the removal until the next call or
    /// the next start.
    pub fn remove(&self, channel: &ChannelId) -> Result<(), RemoveError> {
        self.remove_with(channel, &|_| Ok(()))
    }

    /// Like [`remove`](Self::remove), but also calls `hook` to delete the channel's other data. The hook is called
    /// after the marker is durable and before any block is deleted, possibly more than once. If the hook fails, the
    /// removal stays pending.
    pub fn remove_with(&self, channel: &ChannelId, hook: RemovalHook<'_>) -> Result<(), RemoveError> {
        let before = self.claim_to_remove(channel)?;
        if let Err(error) = self.refuse_foreign(channel) {
            self.lock_channels().insert(channel.clone(), before);
            return Err(error);
        }
        if let Channel::Opened(shared, _) = &before
            && let Some(shared) = shared.upgrade()
        {
            shared.mark_removed();
        }
        let removed = self
            .mark(channel)
            .and_then(|()| self.finish_removal(channel, hook));
        let mut channels = self.lock_channels();
        match &removed {
            Ok(()) => channels.remove(channel),
            Err(error) => channels.insert(channel.clone(), Channel::HalfRemoved(error.to_string())),
        };
        removed
    }

    /// Marks the channel busy, and returns its previous state.
    fn claim_to_remove(&self, channel: &ChannelId) -> Result<Channel, RemoveError> {
        let mut channels = self.lock_channels();
        match channels.get_mut(channel) {
            Some(known) if known.is_in_use() => Err(RemoveError::StillOpen {
                channel: channel.clone(),
            }),
            Some(known) => Ok(std::mem::replace(known, Channel::Busy)),
            None => Err(RemoveError::Unknown {
                channel: channel.clone(),
            }),
        }
    }

    /// Writes the removal marker.
    fn mark(&self, channel: &ChannelId) -> Result<(), RemoveError> {
        make_marker(&*self.markers, channel).map_err(|source| remove_error(channel, source))
    }

    /// Performs the steps after the marker is written. Each step is idempotent.
    fn finish_removal(&self, channel: &ChannelId, hook: RemovalHook<'_>) -> Result<(), RemoveError> {
        self.refuse_foreign(channel)?;
        hook(channel).map_err(|source| RemoveError::Hook {
            channel: channel.clone(),
            source,
        })?;
        // The blocks go first, because the index may need their space.
        remove_folder(&self.chains, channel.as_str())
            .and_then(|()| forget_removed(&*self.index, channel))
            .and_then(|()| remove_marker(&*self.markers, channel))
            .map_err(|source| remove_error(channel, source))
    }

    /// Refuses to remove a folder that Fabric wrote.
    fn refuse_foreign(&self, channel: &ChannelId) -> Result<(), RemoveError> {
        let exists = self.chains.contains(channel.as_str());
        if !exists.map_err(|source| remove_error(channel, source))? {
            return Ok(());
        }
        let folder = self.chains.folder(channel.as_str());
        let folder = folder.map_err(|source| remove_error(channel, source))?;
        segment::list(&*folder)
            .map(drop)
            .map_err(|source| RemoveError::Folder {
                channel: channel.clone(),
                source,
            })
    }

    fn find_channels(&self) -> io::Result<()> {
        let mut channels = self.lock_channels();
        for entry in self.chains.list()? {
            if let (EntryKind::Folder, Ok(channel)) = (entry.kind, ChannelId::parse(&entry.name)) {
                channels.insert(channel, Channel::Present);
            }
        }
        for entry in self.markers.list()? {
            if let Some(channel) = marked_channel(&entry.name) {
                channels.insert(channel, Channel::HalfRemoved(String::new()));
            }
        }
        Ok(())
    }

    /// Finishes removals that an earlier process began. A removal that fails stays pending.
    fn finish_removals(&self, hook: RemovalHook<'_>) {
        let mut channels = self.lock_channels();
        channels.retain(|channel, known| {
            let Channel::HalfRemoved(reason) = known else {
                return true;
            };
            match self.finish_removal(channel, hook) {
                Ok(()) => false,
                Err(error) => {
                    *reason = error.to_string();
                    true
                }
            }
        });
    }

    fn lock_channels(&self) -> MutexGuard<'_, BTreeMap<ChannelId, Channel>> {
        self.channels.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for LedgerFactory {
    /// Flushes the index. If the flush fails, the next start rereads some blocks.
    fn drop(&mut self) {
        let _ = self.index.flush();
    }
}

impl std::fmt::Debug for LedgerFactory {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LedgerFactory")
            .field("location", &self.options.location)
            .field("channels", &self.channels())
            .finish_non_exhaustive()
    }
}

fn remove_error(channel: &ChannelId, source: io::Error) -> RemoveError {
    RemoveError::Disk {
        channel: channel.clone(),
        source,
    }
}

fn take_lock(root: &dyn Directory) -> Result<Box<dyn LockGuard>, FactoryError> {
    let location = root.path();
    let taken = root.lock(LOCK_FILE).or_else(|error| {
        // An empty folder may have the lock file's name.
        root.remove_folder(LOCK_FILE).map_err(|_| error)?;
        root.lock(LOCK_FILE)
    });
    taken.map_err(|source| match source.kind() {
        io::ErrorKind::WouldBlock => FactoryError::Locked { location },
        _ => FactoryError::Disk { location, source },
    })
}

/// Durably creates the folders for chains and removal markers.
fn make_folders(root: &Arc<dyn Directory>) -> io::Result<(Arc<dyn Directory>, Arc<dyn Directory>)> {
    let chains = root.folder(CHAINS)?;
    let pending = root.folder(PENDING)?;
    let markers = pending.folder(PENDING_REMOVE)?;
    chains.sync_dir()?;
    pending.sync_dir()?;
    root.sync_dir()?;
    Ok((chains, markers))
}

/// Opens the index. An unusable one is deleted and rebuilt from the blocks.
fn open_index(location: &Path) -> (Arc<dyn Index>, IndexState) {
    let path = location.join(INDEX);
    let open = || SledIndex::open(&path);
    let first = match open() {
        Ok(index) => return (Arc::new(index), IndexState::Opened),
        Err(error @ IndexError::InUse(_)) => return in_memory(&error),
        Err(error) => error.to_string(),
    };
    if let Err(error) = std::fs::remove_dir_all(&path) {
        return in_memory(&error);
    }
    match open() {
        Ok(index) => (Arc::new(index), IndexState::Replaced { reason: first }),
        Err(error) => in_memory(&error),
    }
}

fn in_memory(reason: &impl ToString) -> (Arc<dyn Index>, IndexState) {
    let reason = reason.to_string();
    (Arc::<MemoryIndex>::default(), IndexState::InMemory { reason })
}
