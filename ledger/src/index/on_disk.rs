//! The on-disk index, backed by sled.

use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use protos::{BlockNumber, ChannelId};

use super::{Entry, Index, IndexError, kept, with_last_entry};
use crate::disk::RealDisk;
use crate::segment::RecordLocation;

/// Size of sled's page cache, shared by all channels.
const SLED_CACHE_BYTES: u64 = 16 << 20;
/// The retry count and interval for opening a locked database, which add up to 2 seconds.
const LOCK_TRIES: u32 = 200;
const LOCK_WAIT: Duration = Duration::from_millis(10);
/// The name of sled's log file.
const SLED_FILE: &str = "db";
/// Size of an encoded location: three 8-byte integers.
const LOCATION_BYTES: usize = 24;

impl From<sled::Error> for IndexError {
    fn from(error: sled::Error) -> Self {
        match error {
            error if is_locked(&error) => Self::InUse(error),
            sled::Error::Io(error) => Self::Disk(error),
            error => Self::Database(error),
        }
    }
}

/// Matches the message, because sled has no error kind for this case.
fn is_locked(error: &sled::Error) -> bool {
    matches!(error, sled::Error::Io(io) if io.to_string().contains("could not acquire lock"))
}

/// The on-disk index: one sled database with one tree per channel, which maps big-endian block numbers to locations.
///
/// sled may panic on a corrupt file or a failing disk. Such panics are converted to [`IndexError`].
#[derive(Debug)]
pub struct SledIndex {
    path: PathBuf,
    /// `None` from a failed write until the next call, because sled rejects all writes after one has failed.
    ///
    /// Calls take turns and use no batch. Otherwise sled may not wake a flush that waits for a write that has failed.
    database: Mutex<Option<Database>>,
}

/// Catches the panic of sled's destructor after a failed sync.
#[derive(Debug)]
struct Database(Option<sled::Db>);

impl std::ops::Deref for Database {
    type Target = sled::Db;

    fn deref(&self) -> &sled::Db {
        self.0.as_ref().expect("only the destructor takes the database")
    }
}

impl Drop for Database {
    fn drop(&mut self) {
        let _ = guarded(|| {
            drop(self.0.take());
            Ok(())
        });
    }
}

impl Database {
    fn open(path: &Path) -> Result<Self, IndexError> {
        let existed = std::fs::metadata(path.join(SLED_FILE)).is_ok_and(|data| data.len() > 0);
        RealDisk::open(path)?;
        // No flushing thread: the store calls `flush`.
        let config = sled::Config::new()
            .path(path)
            .cache_capacity(SLED_CACHE_BYTES)
            .flush_every_ms(None);
        let database = Self(Some(guarded(|| open_when_free(&config))?));
        if existed && !database.was_recovered() {
            return Err(IndexError::Corrupt("the existing database is unreadable"));
        }
        Ok(database)
    }
}

impl SledIndex {
    /// Opens or creates the database in the folder `path`. Also fails if sled cannot recover an existing database and
    /// would start from scratch.
    pub fn open(path: &Path) -> Result<Self, IndexError> {
        let database = Database::open(path)?;
        if !database.was_recovered() {
            // A new database that was never flushed would be unreadable after a crash.
            guarded(|| database.flush())?;
        }
        Ok(Self {
            path: path.to_owned(),
            database: Mutex::new(Some(database)),
        })
    }

    fn lock(&self) -> MutexGuard<'_, Option<Database>> {
        self.database.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Opens the database if it is closed.
    fn opened<'a>(&self, slot: &'a mut Option<Database>) -> Result<&'a Database, IndexError> {
        let database = slot.take().map_or_else(|| Database::open(&self.path), Ok)?;
        Ok(slot.insert(database))
    }

    fn read<T>(&self, run: impl FnOnce(&sled::Db) -> sled::Result<T>) -> Result<T, IndexError> {
        let mut slot = self.lock();
        let database = self.opened(&mut slot)?;
        guarded(|| run(database))
    }

    /// Closes the database if `run` fails.
    fn write(
        &self,
        slot: &mut Option<Database>,
        run: impl FnOnce(&sled::Db) -> sled::Result<()>,
    ) -> Result<(), IndexError> {
        let database = self.opened(slot)?;
        guarded(|| run(database)).inspect_err(|_| *slot = None)
    }
}

/// Retries while the database is locked: a dropped database releases its file asynchronously, on a background thread.
#[expect(
    clippy::disallowed_methods,
    reason = "only at startup, while an earlier instance in this process releases its lock"
)]
fn open_when_free(config: &sled::Config) -> sled::Result<sled::Db> {
    for _ in 0..LOCK_TRIES {
        match config.open() {
            Err(error) if is_locked(&error) => std::thread::sleep(LOCK_WAIT),
            other => return other,
        }
    }
    config.open()
}

/// Calls sled, and turns panics into errors.
fn guarded<T>(run: impl FnOnce() -> sled::Result<T>) -> Result<T, IndexError> {
    match catch_unwind(AssertUnwindSafe(run)) {
        Ok(result) => Ok(result?),
        Err(_) => Err(IndexError::Corrupt("the database failed")),
    }
}

impl Index for SledIndex {
    fn nearest(&self, channel: &ChannelId, number: BlockNumber) -> Result<Option<Entry>, IndexError> {
        let up_to = ..=number.0.to_be_bytes();
        let found = self.read(|database| {
            let tree = database.open_tree(channel.as_str())?;
            tree.range(up_to).next_back().transpose()
        })?;
        found.map(|(key, value)| decode(&key, &value)).transpose()
    }

    fn insert(
        &self,
        channel: &ChannelId,
        first: BlockNumber,
        locations: &[RecordLocation],
    ) -> Result<(), IndexError> {
        self.write(&mut self.lock(), |database| {
            replace_entries(&database.open_tree(channel.as_str())?, first, locations)
        })
    }

    fn channels(&self) -> Result<Vec<ChannelId>, IndexError> {
        let names = self.read(|database| Ok(database.tree_names()))?;
        let channel = |name: &sled::IVec| ChannelId::parse(std::str::from_utf8(name).ok()?).ok();
        Ok(names.iter().filter_map(channel).collect())
    }

    /// Deletes the whole index if it is corrupt. The next start could otherwise report the channel's blocks as lost.
    fn forget(&self, channel: &ChannelId) -> Result<(), IndexError> {
        let mut slot = self.lock();
        let forgotten = self.write(&mut slot, |database| {
            database.drop_tree(channel.as_str())?;
            database.flush().map(drop)
        });
        match forgotten {
            Err(error) if !error.is_temporary() => Ok(std::fs::remove_dir_all(&self.path)?),
            other => other,
        }
    }

    fn flush(&self) -> Result<(), IndexError> {
        let mut slot = self.lock();
        // Closing has dropped the buffered entries.
        slot.as_ref().ok_or(IndexError::Closed)?;
        self.write(&mut slot, |database| database.flush().map(drop))
    }
}

/// Removes obsolete entries last, so that an interruption does not lower the indexed height.
fn replace_entries(tree: &sled::Tree, first: BlockNumber, locations: &[RecordLocation]) -> sled::Result<()> {
    let before = first
        .0
        .checked_sub(1)
        .map(|number| tree.get(number.to_be_bytes()));
    let before = before.transpose()?.flatten();
    let before = before.and_then(|value| decode_location(&value).ok());
    let (first, row) = with_last_entry(before, first, locations);
    let end = first.0.saturating_add(row.len() as u64);
    let known = tree.range(first.0.to_be_bytes()..end.to_be_bytes()).keys();
    let mut obsolete = known.collect::<sled::Result<BTreeSet<_>>>()?;
    for (number, location) in kept(first, &row) {
        let key = number.0.to_be_bytes();
        obsolete.remove(&key[..]);
        tree.insert(key, &encode(&location))?;
    }
    obsolete.iter().try_for_each(|key| tree.remove(key).map(drop))
}

fn encode(location: &RecordLocation) -> [u8; LOCATION_BYTES] {
    let mut out = [0; LOCATION_BYTES];
    let fields = [location.segment.0, location.offset, location.len];
    for (slot, field) in out.as_chunks_mut().0.iter_mut().zip(fields) {
        *slot = field.to_be_bytes();
    }
    out
}

fn decode(key: &[u8], value: &[u8]) -> Result<Entry, IndexError> {
    let number = <[u8; 8]>::try_from(key).map_err(|_| IndexError::Corrupt("a key is not a block number"))?;
    Ok((BlockNumber(u64::from_be_bytes(number)), decode_location(value)?))
}

fn decode_location(bytes: &[u8]) -> Result<RecordLocation, IndexError> {
    let (fields, rest) = bytes.as_chunks::<8>();
    match (fields, rest) {
        ([segment, offset, len], []) => Ok(RecordLocation {
            segment: BlockNumber(u64::from_be_bytes(*segment)),
            offset: u64::from_be_bytes(*offset),
            len: u64::from_be_bytes(*len),
        }),
        _ => Err(IndexError::Corrupt("a value is not a record location")),
    }
}
