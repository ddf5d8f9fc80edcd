//! The thread that writes the logs of all channels of a node, for all consensus types.
//!
//! Writes that arrive during a sync are batched into the next sync, so 500 channels cost little more disk time than
//! one.
//!
//! On a full disk the thread retries, and acknowledges nothing in the meantime. Any other error fails the affected
//! chains: all chains if the log is broken, otherwise only the chain whose write is invalid.

use std::sync::{Arc, mpsc};
use std::time::Duration;

use protos::ChannelId;
use tokio::sync::watch;

use crate::wal::{LogError, LogWrite, Wal};

/// Maximum bytes per sync.
const GATHERED_BYTES_MAX: usize = 16 << 20;
/// Maximum writes per sync.
const GATHERED_MAX: usize = 4096;
/// Overhead in bytes that is added to the size of each write and entry.
const WRITE_OVERHEAD_BYTES: usize = 128;
/// Retry interval on a full disk.
const FULL_DISK_INTERVAL: Duration = Duration::from_secs(1);

/// Handle to the writer thread, which exits when all handles are dropped.
#[derive(Clone, Debug)]
pub(crate) struct LogWriter {
    jobs: mpsc::Sender<Job>,
}

/// One channel's handle to the writer thread.
#[derive(Debug)]
pub(crate) struct ChannelLog {
    channel: ChannelId,
    jobs: mpsc::Sender<Job>,
    progress: Arc<watch::Sender<Progress>>,
    seen: watch::Receiver<Progress>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Progress {
    /// The last write that is durable.
    pub(crate) persisted: u64,
    /// The error with which the write after `persisted` failed, if any.
    pub(crate) error: Option<LogError>,
}

impl Progress {
    /// Returns the fatal error that prevents further writes, if any.
    pub(crate) fn failure(&self) -> Option<&LogError> {
        self.error.as_ref().filter(|error| !error.is_shortage())
    }
}

#[derive(Debug)]
struct Job {
    channel: ChannelId,
    number: u64,
    write: LogWrite,
    progress: Arc<watch::Sender<Progress>>,
}

impl Job {
    fn bytes(&self) -> usize {
        let entries = self.write.entries.iter();
        let entries: usize = entries.map(|entry| entry.data.len() + WRITE_OVERHEAD_BYTES).sum();
        let checkpoint = self.write.checkpoint.as_ref();
        let saved = self.write.save.as_ref().map_or(0, |save| save.bytes());
        WRITE_OVERHEAD_BYTES + entries + saved + checkpoint.map_or(0, |checkpoint| checkpoint.block.len())
    }
}

impl LogWriter {
    pub(crate) fn start(log: Arc<dyn Wal>) -> Self {
        let (jobs, receiver) = mpsc::channel();
        let thread = supervisor::Task::scoped("raft-log");
        if let Err(error) = thread.spawn_thread(move || run(&*log, &receiver)) {
            // The receiver is dropped, so every write fails.
            tracing::error!(%error, "cannot start the raft log writer thread");
        }
        Self { jobs }
    }

    /// Creates a handle for one run of a channel's chain.
    pub(crate) fn channel(&self, channel: ChannelId) -> ChannelLog {
        let (progress, seen) = watch::channel(Progress::default());
        ChannelLog {
            channel,
            jobs: self.jobs.clone(),
            progress: Arc::new(progress),
            seen,
        }
    }
}

impl ChannelLog {
    /// Queues a write after the earlier ones.
    pub(crate) fn write(&self, number: u64, write: LogWrite) {
        let job = Job {
            channel: self.channel.clone(),
            number,
            write,
            progress: Arc::clone(&self.progress),
        };
        if self.jobs.send(job).is_err() {
            report(&self.progress, Err(LogError::WriterStopped));
        }
    }

    /// Waits for the next change.
    pub(crate) async fn progress(&mut self) -> Progress {
        // This fails only if all senders are dropped, and `self` owns a sender.
        let _ = self.seen.changed().await;
        self.seen.borrow_and_update().clone()
    }

    /// Completes when the write with this number is durable or has failed permanently.
    pub(crate) async fn settled(&mut self, number: u64) -> Result<(), LogError> {
        let settled = |progress: &Progress| progress.persisted >= number || progress.failure().is_some();
        let progress = self
            .seen
            .wait_for(settled)
            .await
            .map_err(|_| LogError::WriterStopped)?;
        progress
            .failure()
            .filter(|_| progress.persisted < number)
            .cloned()
            .map_or(Ok(()), Err)
    }
}

fn run(log: &dyn Wal, jobs: &mpsc::Receiver<Job>) {
    while let Ok(first) = jobs.recv() {
        write_all(log, gather(first, jobs));
    }
}

fn gather(first: Job, jobs: &mpsc::Receiver<Job>) -> Vec<Job> {
    let mut bytes = first.bytes();
    let mut gathered = vec![first];
    while bytes < GATHERED_BYTES_MAX && gathered.len() < GATHERED_MAX {
        let Ok(job) = jobs.try_recv() else { break };
        bytes += job.bytes();
        gathered.push(job);
    }
    gathered
}

/// Writes all jobs and reports the results.
fn write_all(log: &dyn Wal, mut jobs: Vec<Job>) {
    jobs.retain(|job| job.progress.borrow().failure().is_none());
    let writes = jobs
        .iter_mut()
        .map(|job| (job.channel.clone(), std::mem::take(&mut job.write)))
        .collect::<Vec<_>>();
    match write_retrying(log, &writes, &jobs) {
        Ok(()) => jobs.iter().for_each(|job| report(&job.progress, Ok(job.number))),
        // Nothing was written. Retry individually, since a single write may be invalid.
        Err(_) => {
            for (job, write) in jobs.iter().zip(writes) {
                if job.progress.borrow().failure().is_none() {
                    let one = std::slice::from_ref(job);
                    let written = write_retrying(log, &[write], one);
                    report(&job.progress, written.map(|()| job.number));
                }
            }
        }
    }
}

/// Writes a batch, retrying during a shortage.
fn write_retrying(log: &dyn Wal, writes: &[(ChannelId, LogWrite)], jobs: &[Job]) -> Result<(), LogError> {
    if writes.is_empty() {
        return Ok(());
    }
    loop {
        match log.write(writes) {
            Err(error) if error.is_shortage() => {
                report_shortage(jobs, &error);
                std::thread::park_timeout(FULL_DISK_INTERVAL);
            }
            outcome => return outcome,
        }
    }
}

/// Notifies the chains, and logs once.
fn report_shortage(jobs: &[Job], error: &LogError) {
    let unaware = jobs.iter().filter(|job| job.progress.borrow().error.is_none());
    let unaware: Vec<_> = unaware.collect();
    if !unaware.is_empty() {
        if error.is_disk_full() {
            tracing::warn!(%error, "the raft log disk is full; waiting for free space");
        } else {
            tracing::warn!(%error, "the raft log is waiting for file descriptors");
        }
    }
    for job in unaware {
        report(&job.progress, Err(error.clone()));
    }
}

fn report(progress: &watch::Sender<Progress>, outcome: Result<u64, LogError>) {
    progress.send_modify(|progress| match outcome {
        Ok(number) => {
            progress.persisted = number;
            progress.error = None;
        }
        Err(error) => progress.error = Some(error),
    });
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::sync::Mutex;

    use protos::ConsenterId;

    use super::*;
    use crate::wal::{Identity, LogState, RetiredLogOrigin};

    /// The channel and identity of each write in one `write` call.
    type Call = Vec<(String, u64)>;

    /// Records calls without storing data. Each call takes its result from `errors` and waits for the gate.
    #[derive(Default)]
    struct FakeLog {
        gate: Mutex<()>,
        calls: Mutex<Vec<Call>>,
        errors: Mutex<Vec<LogError>>,
    }

    impl Wal for FakeLog {
        fn load(&self, _: &ChannelId) -> Result<LogState, LogError> {
            Ok(LogState::default())
        }

        fn write(&self, writes: &[(ChannelId, LogWrite)]) -> Result<(), LogError> {
            drop(self.gate.lock().unwrap());
            let call: Call = writes
                .iter()
                .map(|(channel, write)| (channel.to_string(), write.identity.as_ref().unwrap().id.0))
                .collect();
            let bad = call.iter().any(|(channel, _)| channel == "bad");
            self.calls.lock().unwrap().push(call);
            if let Some(response) = self.errors.lock().unwrap().pop() {
                return Err(response);
            }
            if bad {
                return Err(LogError::failed("wal", "a gap"));
            }
            Ok(())
        }

        fn retire(&self, _: &ChannelId, _: RetiredLogOrigin) -> Result<(), LogError> {
            Ok(())
        }

        fn remove(&self, _: &ChannelId) -> Result<(), LogError> {
            Ok(())
        }
    }

    fn write(id: u64) -> LogWrite {
        LogWrite {
            identity: Some(Identity::new(ConsenterId(id))),
            ..LogWrite::default()
        }
    }

    fn channel(writer: &LogWriter, name: &str) -> ChannelLog {
        writer.channel(ChannelId::parse(name).unwrap())
    }

    #[tokio::test]
    async fn five_hundred_channels_share_a_sync() {
        let log = Arc::new(FakeLog::default());
        let writer = LogWriter::start(Arc::clone(&log) as Arc<dyn Wal>);
        let mut channels: Vec<_> = (0..500)
            .map(|number| channel(&writer, &format!("ch{number}")))
            .collect();
        let gate = log.gate.lock().unwrap();
        for number in 1..=4 {
            for channel in &channels {
                channel.write(number, write(number));
            }
        }
        drop(gate);
        for channel in &mut channels {
            channel.settled(4).await.unwrap();
            assert_eq!(channel.progress.borrow().persisted, 4);
        }
        let calls = log.calls.lock().unwrap();
        assert!(calls.len() <= 3, "{} syncs for 2000 writes", calls.len());
        let mut orders = BTreeMap::<&String, Vec<u64>>::new();
        for (channel, number) in calls.iter().flatten() {
            orders.entry(channel).or_default().push(*number);
        }
        assert!(orders.values().all(|order| order[..] == [1, 2, 3, 4]));
    }

    #[tokio::test]
    async fn invalid_write_fails_only_its_channel() {
        let log = Arc::new(FakeLog::default());
        let writer = LogWriter::start(Arc::clone(&log) as Arc<dyn Wal>);
        let (mut good, mut bad) = (channel(&writer, "good"), channel(&writer, "bad"));
        let gate = log.gate.lock().unwrap();
        for number in 1..=2 {
            good.write(number, write(number));
            bad.write(number, write(number));
        }
        drop(gate);
        good.settled(2).await.unwrap();
        bad.settled(2).await.unwrap_err();
        assert_eq!(good.progress.borrow().persisted, 2);
        let progress = bad.seen.borrow().clone();
        assert_eq!(progress.persisted, 0);
        assert_eq!(progress.failure().unwrap().to_string(), "wal: a gap");
        bad.write(3, write(3));
        good.write(3, write(3));
        good.settled(3).await.unwrap();
        let calls = log.calls.lock().unwrap();
        let tried = |wanted: u64| {
            calls
                .iter()
                .flatten()
                .any(|(name, number)| name == "bad" && *number == wanted)
        };
        assert!(tried(1) && !tried(3));
    }

    #[tokio::test]
    async fn write_is_retried_until_disk_has_space() {
        let log = Arc::new(FakeLog::default());
        let (path, source) = ("wal".into(), Arc::new(std::io::Error::other("no space")));
        log.errors
            .lock()
            .unwrap()
            .push(LogError::DiskFull { path, source });
        let writer = LogWriter::start(Arc::clone(&log) as Arc<dyn Wal>);
        let mut channel = channel(&writer, "ch1");
        channel.write(1, write(1));
        let progress = channel.progress().await;
        assert_eq!((progress.persisted, progress.failure().is_some()), (0, false));
        assert!(progress.error.unwrap().is_disk_full());
        let progress = channel.progress().await;
        assert_eq!((progress.persisted, progress.error.is_some()), (1, false));
        assert_eq!(log.calls.lock().unwrap().len(), 2);
    }
}
