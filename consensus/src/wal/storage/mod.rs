//! `EngineLog`: the logs of all channels of a node, in one raft-engine.
//!
//! ```text
//! <WALDir>/.raft-engine/   the engine: files of 32 MiB, written one after the other, one sync for many channels
//! <WALDir>/<channel>/      empty; operators may remove it after they removed the channel
//! <SnapDir>/<channel>/     the newest checkpoints as files, for tools (`snap_dir`)
//! ```
//!
//! | module | holds |
//! |---|---|
//! | `batch` | a row of [`LogWrite`]s as one engine batch |
//! | `error` | classifies failures of the engine and the file system |
//! | `lost` | what becomes of logs that cannot be read |
//! | `marker` | whether the folder is the original or a copy |
//! | `rewrite` | what a restart finds after a sync has failed |
//! | `read` | what the engine has, read back and checked |
//! | `records` | the small records as bytes |
//! | `snap_dir` | the files of the checkpoints |
//!
//! # In the engine
//! The engine knows *groups*, each with a row of entries and some records by name. Group 1 is the table of channels:
//! record `channel/<name>` has the channel's number, or 0 once it was removed; `next` has the next one to give away;
//! `marker` names the file by which the folder is known.
//! Channel `n` has two groups: `2n` has its entries (`eraftpb.Entry`) and its records; `2n + 1` has one entry, of index
//! 1, whose data is the newest checkpoint. Entries lie on the disk only, records in memory as well, and a checkpoint has
//! a whole block in it. Numbers are never given away twice, so nothing of a removed channel can come back.
//! A channel that was removed from this node alone keeps its number, with what a member must not forget ([`retire`]):
//! some records, a checkpoint, and the few entries behind it.
//!
//! # What is durable when
//! A [`write`](Wal::write) is one batch with one checksum, synced before it returns: after a crash it is there as
//! a whole or not at all, and a torn one at the end of the newest file is cut off at the next start. Bytes that were
//! damaged later are found by checksums. In entries: the logs of their channels are lost, the others go on. In the
//! structure of a file that is not the newest: all are, and [`EngineLog::open`] begins anew beside the damaged files. In the
//! structure of the newest file the engine cannot tell damage from a torn end, and cuts there; a member that lost what its
//! ledger holds notices that (`docs/adr/017-a-member-that-lost-its-log-only-follows.md`).
//!
//! # Sizes
//! A file has 32 MiB. Every 10 s, if the files have more than 256 MiB together, old ones are let go: what is needed of
//! them is written anew into other files, of which there are at least 32 MiB before they are tidied up in turn. Up to 12
//! files that were let go are kept and written over, since a file that does not grow syncs faster. So the folder has up
//! to 700 MB beside what the channels need: about twice `SnapshotIntervalSize` each. Nothing is compressed.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, mpsc};
use std::thread::JoinHandle;
use std::time::Duration;

use protos::ChannelId;
use raft::eraftpb::Entry;
use raft_engine::{Config, Engine, LogBatch, MessageExt, ReadableSize, RecoveryMode};

use self::batch::{Batch, Changes, Channel};
use self::error::{engine_error, guarded, io_error};
use self::read::{read_channel, read_records, read_table};
use self::snap_dir::{SnapDir, remove_folder};
use crate::wal::retire;
use crate::wal::{Checkpoint, LogError, LogState, LogWrite, RetiredLogOrigin, Wal};

mod batch;
mod error;
mod lost;
mod marker;
mod read;
pub mod records;
mod rewrite;
mod snap_dir;
#[cfg(test)]
mod tests;

const FOLDER: &str = ".raft-engine";
const FILE_SIZE: ReadableSize = ReadableSize::mb(32);
const PURGE_THRESHOLD: ReadableSize = ReadableSize::mb(256);
const PURGE_INTERVAL: Duration = Duration::from_secs(10);
/// Every so many of these intervals a log that has grown names a new marker.
const RENEWAL_INTERVALS: u64 = 6;
const RECOVERY_THREADS: usize = 2;

/// The group of the table of channels.
const TABLE: u64 = 1;
const NEXT: &[u8] = b"next";
const CHANNEL: &[u8] = b"channel/";
const BOUNDS: &[u8] = b"bounds";
/// Index of the newest checkpoint; 0: none counts.
const CHECKPOINT: &[u8] = b"checkpoint";
/// The only entry in the group of a checkpoint.
const CHECKPOINT_INDEX: u64 = 1;

/// On top of a batch, how much room a full disk must have again before it is written to.
const ROOM_BYTES: usize = 4 << 20;

/// Tells the engine what an entry is.
struct Format;

impl MessageExt for Format {
    type Entry = Entry;

    fn index(entry: &Entry) -> u64 {
        entry.index
    }
}

/// [`Wal`] on a raft-engine.
pub struct EngineLog {
    engine: Arc<Engine>,
    folder: PathBuf,
    wal_dir: PathBuf,
    snaps: SnapDir,
    state: Arc<Mutex<State>>,
    needs_restart: Arc<OnceLock<String>>,
    /// Ends the purging thread when it is dropped.
    purging: Option<(mpsc::Sender<()>, JoinHandle<()>)>,
}

/// What is known of the engine's contents. Whoever writes holds it.
#[derive(Default)]
struct State {
    channels: BTreeMap<ChannelId, Channel>,
    /// The next number to give away.
    next: u64,
    /// A batch whose memory is used again.
    spare: LogBatch,
    /// The last write did not fit on the disk.
    is_disk_full: bool,
    /// Why nothing may be written any more.
    broken: Option<LogError>,
    /// Batches written and synced since the log was opened.
    syncs: u64,
    /// How many there were when the log named its newest marker.
    renewed_at: u64,
}

impl EngineLog {
    /// Opens the log in `wal_dir`, with checkpoint files in `snap_dir`; both are made if they are missing.
    ///
    /// # Errors
    /// Another process has it open, or the disk cannot be read or written. See [`BrokenLog`] for what then becomes of the
    /// channels.
    pub fn open(wal_dir: &Path, snap_dir: &Path) -> Result<Self, LogError> {
        let open = || Self::open_with(wal_dir, snap_dir, FILE_SIZE, PURGE_THRESHOLD);
        let (log, damage) = match open() {
            Err(damage @ LogError::Corrupt { .. }) => {
                lost::move_aside(&wal_dir.join(FOLDER), &damage)?;
                (open()?, damage.to_string())
            }
            opened => (opened?, "the node ended while it began a new one".to_owned()),
        };
        log.record_loss_of_all(&damage)?;
        log.recognise(&log.folder)?;
        Ok(log)
    }

    /// [`open`](Self::open) for a copy that was made to look at, of the log in `original`: what is found there is said of
    /// the original.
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
        let engine = guarded(&folder, || Engine::open(config))?;
        let engine = Arc::new(engine);
        let state = read_table(&engine, &folder)?;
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
        paths
            .filter(|path| path.extension().is_some_and(|end| end == "raftlog"))
            .count()
    }

    /// How many batches were written and synced since it was opened.
    pub fn syncs(&self) -> u64 {
        self.state().syncs
    }

    /// Set once nothing can be written any more and the disk takes writes again, to what has happened.
    pub fn needs_restart(&self) -> Arc<OnceLock<String>> {
        Arc::clone(&self.needs_restart)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    /// The files of checkpoints are a copy, so a failure is no more than worth a warning.
    fn publish(&self, writes: &[(ChannelId, LogWrite)]) {
        for (channel, write) in writes {
            let checkpoint = write.checkpoint.as_ref().filter(|_| write.retires.is_none());
            let Some(checkpoint) = checkpoint else {
                continue;
            };
            if let Err(error) = self.snaps.publish(channel, checkpoint) {
                tracing::warn!(%channel, index = checkpoint.index, %error, "no file was made of a checkpoint");
            }
        }
    }

    fn read(&self, channel: &ChannelId) -> Result<LogState, LogError> {
        let known = self.state().channels.get(channel).copied();
        let Some(known) = known else {
            return Ok(LogState::default());
        };
        let read = guarded(&self.folder, || Ok(read_channel(&self.engine, known)));
        read.and_then(|read| read.map_err(|error| LogError::failed(&self.folder, error)))
            .or_else(|error| self.mark_lost(channel, &error.to_string()))
    }

    /// Makes what is missing of the folders that tools look at.
    fn heal_folders(&self, channel: &ChannelId, newest: Option<&Checkpoint>) {
        let made = std::fs::create_dir_all(self.wal_dir.join(channel.as_str()));
        if let Err(error) = made.and(self.snaps.heal(channel, newest)) {
            tracing::warn!(%channel, %error, "the folders of the channel cannot be made");
        }
    }
}

impl Wal for EngineLog {
    fn load(&self, channel: &ChannelId) -> Result<LogState, LogError> {
        let state = self.read(channel)?;
        let shown = state.checkpoint.as_ref().filter(|_| state.retired.is_none());
        self.heal_folders(channel, shown);
        Ok(state)
    }

    fn channels(&self) -> Vec<ChannelId> {
        let state = self.state();
        let known = state.channels.iter();
        let known = known.filter(|(_, known)| read_records(&self.engine, **known).retired.is_none());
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
        state.spare = batch; // empty again
        state.apply(changes);
        drop(state);
        self.publish(writes);
        Ok(())
    }

    fn remove(&self, channel: &ChannelId) -> Result<(), LogError> {
        let is_retired = |known: &Channel| read_records(&self.engine, *known).retired.is_some();
        let mut state = self.state();
        if let Some(known) = state
            .channels
            .get(channel)
            .copied()
            .filter(|known| !is_retired(known))
        {
            let mut batch =
                batch::removal(channel, known).map_err(|error| engine_error(&self.folder, error))?;
            state.commit(&self.engine, &self.folder, &mut batch)?;
            state.channels.remove(channel);
        }
        drop(state);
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
            let _ = thread.join(); // its panics are caught within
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
            check_room(folder, batch.approximate_size() + ROOM_BYTES)?;
        }
        let written = guarded(folder, || engine.write(batch, true));
        self.is_disk_full = matches!(&written, Err(error) if error.is_disk_full());
        match written {
            Ok(_) => {
                self.syncs += 1;
                Ok(())
            }
            Err(error) if error.is_disk_full() => Err(error),
            Err(error) => Err(self.broken.insert(error).clone()),
        }
    }

    fn apply(&mut self, changes: Changes) {
        self.channels.extend(changes.channels);
        self.next = changes.next;
    }
}

/// Asks the disk, not the engine, whether it has room again: each write of the engine that does not fit leaves another
/// file behind.
fn check_room(folder: &Path, bytes: usize) -> Result<(), LogError> {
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

/// The log of a node whose log could not be opened: every call gives the reason, so that raft channels are quarantined
/// with it and everything else goes on.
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

fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    // The state changes only after a write has succeeded, so it is whole whatever panicked.
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Purges old files, renews the marker, and looks whether a failed disk takes writes again, every [`PURGE_INTERVAL`].
struct Maintenance {
    engine: Arc<Engine>,
    state: Arc<Mutex<State>>,
    folder: PathBuf,
    needs_restart: Arc<OnceLock<String>>,
}

impl Maintenance {
    /// The thread ends when the sender is dropped.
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

    /// Has a log that has grown name a new marker.
    fn renew_marker(&self) {
        let is_due = |state: &State| state.broken.is_none() && state.renewed_at < state.syncs;
        if !is_due(&lock(&self.state)) {
            return;
        }
        if let Err(error) = marker::renew(&self.engine, &self.folder, &self.state) {
            tracing::warn!(%error, "the marker of the raft log was not renewed"); // the one before stays good
        }
    }

    /// Lets go of files that nothing needs.
    fn purge(&self) {
        let Err(panicked) = catch_unwind(AssertUnwindSafe(|| self.engine.purge_expired_files())) else {
            return; // what it could not purge, it tries again
        };
        drop(panicked);
        let error = LogError::failed(&self.folder, "the engine panicked while it tidied up");
        lock(&self.state).broken.get_or_insert(error);
    }

    /// Only now would a restart help: before, it would end here again.
    fn prepare_restart(&self, error: &LogError) {
        if rewrite::newest_files(&self.folder).is_ok() {
            tracing::error!(%error, "the raft log failed, and its disk takes writes again: restart this node");
            self.needs_restart.get_or_init(|| error.to_string());
        }
    }
}
