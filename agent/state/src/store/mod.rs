//! A durable key-value store in one file. Concurrent writers share one sync.
//!
//! ```text
//! write() ──┐
//! write() ──┼──> queue ──> one transaction, one sync ──> all callers are notified
//! write() ──┘                    └── the disk is full: the file is reopened, and the write is retried until it succeeds
//! ```
//!
//! A read can fail temporarily while the file is reopened, so a read error never means that a record is absent.
//!
//! | module | contents |
//! |---|---|
//! | `corruption` | errors for corrupt pages |
//! | `file` | opening the file, initially and after an error |
//! | `format` | the format version, which determines the programs that can read a file |
//! | `writer` | the writer thread |
//!
//! See `docs/adr/025-agents-keep-their-state-in-redb.md` for why this uses redb rather than sled.

pub(crate) mod corruption;
mod file;
pub mod format;
mod writer;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, RwLock};
use prost::Message;
use redb::{
    AccessGuard, Builder, Database, DatabaseError, ReadOnlyTable, ReadableDatabase as _, ReadableTable as _,
    StorageBackend, StorageError, TableDefinition, TableError,
};
use sdk::Backoff;
use tokio::sync::{mpsc, oneshot};

use crate::interface::state::Record;
use crate::interface::{Source, SourceError, Writes};
use corruption::{contain, explain};
use writer::{Job, Writer};

const RECORDS: TableDefinition<'_, &[u8], &[u8]> = TableDefinition::new("records");
const IN_USE: &str = "is in use by another agent running in this directory; stop that agent first";
const REPAIR: &str = "run `ordain-agent state rebuild` to recreate state.redb; for own.redb, move its directory away and run \
     `ordain-agent restore` with a backup";
/// Capacity of the write queue. Further callers wait for a free slot.
const WAITING_MAX: usize = 1024;
/// Backoff between attempts to read.
const READ_BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(1));

/// A file of records. Cheap to clone.
#[derive(Clone)]
pub struct Store {
    shared: Arc<Shared>,
    jobs: mpsc::Sender<Job>,
}

/// An error in opening, reading or writing a store.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{}: {reason}", path.display())]
pub struct StoreError {
    pub path: PathBuf,
    /// The cause and the suggested fix.
    pub reason: String,
}

impl StoreError {
    /// Whether the store is already open elsewhere.
    pub fn is_in_use(&self) -> bool {
        self.reason == IN_USE
    }
}

/// State shared by the readers and the writer.
struct Shared {
    path: PathBuf,
    /// `None` after a disk error, until the file can be reopened.
    database: RwLock<Option<Database>>,
    /// The error that is blocking writes.
    write_error: Mutex<Option<String>>,
    #[cfg(any(test, feature = "testing"))]
    read_faults: crate::crash::reads::ReadFaults,
}

/// Opens the file of a store.
type Open = Box<dyn Fn() -> Result<Database, DatabaseError> + Send>;

/// A record as the database returns it.
type Entry<'a> = (AccessGuard<'a, &'static [u8]>, AccessGuard<'a, &'static [u8]>);

/// A snapshot of the records, unaffected by later writes.
pub struct View {
    /// `None` if nothing has ever been written.
    records: Option<ReadOnlyTable<&'static [u8], &'static [u8]>>,
    #[cfg(any(test, feature = "testing"))]
    read_faults: crate::crash::reads::ReadFaults,
}

impl Store {
    /// Opens or creates a store for exclusive use. Writes wait while the disk is failing.
    pub fn open(path: &Path) -> Result<Self, StoreError> {
        let again = {
            let path = path.to_owned();
            move || file::open_again(&path)
        };
        Self::new(file::open(path), Some(Box::new(again)), path)
    }

    /// Creates a store for a copy, such as a backup. Disk errors are returned immediately instead of being retried.
    pub fn create(path: &Path) -> Result<Self, StoreError> {
        Self::new(file::open(path), None, path)
    }

    /// Opens a store on a custom backend, such as one that loses unsynced data. It accepts no more writes after its
    /// first error.
    pub fn on(disk: impl StorageBackend, name: &Path) -> Result<Self, StoreError> {
        Self::new(contain(|| Builder::new().create_with_backend(disk)), None, name)
    }

    /// Opens a store on a test disk that fails temporarily. `open` reopens it.
    #[cfg(any(test, feature = "testing"))]
    pub fn reopening(
        open: impl Fn() -> Result<Database, DatabaseError> + Send + 'static,
        name: &Path,
    ) -> Result<Self, StoreError> {
        Self::new(open(), Some(Box::new(open)), name)
    }

    /// Makes reads fail whenever `fails` accepts the key, or the first key of a range.
    #[cfg(any(test, feature = "testing"))]
    pub fn fail_reads(&self, fails: impl FnMut(&[u8]) -> bool + Send + 'static) {
        self.shared.read_faults.set(fails);
    }

    fn new(
        database: Result<Database, DatabaseError>,
        open: Option<Open>,
        path: &Path,
    ) -> Result<Self, StoreError> {
        let failed = |reason: String| StoreError {
            path: path.to_owned(),
            reason,
        };
        let database = database.map_err(|error| failed(explain(&error.into())))?;
        let shared = Arc::new(Shared {
            path: path.to_owned(),
            database: RwLock::new(Some(database)),
            write_error: Mutex::default(),
            #[cfg(any(test, feature = "testing"))]
            read_faults: crate::crash::reads::ReadFaults::default(),
        });
        let (jobs, queue) = mpsc::channel(WAITING_MAX);
        let writer = Writer {
            shared: Arc::clone(&shared),
            queue,
            open,
        };
        writer
            .spawn()
            .map_err(|error: io::Error| failed(format!("cannot start the writer thread: {error}")))?;
        let store = Self { shared, jobs };
        format::check(&store)?;
        Ok(store)
    }

    /// Writes records atomically. They are durable when this returns. Dropping the future does not cancel a queued
    /// write.
    pub async fn write(&self, writes: Writes) -> Result<(), StoreError> {
        self.write_shared(Arc::new(writes)).await
    }

    /// Like [`write`](Self::write), for records that are shared with a reader.
    pub(crate) async fn write_shared(&self, writes: Arc<Writes>) -> Result<(), StoreError> {
        let (done, response) = oneshot::channel();
        let gone = || self.error("the writer thread has stopped".to_owned());
        self.jobs.send(Job { writes, done }).await.map_err(|_| gone())?;
        let written = response.await.map_err(|_| gone())?;
        written.map_err(|reason| self.error(reason))
    }

    /// Returns a snapshot of the current records.
    pub fn view(&self) -> Result<View, StoreError> {
        let database = self.shared.database.read();
        let database = database
            .as_ref()
            .ok_or_else(|| self.error(self.trouble().unwrap_or_default()))?;
        let records = contain(|| match database.begin_read()?.open_table(RECORDS) {
            Err(TableError::TableDoesNotExist(_)) => Ok(None),
            opened => Ok::<_, redb::Error>(Some(opened?)),
        });
        let records = records.map_err(|error| self.error(explain(&error)))?;
        Ok(View {
            records,
            #[cfg(any(test, feature = "testing"))]
            read_faults: self.shared.read_faults.clone(),
        })
    }

    /// Returns the current value of a record. Use one [`view`](Self::view) for reads that must be consistent with each
    /// other.
    pub fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        self.view()?
            .get(key)
            .map_err(|error| self.error(error.to_string()))
    }

    /// Returns the decoded current value of a record.
    pub fn read<M: Message + Default>(&self, key: &[u8]) -> Result<Option<M>, StoreError> {
        self.get(key)?.map(|value| self.decode(key, &value)).transpose()
    }

    /// Returns up to `max` records with keys in `from..to`.
    pub fn scan(&self, from: &[u8], to: &[u8], max: usize) -> Result<Vec<Record>, StoreError> {
        self.view()?
            .scan(from, to, max)
            .map_err(|error| self.error(error.to_string()))
    }

    /// Returns all records whose keys start with `prefix`.
    pub fn scan_prefix(&self, prefix: &[u8]) -> Result<Vec<Record>, StoreError> {
        self.scan(prefix, &crate::interface::state::after_prefix(prefix), usize::MAX)
    }

    /// Returns the error that is blocking writes, if any.
    pub fn trouble(&self) -> Option<String> {
        self.shared.write_error.lock().clone()
    }

    /// Decodes a record's value. Continuing without an unreadable record could lose funds, so callers must stop on this
    /// error.
    pub fn decode<M: Message + Default>(&self, key: &[u8], value: &[u8]) -> Result<M, StoreError> {
        M::decode(value).map_err(|error| self.unreadable(key, &error))
    }

    pub fn unreadable(&self, key: &[u8], reason: &dyn std::fmt::Display) -> StoreError {
        self.error(format!(
            "the record {} cannot be read ({reason}); run the version that wrote it. If this version wrote \
             it, the file is corrupt: {REPAIR}",
            key.escape_ascii()
        ))
    }

    pub fn error(&self, reason: String) -> StoreError {
        StoreError {
            path: self.shared.path.clone(),
            reason,
        }
    }
}

/// Repeats `read` until it succeeds.
pub async fn retry_read<T>(read: impl Fn() -> Result<T, StoreError>) -> T {
    let mut backoff = READ_BACKOFF;
    loop {
        match read() {
            Ok(value) => return value,
            Err(error) if backoff.failures() == 0 => {
                tracing::warn!("cannot read a record (retrying): {error}");
            }
            Err(_) => {}
        }
        backoff.wait().await;
    }
}

fn owned((key, value): Entry<'_>) -> Record {
    (key.value().to_vec(), value.value().to_vec())
}

impl Source for View {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, SourceError> {
        #[cfg(any(test, feature = "testing"))]
        self.read_faults.check(key)?;
        let Some(records) = &self.records else {
            return Ok(None);
        };
        read(|| Ok(records.get(key)?.map(|value| value.value().to_vec())))
    }

    fn scan(&self, from: &[u8], to: &[u8], max: usize) -> Result<Vec<Record>, SourceError> {
        #[cfg(any(test, feature = "testing"))]
        self.read_faults.check(from)?;
        let Some(records) = self.records.as_ref().filter(|_| from < to) else {
            return Ok(Vec::new());
        };
        read(|| {
            records
                .range(from..to)?
                .take(max)
                .map(|entry| entry.map(owned))
                .collect()
        })
    }
}

fn read<T>(operation: impl FnOnce() -> Result<T, StorageError>) -> Result<T, SourceError> {
    contain(operation).map_err(|error| SourceError(explain(&error.into())))
}

impl Drop for Shared {
    fn drop(&mut self) {
        // Closing the database reads and writes pages too. The next start reports any corruption.
        let _ = contain(|| Ok::<_, StorageError>(self.database.get_mut().take().map(drop)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(key: &str, value: &str) -> Writes {
        Writes::from([(key.as_bytes().to_vec(), Some(value.as_bytes().to_vec()))])
    }

    #[tokio::test]
    async fn any_zeroed_page_gives_advice_or_has_no_effect() {
        const PAGE: usize = 4096;
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("intact");
        let database = Database::create(&path).unwrap();
        let writing = database.begin_write().unwrap();
        for key in 0..20 {
            writing
                .open_table(RECORDS)
                .unwrap()
                .insert(&[key][..], &[1; 500][..])
                .unwrap();
        }
        writing.commit().unwrap();
        drop(database);
        let (intact, mut errors) = (std::fs::read(path).unwrap(), 0);
        for (index, _) in intact.chunks(PAGE).enumerate().filter(|(_, page)| page[0] != 0) {
            let (mut bytes, path) = (intact.clone(), folder.path().join(index.to_string()));
            bytes[index * PAGE..][..PAGE].fill(0);
            std::fs::write(&path, bytes).unwrap();
            let using = async {
                let store = Store::create(&path)?;
                store.write(set("a", "1")).await?;
                store.scan(b"", b"z", 99)
            };
            match using.await {
                Ok(records) => assert_eq!(records.len(), 21),
                Err(error) => {
                    assert!(error.reason.ends_with(REPAIR), "page {index}: {error}");
                    errors += 1;
                }
            }
        }
        assert!(errors > 3);
    }

    #[tokio::test]
    async fn written_records_survive_a_restart() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("records.redb");
        let store = Store::open(&path).unwrap();
        assert_eq!(store.view().unwrap().get(b"a").unwrap(), None);
        let (first, second) = tokio::join!(store.write(set("a", "1")), store.write(set("b", "2")));
        first.unwrap();
        second.unwrap();
        let before = store.view().unwrap();
        store.write(Writes::from([(b"a".to_vec(), None)])).await.unwrap();
        assert!(before.get(b"a").unwrap().is_some(), "a view stays as it is");
        let Err(error) = Store::open(&path) else {
            panic!("the store should be in use");
        };
        assert!(error.to_string().contains("records.redb: is in use"), "{error}");
        drop((before, store));
        let store = loop {
            // The writer thread exits shortly afterwards.
            if let Ok(store) = Store::open(&path) {
                break store;
            }
            tokio::task::yield_now().await;
        };
        let records = store.view().unwrap().scan(b"", b"z", 9).unwrap();
        assert_eq!(records, [(b"b".to_vec(), b"2".to_vec())]);
    }
}
