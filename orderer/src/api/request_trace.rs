//! Writes requests to files, for debugging clients (`Debug.BroadcastTraceDir`, `Debug.DeliverTraceDir`).
//!
//! Each request is written as received to a file named `<nanoseconds since 1970>_<number>.Broadcast` or `.Deliver`. A
//! thread writes the files from a bounded queue, so a slow or full disk causes files to be dropped but never delays a
//! client. Losses are logged.

use std::fs::{self, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use crossbeam_channel::{Receiver, Sender};
use logging::limiter::{LogLimiter, suppressed_note};
use supervisor::Task;

use crate::LOGGER;

const QUEUE_MAX: usize = 4096;
/// Maximum total size of queued requests.
const QUEUE_BYTES_MAX: usize = 32 << 20;
/// Shortest time between two log lines about lost requests.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// Writes requests to a folder. Clones share the same queue.
#[derive(Clone, Debug)]
pub struct RequestTrace(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    folder: PathBuf,
    /// Suffix of the file names.
    function: &'static str,
    queue: Sender<Request>,
    queued_bytes: Arc<AtomicUsize>,
    number: AtomicU64,
    losses: Arc<LossLog>,
}

#[derive(Debug)]
struct LossLog {
    folder: PathBuf,
    kinds: LogLimiter<&'static str>,
}

#[derive(Debug)]
struct Request {
    name: String,
    bytes: Bytes,
}

impl RequestTrace {
    /// Starts the writer thread. The thread creates the folder, and retries with each request if that fails.
    ///
    /// # Errors
    /// Returns an error if the thread cannot be spawned.
    pub fn start(folder: PathBuf, function: &'static str) -> io::Result<Self> {
        let (queue, queued) = crossbeam_channel::bounded(QUEUE_MAX);
        let queued_bytes = Arc::<AtomicUsize>::default();
        let losses = Arc::new(LossLog {
            folder: folder.clone(),
            kinds: LogLimiter::new(1, LOG_INTERVAL),
        });
        let writer = Writer {
            folder: folder.clone(),
            queued,
            queued_bytes: Arc::clone(&queued_bytes),
            losses: Arc::clone(&losses),
        };
        Task::scoped("trace").spawn_thread(move || writer.run())?;
        tracing::warn!(
            target: LOGGER,
            "every {function} request is saved to a file in {}: enable this only for debugging",
            folder.display()
        );
        Ok(Self(Arc::new(Shared {
            folder,
            function,
            queue,
            queued_bytes,
            number: AtomicU64::new(0),
            losses,
        })))
    }

    pub fn folder(&self) -> &PathBuf {
        &self.0.folder
    }

    /// Queues a request, or drops it if the queue is full. Never blocks.
    pub fn record(&self, request: &Bytes) {
        let shared = &*self.0;
        let number = shared.number.fetch_add(1, Ordering::Relaxed);
        let nanos = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .map_or(0, |since| since.as_nanos());
        let name = format!("{nanos}_{number:#x}.{}", shared.function);
        let bytes = request.clone();
        let size = bytes.len();
        let waiting = shared.queued_bytes.fetch_add(size, Ordering::Relaxed);
        let has_capacity = waiting == 0 || waiting + size <= QUEUE_BYTES_MAX;
        if !has_capacity || shared.queue.try_send(Request { name, bytes }).is_err() {
            shared.queued_bytes.fetch_sub(size, Ordering::Relaxed);
            shared
                .losses
                .lost("requests are arriving faster than they can be written");
        }
    }
}

impl LossLog {
    fn lost(&self, reason: &'static str) {
        self.lost_for(reason, reason);
    }

    fn lost_for(&self, kind: &'static str, reason: &str) {
        if let Some(suppressed) = self.kinds.admit(kind, Instant::now()) {
            let (folder, more) = (self.folder.display(), suppressed_note(suppressed));
            tracing::warn!(target: LOGGER, "cannot save a request to {folder}: {reason}{more}");
        }
    }
}

struct Writer {
    folder: PathBuf,
    queued: Receiver<Request>,
    queued_bytes: Arc<AtomicUsize>,
    losses: Arc<LossLog>,
}

impl Writer {
    fn run(self) {
        // Create the directory now so that an invalid path is logged at startup.
        if let Err(error) = fs::create_dir_all(&self.folder) {
            self.losses.lost_for("folder", &error.to_string());
        }
        for request in &self.queued {
            if let Err(error) = self.write(&request) {
                self.losses.lost_for("write", &error.to_string());
            }
            self.queued_bytes
                .fetch_sub(request.bytes.len(), Ordering::Relaxed);
        }
    }

    /// Deletes the file if the write fails, since a partial request would be misleading.
    fn write(&self, request: &Request) -> io::Result<()> {
        let path = self.folder.join(&request.name);
        let open = || {
            OpenOptions::new()
                .write(true)
                .create_new(true)
                .mode(0o600)
                .open(&path)
        };
        let mut file = match open() {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                fs::create_dir_all(&self.folder)?;
                open()?
            }
            opened => opened?,
        };
        file.write_all(&request.bytes).inspect_err(|_| {
            // Ignore a failure to delete the file, because the write error is returned.
            let _ = fs::remove_file(&path);
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn files(folder: &std::path::Path) -> Vec<PathBuf> {
        let entries = fs::read_dir(folder).into_iter().flatten();
        let mut files: Vec<_> = entries.map(|entry| entry.unwrap().path()).collect();
        files.sort();
        files
    }

    fn until(holds: impl Fn() -> bool) {
        let started_at = Instant::now();
        while !holds() {
            assert!(
                started_at.elapsed() < Duration::from_secs(10),
                "it does not come about"
            );
            std::thread::sleep(Duration::from_millis(2));
        }
    }

    #[test]
    fn each_request_is_written_to_its_own_file() {
        let parent = tempfile::tempdir().unwrap();
        let folder = parent.path().join("deep/traces");
        let trace = RequestTrace::start(folder.clone(), "Broadcast").unwrap();
        for text in ["one", "two"] {
            trace.record(&Bytes::from(text));
        }
        until(|| files(&folder).len() == 2 && trace.0.queued_bytes.load(Ordering::Relaxed) == 0);
        let mut texts = Vec::new();
        for file in files(&folder) {
            let name = file.file_name().unwrap().to_str().unwrap().to_owned();
            let (time, rest) = name.split_once('_').unwrap();
            assert!(
                time.parse::<u128>().unwrap() > 0 && rest.starts_with("0x"),
                "{name}"
            );
            assert!(rest.ends_with(".Broadcast"), "{name}");
            texts.push(fs::read_to_string(file).unwrap());
        }
        assert_eq!(texts, ["one", "two"]);
    }

    #[test]
    fn unwritable_directory_only_loses_trace_files() {
        let parent = tempfile::tempdir().unwrap();
        let folder = parent.path().join("traces");
        // A file occupies the directory's path.
        fs::write(&folder, b"in the way").unwrap();
        let trace = RequestTrace::start(folder.clone(), "Deliver").unwrap();
        let large = Bytes::from(vec![0; 1 << 20]);
        for _ in 0..1000 {
            trace.record(&large);
        }
        until(|| trace.0.queued_bytes.load(Ordering::Relaxed) == 0);
        assert_eq!(fs::read(&folder).unwrap(), b"in the way");
        fs::remove_file(&folder).unwrap();
        trace.record(&Bytes::from("it works again"));
        until(|| files(&folder).len() == 1);
    }

    #[test]
    fn trace_queue_is_bounded() {
        // The receiver is kept alive but never read.
        let (queue, _queued) = crossbeam_channel::bounded(QUEUE_MAX);
        let folder = PathBuf::from("nowhere");
        let trace = RequestTrace(Arc::new(Shared {
            folder: folder.clone(),
            function: "Broadcast",
            queue,
            queued_bytes: Arc::default(),
            number: AtomicU64::new(0),
            losses: Arc::new(LossLog {
                folder,
                kinds: LogLimiter::new(1, LOG_INTERVAL),
            }),
        }));
        let large = Bytes::from(vec![0; 1 << 20]);
        for _ in 0..100 {
            trace.record(&large);
        }
        assert_eq!(trace.0.queued_bytes.load(Ordering::Relaxed), QUEUE_BYTES_MAX);
        for _ in 0..2 * QUEUE_MAX {
            trace.record(&Bytes::new());
        }
        assert_eq!(trace.0.queue.len(), QUEUE_MAX);
    }
}
