//! `EngineLog`: the logs of all channels of a node, in one raft-engine.
//!
//! ```text
//! <WALDir>/.raft-engine/   the engine: 32 MiB files, written sequentially, one sync for many channels
//! <WALDir>/<channel>/      empty; operators may remove it after removing the channel
//! <SnapDir>/<channel>/     the newest checkpoints as files, for tools (`snap_dir`)
//! ```
//!
//! | module | contents |
//! |---|---|
//! | `batch` | combines [`LogWrite`]s into one engine batch |
//! | `error` | classifies failures of the engine and the file system |
//! | `files` | handles a shortage of file descriptors |
//! | `lost` | handles unreadable logs |
//! | `marker` | detects whether the folder is the original or a copy |
//! | `purge` | frees old files, also if waiting data is in them |
//! | `rewrite` | recovery after a failed sync |
//! | `rotation` | recovery after a failed switch to a new file |
//! | `read` | reads and validates the engine's contents |
//! | `records` | binary encoding of the small records |
//! | `snap_dir` | checkpoint files |
//!
//! # In the engine
//! The engine stores *groups*, each with a sequence of entries and named records. Group 1 is the channel table: record
//! `channel/<name>` holds the channel's number, or 0 after removal; `next` holds the next unused number; `marker`
//! identifies the directory's marker file. Channel `n` has three groups: `2n` holds its entries (`eraftpb.Entry`) and
//! records; `2n + 1` holds one entry, at index 1, whose data is the latest checkpoint; `2^62 + n` holds one entry for
//! each [`Save`](crate::wal::Save) that is still needed. A checkpoint contains a whole
//! block, and entries are stored only on disk, whereas records are also kept in memory. Numbers are never reused, so
//! data of a removed channel cannot reappear. A channel removed from this node only keeps its number and the state that
//! a member must not forget ([`retire`]): some records, a checkpoint, and the few entries after it.
//!
//! # What is durable when
//! A [`write`](Wal::write) is one checksummed batch, synced before it returns. It is atomic across crashes: a torn
//! batch at the end of the newest file is truncated at the next start. Checksums detect later corruption. Corrupt
//! entries lose only the logs of their channels. Structural corruption in an older file loses all logs, and
//! [`EngineLog::open`] starts a new log next to the corrupt files. In the newest file, the engine cannot distinguish
//! structural corruption from a torn tail and truncates there; a member detects this if its ledger contains the lost
//! entries (`docs/adr/017-raft-log-loss.md`).
//!
//! # Sizes
//! Each file is 32 MiB. Every 10 s, old files are purged if the total exceeds 256 MiB. Their live data is rewritten to
//! separate files, which are compacted in turn once they reach at least 32 MiB. Up to 12 purged files are recycled,
//! since a file that does not grow syncs faster. The directory therefore uses up to 700 MB in addition to the channels'
//! data, which is about twice `SnapshotIntervalSize` each, and up to 64 MiB more for a follower that is behind. Nothing
//! is compressed.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, mpsc};
use std::thread::JoinHandle;
use std::time::Duration;

use protos::ChannelId;
use raft::eraftpb::Entry;
use raft_engine::internals::LogQueue;
use raft_engine::{Command, Config, LogBatch, MessageExt, ReadableSize, RecoveryMode};

use self::batch::{Batch, Changes, Channel};
use self::error::{engine_error, guarded, io_error};
use self::files::{CheckedFiles, Engine};
use self::read::{ReadError, read_channel, read_records, read_saved, read_table};
use self::snap_dir::{SnapDir, remove_folder};
use crate::wal::retire;
use crate::wal::{Checkpoint, LogError, LogState, LogWrite, RetiredLogOrigin, SavedEnvelopes, Wal};

mod batch;
mod error;
mod files;
mod lost;
mod marker;
mod purge;
mod read;
pub mod records;
mod rewrite;
mod rotation;
mod snap_dir;
#[cfg(test)]
mod tests;

const FOLDER: &str = ".raft-engine";
const FILE_SIZE: ReadableSize = ReadableSize::mb(32);
const PURGE_THRESHOLD: ReadableSize = ReadableSize::mb(256);
const PURGE_INTERVAL: Duration = Duration::from_secs(10);
/// Number of purge intervals between marker renewals, while the log grows.
const RENEWAL_INTERVALS: u64 = 6;
const RECOVERY_THREADS: usize = 2;

/// The engine group that stores the channel table.
const TABLE: u64 = 1;
const NEXT: &[u8] = b"next";
const CHANNEL: &[u8] = b"channel/";
const BOUNDS: &[u8] = b"bounds";
/// Name of the record that holds the index of the latest checkpoint, or 0 if there is no valid checkpoint.
const CHECKPOINT: &[u8] = b"checkpoint";
/// Index of the only entry in a checkpoint group.
const CHECKPOINT_INDEX: u64 = 1;

/// Free space required, in addition to the batch size, before retrying on a full disk.
const HEADROOM_BYTES: usize = 4 << 20;

/// Defines the entry type for the engine.
struct Format;

impl MessageExt for Format {
    type Entry = Entry;

    fn index(entry: &Entry) -> u64 {
        entry.index
    }
}

/// A [`Wal`] implementation backed by raft-engine.
pub struct EngineLog {
    engine: Arc<Engine>,
    folder: PathBuf,
    wal_dir: PathBuf,
    snaps: SnapDir,
    state: Arc<Mutex<State>>,
    needs_restart: Arc<OnceLock<String>>,
    /// Stops the purge thread when dropped.
    purging: Option<(mpsc::Sender<()>, JoinHandle<()>)>,
}

/// In-memory index of the engine's contents. Writers hold its lock.
#[derive(Default)]
struct State {
    channels: BTreeMap<ChannelId, Channel>,
    /// The channels for which [`Wal::take_corruption`] returns true.
    corrupt_saves: BTreeSet<ChannelId>,
    /// The next unused channel number.
    next: u64,
    /// An empty batch whose allocation is reused.
    spare: LogBatch,
    /// The last write did not fit on the disk.
    is_disk_full: bool,
    /// The fatal error that prevents further writes.
    broken: Option<LogError>,
    /// Batches written and synced since the log was opened.
    syncs: u64,
    /// Value of `syncs` when the marker was last renewed.
    renewed_at: u64,
}

impl EngineLog {
    /// Opens the log in `wal_dir`, with checkpoint files in `snap_dir`. Creates both directories if needed.
    ///
    /// # Errors
    /// Fails if another process has the log open, or on an I/O error. See [`BrokenLog`] for the effect on channels.
    pub fn open(wal_dir: &Path, snap_dir: &Path) -> Result<Self, LogError> {
        let open = || Self::open_with(wal_dir, snap_dir, FILE_SIZE, PURGE_THRESHOLD);
        let (log, corruption) = match open() {
            Err(corruption @ LogError::Corrupt { .. }) => {
                lost::move_aside(&wal_dir.join(FOLDER), &corruption)?;
                (open()?, corruption.to_string())
            }
            opened => (opened?, "the node stopped while creating a new log".to_owned()),
        };
        log.mark_all_lost(&corruption)?;
        log.recognise(&log.folder)?;
        Ok(log)
    }

    /// Like [`open`](Self::open), for an inspection copy of the log in `original`. Copy detection applies to the
    /// original.
    pub fn open_copy(wal_dir: &Path, snap_dir: &Path, original: &Path) -> Result<Self, LogError> {
        let log = Self::open_with(wal_dir, snap_dir, FILE_SIZE, PURGE_THRESHOLD)?;
        log.recognise(&original.join(FOLDER))?;
        Ok(log)
    }

    fn open_with(
        wal_dir: &Path,
        snap_dir: &Path,
        file_size: ReadableSize,
        purge_threshold: ReadableSize,
    ) -> Result<Self, LogError> {
        let folder = wal_dir.join(FOLDER);
        for needed in [&folder, snap_dir] {
            std::fs::create_dir_all(needed).map_err(|error| io_error(needed, error))?;
        }
        let text = folder.to_str();
        let text = text.ok_or_else(|| LogError::failed(&folder, "the path is not UTF-8"))?;
        let config = Config {
            dir: text.to_owned(),
            recovery_mode: RecoveryMode::TolerateTailCorruption,
            recovery_threads: RECOVERY_THREADS,
            batch_compression_threshold: ReadableSize(0),
            target_file_size: file_size,
            purge_threshold,
            ..Config::default()
        };
        let open = || Engine::open_with_file_system(config.clone(), Arc::new(CheckedFiles));
        let engine = match guarded(&folder, open) {
            Err(corruption @ LogError::Corrupt { .. }) => match rotation::repair(&folder) {
                Ok(true) => guarded(&folder, open)?,
                Err(error) if error.is_shortage() => return Err(error),
                _ => return Err(corruption),
            },
            opened => opened?,
        };
        let engine = Arc::new(engine);
        let mut state = read_table(&engine, &folder)?;
        state.clean_removed(&engine, &folder)?;
        let state = Arc::new(Mutex::new(state));
        let needs_restart = Arc::default();
        let maintenance = Maintenance {
            engine: Arc::clone(&engine),
            state: Arc::clone(&state),
            folder: folder.clone(),
            needs_restart: Arc::clone(&needs_restart),
        };
        let purging = maintenance.start()?;
        Ok(Self {
            snaps: SnapDir::new(snap_dir.to_owned(), &folder),
            wal_dir: wal_dir.to_owned(),
            engine,
            folder,
            state,
            needs_restart,
            purging: Some(purging),
        })
    }

    /// Number of log files in `wal_dir`. The log may be open.
    pub fn count_files(wal_dir: &Path) -> usize {
        let files = std::fs::read_dir(wal_dir.join(FOLDER)).into_iter().flatten();
        let paths = files.flatten().map(|file| file.path());
        paths.filter(|path| is_log_file(path)).count()
    }

    /// Like [`Wal::channels`], but includes the retired logs.
    pub fn all_channels(&self) -> Vec<ChannelId> {
        self.state().channels.keys().cloned().collect()
    }

    /// Returns the number of batches written and synced since the log was opened.
    pub fn syncs(&self) -> u64 {
        self.state().syncs
    }

    /// Returns a cell that is set to the failure reason once the log has failed and the disk accepts writes again.
    pub fn needs_restart(&self) -> Arc<OnceLock<String>> {
        Arc::clone(&self.needs_restart)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    /// Writes checkpoint files. They duplicate the log, so a failure is only a warning.
    fn publish(&self, writes: &[(ChannelId, LogWrite)]) {
        for (channel, write) in writes {
            let checkpoint = write.checkpoint.as_ref().filter(|_| write.retires.is_none());
            let Some(checkpoint) = checkpoint else {
                continue;
            };
            if let Err(error) = self.snaps.publish(channel, checkpoint) {
                tracing::warn!(%channel, index = checkpoint.index, %error, "cannot write the checkpoint file");
            }
        }
    }

    fn read(&self, channel: &ChannelId) -> Result<LogState, LogError> {
        let known = self.state().channels.get(channel).copied();
        let Some(known) = known else {
            return Ok(LogState::default());
        };
        let saved = self.saved(channel)?;
        match self.read_guarded(|engine| read_channel(engine, known)) {
            Ok(state) => Ok(LogState { saved, ..state }),
            Err(error) => self.mark_lost(channel, saved, &error.to_string()),
        }
    }

    fn read_guarded<T>(&self, read: impl FnOnce(&Engine) -> Result<T, ReadError>) -> Result<T, LogError> {
        guarded(&self.folder, || Ok(read(&self.engine)))?
            .map_err(|error| LogError::failed(&self.folder, error))
    }

    /// Recreates missing directories and files that tools inspect.
    fn restore_folders(&self, channel: &ChannelId, newest: Option<&Checkpoint>) {
        let created = std::fs::create_dir_all(self.wal_dir.join(channel.as_str()));
        if let Err(error) = created.and(self.snaps.restore(channel, newest)) {
            tracing::warn!(%channel, %error, "cannot create the channel's directories");
        }
    }
}

impl Wal for EngineLog {
    fn load(&self, channel: &ChannelId) -> Result<LogState, LogError> {
        let state = self.read(channel)?;
        let shown = state.checkpoint.as_ref().filter(|_| state.retired.is_none());
        self.restore_folders(channel, shown);
        Ok(state)
    }

    /// Unreadable saves are replaced, because the engine cannot purge files that hold live but unreadable data.
    fn saved(&self, channel: &ChannelId) -> Result<SavedEnvelopes, LogError> {
        let known = self.state().channels.get(channel).copied();
        let Some(known) = known else {
            return Ok(SavedEnvelopes::default());
        };
        self.read_guarded(|engine| read_saved(engine, known)).or_else(|error| {
            let clear = LogWrite {
                save: Some(Box::default()),
                ..LogWrite::default()
            };
            self.write(&[(channel.clone(), clear)])?;
            self.state().corrupt_saves.insert(channel.clone());
            tracing::error!(%channel, "cannot read the saved envelopes, so acknowledged envelopes may be lost: {error}");
            Ok(SavedEnvelopes::default())
        })
    }

    fn take_corruption(&self, channel: &ChannelId) -> bool {
        self.state().corrupt_saves.remove(channel)
    }

    fn channels(&self) -> Vec<ChannelId> {
        let state = self.state();
        let known = state.channels.iter().filter(|(_, known)| {
            let records = read_records(&self.engine, **known);
            records.retired.is_none() && !(records.is_blank() && known.bounds.is_empty())
        });
        known.map(|(channel, _)| channel.clone()).collect()
    }

    fn retire(&self, channel: &ChannelId, retired: RetiredLogOrigin) -> Result<(), LogError> {
        match retire(&self.read(channel)?, retired) {
            Some(write) => self.write(&[(channel.clone(), write)]),
            None => Ok(()),
        }
    }

    fn write(&self, writes: &[(ChannelId, LogWrite)]) -> Result<(), LogError> {
        let mut state = self.state();
        let spare = std::mem::take(&mut state.spare);
        let mut batch = Batch::new(&state.channels, state.next, spare);
        for (channel, write) in writes {
            batch
                .add(channel, write)
                .map_err(|error| LogError::failed(&self.folder, error))?;
        }
        let (mut batch, changes) = batch.finish();
        state.commit(&self.engine, &self.folder, &mut batch)?;
        state.spare = batch; // reuse the emptied batch
        state.apply(changes);
        drop(state);
        self.publish(writes);
        Ok(())
    }

    fn remove(&self, channel: &ChannelId) -> Result<(), LogError> {
        let known = self.state().channels.get(channel).copied();
        if let Some(known) = known.filter(|known| read_records(&self.engine, *known).retired.is_none()) {
            let saved = self.saved(channel)?;
            if saved.envelopes.is_empty() {
                let mut batch =
                    batch::removal(channel, known).map_err(|error| engine_error(&self.folder, error))?;
                let mut state = self.state();
                state.commit(&self.engine, &self.folder, &mut batch)?;
                state.channels.remove(channel);
            } else {
                self.replace(channel, |_| LogState {
                    saved,
                    ..LogState::default()
                })?;
            }
        }
        let wal = self.wal_dir.join(channel.as_str());
        let removed = remove_folder(&wal).and_then(|()| self.snaps.remove(channel));
        removed.map_err(|error| io_error(&wal, error))
    }
}

impl std::fmt::Debug for EngineLog {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("EngineLog")
            .field("folder", &self.folder)
            .finish_non_exhaustive()
    }
}

impl Drop for EngineLog {
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.purging.take() {
            drop(stop);
            let _ = thread.join(); // the thread catches its own panics
        }
    }
}

impl State {
    /// Writes and syncs a batch.
    fn commit(&mut self, engine: &Engine, folder: &Path, batch: &mut LogBatch) -> Result<(), LogError> {
        if let Some(broken) = &self.broken {
            return Err(broken.clone());
        }
        if self.is_disk_full {
            check_free_space(folder, batch.approximate_size() + HEADROOM_BYTES)?;
        }
        let written = guarded(folder, || engine.write(batch, true));
        self.is_disk_full = matches!(&written, Err(error) if error.is_disk_full());
        match written {
            Ok(_) => {
                self.syncs += 1;
                Ok(())
            }
            Err(error) if error.is_shortage() => {
                self.broken = rotation::revert(engine, LogQueue::Append).err();
                Err(self.broken.clone().unwrap_or(error))
            }
            Err(error) => Err(self.broken.insert(error).clone()),
        }
    }

    /// Frees the groups of removed channels. The engine forgets a removal if the purge that should record it fails.
    fn clean_removed(&mut self, engine: &Engine, folder: &Path) -> Result<(), LogError> {
        let used = self.channels.values().flat_map(|channel| channel.groups());
        let used: BTreeSet<u64> = used.chain([TABLE]).collect();
        let mut batch = LogBatch::default();
        for group in engine
            .raft_groups()
            .into_iter()
            .filter(|group| !used.contains(group))
        {
            batch.add_command(group, Command::Clean);
        }
        if batch.is_empty() {
            return Ok(());
        }
        match self.commit(engine, folder, &mut batch) {
            Err(error) if error.is_shortage() => Ok(()), // the next start tries again
            cleaned => cleaned,
        }
    }

    fn apply(&mut self, changes: Changes) {
        self.channels.extend(changes.channels);
        self.next = changes.next;
    }
}

/// Checks for free space with a probe file, because each engine write that fails on a full disk leaves an extra file.
fn check_free_space(folder: &Path, bytes: usize) -> Result<(), LogError> {
    let path = folder.join("room.probe");
    let written = std::fs::File::create(&path).and_then(|mut file| {
        std::io::copy(
            &mut std::io::Read::take(std::io::repeat(0), bytes as u64),
            &mut file,
        )?;
        file.sync_data()
    });
    let removed = std::fs::remove_file(&path);
    written.and(removed).map_err(|error| io_error(folder, error))
}

/// Replaces a log that could not be opened. Every call returns the error, so Raft channels are quarantined while the
/// rest of the node keeps running.
#[derive(Clone, Debug)]
pub struct BrokenLog(pub LogError);

impl Wal for BrokenLog {
    fn load(&self, _channel: &ChannelId) -> Result<LogState, LogError> {
        Err(self.0.clone())
    }

    fn write(&self, _writes: &[(ChannelId, LogWrite)]) -> Result<(), LogError> {
        Err(self.0.clone())
    }

    fn retire(&self, _channel: &ChannelId, _retired: RetiredLogOrigin) -> Result<(), LogError> {
        Err(self.0.clone())
    }

    fn remove(&self, _channel: &ChannelId) -> Result<(), LogError> {
        Err(self.0.clone())
    }
}

/// Whether the engine appends new entries to this file, rather than rewritten ones.
fn is_log_file(path: &Path) -> bool {
    path.extension().is_some_and(|end| end == "raftlog")
}

fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    // The state changes only after a successful write, so it stays consistent after a panic.
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Purges old files, renews the marker, and checks whether a failed disk accepts writes again, every
/// [`PURGE_INTERVAL`].
struct Maintenance {
    engine: Arc<Engine>,
    state: Arc<Mutex<State>>,
    folder: PathBuf,
    needs_restart: Arc<OnceLock<String>>,
}

impl Maintenance {
    /// Starts the maintenance thread, which exits when the sender is dropped.
    fn start(self) -> Result<(mpsc::Sender<()>, JoinHandle<()>), LogError> {
        let (stop, stopped) = mpsc::channel();
        let folder = self.folder.clone();
        let thread = supervisor::Task::scoped("raft-log-purge");
        let thread = thread.spawn_thread(move || {
            for interval in 1_u64.. {
                if stopped.recv_timeout(PURGE_INTERVAL) != Err(mpsc::RecvTimeoutError::Timeout) {
                    break;
                }
                self.run_once();
                if interval.is_multiple_of(RENEWAL_INTERVALS) {
                    self.renew_marker();
                }
            }
        });
        Ok((stop, thread.map_err(|error| LogError::failed(&folder, error))?))
    }

    fn run_once(&self) {
        let broken = lock(&self.state).broken.clone();
        match broken {
            None => self.purge(),
            Some(_) if self.needs_restart.get().is_some() => {}
            Some(error) => self.prepare_restart(&error),
        }
    }

    /// Renews the marker if the log has grown.
    fn renew_marker(&self) {
        let is_due = |state: &State| state.broken.is_none() && state.renewed_at < state.syncs;
        if !is_due(&lock(&self.state)) {
            return;
        }
        if let Err(error) = marker::renew(&self.engine, &self.folder, &self.state) {
            tracing::warn!(%error, "cannot renew the marker file of the raft log"); // the previous marker stays valid
        }
    }

    /// Purges obsolete files.
    fn purge(&self) {
        // An error leaves the engine usable, and the next interval retries the purge. Most panics do not.
        let purged = guarded(&self.folder, || Ok(purge::old_files(&self.engine)));
        let failure = match purged {
            Ok(Ok(())) => return,
            Err(error) if !error.is_shortage() => Err(error),
            _ => rotation::revert(&self.engine, LogQueue::Rewrite),
        };
        if let Err(error) = failure {
            lock(&self.state).broken.get_or_insert(error);
        }
    }

    /// Requests a restart once the disk accepts writes. An earlier restart would fail again.
    fn prepare_restart(&self, error: &LogError) {
        if rewrite::newest_files(&self.folder).is_ok() {
            tracing::error!(%error, "the raft log failed, but the disk is writable again: restart this node");
            self.needs_restart.get_or_init(|| error.to_string());
        }
    }
}
